//! Bounds the unsynced bytes of a log directory by what its disk syncs in a short time, and decides which write goes
//! next.
//!
//! Only local syncs make room. If replication did, waiting writes could hold up the fetches that complete them.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_model::MonoTime;

/// While the budget is full, light clients write on a credit, and the others take turns with equal bytes. `T` wakes one that waits.
#[derive(Debug)]
pub(crate) struct SyncBudget<T> {
    /// What the disk syncs in the target time.
    limit_bytes: u64,
    /// What a full budget adds to the time until a write is synced.
    queue_time: Duration,
    counts: Counts,
    /// Admitted, and not yet written.
    reserved_bytes: u64,
    round: Option<Round>,
    /// How long a round takes when there is little to sync.
    base_time: Duration,
    light_credit_bytes: u64,
    /// Lets the queue move while followers and light clients keep the budget full.
    queue_credit_bytes: u64,
    queue: BTreeMap<Turn, (u64, T)>,
    /// Of the turn that was served last.
    served_position: u64,
    turn_count: u64,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counts {
    pub unsynced_bytes: u64,
    /// Since the start.
    pub synced_bytes: u64,
    /// The room that a backlog of many logs needs, so that its flushes become large (REPLICATION J7).
    pub wanted_bytes: u64,
}

/// A place in the queue. Source: self-clocked fair queueing (Golestani, 1994).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Turn {
    pub(super) position: u64,
    pub(super) number: u64,
}

/// Measures the time from a write until as many bytes are synced as were unsynced after it.
#[derive(Debug)]
struct Round {
    began: MonoTime,
    synced_bytes_at_start: u64,
    synced_bytes_at_end: u64,
    peak_bytes: u64,
}

/// A sum of bytes, such as those that one connection has written, halved each second.
#[derive(Debug, Default)]
pub(crate) struct RecentBytes {
    bytes: u64,
    second: u64,
}

impl<T> SyncBudget<T> {
    pub(crate) fn new() -> SyncBudget<T> {
        SyncBudget {
            limit_bytes: FIRST_LIMIT_BYTES,
            queue_time: QUEUE_TIME,
            counts: Counts::default(),
            reserved_bytes: 0,
            round: None,
            base_time: Duration::ZERO,
            light_credit_bytes: FIRST_LIMIT_BYTES / 2,
            queue_credit_bytes: 0,
            queue: BTreeMap::new(),
            served_position: 0,
            turn_count: 0,
        }
    }

    /// For logs that postpone their syncs. No producer waits for those, so they may queue longer and grow larger.
    pub(crate) fn for_late_syncs() -> SyncBudget<T> {
        SyncBudget { queue_time: LONG_QUEUE_TIME, ..SyncBudget::new() }
    }

    /// Reserves `bytes` unless the client must wait. `recent` includes them.
    pub(crate) fn try_reserve(&mut self, bytes: u64, recent: &RecentBytes) -> bool {
        if !self.queue.is_empty() || self.used_bytes() + bytes > self.room_bytes() {
            // The threshold falls with the credit, so the lightest clients always find some left.
            if recent.bytes.max(bytes) > self.light_credit_bytes / 4 {
                return false;
            }
            self.light_credit_bytes -= bytes;
        }
        self.reserved_bytes += bytes;
        true
    }

    /// `bytes` may exceed the limit.
    pub(crate) fn enqueue(&mut self, bytes: u64, waiter: T) -> Turn {
        self.turn_count += 1;
        let turn = Turn { position: self.served_position + bytes, number: self.turn_count };
        self.queue.insert(turn, (bytes, waiter));
        turn
    }

    /// The next waiter that may write; its bytes are reserved.
    pub(crate) fn next_admitted(&mut self) -> Option<T> {
        let is_full = self.used_bytes() >= self.room_bytes();
        let first = self.queue.first_entry().filter(|first| !is_full || first.get().0 <= self.queue_credit_bytes)?;
        let (turn, (bytes, waiter)) = first.remove_entry();
        self.served_position = turn.position;
        self.reserved_bytes += bytes;
        self.queue_credit_bytes = self.queue_credit_bytes.saturating_sub(bytes);
        Some(waiter)
    }

