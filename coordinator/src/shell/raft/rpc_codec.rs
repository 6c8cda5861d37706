//! Converts between openraft's calls and their wire form. A peer's message is validated completely before Raft sees it.

use std::io;

use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, VoteRequest, VoteResponse};
use thalweg_proto::v1;
use thalweg_proto::v1::log_entry::Payload;
use thalweg_proto::v1::raft_append_response::Outcome;

use super::codec::{
    entry_from, entry_to, invalid, log_id_from, log_id_to, membership_from, membership_to, vote_from, vote_to,
};
use super::types::{LogId, SnapshotMeta, StoredMembership, TypeConfig, Vote};

pub(crate) fn append_to(parties: v1::RaftParties, request: &AppendEntriesRequest<TypeConfig>) -> v1::RaftAppendRequest {
    v1::RaftAppendRequest {
        parties: Some(parties),
        vote: Some(vote_to(&request.vote)),
        previous: request.prev_log_id.as_ref().map(log_id_to),
        entries: request.entries.iter().map(entry_to).collect(),
        leader_commit: request.leader_commit.as_ref().map(log_id_to),
    }
}

/// # Errors
/// The entries are not a contiguous part of a log that this leader can have. No correct leader sends that.
pub(crate) fn append_from(request: v1::RaftAppendRequest) -> io::Result<AppendEntriesRequest<TypeConfig>> {
    let vote = required_vote(request.vote.as_ref())?;
    let prev_log_id = request.previous.as_ref().map(log_id_from);
    let mut entries = Vec::with_capacity(request.entries.len());
    let mut before = prev_log_id;
    within(before.as_ref(), &vote)?;
    for mut entry in request.entries {
        // A slice would keep the call's whole receive buffer, 8 KiB or more, for as long as the entry is cached.
        if let Some(Payload::Commands(bytes)) = &mut entry.payload {
            *bytes = Bytes::copy_from_slice(bytes);
        }
        let entry = entry_from(entry)?;
        let id = entry.log_id;
        let next = before.map_or(Some(0), |before| before.index.checked_add(1));
        if Some(id.index) != next || before.is_some_and(|before| before.leader_id > id.leader_id) {
            let before = before.map_or_else(|| "the start of the log".to_owned(), |before| before.to_string());
            return Err(invalid(format!("entry {id} does not follow {before}")));
        }
        within(Some(&id), &vote)?;
        before = Some(id);
        entries.push(entry);
    }
    let leader_commit = request.leader_commit.as_ref().map(log_id_from);
    within(leader_commit.as_ref(), &vote)?;
    Ok(AppendEntriesRequest { vote, prev_log_id, entries, leader_commit })
}

/// A follower takes a request whole or not at all. A conflict's hint is left out, and the leader searches without it.
pub(crate) fn appended_to(result: &AppendResult<TypeConfig>) -> v1::RaftAppendResponse {
    let outcome = match result {
        Ok(_) => Outcome::Success(true),
        Err(AppendError::Conflict { log_id: _, hint: _ }) => Outcome::Conflict(true),
        Err(AppendError::HigherVote(vote)) => Outcome::HigherVote(vote_to(vote)),
    };
    v1::RaftAppendResponse { outcome: Some(outcome) }
}

/// The answer to a request with the entries after `previous`, up to `last`.
///
/// # Errors
/// An answer that cannot be one to this request.
pub(crate) fn append_result_from(
    response: &v1::RaftAppendResponse,
    previous: Option<LogId>,
    last: Option<LogId>,
) -> io::Result<AppendResult<TypeConfig>> {
    Ok(match &response.outcome {
        Some(Outcome::Success(_)) => Ok(last),
        Some(Outcome::Partial(partial)) => match partial.last.as_ref().map(log_id_from) {
            taken if (previous..=last).contains(&taken) => Ok(taken),
            _ => return Err(invalid("the peer acknowledges an entry outside of the request")),
        },
        Some(Outcome::Conflict(_)) => {
            let log_id =
                previous.ok_or_else(|| invalid("the peer says that the beginning of the log is in conflict"))?;
            Err(AppendError::Conflict { log_id, hint: None })
        }
        Some(Outcome::HigherVote(vote)) => Err(AppendError::HigherVote(vote_from(vote))),
        None => return Err(invalid("the peer's answer is of a kind that this program does not know")),
    })
}

