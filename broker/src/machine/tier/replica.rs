//! Decides what a replica of a tiered partition deletes, keeps and restarts (REPLICATION S3 to S7, S12).
//!
//! # Driving it
//!
//! The driver builds a [`TierView`] from the image that gave the replica its role, and [`LogFacts`] from the log.
//!
//! - **After each registration or head**: raise the local start to [`TierView::trim_offset`]. A leader also passes
//!   [`TierView::uploaded_end`] to [`Replica::set_uploaded_end`], calls [`Replica::set_loss_epoch`] if
//!   [`TierView::may_have_evicted`], and carries out [`TierView::opening`]. While it is held it serves
//!   no client or follower and proposes no ISR; [`Replica::resumed`] ends that.
//! - **Periodically**: take a view, confirm the owner (S9), get evidence from the bucket (S4), then delete segments below
//!   [`TierView::evictable_end`] of that view. Every other deletion needs evidence for [`TierView::entrusted`].
//! - **Following**: [`TierView::follower_restart`] comes before each fetch, [`TierView::keeps_place`] before a
//!   [`FollowerAction::StartAt`], and [`TierView::keeps_below`] before the leader's start is adopted. That start is adopted before
//!   records are appended to a log that ends there. F7 and C3 apply only to a log that [`TierView::is_counted_on`].
//!
//! A leader's view is current, because only the leader changes the head. A follower's may be arbitrarily old.
//!
//! [`Replica::set_uploaded_end`]: crate::machine::replication::replica::Replica::set_uploaded_end
//! [`Replica::set_loss_epoch`]: crate::machine::replication::replica::Replica::set_loss_epoch
//! [`Replica::resumed`]: crate::machine::replication::replica::Replica::resumed
//! [`FollowerAction::StartAt`]: crate::machine::replication::follower::FollowerAction::StartAt

use std::ops::Range;

use thalweg_model::topic_config::TierConfig;
use thalweg_model::{LeaderEpoch, Offset, TopicConfig, mutant};
use thalweg_proto::v1::BucketHead;

/// What one image says of a partition's records in the bucket.
#[derive(Clone, Copy, Debug)]
pub struct TierView<'a> {
    pub config: TierConfig,
    pub head: Option<&'a BucketHead>,
    /// The cluster changes nothing in the bucket, and trusts its heads as they were restored.
    pub is_read_only: bool,
}

/// A replica's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogFacts {
    /// The local start.
    pub log_start_offset: Offset,
    pub log_end_offset: Offset,
    pub high_watermark: Offset,
    /// Of the record before the head's end; `None` if the log does not hold it.
    pub epoch_at_head: Option<LeaderEpoch>,
    /// The log knows the producers that wrote before its first segment.
    pub has_producer_state: bool,
}

/// A leader's state in its present epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leading {
    /// Clients and followers may have been served in this epoch.
    pub has_served: bool,
    /// An operator has elected it, so its log may have been salvaged.
    pub is_recovering: bool,
    /// A salvage has lost records of its compacted log.
    pub is_salvaged: bool,
}

/// What a leader does before it serves (S7, S10).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opening {
    Serve,
    /// Hold until the head is verified.
    AwaitHead,
    /// Hold, empty the log, and begin at the head's end with the footer's producer state.
    Restart,
    /// Hold, and replace the log by the backup's objects (S12). A log that agrees with the backup keeps its records above them.
    Download,
    /// Raise the local start to the head's end at once, and go on serving.
    DropUploaded,
    /// Hold, confirm the owner, read the footer, and raise the local start to the head's end. Serve also if that fails.
    PreferBucket,
}

/// Whether a follower restarts at the head's end, with the footer's producer state (S6). It confirms the owner first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowerRestart {
    No,
    /// It goes on fetching until the footer has arrived.
    WhileFetching,
    /// It waits for the footer for a limited time.
    BeforeFetching,
}

/// How a log relates to the record before the head's end. An equal epoch there proves that all earlier records are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Agreement {
    /// Also if there is nothing to compare.
    Agrees,
    Short,
    Conflicts,
}

/// How much a replica keeps of what is uploaded. `-1`: no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalRetention {
    pub retention_ms: i64,
    pub retention_bytes: i64,
}

