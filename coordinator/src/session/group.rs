//! One classic group: its members, and the join barrier of its rebalances (KIP-62, 345, 394, 429, 559, 814).
//!
//! ```text
//!            join                     barrier closes, generation stored
//! Empty ───────────────► Preparing ──────────────────────────────────────► Completing
//!   ▲                     ▲  │   ▲                                            │
//!   │  closes without     │  │   │ join, leave, expiry,                       │ leader's assignment stored
//!   └──── members ────────│──┘   │ changed metadata, no sync in time          ▼
//!                         └──────┴───────────────────────────────────────── Stable
//! ```
//! While Raft commits a generation or an assignment, the group defers other calls and pauses its timers. Heartbeats and
//! offset commits are answered from the previous phase.

mod barrier;
mod conversion;
mod join;
mod leave;
mod member;
mod roster;
mod sync;
mod timers;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, MonoTime, mutant};
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{
    GroupCommit, GroupMember, GroupRecord, JoinRequest, JoinResponse, KafkaError, LeaveRequest, LeaveResponse,
    MemberHeartbeat, SyncAssignment, SyncRequest, SyncResponse,
};

use member::{Member, Waiter};
pub(super) use roster::PendingIds;
use roster::Roster;

use super::diagnosis::{MemberFacts, Membership};
use super::disconnects::{Disconnects, Signal};
use super::events::Reply;
use super::journal::{Note, Who};
use super::outages::Extension;
use super::{Ticket, subscription};
use crate::registry::consumers::PROTOCOL_TYPE;
use crate::registry::outcome::Outcome;
use crate::registry::state::State;
use crate::registry::{error, ok};
use crate::settings::CoordinatorSettings;

/// A request that the group may answer later.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum GroupCall {
    Join { request: JoinRequest, fresh_id: String },
    Sync(SyncRequest),
    Leave(LeaveRequest),
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum GroupEffect {
    Reply(Ticket, Reply),
    /// A command for Raft. Its outcome returns through [`Group::settled`].
    Propose(Kind),
}

/// The context of one step of a group.
pub(super) struct Cx<'a> {
    pub now: MonoTime,
    pub settings: &'a CoordinatorSettings,
    pub state: &'a State,
    pub out: &'a mut Vec<GroupEffect>,
}

pub(super) struct Group {
    id: String,
    /// `None` until the first member.
    protocol_type: Option<String>,
    protocol_name: Option<String>,
    generation: i32,
    phase: Phase,
    phase_extension: Extension,
    /// Invariant: a member, if there is one.
    leader: Option<String>,
    members: Roster,
    /// Member ids by instance id (KIP-345).
    instances: BTreeMap<String, String>,
    pending: PendingIds,
    pub disconnects: Disconnects,
    in_flight: Option<InFlight>,
    deferred: Vec<(Ticket, GroupCall)>,
    /// Completed rebalances; taken after every step.
    rebalances: u64,
    /// Entries for the group's journal; taken after every step.
    notes: Vec<Note>,
}

#[derive(Clone, Debug, PartialEq)]
enum Phase {
    Empty,
    /// The barrier is open until `deadline`, or until all have joined.
    Preparing {
        deadline: MonoTime,
        initial: Option<Initial>,
    },
    /// Members know their generation and wait for the assignment.
    Completing {
        sync_deadline: MonoTime,
    },
    /// `sync_deadline`: when members that have not asked for their assignment are dropped.
    Stable {
        sync_deadline: MonoTime,
    },
}

/// The initial delay of an empty group's first rebalance. It is extended while new members arrive (KIP-134).
#[derive(Clone, Debug, PartialEq)]
struct Initial {
    remaining_ms: u64,
    has_new_member: bool,
}

#[derive(Clone, Debug, PartialEq)]
enum InFlight {
    Generation {
        protocol_name: Option<String>,
    },
    Assignment {
        assignments: Vec<SyncAssignment>,
    },
    /// A static member under a new id is answered when the change is stored.
    Replacement {
        /// `None` after the call was cancelled.
        ticket: Option<Ticket>,
        answer: JoinResponse,
    },
}

