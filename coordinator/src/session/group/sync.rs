//! SyncGroup for a classic group: stores the leader's assignment, and gives each member its part.

use std::collections::BTreeMap;

use bytes::Bytes;
use thalweg_model::ErrorCode;
use thalweg_model::collect::CollectTree;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{KafkaError, SaveAssignment, SyncAssignment, SyncRequest, SyncResponse};

use super::member::FIELD_BYTES;
use super::{ASSIGNMENTS_BYTES_MAX, Cx, Group, GroupEffect, InFlight, NEVER, Phase, refused_sync};
use crate::registry::{error, ok};
use crate::session::Ticket;
use crate::session::disconnects::Signal;
use crate::session::events::Reply;
use crate::session::journal::Note;

impl Group {
    pub(super) fn sync(&mut self, cx: &mut Cx<'_>, ticket: Ticket, request: SyncRequest) {
        self.note_connection(cx.now, &request.member_id, Signal::Sync, request.connection);
        if let Err(refused) = self.check_sync(&request) {
            cx.reply(ticket, refused_sync(refused));
            return;
        }

        let id = request.member_id;
        self.members.edit(&id, |member| member.has_synced = true);
        match self.phase {
            Phase::Empty => {
                let refused = self.unknown(&id);
                cx.reply(ticket, refused_sync(refused));
            }
            Phase::Preparing { .. } => {
                let refused = self.rebalancing();
                cx.reply(ticket, refused_sync(refused));
            }
            Phase::Stable { .. } => {
                self.members.edit(&id, |member| member.renew(cx.now));
                let assignment = self.members.get(&id).map(|member| member.assignment.clone()).unwrap_or_default();
                cx.reply(ticket, self.synced(assignment));
            }
            Phase::Completing { .. } => {
                let earlier = self.members.edit(&id, |member| {
                    member.deadline = NEVER;
                    member.syncing.replace(ticket)
                });
                if let Some(earlier) = earlier.flatten() {
                    cx.reply(earlier, refused_sync(error(ErrorCode::RebalanceInProgress, "synced again")));
                }
                if self.leader.as_ref() == Some(&id) {
                    self.store_assignment(cx, request.assignments);
                }
            }
        }
    }

    pub(super) fn check_sync(&self, request: &SyncRequest) -> Result<(), KafkaError> {
        self.check(&request.member_id, request.instance_id.as_deref(), Some(request.generation_id))?;

        let differs = |given: &Option<String>, ours: &Option<String>| given.is_some() && given != ours;
        if differs(&request.protocol_type, &self.protocol_type) || differs(&request.protocol_name, &self.protocol_name)
        {
            let message = format!(
                "group '{}' uses protocol '{}' of type '{}'",
                self.id,
                self.protocol_name.as_deref().unwrap_or_default(),
                self.protocol_type.as_deref().unwrap_or_default()
            );
            return Err(error(ErrorCode::InconsistentGroupProtocol, message));
        }

        let bytes: usize =
            request.assignments.iter().map(|one| FIELD_BYTES + one.member_id.len() + one.assignment.len()).sum();
        if bytes > ASSIGNMENTS_BYTES_MAX {
            let message = format!(
                "the assignments of group '{}' take {bytes} bytes, and the limit is {ASSIGNMENTS_BYTES_MAX}; split the group",
                self.id
            );
            return Err(error(ErrorCode::GroupMaxSizeReached, message));
        }
        Ok(())
    }

    pub(super) fn store_assignment(&mut self, cx: &mut Cx<'_>, assignments: Vec<SyncAssignment>) {
        let command = SaveAssignment {
            group_id: self.id.clone(),
            generation_id: self.generation,
            assignments: assignments.clone(),
        };
        self.in_flight = Some(InFlight::Assignment { assignments });
        cx.out.push(GroupEffect::Propose(Kind::SaveAssignment(command)));
    }

    /// Answers the waiting SyncGroup calls, after the assignment is stored.
    pub(super) fn assigned(&mut self, cx: &mut Cx<'_>, assignments: Vec<SyncAssignment>) {
        let Phase::Completing { sync_deadline } = self.phase else { return };
        self.phase = Phase::Stable { sync_deadline };

        let mut given: BTreeMap<String, Bytes> =
            assignments.into_iter().map(|one| (one.member_id, one.assignment)).collect_tree();
        let mut answers = Vec::new();
        self.members.edit_all(|id, member| {
            member.assignment = given.remove(id).unwrap_or_default();
            if let Some(ticket) = member.syncing.take() {
                member.renew(cx.now);
                answers.push((ticket, member.assignment.clone()));
            }
        });

        let shares = self.members.iter().map(|(id, member)| (member.who(id), member.assignment.clone()));
        self.notes.push(Note::Assigned(shares.collect()));
        for (ticket, assignment) in answers {
            cx.reply(ticket, self.synced(assignment));
        }
    }

    pub(super) fn synced(&self, assignment: Bytes) -> Reply {
        Reply::Sync(SyncResponse {
            error: Some(ok()),
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol_name.clone(),
            assignment,
        })
    }
}