pub(crate) fn vote_request_to(
    parties: v1::RaftParties,
    request: &VoteRequest<TypeConfig>,
    pre_vote: bool,
) -> v1::RaftVoteRequest {
    v1::RaftVoteRequest {
        parties: Some(parties),
        vote: Some(vote_to(&request.vote)),
        last_log_id: request.last_log_id.as_ref().map(log_id_to),
        leadership_transfer: request.leadership_transfer_from.is_some(),
        pre_vote,
    }
}

/// # Errors
/// The request has no vote, or one that is committed already.
pub(crate) fn vote_request_from(request: &v1::RaftVoteRequest) -> io::Result<VoteRequest<TypeConfig>> {
    let vote = required_vote(request.vote.as_ref())?;
    if vote.committed {
        return Err(invalid("a candidate asks with a vote that it says to have won"));
    }
    let last_log_id = request.last_log_id.as_ref().map(log_id_from);
    within(last_log_id.as_ref(), &vote)?;
    // The target of a transfer campaigns only once it has all of its leader's entries, so the last one names that leader.
    let leader = last_log_id.filter(|_| request.leadership_transfer).map(|id| id.leader_id);
    let leadership_transfer_from = leader.map(|leader_id| Vote { leader_id, committed: true });
    Ok(VoteRequest { vote, last_log_id, leadership_transfer_from })
}

pub(crate) fn voted_to(response: &VoteResponse<TypeConfig>) -> v1::RaftVoteResponse {
    v1::RaftVoteResponse {
        vote: Some(vote_to(&response.vote)),
        granted: response.vote_granted,
        last_log_id: response.last_log_id.as_ref().map(log_id_to),
    }
}

/// # Errors
/// No vote.
pub(crate) fn voted_from(response: &v1::RaftVoteResponse) -> io::Result<VoteResponse<TypeConfig>> {
    let vote = required_vote(response.vote.as_ref())?;
    Ok(VoteResponse::new(vote, response.last_log_id.as_ref().map(log_id_from), response.granted))
}

pub(crate) fn snapshot_start(
    parties: v1::RaftParties,
    vote: &Vote,
    meta: &SnapshotMeta,
    length: u64,
) -> v1::RaftSnapshotStart {
    v1::RaftSnapshotStart {
        parties: Some(parties),
        vote: Some(vote_to(vote)),
        last_log_id: meta.last_log_id.as_ref().map(log_id_to),
        membership_id: meta.last_membership.log_id().as_ref().map(log_id_to),
        membership: Some(membership_to(meta.last_membership.membership())),
        length,
    }
}

/// # Errors
/// A snapshot that this leader cannot have.
pub(crate) fn snapshot_meta(start: &v1::RaftSnapshotStart) -> io::Result<(Vote, SnapshotMeta)> {
    let vote = required_vote(start.vote.as_ref())?;
    let last_log_id = start.last_log_id.as_ref().map(log_id_from);
    within(last_log_id.as_ref(), &vote)?;
    let membership_id = start.membership_id.as_ref().map(log_id_from);
    if membership_id > last_log_id {
        return Err(invalid("the snapshot's membership is younger than the snapshot"));
    }
    let membership = start.membership.as_ref().map(membership_from).transpose()?.unwrap_or_default();
    let last_membership = StoredMembership::new(membership_id, membership);
    Ok((vote, SnapshotMeta { last_log_id, last_membership }))
}

/// # Errors
/// There is none.
pub(crate) fn required_vote(vote: Option<&v1::Vote>) -> io::Result<Vote> {
    vote.map(vote_from).ok_or_else(|| invalid("the call carries no vote"))
}

