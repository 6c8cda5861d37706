//! The order of a member's commits, without I/O.

use std::collections::BTreeMap;

use thalweg_model::{LeaderEpoch, MonoTime, Offset, TopicId, TopicPartition};

use crate::error::{ClientError, Result};

/// One request is in flight, so no offset overtakes a later one. A newer offset replaces a waiting one, and its outcome
/// counts for both. Each partition succeeds, fails or is retried by itself. `R` identifies a caller.
#[derive(Debug)]
pub(super) struct Commits<R> {
    waiting: BTreeMap<TopicPartition, Entry>,
    in_flight: Option<BTreeMap<TopicPartition, Entry>>,
    callers: Vec<Caller<R>>,
    commit_count: u64,
}

/// The next record to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    /// Zero if unknown.
    pub(crate) topic_id: TopicId,
    /// Of the record before `offset`; none if unknown.
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) offset: Offset,
}

#[derive(Debug)]
pub(crate) struct Commit {
    pub(crate) positions: BTreeMap<TopicPartition, Position>,
    pub(crate) kind: CommitKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommitKind {
    /// The application named the offsets, so a deleted topic is an error.
    Named,
    Positions,
    /// Partitions are given up afterwards, so this also waits for all earlier commits.
    Last,
}

#[derive(Clone, Debug)]
pub(super) enum Outcome {
    Stored,
    TopicDeleted(ClientError),
    Retry(ClientError),
    Failed(ClientError),
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    position: Position,
    commit_number: u64,
    send_at: MonoTime,
    deadline: MonoTime,
}

#[derive(Debug)]
struct Caller<R> {
    reply: R,
    kind: CommitKind,
    /// For each partition, the earliest commit whose outcome counts.
    open: BTreeMap<TopicPartition, u64>,
    deadline: MonoTime,
    error: Option<ClientError>,
}

impl<R> Commits<R> {
    pub(super) fn new() -> Commits<R> {
        Commits { waiting: BTreeMap::new(), in_flight: None, callers: Vec::new(), commit_count: 0 }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.callers.is_empty()
    }

    /// No retry begins after `deadline`.
    pub(super) fn push(&mut self, commit: Commit, reply: R, deadline: MonoTime) {
        self.commit_count += 1;
        let mut open = BTreeMap::new();
        if commit.kind == CommitKind::Last {
            let earlier = self.in_flight.iter().flatten().chain(&self.waiting);
            open.extend(earlier.map(|(tp, entry)| (tp.clone(), entry.commit_number)));
        }
        for (tp, position) in commit.positions {
            let send_at = self.waiting.get(&tp).map_or(MonoTime::ZERO, |entry| entry.send_at);
            open.insert(tp.clone(), self.commit_count);
            self.waiting.insert(tp, Entry { position, commit_number: self.commit_count, send_at, deadline });
        }
        self.callers.push(Caller { reply, kind: commit.kind, open, deadline, error: None });
    }

    pub(super) fn send_at(&self) -> Option<MonoTime> {
        self.in_flight.is_none().then(|| self.waiting.values().map(|entry| entry.send_at).min())?
    }

    pub(super) fn next_request(&mut self, now: MonoTime) -> Option<BTreeMap<TopicPartition, Position>> {
        if self.send_at()? > now {
            return None;
        }
        let (due, later) = std::mem::take(&mut self.waiting).into_iter().partition(|(_, entry)| entry.send_at <= now);
        self.waiting = later;
        Some(self.in_flight.insert(due).iter().map(|(tp, entry)| (tp.clone(), entry.position)).collect())
    }

    pub(super) fn on_response(&mut self, outcome_of: impl Fn(&TopicPartition) -> Outcome, retry_at: MonoTime) {
        for (tp, entry) in self.in_flight.take().into_iter().flatten() {
            let outcome = outcome_of(&tp);
            let is_retried = matches!(outcome, Outcome::Retry(_)) && retry_at < entry.deadline;

            for caller in &mut self.callers {
                let is_awaited = caller.open.get(&tp).is_some_and(|number| *number <= entry.commit_number);
                if !is_awaited || (is_retried && retry_at < caller.deadline) {
                    continue;
                }
                caller.open.remove(&tp);
                match &outcome {
                    Outcome::Stored => {}
                    Outcome::TopicDeleted(_) if caller.kind != CommitKind::Named => {}
                    Outcome::TopicDeleted(error) | Outcome::Retry(error) | Outcome::Failed(error) => {
                        caller.error.get_or_insert_with(|| error.clone());
                    }
                }
            }

            if is_retried {
                self.waiting.entry(tp).or_insert(entry).send_at = retry_at;
            }
        }
    }

