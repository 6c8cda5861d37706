//! Compares a partition's manifest with the objects that exist (REPLICATION S4, S14).

mod cover;
mod epochs;
mod survivors;

use std::ops::Range;

use thalweg_model::{LeaderEpoch, Offset, mutant};
use thalweg_proto::v1::{BucketHead, ManifestPage, ObjectEntry, ObjectFooter};

use self::epochs::KnownEpochs;
use crate::folder::{Listing, Objects, id_of, name, unless_lost};
use crate::layout::rank;
use crate::object::holds_records;
use crate::{BucketError, copies, manifest};

/// The objects from which a reader of `head` gets `offsets`, if the bucket has them all now. The cost does not depend on the number
/// of other objects.
pub async fn evidence(
    objects: &impl Objects,
    head: &BucketHead,
    offsets: Range<Offset>,
) -> Result<Option<Vec<ObjectEntry>>, BucketError> {
    let offsets = offsets.start.0.max(head.log_start_offset)..offsets.end.0;
    if offsets.is_empty() || mutant!("evict-on-trust") {
        return Ok(Some(Vec::new()));
    }
    let Some(newest) = unless_lost(objects.footer(&head.newest.unwrap_or_default()).await)? else { return Ok(None) };
    let Some(mut entries) = unless_lost(manifest::covering(objects, &newest, offsets.clone()).await)? else {
        return Ok(None);
    };
    entries.retain(|entry| entry.base_offset < offsets.end);
    let reached =
        entries.iter().try_fold(offsets.start, |at, next| (next.base_offset <= at).then_some(next.end_offset));
    if reached < Some(offsets.end) {
        return Ok(None);
    }
    // The newest object has just been read. All older objects rank between the copies and the others.
    let (copied, others): (Vec<ObjectEntry>, Vec<ObjectEntry>) =
        entries.iter().filter(|entry| Some(**entry) != head.newest).partition(|entry| id_of(entry).owner == 0);
    for group in [copied, others] {
        let Some(from) = group.iter().map(id_of).min_by_key(|id| rank(*id)) else { continue };
        let through = group.iter().map(id_of).max_by_key(|id| rank(*id));
        let mut listing = Listing::new(objects.list(Some(from), through).await?);
        if !group.iter().all(|entry| listing.has(entry)) {
            // A store that lists in another order may have ended the listing early.
            listing = Listing::new(objects.list(Some(from), None).await?);
        }
        if !group.iter().all(|entry| listing.has(entry)) {
            return Ok(None);
        }
    }
    Ok(Some(entries))
}

/// Which of a head's offsets the bucket holds, in any object, however many footers are lost.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    listing: Listing,
    /// Invariant: consecutive, from the log start to the uploaded end.
    entries: Vec<ObjectEntry>,
    epochs: KnownEpochs,
    newest: Option<ObjectFooter>,
    /// From this offset on, the head's manifest is unreadable or differs from `entries`.
    differs_from: Option<i64>,
}

/// A replica's log, as a source of copies.
#[derive(Clone, Debug)]
pub struct LocalLog<F> {
    /// Below its last stable offset.
    pub offsets: Range<Offset>,
    /// The records below it are committed, and no unclean election has given their offsets to others.
    pub committed_end: Offset,
    /// The leader epoch of the record at an offset.
    pub epoch_for: F,
}

impl Survey {
    /// Lists the whole folder and reads every page. `loss_epoch`: of the partition's last unclean election.
    pub async fn take(
        objects: &impl Objects,
        head: &BucketHead,
        loss_epoch: LeaderEpoch,
    ) -> Result<Survey, BucketError> {
        let Some(newest) = head.newest else { return Ok(Survey::default()) };
        if !holds_records(head) {
            // A restore takes the next offset from this footer.
            let is_lost = unless_lost(objects.footer(&newest).await)?.is_none();
            return Ok(Survey { differs_from: is_lost.then_some(head.end_offset), ..Survey::default() });
        }
        let mut survey = Survey { listing: Listing::new(objects.list(None, None).await?), ..Survey::default() };
        let start = head.log_start_offset;
        survey.epochs.add(head.end_offset - 1, head.last_epoch);
        survey.newest = survey.read(objects, newest, start).await?;
        if let Some(footer) = survey.newest.clone() {
            for page in &footer.pages {
                if let Some(last) = page.last.filter(|last| last.end_offset > start)
                    && let Some(page) = survey.read(objects, last, page.base_offset).await?
                {
                    survey.entries.extend(manifest::entries(&page));
                }
            }
            survey.entries.extend(manifest::entries(&footer));
            survey.entries.retain(|entry| entry.end_offset > start);
            survey.epochs.learn(&footer, &survey.entries);
        }
        let named = std::mem::take(&mut survey.entries);
        survey.entries = cover::build(head, &named, Vec::new(), &survey.listing);
        if !survey.lost().is_empty() {
            let survivors = survivors::find(objects, head, loss_epoch, &mut survey).await?;
            survey.entries = cover::build(head, &named, survivors, &survey.listing);
        }
        let changed = survey.entries.iter().enumerate().find(|(index, entry)| named.get(*index) != Some(*entry));
        survey.differs_from = changed.map(|(_, entry)| entry.base_offset).into_iter().chain(survey.differs_from).min();
        Ok(survey)
    }

