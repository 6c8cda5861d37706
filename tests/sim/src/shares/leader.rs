//! Drives the share partition machine as a broker does, and plays its workers.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_broker::machine::share::partition::Acknowledgement::{self, Accept, Reject, Release, Renew};
use thalweg_broker::machine::share::partition::{Acknowledgements, DeadLetter, Demand, Scan, SharePartition, Version};
use thalweg_model::{LeaderEpoch, MonoTime, NodeId, Offset};
use thalweg_proto::v1::SharePartitionRecord;
use thalweg_wire::messages::share_fetch::AcknowledgementBatch;

use super::checker::Lock;
use super::{Event, RULES, Scenario, WORKER_COUNT};
use crate::checker::Violation;

#[derive(Default)]
pub(super) struct Broker {
    leader_epoch: i32,
    leads: bool,
    /// Only the response to this claim call counts.
    call: u64,
    /// When the call in flight times out.
    retry_at_ms: u64,
    queue: Option<Queue>,
}

struct Queue {
    machine: SharePartition,
    claim: u64,
    /// The checker's own account of the locks, by offset.
    locks: BTreeMap<usize, Lock>,
    responses: Vec<(Version, Response)>,
}

enum Response {
    Records {
        worker: usize,
        acquired_at_ms: u64,
        offsets: Vec<usize>,
    },
    /// With the earliest time of each released offset's retry.
    Confirmation(Vec<(usize, Acknowledgement)>, Vec<(usize, u64)>),
}

impl Broker {
    pub(super) fn learn(&mut self, leader_epoch: i32, leads: bool) {
        if leader_epoch > self.leader_epoch {
            (self.leader_epoch, self.leads) = (leader_epoch, leads);
            self.unload();
        }
    }

    pub(super) fn unload(&mut self) {
        (self.queue, self.retry_at_ms) = (None, 0);
        self.call += 1;
    }

    pub(super) fn disconnect(&mut self, now: MonoTime, worker: usize) {
        if let Some(queue) = &mut self.queue {
            queue.machine.release_member(now, &name(worker));
            queue.locks.values_mut().filter(|lock| lock.worker == worker).for_each(|lock| lock.end(now.0 / 1_000_000));
        }
    }

    pub(super) fn written(&mut self, claim: u64, version: u64, taken_at: MonoTime, is_stored: bool) {
        let Some(queue) = self.queue.as_mut().filter(|queue| queue.claim == claim) else { return };
        self.retry_at_ms = 0;
        if is_stored { queue.machine.written(Version(version), taken_at) } else { self.unload() }
    }

    pub(super) fn finish(&mut self, claim: u64, letters: &[DeadLetter]) {
        if let Some(queue) = self.queue.as_mut().filter(|queue| queue.claim == claim) {
            queue.machine.finish_dead_letters(letters, true);
        }
    }
}

impl Scenario {
    pub(super) fn claimed(&mut self, broker: usize, call: u64, record: SharePartitionRecord) {
        let delay_ms = SharePartition::takeover_delay_ms(&record, NodeId(broker as i32));
        self.after(delay_ms, Event::Activate(broker, call, record));
    }

    pub(super) fn activate(&mut self, id: usize, call: u64, record: SharePartitionRecord) {
        let moment = self.moment();
        let broker = &mut self.brokers[id];
        if broker.call == call {
            broker.unload();
            let (claim, epoch, end) = (record.claim, LeaderEpoch(broker.leader_epoch), offset(self.log.len()));
            let machine = SharePartition::new(record, NodeId(id as i32), epoch, end, self.rules, moment);
            broker.queue = Some(Queue { machine, claim, locks: BTreeMap::new(), responses: Vec::new() });
        }
    }

    pub(super) fn tick(&mut self, id: usize) -> Result<(), Violation> {
        let (now, moment) = (self.now(), self.moment());
        let broker = &mut self.brokers[id];
        let (may_call, mut messages) = (broker.retry_at_ms <= self.now_ms, Vec::new());
        if let Some(Queue { machine, claim, .. }) = &mut broker.queue {
            machine.expire_locks(now);
            machine.end_delays(now);
            machine.skip_deleted(offset(self.log_start));
            if may_call && machine.is_dirty() {
                broker.retry_at_ms = self.now_ms + if self.rng.chance(200) { 700 } else { 60 };
                messages.push(Event::Write(id, now, machine.snapshot(moment)));
            }
            let letters: Vec<DeadLetter> = machine.dead_letters().take(5).collect();
            if !letters.is_empty() && self.rng.chance(300) {
                messages.push(Event::WriteDeadLetters(id, *claim, letters));
            }
        } else if broker.leads && may_call {
            (broker.call, broker.retry_at_ms) = (broker.call + 1, self.now_ms + 400);
            messages.push(Event::Claim(id, broker.call, broker.leader_epoch));
        }
        messages.into_iter().for_each(|message| self.send(message));
        self.fetch(id)
    }

