//! The sessions and assignments of share group members.
//!
//! Members are stored, assignments are not: record locks make overlapping assignments safe, so a new leader computes its own.

mod assignor;
mod expiry;

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::{ErrorCode, MonoTime, TopicId};
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::share_command::Action;
use thalweg_proto::v1::{
    DescribedShareGroup, DescribedShareMember, KafkaError, ShareCommand, ShareGroupUpdate, ShareHeartbeatRequest,
    ShareHeartbeatResponse, ShareMemberRecord, TopicPartitions,
};

use super::events::{Effect, Reply};
use super::journal::Who;
use super::outages::{Extension, Outage};
use super::{Purpose, Session, Ticket};
use crate::registry::outcome::Outcome;
use crate::registry::shares::table::ShareGroup;
use crate::registry::state::{State, id_bytes};
use crate::registry::{Machine, error, shares};

/// The share groups that have members.
pub(super) struct ShareSessions {
    groups: BTreeMap<String, Group>,
    next_expiry: MonoTime,
}

#[derive(Default)]
struct Group {
    members: BTreeMap<String, Member>,
    /// The group epoch and feed index that the assignments are based on.
    assigned_at: Option<(i32, u64)>,
    /// Subscribed topics with partitions that have no record yet.
    incomplete_topics: BTreeSet<String>,
    /// The version of the pause, and the first epoch whose assignments are known to follow it.
    pause: Option<(u64, i32)>,
}

#[derive(Default)]
struct Member {
    deadline: MonoTime,
    extension: Extension,
    /// The epochs of the last request and the last response; `None` after a failover.
    epochs: Option<(i32, i32)>,
    assignment: BTreeMap<TopicId, Vec<i32>>,
    knows_assignment: bool,
}

/// A heartbeat that has been accepted and not answered.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Heartbeat {
    ticket: Ticket,
    group_id: String,
    member_id: String,
    member_epoch: i32,
    has_topics: bool,
}

impl ShareSessions {
    pub(super) fn restore(state: &State, now: MonoTime) -> ShareSessions {
        let mut sessions = ShareSessions { groups: BTreeMap::new(), next_expiry: now };
        sessions.start_missing_timers(state, now);
        sessions
    }

    /// A join that an earlier session gave up on may be applied after this session has started.
    fn start_missing_timers(&mut self, state: &State, now: MonoTime) {
        for (id, stored) in state.shares.groups_with_members() {
            let group = self.groups.entry(id.clone()).or_default();
            for (member_id, record) in &stored.members {
                if !group.members.contains_key(member_id) {
                    let deadline = now.plus_ms(record.session_timeout_ms.into());
                    group.members.insert(member_id.clone(), Member { deadline, ..Member::default() });
                    group.assigned_at = None;
                }
            }
        }
    }

    pub(super) fn extend_timers(&mut self, state: &State, outage: Outage) {
        for (id, group) in &mut self.groups {
            for (member_id, member) in &mut group.members {
                if let Some(record) = state.shares.group(id).and_then(|stored| stored.members.get(member_id)) {
                    outage.extend(&mut member.deadline, &mut member.extension, record.session_timeout_ms);
                }
            }
        }
    }

    pub(super) fn next_deadline(&self) -> Option<MonoTime> {
        (!self.groups.is_empty()).then_some(self.next_expiry)
    }

    pub(super) fn describe(&mut self, machine: &Machine, id: &str) -> DescribedShareGroup {
        let stored = match shares::find(machine.state(), id) {
            Ok(stored) => stored,
            Err(refused) => return DescribedShareGroup { error: Some(refused), ..Default::default() },
        };
        if let Some(group) = self.groups.get_mut(id) {
            group.assign(machine, id, stored);
        }
        let members = stored.members.iter().map(|(member_id, record)| {
            let member = self.groups.get(id).and_then(|group| group.members.get(member_id));
            DescribedShareMember {
                member: Some(record.clone()),
                member_epoch: member.and_then(|member| member.epochs).map_or(stored.epoch, |(_, epoch)| epoch),
                assignment: member.map(|member| member.partitions(machine.state())).unwrap_or_default(),
            }
        });
        let state = stored.state_name().to_owned();
        DescribedShareGroup { error: None, state, epoch: stored.epoch, members: members.collect() }
    }

    /// The members of a paused group that have not confirmed an assignment without the paused partitions.
    pub(super) fn holders(&mut self, machine: &Machine, id: &str) -> Vec<Who> {
        let Some(stored) = machine.state().shares.group(id) else { return Vec::new() };
        if let Some(group) = self.groups.get_mut(id) {
            group.assign(machine, id, stored);
        }
        let confirmed = |member_id: &String| {
            let group = self.groups.get(id)?;
            Some(group.members.get(member_id)?.epochs?.0 >= group.pause?.1)
        };
        let holders = stored.members.iter().filter(|(member_id, _)| confirmed(member_id) != Some(true));
        let who = |(member_id, record): (&String, &ShareMemberRecord)| Who {
            member_id: member_id.clone(),
            instance_id: None,
            client_id: record.client_id.clone(),
            client_host: record.client_host.clone(),
        };
        holders.map(who).collect()
    }