    /// Reads a footer that lists the objects from the offset `from` on. Of a lost one, only its own object is known.
    async fn read(
        &mut self,
        objects: &impl Objects,
        entry: ObjectEntry,
        from: i64,
    ) -> Result<Option<ObjectFooter>, BucketError> {
        let footer = unless_lost(objects.footer(&entry).await)?;
        if footer.is_none() {
            self.differs_from.get_or_insert(from);
            // Under its own name, a corrupt object would pass for intact in the next listing.
            let is_corrupt = self.listing.0.remove(&name(id_of(&entry))).is_some();
            let id = copies::placeholder(entry.base_offset..entry.end_offset, &entry).id;
            self.entries.push(if is_corrupt { ObjectEntry { id, ..entry } } else { entry });
        }
        Ok(footer)
    }

    /// The best manifest, oldest first. It includes [`Survey::lost`].
    pub fn entries(&self) -> &[ObjectEntry] {
        &self.entries
    }

    /// The entries whose offsets no object holds. The first may begin below the log start.
    pub fn lost(&self) -> Vec<ObjectEntry> {
        self.entries.iter().filter(|entry| !self.listing.has(entry)).copied().collect()
    }

    /// Whether a new manifest would serve readers or uploads better than the head's.
    pub fn needs_mending(&self) -> bool {
        self.differs_from.is_some()
    }

    /// The producer snapshot at the uploaded end, unless it is lost.
    pub fn producers(&self) -> Option<bytes::Bytes> {
        self.newest.as_ref().map(|footer| footer.producers.clone())
    }

    /// The first of `offsets` that is lost, or else their end. They must lie within the head's.
    pub fn held_end(&self, offsets: Range<Offset>) -> Offset {
        self.holes(offsets.clone()).first().map_or(offsets.end, |hole| hole.start)
    }

    /// The lost runs within `offsets` for which `log` has the records that were uploaded.
    pub fn to_copy(
        &self,
        log: &LocalLog<impl Fn(Offset) -> Option<LeaderEpoch>>,
        offsets: Range<Offset>,
    ) -> Vec<Range<Offset>> {
        self.holes(offsets.start.max(log.offsets.start)..offsets.end.min(self.epochs.proved_end(log)))
    }

    /// The longest lost runs within `offsets`.
    pub fn holes(&self, offsets: Range<Offset>) -> Vec<Range<Offset>> {
        let mut holes: Vec<Range<Offset>> = Vec::new();
        for entry in self.lost() {
            let hole = Offset(entry.base_offset).max(offsets.start)..Offset(entry.end_offset).min(offsets.end);
            match holes.last_mut() {
                _ if hole.is_empty() => {}
                Some(last) if last.end == hole.start => last.end = hole.end,
                _ => holes.push(hole),
            }
        }
        holes
    }

    /// A page cannot be rewritten, so this lists every object from the first changed page on directly.
    pub fn manifest(&self) -> ObjectFooter {
        let end_of = |page: &ManifestPage| page.last.map_or(0, |last| last.end_offset);
        let pages = self.newest.iter().flat_map(|footer| &footer.pages).copied();
        let pages = Vec::from_iter(pages.take_while(|page| self.differs_from.is_none_or(|from| end_of(page) <= from)));
        let paged_end = pages.last().map_or(0, end_of);
        let recent = self.entries.iter().filter(|entry| entry.end_offset > paged_end).copied().collect();
        ObjectFooter { pages, recent, epochs: self.epochs.starts(), ..ObjectFooter::default() }
    }
}
