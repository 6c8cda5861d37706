//! Decides which head a leader takes from the bucket (REPLICATION S10), and which attempt it takes over (S7).

use thalweg_bucket::discovery::roll_forward;
use thalweg_bucket::object::holds_records;
use thalweg_model::topic_config::TierConfig;
use thalweg_model::{LeaderEpoch, Offset, mutant};
use thalweg_proto::v1::BucketHead;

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

    /// Whether this log, which starts above the end of `head`, may commit the records of `found`. That is an attempt of `owner` at the
    /// next commit, and may be the only copy of them.
    pub fn may_take_over(&self, head: &BucketHead, found: &BucketHead, owner: u64) -> bool {
        let (id, end) = (found.newest.and_then(|newest| newest.id), Offset(found.end_offset));
        let is_next = id.is_some_and(|id| id.owner == owner && id.commit == head.commit + 1);
        let agrees = end <= self.start
            || (end <= self.end && (self.epoch_for)(end.plus(-1)) == Some(LeaderEpoch(found.last_epoch)));
        // An earlier attempt to skip has no epoch.
        is_next && found.end_offset > head.end_offset && found.last_epoch >= 0 && agrees
    }

    /// The head to propose in place of `stale`, which is missing or unverified. `found` is the highest-ranking usable head in the
    /// bucket, apart from those that this log [supersedes](LeaderLog::supersedes).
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
