//! The objects in which any replica uploads records again that the bucket has lost (REPLICATION S14).
//!
//! A copy belongs to no commit. Its name has the owner number 0, so every other object outranks it, and a part number that no attempt
//! reaches, so it is never taken for a head. The name also tells a sweep when the copy has expired.

use thalweg_model::Timestamp;
use thalweg_proto::v1::{BucketHead, ObjectEntry, ObjectFooter, ObjectId};

use crate::folder::id_of;
use crate::footer;
use crate::object::{Object, ObjectData, holds_records};

/// `data` lies within the offsets of the committed `head`. `details` has `aborted`, `late` and `producers`.
pub fn seal(head: &BucketHead, data: ObjectData, details: ObjectFooter, random: u32, now: Timestamp) -> Object {
    let leader_epoch = id_of(&head.newest.unwrap_or_default()).leader_epoch;
    let attempt = data.end_offset().0.unsigned_abs();
    let id = ObjectId { owner: 0, commit: head.commit, leader_epoch, attempt, part: COPY_PART, random };
    let head = BucketHead {
        newest: Some(data.entry(id, 0, &details.late, now)),
        last_epoch: data.epochs.last().map_or(-1, |last| last.epoch),
        log_start_offset: 0,
        end_offset: 0,
        ..head.clone()
    };
    let footer =
        ObjectFooter { head: Some(head), chunks: data.chunks, epochs: data.epochs, is_partial: true, ..details };
    let (trailing, entry) = footer::seal(&footer);
    Object { entry, buffers: data.buffers.into_iter().chain([trailing.into()]).collect() }
}

pub fn is_copy(id: ObjectId) -> bool {
    (id.owner, id.part) == (0, COPY_PART)
}

/// Whether this names no object, and only keeps the place of lost offsets in a manifest.
pub fn is_placeholder(id: ObjectId) -> bool {
    (id.owner, id.part) == (0, PLACEHOLDER_PART)
}

/// Whether the copy `id` has no records of `head` or of any later head. Until then a replica may count on it, listed or not.
pub(crate) fn has_expired(id: ObjectId, head: &BucketHead) -> bool {
    id.commit < head.commit && (!holds_records(head) || id.attempt <= head.log_start_offset.unsigned_abs())
}

/// A read of its offsets fails as for any missing object. It has the times and the leader epoch of `like`.
pub(crate) fn placeholder(offsets: std::ops::Range<i64>, like: &ObjectEntry) -> ObjectEntry {
    let id = ObjectId { owner: 0, attempt: offsets.end.unsigned_abs(), part: PLACEHOLDER_PART, ..id_of(like) };
    let (base_offset, end_offset) = (offsets.start, offsets.end);
    ObjectEntry { id: Some(id), base_offset, end_offset, bytes_before: 0, data_bytes: 1, ..*like }
}

const COPY_PART: u32 = u32::MAX;
const PLACEHOLDER_PART: u32 = u32::MAX - 1;
