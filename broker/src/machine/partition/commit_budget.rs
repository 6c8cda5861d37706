//! Bounds the bytes that wait for one set of followers by what they commit in about two seconds, and decides which
//! write goes next.
//!
//! Unlike a disk, followers can stop for single partitions, so the bytes are counted by partition.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_model::MonoTime;

use super::sync_budget::{RecentBytes, Turn};

/// While the budget is full, light clients use a reserve, and the others take turns with equal bytes. `T` wakes one that waits.
#[derive(Debug)]
pub(crate) struct CommitBudget<T> {
    /// Follows `committed`. Only a slow write takes it below [`FIRST_LIMIT_BYTES`].
    limit_bytes: u64,
    committed: RecentBytes,
    partitions: BTreeMap<u64, Uncommitted>,
    /// Invariant: the sum over the `partitions` that are not stalled.
    used_bytes: u64,
    light_bytes: u64,
    checked_at: MonoTime,
    queue: BTreeMap<Turn, (Write, T)>,
    /// The highest position served, and the last number given out.
    last: Turn,
}

#[derive(Debug)]
struct Uncommitted {
    bytes: u64,
    progress_at: MonoTime,
    /// It takes only light writes, and leaves the budget to the other partitions.
    is_stalled: bool,
}

/// The batches of one partition that a connection has read together.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Write {
    pub partition_number: u64,
    /// Above zero.
    pub bytes: u64,
    /// With those for other partitions.
    pub request_bytes: u64,
}

/// Must be released once.
#[derive(Debug)]
pub(crate) struct Ticket {
    write: Write,
    /// Until [`CommitBudget::refresh`] finds it admitted.
    turn: Option<Turn>,
    is_light: bool,
    admitted_at: MonoTime,
}

impl<T> CommitBudget<T> {
    pub(crate) fn new() -> CommitBudget<T> {
        CommitBudget {
            limit_bytes: FIRST_LIMIT_BYTES,
            committed: RecentBytes::default(),
            partitions: BTreeMap::new(),
            used_bytes: 0,
            light_bytes: 0,
            checked_at: MonoTime::ZERO,
            queue: BTreeMap::new(),
            last: Turn { position: 0, number: 0 },
        }
    }

    /// Admits or queues a write of any size. `recent` includes it.
    pub(crate) fn request(&mut self, now: MonoTime, write: Write, recent: &RecentBytes, waiter: T) -> Ticket {
        // The link may have become slower since it was last busy.
        self.committed.add(now, 0);
        self.limit_bytes = self.limit_bytes.min(self.committed.bytes().max(FIRST_LIMIT_BYTES));

        let mut ticket = Ticket { write, turn: None, is_light: false, admitted_at: now };
        if self.has_room(write) {
            self.admit(now, write);
        } else if recent.bytes() <= LIGHT_BYTES_MAX.saturating_sub(self.light_bytes) / 4 {
            // The threshold falls as the reserve fills, so the lightest clients always find some left.
            self.light_bytes += write.bytes;
            ticket.is_light = true;
        } else {
            self.last.number += 1;
            let turn = Turn { position: self.last.position + write.request_bytes, ..self.last };
            self.queue.insert(turn, (write, waiter));
            ticket.turn = Some(turn);
        }
        ticket
    }

    pub(crate) fn refresh(&self, now: MonoTime, ticket: &mut Ticket) {
        if ticket.turn.take_if(|turn| !self.queue.contains_key(turn)).is_some() {
            ticket.admitted_at = now;
        }
    }

    /// Returns the waiters that may now write.
    pub(crate) fn release(&mut self, now: MonoTime, ticket: &Ticket, is_committed: bool) -> Vec<T> {
        let Write { partition_number, bytes, .. } = ticket.write;
        if ticket.turn.and_then(|turn| self.queue.remove(&turn)).is_some() {
            return Vec::new();
        }
        if ticket.is_light {
            self.light_bytes -= bytes;
        } else if let Some(before) = self.partitions.remove(&partition_number) {
            self.used_bytes -= if before.is_stalled { 0 } else { before.bytes };
            if before.bytes > bytes {
                self.admit(now, Write { bytes: before.bytes - bytes, ..ticket.write });
            }
        }

        // A very late write may have been committed by a change of the ISR, which says nothing about the followers' rate.
        let took = now.since(ticket.admitted_at);
        self.committed.add(now, if is_committed && took < STALLED_AFTER { bytes } else { 0 });
        let least = if took > SLOW_AFTER { LIMIT_BYTES_MIN } else { self.limit_bytes };
        self.limit_bytes = self.committed.bytes().max(least);
        self.admit_waiters(now)
    }

    /// Call it every [`CHECK_INTERVAL`] while a write waits. Returns the waiters that may now write.
    pub(crate) fn check_stalls(&mut self, now: MonoTime) -> Vec<T> {
        if now.since(self.checked_at) < CHECK_INTERVAL {
            return Vec::new();
        }
        self.checked_at = now;
        for partition in self.partitions.values_mut() {
            if !partition.is_stalled && now.since(partition.progress_at) >= STALLED_AFTER {
                partition.is_stalled = true;
                self.used_bytes -= partition.bytes;
            }
        }
        self.admit_waiters(now)
    }

    fn admit_waiters(&mut self, now: MonoTime) -> Vec<T> {
        let mut admitted = Vec::new();
        while self.has_room_for_another_partition()
            && let Some((&turn, _)) = self.queue.iter().find(|(_, (write, _))| self.has_room(*write))
            && let Some((write, waiter)) = self.queue.remove(&turn)
        {
            self.last.position = self.last.position.max(turn.position);
            self.admit(now, write);
            admitted.push(waiter);
        }
        admitted
    }

