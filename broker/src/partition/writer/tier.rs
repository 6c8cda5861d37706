//! Applies [`crate::machine::tier::replica`] to the records that one replica deletes and keeps (REPLICATION S3 to S5).

mod clearance;
mod restarting;
#[cfg(test)]
mod tests;
mod torn;

use std::ops::Range;
use std::sync::Arc;

use thalweg_model::topic_config::TierConfig;
use thalweg_model::{Offset, Timestamp};
use thalweg_proto::v1::BucketHead;
use thalweg_storage::retention::DeleteReason;
use thalweg_storage::{DeletedSegment, Eviction, LogConfig, LogError};

use self::clearance::Clearance;
use self::restarting::{FooterRequest, Hold};
pub(crate) use self::restarting::{Restart, StepError};
use super::PartitionWriter;
use crate::machine::tier::replica::{LogFacts, TierView};
use crate::machine::tier::torn_transactions::CleanerBound;

/// What one image says of a partition in a cluster with a bucket.
#[derive(Clone, Debug)]
pub(crate) struct TierMetadata {
    pub config: TierConfig,
    pub head: Option<Arc<BucketHead>>,
    pub is_read_only: bool,
}

/// Only a partition that is tiered, or has been, has one.
#[derive(Debug)]
pub(super) struct Tiering {
    metadata: TierMetadata,
    hold: Option<Hold>,
    footer_request: FooterRequest,
    clearance: Clearance,
    /// The leader's local start, if this follower keeps older records. It reports that start as its own, so that the leader does
    /// not announce it with every response.
    kept_below: Offset,
    cleaner_bound: CleanerBound,
}

impl TierMetadata {
    fn view(&self) -> TierView<'_> {
        TierView { config: self.config, head: self.head.as_deref(), is_read_only: self.is_read_only }
    }
}

impl PartitionWriter {
    /// Comes before the registration or configuration of the same image. `None`: the cluster has no bucket.
    pub(crate) fn set_tier(&mut self, metadata: Option<TierMetadata>) {
        let metadata = match metadata.filter(|metadata| metadata.config.is_enabled || metadata.head.is_some()) {
            Some(metadata) => metadata,
            None if self.tiering.is_none() => return,
            None => TierMetadata { config: TierConfig::default(), head: None, is_read_only: false },
        };
        let (config, head) = (metadata.config, metadata.head.clone());
        match &mut self.tiering {
            Some(tiering) => tiering.metadata = metadata,
            None => {
                let (footer_request, clearance, kept_below, cleaner_bound) = Default::default();
                self.tiering = Some(Box::new(Tiering {
                    metadata,
                    hold: None,
                    footer_request,
                    clearance,
                    kept_below,
                    cleaner_bound,
                }));
            }
        }
        // First the trim: without a history, clients see the local start.
        self.trim_to_head(false);
        self.partition.tier.publish(config, head);
        if self.uploaded_end().is_none() && self.forget_leader_start() {
            self.ask_again();
        }
        self.partition.waiters.signal();
    }

    /// Deletes the segments that have expired or lie below the local start. A tiered log expires through its head.
    /// No record from `read_end` on expires by age.
    pub(crate) fn apply_retention(
        &mut self,
        now: Timestamp,
        read_end: Offset,
    ) -> Result<Vec<DeletedSegment>, LogError> {
        let is_leader = self.partition.leader_epoch().is_some();
        self.trim_to_head(is_leader);
        let high_watermark = self.replica.high_watermark();
        if is_leader && self.has_plain_retention() {
            self.log.apply_retention(now, high_watermark, read_end..)
        } else {
            self.log.delete_below_start(now, high_watermark)
        }
    }

    /// The end of the segments that plain retention would delete if this replica led and no group held them.
    pub(crate) fn expired_end(&mut self) -> Option<Offset> {
        if !self.has_plain_retention() || self.partition.is_offline() {
            return None;
        }
        let (now, end, limits) = (self.env.clock.bounds(), self.replica.high_watermark(), self.log.config().clone());
        self.log.note_arrivals(now, self.env.clock.mono(), end);
        self.log.eviction_end(now.earliest, end, &limits).ok()?
    }

    fn has_plain_retention(&self) -> bool {
        self.tier_view().is_none_or(|tier| tier.has_plain_retention(self.log.config().compact))
    }

    /// The offsets that [`PartitionWriter::evict`] would delete if the bucket showed all of `head`.
    pub(crate) fn due_for_eviction(
        &mut self,
        head: &BucketHead,
        is_disk_nearly_full: bool,
    ) -> Result<Option<Range<Offset>>, LogError> {
        let Some((now, end, limits)) = self.eviction_limits(head, is_disk_nearly_full) else { return Ok(None) };
        Ok(self.log.eviction_end(now, end, &limits)?.map(|end| self.log.log_start_offset()..end))
    }

