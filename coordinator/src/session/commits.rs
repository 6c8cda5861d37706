//! Offset commits, and deletions of groups and offsets. One call may cover many groups.

use thalweg_model::limits::STRING_BYTES_MAX;
use thalweg_model::{ErrorCode, MonoTime};
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{
    CommitRequest, CommitResponse, DeleteGroup, DeleteOffsets, DeleteOffsetsRequest, DeleteOffsetsResponse,
    DeleteRequest, DeleteResponse, DeletedGroup, DeletedOffset, GroupCommit, GroupCommitResult, KafkaError, ResetTopic,
};

use super::brokers::refusal;
use super::events::{Effect, Reply};
use super::timeline::DELETED;
use super::{Purpose, Session, Ticket};
use crate::registry::consumers::PROTOCOL_TYPE;
use crate::registry::outcome::Outcome;
use crate::registry::state::State;
use crate::registry::{error, limits, ok, pauses};

/// A response that is assembled from the outcomes of several commands.
pub(super) struct Gathered {
    missing: usize,
    parts: Parts,
}

enum Parts {
    /// By group: the result of each offset, and what was reset. The command's outcome fills in each `None`, in order.
    Commit(Vec<(Vec<Option<KafkaError>>, Vec<ResetTopic>)>),
    Delete(Vec<DeletedGroup>),
}

impl Session {
    /// Checks each group's commit, and proposes those that pass. The response follows when all are applied.
    pub(super) fn commit(
        &mut self,
        now: MonoTime,
        state: &State,
        ticket: Ticket,
        request: CommitRequest,
        out: &mut Vec<Effect>,
    ) {
        let mut parts = Vec::with_capacity(request.groups.len());
        let mut proposed = Vec::new();
        for (position, mut commit) in request.groups.into_iter().enumerate() {
            self.restore_committer(&commit);
            if let Err(refused) = self.check_commit(now, state, &commit) {
                // Only the first carries the message, which may quote long ids.
                let rest = std::iter::repeat(KafkaError { code: refused.code, message: String::new() });
                let errors = std::iter::once(refused).chain(rest).take(commit.offsets.len());
                parts.push((errors.map(Some).collect(), Vec::new()));
                continue;
            }

            let known = self.remove_refused(state, &mut commit);
            if !commit.offsets.is_empty() {
                self.note_commit(now, state, &commit);
                proposed.push((position, commit));
            }
            parts.push((known, Vec::new()));
        }

        self.gathered.insert(ticket, Gathered { missing: proposed.len(), parts: Parts::Commit(parts) });
        for (position, commit) in proposed {
            self.propose(Purpose::Part { call: ticket, position }, Kind::CommitOffsets(commit), out);
        }
        self.answer_if_complete(ticket, out);
    }

    pub(super) fn delete_groups(
        &mut self,
        now: MonoTime,
        state: &State,
        ticket: Ticket,
        request: DeleteRequest,
        out: &mut Vec<Effect>,
    ) {
        let mut parts = Vec::with_capacity(request.group_ids.len());
        let mut proposed = Vec::new();
        for (position, group_id) in request.group_ids.into_iter().enumerate() {
            let refused = if self.groups.get(&group_id).is_some_and(|group| group.has_members())
                || self.consumers.epoch_with_members(&group_id).is_some()
                || self.streams.has_members(state, &group_id)
            {
                Some(error(ErrorCode::NonEmptyGroup, format!("group '{group_id}' has members; stop them first")))
            } else if state.group(&group_id).is_none() && !state.has_share_group(&group_id) {
                Some(error(ErrorCode::GroupIdNotFound, format!("there is no group '{group_id}'")))
            } else {
                self.groups.journals_mut().events.record(now, &group_id, DELETED, None, Default::default());
                self.groups.journals_mut().progress.forget(&group_id);
                proposed.push((position, DeleteGroup { group_id: group_id.clone() }));
                None
            };
            parts.push(DeletedGroup { group_id, error: refused });
        }

        self.gathered.insert(ticket, Gathered { missing: proposed.len(), parts: Parts::Delete(parts) });
        for (position, command) in proposed {
            self.propose(Purpose::Part { call: ticket, position }, Kind::DeleteGroup(command), out);
        }
        self.answer_if_complete(ticket, out);
    }

