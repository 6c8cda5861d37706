//! Consumer groups (KIP-848): the coordinator assigns partitions, and each member reconciles through its heartbeats.
//!
//! Requests change a working copy of the group. One command per group is in flight, and it carries all changes made since the
//! last one. A response is held until the state that it shows is stored (REPLICATION Q6).

mod calls;
mod classic;
mod group;
mod heartbeat;
mod loads;
mod member;
mod subscriptions;
mod target;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use thalweg_model::{ErrorCode, MonoTime, mutant};
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{
    ChangeConsumerGroup, ConsumerHeartbeatResult, GroupCommit, KafkaError, LeaveResponse, RebalanceConsumersResponse,
};

use self::group::{Cx, Group};
use self::loads::Loads;
use super::events::{Effect, Reply};
use super::group::{GroupCall, refused_join, refused_sync};
use super::{Purpose, Session, Ticket};
use crate::registry::state::State;
use crate::registry::{Machine, Outcome, error};

/// The consumer groups that have members or unstored changes.
#[derive(Default)]
pub(super) struct Consumers {
    live: BTreeMap<String, Box<Live>>,
    due: BTreeSet<(MonoTime, String)>,
    /// The groups that this step has used.
    touched: BTreeSet<String>,
    /// Each call's results, and how many of them are held.
    batches: BTreeMap<Ticket, (Vec<ConsumerHeartbeatResult>, usize)>,
    loads: Loads,
}

#[derive(Default)]
struct Live {
    group: Group,
    /// The responses that wait for the command in flight, if there is one.
    in_flight: Option<Vec<Held>>,
    /// The responses that wait for the next command.
    queued: Vec<Held>,
    /// The command in flight makes it a classic group, so it must not change.
    is_downgrading: bool,
    /// Classic requests that wait until the group's type is settled.
    deferred: Vec<(Ticket, GroupCall)>,
    due: Option<MonoTime>,
}

enum Held {
    Heartbeat { batch: Ticket, position: usize },
    Reply(Ticket, Box<Reply>),
}

impl Consumers {
    pub fn restore(state: &State, now: MonoTime) -> Consumers {
        let mut consumers = Consumers::default();
        for id in state.consumers.ids().filter(|id| state.consumers.has_members(id)) {
            consumers.insert(Group::restore(state, id, now));
        }
        consumers
    }

    pub fn count(&self) -> usize {
        self.live.len()
    }

    pub fn ids_from<'a>(&'a self, from: Bound<&str>) -> impl Iterator<Item = &'a str> + use<'a> {
        self.live.range::<str, _>((from, Bound::Unbounded)).map(|(id, _)| id.as_str())
    }

    pub fn next_deadline(&self) -> Option<MonoTime> {
        self.due.first().map(|(due, _)| *due)
    }

    /// `None` unless the group is live, as in the methods below.
    pub fn check_commit(&self, state: &State, commit: &GroupCommit) -> Option<Result<(), KafkaError>> {
        Some(self.live.get(&commit.group_id)?.group.check_commit(state, commit))
    }

    pub fn subscribed_topics(&self, id: &str) -> Option<BTreeSet<&str>> {
        Some(self.live.get(id)?.group.subscriptions.topics())
    }

    pub fn epoch_with_members(&self, id: &str) -> Option<i32> {
        self.live.get(id).filter(|live| !live.group.members.is_empty()).map(|live| live.group.epoch)
    }

    pub fn state_name(&self, id: &str) -> Option<&'static str> {
        Some(self.live.get(id)?.group.state_name())
    }

    fn insert(&mut self, group: Group) {
        let id = group.id().to_owned();
        self.live.insert(id.clone(), Box::new(Live { group, ..Live::default() }));
        self.schedule(&id);
    }

    fn remove(&mut self, id: &str) {
        if let Some(due) = self.live.remove(id).and_then(|live| live.due) {
            self.due.remove(&(due, id.to_owned()));
        }
    }

    fn schedule(&mut self, id: &str) {
        let Some(live) = self.live.get_mut(id) else { return };
        let due = live.group.next_deadline().filter(|_| !live.is_downgrading);
        if let Some(before) = std::mem::replace(&mut live.due, due) {
            self.due.remove(&(before, id.to_owned()));
        }
        self.due.extend(due.map(|due| (due, id.to_owned())));
    }

    /// A live group to change. [`Session::tick_consumers`] proposes the changes at the end of the step.
    fn open<'a>(&'a mut self, now: MonoTime, machine: &'a Machine, id: &str) -> Option<(&'a mut Live, Cx<'a>)> {
        let live = self.live.get_mut(id)?;
        if !self.touched.contains(id) {
            self.touched.insert(id.to_owned());
        }
        Some((live, Cx::new(now, machine, &self.loads)))
    }

    /// Sends a response as soon as the group's present state is stored.
    fn respond(&mut self, id: &str, held: Held, out: &mut Vec<Effect>) {
        let mut live = self.live.get_mut(id).filter(|_| !mutant!("assign-stored-first"));
        // A change from an earlier session may still be applied, and contradict this response. A new version excludes it.
        if let Some(live) = live.as_mut().filter(|live| !live.group.has_proposed && !mutant!("assign-new-version")) {
            live.group.is_dirty = true;
        }
        match live.and_then(|live| if live.group.is_dirty { Some(&mut live.queued) } else { live.in_flight.as_mut() }) {
            Some(waiting) => waiting.push(held),
            None => self.send(held, true, out),
        }
    }

    fn send(&mut self, held: Held, is_stored: bool, out: &mut Vec<Effect>) {
        match held {
            Held::Reply(ticket, reply) => {
                out.push(Effect::Reply(ticket, if is_stored { *reply } else { failed(*reply) }))
            }
            Held::Heartbeat { batch, position } => {
                let Some((results, held_count)) = self.batches.get_mut(&batch) else { return };
                if !is_stored {
                    results[position] = ConsumerHeartbeatResult { error: Some(not_stored()), ..Default::default() };
                }
                *held_count -= 1;
                if *held_count == 0
                    && let Some((members, _)) = self.batches.remove(&batch)
                {
                    out.push(Effect::Reply(batch, Reply::ConsumerHeartbeats(members)));
                }
            }
        }
    }
}

