//! Shares out the ready records of an ordered partition.
//!
//! A client asks for 500 records by default, and acknowledges them together. If it got that many, it would hold every key
//! while the other workers have nothing to do, and slow jobs would outlast their locks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::MonoTime;

/// The members that have fetched from the partition lately.
#[derive(Clone, Debug, Default)]
pub(super) struct Workers(BTreeMap<Arc<str>, Worker>);

#[derive(Clone, Copy, Debug)]
struct Worker {
    fetched_at: MonoTime,
    served_at: Option<MonoTime>,
    /// Its last fetch found no records in any partition.
    has_found_nothing: bool,
    /// The most records of its next response. It starts at 1, because its pace is unknown and the first worker to arrive seems
    /// to be alone. Invariant: from 1 to `fitting_count`.
    allowance: usize,
    /// How many records it finishes in the time that a poll should take, at the pace of its last one. It starts at 1, or else
    /// a first response would have a record of each partition.
    fitting_count: usize,
    /// One record takes so much of a lock that a second one, fetched ahead, might expire before its turn ends.
    is_slow: bool,
}

/// The records that one response has locked in the partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Poll {
    pub served_at: MonoTime,
    pub record_count: usize,
}

/// The work of a partition at the time of a fetch.
pub(super) struct Work<'a> {
    pub ready_count: usize,
    pub locked_count: usize,
    /// The members that have locked records.
    pub holders: BTreeSet<&'a str>,
}

impl Workers {
    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    pub(super) fn fetches(&mut self, now: MonoTime, member: &Arc<str>) {
        let new = Worker {
            fetched_at: now,
            served_at: None,
            has_found_nothing: false,
            allowance: 1,
            fitting_count: 1,
            is_slow: false,
        };
        let worker = self.0.entry(Arc::clone(member)).or_insert(new);
        (worker.fetched_at, worker.has_found_nothing) = (now, false);
    }

    pub(super) fn was_served(&mut self, now: MonoTime, member: &str) {
        if let Some(worker) = self.0.get_mut(member) {
            worker.served_at = Some(now);
        }
    }

    /// The member has acknowledged the last record of `poll`. Failures can be much quicker than jobs, so only a poll with an
    /// accepted record raises the allowance.
    ///
    /// The time counts from the response, so it includes the wait behind an earlier poll in a client that fetches ahead.
    pub(super) fn ended(&mut self, now: MonoTime, member: &str, poll: Poll, is_accepted: bool, lock_duration_ms: u64) {
        let Some(worker) = self.0.get_mut(member) else { return };
        let lock_part = Duration::from_millis(lock_duration_ms) / POLLS_PER_LOCK;
        let record_time = now.since(poll.served_at) / u32::try_from(poll.record_count).unwrap_or(u32::MAX).max(1);
        let fitting_count = lock_part.min(POLL_TIME_MAX).as_nanos().div_ceil(record_time.as_nanos().max(1));

        worker.fitting_count = usize::try_from(fitting_count).unwrap_or(usize::MAX).max(1);
        worker.is_slow = record_time > lock_part;
        let proven_count = if is_accepted { poll.record_count.saturating_mul(2) } else { 0 };
        worker.allowance = worker.allowance.max(proven_count).min(worker.fitting_count);
    }

    pub(super) fn outlasted_lock(&mut self, member: &str) {
        if let Some(worker) = self.0.get_mut(member) {
            (worker.allowance, worker.fitting_count, worker.is_slow) = (1, 1, true);
        }
    }

    /// A member that renews its locks can hold a long job and take others meanwhile.
    pub(super) fn renews(&mut self, member: &str) {
        if let Some(worker) = self.0.get_mut(member) {
            worker.is_slow = false;
        }
    }

    pub(super) fn fitting_count(&self, member: &str) -> usize {
        self.0.get(member).map_or(1, |worker| worker.fitting_count)
    }

    pub(super) fn is_slow(&self, member: &str) -> bool {
        self.0.get(member).is_some_and(|worker| worker.is_slow)
    }

    pub(super) fn found_nothing(&mut self, member: &str) {
        if let Some(worker) = self.0.get_mut(member) {
            worker.has_found_nothing = true;
        }
    }

    pub(super) fn served_at(&self, member: &str) -> Option<MonoTime> {
        self.0.get(member)?.served_at
    }

    /// Whether a worker holds no records and finds none.
    pub(super) fn has_starved_one(&self, work: &Work<'_>) -> bool {
        self.0.iter().any(|(id, worker)| worker.has_found_nothing && !work.holders.contains(&**id))
    }

    pub(super) fn remove(&mut self, member: &str) {
        self.0.remove(member);
    }

    /// A member can stop fetching from the partition without ending its session.
    pub(super) fn forget_silent(&mut self, now: MonoTime, silence_ms: u64) {
        self.0.retain(|_, worker| now < worker.fetched_at.plus_ms(silence_ms));
    }

    /// How many of the ready records `member` may take. At least one, unless it still holds records, and is slow or others
    /// are idle.
    pub(super) fn share(&self, now: MonoTime, member: &str, work: &Work<'_>) -> usize {
        let is_idle = |(id, worker): &(&Arc<str>, &Worker)| {
            ***id != *member && !work.holders.contains(&***id) && now < worker.fetched_at.plus_ms(IDLE_MS)
        };
        let taker_count = self.0.iter().filter(is_idle).count() + 1;
        let of_ready = match work.holders.contains(member) {
            true if self.is_slow(member) => 0,
            true => work.ready_count / taker_count,
            false => work.ready_count.div_ceil(taker_count),
        };

        // Busy workers will come back for more, so their share of the keys must be left to them.
        let of_all = (work.ready_count + work.locked_count).div_ceil(self.count().max(1));
        of_ready.min(of_all).min(self.0.get(member).map_or(1, |worker| worker.allowance))
    }
}

/// For this long after its last fetch, a worker without records counts as waiting for some.
const IDLE_MS: u64 = 1_000;
/// A poll should take this part of a lock, which leaves room for jobs that get slower.
const POLLS_PER_LOCK: u32 = 3;
/// A stop waits only 14 s for the polls in flight.
const POLL_TIME_MAX: Duration = Duration::from_secs(5);
