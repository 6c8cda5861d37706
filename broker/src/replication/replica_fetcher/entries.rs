//! A fetcher's partitions: their positions, and the changes not yet sent to the leader.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{Backoff, MonoTime, PartitionIndex, TopicId};
use tokio::time::Instant;

use crate::machine::replication::follower::{FetchId, FetchPosition};
use crate::machine::replication::move_pace::Progress;
use crate::partition::partitions::Partition;
use crate::partition::replication::fetch_link::Next;

/// Every partition that is fetched from one leader, by its number.
#[derive(Debug, Default)]
pub(super) struct Entries {
    all: BTreeMap<u64, Entry>,
    by_key: HashMap<(TopicId, PartitionIndex), u64>,
    /// Partitions that are ready, with a position that the leader does not know yet.
    news: BTreeSet<u64>,
    /// Partitions whose writers are applying a response.
    applying: BTreeSet<u64>,
    /// Partitions with unsynced records that producers may be waiting for.
    unflushed: BTreeSet<u64>,
    /// The ends of the backoffs and pauses.
    later: BTreeSet<(Instant, u64)>,
    /// Partitions that are left out of requests until their writers send a new position.
    waiting: BTreeSet<u64>,
    /// Partitions to remove from the leader's session.
    forgotten: Vec<(TopicId, PartitionIndex)>,
}

#[derive(Debug)]
struct Entry {
    partition: Arc<Partition>,
    id: FetchId,
    position: FetchPosition,
    is_in_session: bool,
    /// The pause that begins when the writer has applied the last response.
    scheduled_pause: Option<Duration>,
    /// Whether the move is paused. New positions from the writer do not end the pause.
    is_held: bool,
    later: Option<Instant>,
    /// The progress of a move to this broker.
    progress: Option<Progress>,
    /// The number of backoffs since the last usable response.
    waits: u32,
    /// The last few requests that named this partition, each with the fetch that it carried.
    sent: Vec<(u64, FetchId, FetchPosition)>,
}

impl Entries {
    pub(super) fn ask(&mut self, partition: &Arc<Partition>, id: FetchId, position: FetchPosition) {
        let number = partition.number;
        let entry = self.all.entry(number).or_insert_with(|| Entry {
            partition: Arc::clone(partition),
            id,
            position,
            is_in_session: false,
            scheduled_pause: None,
            is_held: false,
            later: None,
            progress: None,
            waits: 0,
            sent: Vec::new(),
        });
        (entry.id, entry.position) = (id, position);

        // A replica that has joined the ISR meanwhile ends its pause, because producers wait for it.
        if entry.is_held && partition.is_arriving() {
            return;
        }

        entry.is_held = false;
        self.waiting.remove(&number);
        if let Some(until) = entry.later.take() {
            self.later.remove(&(until, number));
        }

        self.by_key.insert((partition.topic_id, partition.index), number);
        self.news.insert(number);
        // No producer waits for a moving replica, and it syncs late. Holding requests for it would delay the reports of
        // the in-sync replicas.
        if position.counted < position.fetch_offset && !partition.is_arriving() {
            self.unflushed.insert(number);
        } else {
            self.unflushed.remove(&number);
        }
    }

    pub(super) fn forget(&mut self, number: u64) {
        self.news.remove(&number);
        self.unflushed.remove(&number);
        self.waiting.remove(&number);

        let Some(entry) = self.all.remove(&number) else { return };
        let key = (entry.partition.topic_id, entry.partition.index);
        if self.by_key.get(&key) == Some(&number) {
            self.by_key.remove(&key);
        }
        if let Some(until) = entry.later {
            self.later.remove(&(until, number));
        }
        if entry.is_in_session {
            self.forgotten.push(key);
        }
    }

    /// Notes that the partition's writer has been given a response.
    pub(super) fn begin_applying(&mut self, number: u64) {
        self.applying.insert(number);
    }

    /// Notes that the writer has applied the response. A backoff doubles up to `wait_max`. It starts short, because a
    /// new leader often learns of its role only a moment after its followers.
    pub(super) fn done(&mut self, number: u64, next: Next, wait_max: Duration, jitter: f64) {
        self.applying.remove(&number);
        match next {
            Next::Ask(id, position) => {
                let Some(entry) = self.all.get_mut(&number) else { return };
                entry.waits = 0;
                let partition = Arc::clone(&entry.partition);
                self.ask(&partition, id, position);
            }
            Next::Stands => {}
            Next::Later => {
                let Some(entry) = self.all.get_mut(&number) else { return };
                let wait = Backoff::new(WAIT_FIRST, wait_max).wait(entry.waits, jitter);
                entry.waits += 1;
                self.put_off(number, wait);
            }
            Next::Gone => self.forget(number),
        }
    }

    /// Leaves a partition out of requests for `wait`. Its writer is then asked for a new position.
    fn put_off(&mut self, number: u64, wait: Duration) {
        self.news.remove(&number);
        self.unflushed.remove(&number);

        let Some(entry) = self.all.get_mut(&number) else { return };
        let later = Instant::now() + wait;
        if std::mem::take(&mut entry.is_in_session) {
            self.forgotten.push((entry.partition.topic_id, entry.partition.index));
        }
        if let Some(before) = entry.later.replace(later) {
            self.later.remove(&(before, number));
        }
        self.later.insert((later, number));
        self.waiting.insert(number);
    }