impl Group {
    /// A group without members, which continues from its stored generation if it has one.
    pub(super) fn new(id: &str, stored: Option<&GroupRecord>) -> Group {
        Group {
            id: id.to_owned(),
            protocol_type: None,
            protocol_name: None,
            generation: stored.map_or(0, |stored| stored.generation_id),
            phase: Phase::Empty,
            phase_extension: Extension::default(),
            leader: None,
            members: Roster::default(),
            instances: BTreeMap::new(),
            pending: PendingIds::default(),
            disconnects: Disconnects::default(),
            in_flight: None,
            deferred: Vec::new(),
            rebalances: 0,
            notes: Vec::new(),
        }
    }

    /// Restores a stored group. Every timer restarts in full.
    pub(super) fn restore(stored: &GroupRecord, now: MonoTime) -> Group {
        let mut group = Group::new(&stored.group_id, Some(stored));
        if stored.members.is_empty() {
            return group;
        }

        group.protocol_type = Some(stored.protocol_type.clone());
        group.protocol_name = stored.protocol_name.clone();
        for member in &stored.members {
            if let Some(instance) = &member.instance_id {
                group.instances.insert(instance.clone(), member.member_id.clone());
            }
            let restored = Member::restore(member, stored.assigned, now);
            group.members.insert(member.member_id.clone(), restored);
        }
        let first = group.members.keys().next().cloned();
        group.leader = stored.leader_id.clone().filter(|id| group.members.contains_key(id)).or(first);

        let sync_deadline = now.plus_ms(group.rebalance_timeout_ms());
        group.phase = if stored.leader_id.is_none() {
            // It was a consumer group. A rebalance makes one member the leader, which then watches the topics.
            Phase::Preparing { deadline: sync_deadline, initial: None }
        } else if stored.assigned {
            Phase::Stable { sync_deadline }
        } else {
            Phase::Completing { sync_deadline }
        };
        group
    }

    /// Whether the group has no state beyond the registries, so that it can be dropped from memory.
    pub(super) fn is_idle(&self) -> bool {
        self.phase == Phase::Empty
            && self.members.is_empty()
            && self.pending.is_empty()
            && self.in_flight.is_none()
            && self.deferred.is_empty()
    }

    /// False as soon as the last member has left. Raft may still be committing that generation, but any later proposal
    /// follows it.
    pub(super) fn has_members(&self) -> bool {
        !self.members.is_empty()
    }

    /// The number of rebalances completed since the last call.
    pub(super) fn take_rebalances(&mut self) -> u64 {
        std::mem::take(&mut self.rebalances)
    }

    pub(super) fn take_notes(&mut self) -> Vec<Note> {
        std::mem::take(&mut self.notes)
    }

    pub(super) fn generation(&self) -> i32 {
        self.generation
    }

    /// The topics that members subscribe to. `None` if a subscription cannot be parsed, so that it may name any topic.
    pub(super) fn subscribed_topics(&self) -> Option<BTreeSet<&str>> {
        let protocols = self.members.values().flat_map(|member| &member.protocols);
        let distinct: BTreeSet<&[u8]> = protocols.map(|protocol| &protocol.metadata[..]).collect_tree();
        let mut topics = BTreeSet::new();
        for metadata in distinct {
            topics.extend(subscription::topics(metadata)?);
        }
        Some(topics)
    }

    pub(super) fn protocol_type(&self) -> Option<&str> {
        self.protocol_type.as_deref()
    }

    /// Also true while Raft commits the generation without members, because no other change can precede it.
    fn is_empty(&self) -> bool {
        self.phase == Phase::Empty || (self.members.is_empty() && self.in_flight.is_some())
    }