    /// Checks a heartbeat. Returns the change that must be stored before the response, if any.
    fn accept(
        &mut self,
        now: MonoTime,
        machine: &Machine,
        request: ShareHeartbeatRequest,
    ) -> Result<Option<ShareGroupUpdate>, KafkaError> {
        let ShareHeartbeatRequest { member, member_epoch, has_topics, member_count_max } = request;
        let mut record = member.unwrap_or_default();
        shares::check_id(machine.state(), &record.group_id)?;
        let update = ShareGroupUpdate { group_id: record.group_id.clone(), member_count_max, ..Default::default() };
        if member_epoch == JOIN_EPOCH {
            return Ok(Some(ShareGroupUpdate { member: Some(record), ..update }));
        }
        // GROUP_ID_NOT_FOUND is fatal to clients, and a running group may be missing from a restored backup.
        let stored = shares::find(machine.state(), &record.group_id)
            .map_err(|missing| if machine.state().recovery().is_some() { unknown_member() } else { missing })?;
        let known = stored.members.get(&record.member_id).ok_or_else(unknown_member)?;
        if member_epoch == LEAVE_EPOCH {
            return Ok(Some(ShareGroupUpdate { removed_member_ids: vec![record.member_id], ..update }));
        }
        let group = self.groups.get_mut(&record.group_id).ok_or_else(unknown_member)?;
        let member = group.members.get_mut(&record.member_id).ok_or_else(unknown_member)?;
        // The last request's epoch is still valid, because its response may have been lost.
        let (oldest, newest) = member.epochs.unwrap_or((1, stored.epoch));
        if member_epoch != newest && !(oldest..newest).contains(&member_epoch) {
            let message = format!("the member's epoch is {newest}, not {member_epoch}; join the group again");
            return Err(error(ErrorCode::FencedMemberEpoch, message));
        }
        member.deadline = now.plus_ms(record.session_timeout_ms.into());
        if !has_topics {
            record.topics.clone_from(&known.topics);
        }
        record.rack = record.rack.or_else(|| known.rack.clone());
        group.assign(machine, &record.group_id, stored);
        let is_changed = record != *known || record.topics.iter().any(|name| group.incomplete_topics.contains(name));
        Ok(is_changed.then_some(ShareGroupUpdate { member: Some(record), ..update }))
    }

    /// Responds once the heartbeat's change, if it has one, has come to `outcome`.
    pub(super) fn respond(
        &mut self,
        now: MonoTime,
        machine: &Machine,
        heartbeat: Heartbeat,
        outcome: Outcome,
    ) -> Effect {
        let ticket = heartbeat.ticket;
        let response = match outcome {
            Outcome::Refused(refused) => Err(refused),
            _ => self.response(now, machine, heartbeat).ok_or_else(unknown_member),
        };
        let refusal = |error| ShareHeartbeatResponse { error: Some(error), ..Default::default() };
        Effect::Reply(ticket, Reply::ShareHeartbeat(response.unwrap_or_else(refusal)))
    }

    fn response(&mut self, now: MonoTime, machine: &Machine, heartbeat: Heartbeat) -> Option<ShareHeartbeatResponse> {
        let Heartbeat { group_id, member_id, member_epoch, has_topics, .. } = heartbeat;
        if member_epoch == LEAVE_EPOCH {
            return Some(ShareHeartbeatResponse { member_epoch, ..Default::default() });
        }
        let stored = machine.state().shares.group(&group_id)?;
        let record = stored.members.get(&member_id)?;
        let group = self.groups.entry(group_id.clone()).or_default();
        if member_epoch == JOIN_EPOCH || !group.members.contains_key(&member_id) {
            group.members.entry(member_id.clone()).or_default();
            group.assigned_at = None;
        }
        group.assign(machine, &group_id, stored);
        let member = group.members.get_mut(&member_id)?;
        let missed_response = member.epochs.is_none_or(|(_, sent)| sent != member_epoch);
        let has_assignment = has_topics || missed_response || !member.knows_assignment;
        member.deadline = now.plus_ms(record.session_timeout_ms.into());
        member.epochs = Some((if member_epoch == JOIN_EPOCH { stored.epoch } else { member_epoch }, stored.epoch));
        member.knows_assignment = true;
        let assignment = if has_assignment { member.partitions(machine.state()) } else { Vec::new() };
        Some(ShareHeartbeatResponse { error: None, member_epoch: stored.epoch, has_assignment, assignment })
    }
}

