//! ConsumerGroupHeartbeat: joining, reconciling and leaving.

use std::collections::BTreeSet;

use thalweg_model::{ErrorCode, MonoTime, mutant};
use thalweg_proto::v1::{
    Assignor, ConsumerHeartbeat, ConsumerHeartbeatResult, ConsumerProfile, KafkaError, PartitionSets,
};

use super::calls::{FORBIDDEN, not_convertible};
use super::group::{Cx, Group};
use super::member::{Gate, Member, Tp, partitions, to_sets};
use crate::registry::consumers::unknown_member;
use crate::registry::error;
use crate::session::disconnects::{Signal, Succession};
use crate::session::journal::Departure;
use crate::session::reconciliation::{EPOCH_AWAY, Report};

impl Group {
    /// # Errors
    /// The member is unknown, fenced or does not fit. The group is unchanged then.
    pub(super) fn heartbeat(
        &mut self,
        cx: &Cx<'_>,
        mut request: ConsumerHeartbeat,
    ) -> Result<ConsumerHeartbeatResult, KafkaError> {
        let (id, connection) = (std::mem::take(&mut request.member_id), request.connection);
        let result = self.answer_heartbeat(cx, &id, request);
        self.note_connection(cx.now, &id, Signal::Heartbeat, connection);
        let mut result = result?;

        // The member then learns of the free partitions at once, and not a whole interval after the removal.
        result.is_waiting |= self.disconnects.next_removal().is_some_and(|at| at <= cx.now.plus_ms(USUAL_INTERVAL_MS));
        Ok(result)
    }

    fn answer_heartbeat(
        &mut self,
        cx: &Cx<'_>,
        id: &str,
        request: ConsumerHeartbeat,
    ) -> Result<ConsumerHeartbeatResult, KafkaError> {
        let (epoch, settings) = (request.member_epoch, request.settings);
        let reported: Option<BTreeSet<Tp>> = request.owned.as_ref().map(|owned| partitions(&owned.topics).collect());
        if epoch == 0 {
            if self.header.is_classic && !self.members.is_empty() && !settings.is_some_and(|own| own.allows_upgrade) {
                return Err(not_convertible(self.id(), FORBIDDEN));
            }
            self.check_instance_is_free(cx.now, id, request.instance_id.as_deref())?;
        } else {
            let member = self.member(id, request.instance_id.as_deref())?;
            if member.is_classic() {
                return Err(unknown_member(self.id(), id));
            }
            if epoch < 0 {
                self.leave(cx, id, epoch);
                return Ok(ConsumerHeartbeatResult { member_epoch: epoch, ..Default::default() });
            }
            self.check_epoch(member, epoch, reported.as_ref())?;
            if request.pattern.is_none()
                && member.catalog_version != Some(request.catalog_version)
                && let Some(own) = self.subscriptions.get(member.subscription).filter(|own| !own.pattern.is_empty())
            {
                return Ok(ConsumerHeartbeatResult {
                    unresolved_pattern: Some(own.pattern.clone()),
                    ..Default::default()
                });
            }
        }
        // Clients send every field after an error, when they may have missed an assignment.
        let is_full = request.rebalance_timeout_ms.is_some()
            && (request.topics.is_some() || request.pattern.is_some())
            && reported.is_some();
        let catalog_version = request.catalog_version;
        let (is_resolved, outdated) = (request.pattern.is_some(), self.outdated_subscription(id, &request));
        self.update(cx, id, request)?;
        if let Some(outdated) = outdated {
            // Otherwise this member would get all partitions of a new topic, and give most of them up a moment later.
            let peers = self.members.iter().filter(|(_, peer)| {
                peer.subscription == outdated
                    && peer.ownership.epoch > 0
                    && peer.catalog_version != Some(catalog_version)
            });
            self.unresolved = peers.map(|(id, _)| id.clone()).collect();
            self.unresolved_deadline = cx.now.plus_ms((self.settings().session_timeout_ms / 3).into());
        }
        if is_resolved {
            self.unresolved.remove(id);
        }
        self.assign_if_due(cx);
        self.drop_deleted_from_target(cx.state, id);

        let is_assigning = self.is_assigning();
        let member = self.members.get_mut(id).ok_or_else(|| unknown_member(&self.header.group_id, id))?;
        if reported.is_none() && member.needs_full_heartbeat(cx.state) {
            // The protocol has no other way to ask for a report: clients retry this error with every field.
            self.renew(cx.now, id);
            let message = "an assigned topic was deleted; retry with the partitions that the member owns";
            let error = Some(error(ErrorCode::CoordinatorNotAvailable, message));
            return Ok(ConsumerHeartbeatResult { error, ..Default::default() });
        }
        let needs_assignment = is_full || member.settings.is_none() || member.ownership.epoch != epoch;
        member.settings = settings;
        member.catalog_version = Some(catalog_version);
        let report = Report { epoch, owned: reported.as_ref() };
        let mut gate = Gate { taken: &mut self.taken, is_open: self.name_holders.is_empty() };
        let step = member.ownership.heartbeat(self.header.assignment_epoch, report, &mut gate);
        member.note_report(reported.as_ref(), step);
        let result = ConsumerHeartbeatResult {
            member_epoch: member.ownership.epoch,
            // After a timeout librdkafka sends no full heartbeat, so nothing else shows that it has missed a response.
            assignment: (needs_assignment || step.has_new_assignment || !member.has_confirmed)
                .then(|| PartitionSets { topics: to_sets(member.ownership.assigned.keys()) }),
            is_waiting: is_assigning || member.ownership.is_waiting() || member.needs_full_heartbeat(cx.state),
            feed_index: cx.feed_index,
            ..Default::default()
        };
        if epoch == 0 || step.has_released || step.has_new_assignment {
            self.mark_changed(id);
        }
        self.renew(cx.now, id);
        Ok(result)
    }

