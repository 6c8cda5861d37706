//! Decides when a broker backs up the metadata to the bucket, and when it removes the objects of deleted topics.
//!
//! Every live broker runs these machines. Its *rank* is the number of live brokers with a lower id. Rank 0 does the work, and the
//! others take over work that stays undone, each later than the one before. Two brokers may do the same work without harm.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_bucket::backups::BackupId;
use thalweg_model::{Backoff, MonoTime, NodeId, TopicId};

use crate::machine::image::Image;

/// `None` for a fenced broker.
pub(crate) fn rank(image: &Image, own: NodeId) -> Option<u32> {
    image.live_brokers().zip(0..).find_map(|((id, _), rank)| (id == own).then_some(rank))
}

/// Whether topics, settings, users, ACLs or quotas may differ. Offsets and heads do not count.
pub(crate) fn needs_backup(before: &Image, after: &Image) -> bool {
    before.edits.version() != after.edits.version()
        || !before.users.ptr_eq(&after.users)
        || !std::sync::Arc::ptr_eq(&before.acls, &after.acls)
        || before.quotas.as_ref().map(std::sync::Arc::as_ptr) != after.quotas.as_ref().map(std::sync::Arc::as_ptr)
        || before.revocations != after.revocations
}

/// The backups under one owner number. A *check* lists the backups, and may then store one.
#[derive(Debug)]
pub(crate) struct BackupSchedule {
    owner: u64,
    /// The index of this owner's newest backup; 0 without one.
    newest: u64,
    /// Whether this broker stored that backup.
    is_author: bool,
    /// Since when no new backup has appeared and this broker has not tried one.
    quiet_since: MonoTime,
    /// The index of the last change that should not wait for the interval.
    changed: u64,
    checked_at: Option<MonoTime>,
    /// No check for a change starts earlier.
    rest_until: MonoTime,
    backoff: Backoff,
    jitter: f64,
}

impl BackupSchedule {
    pub(crate) fn new(owner: u64, now: MonoTime, jitter: f64) -> BackupSchedule {
        BackupSchedule {
            owner,
            newest: 0,
            is_author: false,
            quiet_since: now,
            changed: 0,
            checked_at: None,
            rest_until: now,
            backoff: BACKOFF,
            jitter,
        }
    }

    /// The bucket holds the metadata up to this index.
    pub(crate) fn newest(&self) -> u64 {
        self.newest
    }

    pub(crate) fn changed(&mut self, index: u64) {
        self.changed = self.changed.max(index);
    }

    /// Whether this broker makes the backups.
    pub(crate) fn is_active(&self, rank: u32) -> bool {
        rank == 0 || self.is_author
    }

    pub(crate) fn is_check_due(&self, now: MonoTime, rank: u32, interval: Duration) -> bool {
        let is_urgent = self.backoff.is_failing() || self.is_active(rank) && self.changed > self.newest;
        self.checked_at.is_none_or(|at| now.since(at) >= interval) || is_urgent && now >= self.rest_until
    }

    /// Takes the listing of a check. Returns whether this broker should try a backup.
    pub(crate) fn listed(&mut self, backups: &[BackupId], now: MonoTime, rank: u32, interval: Duration) -> bool {
        let newest = backups.iter().filter(|id| id.owner == self.owner).map(|id| id.index).max().unwrap_or(0);
        if newest != self.newest {
            (self.newest, self.is_author, self.quiet_since) = (newest, false, now);
        }
        self.is_active(rank) || now.since(self.quiet_since) >= interval.saturating_mul(rank.saturating_add(1))
    }

    /// `stored` is the index of the new backup, or `None` if the newest one is current.
    pub(crate) fn tried(&mut self, stored: Option<u64>, now: MonoTime) {
        self.quiet_since = now;
        if let Some(index) = stored {
            (self.newest, self.is_author) = (index, true);
        }
    }

    pub(crate) fn checked(&mut self, began: MonoTime, now: MonoTime, has_failed: bool) {
        let rest = if has_failed {
            self.backoff.next(self.jitter)
        } else {
            self.backoff.reset();
            now.since(began).saturating_mul(REST_FACTOR).max(REST_MIN)
        };
        (self.checked_at, self.rest_until) = (Some(now), now.plus(rest));
    }
}

/// All but the last few of `backups`, which are ordered from old to new. The previous owner's last backup also stays: after a
/// recovery from an old file, it is the only copy of the later metadata.
pub(crate) fn expired_backups(backups: &[BackupId], owner: u64) -> Vec<BackupId> {
    let previous = backups.iter().rfind(|id| id.owner < owner);
    let older = backups.iter().rev().filter(|id| id.owner <= owner).skip(KEPT_BACKUPS);
    older.filter(|id| Some(*id) != previous).copied().collect()
}

/// Deleted topics whose deletion is in a backup (REPLICATION S8). A topic is emptied after the delay, and forgotten when it is
/// still empty another delay later: a former leader's upload may arrive late.
#[derive(Debug, Default)]
pub(crate) struct DeletedTopics(BTreeMap<TopicId, Deleted>);

#[derive(Debug)]
struct Deleted {
    index: u64,
    waiting_since: MonoTime,
    was_emptied: bool,
}

impl DeletedTopics {
    /// The topics to list and empty now. `backed_up` is the index of this owner's newest backup.
    pub(crate) fn due(
        &mut self,
        image: &Image,
        backed_up: u64,
        now: MonoTime,
        rank: u32,
        delay: Duration,
    ) -> Vec<TopicId> {
        // A recovery may bring a deleted topic back.
        let index_of = |id: &TopicId| {
            let index = image.bucket_topics.get(id)?.index;
            (index <= backed_up && !image.names.contains_key(id)).then_some(index)
        };
        self.0.retain(|id, topic| index_of(id) == Some(topic.index));
        for (id, index) in image.bucket_topics.keys().filter_map(|id| Some((*id, index_of(id)?))) {
            self.0.entry(id).or_insert(Deleted { index, waiting_since: now, was_emptied: false });
        }
        // Each lower rank gets the time for both of its passes.
        let turn = delay.saturating_mul(2).saturating_add(TAKEOVER).saturating_mul(rank).saturating_add(delay);
        let is_due = |topic: &Deleted| now.since(topic.waiting_since) >= if topic.was_emptied { delay } else { turn };
        self.0.iter().filter(|(_, topic)| is_due(topic)).map(|(id, _)| *id).collect()
    }

    /// Takes the outcome of a pass over one topic. Returns whether the cluster may forget it.
    pub(crate) fn emptied(&mut self, id: TopicId, had_objects: bool, now: MonoTime) -> bool {
        let Some(topic) = self.0.get_mut(&id) else { return false };
        let is_finished = topic.was_emptied && !had_objects;
        if !is_finished {
            (topic.was_emptied, topic.waiting_since) = (true, now);
        }
        is_finished
    }
}

/// How long each rank waits for the one before it.
pub(crate) const TAKEOVER: Duration = Duration::from_secs(5);
const KEPT_BACKUPS: usize = 5;
const REST_MIN: Duration = Duration::from_secs(10);
/// While topics keep changing, backups take at most one part in this many of the time.
const REST_FACTOR: u32 = 20;
pub(crate) const BACKOFF: Backoff = Backoff::from_millis(500, 30_000);

#[cfg(test)]
mod tests;
