//! Builds the objects of one upload, each with the head and the manifest as of that object (REPLICATION S1, S2).

mod data;

use bytes::Bytes;
use thalweg_model::{Offset, Timestamp};
use thalweg_proto::v1::{BucketHead, HeadUpload, ManifestPage, ObjectEntry, ObjectFooter, ObjectId};

pub use self::data::{BadBatch, CHUNK_BYTES, ObjectData};
use crate::footer;
use crate::survey::Survey;

/// One try at the next commit of a partition.
#[derive(Clone, Debug)]
pub struct Attempt {
    next_id: ObjectId,
    base_offset: i64,
    replaces: bool,
    head: BucketHead,
    /// The manifest, epochs and removed offset as of `head.newest`, which `recent` does not list.
    footer: ObjectFooter,
}

/// What one PUT stores.
#[derive(Clone, Debug)]
pub struct Object {
    pub entry: ObjectEntry,
    pub buffers: Vec<Bytes>,
}

pub fn holds_records(head: &BucketHead) -> bool {
    head.log_start_offset < head.end_offset
}

impl Attempt {
    /// Continues at the end of `head`. `previous` is the footer of its newest object; it is needed only if the head holds records.
    /// The commit and part of `id` are ignored.
    ///
    /// `None` if `previous` is needed and is not that footer: the new manifest would lose objects.
    pub fn append(head: &BucketHead, previous: Option<ObjectFooter>, id: ObjectId) -> Option<Attempt> {
        let mut attempt = Attempt { replaces: false, ..Attempt::replace(head, Offset(head.end_offset), id) };
        attempt.head.last_epoch = head.last_epoch;
        if !holds_records(head) {
            return Some(attempt);
        }
        let describes = |own: &BucketHead| (own.newest, own.end_offset) == (head.newest, head.end_offset);
        let ObjectFooter { mut recent, mut pages, mut epochs, removed_offset, .. } =
            previous.filter(|previous| previous.head.as_ref().is_some_and(describes))?;
        let start = head.log_start_offset;
        let is_expired = |entry: &ObjectEntry| entry.end_offset <= start;
        let listed = pages.iter().filter_map(|page| page.last.as_ref()).chain(&recent);
        let trimmed_bytes = listed.filter(|entry| is_expired(entry)).map(bytes_through).max().unwrap_or(0);
        pages.retain(|page| !page.last.as_ref().is_some_and(is_expired));
        recent.retain(|entry| !is_expired(entry));
        epochs.drain(..epochs.partition_point(|epoch| epoch.start_offset <= start).saturating_sub(1));
        if let Some(first) = epochs.first_mut() {
            first.start_offset = first.start_offset.max(start);
        }
        attempt.footer = ObjectFooter { recent, pages, epochs, removed_offset, ..ObjectFooter::default() };
        let trimmed_bytes = trimmed_bytes.max(head.trimmed_bytes);
        attempt.head = BucketHead { commit: attempt.head.commit, trimmed_bytes, ..head.clone() };
        Some(attempt)
    }

    /// Commits the objects of another attempt at the next commit of `head`, whose last footer is `found`. Sealing one more object
    /// outranks that attempt and all others (S2).
    pub fn take_over(head: &BucketHead, found: ObjectFooter, id: ObjectId) -> Option<Attempt> {
        let mut reached = BucketHead { commit: head.commit, ..found.head.clone()? };
        reached.log_start_offset = reached.log_start_offset.max(head.log_start_offset);
        reached.trimmed_bytes = reached.trimmed_bytes.max(head.trimmed_bytes);
        Some(Attempt { base_offset: head.end_offset, ..Attempt::append(&reached, Some(found), id)? })
    }

    /// Continues at the end of `head` with the manifest that `survey` has made for it (S14).
    pub fn mend(head: &BucketHead, survey: &Survey, id: ObjectId) -> Attempt {
        let previous = ObjectFooter { head: Some(head.clone()), ..survey.manifest() };
        let mut attempt = Attempt::append(head, Some(previous), id).expect("the footer has this head");
        // The manifest lists it already, and its footer must not close a page.
        attempt.head.newest = None;
        attempt
    }

    /// Continues at the base offset of `first_dropped`, without that object and all later ones. `newest` is the footer of the head's
    /// newest object. `listed` has the objects from the page of `first_dropped` on.
    pub fn rewind(
        head: &BucketHead,
        newest: ObjectFooter,
        listed: &[ObjectEntry],
        first_dropped: &ObjectEntry,
        id: ObjectId,
    ) -> Attempt {
        let end = first_dropped.base_offset;
        let is_kept = |entry: &ObjectEntry| (head.log_start_offset + 1..=end).contains(&entry.end_offset);
        let ObjectFooter { mut pages, mut epochs, .. } = newest;
        pages.retain(|page| page.last.as_ref().is_some_and(is_kept));
        epochs.retain(|epoch| epoch.start_offset < end);
        let paged_end = pages.last().and_then(|page| page.last).map_or(0, |last| last.end_offset);
        let recent = listed.iter().copied().filter(|entry| is_kept(entry) && entry.end_offset > paged_end).collect();

        let mut attempt = Attempt::replace(head, Offset(end), id);
        attempt.footer = ObjectFooter { recent, pages, epochs, ..ObjectFooter::default() };
        attempt.head.log_start_offset = head.log_start_offset;
        attempt.head.expiry_time_ms = head.expiry_time_ms;
        attempt.head.uploaded_bytes = first_dropped.bytes_before.max(head.trimmed_bytes);
        attempt.head.trimmed_bytes = head.trimmed_bytes;
        attempt
    }