impl<'a> Cx<'a> {
    fn new(now: MonoTime, machine: &'a Machine, loads: &'a Loads) -> Cx<'a> {
        Cx { now, state: machine.state(), feed_index: machine.feed_index(), loads }
    }
}

impl Session {
    pub(super) fn tick_consumers(&mut self, now: MonoTime, machine: &Machine, out: &mut Vec<Effect>) {
        let mut ids = std::mem::take(&mut self.consumers.touched);
        ids.extend(self.consumers.due.iter().take_while(|(due, _)| *due <= now).map(|(_, id)| id.clone()));
        for id in ids {
            let Some(live) = self.consumers.live.get_mut(&id).filter(|live| !live.is_downgrading) else { continue };
            // A conversion from an earlier session may have been applied after the classic group was restored.
            if self.groups.get(&id).is_some_and(|classic| classic.settled_members().is_some()) {
                self.groups.dissolve(&id, out);
            }
            live.group.tick(&Cx::new(now, machine, &self.consumers.loads));
            self.groups.record(now, &id, std::mem::take(&mut live.group.notes));
            if live.in_flight.is_none() {
                let classic = live.group.to_classic(machine.state()).map(Box::new);
                live.is_downgrading = classic.is_some();
                if live.group.is_dirty || live.is_downgrading {
                    live.in_flight = Some(std::mem::take(&mut live.queued));
                    let change = ChangeConsumerGroup { classic, ..live.group.take_change() };
                    self.propose(Purpose::ConsumerGroup(id.clone()), Kind::ChangeConsumerGroup(change), out);
                }
            }
            self.consumers.schedule(&id);
        }
    }

    pub(super) fn consumers_settled(
        &mut self,
        now: MonoTime,
        machine: &Machine,
        id: &str,
        outcome: &Outcome,
        out: &mut Vec<Effect>,
    ) {
        let Some((live, _)) = self.consumers.open(now, machine, id) else { return };
        let is_stored = *outcome == Outcome::Done;
        let mut responses = live.in_flight.take().unwrap_or_default();
        let deferred = std::mem::take(&mut live.deferred);
        if !is_stored || live.is_downgrading || (live.group.members.is_empty() && !live.group.is_dirty) {
            responses.append(&mut live.queued);
            self.reload_group(now, machine.state(), id);
        }
        for held in responses {
            self.consumers.send(held, is_stored, out);
        }
        for (ticket, call) in deferred {
            self.group_call(now, machine, ticket, call, out);
        }
    }

    /// A command that an earlier session gave up on may be applied after this session has started.
    pub(super) fn refresh_consumers(&mut self, now: MonoTime, state: &State, id: &str) {
        let is_outdated = match self.consumers.live.get(id) {
            Some(live) if live.in_flight.is_some() || live.group.is_dirty => false,
            Some(live) => live.group.header.version != state.consumers.version(id),
            None => state.consumers.has_members(id),
        };
        if is_outdated {
            self.reload_group(now, state, id);
        }
    }

    fn reload_group(&mut self, now: MonoTime, state: &State, id: &str) {
        self.consumers.remove(id);
        if state.consumers.has_members(id) {
            self.consumers.insert(Group::restore(state, id, now));
        } else {
            self.groups.load(now, state, id);
        }
    }

    /// An empty consumer group becomes a classic group when a classic member joins.
    pub(super) fn is_consumer_group(&self, state: &State, id: &str) -> bool {
        self.consumers.live.contains_key(id) || (state.consumers.get(id).is_some() && self.groups.get(id).is_none())
    }
}

/// Replaces a response that shows a state which the registries refused.
fn failed(reply: Reply) -> Reply {
    match reply {
        Reply::Join(_) => refused_join("", not_stored()),
        Reply::Sync(_) => refused_sync(not_stored()),
        Reply::Leave(_) => Reply::Leave(LeaveResponse { error: Some(not_stored()), members: Vec::new() }),
        Reply::RebalanceConsumers(_) => {
            Reply::RebalanceConsumers(RebalanceConsumersResponse { error: Some(not_stored()), ..Default::default() })
        }
        other => other,
    }
}

fn not_stored() -> KafkaError {
    error(ErrorCode::CoordinatorNotAvailable, "the group's change could not be stored; retry")
}