    pub(super) fn state_name(&self) -> &'static str {
        match self.phase {
            Phase::Empty => "Empty",
            Phase::Preparing { .. } if self.is_empty() => "Empty",
            Phase::Preparing { .. } => "PreparingRebalance",
            Phase::Completing { .. } => "CompletingRebalance",
            Phase::Stable { .. } => "Stable",
        }
    }

    pub(super) fn is_stable(&self) -> bool {
        matches!(self.phase, Phase::Stable { .. })
    }

    pub(super) fn protocol_name(&self) -> Option<&str> {
        self.protocol_name.as_deref()
    }

    pub(super) fn leader(&self) -> Option<&str> {
        self.leader.as_deref()
    }

    /// Members as they would be stored.
    pub(super) fn member_records(&self) -> impl Iterator<Item = GroupMember> {
        self.members.iter().map(|(id, member)| member.to_record(id))
    }

    pub(super) fn member_named(&self, id: &str) -> Option<Who> {
        Some(self.members.get(id)?.who(id))
    }

    pub(super) fn membership(&self) -> Membership<'_> {
        let are_consumers = self.protocol_type() == Some(PROTOCOL_TYPE);
        let members = self.members.iter().map(|(id, member)| MemberFacts {
            who: member.who(id),
            partitions: subscription::partitions(&member.assignment).filter(|_| are_consumers).unwrap_or_default(),
            is_awaited: match self.phase {
                Phase::Preparing { .. } => member.joining.is_none(),
                Phase::Completing { .. } => self.leader.as_ref() == Some(id),
                Phase::Empty | Phase::Stable { .. } => false,
            } && self.in_flight.is_none(),
            session: (member.joining.is_none() && member.syncing.is_none())
                .then_some((member.deadline, member.session_timeout_ms.unsigned_abs())),
        });
        Membership { members: members.collect(), is_rebalancing: !self.is_stable(), is_streams: false }
    }

    /// The metadata that a member joined with under the group's protocol.
    pub(super) fn metadata_of(&self, member_id: &str) -> Bytes {
        let member = self.members.get(member_id);
        member.map(|member| member.metadata(self.protocol_name.as_deref())).unwrap_or_default()
    }

    pub(super) fn call(&mut self, cx: &mut Cx<'_>, ticket: Ticket, call: GroupCall) {
        if self.in_flight.is_some() {
            self.deferred.push((ticket, call));
            return;
        }
        match call {
            GroupCall::Join { request, fresh_id } => self.join(cx, ticket, request, &fresh_id),
            GroupCall::Sync(request) => self.sync(cx, ticket, request),
            GroupCall::Leave(request) => self.leave(cx, ticket, &request),
        }
    }

    /// Cancels a waiting call. The member stays until its session expires.
    pub(super) fn withdraw(&mut self, now: MonoTime, ticket: Ticket) {
        self.deferred.retain(|(waiting, _)| *waiting != ticket);
        if let Some(InFlight::Replacement { ticket: waiting, .. }) = &mut self.in_flight {
            *waiting = waiting.filter(|waiting| *waiting != ticket);
        }
        let Some(id) = self.members.waiting_with(ticket) else { return };
        self.members.edit(&id, |member| {
            member.joining.take_if(|waiting| *waiting == Waiter(ticket));
            member.syncing.take_if(|waiting| *waiting == ticket);
            member.renew(now);
        });
        self.disconnects.unwatch(&id);
        self.disconnects.disconnect(&id, self.members.len());
    }

    /// Answers a heartbeat, and renews the member's session.
    pub(super) fn heartbeat(&mut self, now: MonoTime, heartbeat: &MemberHeartbeat) -> KafkaError {
        self.note_connection(now, &heartbeat.member_id, Signal::Heartbeat, heartbeat.connection);
        let instance = heartbeat.instance_id.as_deref();
        if let Err(refused) = self.check(&heartbeat.member_id, instance, Some(heartbeat.generation_id)) {
            return refused;
        }
        self.members.edit(&heartbeat.member_id, |member| member.renew(now));
        match self.phase {
            Phase::Empty => self.unknown(&heartbeat.member_id),
            Phase::Preparing { .. } => self.rebalancing(),
            Phase::Completing { .. } | Phase::Stable { .. } => ok(),
        }
    }

    /// Checks whether an offset commit may be proposed, and renews the member's session.
    ///
    /// # Errors
    /// The error for the commit's response.
    pub(super) fn check_commit(&mut self, now: MonoTime, commit: &GroupCommit) -> Result<(), KafkaError> {
        if commit.generation_id < 0 && self.is_empty() {
            return Ok(());
        }

        let instance = commit.instance_id.as_deref();
        self.check(&commit.member_id, instance, Some(commit.generation_id))?;
        if matches!(self.phase, Phase::Completing { .. }) {
            return Err(self.rebalancing());
        }
        self.members.edit(&commit.member_id, |member| member.renew(now));
        Ok(())
    }

    /// Handles the outcome of this group's command. `false` if it was refused: the caller must then restore the group
    /// from the registries.
    pub(super) fn settled(&mut self, cx: &mut Cx<'_>, outcome: &Outcome) -> bool {
        let Some(in_flight) = self.in_flight.take() else { return true };
        if *outcome != Outcome::Done {
            self.give_up(cx, in_flight);
            return false;
        }

        match in_flight {
            InFlight::Generation { protocol_name } => self.closed(cx, protocol_name),
            InFlight::Assignment { assignments } => self.assigned(cx, assignments),
            InFlight::Replacement { ticket: Some(ticket), answer } => cx.reply(ticket, Reply::Join(answer)),
            InFlight::Replacement { ticket: None, .. } => {}
        }

        for (ticket, call) in std::mem::take(&mut self.deferred) {
            self.call(cx, ticket, call);
        }
        true
    }

    /// Fails every waiting call, after a command was refused.
    fn give_up(&mut self, cx: &mut Cx<'_>, in_flight: InFlight) {
        let failed = || error(ErrorCode::CoordinatorNotAvailable, "the group's change was refused; try again");
        if let InFlight::Replacement { ticket: Some(ticket), .. } = in_flight {
            cx.reply(ticket, refused_join("", failed()));
        }

        self.members.edit_all(|id, member| {
            if let Some(Waiter(ticket)) = member.joining.take() {
                cx.reply(ticket, refused_join(id, failed()));
            }
            if let Some(ticket) = member.syncing.take() {
                cx.reply(ticket, refused_sync(failed()));
            }
        });

        for (ticket, call) in self.deferred.drain(..) {
            let refused = match call {
                GroupCall::Join { request, .. } => refused_join(&request.member_id, failed()),
                GroupCall::Sync(_) => refused_sync(failed()),
                GroupCall::Leave(_) => Reply::Leave(LeaveResponse { error: Some(failed()), members: Vec::new() }),
            };
            cx.reply(ticket, refused);
        }
    }

    /// # Errors
    /// FENCED_INSTANCE_ID if another member has the instance id, UNKNOWN_MEMBER_ID, then ILLEGAL_GENERATION.
    pub(super) fn check(&self, id: &str, instance: Option<&str>, generation: Option<i32>) -> Result<(), KafkaError> {
        if let Some(instance) = instance {
            match self.instances.get(instance) {
                None => return Err(self.unknown(id)),
                Some(current) if current != id => {
                    let message =
                        format!("instance '{instance}' of group '{:.255}' is now another member than '{id}'", self.id);
                    return Err(error(ErrorCode::FencedInstanceId, message));
                }
                Some(_) => {}
            }
        }

        if !self.members.contains_key(id) {
            return Err(self.unknown(id));
        }
        if let Some(generation) = generation
            && generation != self.generation
            && !mutant!("session-generation")
        {
            let message = format!("group '{}' is at generation {}, not {generation}", self.id, self.generation);
            return Err(error(ErrorCode::IllegalGeneration, message));
        }
        Ok(())
    }

    fn unknown(&self, id: &str) -> KafkaError {
        error(ErrorCode::UnknownMemberId, format!("group '{:.255}' has no member '{id:.255}'; join it again", self.id))
    }

    fn rebalancing(&self) -> KafkaError {
        error(ErrorCode::RebalanceInProgress, format!("group '{}' is rebalancing", self.id))
    }
}