    /// The member's subscription, if the request has other matches for its pattern and no assignment is pending.
    fn outdated_subscription(&self, id: &str, request: &ConsumerHeartbeat) -> Option<u32> {
        let (new, member) = (request.pattern.as_ref()?, self.members.get(id)?);
        let old = self.subscriptions.get(member.subscription)?;
        (old.pattern == new.pattern && old.matches != new.matches && !self.is_assigning())
            .then_some(member.subscription)
    }

    /// A classic static member never announces that it leaves, so it can always be replaced.
    fn check_instance_is_free(&self, now: MonoTime, id: &str, instance: Option<&str>) -> Result<(), KafkaError> {
        let Some(instance) = instance else { return Ok(()) };
        let Some(holder_id) = self.instances.get(instance).filter(|holder| *holder != id) else { return Ok(()) };
        if self.members.get(holder_id).is_none_or(|holder| holder.ownership.epoch == EPOCH_AWAY || holder.is_classic())
            || mutant!("assign-instance")
        {
            return Ok(());
        }

        let taken = format!("another member of group '{}' has instance id '{instance}'", self.id());
        match self.disconnects.succession(now, holder_id) {
            Succession::Admitted => Ok(()),
            // Clients stop after UNRELEASED_INSTANCE_ID, and retry after this error.
            Succession::Undecided => Err(error(
                ErrorCode::CoordinatorLoadInProgress,
                format!("{taken}; its connection has closed, so retry until its grace or session has ended"),
            )),
            Succession::Refused => Err(error(
                ErrorCode::UnreleasedInstanceId,
                format!("{taken}; close it, or wait for its session to expire"),
            )),
        }
    }

    fn check_epoch(&self, member: &Member, epoch: i32, reported: Option<&BTreeSet<Tp>>) -> Result<(), KafkaError> {
        let upper_bound = member.settings.is_none().then_some(self.header.assignment_epoch);
        if member.ownership.accepts(epoch, upper_bound, reported) {
            return Ok(());
        }
        let message = format!(
            "the member's epoch is {}, not {epoch}; give up all partitions and join again",
            member.ownership.epoch
        );
        Err(error(ErrorCode::FencedMemberEpoch, message))
    }

    /// Takes over the fields that the request sets.
    fn update(&mut self, cx: &Cx<'_>, id: &str, request: ConsumerHeartbeat) -> Result<(), KafkaError> {
        let old = self.members.get(id).filter(|_| request.member_epoch != 0);
        let kept = old.map(|old| &old.profile);
        let profile = ConsumerProfile {
            assignor: kept
                .filter(|_| request.assignor() == Assignor::Unset)
                .map_or(request.assignor, |kept| kept.assignor),
            instance_id: request.instance_id.or_else(|| kept?.instance_id.clone()),
            rack: request.rack.or_else(|| kept?.rack.clone()),
            client_id: request.client_id,
            client_host: request.client_host,
            rebalance_timeout_ms: request
                .rebalance_timeout_ms
                .or(kept.map(|kept| kept.rebalance_timeout_ms))
                .unwrap_or(0),
            classic: None,
        };
        let subscription = (old.is_none() || request.topics.is_some() || request.pattern.is_some()).then(|| {
            let mut new = old.and_then(|old| self.subscriptions.get(old.subscription)).cloned().unwrap_or_default();
            if let Some(topics) = request.topics {
                new.topics = topics.names;
            }
            if let Some(resolved) = request.pattern {
                (new.pattern, new.matches) = (resolved.pattern, resolved.matches);
            }
            new
        });
        // Only a change counts, so that brokers with different files do not overwrite each other at every heartbeat.
        let before = self.header.settings;
        if old.is_none_or(|old| old.settings != request.settings) {
            self.header.settings = request.settings;
        }
        self.upsert(cx, id, profile, subscription).inspect_err(|_| self.header.settings = before)?;
        if self.header.settings != before {
            self.is_dirty = true;
            self.checked_feed_index = None;
        }
        if let Some(member) = self.members.get_mut(id).filter(|_| request.member_epoch == 0) {
            member.ownership.rebalance_deadline = None;
            self.is_dirty |= std::mem::take(&mut self.header.is_classic);
        }
        Ok(())
    }

    fn leave(&mut self, cx: &Cx<'_>, id: &str, epoch: i32) {
        let Some(member) = self.members.get_mut(id).filter(|_| epoch == EPOCH_AWAY) else {
            return self.remove(id, Departure::Left(String::new()));
        };
        member.ownership.epoch = EPOCH_AWAY;
        member.ownership.release_if_away(&mut self.taken);
        self.mark_changed(id);
        self.renew(cx.now, id);
    }
}

/// The default of `group.consumer.heartbeat.interval.ms`.
const USUAL_INTERVAL_MS: u64 = 5_000;
