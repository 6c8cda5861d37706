//! One streams group: its members, its timers, and the changes that are not stored yet.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prost::Message;
use thalweg_model::invariant::InvariantId;
use thalweg_model::{ErrorCode, MonoTime, check, mutant};
use thalweg_proto::v1::{
    ChangeStreamsGroup, KafkaError, StreamsCreationFailure, StreamsHeader, StreamsMemberChange, StreamsProfile,
    StreamsSettings, StreamsTopology,
};

use super::layout::Layout;
use super::member::{Member, Replica, Role, Taken};
use crate::registry::state::State;
use crate::registry::{Machine, error};
use crate::session::journal::{Departure, MEMBERS_MAX, Note};
use crate::session::outages::Outage;
use crate::session::reconciliation::{Claims, EPOCH_AWAY};
use crate::session::working_copies::WorkingCopy;

/// The leader's working copy, which may be ahead of the registries.
///
/// A change of members, topics or settings raises `epoch` (Assigning). The assignor then sets each member's target (Reconciling).
/// Heartbeats move each member to its target (Stable). While topics are missing or do not fit, all targets are empty (NotReady).
#[derive(Default)]
pub(super) struct Group {
    pub id: String,
    pub header: StreamsHeader,
    pub epoch: i32,
    /// Invariant: changes only while there are no members.
    pub topology: Arc<StreamsTopology>,
    pub layout: Layout,
    /// The feed index at which `layout` was last compared with the topics.
    pub checked_feed_index: Option<u64>,
    /// The last that a broker reported, while its topic is missing. It is not stored, because every heartbeat tries again.
    pub creation_failure: Option<StreamsCreationFailure>,
    pub members: BTreeMap<String, Box<Member>>,
    /// Member ids by instance id.
    pub instances: BTreeMap<String, String>,
    pub taken: Taken,
    /// The targets of members that left since the last assignment.
    pub departed: BTreeMap<String, BTreeSet<Replica>>,
    pub assigned_at: Option<MonoTime>,
    /// The first assignment waits until then for more members.
    pub initial_deadline: Option<MonoTime>,
    /// Each list of endpoints that is sent moves this time ahead, in proportion to its size.
    pub endpoints_paced_until: MonoTime,
    pub notes: Vec<Note>,
    pub is_rebalancing: bool,
    pub is_dirty: bool,
    pub has_new_topology: bool,
    unreconciled: BTreeSet<String>,
    changed_members: BTreeSet<String>,
    /// As of the last proposed change.
    stored_epoch: i32,
    profile_bytes: usize,
    /// When the members' deadlines are checked next.
    next_expiry: Option<MonoTime>,
}

impl WorkingCopy for Group {
    fn restore(state: &State, id: &str, now: MonoTime) -> Group {
        let stored_epoch = state.last_generation(id);
        // A member epoch of 0 means "joining".
        let epoch = stored_epoch.max(1);
        let header = StreamsHeader { assignment_epoch: epoch, ..Default::default() };
        let mut group = Group { id: id.to_owned(), header, epoch, stored_epoch, ..Group::default() };
        let Some(stored) = state.streams.get(id) else { return group };
        group.header = stored.header.clone();
        group.topology = Arc::clone(&stored.topology);
        group.layout = Layout::of(state, &group.topology);
        for (id, member) in &stored.members {
            let member = Member::restore(&group.topology, member);
            let revoking = member.ownership.revoking.keys().filter(|_| !mutant!("streams-restore-revoking"));
            for replica in member.ownership.assigned.keys().chain(revoking) {
                group.taken.for_process(&member.profile.process_id).claim(*replica);
            }
            group.attach(id, Box::new(member));
            group.renew(now, id);
        }
        group.changed_members.clear();
        group.is_dirty = false;
        group
    }

    fn has_stored_members(state: &State, id: &str) -> bool {
        state.streams.has_members(id)
    }

    fn has_stored_version(&self, state: &State) -> bool {
        self.header.version == state.streams.version(&self.id)
    }

    fn is_dirty(&self) -> bool {
        self.is_dirty
    }

