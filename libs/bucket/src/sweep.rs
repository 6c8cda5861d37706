//! Finds a partition's garbage, and notices missing objects on the way (REPLICATION S8, S15).

use std::collections::BTreeSet;
use std::ops::Range;

use thalweg_model::{Offset, mutant};
use thalweg_proto::v1::{BucketHead, ObjectEntry, ObjectFooter, ObjectId};

use crate::folder::{Listing, Objects, id_of, name, unless_lost};
use crate::object::{bytes_through, holds_records};
use crate::{BucketError, copies, garbage, manifest};

#[derive(Debug)]
pub struct Plan {
    /// Includes every object that outranks the sweep's footer.
    pub listed: Vec<ObjectId>,
    /// Its commit number and log start, or why its manifest cannot be read.
    pub footer: Result<Option<(u64, Offset)>, BucketError>,
    pub garbage: Vec<ObjectId>,
    /// The footer needs objects that are missing.
    pub has_holes: bool,
    /// For the next sweep, once the garbage is deleted. `None` for a manifest without pages, which costs no more to read whole.
    pub trail: Option<Trail>,
}

/// Where a sweep has ended.
#[derive(Clone, Debug)]
pub struct Trail {
    footer: ObjectEntry,
    log_start_offset: i64,
    /// The first few objects from that offset on.
    oldest: Vec<ObjectEntry>,
    pub page_count: usize,
}

/// `committed` was the head's newest object at some time. With a `trail`, only the objects that have expired or were written since
/// are examined.
pub async fn plan(
    objects: &impl Objects,
    committed: Option<ObjectEntry>,
    trail: Option<Trail>,
) -> Result<Plan, BucketError> {
    if let Some((entry, trail)) = committed.zip(trail)
        && let Some(Some(plan)) = unless_lost(since(objects, entry, trail).await)?
    {
        return Ok(plan);
    }
    let listing = Listing::new(objects.list(None, None).await?);
    let idle = |footer| Plan { listed: listing.ids(), footer, garbage: Vec::new(), has_holes: false, trail: None };
    let Some(entry) = committed else { return Ok(idle(Ok(None))) };
    let whole = async { examine(objects, &listing, objects.footer(&entry).await?, 0).await };
    Ok(whole.await.unwrap_or_else(|error| idle(Err(error))))
}

/// `None` if the whole folder must be examined.
async fn since(objects: &impl Objects, entry: ObjectEntry, trail: Trail) -> Result<Option<Plan>, BucketError> {
    let listing = Listing::new(objects.list(trail.footer.id, None).await?);
    let footer = objects.footer(&entry).await?;
    let (start, trimmed_bytes) =
        footer.head.as_ref().map_or((0, 0), |head| (head.log_start_offset, head.trimmed_bytes));
    // A replacement drops objects that have not expired.
    if trimmed_bytes >= bytes_through(&trail.footer) {
        return Ok(None);
    }
    let mut plan = examine(objects, &listing, footer, trail.footer.base_offset).await?;
    let mut oldest = trail.oldest;
    if oldest.last().map_or(trail.log_start_offset, |last| last.end_offset) < start {
        oldest =
            manifest::covering(objects, &objects.footer(&trail.footer).await?, trail.log_start_offset..start).await?;
    }
    let (expired, kept) = oldest.split_at(oldest.partition_point(|entry| entry.end_offset <= start));
    plan.garbage.extend(expired.iter().map(id_of).filter(|id| !listing.0.contains_key(&name(*id))));
    plan.trail = plan.trail.map(|next| Trail { oldest: first_few(kept), ..next });
    Ok((!plan.has_holes).then_some(plan))
}

/// `listing` has no object that `footer` needs for the offsets below `from`.
async fn examine(
    objects: &impl Objects,
    listing: &Listing,
    mut footer: ObjectFooter,
    from: i64,
) -> Result<Plan, BucketError> {
    let head = footer.head.clone().unwrap_or_default();
    let (listed, log_start_offset, from) = (listing.ids(), head.log_start_offset, from.max(head.log_start_offset));
    footer.head = Some(BucketHead { log_start_offset: from, ..head.clone() });
    let needed = manifest::covering(objects, &footer, from..i64::MAX).await?;
    let garbage = garbage::find(&listed, &footer, &needed).ok_or_else(|| BucketError::Corrupt {
        key: format!("of commit {}", head.commit),
        detail: "its manifest lacks offsets",
    })?;
    let missing = needed.iter().filter(|entry| !listing.has(entry));
    let holes = Vec::from_iter(missing.map(|entry| entry.base_offset.max(from)..entry.end_offset));
    let (entry, page_count) = (head.newest.unwrap_or_default(), footer.pages.len());
    Ok(Plan {
        garbage: without_last_copies(objects, listing, &head, &holes, garbage).await?,
        listed,
        footer: Ok(Some((head.commit, Offset(log_start_offset)))),
        has_holes: !holes.is_empty(),
        trail: (page_count > 0).then(|| Trail {
            footer: entry,
            log_start_offset,
            oldest: first_few(&needed),
            page_count,
        }),
    })
}

/// Spares the objects with records that this sweep has seen in no other: those of a hole, and those of a failed attempt that went
/// beyond `head`. The other objects of their commit stay too, because they show that there were several attempts.
async fn without_last_copies(
    objects: &impl Objects,
    listing: &Listing,
    head: &BucketHead,
    holes: &[Range<i64>],
    mut garbage: Vec<ObjectId>,
) -> Result<Vec<ObjectId>, BucketError> {
    let is_erased = !holds_records(head) && head.end_offset == 0;
    if is_erased || mutant!("sweep-last-copy") {
        return Ok(garbage);
    }
    let mut attempts = Vec::from_iter(
        listing.ids().iter().filter(|id| id.owner > 0).map(|id| (id.commit, id.owner, id.leader_epoch, id.attempt)),
    );
    attempts.sort_unstable();
    attempts.dedup();
    let repeated = BTreeSet::from_iter(attempts.windows(2).filter(|two| two[0].0 == two[1].0).map(|two| two[0].0));
    let mut spared = BTreeSet::new();
    for &id in &garbage {
        if copies::is_copy(id) || spared.contains(&id.commit) || (holes.is_empty() && !repeated.contains(&id.commit)) {
            continue;
        }
        let footer = unless_lost(objects.unlisted_footer(id, listing.0[&name(id)].1).await)?;
        let is_needed = footer.and_then(|footer| footer.head?.newest).map_or(!holes.is_empty(), |own| {
            let fills = |hole: &Range<i64>| own.base_offset.max(hole.start) < own.end_offset.min(hole.end);
            own.end_offset > head.end_offset || holes.iter().any(fills)
        });
        spared.extend(is_needed.then_some(id.commit));
    }
    garbage.retain(|id| copies::is_copy(*id) || !spared.contains(&id.commit));
    Ok(garbage)
}

/// As many as a leader keeps in memory, so that it reads a page only a few times while its objects expire.
pub fn first_few(entries: &[ObjectEntry]) -> Vec<ObjectEntry> {
    entries[..entries.len().min(REMEMBERED_ENTRIES_MAX)].to_vec()
}

const REMEMBERED_ENTRIES_MAX: usize = 32;