    /// The partitions were lost, so nothing that is queued may be sent under a later membership.
    pub(super) fn fail_all(&mut self, error: &ClientError) {
        self.waiting.clear();
        self.in_flight.iter_mut().for_each(BTreeMap::clear);
        for caller in self.callers.iter_mut().filter(|caller| !caller.open.is_empty()) {
            caller.open.clear();
            caller.error.get_or_insert_with(|| error.clone());
        }
    }

    pub(super) fn take_finished(&mut self) -> Vec<(R, Result<()>)> {
        let finished = self.callers.extract_if(.., |caller| caller.open.is_empty());
        finished.map(|caller| (caller.reply, caller.error.map_or(Ok(()), Err))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consumer::topic_partition;

    const ERROR: ClientError = ClientError::Closed;

    /// `offsets` are of partitions 0, 1 and so on.
    fn push(commits: &mut Commits<CommitKind>, kind: CommitKind, offsets: &[i64]) {
        let at = |offset| Position { topic_id: TopicId::ZERO, leader_epoch: LeaderEpoch::NONE, offset: Offset(offset) };
        let positions = (0..).zip(offsets).map(|(index, offset)| (topic_partition("t", index).unwrap(), at(*offset)));
        commits.push(Commit { positions: positions.collect(), kind }, kind, MonoTime(10));
    }

    fn sent(commits: &mut Commits<CommitKind>, now: u64) -> Vec<i64> {
        commits.next_request(MonoTime(now)).into_iter().flatten().map(|(_, position)| position.offset.0).collect()
    }

    #[test]
    fn a_retry_sends_only_the_newest_offset_and_answers_every_caller() {
        let mut commits = Commits::new();
        push(&mut commits, CommitKind::Named, &[1]);
        assert_eq!(sent(&mut commits, 0), [1]);
        push(&mut commits, CommitKind::Positions, &[2]);
        push(&mut commits, CommitKind::Last, &[]);
        assert!(sent(&mut commits, 0).is_empty());
        commits.on_response(|_| Outcome::Retry(ERROR), MonoTime(1));
        assert_eq!((commits.take_finished(), sent(&mut commits, 1)), (vec![], vec![2]));
        commits.on_response(|_| Outcome::Stored, MonoTime(2));
        assert_eq!(commits.take_finished().iter().filter(|(_, result)| result.is_ok()).count(), 3);
    }

    #[test]
    fn a_failing_partition_neither_delays_nor_resends_the_others() {
        let mut commits = Commits::new();
        push(&mut commits, CommitKind::Positions, &[1, 2, 3]);
        sent(&mut commits, 0);
        let outcomes = [Outcome::Stored, Outcome::TopicDeleted(ERROR), Outcome::Retry(ERROR)];
        let outcome_of = |tp: &TopicPartition| outcomes[tp.partition.0 as usize].clone();
        commits.on_response(outcome_of, MonoTime(5));
        push(&mut commits, CommitKind::Positions, &[4, 5]);
        assert_eq!(sent(&mut commits, 1), [4, 5]);
        commits.on_response(outcome_of, MonoTime(5));
        assert_eq!((commits.take_finished(), sent(&mut commits, 5)), (vec![(CommitKind::Positions, Ok(()))], vec![3]));
        commits.on_response(outcome_of, MonoTime(10));
        assert_eq!((commits.take_finished(), commits.send_at()), (vec![(CommitKind::Positions, Err(ERROR))], None));
    }

    #[test]
    fn a_commit_of_lost_partitions_is_not_retried() {
        let mut commits = Commits::new();
        push(&mut commits, CommitKind::Named, &[1]);
        sent(&mut commits, 0);
        commits.fail_all(&ERROR);
        commits.on_response(|_| Outcome::Retry(ERROR), MonoTime(1));
        assert_eq!((commits.take_finished(), commits.send_at()), (vec![(CommitKind::Named, Err(ERROR))], None));
    }
}
