//! The production registry and session over a model of Raft, with a deposed leader that still answers.

use std::collections::BTreeMap;

use thalweg_coordinator::CoordinatorSettings;
use thalweg_coordinator::registry::context::{Context, Seed};
use thalweg_coordinator::registry::state::{State, id_bytes};
use thalweg_coordinator::registry::{Machine, features};
use thalweg_coordinator::session::events::{Call, Effect, Reply};
use thalweg_coordinator::session::{self, ProposalId, Session, Ticket};
use thalweg_model::{MonoTime, Timestamp, TopicId};
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{Command, FeatureRecord, ProducerIdsRecord, Record, TopicRecord, TransactionalIdRecord};

use super::partition::Batch;
use super::producer::RequestId;
use super::{Event, Scenario};
use crate::rng::Rng;

pub(super) struct Coordinator {
    machine: Machine,
    session: Session,
    deposed: Option<(Machine, Session)>,
    failed_over_at_ms: u64,
    /// Commands of earlier sessions have no proposal id.
    queued: Vec<(Option<ProposalId>, Command)>,
    settled: Vec<session::events::Event>,
    callers: BTreeMap<Ticket, Caller>,
    ticket_count: u64,
}

/// The receiver of a reply.
#[derive(Clone, Copy, Debug)]
pub(super) enum Caller {
    Producer(RequestId),
    Verifier(Batch),
    Poller { broker: usize, poll: u64 },
    Nobody,
}

impl Coordinator {
    /// Transactional id 0 starts near the end of its epochs.
    pub(super) fn new(rng: &mut Rng) -> Coordinator {
        let kinds = [
            Kind::Feature(FeatureRecord { name: features::VERSION.to_owned(), level: features::LEVEL }),
            Kind::Topic(TopicRecord { name: TOPIC.to_owned(), topic_id: id_bytes(TOPIC_ID), ..TopicRecord::default() }),
            Kind::ProducerIds(ProducerIdsRecord { next_producer_id: 1 }),
            Kind::TransactionalId(TransactionalIdRecord {
                transactional_id: 0.to_string(),
                producer_epoch: rng.between(32_756, 32_766) as i32,
                expiration_ms: i64::MAX,
                ..TransactionalIdRecord::default()
            }),
        ];
        let machine = rebuilt(&Machine::default(), kinds);
        Coordinator {
            session: Session::restore(CoordinatorSettings::default(), &machine, MonoTime::ZERO),
            machine,
            deposed: None,
            failed_over_at_ms: 0,
            queued: Vec::new(),
            settled: Vec::new(),
            callers: BTreeMap::new(),
            ticket_count: 0,
        }
    }

    pub(super) fn state(&self) -> &State {
        self.machine.state()
    }

    pub(super) fn next_deadline_ms(&self) -> u64 {
        self.session.next_deadline().since(MonoTime::ZERO).as_millis() as u64
    }

    /// Stores the result of a decision that this scenario does not simulate.
    pub(super) fn store(&mut self, kind: Kind) {
        self.machine = rebuilt(&self.machine, [kind]);
    }
}

