//! Streams groups (KIP-1071): the coordinator assigns active and standby tasks, and each member reconciles through its heartbeats.
//!
//! As in a consumer group, requests change a working copy, one command per group is in flight, and a response is held until the
//! state that it shows is stored (REPLICATION Q6). So the registries alone can fence commits.

mod describe;
mod group;
mod heartbeat;
mod layout;
mod member;
mod target;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use thalweg_model::{ErrorCode, MonoTime};
use thalweg_proto::LEVEL_OF_STREAMS_GROUPS;
use thalweg_proto::extension::ExtendedCommand;
use thalweg_proto::v1::{
    DescribedStreamsGroup, KafkaError, StreamsCreationFailure, StreamsHeartbeat, StreamsHeartbeatResult,
};

use self::group::Group;
use super::events::{Effect, Reply};
use super::{Purpose, Session, Ticket};
use crate::registry::consumers::unknown_member;
use crate::registry::state::State;
use crate::registry::streams::{check_convertible, inputs_of};
use crate::registry::{Machine, Outcome, error, features, limits};

/// The streams groups that have members or unstored changes.
#[derive(Default)]
pub(super) struct Streams {
    live: BTreeMap<String, Box<Live>>,
    due: BTreeSet<(MonoTime, String)>,
    /// The groups that this step has used. [`Session::tick_streams`] proposes their changes at its end.
    touched: BTreeSet<String>,
}

#[derive(Default)]
struct Live {
    group: Group,
    /// The responses that wait for the command in flight, if there is one.
    in_flight: Option<Vec<Held>>,
    /// The responses that wait for the next command.
    queued: Vec<Held>,
    due: Option<MonoTime>,
}

type Held = (Ticket, StreamsHeartbeatResult);

impl Streams {
    pub fn restore(state: &State, now: MonoTime) -> Streams {
        let mut streams = Streams::default();
        state.streams.ids().for_each(|id| streams.reload(now, state, id));
        streams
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

    /// `None` unless the group is live.
    pub fn state_name(&self, id: &str) -> Option<&'static str> {
        Some(self.live.get(id)?.group.state_name())
    }

    /// The group epoch and the input topics of a group with members.
    pub fn subscription(&self, id: &str) -> Option<(i32, BTreeSet<&str>)> {
        let group = &self.live.get(id).filter(|live| !live.group.members.is_empty())?.group;
        Some((group.epoch, group.topology.subtopologies.iter().flat_map(inputs_of).collect()))
    }

    pub fn has_members(&self, state: &State, id: &str) -> bool {
        self.live.get(id).map_or_else(|| state.streams.has_members(id), |live| !live.group.members.is_empty())
    }

    pub fn note_creation_failure(&mut self, id: &str, failure: StreamsCreationFailure) {
        if let Some(live) = self.live.get_mut(id) {
            live.group.note_creation_failure(failure);
        }
    }

    /// A command that an earlier session gave up on may be applied after this session has started.
    pub fn refresh(&mut self, now: MonoTime, state: &State, id: &str) {
        let is_outdated = match self.live.get(id) {
            Some(live) if live.in_flight.is_some() || live.group.is_dirty => false,
            Some(live) => live.group.header.version != state.streams.version(id),
            None => state.streams.has_members(id),
        };
        if is_outdated {
            self.reload(now, state, id);
        }
    }

    fn reload(&mut self, now: MonoTime, state: &State, id: &str) {
        if let Some(due) = self.live.remove(id).and_then(|live| live.due) {
            self.due.remove(&(due, id.to_owned()));
        }
        if state.streams.has_members(id) {
            self.insert(Group::restore(state, id, now));
        }
    }

    fn insert(&mut self, group: Group) {
        let id = group.id.clone();
        self.live.insert(id.clone(), Box::new(Live { group, ..Live::default() }));
        self.schedule(&id);
    }

    fn schedule(&mut self, id: &str) {
        let Some(live) = self.live.get_mut(id) else { return };
        let due = live.group.next_deadline();
        if let Some(before) = std::mem::replace(&mut live.due, due) {
            self.due.remove(&(before, id.to_owned()));
        }
        self.due.extend(due.map(|due| (due, id.to_owned())));
    }
}

impl Session {
    pub(super) fn streams_heartbeat(
        &mut self,
        now: MonoTime,
        machine: &Machine,
        ticket: Ticket,
        mut request: StreamsHeartbeat,
        out: &mut Vec<Effect>,
    ) {
        let id = std::mem::take(&mut request.group_id);
        self.streams.refresh(now, machine.state(), &id);
        let checked = limits::check_streams(machine.state(), &id, &request);
        let result = checked.and_then(|()| match self.streams.live.get_mut(&id) {
            Some(live) => live.group.heartbeat(now, machine, request),
            None => self.first_streams_heartbeat(now, machine, &id, request, out),
        });
        let held = (ticket, result.unwrap_or_else(failed));
        let Some(live) = self.streams.live.get_mut(&id) else { return out.push(reply(held)) };
        // A change from an earlier session may still be applied, and contradict this response. A new version excludes it.
        live.group.is_dirty |= !live.group.has_proposed;
        match if live.group.is_dirty { Some(&mut live.queued) } else { live.in_flight.as_mut() } {
            Some(waiting) => waiting.push(held),
            None => out.push(reply(held)),
        }
        self.streams.touched.insert(id);
    }

