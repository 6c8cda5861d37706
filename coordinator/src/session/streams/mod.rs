//! Streams groups (KIP-1071): the coordinator assigns active and standby tasks, and each member reconciles through its heartbeats.
//!
//! They share `reconciliation` and `working_copies` with consumer groups. Members learn only of stored states, so the registries
//! alone can fence commits.

mod describe;
mod group;
mod heartbeat;
mod layout;
mod member;
mod removal;
mod target;

use std::collections::BTreeSet;
use std::ops::Bound;

use thalweg_model::{ErrorCode, MonoTime};
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{
    DescribedStreamsGroup, KafkaError, LeaveResponse, StreamsCreationFailure, StreamsHeartbeat, StreamsHeartbeatResult,
};

use self::group::Group;
use self::member::Role;
use super::diagnosis::{MemberFacts, Membership};
use super::events::{Effect, Reply};
use super::journal::Who;
use super::outages::Outage;
use super::working_copies::{WorkingCopies, WorkingCopy, not_stored};
use super::{Purpose, Session, Ticket};
use crate::registry::consumers::unknown_member;
use crate::registry::outcome::Outcome;
use crate::registry::state::State;
use crate::registry::streams::{check_convertible, inputs_of};
use crate::registry::{Machine, error, limits};

/// The streams groups that have members or unstored changes.
pub(super) struct Streams {
    copies: WorkingCopies<Group, Held>,
}

enum Held {
    Heartbeat(Ticket, Box<StreamsHeartbeatResult>),
    Leave(Ticket, LeaveResponse),
}

impl Streams {
    pub(super) fn restore(state: &State, now: MonoTime) -> Streams {
        Streams { copies: WorkingCopies::restore(state, state.streams.ids(), now) }
    }

    pub(super) fn count(&self) -> usize {
        self.copies.count()
    }

    pub(super) fn ids_from<'a>(&'a self, from: Bound<&str>) -> impl Iterator<Item = &'a str> + use<'a> {
        self.copies.ids_from(from)
    }

    pub(super) fn extend_timers(&mut self, outage: Outage) {
        self.copies.groups_mut().for_each(|group| group.extend_timers(outage));
    }

    pub(super) fn next_deadline(&self) -> Option<MonoTime> {
        self.copies.next_deadline()
    }

    /// `None` unless the group is live.
    pub(super) fn state_name(&self, id: &str) -> Option<&'static str> {
        Some(self.copies.get(id)?.state_name())
    }

    /// The group epoch and the input topics of a group with members.
    pub(super) fn subscription(&self, id: &str) -> Option<(i32, BTreeSet<&str>)> {
        let group = self.copies.get(id).filter(|group| !group.members.is_empty())?;
        Some((group.epoch, group.topology.subtopologies.iter().flat_map(inputs_of).collect()))
    }

    pub(super) fn member_named(&self, id: &str, member_id: &str) -> Option<Who> {
        Some(self.copies.get(id)?.members.get(member_id)?.who(member_id))
    }

    pub(super) fn membership(&self, id: &str) -> Option<Membership<'_>> {
        let group = self.copies.get(id)?;
        let members = group.members.iter().map(|(id, member)| {
            let tasks = member.ownership.owned().filter(|(role, _)| *role == Role::Active);
            let partitions = tasks.flat_map(|(_, (subtopology, index))| {
                let inputs = group.topology.subtopologies.get(*subtopology).into_iter().flat_map(inputs_of);
                inputs.map(move |topic| (topic, *index))
            });
            MemberFacts {
                who: member.who(id),
                partitions: partitions.collect(),
                is_awaited: member.ownership.has_surplus(),
                session: Some((
                    member.session_deadline,
                    member.session_timeout_ms(group.settings().session_timeout_ms),
                )),
            }
        });
        Some(Membership {
            members: members.collect(),
            is_rebalancing: group.state_name() != "Stable",
            is_streams: true,
        })
    }

    pub(super) fn has_members(&self, state: &State, id: &str) -> bool {
        self.copies.get(id).map_or_else(|| state.streams.has_members(id), |group| !group.members.is_empty())
    }

    pub(super) fn note_creation_failure(&mut self, id: &str, failure: StreamsCreationFailure) {
        if let Some(live) = self.copies.live_mut(id) {
            live.group.note_creation_failure(failure);
        }
    }

    /// See [`WorkingCopies::refresh`].
    pub(super) fn refresh(&mut self, now: MonoTime, state: &State, id: &str) {
        self.copies.refresh(now, state, id);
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
        let result = checked.and_then(|()| match self.streams.copies.open(&id) {
            Some(live) => live.group.heartbeat(now, machine, request),
            None => self.first_streams_heartbeat(now, machine, &id, request, out),
        });
        let held = Held::Heartbeat(ticket, Box::new(result.unwrap_or_else(failed)));
        out.extend(self.streams.copies.hold(&id, held).map(reply));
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
        self.streams.copies.insert(id, group);
        Ok(result)
    }

    pub(super) fn tick_streams(&mut self, now: MonoTime, machine: &Machine, out: &mut Vec<Effect>) {
        for id in self.streams.copies.take_due(now) {
            let Some(live) = self.streams.copies.live_mut(&id) else { continue };
            live.group.tick(now, machine);
            self.groups.record(now, &id, std::mem::take(&mut live.group.notes));
            if live.start_command() {
                let change = Kind::ChangeStreamsGroup(live.group.take_change());
                self.propose(Purpose::StreamsGroup(id.clone()), change, out);
            }
            self.streams.copies.schedule(&id);
        }
    }

    pub(super) fn streams_settled(
        &mut self,
        now: MonoTime,
        state: &State,
        id: &str,
        outcome: &Outcome,
        out: &mut Vec<Effect>,
    ) {
        let is_stored = *outcome == Outcome::Done;
        for held in self.streams.copies.settle(now, state, id, is_stored) {
            out.push(reply(if is_stored { held } else { refusal(&held) }));
        }
    }

    /// An empty streams group becomes a classic group when a classic member joins.
    pub(super) fn is_streams_group(&self, state: &State, id: &str) -> bool {
        self.streams.copies.get(id).is_some() || (state.streams.get(id).is_some() && self.groups.get(id).is_none())
    }

    pub(crate) fn describe_streams_group(&self, now: MonoTime, state: &State, id: &str) -> DescribedStreamsGroup {
        match self.streams.copies.get(id) {
            Some(group) => group.describe(),
            None if self.is_streams_group(state, id) => Group::restore(state, id, now).describe(),
            None => DescribedStreamsGroup {
                error: Some(not_found(state, id)),
                group_id: id.to_owned(),
                ..Default::default()
            },
        }
    }
}

fn reply(held: Held) -> Effect {
    match held {
        Held::Heartbeat(ticket, result) => Effect::Reply(ticket, Reply::StreamsHeartbeat(result)),
        Held::Leave(ticket, response) => Effect::Reply(ticket, Reply::Leave(response)),
    }
}

/// Takes the place of a response whose change was not stored.
fn refusal(held: &Held) -> Held {
    match held {
        Held::Heartbeat(ticket, _) => Held::Heartbeat(*ticket, Box::new(failed(not_stored()))),
        Held::Leave(ticket, _) => {
            Held::Leave(*ticket, LeaveResponse { error: Some(not_stored()), members: Vec::new() })
        }
    }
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