/// No leader has entries of a later leader than itself.
fn within(id: Option<&LogId>, vote: &Vote) -> io::Result<()> {
    match id {
        Some(id) if id.leader_id > vote.leader_id => {
            Err(invalid(format!("log id {id} is of a later leader than the vote {vote}")))
        }
        Some(_) | None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;

    use super::*;
    use crate::shell::raft::types::Entry;

    fn id(term: u64, index: u64) -> v1::LogId {
        v1::LogId { term, node_id: 1, index }
    }

    fn entry(term: u64, index: u64) -> v1::LogEntry {
        v1::LogEntry { id: Some(id(term, index)), payload: None }
    }

    fn append(previous: Option<v1::LogId>, entries: Vec<v1::LogEntry>) -> v1::RaftAppendRequest {
        let vote = Some(v1::Vote { term: 5, node_id: 1, committed: true });
        v1::RaftAppendRequest { vote, previous, entries, ..Default::default() }
    }

    #[test]
    fn an_entry_does_not_keep_its_receive_buffer() {
        let batch = v1::CommandBatch { commands: vec![v1::Command::default()], ..Default::default() };
        let buffer = Bytes::from(prost::Message::encode_to_vec(&batch));
        let entry = v1::LogEntry { payload: Some(Payload::Commands(buffer.clone())), ..entry(0, 0) };
        let request = append_from(append(None, vec![entry.clone()])).unwrap();
        assert_eq!(entry_to(&request.entries[0]), entry);
        drop(entry);
        assert!(buffer.is_unique());
    }

    /// Goal: whatever a peer sends, Raft sees only what a leader can send; it panics on some of the rest.
    #[test]
    fn entries_that_are_not_one_piece_of_the_leaders_log_are_refused() {
        assert!(append_from(append(Some(id(4, 2)), vec![entry(4, 3), entry(5, 4)])).is_ok());
        assert!(append_from(append(None, vec![entry(0, 0)])).is_ok());
        let bad = [
            append(Some(id(4, 2)), vec![entry(4, 4)]),
            append(Some(id(4, 2)), vec![entry(3, 3)]),
            append(Some(id(4, 2)), vec![entry(6, 3)]),
            append(Some(id(6, 2)), vec![]),
            append(Some(id(4, u64::MAX)), vec![entry(4, 0)]),
            append(None, vec![entry(1, 1)]),
            append(None, vec![v1::LogEntry::default()]),
            v1::RaftAppendRequest { vote: None, ..append(None, vec![]) },
            v1::RaftAppendRequest { leader_commit: Some(id(9, 0)), ..append(None, vec![]) },
        ];
        for request in bad {
            assert!(append_from(request.clone()).is_err(), "{request:?}");
        }
    }

    #[test]
    fn an_impossible_answer_is_refused() {
        let conflict = v1::RaftAppendResponse { outcome: Some(Outcome::Conflict(true)) };
        let [first, second] = [1, 2].map(|index| Some(log_id_from(&id(1, index))));
        assert!(append_result_from(&conflict, None, first).is_err());
        assert!(append_result_from(&v1::RaftAppendResponse::default(), None, first).is_err());
        let partial =
            v1::RaftAppendResponse { outcome: Some(Outcome::Partial(v1::PartialAppend { last: Some(id(1, 2)) })) };
        assert!(append_result_from(&partial, None, first).is_err());
        assert_eq!(append_result_from(&partial, first, second).unwrap(), Ok(second));
        let won = v1::Vote { term: 5, node_id: 1, committed: true };
        assert!(vote_request_from(&v1::RaftVoteRequest { vote: Some(won), ..Default::default() }).is_err());
        let young = v1::RaftSnapshotStart { vote: Some(won), last_log_id: Some(id(6, 1)), ..Default::default() };
        assert!(snapshot_meta(&young).is_err());
    }

    #[test]
    fn calls_come_back_as_they_were_sent() {
        let request = append_from(append(Some(id(4, 2)), vec![entry(4, 3)])).unwrap();
        let sent = append_to(v1::RaftParties::default(), &request);
        let entries: Vec<Entry> = append_from(sent).unwrap().entries;
        assert_eq!((entries.len(), &entries[0].payload), (1, &EntryPayload::Blank));
        let (previous, last) = (request.prev_log_id, Some(entries[0].log_id));
        let conflict = AppendError::Conflict { log_id: previous.unwrap(), hint: None };
        for result in [Ok(last), Err(conflict), Err(AppendError::HigherVote(request.vote))] {
            assert_eq!(append_result_from(&appended_to(&result), previous, last).unwrap(), result);
        }
    }

    /// Goal: a late transfer cannot override the lease of a later leader. Every release sends only a flag.
    #[test]
    fn a_transfer_is_authorized_by_the_leader_of_the_candidates_last_entry() {
        let authorized_by = |leadership_transfer| {
            let (vote, last_log_id) = (Some(v1::Vote { term: 5, node_id: 2, committed: false }), Some(id(4, 9)));
            let request = v1::RaftVoteRequest { vote, last_log_id, leadership_transfer, ..Default::default() };
            let received = vote_request_from(&request).unwrap();
            assert_eq!(
                vote_request_to(v1::RaftParties::default(), &received, false).leadership_transfer,
                leadership_transfer
            );
            received.leadership_transfer_from.as_ref().map(vote_to)
        };
        assert_eq!([true, false].map(authorized_by), [Some(v1::Vote { term: 4, node_id: 1, committed: true }), None]);
    }
}