    /// For a group that is new, empty or classic.
    fn first_streams_heartbeat(
        &mut self,
        now: MonoTime,
        machine: &Machine,
        id: &str,
        request: StreamsHeartbeat,
        out: &mut Vec<Effect>,
    ) -> Result<StreamsHeartbeatResult, KafkaError> {
        let state = machine.state();
        if state.feature_level(features::VERSION) < LEVEL_OF_STREAMS_GROUPS {
            let message = "streams groups need a newer thalweg.version; run: thalweg cluster upgrade finalize";
            return Err(error(ErrorCode::UnsupportedVersion, message));
        }
        if request.member_epoch != 0 {
            // Restored registries may predate the group. Clients join again after error 25, and stop after 69.
            let may_have_joined = state.streams.get(id).is_some() || state.recovery().is_some();
            return Err(if may_have_joined { unknown_member(id, &request.member_id) } else { not_found(state, id) });
        }
        let classic = self.groups.get(id);
        if classic.is_some_and(|classic| classic.settled_members().is_none()) {
            let message = format!("a change of group '{id}' is being stored; retry");
            return Err(error(ErrorCode::CoordinatorLoadInProgress, message));
        }
        check_convertible(state, id, classic.is_some_and(|classic| classic.has_members()))?;
        let mut group = Group::restore(state, id, now);
        let result = group.heartbeat(now, machine, request)?;
        self.groups.dissolve(id, out);
        self.streams.insert(group);
        Ok(result)
    }

    pub(super) fn tick_streams(&mut self, now: MonoTime, machine: &Machine, out: &mut Vec<Effect>) {
        let mut ids = std::mem::take(&mut self.streams.touched);
        ids.extend(self.streams.due.iter().take_while(|(due, _)| *due <= now).map(|(_, id)| id.clone()));
        for id in ids {
            let Some(live) = self.streams.live.get_mut(&id) else { continue };
            live.group.tick(now, machine);
            self.groups.record(now, &id, std::mem::take(&mut live.group.notes));
            if live.in_flight.is_none() && live.group.is_dirty {
                live.in_flight = Some(std::mem::take(&mut live.queued));
                let change = ExtendedCommand::ChangeStreamsGroup(live.group.take_change());
                self.propose(Purpose::StreamsGroup(id.clone()), change.into_kind(), out);
            }
            self.streams.schedule(&id);
        }
    }

    pub(super) fn streams_settled(
        &mut self,
        now: MonoTime,
        state: &State,
        id: String,
        outcome: &Outcome,
        out: &mut Vec<Effect>,
    ) {
        let Some(live) = self.streams.live.get_mut(&id) else { return };
        let is_stored = *outcome == Outcome::Done;
        let mut responses = live.in_flight.take().unwrap_or_default();
        if !is_stored || (live.group.members.is_empty() && !live.group.is_dirty) {
            responses.append(&mut live.queued);
            self.streams.reload(now, state, &id);
        }
        self.streams.touched.insert(id);
        let not_stored = || error(ErrorCode::CoordinatorNotAvailable, "the group's change could not be stored; retry");
        for (ticket, result) in responses {
            out.push(reply((ticket, if is_stored { result } else { failed(not_stored()) })));
        }
    }

    /// An empty streams group becomes a classic group when a classic member joins.
    pub(super) fn is_streams_group(&self, state: &State, id: &str) -> bool {
        self.streams.live.contains_key(id) || (state.streams.get(id).is_some() && self.groups.get(id).is_none())
    }

    pub(crate) fn describe_streams_group(&self, now: MonoTime, state: &State, id: &str) -> DescribedStreamsGroup {
        match self.streams.live.get(id) {
            Some(live) => live.group.describe(),
            None if self.is_streams_group(state, id) => Group::restore(state, id, now).describe(),
            None => DescribedStreamsGroup {
                error: Some(not_found(state, id)),
                group_id: id.to_owned(),
                ..Default::default()
            },
        }
    }
}

fn reply((ticket, result): Held) -> Effect {
    Effect::Reply(ticket, Reply::StreamsHeartbeat(Box::new(result)))
}

fn failed(refused: KafkaError) -> StreamsHeartbeatResult {
    StreamsHeartbeatResult { error: Some(refused), ..Default::default() }
}

fn not_found(state: &State, id: &str) -> KafkaError {
    let message = if state.group(id).is_some() || state.has_share_group(id) {
        format!("group '{id}' is not a streams group: its members do not use group.protocol=streams")
    } else {
        format!("there is no group '{id}'")
    };
    error(ErrorCode::GroupIdNotFound, message)
}