impl TierView<'_> {
    /// Records below it can be read from the bucket, or were trimmed. `None` for a backup and for an unverified head.
    pub fn uploaded_end(&self) -> Option<Offset> {
        self.history().map(end_of)
    }

    /// Whether the replicas' local starts may differ, now or because of an earlier head.
    pub fn may_have_evicted(&self) -> bool {
        self.head.is_some_and(|head| !head.is_backup)
    }

    pub fn agreement(&self, log: LogFacts) -> Agreement {
        let Some(head) = self.trusted() else { return Agreement::Agrees };
        let differs = |epoch: LeaderEpoch| head.last_epoch >= 0 && epoch.0 >= 0 && epoch.0 != head.last_epoch;
        if log.log_end_offset < end_of(head) {
            Agreement::Short
        } else if log.epoch_at_head.is_some_and(differs) && !mutant!("head-epoch") {
            Agreement::Conflicts
        } else {
            Agreement::Agrees
        }
    }

    /// Whether the partition depends on this log. One that disagrees with the bucket is replaced if it is elected.
    pub fn is_counted_on(&self, log: LogFacts) -> bool {
        self.agreement(log) == Agreement::Agrees
    }

    /// Whether the leader applies `retention.*` to its segments. Otherwise retention trims the head (S3).
    pub fn has_plain_retention(&self, is_compacted: bool) -> bool {
        let is_plain = match self.head {
            Some(head) => head.is_backup || !(self.config.is_enabled || holds_records(head)),
            None => !self.config.is_enabled || is_compacted,
        };
        is_plain || mutant!("retention-through-head")
    }

    /// Clients read evicted records from objects that are never compacted, so no later tombstone may be removed.
    pub fn allows_cleaning(&self) -> bool {
        self.head.is_none_or(|head| head.is_backup || !holds_records(head))
    }

    /// The local start that the head's log start calls for (S3); `None` if the log has reached it.
    pub fn trim_offset(&self, log: LogFacts, is_leader: bool) -> Option<Offset> {
        let head = self.trusted().filter(|head| !head.is_backup)?;
        // A new leader's high watermark is only a lower bound, and trimmed records were committed.
        let committed = if is_leader && self.is_counted_on(log) { log.log_end_offset } else { log.high_watermark };
        Some(Offset(head.log_start_offset).min(committed)).filter(|start| *start > log.log_start_offset)
    }

    /// The offset below which segments may be deleted (S4), provided that the owner was confirmed after this view was taken.
    pub fn evictable_end(&self, log: LogFacts) -> Option<Offset> {
        let head = self.lasting_history().filter(|_| !self.is_read_only)?;
        // The bucket has other records than a conflicting log, which may be their last copy.
        let is_uploaded = self.agreement(log) != Agreement::Conflicts;
        Some(end_of(head).min(log.high_watermark)).filter(|end| is_uploaded && *end > log.log_start_offset)
    }

    /// The log's offsets below `end` that only the head says are in the bucket. They stay until the bucket itself has shown that (S4).
    pub fn entrusted(&self, log: LogFacts, end: Offset) -> Option<Range<Offset>> {
        self.uploaded(log.log_start_offset..log.log_end_offset.min(end))
    }

    /// Whether the bucket may hold more than the head says (S10), so that [`TierView::uploaded`] is not known yet.
    pub fn awaits_verification(&self) -> bool {
        !self.is_read_only && self.head.is_some_and(|head| head.is_unverified && !head.is_backup)
    }

    /// Those of `offsets` that the bucket must go on holding for clients.
    pub fn uploaded(&self, offsets: Range<Offset>) -> Option<Range<Offset>> {
        let is_lasting = !self.is_read_only && (self.config.is_enabled || !self.config.deletes_on_disable);
        let head = self.head.filter(|head| is_lasting && !head.is_backup)?;
        Some(offsets.start.max(Offset(head.log_start_offset))..offsets.end.min(end_of(head)))
            .filter(|both| !both.is_empty())
    }

    pub fn local_retention(&self, topic: &TopicConfig, is_disk_nearly_full: bool) -> LocalRetention {
        let limit = |local, total| match local {
            AS_TOTAL if topic.cleanup_policy.delete => total,
            AS_TOTAL => -1,
            local => local,
        };
        let retention_bytes = limit(self.config.local_retention_bytes, topic.retention_bytes);
        LocalRetention {
            retention_ms: limit(self.config.local_retention_ms, topic.retention_ms),
            retention_bytes: if is_disk_nearly_full { 0 } else { retention_bytes },
        }
    }

    /// Whether a follower keeps its records below the leader's local start (S5). The leader cannot compare those, so the head must.
    pub fn keeps_below(&self, log: LogFacts, leader_start: Offset) -> bool {
        let Some(head) = self.history() else { return false };
        let is_proved = log.log_end_offset >= end_of(head) && log.epoch_at_head == Some(LeaderEpoch(head.last_epoch));
        leader_start <= end_of(head) && (is_proved || mutant!("keep-proved-only"))
    }

    /// Whether an empty follower waits instead of moving down to `offset`. Its leader has not heard of the head yet (S6).
    pub fn keeps_place(&self, log: LogFacts, offset: Offset) -> bool {
        let is_uploaded = self.lasting_history().is_some_and(|head| log.log_end_offset <= end_of(head));
        is_uploaded && log.is_empty() && offset < log.log_end_offset
    }

    pub fn follower_restart(&self, log: LogFacts) -> FollowerRestart {
        let Some(head) = self.lasting_history().filter(|head| has_footer_at_end(head)) else {
            return FollowerRestart::No;
        };
        // Records above the head's end may have been counted.
        if log.log_end_offset > end_of(head) {
            return FollowerRestart::No;
        }
        match self.agreement(log) {
            Agreement::Agrees if log.is_empty() && !log.has_producer_state => FollowerRestart::BeforeFetching,
            Agreement::Agrees => FollowerRestart::No,
            Agreement::Short if log.is_empty() => FollowerRestart::BeforeFetching,
            Agreement::Short if bytes_above(head, log.log_end_offset) > FAR_BYTES => FollowerRestart::WhileFetching,
            Agreement::Short => FollowerRestart::No,
            Agreement::Conflicts => FollowerRestart::BeforeFetching,
        }
    }

    /// Only a head that was found in the bucket can contradict a leader that has served (S10). Such a leader keeps its records above
    /// the head's end. Else: 1. it gives their offsets to other records of the same epoch; 2. L3 cannot tell the followers so. For the
    /// same reason it downloads no backup.
    pub fn opening(&self, log: LogFacts, leading: Leading) -> Opening {
        let Some(head) = self.trusted() else {
            return if self.head.is_some() { Opening::AwaitHead } else { Opening::Serve };
        };
        // The backup would be trimmed to this log, or be replaced by it.
        let has_lost = leading.is_recovering && (leading.is_salvaged || log.is_empty());
        let is_backup_fuller = has_lost && head.is_backup && holds_records(head);
        if (self.is_counted_on(log) && !is_backup_fuller) || mutant!("bucket-wins") {
            // A salvage leaves batches without records where the bucket still has the records.
            let may_have_holes = leading.is_recovering && !leading.has_served && log.log_start_offset < end_of(head);
            let prefers_bucket = may_have_holes && !self.is_read_only && self.lasting_history().is_some();
            return if prefers_bucket && has_footer_at_end(head) { Opening::PreferBucket } else { Opening::Serve };
        }
        match (head.is_backup, leading.has_served) {
            (true, true) => Opening::Serve,
            (true, false) => Opening::Download,
            (false, true) if log.log_end_offset > end_of(head) => Opening::DropUploaded,
            (false, _) => Opening::Restart,
        }
    }

    fn trusted(&self) -> Option<&BucketHead> {
        self.head.filter(|head| !head.is_unverified || self.is_read_only || mutant!("verified-head-only"))
    }

    fn history(&self) -> Option<&BucketHead> {
        self.trusted().filter(|head| !head.is_backup && (self.config.is_enabled || holds_records(head)))
    }

    /// Unless the leader is about to discard the objects.
    fn lasting_history(&self) -> Option<&BucketHead> {
        self.history().filter(|_| self.config.is_enabled || !self.config.deletes_on_disable)
    }
}