    /// Keeps the offsets of topics that members are subscribed to (KIP-496).
    pub(super) fn delete_offsets(
        &mut self,
        state: &State,
        ticket: Ticket,
        request: DeleteOffsetsRequest,
        out: &mut Vec<Effect>,
    ) {
        let DeleteOffsetsRequest { group_id, topics } = request;
        let longest = topics.iter().map(|topic| &topic.topic).chain([&group_id]).max_by_key(|name| name.len());
        let count = topics.iter().map(|topic| topic.partitions.len()).sum();
        if let Err(refused) = check_size(longest.unwrap_or(&group_id), count) {
            let answer = DeleteOffsetsResponse { error: Some(refused), offsets: Vec::new() };
            return out.push(Effect::Reply(ticket, Reply::DeleteOffsets(answer)));
        }

        let mut refused = Vec::new();
        let mut allowed = topics;
        let classic = self.groups.get(&group_id).filter(|group| group.has_members());
        let assigned =
            self.consumers.subscribed_topics(&group_id).or_else(|| Some(self.streams.subscription(&group_id)?.1));
        if classic.is_some() || assigned.is_some() {
            if classic.is_some_and(|group| group.protocol_type() != Some(PROTOCOL_TYPE)) {
                let message = format!("group '{group_id}' has members that are no consumers; stop them first");
                let answer = DeleteOffsetsResponse {
                    error: Some(error(ErrorCode::NonEmptyGroup, message)),
                    offsets: Vec::new(),
                };
                out.push(Effect::Reply(ticket, Reply::DeleteOffsets(answer)));
                return;
            }
            let topics = assigned.or_else(|| classic?.subscribed_topics());
            let (subscribed, others): (Vec<_>, Vec<_>) = allowed
                .into_iter()
                .partition(|topic| topics.as_ref().is_none_or(|names| names.contains(topic.topic.as_str())));
            allowed = others;
            for topic in subscribed {
                let message = format!("members of group '{group_id}' are subscribed to '{}'", topic.topic);
                let refusal = error(ErrorCode::GroupSubscribedToTopic, message);
                refused.extend(topic.partitions.iter().map(|partition| DeletedOffset {
                    topic: topic.topic.clone(),
                    partition: *partition,
                    error: Some(refusal.clone()),
                }));
            }
        }

        if state.group(&group_id).is_none() && self.groups.get(&group_id).is_none() {
            let message = format!("there is no group '{group_id}'");
            let answer =
                DeleteOffsetsResponse { error: Some(error(ErrorCode::GroupIdNotFound, message)), offsets: Vec::new() };
            out.push(Effect::Reply(ticket, Reply::DeleteOffsets(answer)));
            return;
        }

        let command = DeleteOffsets { group_id, topics: allowed };
        self.propose(Purpose::DeleteOffsets { call: ticket, refused }, Kind::DeleteOffsets(command), out);
    }

    pub(super) fn offsets_deleted(
        &mut self,
        call: Ticket,
        refused: Vec<DeletedOffset>,
        outcome: Outcome,
        out: &mut Vec<Effect>,
    ) {
        let answer = match outcome {
            Outcome::DeletedOffsets(mut answer) => {
                answer.offsets.extend(refused);
                answer
            }
            other => DeleteOffsetsResponse { error: Some(refusal(other)), offsets: Vec::new() },
        };
        out.push(Effect::Reply(call, Reply::DeleteOffsets(answer)));
    }