    fn has_room(&self, write: Write) -> bool {
        match self.partitions.get(&write.partition_number) {
            Some(partition) => !partition.is_stalled && self.used_bytes < self.limit_bytes,
            None => self.has_room_for_another_partition(),
        }
    }

    /// One partition alone never stops the others, even before it counts as stalled.
    fn has_room_for_another_partition(&self) -> bool {
        self.used_bytes < self.limit_bytes || self.partitions.len() == 1
    }

    fn admit(&mut self, now: MonoTime, write: Write) {
        let empty = Uncommitted { bytes: 0, progress_at: now, is_stalled: false };
        self.partitions.entry(write.partition_number).or_insert(empty).bytes += write.bytes;
        self.used_bytes += write.bytes;
    }
}

impl Ticket {
    pub(crate) fn is_waiting(&self) -> bool {
        self.turn.is_some()
    }
}

pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The limit starts here, grows with what the followers commit, and returns here when they are idle.
const FIRST_LIMIT_BYTES: u64 = 4 << 20;
const LIMIT_BYTES_MIN: u64 = 1 << 20;
/// The reserve from which light clients write at once while the budget is full.
const LIGHT_BYTES_MAX: u64 = 1 << 20;
/// Only a write that takes longer than this lowers the limit.
const SLOW_AFTER: Duration = Duration::from_secs(2);
/// A partition that commits nothing for this long stops counting, and takes only light writes until it commits again.
const STALLED_AFTER: Duration = Duration::from_secs(4);

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const MB: u64 = 1_000_000;

    fn at(ms: u64) -> MonoTime {
        MonoTime::ZERO.plus_ms(ms)
    }

    fn ask(budget: &mut CommitBudget<()>, ms: u64, partition_number: u64, bytes: u64) -> Ticket {
        let mut recent = RecentBytes::default();
        recent.add(at(ms), bytes);
        budget.request(at(ms), Write { partition_number, bytes, request_bytes: bytes }, &recent, ())
    }

    /// For a minute, 200 clients each keep 1 MB in flight over one link. Returns the count of commits, and the slowest in ms.
    fn run(budget: &mut CommitBudget<()>, partition_count: u64, transfer_ms: u64, latency_ms: u64) -> (u64, u64) {
        let mut waiting = Vec::from_iter((0..200).map(|client| ask(budget, 0, client % partition_count, MB)));
        let (mut link, mut free_ms, mut count, mut slowest_ms) = (VecDeque::new(), 0, 0, 0);
        for ms in (0..60_000).step_by(50) {
            while link.front().is_some_and(|(end_ms, _)| *end_ms <= ms) {
                let (_, ticket) = link.pop_front().unwrap();
                budget.release(at(ms), &ticket, true);
                waiting.push(ask(budget, ms, ticket.write.partition_number, MB));
                count += 1;
            }
            budget.check_stalls(at(ms));
            waiting.iter_mut().for_each(|ticket| budget.refresh(at(ms), ticket));
            for ticket in waiting.extract_if(.., |ticket| !ticket.is_waiting()) {
                free_ms = ms.max(free_ms) + transfer_ms;
                slowest_ms = slowest_ms.max(free_ms + latency_ms - ms);
                link.push_back((free_ms + latency_ms, ticket));
            }
            let light = ask(budget, ms, 0, 70_000);
            assert!(!light.is_waiting());
            budget.release(at(ms), &light, false);
        }
        for ticket in link.into_iter().map(|(_, ticket)| ticket).chain(waiting) {
            budget.release(at(60_000), &ticket, false);
        }
        assert_eq!((budget.used_bytes, budget.light_bytes, budget.partitions.len(), budget.queue.len()), (0, 0, 0, 0));
        (count, slowest_ms)
    }

    #[test]
    fn many_clients_keep_a_link_busy_and_its_queue_short() {
        for partition_count in [1, 3, 200] {
            for (transfer_ms, latency_ms) in [(1_000, 0), (100, 0), (5, 300), (50, 1_000)] {
                let (count, slowest_ms) = run(&mut CommitBudget::new(), partition_count, transfer_ms, latency_ms);
                assert!(count * transfer_ms > 54_000 && slowest_ms <= 6_000, "{transfer_ms}: {count}, {slowest_ms} ms");
            }
        }
    }

    #[test]
    fn the_rate_of_an_earlier_burst_is_forgotten() {
        let mut budget = CommitBudget::new();
        run(&mut budget, 3, 5, 0);
        assert_eq!((0..200).filter(|_| !ask(&mut budget, 70_000, 0, MB).is_waiting()).count(), 5);
    }

    #[test]
    fn stalled_partitions_leave_the_budget_to_the_others() {
        let mut budget = CommitBudget::new();
        let mut tickets = [0, 0, 1, 2].map(|partition| ask(&mut budget, 0, partition, 10 * MB));
        assert_eq!(tickets.each_ref().map(Ticket::is_waiting), [false, true, false, true]);

        assert_eq!([3_000, 4_000].map(|ms| budget.check_stalls(at(ms)).len()), [0, 1]);
        budget.refresh(at(4_000), &mut tickets[3]);
        assert!(!tickets[3].is_waiting());
        assert_eq!([3, 0].map(|index| budget.release(at(4_001), &tickets[index], true).len()), [0, 1]);
    }
}
