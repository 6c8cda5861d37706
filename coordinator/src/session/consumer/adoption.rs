//! When the coordinator assigns the partitions of a classic group: for `classic.assignment=coordinator`, and during a pause.
//!
//! The group then becomes a consumer group with only classic members. `Group::to_classic` ends that. Brokers resolve the key, and
//! send it with each JoinGroup and Heartbeat.

use thalweg_model::{ErrorCode, MonoTime};
use thalweg_proto::v1::{ConsumerSettings, DescribedPause, GroupProtocol, JoinRequest, KafkaError};

use super::group::{Cx, Group};
use crate::registry::state::State;
use crate::registry::{Machine, error, pauses};
use crate::session::events::Effect;
use crate::session::group::MEMBER_ID_REQUIRED_SINCE;
use crate::session::journal::{Note, Who};
use crate::session::working_copies::WorkingCopy;
use crate::session::{Session, subscription};

impl Session {
    /// Why the coordinator cannot assign the group's partitions, and so cannot pause it.
    pub(in crate::session) fn obstacle(&self, state: &State, id: &str) -> Option<String> {
        if let Some(group) = self.consumers.copies.get(id) {
            return group.members.values().find_map(|member| assignor_obstacle(member.classic_assignor()?));
        }
        let Some(classic) = self.groups.get(id).filter(|classic| classic.has_members()) else {
            return pauses::obstacle(state, id);
        };
        let unreadable = |(first, assignment): (&GroupProtocol, &[u8])| {
            subscription::parse(&first.metadata).is_none()
                || (!assignment.is_empty() && subscription::partitions(assignment).is_none())
        };
        (pauses::protocol_obstacle(classic.protocol_type()?))
            .or_else(|| classic.preferred_protocols().find_map(|(first, _)| assignor_obstacle(&first.name)))
            .or_else(|| classic.preferred_protocols().any(unreadable).then(|| UNREADABLE.to_owned()))
    }

    /// Lets a live group follow a change of its pause or its settings, without waiting for a member's request.
    pub(in crate::session) fn reassign(
        &mut self,
        now: MonoTime,
        machine: &Machine,
        id: &str,
        settings: Option<ConsumerSettings>,
        out: &mut Vec<Effect>,
    ) {
        self.refresh_consumers(now, machine.state(), id);
        if self.consumers.copies.open(id).is_none()
            && self.groups.get(id).is_some_and(|classic| classic.has_members())
            && let Some(group) = self.adopted(now, machine, id, settings)
        {
            self.install(id, group, out);
        }
    }

    /// The consumer group that a JoinGroup for a classic, empty or new group should enter, if any.
    ///
    /// # Errors
    /// The group is paused, and a change of its classic form is being stored.
    pub(super) fn adopted_for(
        &self,
        now: MonoTime,
        machine: &Machine,
        request: &JoinRequest,
    ) -> Result<Option<Group>, KafkaError> {
        let (id, state) = (&request.group_id, machine.state());
        if !wants_coordinator(state, id, request.settings) || joiner_obstacle(request).is_some() {
            return Ok(None);
        }
        let classic = self.groups.get(id);
        if classic.is_some_and(|classic| classic.is_storing()) && state.pauses.get(id).is_some() {
            return Err(error(ErrorCode::RebalanceInProgress, format!("group '{id:.255}' is changing its form")));
        }
        // A consumer group without members is not kept, so the classic group issues the first member's id.
        let asks_for_id = request.member_id.is_empty()
            && request.instance_id.is_none()
            && request.api_version >= MEMBER_ID_REQUIRED_SINCE;
        Ok(if asks_for_id { None } else { self.adopted(now, machine, id, request.settings) })
    }

