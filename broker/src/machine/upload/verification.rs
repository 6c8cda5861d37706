//! Decides which head a leader takes from the bucket (REPLICATION S10), and whether it may skip offsets above the head (S8).

use thalweg_bucket::discovery::roll_forward;
use thalweg_bucket::garbage::{self, Standing};
use thalweg_bucket::object::holds_records;
use thalweg_model::topic_config::TierConfig;
use thalweg_model::{LeaderEpoch, Offset, mutant};
use thalweg_proto::v1::{BucketHead, ObjectId};

/// A leader's log, as far as it is compared with the bucket.
#[derive(Clone, Copy, Debug)]
pub struct LeaderLog<F> {
    pub start: Offset,
    pub end: Offset,
    /// The leader epoch of the record at an offset.
    pub epoch_for: F,
    pub is_compacted: bool,
}

/// Only an operator can decide.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Conflict {
    #[error(
        "the bucket holds other records for this partition than its log; move the partition's folder out of the bucket to keep the \
         log, or recover the cluster to keep the bucket"
    )]
    OtherRecords,
    #[error(
        "the recovered configuration would delete records that were uploaded after it was made; set \
         remote.storage.enable=true or remote.log.delete.on.disable=false on the topic"
    )]
    WouldErase,
}

impl<F: Fn(Offset) -> Option<LeaderEpoch>> LeaderLog<F> {
    /// Whether `found` was never committed. A later leader than its uploader has written below its end, or after other records than
    /// it has. S7 would have prevented both.
    pub fn supersedes(&self, found: &BucketHead) -> bool {
        let epoch_before = |end: Offset| (end > self.start).then(|| (self.epoch_for)(end.plus(-1))).flatten();
        let shared = epoch_before(Offset(found.end_offset).min(self.end));
        let differs = found.last_epoch >= 0 && shared.is_some_and(|epoch| epoch.0 != found.last_epoch);
        let epoch = if differs { epoch_before(self.end) } else { shared };
        let uploader = found.newest.and_then(|newest| newest.id).map(|id| i64::from(id.leader_epoch));
        epoch.zip(uploader).is_some_and(|(epoch, uploader)| i64::from(epoch.0) > uploader)
            && !mutant!("adopt-superseded")
    }

    /// The head to propose in place of `stale`, which is missing or unverified. `found` is the highest-ranking usable head in the
    /// bucket, apart from those of the last commit that this log [supersedes](LeaderLog::supersedes).
    ///
    /// # Errors
    /// Taking `found` would delete records.
    pub fn verified(
        &self,
        stale: Option<&BucketHead>,
        found: Option<&BucketHead>,
        tier: &TierConfig,
    ) -> Result<BucketHead, Conflict> {
        let found = found.filter(|_| !mutant!("trust-recovered-head"));
        let mut head = match (stale, found) {
            (Some(stale), _) => roll_forward(stale, found),
            // This leader serves already, so S7 must not replace its log.
            (None, Some(found)) if found.end_offset <= self.end.0 && !self.supersedes(found) => found.clone(),
            (None, Some(found)) if found.commit > 1 => return Err(Conflict::OtherRecords),
            (None, _) => BucketHead {
                log_start_offset: self.start.0,
                end_offset: self.start.0,
                last_epoch: -1,
                max_timestamp: -1,
                expiry_time_ms: -1,
                ..BucketHead::default()
            },
        };
        // One more commit may be an upload that was under way when tiering was switched off.
        let was_enabled_again = stale.is_some_and(|stale| !holds_records(stale) || head.commit > stale.commit + 1);
        if !holds_records(&head) {
            head.is_backup = self.is_compacted;
        } else if was_enabled_again && super::deletes_objects(tier) {
            return Err(Conflict::WouldErase);
        }
        Ok(head)
    }
}

/// Whether the end of a head may skip to a local start above it.
///
/// A log leaves a head with records behind if a salvage has lost its first segments, a trim was lost in a recovery, or the head is
/// outdated. In the last case, this owner's objects above the head may be committed ones, even if they are only one commit ahead.
pub fn may_skip(listed: &[ObjectId], head: &BucketHead, owner: u64, leader_epoch: u32) -> bool {
    let may_be_outdated = holds_records(head) && garbage::above(listed, head).any(|id| id.owner == owner);
    !may_be_outdated && garbage::standing(listed, head, owner, leader_epoch) != Standing::Ahead
}

/// Whether the bucket's newest head, `found`, may be a commit that the metadata lacks, and below which the log was evicted up to
/// `start`. A shorter upload is not, nor is an earlier attempt to skip, which has no epoch.
pub(crate) fn explains_start(found: &BucketHead, start: Offset) -> bool {
    found.end_offset >= start.0 && found.last_epoch >= 0
}
