//! StreamsGroupHeartbeat: joining, reconciling and leaving.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, MonoTime};
use thalweg_proto::v1::streams_status::Code;
use thalweg_proto::v1::{
    KafkaError, StreamsHeartbeat, StreamsHeartbeatResult, StreamsProfile, StreamsSettings, StreamsStatus,
    StreamsTaskOffsets, StreamsTasks, StreamsTopology,
};

use super::group::{Group, profile_bytes};
use super::layout::{self, status};
use super::member::{Member, Replica, Task, position, replicas, to_tasks};
use crate::registry::consumers::unknown_member;
use crate::registry::{Machine, error};
use crate::session::journal::{Departure, Note, Who};
use crate::session::reconciliation::{EPOCH_AWAY, Report};

impl Group {
    /// # Errors
    /// The member is unknown, fenced or does not fit. The group is unchanged then.
    pub(super) fn heartbeat(
        &mut self,
        now: MonoTime,
        machine: &Machine,
        mut request: StreamsHeartbeat,
    ) -> Result<StreamsHeartbeatResult, KafkaError> {
        let id = &std::mem::take(&mut request.member_id);
        let (epoch, settings) = (request.member_epoch, request.settings.take().unwrap_or_default());
        if epoch != 0 {
            self.member(id, request.instance_id.as_deref())?;
        }
        if epoch < 0 {
            self.note_shutdown(id, &request);
            self.leave(now, id, epoch);
            return Ok(StreamsHeartbeatResult { member_epoch: epoch, ..Default::default() });
        }
        let reported = request.owned.as_ref().map(|owned| self.reported(owned)).transpose()?;
        if epoch == 0 {
            self.join(now, id, &mut request, &settings)?;
        } else {
            self.check_epoch(id, &request, reported.as_ref())?;
            self.update(id, &request, &settings)?;
        }
        self.note_shutdown(id, &request);
        let is_first = self.take_settings(id, settings);
        self.notice_topics(machine);
        self.take_offsets(id, &request);
        self.assign_if_due(now, machine);

        let member = self.members.get_mut(id).ok_or_else(|| unknown_member(&self.id, id))?;
        let has_missed_response = member.ownership.epoch != epoch;
        let report = Report { epoch, owned: reported.as_ref() };
        let mut claims = self.taken.for_process(&member.profile.process_id);
        let step = member.ownership.heartbeat(self.header.assignment_epoch, report, &mut claims);
        // After an error, a client reports its tasks, and it may have missed an assignment.
        let is_behind = reported.is_some_and(|reported| !reported.iter().eq(member.ownership.assigned.keys()));
        let needs_assignment = epoch == 0 || is_first || has_missed_response || is_behind || step.has_new_assignment;
        let assignment = needs_assignment.then(|| to_tasks(&self.topology, member.ownership.assigned.keys()));
        let (member_epoch, has_endpoint) = (member.ownership.epoch, member.profile.endpoint.is_some());
        let awaits_tasks = member.ownership.is_waiting();
        if epoch == 0 || step.has_released || step.has_new_assignment {
            self.mark_changed(id);
        }
        if has_endpoint && (epoch == 0 || step.has_new_assignment) {
            self.raise_endpoint_epoch();
        }
        self.renew(now, id);
        let endpoint_epoch = self.header.endpoint_epoch;
        // A joining client's epoch may be that of a deleted group.
        let needs_endpoints = request.endpoint_epoch != endpoint_epoch || (epoch == 0 && endpoint_epoch != 0);
        let endpoints = if needs_endpoints { self.paced_endpoints(now) } else { None };
        Ok(StreamsHeartbeatResult {
            error: None,
            member_epoch,
            assignment,
            statuses: self.statuses(id),
            missing_topics: self.layout.missing.clone(),
            // No group has the epoch -1, so the member asks again.
            endpoint_epoch: if needs_endpoints && endpoints.is_none() { -1 } else { endpoint_epoch },
            endpoints,
            is_waiting: self.layout.problem.is_none() && (awaits_tasks || self.is_assigning()),
        })
    }

    /// # Errors
    /// UNKNOWN_MEMBER_ID, or FENCED_INSTANCE_ID if another member has the instance id.
    pub(super) fn member(&self, id: &str, instance: Option<&str>) -> Result<&Member, KafkaError> {
        let unknown = || unknown_member(&self.id, id);
        if let Some(instance) = instance
            && self.instances.get(instance).ok_or_else(unknown)? != id
        {
            let message = format!("instance '{instance}' of group '{}' belongs to another member", self.id);
            return Err(error(ErrorCode::FencedInstanceId, message));
        }
        self.members.get(id).map(Box::as_ref).ok_or_else(unknown)
    }