    fn adopted(&self, now: MonoTime, machine: &Machine, id: &str, settings: Option<ConsumerSettings>) -> Option<Group> {
        let state = machine.state();
        if !wants_coordinator(state, id, settings) || state.streams.get(id).is_some() {
            return None;
        }
        let classic = self.groups.get(id);
        // An empty group takes the type of its next member.
        if classic.is_some_and(|classic| classic.has_members()) && self.obstacle(state, id).is_some() {
            return None;
        }
        let mut group = Group::restore(state, id, now);
        (group.header.settings, group.header.is_classic) = (Some(settings?), true);
        if let Some(classic) = classic {
            group.adopt(&Cx::new(now, machine, &self.consumers.loads), classic.settled_members()?)?;
            group.disconnects = classic.disconnects.converted(|id| group.members.contains_key(id));
            group.pending = classic.pending_ids().clone();
        }
        if classic.is_some_and(|classic| classic.has_members()) {
            group.raise_epoch(Note::Changed("the coordinator took over the assignment", Who::default()));
        }
        Some(group)
    }

    /// Replaces the classic group. Members that had no generation in it start again.
    pub(super) fn install(&mut self, id: &str, group: Group, out: &mut Vec<Effect>) {
        self.groups.dissolve(id, out);
        self.consumers.copies.insert(id, group);
        // The end of the step then stores it.
        self.consumers.copies.open(id);
    }

    /// Fills in who assigns the group's partitions. `wants_coordinator`, `obstacle` and `pause` must be set.
    pub(in crate::session) fn describe_form(&self, state: &State, described: &mut DescribedPause) {
        let id = &described.group_id;
        let is_wanted = described.wants_coordinator || described.pause.is_some();
        let form = if let Some(group) = self.consumers.copies.get(id).filter(|group| !group.members.is_empty()) {
            described.assignor = group.elected_assignor().into();
            (group.classic_count == group.members.len(), true)
        } else if self.groups.get(id).is_some_and(|classic| classic.has_members()) {
            (true, false)
        } else if state.has_share_group(id)
            || state.streams.get(id).is_some()
            || state.consumers.get(id).is_some_and(|stored| !stored.header.is_classic)
        {
            (false, true)
        } else {
            (true, is_wanted && described.obstacle.is_empty())
        };
        (described.is_classic, described.is_assigned_by_coordinator) = form;
    }
}

/// Refuses a member of a paused group that would need the classic form.
pub(in crate::session) fn check_joiner(state: &State, request: &JoinRequest) -> Result<(), KafkaError> {
    let Some(obstacle) = state.pauses.get(&request.group_id).and_then(|_| joiner_obstacle(request)) else {
        return Ok(());
    };
    let message =
        format!("group '{:.255}' is paused and cannot take this member, because {obstacle}", request.group_id);
    Err(error(ErrorCode::InconsistentGroupProtocol, message))
}

fn wants_coordinator(state: &State, id: &str, settings: Option<ConsumerSettings>) -> bool {
    settings.is_some_and(|settings| settings.assigns_classic) || state.pauses.get(id).is_some()
}

fn joiner_obstacle(request: &JoinRequest) -> Option<String> {
    pauses::protocol_obstacle(&request.protocol_type).or_else(|| {
        let Some(first) = request.protocols.first() else { return Some(UNREADABLE.to_owned()) };
        assignor_obstacle(&first.name)
            .or_else(|| subscription::parse(&first.metadata).is_none().then(|| UNREADABLE.to_owned()))
    })
}

/// `name` is the assignor that a member prefers.
fn assignor_obstacle(name: &str) -> Option<String> {
    match name {
        _ if is_known(name) => None,
        "stream" => Some("its members run Kafka Streams, which assigns tasks itself".to_owned()),
        _ => Some(format!("a member prefers the assignor '{name:.255}', which the coordinator does not know")),
    }
}

/// Whether members of this assignor need nothing but a list of partitions.
pub(super) fn is_known(assignor: &str) -> bool {
    // The last is the name in KafkaJS.
    matches!(assignor, "range" | "roundrobin" | "sticky" | "cooperative-sticky" | "RoundRobinAssigner")
}

const UNREADABLE: &str = "a member's subscription or assignment is not in the format of consumers";
