//! Chooses an entry for each of a head's offsets.

use thalweg_proto::v1::{BucketHead, ObjectEntry};

use crate::copies;
use crate::folder::{Listing, id_of};
use crate::object::bytes_through;

/// Prefers the manifest's `named` objects, then `survivors`. An entry may begin above its object's base, but always has its end, so
/// it expires with its last record and no object is listed twice.
pub(super) fn build(
    head: &BucketHead,
    named: &[ObjectEntry],
    mut survivors: Vec<ObjectEntry>,
    listing: &Listing,
) -> Vec<ObjectEntry> {
    survivors.sort_by_key(|entry| entry.base_offset);
    let (mut survivors, mut named) = (survivors.into_iter().peekable(), named.iter().copied().peekable());
    let (mut at, mut longest, mut chosen) = (head.log_start_offset, ObjectEntry::default(), Vec::new());
    while at < head.end_offset {
        while named.next_if(|entry| entry.end_offset <= at).is_some() {}
        while let Some(survivor) = survivors.next_if(|entry| entry.base_offset <= at) {
            longest = if survivor.end_offset > longest.end_offset { survivor } else { longest };
        }
        let beyond = ObjectEntry { base_offset: head.end_offset, ..head.newest.unwrap_or_default() };
        let next = named.peek().copied().unwrap_or(beyond);
        let next_survivor = survivors.peek().map_or(head.end_offset, |entry| entry.base_offset);
        let (entry, is_new) = if next.base_offset <= at && listing.has(&next) {
            (next, false)
        } else if longest.end_offset > at {
            (longest, copies::is_copy(id_of(&longest)))
        } else if next.base_offset > at {
            // Nothing is known of these records. A replica may still have them, so they must not expire early.
            let expiry_time_ms = next.expiry_time_ms.max(next.uploaded_at_ms).min(head.expiry_time_ms);
            let max_timestamp = if next.max_timestamp < 0 { head.max_timestamp } else { next.max_timestamp };
            let like = ObjectEntry { expiry_time_ms, max_timestamp, ..next };
            (copies::placeholder(at..next.base_offset.min(next_survivor), &like), true)
        } else if next_survivor < next.end_offset || (next.base_offset < at && !chosen.is_empty()) {
            (copies::placeholder(at..next.end_offset.min(next_survivor), &next), true)
        } else {
            (next, false)
        };
        let overlaps = entry.base_offset < at && !chosen.is_empty();
        let entry = if overlaps { ObjectEntry { base_offset: at, ..entry } } else { entry };
        chosen.push(Chosen { entry, is_new, overlaps });
        at = entry.end_offset;
    }
    count_bytes(head, &mut chosen);
    chosen.into_iter().map(|chosen| chosen.entry).collect()
}

struct Chosen {
    entry: ObjectEntry,
    /// It has no `bytes_before` yet.
    is_new: bool,
    /// Its object begins within the entry before.
    overlaps: bool,
}

/// Gives the new entries the byte counts of the objects that they replace, which `retention.bytes` goes by. Copies are counted from
/// their neighbours, and placeholders take the rest.
fn count_bytes(head: &BucketHead, chosen: &mut [Chosen]) {
    let mut through = Some(head.uploaded_bytes);
    for Chosen { entry, is_new, overlaps } in chosen.iter_mut().rev() {
        if let Some(through) = through.filter(|_| *is_new && copies::is_copy(id_of(entry))) {
            (entry.bytes_before, *is_new) = (through.saturating_sub(entry.data_bytes), false);
        }
        // Bytes that counted twice would expire the earlier records too soon.
        let before = if *overlaps { bytes_through(entry).saturating_sub(1) } else { entry.bytes_before };
        through = (!*is_new).then_some(before);
    }
    let mut before = head.trimmed_bytes;
    for index in 0..chosen.len() {
        // The first placeholder of a run takes all unknown bytes. Counted later, they would expire it too soon.
        let run = chosen[index + 1..].iter().take_while(|next| next.is_new);
        let (count, bytes) =
            run.fold((1, 0), |(count, bytes), next| (count + 1, next.entry.data_bytes.saturating_add(bytes)));
        let known = chosen.get(index + count).map_or(head.uploaded_bytes, |next| next.entry.bytes_before);
        let next = known.saturating_sub(bytes);
        let Chosen { entry, is_new, .. } = &mut chosen[index];
        if *is_new {
            entry.bytes_before = before;
            if copies::is_placeholder(id_of(entry)) {
                entry.data_bytes = next.saturating_sub(before).max(1);
            } else if index == 0 {
                // The head's count may still lack a trim.
                entry.bytes_before = before.max(next.saturating_sub(entry.data_bytes));
            }
        }
        before = bytes_through(entry);
    }
}
