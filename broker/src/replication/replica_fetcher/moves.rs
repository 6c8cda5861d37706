//! Paces the replicas that are being moved to this broker.

use std::sync::PoisonError;
use std::time::Duration;

use tracing::warn;

use super::ReplicaFetcher;
use crate::config::key::Key;
use crate::config::keys;
use crate::machine::replication::move_pace::{Limit, PIECE_BYTES_MIN};
use crate::partition::partitions::Partition;

impl ReplicaFetcher {
    /// Bytes to request for one moving partition.
    pub(super) fn move_bytes_max(&self) -> i32 {
        let now = self.manager.clock.mono();
        let shared =
            self.manager.move_pace.lock().unwrap_or_else(PoisonError::into_inner).piece_bytes(now, self.distance);
        i32::try_from(shared.min(self.pace.piece_bytes(now, self.distance))).unwrap_or(i32::MAX)
    }

    /// Counts the bytes of a response that `took` so long, for a replica that lacked `lag` records. Returns how long to pause it.
    pub(super) fn moved(&mut self, partition: &Partition, bytes: usize, lag: i64, took: Duration) -> Option<Duration> {
        let (manager, now) = (&self.manager, self.manager.clock.mono());
        manager.metrics.moved_bytes.inc_by(bytes as u64);
        // The leader had a full piece at once, so the time includes no wait for records.
        let is_slow = bytes >= PIECE_BYTES_MIN as usize / 2 && self.answer_times.is_slow(took);
        let sync_seconds = manager.flushers.oldest_seconds();
        let limit = |node, key: Key<i64>| {
            let rate_max = u64::try_from(manager.running_value(node, key)).unwrap_or(1);
            Limit { rate_max, is_strained: is_slow || sync_seconds > SLOW_SYNC_SECONDS }
        };
        let mut ours = limit(manager.node_id(), keys::FOLLOWER_REPLICATION_THROTTLED_RATE);
        if ours.is_adaptive() {
            // A move at full speed makes syncs and responses slow, which is harmless while no producer waits.
            ours.is_strained =
                self.is_leader_strained || manager.produce_latency.is_strained() || sync_seconds > STALLED_SYNC_SECONDS;
        }
        let theirs =
            Some(limit(self.leader, keys::LEADER_REPLICATION_THROTTLED_RATE)).filter(|limit| !limit.is_adaptive());
        let is_stuck = self.entries.is_stuck(partition.number, now, lag);
        let mut shared = manager.move_pace.lock().unwrap_or_else(PoisonError::into_inner);
        let mut pause = None;
        for (pace, limit) in [(&mut *shared, ours)].into_iter().chain(theirs.map(|limit| (&mut self.pace, limit))) {
            pause = pause.max(pace.copied(self.distance, now, bytes as u64, limit));
            if is_stuck && let Some(rate) = pace.give_way(now, limit) {
                warn!(tp = %partition.tp(), lag, rate, "a move made no progress under its limit, which gives way for a while");
            }
        }
        pause
    }
}

const SLOW_SYNC_SECONDS: f64 = 0.1;
/// Well below the election timeout of a coordinator on the same disk.
const STALLED_SYNC_SECONDS: f64 = 0.4;