    fn reported(&self, owned: &StreamsTasks) -> Result<BTreeSet<Replica>, KafkaError> {
        let mut ids = owned.active.iter().chain(&owned.standby).map(|set| &set.subtopology);
        if let Some(id) = ids.find(|id| position(&self.topology, id).is_none()) {
            return Err(error(ErrorCode::InvalidRequest, format!("the topology has no subtopology '{id:.100}'")));
        }
        Ok(replicas(&self.topology, owned).into_iter().map(|(replica, _)| replica).collect())
    }

    fn check_epoch(
        &self,
        id: &str,
        request: &StreamsHeartbeat,
        reported: Option<&BTreeSet<Replica>>,
    ) -> Result<(), KafkaError> {
        let (member, epoch) = (self.member(id, None)?, request.member_epoch);
        let upper_bound = member.settings.is_none().then_some(self.header.assignment_epoch);
        let cause = if !member.ownership.accepts(epoch, upper_bound, reported) {
            format!("the member's epoch is {}, not {epoch}", member.ownership.epoch)
        } else if request.process_id.as_ref().is_some_and(|process| *process != member.profile.process_id) {
            "the member has another process id".to_owned()
        } else {
            return Ok(());
        };
        Err(error(ErrorCode::FencedMemberEpoch, format!("{cause}; give up all tasks and join again")))
    }

    /// A member with the same id, or an absent one with the same instance id, passes its target on.
    fn join(
        &mut self,
        now: MonoTime,
        id: &str,
        request: &mut StreamsHeartbeat,
        settings: &StreamsSettings,
    ) -> Result<(), KafkaError> {
        let topology = request.topology.take().unwrap_or_default();
        self.check_topology(&topology)?;
        let holder = request.instance_id.as_ref().and_then(|instance| self.instances.get(instance));
        let old_id = holder.map_or(id, String::as_str).to_owned();
        if old_id != id && self.members.get(&old_id).is_some_and(|holder| holder.ownership.epoch != EPOCH_AWAY) {
            let message = format!(
                "another member of group '{}' has this instance id; close it, or wait for its session to expire",
                self.id
            );
            return Err(error(ErrorCode::UnreleasedInstanceId, message));
        }
        let profile = merged(&StreamsProfile { topology_epoch: topology.epoch, ..Default::default() }, request);
        self.check_room(&old_id, profile_bytes(id, &profile), settings.member_count_max)?;

        if self.members.is_empty() {
            self.has_new_topology |= self.header.version == 0 || *self.topology != topology;
            (self.topology, self.checked_feed_index) = (Arc::new(topology), None);
            // Their targets name positions in the former topology.
            self.departed.clear();
            self.assigned_at = None;
            self.initial_deadline = Some(now.plus_ms(settings.initial_delay_ms.into()));
            // Members of the former assignment epoch may still send commits.
            self.header.assignment_epoch = self.epoch;
        }
        if old_id != id {
            self.remove(id, Departure::Left("it joined again with another instance id".to_owned()));
        }
        // A removed member that returns needs a new assignment epoch now. With its old one, its late commits would be accepted.
        if self.departed.contains_key(id) {
            self.assigned_at = None;
        }
        let old = self.detach(&old_id);
        let cause = old.as_ref().map_or(Some("joined"), |old| placement_change(&old.profile, &profile));
        let mut member = old.unwrap_or_default();
        member.release_all(&mut self.taken);
        (member.profile, member.ownership.epoch) = (profile, 0);
        if let Some(cause) = cause {
            self.raise_epoch(Note::Changed(cause, member.who(id)));
        }
        self.attach(id, member);
        Ok(())
    }

    /// The first member brings the topology. Later ones need the same, or an earlier epoch, with which they get no tasks.
    fn check_topology(&self, topology: &StreamsTopology) -> Result<(), KafkaError> {
        if self.members.is_empty() {
            return layout::check(topology);
        }
        if *topology == *self.topology || topology.epoch < self.topology.epoch {
            return Ok(());
        }
        let message = format!(
            "the members of group '{}' run another topology; stop them all, and start this one when the group is empty",
            self.id
        );
        Err(error(ErrorCode::InvalidRequest, message))
    }

    /// Takes over the fields that the request sets.
    fn update(&mut self, id: &str, request: &StreamsHeartbeat, settings: &StreamsSettings) -> Result<(), KafkaError> {
        let old = &self.member(id, None)?.profile;
        let profile = merged(old, request);
        if profile == *old {
            return Ok(());
        }
        self.check_room(id, profile_bytes(id, &profile), settings.member_count_max)?;
        let cause = placement_change(old, &profile);
        let Some(mut member) = self.detach(id) else { return Ok(()) };
        if profile.endpoint != member.profile.endpoint {
            self.raise_endpoint_epoch();
        }
        member.profile = profile;
        if let Some(cause) = cause {
            self.raise_epoch(Note::Changed(cause, member.who(id)));
        }
        self.attach(id, member);
        Ok(())
    }