impl Scenario<'_> {
    pub(super) fn call(&mut self, caller: Caller, call: Call) {
        if matches!(caller, Caller::Producer(request) if self.is_unfenceable(request, &call)) {
            return;
        }
        let per_mille = if self.now_ms < self.coordinator.failed_over_at_ms + 200 { 300 } else { 30 };
        let (now, is_misdirected) = (self.mono(), !self.is_healed() && self.rng.chance(per_mille));
        let coordinator = &mut self.coordinator;
        coordinator.ticket_count += 1;
        let ticket = Ticket(coordinator.ticket_count);
        coordinator.callers.insert(ticket, caller);
        match &mut coordinator.deposed {
            Some((machine, deposed)) if is_misdirected && call.needs_lease_only() => {
                let mut effects = Vec::new();
                deposed.step(now, machine, [session::events::Event::Call(ticket, call)], &mut effects);
                for effect in effects {
                    if let Effect::Reply(ticket, reply) = effect {
                        self.reply(ticket, reply);
                    }
                }
            }
            Some(_) | None => self.step_session(vec![session::events::Event::Call(ticket, call)]),
        }
    }

    pub(super) fn step_session(&mut self, events: Vec<session::events::Event>) {
        let (now, mut effects) = (self.mono(), Vec::new());
        self.coordinator.session.step(now, &self.coordinator.machine, events, &mut effects);
        for effect in effects {
            match effect {
                Effect::Reply(ticket, reply) => self.reply(ticket, reply),
                Effect::Propose(id, command) => {
                    if self.coordinator.queued.is_empty() {
                        self.within(10, Event::Apply);
                    }
                    self.coordinator.queued.push((Some(id), command));
                }
                Effect::Probe(..) => {}
            }
        }
    }

    pub(super) fn apply(&mut self) {
        let index = self.coordinator.machine.progress().next_index;
        let context = Context { index, time: Timestamp(self.now_ms as i64), seed: Seed::new(0, 0), default_min_isr: 1 };
        for (proposal, command) in std::mem::take(&mut self.coordinator.queued) {
            let (outcome, records) = self.coordinator.machine.execute(&context, &command).expect("a known command");
            self.note(format_args!("applied {records:?}"));
            self.checker.applied(&records);
            self.coordinator.settled.extend(proposal.map(|proposal| session::events::Event::Settled {
                proposal,
                outcome,
                feed_index: 0,
            }));
        }
        self.coordinator.machine.end_entry(index);
        self.within(4, Event::Settle);
    }

    pub(super) fn settle(&mut self) {
        let events = std::mem::take(&mut self.coordinator.settled);
        self.step_session(events);
    }

    /// Any prefix of the queued commands survives, and is applied only after the new session has started.
    pub(super) fn fail_over(&mut self) {
        self.note(format_args!("coordinator failover"));
        let machine = rebuilt(&self.coordinator.machine, []);
        let session = Session::restore(CoordinatorSettings::default(), &machine, self.mono());
        let old = &mut self.coordinator;
        old.deposed =
            Some((std::mem::replace(&mut old.machine, machine), std::mem::replace(&mut old.session, session)));
        old.queued.truncate(self.rng.index(old.queued.len() + 1));
        old.queued.iter_mut().for_each(|(proposal, _)| *proposal = None);
        old.settled.clear();
        old.failed_over_at_ms = self.now_ms;
        let polls = old.callers.iter().filter(|(_, caller)| matches!(caller, Caller::Poller { .. }));
        let tickets: Vec<Ticket> = polls.map(|(ticket, _)| *ticket).collect();
        for ticket in tickets {
            self.reply(ticket, Reply::PollMarkers(None));
        }
    }

    fn reply(&mut self, ticket: Ticket, reply: Reply) {
        let event = match (self.coordinator.callers.remove(&ticket), reply) {
            (Some(Caller::Producer(request)), Reply::Transaction(outcome)) => Event::Response(request, outcome),
            (Some(Caller::Verifier(batch)), Reply::Transaction(outcome)) => Event::Verified(batch, outcome),
            (Some(Caller::Poller { broker, poll }), Reply::PollMarkers(polled)) => {
                let (stream, batch) = polled.unzip();
                Event::Markers { broker, poll, stream, markers: batch.unwrap_or_default().markers }
            }
            _ => return,
        };
        self.transmit(event);
    }

    fn mono(&self) -> MonoTime {
        MonoTime::ZERO.plus_ms(self.now_ms)
    }
}

/// A copy made from records, as from a snapshot.
fn rebuilt(machine: &Machine, added: impl IntoIterator<Item = Kind>) -> Machine {
    let mut state = State::default();
    for record in machine.state().all_records().chain(added.into_iter().map(|kind| Record { kind: Some(kind) })) {
        state.replay_record(&record).expect("a well-formed record");
    }
    Machine::restored(state, machine.progress())
}

pub(super) const TOPIC: &str = "t";
pub(super) const TOPIC_ID: TopicId = TopicId([1; 16]);