    /// The bytes of a reservation or a turn are written, or never will be.
    pub(crate) fn release(&mut self, bytes: u64, turn: Option<Turn>) {
        if turn.and_then(|turn| self.queue.remove(&turn)).is_none() {
            self.reserved_bytes -= bytes;
        }
    }

    /// A follower that catches up leaves half of the budget to the writes that clients wait for.
    pub(crate) fn has_room_for_follower(&self, is_behind: bool) -> bool {
        self.used_bytes() < if is_behind { self.room_bytes() / 2 } else { self.room_bytes() }
    }

    pub(crate) fn has_waiters(&self) -> bool {
        !self.queue.is_empty()
    }

    pub(crate) fn observe(&mut self, now: MonoTime, counts: Counts) {
        let used_before = self.used_bytes();
        let before = std::mem::replace(&mut self.counts, counts);
        let synced_bytes = counts.synced_bytes - before.synced_bytes;
        // The two credits sum to less than was synced, so a budget that is exceeded drains.
        self.light_credit_bytes = (self.light_credit_bytes + synced_bytes / 2).min(self.limit_bytes / 2);
        self.queue_credit_bytes = if self.has_waiters() { self.queue_credit_bytes + synced_bytes / 4 } else { 0 };

        if let Some(mut round) = self.round.take() {
            round.peak_bytes = round.peak_bytes.max(used_before);
            if counts.synced_bytes >= round.synced_bytes_at_end {
                self.adjust(
                    round.peak_bytes,
                    counts.synced_bytes - round.synced_bytes_at_start,
                    now.since(round.began),
                );
            } else if counts.unsynced_bytes > 0 {
                self.round = Some(round);
            }
        }
        // Only at a write: else a round could consist of syncs that were about to end.
        if self.round.is_none() && counts.unsynced_bytes + synced_bytes > before.unsynced_bytes {
            let synced_bytes_at_end = counts.synced_bytes + counts.unsynced_bytes;
            let round =
                Round { began: now, synced_bytes_at_start: counts.synced_bytes, synced_bytes_at_end, peak_bytes: 0 };
            self.round = (counts.unsynced_bytes > 0).then_some(round);
        }
    }

    fn adjust(&mut self, peak_bytes: u64, synced_bytes: u64, took: Duration) {
        self.base_time = if peak_bytes <= 3 * LIMIT_BYTES_MIN { took } else { self.base_time.min(took) };
        let target = self.target_time(self.queue_time);
        let fitting = |bytes| scaled(bytes, target, took);
        // With room for a backlog every round is late, so only its rate counts.
        let has_kept_rate = self.room_bytes() > self.limit_bytes && fitting(peak_bytes) >= self.limit_bytes;
        if took > target && !has_kept_rate {
            self.limit_bytes = fitting(peak_bytes).clamp(LIMIT_BYTES_MIN, self.limit_bytes);
        } else if peak_bytes >= self.limit_bytes / 2 {
            // The peak may include bytes that the round has not synced, so only those that it has allow a large step.
            let proven = fitting(synced_bytes).min(self.limit_bytes.saturating_mul(GROWTH_MAX));
            let most = proven.max(self.limit_bytes + self.limit_bytes / 2);
            self.limit_bytes = fitting(peak_bytes).clamp(self.limit_bytes, most);
        }
    }

    /// A write waits for the sync under way and then for its own, however few bytes there are.
    fn target_time(&self, queue_time: Duration) -> Duration {
        (queue_time + 2 * self.base_time).min(TARGET_TIME_MAX)
    }

    /// The limit, or more for a backlog.
    fn room_bytes(&self) -> u64 {
        let wanted_bytes = self.counts.wanted_bytes;
        if wanted_bytes <= self.limit_bytes {
            return self.limit_bytes;
        }
        let most = scaled(self.limit_bytes, self.target_time(LONG_QUEUE_TIME), self.target_time(self.queue_time));
        // Flushes that stay too small for a sync of their segments would only wait longer.
        if most < wanted_bytes / 16 { self.limit_bytes } else { wanted_bytes.min(most) }
    }

    fn used_bytes(&self) -> u64 {
        self.counts.unsynced_bytes + self.reserved_bytes
    }
}

impl RecentBytes {
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn add(&mut self, now: MonoTime, bytes: u64) {
        let second = now.since(MonoTime::ZERO).as_secs();
        *self = RecentBytes { bytes: (self.bytes >> second.saturating_sub(self.second).min(63)) + bytes, second };
    }
}

