//! Decides which objects of a partition may be deleted, without a clock (REPLICATION S8).

use std::collections::BTreeSet;

use thalweg_model::mutant;
use thalweg_proto::v1::{BucketHead, ObjectEntry, ObjectFooter, ObjectId};

use crate::copies;
use crate::layout::rank;

/// How the objects in a partition's folder relate to its head.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// No object outranks the head.
    Level,
    /// Attempts that were never committed outrank it. They become garbage with the next commit.
    Uncommitted,
    /// The bucket has commits that the head lacks, or the next attempt would not outrank all objects.
    Ahead,
}

/// The objects in `listed` that a committed `footer` outranks and does not need. `manifest` lists its objects with records, oldest
/// first. While no object is lost, the answer stays true whatever is committed later, so the footer may be of any age.
///
/// `None` if `manifest` does not cover the footer's offsets.
pub fn find(listed: &[ObjectId], footer: &ObjectFooter, manifest: &[ObjectEntry]) -> Option<Vec<ObjectId>> {
    let head = footer.head.as_ref()?;
    let (newest, mut covered) = (rank(head.newest?.id?), head.log_start_offset);
    let mut needed = BTreeSet::from([newest]);
    for entry in manifest.iter().filter(|entry| entry.end_offset > head.log_start_offset) {
        if entry.base_offset > covered {
            return None;
        }
        covered = entry.end_offset;
        needed.insert(rank(entry.id?));
    }
    let is_outranked = |id: ObjectId| rank(id) < newest || mutant!("garbage-above-footer");
    let is_unneeded =
        |id: ObjectId| !needed.contains(&rank(id)) && (!copies::is_copy(id) || copies::has_expired(id, head));
    let garbage = listed.iter().copied().filter(|id| is_outranked(*id) && is_unneeded(*id));
    (covered == head.end_offset).then(|| garbage.collect())
}

/// For the leader in `leader_epoch` of the cluster that is `owner`. `head` must be at least as new as the listing.
pub fn standing(listed: &[ObjectId], head: &BucketHead, owner: u64, leader_epoch: u32) -> Standing {
    let next_commit = head.commit.saturating_add(1);
    let next = (owner, next_commit, leader_epoch, u64::MAX, u32::MAX);
    let standing = |id: ObjectId| match id.commit > next_commit || rank(id) > next {
        true => Standing::Ahead,
        false => Standing::Uncommitted,
    };
    above(listed, head).map(standing).max().unwrap_or(Standing::Level)
}

/// The objects that outrank the head's newest.
pub fn above<'a>(listed: &'a [ObjectId], head: &BucketHead) -> impl Iterator<Item = ObjectId> + use<'a> {
    let newest = head.newest.and_then(|newest| newest.id).map(rank);
    listed.iter().copied().filter(move |id| Some(rank(*id)) > newest && !copies::is_copy(*id))
}