    fn is_finished(&self) -> bool {
        self.members.is_empty() && !self.is_dirty
    }

    fn next_deadline(&self) -> Option<MonoTime> {
        self.next_expiry.into_iter().chain(self.next_assignment()).min()
    }
}

impl Group {
    pub(super) fn settings(&self) -> &StreamsSettings {
        self.header.settings.as_ref().unwrap_or(&NO_SETTINGS)
    }

    pub(super) fn is_assigning(&self) -> bool {
        self.epoch > self.header.assignment_epoch
    }

    pub(super) fn state_name(&self) -> &'static str {
        if self.members.is_empty() {
            "Empty"
        } else if self.layout.problem.is_some() {
            "NotReady"
        } else if self.is_assigning() {
            "Assigning"
        } else if self.unreconciled.is_empty() {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    /// Whether a profile of `bytes` fits in place of the member `old_id`, which need not exist.
    ///
    /// # Errors
    /// GROUP_MAX_SIZE_REACHED.
    pub(super) fn check_room(&self, old_id: &str, bytes: usize, member_count_max: u32) -> Result<(), KafkaError> {
        let (id, old) = (&self.id, self.members.get(old_id));
        let bytes = self.profile_bytes - old.map_or(0, |old| profile_bytes(old_id, &old.profile)) + bytes;
        let message = if old.is_none() && self.members.len() >= member_count_max as usize {
            format!("group '{id}' is full with {member_count_max} members (group.streams.max.size)")
        } else if bytes > PROFILE_BYTES_MAX {
            format!("the members of group '{id}' would take {bytes} bytes, and the limit is {PROFILE_BYTES_MAX}")
        } else {
            return Ok(());
        };
        Err(error(ErrorCode::GroupMaxSizeReached, message))
    }

    pub(super) fn remove(&mut self, id: &str, why: Departure) {
        let Some(mut member) = self.detach(id) else { return };
        member.release_all(&mut self.taken);
        self.raise_epoch(Note::Left(member.who(id), why));
        self.notes.extend(self.members.is_empty().then_some(Note::Emptied));
        self.departed.insert(id.to_owned(), member.ownership.target);
        self.end_shutdown_if_done();
    }

    /// The request must not stop the members of the next start.
    pub(super) fn end_shutdown_if_done(&mut self) {
        if self.header.shutdown_member_id.is_some()
            && self.members.values().all(|one| one.ownership.epoch == EPOCH_AWAY)
        {
            self.header.shutdown_member_id = None;
        }
    }

    pub(super) fn attach(&mut self, id: &str, member: Box<Member>) {
        self.instances.extend(member.profile.instance_id.clone().map(|instance| (instance, id.to_owned())));
        self.profile_bytes += profile_bytes(id, &member.profile);
        self.members.insert(id.to_owned(), member);
        self.mark_changed(id);
    }

    pub(super) fn detach(&mut self, id: &str) -> Option<Box<Member>> {
        let member = self.members.remove(id)?;
        if let Some(instance) = &member.profile.instance_id {
            self.instances.remove(instance);
        }
        if member.profile.endpoint.is_some() {
            self.raise_endpoint_epoch();
        }
        self.profile_bytes -= profile_bytes(id, &member.profile);
        self.mark_changed(id);
        Some(member)
    }

    pub(super) fn mark_changed(&mut self, id: &str) {
        self.is_dirty = true;
        self.changed_members.insert(id.to_owned());
        if self.members.get(id).is_some_and(|member| !member.ownership.is_reconciled()) {
            self.unreconciled.insert(id.to_owned());
        } else {
            self.unreconciled.remove(id);
        }
    }

    pub(super) fn raise_epoch(&mut self, cause: Note) {
        self.epoch = self.epoch.saturating_add(1);
        self.is_dirty = true;
        self.notes.extend([cause, Note::Opened]);
    }

    /// Members compare this epoch only for equality.
    pub(super) fn raise_endpoint_epoch(&mut self) {
        self.header.endpoint_epoch = self.header.endpoint_epoch.checked_add(1).unwrap_or(1);
        self.is_dirty = true;
    }

    /// Restarts the member's session, and starts its rebalance timeout if it has tasks to give up.
    pub(super) fn renew(&mut self, now: MonoTime, id: &str) {
        let default_ms = self.settings().session_timeout_ms;
        let Some(member) = self.members.get_mut(id) else { return };
        member.session_deadline = now.plus_ms(member.session_timeout_ms(default_ms).into());
        if !member.ownership.revoking.is_empty() {
            member.ownership.rebalance_deadline.get_or_insert(now.plus_ms(member.profile.rebalance_timeout_ms.into()));
        }
        self.next_expiry = self.next_expiry.into_iter().chain([member.deadline()]).min();
    }

    pub(super) fn extend_timers(&mut self, outage: Outage) {
        let default_ms = self.settings().session_timeout_ms;
        for member in self.members.values_mut() {
            let timeout_ms = member.session_timeout_ms(default_ms);
            outage.extend(&mut member.session_deadline, &mut member.session_extension, timeout_ms);
            if let Some(deadline) = &mut member.ownership.rebalance_deadline {
                outage.extend(deadline, &mut member.rebalance_extension, timeout_ms);
            }
        }
    }

    /// Runs the timers that are due. Afterwards [`Group::next_deadline`] is in the future.
    pub(super) fn tick(&mut self, now: MonoTime, machine: &Machine) {
        if self.next_expiry.is_some_and(|due| due <= now) {
            self.expire_members(now);
        }
        self.assign_if_due(now, machine);
        if self.is_rebalancing && !self.is_assigning() && self.unreconciled.is_empty() {
            self.is_rebalancing = false;
            let count = |member: &Member| {
                member.ownership.target.iter().filter(|(role, _)| *role == Role::Active).count() as u32
            };
            let members = self.members.iter().take(MEMBERS_MAX).map(|(id, member)| (member.who(id), count(member)));
            self.notes.push(Note::Reconciled(members.collect()));
        }
    }

    fn expire_members(&mut self, now: MonoTime) {
        let late = self.members.iter().filter(|(_, member)| member.deadline() <= now);
        let late: Vec<_> = late.map(|(id, member)| (id.clone(), member.session_deadline <= now)).collect();
        for (id, is_silent) in late {
            self.remove(&id, if is_silent { Departure::SessionExpired } else { Departure::RebalanceTimedOut });
        }
        let earliest = self.members.values().map(|member| member.deadline()).min();
        self.next_expiry = earliest.map(|due| due.max(now.plus_ms(EXPIRY_INTERVAL_MS_MIN)));
    }

    /// The command that stores everything changed since the last one.
    pub(super) fn take_change(&mut self) -> ChangeStreamsGroup {
        check!(InvariantId::Group1, self.epoch >= self.stored_epoch);
        self.is_dirty = false;
        self.header.version += 1;
        let members = std::mem::take(&mut self.changed_members).into_iter().map(|member_id| {
            let member = self.members.get(&member_id).map(|member| Box::new(member.to_record(&self.topology)));
            StreamsMemberChange { member_id, member }
        });
        ChangeStreamsGroup {
            members: members.collect(),
            group_id: self.id.clone(),
            header: Some(self.header.clone()),
            previous_epoch: std::mem::replace(&mut self.stored_epoch, self.epoch),
            epoch: self.epoch,
            topology: std::mem::take(&mut self.has_new_topology).then(|| StreamsTopology::clone(&self.topology)),
        }
    }
}

pub(super) fn profile_bytes(id: &str, profile: &StreamsProfile) -> usize {
    id.len() + profile.encoded_len()
}

static NO_SETTINGS: StreamsSettings = StreamsSettings {
    session_timeout_ms: 0,
    assignment_interval_ms: 0,
    initial_delay_ms: 0,
    member_count_max: 0,
    standby_count: 0,
    rack_tags: Vec::new(),
};
/// Of all members' ids, names and tags, so that the whole group fits into one Raft entry.
const PROFILE_BYTES_MAX: usize = 16 << 20;
/// Each check visits every member.
const EXPIRY_INTERVAL_MS_MIN: u64 = 50;