/// What a disk syncs in `time`, if `bytes` take it `took`.
fn scaled(bytes: u64, time: Duration, took: Duration) -> u64 {
    u64::try_from(u128::from(bytes) * time.as_nanos() / took.as_nanos().max(1)).unwrap_or(u64::MAX)
}

/// How long a request may wait for room. The rest of its timeout is for the sync under way and its own.
pub(crate) fn admission_time(timeout: Duration) -> Duration {
    timeout.saturating_sub(2 * TARGET_TIME_MAX).clamp(timeout / 4, timeout / 2)
}

const FIRST_LIMIT_BYTES: u64 = 4 << 20;
const LIMIT_BYTES_MIN: u64 = 1 << 20;
const QUEUE_TIME: Duration = Duration::from_millis(250);
/// For postponed syncs, and at most for a backlog.
const LONG_QUEUE_TIME: Duration = Duration::from_secs(1);
/// The factor by which one round can raise the limit, if the disk has shown that it syncs that much in time.
const GROWTH_MAX: u64 = 4;
const TARGET_TIME_MAX: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1_000_000;

    /// Two clients that write without end, and a light one. A sync waits for the latency, and then shares the disk's rate.
    struct Model {
        budget: SyncBudget<(usize, u64)>,
        counts: Counts,
        logs: Vec<Log>,
        now_ms: u64,
    }

    #[derive(Clone, Default)]
    struct Log {
        unsynced: u64,
        flushing: u64,
        unwritten: u64,
        begins_ms: u64,
    }

    impl Model {
        fn new(mut budget: SyncBudget<(usize, u64)>, log_count: usize) -> Model {
            budget.enqueue(MB, (0, MB));
            budget.enqueue(MB / 4, (1, MB / 4));
            Model { budget, counts: Counts::default(), logs: vec![Log::default(); log_count], now_ms: 0 }
        }

        /// Runs for 30 s. Returns each heavy client's bytes a second, and the most unsynced bytes.
        fn run(&mut self, rate: u64, latency_ms: u64) -> ([u64; 2], u64) {
            let (mut written, mut peak, mut numbers) = ([0; 2], 0, (0..self.logs.len()).cycle());
            for _ in 0..30_000 {
                self.now_ms += 1;
                let now = MonoTime::ZERO.plus_ms(self.now_ms);
                self.sync(rate, latency_ms);
                self.budget.observe(now, self.counts);
                while let Some((client, bytes)) = self.budget.next_admitted() {
                    self.logs[numbers.next().unwrap()].unsynced += bytes;
                    self.counts.unsynced_bytes += bytes;
                    self.budget.observe(now, self.counts);
                    self.budget.release(bytes, None);
                    self.budget.enqueue(bytes, (client, bytes));
                    written[client] += bytes;
                }
                assert!(self.budget.try_reserve(20, &RecentBytes { bytes: 40_000, second: 0 }));
                self.budget.release(20, None);
                peak = self.counts.unsynced_bytes.max(peak);
            }
            (written.map(|bytes| bytes / 30), peak)
        }

        fn sync(&mut self, rate: u64, latency_ms: u64) {
            let now_ms = self.now_ms;
            for log in self.logs.iter_mut().filter(|log| log.flushing == 0) {
                (log.flushing, log.unwritten, log.begins_ms) = (log.unsynced, log.unsynced, now_ms + latency_ms);
            }
            let busy = Vec::from_iter(self.logs.iter_mut().filter(|log| log.flushing > 0 && log.begins_ms <= now_ms));
            let share = rate / 1_000 / busy.len().max(1) as u64;
            for log in busy {
                log.unwritten = log.unwritten.saturating_sub(share);
                if log.unwritten == 0 {
                    self.counts.unsynced_bytes -= log.flushing;
                    self.counts.synced_bytes += log.flushing;
                    log.unsynced -= std::mem::take(&mut log.flushing);
                }
            }
        }
    }

    #[test]
    fn the_budget_follows_the_disk_and_clients_share_it_equally() {
        for log_count in [1, 15] {
            let mut model = Model::new(SyncBudget::new(), log_count);
            for (rate, latency_ms, percent_min, queue_ms_max) in [
                (2_000 * MB, 1, 95, 600),
                (100 * MB, 5, 90, 600),
                (20 * MB, 1, 95, 800),
                (2 * MB, 1, 90, 4_500),
                (20 * MB, 400, 70, 2_500),
            ] {
                model.run(rate, latency_ms);
                let ([first, second], peak) = model.run(rate, latency_ms);
                let (percent, queue_ms) = ((first + second) * 100 / rate, peak * 1_000 / rate);
                assert!(percent >= percent_min && queue_ms <= queue_ms_max, "{rate}: {percent} %, {queue_ms} ms");
                assert!(first.abs_diff(second) < first / 10);
            }
        }
    }

    #[test]
    fn a_backlog_gets_up_to_a_second_of_the_disk_if_that_makes_its_flushes_large() {
        for (wanted_mb, queue_ms) in [(0, 200..500), (60, 550..650), (500, 800..1_800), (5_000, 200..500)] {
            let mut model = Model::new(SyncBudget::new(), 15);
            model.counts.wanted_bytes = wanted_mb * MB;
            model.run(100 * MB, 1);
            let found_ms = model.run(100 * MB, 1).1 * 1_000 / (100 * MB);
            assert!(queue_ms.contains(&found_ms), "{wanted_mb} MB: {found_ms} ms");
        }
    }

    #[test]
    fn late_syncs_get_one_to_a_few_seconds_of_the_disk() {
        for rate in [20 * MB, 125 * MB] {
            let mut model = Model::new(SyncBudget::for_late_syncs(), 15);
            model.run(rate, 250);
            let ([first, second], peak) = model.run(rate, 250);
            let (percent, queue_ms) = ((first + second) * 100 / rate, peak * 1_000 / rate);
            assert!(percent >= 80 && (1_000..=3_000).contains(&queue_ms), "{rate}: {percent} %, {queue_ms} ms");
        }
    }

    #[test]
    fn the_first_burst_of_late_syncs_leaves_no_more_unsynced_than_later_ones_and_soon_has_the_rate() {
        for (rate, log_count) in [(20 * MB, 1), (20 * MB, 4), (20 * MB, 15), (125 * MB, 4), (2_000 * MB, 15)] {
            let mut model = Model::new(SyncBudget::for_late_syncs(), log_count);
            let [(first_rates, first_peak), (rates, peak)] = [(); 2].map(|()| model.run(rate, 250));
            assert!(first_peak <= peak + peak / 4, "{rate}: {first_peak} and {peak} bytes");
            assert!(first_rates[0] >= rates[0] * 9 / 10, "{rate}: {first_rates:?} and {rates:?}");
        }
    }

    #[test]
    fn a_request_that_has_waited_keeps_time_for_its_sync() {
        let waits_ms = [1, 6, 30].map(|seconds| admission_time(Duration::from_secs(seconds)).as_millis());
        assert_eq!(waits_ms, [250, 2_000, 15_000]);
    }

    #[test]
    fn a_request_above_the_limit_gets_a_turn_and_a_cancelled_one_keeps_nothing() {
        let mut budget = SyncBudget::new();
        let [first, second, _] = [1, 2, 3].map(|waiter| budget.enqueue(100 * MB, waiter));
        assert_eq!([budget.next_admitted(), budget.next_admitted()], [Some(1), None]);
        budget.release(100 * MB, Some(second));
        assert_eq!(budget.next_admitted(), None);
        budget.release(100 * MB, Some(first));
        assert_eq!(budget.next_admitted(), Some(3));
    }

    #[test]
    fn clients_progress_within_bounds_while_followers_keep_the_budget_full() {
        let mut budget = SyncBudget::new();
        budget.enqueue(MB, ());
        let admitted_at = (0..10).find(|step| {
            budget
                .observe(MonoTime::ZERO, Counts { unsynced_bytes: 100 * MB, synced_bytes: step * MB, wanted_bytes: 0 });
            budget.next_admitted().is_some()
        });
        assert_eq!(admitted_at, Some(4));

        let new_clients = (0..1_000).filter(|_| budget.try_reserve(MB / 10, &RecentBytes::default())).count();
        assert!(new_clients < 20 && budget.try_reserve(1_000, &RecentBytes::default()));
    }
}
