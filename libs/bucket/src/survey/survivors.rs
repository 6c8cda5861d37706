//! Finds the objects that hold a head's records although its manifest does not lead to them: copies, objects that were put back, and
//! those that a lost footer listed.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::{LeaderEpoch, mutant};
use thalweg_proto::v1::{BucketHead, ObjectEntry, ObjectId};

use super::Survey;
use super::epochs::last_epoch;
use crate::folder::{Name, Objects, id_of, name, unless_lost};
use crate::object::bytes_through;
use crate::{BucketError, copies, manifest};

/// Reads the footers of unknown objects, highest rank first, so one footer accounts for up to a page of them.
pub(super) async fn find(
    objects: &impl Objects,
    head: &BucketHead,
    loss_epoch: LeaderEpoch,
    survey: &mut Survey,
) -> Result<Vec<ObjectEntry>, BucketError> {
    let (lost, newest) = (survey.lost(), head.newest.unwrap_or_default());
    let hole_ends = BTreeSet::from_iter(lost.iter().map(|entry| entry.end_offset));
    // The object after a hole may begin below its entry.
    let settled = survey.entries.iter().filter(|entry| !hole_ends.contains(&entry.base_offset));
    let mut known = BTreeSet::from_iter(settled.map(|entry| name(id_of(entry))));
    let mut committed = BTreeSet::from_iter(survey.entries.iter().chain([&newest]).map(attempt_and_part));
    // By leader epoch, the offset below which that leader's log is the head's.
    let uploads = survey.entries.iter().chain([&newest]).filter(|entry| id_of(entry).owner > 0);
    let mut shared_ends = BTreeMap::new();
    shared_ends.extend(uploads.map(|entry| (id_of(entry).leader_epoch, entry.end_offset)));
    let mut found = Vec::new();
    for &(id, bytes) in survey.listing.0.values().rev() {
        if known.contains(&name(id)) || (copies::is_copy(id) && copies::has_expired(id, head)) {
            continue;
        }
        let Some(footer) = unless_lost(objects.unlisted_footer(id, bytes).await)? else { continue };
        // The byte count also tells an object from before tiering was switched off, or a backup was replaced.
        let is_current = |own: &&BucketHead| own.is_backup == head.is_backup && own.uploaded_bytes > head.trimmed_bytes;
        let Some(own) = footer.head.as_ref().filter(is_current).and_then(|own| own.newest) else { continue };
        // An attempt is built on a committed head.
        let listed = footer.pages.iter().filter_map(|page| page.last.as_ref()).chain(&footer.recent);
        committed.extend(listed.filter(|entry| id_of(entry).commit < id.commit).map(attempt_and_part));
        let precedes = |next: &ObjectEntry| {
            // A fenced cluster may have uploaded as many records and bytes as its successor.
            let is_next =
                id.owner > 0 && id_of(next).owner == id.owner && id_of(next).commit.checked_sub(1) == Some(id.commit);
            is_next && (next.base_offset, next.bytes_before) == (own.end_offset, bytes_through(&own))
        };
        if lost.iter().chain([&newest]).any(precedes) {
            committed.insert(attempt_and_part(&own));
        }
        // A failed attempt has the same records as the committed one, unless an unclean election or a recovery came in between.
        let hole = lost.get(lost.partition_point(|entry| entry.end_offset <= own.base_offset));
        let later_epoch = id_of(hole.unwrap_or(&newest)).leader_epoch;
        // Only the last of them is known, so one after the hole does not rule out another before it.
        let is_divided = u32::try_from(loss_epoch.0).is_ok_and(|loss| id.leader_epoch < loss);
        let is_recent = id.leader_epoch == later_epoch || (id.owner == id_of(&newest).owner && !is_divided);
        // A recovery or a restore may have missed a copy's head, and used its offsets again. Both raise the owner number.
        let is_of_this_log =
            !is_divided || shared_ends.get(&id.leader_epoch) >= Some(&own.end_offset) || id_of(&newest).owner == 1;
        let is_trusted = (copies::is_copy(id) && is_of_this_log) || is_recent || mutant!("adopt-any-survivor");
        let is_usable = |entry: &&ObjectEntry| {
            let (last, epoch) = (entry.end_offset.saturating_sub(1), last_epoch(&footer, entry));
            // A restore may have adopted only the first parts of an attempt.
            let (attempt, part) = attempt_and_part(entry);
            let is_uploaded = committed.range((attempt, part)..=(attempt, u32::MAX)).next().is_some()
                || (epoch >= 0 && (is_trusted || survey.epochs.proves(last, epoch)));
            // A failed attempt may reach beyond the byte count at which the objects that it lists were dropped.
            let is_dropped = entry.id != own.id && bytes_through(entry) <= head.trimmed_bytes;
            is_uploaded && !is_dropped && last < head.end_offset && (epoch < 0 || survey.epochs.admits(last, epoch))
        };
        let mut usable = Vec::from_iter(manifest::entries(&footer).filter(is_usable).copied());
        survey.epochs.learn(&footer, &usable);
        // Only a copy's own footer says where it begins.
        usable.retain(|entry| survey.listing.has(entry) && (entry.id == own.id || !copies::is_copy(id_of(entry))));
        known.extend(usable.iter().map(|entry| name(id_of(entry))));
        found.extend(usable);
    }
    Ok(found)
}

fn attempt_and_part(entry: &ObjectEntry) -> (Name, u32) {
    (name(ObjectId { part: 0, ..id_of(entry) }), id_of(entry).part)
}