impl Cx<'_> {
    pub(super) fn reply(&mut self, ticket: Ticket, reply: Reply) {
        self.out.push(GroupEffect::Reply(ticket, reply));
    }
}

pub(super) fn refused_join(member_id: &str, refused: KafkaError) -> Reply {
    Reply::Join(JoinResponse {
        error: Some(refused),
        generation_id: -1,
        member_id: member_id.to_owned(),
        ..JoinResponse::default()
    })
}

pub(super) fn refused_sync(refused: KafkaError) -> Reply {
    Reply::Sync(SyncResponse { error: Some(refused), ..SyncResponse::default() })
}

/// JoinGroup version from which a member joins in two steps (KIP-394).
pub(super) const MEMBER_ID_REQUIRED_SINCE: i32 = 4;
/// JoinGroup version from which a leader can be told not to assign (KIP-814).
const SKIP_ASSIGNMENT_SINCE: i32 = 9;
/// How long a new member may wait at the barrier; Kafka's value.
const NEW_MEMBER_WAIT_MS: u64 = 300_000;
/// The size of all members' subscriptions and names. A generation is one Raft entry, and other entries wait behind it.
const MEMBERS_BYTES_MAX: usize = 48 << 20;
/// The size of the assignments of one generation.
const ASSIGNMENTS_BYTES_MAX: usize = 16 << 20;
const NEVER: MonoTime = MonoTime(u64::MAX);