    /// Applies `local.retention.*` (S4), and leaves all syncs to the caller. It has confirmed the owner after it saw the head
    /// `confirmed`, and the bucket has just shown this log's records up to that head's end.
    pub(crate) fn evict(
        &mut self,
        confirmed: &BucketHead,
        is_disk_nearly_full: bool,
    ) -> Result<Option<Eviction>, LogError> {
        let Some((now, end, limits)) = self.eviction_limits(confirmed, is_disk_nearly_full) else { return Ok(None) };
        let evicted = self.log.evict(now, end, &limits);
        for (base_offset, reason) in evicted.iter().flatten().flat_map(Eviction::reasons) {
            let reason = match reason {
                DeleteReason::RetentionBytes { .. } if is_disk_nearly_full => "the disk is nearly full".to_owned(),
                reason => reason.to_string().replace("retention.", "local.retention."),
            };
            tracing::info!(tp = %self.partition.tp(), %base_offset, %reason, "evicting a segment; the bucket has its records");
        }
        if !matches!(evicted, Ok(None)) {
            self.log_started();
        }
        evicted
    }

    fn eviction_limits(
        &mut self,
        head: &BucketHead,
        is_disk_nearly_full: bool,
    ) -> Option<(Timestamp, Offset, LogConfig)> {
        let tier = self.tier_view().filter(|_| !head.is_unverified && !self.partition.is_offline())?;
        let (end, now) = (tier.evictable_end(self.log_facts())?, self.env.clock.bounds());
        let mut limits = tier.local_retention(&self.partition.config(), is_disk_nearly_full);
        if let Some(repaired_at) = self.partition.tier.load().and_then(|tier| tier.status().repaired_at) {
            limits = limits.after_repair(now.latest.ms_since(repaired_at));
        }
        let (retention_ms, retention_bytes) = (limits.retention_ms, limits.retention_bytes);
        let limits = LogConfig { delete: true, retention_ms, retention_bytes, ..self.log.config().clone() };
        self.log.note_arrivals(now, self.env.clock.mono(), self.replica.high_watermark());
        Some((now.earliest, end.min(Offset(head.end_offset)), limits))
    }

    /// S3. A shortage leaves it to the next check of retention.
    fn trim_to_head(&mut self, is_leader: bool) {
        let start = self.tier_view().and_then(|tier| tier.trim_offset(self.log_facts(), is_leader));
        if let Some(start) = start.filter(|_| !self.partition.is_offline())
            && self.raise_log_start(start)
        {
            self.report_log_start();
        }
    }

    /// Returns whether this follower keeps its records below the leader's local start (S5).
    pub(super) fn keep_below(&mut self, leader_start: Offset) -> bool {
        let keeps = self.tier_view().is_some_and(|tier| tier.keeps_below(self.log_facts(), leader_start));
        if let Some(tiering) = &mut self.tiering {
            tiering.kept_below = if keeps { leader_start } else { Offset::ZERO };
        }
        keeps
    }

    /// Returns whether a start was known.
    pub(super) fn forget_leader_start(&mut self) -> bool {
        self.tiering.as_mut().is_some_and(|tiering| std::mem::take(&mut tiering.kept_below) > Offset::ZERO)
    }

    /// The log start that this follower reports to its leader.
    pub(super) fn reported_log_start(&self) -> Offset {
        self.log.log_start_offset().max(self.tiering.as_ref().map_or(Offset::ZERO, |tiering| tiering.kept_below))
    }

    /// See [`TierView::keeps_place`].
    pub(super) fn keeps_place(&self, offset: Offset) -> bool {
        self.tier_view().is_some_and(|tier| tier.keeps_place(self.log_facts(), offset))
    }

    /// See [`TierView::is_counted_on`].
    pub(super) fn agrees_with_bucket(&self) -> bool {
        self.tier_view().is_none_or(|tier| tier.is_counted_on(self.log_facts()))
    }

    pub(super) fn may_clean(&self) -> bool {
        !self.is_held() && self.tier_view().is_none_or(|tier| tier.allows_cleaning())
    }

    pub(super) fn is_read_only(&self) -> bool {
        let is_tiered = |tier: &TierView<'_>| tier.config.is_enabled || tier.uploaded_end().is_some();
        self.tier_view().is_some_and(|tier| tier.is_read_only && is_tiered(&tier))
    }

    fn uploaded_end(&self) -> Option<Offset> {
        self.tier_view()?.uploaded_end()
    }

    fn tier_view(&self) -> Option<TierView<'_>> {
        self.tiering.as_ref().map(|tiering| tiering.metadata.view())
    }

    fn head(&self) -> Option<&Arc<BucketHead>> {
        self.tiering.as_ref()?.metadata.head.as_ref()
    }

    fn log_facts(&self) -> LogFacts {
        let offsets = self.log.log_start_offset()..self.log.log_end_offset();
        let last_uploaded = self.head().map(|head| Offset(head.end_offset.saturating_sub(1)));
        LogFacts {
            log_start_offset: offsets.start,
            log_end_offset: offsets.end,
            high_watermark: self.replica.high_watermark(),
            epoch_at_head: last_uploaded
                .filter(|offset| offsets.contains(offset))
                .and_then(|offset| self.partition.view().epoch_for(offset)),
            has_producer_state: !self.log.may_lack_transactions(),
        }
    }
}