    pub(super) fn part_settled(&mut self, call: Ticket, position: usize, outcome: Outcome, out: &mut Vec<Effect>) {
        let Some(gathered) = self.gathered.get_mut(&call) else { return };
        gathered.missing = gathered.missing.saturating_sub(1);

        match &mut gathered.parts {
            Parts::Commit(parts) => {
                let Some((offsets, reset_topics)) = parts.get_mut(position) else { return };
                let open = offsets.iter_mut().filter(|known| known.is_none());
                match outcome {
                    Outcome::Committed(GroupCommitResult { errors, reset }) => {
                        *reset_topics = reset;
                        open.zip(errors).for_each(|(open, outcome)| *open = Some(outcome));
                    }
                    other => {
                        let refused = refusal(other);
                        open.for_each(|open| *open = Some(refused.clone()));
                    }
                }
            }
            Parts::Delete(parts) => {
                if let Some(part) = parts.get_mut(position) {
                    part.error = Some(if outcome == Outcome::Done { ok() } else { refusal(outcome) });
                }
            }
        }
        self.answer_if_complete(call, out);
    }

    fn answer_if_complete(&mut self, call: Ticket, out: &mut Vec<Effect>) {
        if self.gathered.get(&call).is_none_or(|gathered| gathered.missing > 0) {
            return;
        }
        let Some(gathered) = self.gathered.remove(&call) else { return };
        let reply = match gathered.parts {
            Parts::Commit(parts) => {
                let groups = parts.into_iter().map(|(offsets, reset)| GroupCommitResult {
                    errors: offsets.into_iter().map(Option::unwrap_or_default).collect(),
                    reset,
                });
                Reply::Commit(CommitResponse { groups: groups.collect() })
            }
            Parts::Delete(groups) => Reply::Delete(DeleteResponse { groups }),
        };
        out.push(Effect::Reply(call, reply));
    }

    fn check_commit(&mut self, now: MonoTime, state: &State, commit: &GroupCommit) -> Result<(), KafkaError> {
        check_size(&commit.group_id, commit.offsets.len())?;
        limits::check_commit(state, commit)?;
        if pauses::is_seek(state, commit) {
            return Ok(());
        }
        self.consumers.check_commit(state, commit).unwrap_or_else(|| self.groups.check_commit(now, state, commit))
    }

    /// Removes the offsets that are fenced or whose metadata is too large. Returns, for each offset given, its error if it was
    /// removed.
    pub(super) fn remove_refused(&self, state: &State, commit: &mut GroupCommit) -> Vec<Option<KafkaError>> {
        let offsets = commit.offsets.iter();
        let errors: Vec<_> =
            offsets.map(|one| self.oversized(&one.metadata).or_else(|| pauses::fence(state, commit, one))).collect();
        let mut refused = errors.iter().map(Option::is_some);
        commit.offsets.retain(|_| !refused.next().unwrap_or(false));
        errors
    }

    fn oversized(&self, metadata: &str) -> Option<KafkaError> {
        let max = self.settings.offset_metadata_max_bytes.min(STRING_BYTES_MAX);
        (metadata.len() > max).then(|| {
            let message = format!(
                "the metadata has {} bytes; at most {max} are kept (offset.metadata.max.bytes)",
                metadata.len()
            );
            error(ErrorCode::OffsetMetadataTooLarge, message)
        })
    }
}

/// Every offset's record holds a copy of the group id and the topic name, so a small request could exhaust the memory of all
/// coordinators.
fn check_size(name: &str, offset_count: usize) -> Result<(), KafkaError> {
    if name.len().saturating_mul(offset_count) <= GROUP_ID_COPIES_BYTES_MAX {
        return Ok(());
    }
    Err(error(
        ErrorCode::InvalidCommitOffsetSize,
        "too many partitions for a group id or topic name of this length; split the request",
    ))
}

const GROUP_ID_COPIES_BYTES_MAX: usize = 128 << 20;