    /// Begins a new copy at `start`, which needs no earlier object.
    pub fn replace(head: &BucketHead, start: Offset, id: ObjectId) -> Attempt {
        let commit = head.commit + 1;
        let head = BucketHead {
            log_start_offset: start.0,
            end_offset: start.0,
            last_epoch: -1,
            commit,
            newest: None,
            trimmed_bytes: head.uploaded_bytes,
            max_timestamp: -1,
            expiry_time_ms: -1,
            ..head.clone()
        };
        let (next_id, footer) = (ObjectId { commit, part: 0, ..id }, ObjectFooter::default());
        Attempt { next_id, base_offset: start.0, replaces: true, head, footer }
    }

    /// Only a head without records may change its kind.
    pub fn set_backup(&mut self, is_backup: bool) {
        self.head.is_backup = is_backup;
    }

    /// The head as of the last sealed object.
    pub fn head(&self) -> &BucketHead {
        &self.head
    }

    /// The base offset of the next object.
    pub fn end_offset(&self) -> Offset {
        Offset(self.head.end_offset)
    }

    /// Builds the next object. `details` has the footer's fields that follow neither from the data nor from the previous footer: the
    /// topic, `aborted`, `late`, `producers`, `is_partial` and `removed_offset`. `now` is the latest time that may be true (W4).
    ///
    /// # Panics
    /// If `data` does not begin at [`Attempt::end_offset`].
    pub fn seal(&mut self, data: ObjectData, details: ObjectFooter, now: Timestamp) -> Object {
        assert_eq!(data.base_offset, self.end_offset(), "the objects of a partition are consecutive");
        self.list_newest();
        let own = data.entry(self.next_id, self.head.uploaded_bytes, &details.late, now);
        let (head, manifest) = (&mut self.head, &mut self.footer);
        if own.data_bytes > 0 {
            head.last_epoch = data.epochs.last().map_or(-1, |last| last.epoch);
            head.expiry_time_ms = head.expiry_time_ms.max(own.expiry_time_ms);
        }
        let earlier = manifest.pages.iter().map(|page| page.max_timestamp);
        let earlier = earlier.chain(manifest.recent.iter().map(|entry| entry.max_timestamp));
        head.max_timestamp = earlier.fold(own.max_timestamp, i64::max);
        (head.end_offset, head.uploaded_bytes, head.newest) = (own.end_offset, bytes_through(&own), Some(own));
        let known_epoch = manifest.epochs.last().map_or(-1, |last| last.epoch);
        manifest.epochs.extend(data.epochs.into_iter().filter(|start| start.epoch > known_epoch));
        manifest.removed_offset = manifest.removed_offset.max(details.removed_offset);
        let (trailing, entry) = footer::seal(&ObjectFooter {
            head: Some(head.clone()),
            chunks: data.chunks,
            epochs: manifest.epochs.clone(),
            recent: manifest.recent.clone(),
            pages: manifest.pages.clone(),
            removed_offset: manifest.removed_offset,
            ..details
        });
        head.newest = Some(entry);
        self.next_id.part += 1;
        Object { entry, buffers: data.buffers.into_iter().chain([trailing.into()]).collect() }
    }

    /// The change that commits all sealed objects. They must be stored first.
    pub fn into_proposal(self) -> HeadUpload {
        HeadUpload { head: Some(self.head), base_offset: self.base_offset, replaces: self.replaces }
    }

    /// Only an object with records closes a page, so a page's footer is needed exactly as long as the page.
    fn list_newest(&mut self) {
        let Some(last) = self.head.newest.filter(|newest| newest.data_bytes > 0) else { return };
        let recent = &mut self.footer.recent;
        recent.push(last);
        if recent.len() >= PAGE_ENTRIES {
            let base_offset = recent[0].base_offset;
            let max_timestamp = recent.drain(..).map(|entry| entry.max_timestamp).fold(-1, i64::max);
            self.footer.pages.push(ManifestPage { last: Some(last), base_offset, max_timestamp });
        }
    }
}

/// The head's `uploaded_bytes` as of this object.
pub fn bytes_through(entry: &ObjectEntry) -> u64 {
    entry.bytes_before.saturating_add(entry.data_bytes)
}

pub const PAGE_ENTRIES: usize = 256;