impl LocalRetention {
    /// For records that were uploaded again `ago_ms` ago. A bucket that has just lost objects may lose more, and its operator may be
    /// about to give it up, so their age counts anew for a while. Limits on size still apply.
    pub fn after_repair(self, ago_ms: i64) -> LocalRetention {
        let is_recent = ago_ms.saturating_abs() < self.retention_ms.min(REPAIR_GRACE_MS_MAX);
        LocalRetention { retention_ms: if is_recent { -1 } else { self.retention_ms }, ..self }
    }
}

impl LogFacts {
    fn is_empty(self) -> bool {
        self.log_start_offset == self.log_end_offset
    }
}

/// Whether the newest footer has the producer state at the head's end. A trim may have carried that end beyond it.
pub fn has_footer_at_end(head: &BucketHead) -> bool {
    head.end_offset > 0 && head.newest.is_some_and(|newest| newest.end_offset == head.end_offset)
}

fn end_of(head: &BucketHead) -> Offset {
    Offset(head.end_offset)
}

fn holds_records(head: &BucketHead) -> bool {
    head.log_start_offset < head.end_offset
}

/// Estimated from the average size of the uploaded records.
fn bytes_above(head: &BucketHead, offset: Offset) -> u128 {
    let count_from = |from: i64| u128::try_from(head.end_offset.saturating_sub(from)).unwrap_or(0);
    let bytes = u128::from(head.uploaded_bytes.saturating_sub(head.trimmed_bytes));
    bytes * count_from(offset.0.max(head.log_start_offset)) / count_from(head.log_start_offset).max(1)
}

/// The value of `local.retention.*` that stands for `retention.*`.
const AS_TOTAL: i64 = -2;
const REPAIR_GRACE_MS_MAX: i64 = 3_600_000;
/// A follower that lacks more uploaded bytes gives up its own records rather than copy them.
const FAR_BYTES: u128 = 1 << 30;

#[cfg(test)]
mod tests;