impl Group {
    /// Brings the assignments up to date with the stored members, partitions and pause.
    fn assign(&mut self, machine: &Machine, id: &str, stored: &ShareGroup) {
        let basis = (stored.epoch, machine.feed_index());
        if self.assigned_at.replace(basis) == Some(basis) {
            return;
        }
        let pauses = &machine.state().pauses;
        let known = |version| self.pause.filter(|(known, _)| *known == version).unwrap_or((version, stored.epoch));
        self.pause = pauses.version(id).map(known);
        self.members.retain(|id, _| stored.members.contains_key(id));
        let mut subscribers: BTreeMap<&String, Vec<usize>> = BTreeMap::new();
        for (index, id) in self.members.keys().enumerate() {
            stored.members[id].topics.iter().for_each(|name| subscribers.entry(name).or_default().push(index));
        }
        let members: Vec<&mut Member> = self.members.values_mut().collect();
        let mut targets = vec![BTreeMap::new(); members.len()];
        let sharing_min = if is_ordered(machine.state(), stored) { ORDERED_SHARING_MIN } else { 1 };
        self.incomplete_topics.clear();
        for (name, indexes) in subscribers {
            let Some(topic) = machine.state().topic(name) else { continue };
            let partition_count = stored.partitions_of(topic.id).count();
            if machine.state().partition(topic.id, partition_count as i32).is_some() {
                self.incomplete_topics.insert(name.clone());
            }
            let current = |index: &usize| members[*index].assignment.get(&topic.id).cloned().unwrap_or_default();
            let mut lists: Vec<Vec<i32>> = indexes.iter().map(current).collect();
            assignor::assign(partition_count, sharing_min, &mut lists);
            for list in &mut lists {
                list.retain(|index| !pauses.covers(id, name, *index));
            }
            for (index, partitions) in indexes.into_iter().zip(lists).filter(|(_, list)| !list.is_empty()) {
                targets[index].insert(topic.id, partitions);
            }
        }
        for (member, target) in members.into_iter().zip(targets) {
            member.knows_assignment &= member.assignment == target;
            member.assignment = target;
        }
    }
}

impl Member {
    fn partitions(&self, state: &State) -> Vec<TopicPartitions> {
        let topics = self.assignment.iter().map(|(id, partitions)| TopicPartitions {
            topic: state.topic_name(*id).unwrap_or_default().to_owned(),
            topic_id: id_bytes(*id),
            partitions: partitions.clone(),
        });
        topics.collect()
    }
}

impl Session {
    pub(super) fn share_heartbeat(
        &mut self,
        now: MonoTime,
        machine: &Machine,
        ticket: Ticket,
        request: ShareHeartbeatRequest,
        out: &mut Vec<Effect>,
    ) {
        let ids = request.member.as_ref().map(|member| (member.group_id.clone(), member.member_id.clone()));
        let (group_id, member_id) = ids.unwrap_or_default();
        let ShareHeartbeatRequest { member_epoch, has_topics, .. } = request;
        // A classic group is not stored before its first generation.
        let accepted = if self.groups.get(&group_id).is_some() && !machine.state().has_share_group(&group_id) {
            Err(shares::other_kind(&group_id))
        } else {
            self.shares.accept(now, machine, request)
        };
        let heartbeat = Heartbeat { ticket, group_id, member_id, member_epoch, has_topics };
        match accepted {
            Ok(Some(update)) => self.propose(Purpose::ShareHeartbeat(heartbeat), command(update), out),
            Ok(None) => out.push(self.shares.respond(now, machine, heartbeat, Outcome::Done)),
            Err(refused) => out.push(self.shares.respond(now, machine, heartbeat, Outcome::Refused(refused))),
        }
    }

    pub(super) fn expire_share_members(&mut self, now: MonoTime, state: &State, out: &mut Vec<Effect>) {
        if now < self.shares.next_expiry {
            return;
        }
        self.shares.next_expiry = now.plus_ms(EXPIRY_INTERVAL_MS);
        self.shares.start_missing_timers(state, now);
        let mut updates = Vec::new();
        self.shares.groups.retain(|id, group| {
            let Some(stored) = state.shares.group(id) else { return false };
            // A member stays here until its removal is stored, so a removal that races with a join is repeated.
            group.members.retain(|member_id, _| stored.members.contains_key(member_id));
            let expired = group.members.iter().filter(|(_, member)| member.deadline <= now);
            let removed_member_ids: Vec<String> = expired.map(|(member_id, _)| member_id.clone()).collect();
            if !removed_member_ids.is_empty() {
                updates.push(ShareGroupUpdate { group_id: id.clone(), removed_member_ids, ..Default::default() });
            }
            !group.members.is_empty()
        });
        for update in updates {
            self.propose(Purpose::Unwatched, command(update), out);
        }
    }
}

fn is_ordered(state: &State, group: &ShareGroup) -> bool {
    let config = group.members.values().next().and_then(|member| state.config(Resource::Group, &member.group_id));
    config.and_then(|config| config.get("share.ordering")).is_some_and(|value| value == "key")
}

fn command(update: ShareGroupUpdate) -> Kind {
    Kind::Share(ShareCommand { action: Some(Action::Update(update)) })
}

fn unknown_member() -> KafkaError {
    error(ErrorCode::UnknownMemberId, "the share group has no such member; join it again")
}

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
const EXPIRY_INTERVAL_MS: u64 = 500;
/// With one worker for a partition, a slow record would hold up all its other keys.
const ORDERED_SHARING_MIN: usize = 4;