    fn fetch(&mut self, broker: usize) -> Result<(), Violation> {
        let (now, worker) = (self.now(), self.rng.index(WORKER_COUNT));
        let Some(queue) = &mut self.brokers[broker].queue else { return Ok(()) };
        let mut demand =
            Demand { record_count: self.rng.between(1, 8) as i64, is_strict: self.rng.chance(500), is_first: true };
        let Some(wanted) = queue.machine.wanted(Offset::ZERO, demand.record_count) else { return Ok(()) };
        let first = wanted.start.0 as usize / BATCH_LENGTH * BATCH_LENGTH;
        let end = (wanted.end.0 as usize).next_multiple_of(BATCH_LENGTH).min(self.log.len());
        let records =
            (first..end).filter(|at| self.log[*at].is_record && !self.log[*at].is_deleted).collect::<Vec<_>>();
        let records = records.chunk_by(|a, b| a + 1 == *b).map(|run| offset(run[0])..offset(run[0] + run.len()));
        let scan = Scan { offsets: wanted.start..offset(end), records: records.collect() };
        let (mut offsets, deadline_ms) = (Vec::new(), self.now_ms + RULES.lock_duration_ms);
        for acquired in queue.machine.acquire(now, &name(worker), &scan, &mut demand) {
            let delay_ms =
                if self.rules.backoff.is_on() { DELAYS_MS[usize::from(acquired.delivery_count > 1)] } else { 0 };
            let lock = Lock { worker, deadline_ms, delay_ms };
            for at in acquired.offsets.start.0 as usize..acquired.offsets.end.0 as usize {
                self.log[at].acquired(self.now_ms, acquired.delivery_count, queue.locks.insert(at, lock))?;
                offsets.push(at);
            }
        }
        if !offsets.is_empty() {
            let response = Response::Records { worker, acquired_at_ms: self.now_ms, offsets };
            queue.responses.push((queue.machine.delivery_barrier(now), response));
        }
        Ok(())
    }

    pub(super) fn acknowledge(&mut self, broker: usize, worker: usize, acks: Vec<(usize, Acknowledgement)>) {
        let now = self.now();
        let Some(queue) = &mut self.brokers[broker].queue else { return };
        let batches = acks.iter().map(|(at, ack)| AcknowledgementBatch {
            first_offset: *at as i64,
            last_offset: *at as i64,
            acknowledge_types: vec![*ack as i8],
        });
        let parsed = Acknowledgements::parse(&Vec::from_iter(batches), true).expect("the offsets ascend");
        let Ok(version) = queue.machine.acknowledge(now, &name(worker), &parsed) else { return };
        let mut retries = Vec::new();
        for (at, ack) in &acks {
            if let Some(lock) = queue.locks.get_mut(at).filter(|lock| lock.worker == worker) {
                if *ack == Renew {
                    lock.deadline_ms = self.now_ms + RULES.lock_duration_ms;
                } else {
                    lock.end(self.now_ms);
                }
                retries.extend((*ack == Release).then_some((*at, lock.deadline_ms + lock.delay_ms)));
                self.log[*at].sent(*ack);
            }
        }
        queue.responses.push((version, Response::Confirmation(acks, retries)));
    }

    /// Sends the responses whose versions are durable.
    pub(super) fn respond(&mut self, broker: usize) -> Result<(), Violation> {
        let Some(queue) = &mut self.brokers[broker].queue else { return Ok(()) };
        let durable = queue.machine.durable_version();
        for (_, response) in Vec::from_iter(queue.responses.extract_if(.., |(version, _)| *version <= durable)) {
            match response {
                Response::Confirmation(acks, retries) => {
                    for (at, due_ms) in retries {
                        self.log[at].delays_ms.push(self.now_ms + 1..due_ms);
                    }
                    for (at, _) in acks.into_iter().filter(|(_, ack)| matches!(ack, Accept | Reject)) {
                        self.log[at].finished_at_ms.get_or_insert(self.now_ms);
                    }
                }
                Response::Records { worker, acquired_at_ms, offsets } => {
                    offsets.iter().try_for_each(|at| self.log[*at].delivered(acquired_at_ms))?;
                    let acks = offsets.into_iter().map(|at| (at, OUTCOMES[self.rng.index(OUTCOMES.len())])).collect();
                    self.send(Event::Acknowledge { broker, worker, acks });
                }
            }
        }
        Ok(())
    }
}

fn name(worker: usize) -> Arc<str> {
    worker.to_string().into()
}

fn offset(position: usize) -> Offset {
    Offset(position as i64)
}

/// What the backoff of [`RULES`] means for the first attempt and for later ones.
const DELAYS_MS: [u64; 2] = [300, 500];
const BATCH_LENGTH: usize = 4;
const OUTCOMES: [Acknowledgement; 9] = [Accept, Accept, Accept, Accept, Accept, Release, Release, Reject, Renew];