    /// Returns whether this is the member's first heartbeat to this leader.
    fn take_settings(&mut self, id: &str, settings: StreamsSettings) -> bool {
        // Only a change counts, so that brokers with different files do not overwrite each other at every heartbeat.
        let member = self.members.get_mut(id).filter(|member| member.settings.as_ref() != Some(&settings));
        let Some(member) = member else { return false };
        let is_first = member.settings.replace(settings.clone()).is_none();
        let old = self.settings();
        if (old.standby_count, &old.rack_tags) != (settings.standby_count, &settings.rack_tags) && !self.is_assigning()
        {
            self.raise_epoch(Note::Changed("the standby settings changed", Who::default()));
        }
        self.is_dirty |= *self.settings() != settings;
        self.header.settings = Some(settings);
        is_first
    }

    /// Keeps those of existing tasks, which bounds their memory.
    fn take_offsets(&mut self, id: &str, request: &StreamsHeartbeat) {
        let Some(member) = self.members.get_mut(id) else { return };
        let read = |offsets: &StreamsTaskOffsets| -> BTreeMap<Task, i64> {
            let known = offsets.tasks.iter().filter_map(|one| {
                let subtopology = position(&self.topology, &one.subtopology)?;
                let exists = (0..*self.layout.task_counts.get(subtopology)?).contains(&one.partition);
                exists.then_some(((subtopology, one.partition), one.offset))
            });
            known.collect_tree()
        };
        if let Some(offsets) = &request.offsets {
            member.offsets = read(offsets);
        }
        if let Some(offsets) = &request.end_offsets {
            member.end_offsets = read(offsets);
        }
    }

    fn note_shutdown(&mut self, id: &str, request: &StreamsHeartbeat) {
        if request.requests_shutdown && self.header.shutdown_member_id.is_none() {
            self.header.shutdown_member_id = Some(id.to_owned());
            self.is_dirty = true;
        }
    }

    fn leave(&mut self, now: MonoTime, id: &str, epoch: i32) {
        let Some(member) = self.members.get_mut(id).filter(|_| epoch == EPOCH_AWAY) else {
            return self.remove(id, Departure::Left(String::new()));
        };
        member.ownership.epoch = EPOCH_AWAY;
        member.release_all(&mut self.taken);
        if member.profile.endpoint.is_some() {
            self.raise_endpoint_epoch();
        }
        self.mark_changed(id);
        self.renew(now, id);
        self.end_shutdown_if_done();
    }

    /// In Kafka's order.
    fn statuses(&self, id: &str) -> Vec<StreamsStatus> {
        let Some(Member { profile, .. }) = self.members.get(id).map(Box::as_ref) else { return Vec::new() };
        let mut statuses = Vec::new();
        let (own, epoch) = (profile.topology_epoch, self.topology.epoch);
        if own < epoch {
            let detail = format!("the member's topology epoch is {own} and the group's {epoch}, so it gets no tasks");
            statuses.push(status(Code::StaleTopology, detail));
        }
        if self.is_assigning() {
            let key = if self.initial_deadline.is_some() { "initial.rebalance.delay" } else { "assignment.interval" };
            statuses.push(status(Code::AssignmentDelayed, format!("the next assignment waits for streams.{key}.ms")));
        }
        statuses.extend(self.layout.problem.clone());
        if let Some(member) = &self.header.shutdown_member_id {
            let detail = format!("member '{member:.255}' had a fatal error and asked the whole application to stop");
            statuses.push(status(Code::ShutdownApplication, detail));
        }
        if let Some(tag) = self.settings().rack_tags.iter().find(|tag| !profile.tags.contains_key(*tag)) {
            let detail = format!("standby tasks are spread by the tag '{tag:.255}'; set client.tag.{tag:.255}");
            statuses.push(status(Code::MissingClientTags, detail));
        }
        statuses
    }
}

fn merged(old: &StreamsProfile, request: &StreamsHeartbeat) -> StreamsProfile {
    StreamsProfile {
        instance_id: request.instance_id.as_ref().or(old.instance_id.as_ref()).cloned(),
        rack: request.rack.as_ref().or(old.rack.as_ref()).cloned(),
        client_id: request.client_id.clone(),
        client_host: request.client_host.clone(),
        rebalance_timeout_ms: request.rebalance_timeout_ms.unwrap_or(old.rebalance_timeout_ms),
        topology_epoch: old.topology_epoch,
        process_id: request.process_id.as_ref().unwrap_or(&old.process_id).clone(),
        endpoint: request.endpoint.as_ref().or(old.endpoint.as_ref()).cloned(),
        tags: request.tags.as_ref().map_or(&old.tags, |new| &new.tags).clone(),
    }
}

/// The change, if the assignor depends on it.
fn placement_change(old: &StreamsProfile, new: &StreamsProfile) -> Option<&'static str> {
    if old.process_id != new.process_id {
        Some("joined from another process")
    } else if old.topology_epoch != new.topology_epoch {
        Some("changed its topology epoch")
    } else {
        (old.tags != new.tags).then_some("changed its tags")
    }
}
