//! Simulates transactions on the production registry, session, transaction gate and producer state (invariant 16).
//!
//! A partition is modelled by what the replication scenario establishes: one log whose committed prefix survives elections.

mod checker;
mod coordinator;
mod partition;
mod producer;

use std::collections::BTreeMap;

use thalweg_coordinator::registry::outcome::Outcome;
use thalweg_coordinator::session::Ticket;
use thalweg_coordinator::session::events::Call;
use thalweg_proto::v1::TransactionMarker;

use crate::checker::Violation;
use crate::rng::Rng;
use checker::Checker;
use coordinator::{Caller, Coordinator};
use partition::{Batch, Partition, Question};
use producer::{Producer, RequestId};

/// Runs one seed and appends its events to `trace`. Returns the number of acknowledged commits.
///
/// # Errors
/// The first invariant that was violated.
pub fn run(seed: u64, trace: Option<&mut Vec<String>>) -> Result<u64, Violation> {
    Scenario::new(seed, trace).run()
}

struct Scenario<'a> {
    rng: Rng,
    now_ms: u64,
    /// By time, then by order of scheduling.
    events: BTreeMap<(u64, u64), Box<Event>>,
    event_count: u64,
    /// For each of loss, duplication and long delay.
    message_faults_per_mille: u32,
    loses_markers: bool,
    coordinator: Coordinator,
    partitions: [Partition; PARTITION_COUNT],
    /// Each broker's marker stream: a number for its newest poll, and the time of that poll.
    polls: [(u64, u64); BROKER_COUNT],
    producers: Vec<Producer>,
    checker: Checker,
    trace: Option<&'a mut Vec<String>>,
}

#[derive(Clone, Debug)]
enum Event {
    Fault,
    /// Brokers reopen silent marker streams and ask about open transactions.
    Maintain,
    StartProducer {
        id: usize,
    },
    /// Sends the request unless it was answered.
    Send(RequestId),
    Response(RequestId, Outcome),
    Call(Caller, Box<Call>),
    /// Raft applies the queued commands as one entry.
    Apply,
    /// The session learns the outcomes of applied commands.
    Settle,
    Produce(Batch),
    Verified(Batch, Outcome),
    Replicate {
        partition: usize,
    },
    Markers {
        broker: usize,
        poll: u64,
        stream: Option<Ticket>,
        markers: Vec<TransactionMarker>,
    },
    Resolve(Question),
    Resolved(Question, TransactionMarker),
}

impl<'a> Scenario<'a> {
    fn new(seed: u64, trace: Option<&'a mut Vec<String>>) -> Scenario<'a> {
        let mut rng = Rng::new(seed).fork();
        Scenario {
            now_ms: 0,
            events: BTreeMap::new(),
            event_count: 0,
            message_faults_per_mille: [5, 30, 100][rng.index(3)],
            loses_markers: rng.chance(200),
            coordinator: Coordinator::new(&mut rng),
            partitions: Default::default(),
            polls: Default::default(),
            producers: Vec::new(),
            checker: Checker::default(),
            trace,
            rng,
        }
    }

    fn run(&mut self) -> Result<u64, Violation> {
        (0..PARTITION_COUNT).for_each(|partition| self.elect(partition));
        (0..BROKER_COUNT).for_each(|broker| self.poll(broker, None));
        (0..ID_COUNT).for_each(|id| self.start_producer(id));
        self.after(0, Event::Fault);
        self.after(0, Event::Maintain);
        while self.now_ms < END_MS && self.checker.violation.is_none() {
            let tick_ms = self.coordinator.next_deadline_ms().max(self.now_ms);
            let Some(next) = self.events.first_entry().filter(|next| next.key().0 < tick_ms) else {
                self.now_ms = tick_ms;
                self.step_session(Vec::new());
                continue;
            };
            let ((now_ms, _), event) = next.remove_entry();
            self.now_ms = now_ms;
            self.note(format_args!("{event:?}"));
            self.handle(*event);
        }
        self.checker.finish(self.coordinator.state(), &self.partitions)
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Fault => self.fault(),
            Event::Maintain => self.maintain(),
            Event::StartProducer { id } => self.start_producer(id),
            Event::Send(request) => self.send_request(request),
            Event::Response(request, outcome) => self.receive_response(request, &outcome),
            Event::Call(caller, call) => self.call(caller, *call),
            Event::Apply => self.apply(),
            Event::Settle => self.settle(),
            Event::Produce(batch) => self.produce(batch, None),
            Event::Verified(batch, outcome) => self.verified(batch, outcome),
            Event::Replicate { partition } => self.replicate(partition),
            Event::Markers { broker, poll, stream, markers } => {
                markers.iter().for_each(|marker| self.write_marker(broker, marker));
                if self.polls[broker].0 == poll {
                    self.poll(broker, stream);
                }
            }
            Event::Resolve(question) => self.resolve(question),
            Event::Resolved(question, marker) => self.write_resolution(question, &marker),
        }
    }

    fn fault(&mut self) {
        if self.is_healed() {
            return;
        }
        let (partition, id) = (self.rng.index(PARTITION_COUNT), self.rng.index(ID_COUNT));
        match self.rng.below(10) {
            0 | 1 => self.fail_over(),
            2 | 3 if self.loses_markers => self.lose_marker(partition),
            2..=4 => self.elect(partition),
            5 => self.drop_waiters(partition),
            6 => self.start_producer(id),
            7 => self.crash_producers(id),
            8 => self.abort_as_operator(id),
            _ => self.ask_about_open(partition),
        }
        self.within(400, Event::Fault);
    }

    fn is_healed(&self) -> bool {
        self.now_ms >= FAULTS_END_MS
    }

    /// Sends a message, which may be lost, duplicated or overtaken.
    fn transmit(&mut self, event: Event) {
        let per_mille = if self.is_healed() { 0 } else { self.message_faults_per_mille };
        if self.rng.chance(per_mille) {
            self.within(DELAY_MS_MAX, event.clone());
        }
        if !self.rng.chance(per_mille / 2) {
            let delay_ms_max = if self.rng.chance(per_mille) { DELAY_MS_MAX } else { 8 };
            self.within(delay_ms_max, event);
        }
    }

    fn within(&mut self, delay_ms_max: u64, event: Event) {
        let delay_ms = self.rng.between(1, delay_ms_max);
        self.after(delay_ms, event);
    }

    fn after(&mut self, delay_ms: u64, event: Event) {
        self.event_count += 1;
        self.events.insert((self.now_ms + delay_ms, self.event_count), Box::new(event));
    }

    fn note(&mut self, text: std::fmt::Arguments<'_>) {
        if let Some(trace) = &mut self.trace {
            trace.push(format!("{:>6} ms  {text}", self.now_ms));
        }
    }
}

const BROKER_COUNT: usize = 3;
const PARTITION_COUNT: usize = 3;
/// Transactional ids.
const ID_COUNT: usize = 3;
const DELAY_MS_MAX: u64 = 400;
const FAULTS_END_MS: u64 = 4_000;
const END_MS: u64 = 14_000;