    /// Schedules a pause of a move, which begins when the writer has applied the response.
    pub(super) fn schedule_pause(&mut self, number: u64, wait: Duration) {
        if let Some(entry) = self.all.get_mut(&number) {
            entry.scheduled_pause = Some(wait);
        }
    }

    /// Whether a moving replica, which now lags by `lag` records, has stopped catching up.
    pub(super) fn is_stuck(&mut self, number: u64, now: MonoTime, lag: i64) -> bool {
        let Some(entry) = self.all.get_mut(&number) else { return false };
        entry.progress.get_or_insert_with(|| Progress::new(now, lag)).is_stuck(now, lag)
    }

    /// Begins the scheduled pause, if the replica is still moving.
    pub(super) fn begin_pause(&mut self, number: u64) {
        let Some(entry) = self.all.get_mut(&number).filter(|entry| entry.partition.is_arriving()) else { return };
        if let Some(wait) = entry.scheduled_pause.take() {
            entry.is_held = true;
            self.put_off(number, wait);
        }
    }

    /// The partitions whose backoff or pause has ended.
    pub(super) fn awake(&mut self, now: Instant) -> Vec<Arc<Partition>> {
        let mut awake = Vec::new();
        while let Some((until, number)) = self.later.first().copied().filter(|(until, _)| *until <= now) {
            self.later.remove(&(until, number));
            // The partition stays out of requests until its writer sends a position.
            let Some(entry) = self.all.get_mut(&number) else { continue };
            entry.is_held = false;
            awake.push(Arc::clone(&entry.partition));
        }
        awake
    }

    /// When the fetcher must wake up. `limits` are the deadlines of the oldest request and of the wait for flushes. They
    /// are ignored while writers apply a response: the fetcher cannot act on them then, and would spin on a passed one.
    pub(super) fn next_wakeup(&self, limits: [Option<Instant>; 2]) -> Option<Instant> {
        let limits = limits.into_iter().flatten().filter(|_| self.are_writers_idle());
        limits.chain(self.later.first().map(|(until, _)| *until)).min()
    }

    pub(super) fn are_writers_idle(&self) -> bool {
        self.applying.is_empty()
    }

    pub(super) fn any_ready(&self) -> bool {
        self.all.len() > self.waiting.len()
    }

    pub(super) fn has_news(&self) -> bool {
        !self.news.is_empty()
    }

    pub(super) fn any_unflushed(&self) -> bool {
        !self.unflushed.is_empty()
    }

    /// The positions for request number `request`: the changed ones, or all if it `is_first` in its session.
    pub(super) fn take_asked(&mut self, request: u64, is_first: bool) -> Vec<(Arc<Partition>, FetchPosition)> {
        let mut numbers = std::mem::take(&mut self.news);
        if is_first {
            numbers.extend(self.all.keys().filter(|number| !self.waiting.contains(number)));
        }

        let mut asked = Vec::with_capacity(numbers.len());
        for number in numbers {
            let Some(entry) = self.all.get_mut(&number) else { continue };
            entry.is_in_session = true;
            entry.sent.push((request, entry.id, entry.position));
            if entry.sent.len() > SENT_MAX {
                entry.sent.remove(0);
            }
            asked.push((Arc::clone(&entry.partition), entry.position));
        }
        asked
    }

    pub(super) fn take_forgotten(&mut self) -> Vec<(TopicId, PartitionIndex)> {
        std::mem::take(&mut self.forgotten)
    }

    /// The fetch of partition `key` that the response to request number `request` answers.
    pub(super) fn answered(
        &self,
        key: (TopicId, PartitionIndex),
        request: u64,
    ) -> Option<(Arc<Partition>, FetchId, FetchPosition)> {
        let entry = self.all.get(self.by_key.get(&key)?)?;
        let (_, id, position) = entry.sent.iter().rev().find(|(sent, _, _)| *sent <= request)?;
        Some((Arc::clone(&entry.partition), *id, *position))
    }

    /// Resets the session after a disconnect, so that the next request lists all ready partitions.
    pub(super) fn start_over(&mut self) {
        self.forgotten.clear();
        for (number, entry) in &mut self.all {
            entry.is_in_session = false;
            entry.sent.clear();
            if !self.waiting.contains(number) {
                self.news.insert(*number);
            }
        }
    }
}

/// More than the number of requests that can be in flight.
const SENT_MAX: usize = 4;
const WAIT_FIRST: Duration = Duration::from_millis(5);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_that_passes_while_an_owner_is_at_work_wakes_nobody() {
        let mut entries = Entries::default();
        let passed = Instant::now();
        assert_eq!(entries.next_wakeup([None, Some(passed)]), Some(passed));
        entries.begin_applying(7);
        assert_eq!(entries.next_wakeup([Some(passed), Some(passed)]), None);
        entries.done(7, Next::Stands, Duration::ZERO, 0.0);
        assert_eq!(entries.next_wakeup([Some(passed), None]), Some(passed));
    }
}
