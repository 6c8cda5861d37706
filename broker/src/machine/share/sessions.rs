//! Share sessions (KIP-932): the partitions that each member fetches from this broker.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_model::{ErrorCode, PartitionIndex, TopicId};

use crate::machine::cluster::failovers::Prompts;

/// `C` identifies a connection.
pub(crate) struct ShareSessions<C> {
    sessions: BTreeMap<Member, Session<C>>,
    count_max: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Member {
    pub group: Arc<str>,
    pub id: Arc<str>,
}

pub(crate) type PartitionId = (TopicId, PartitionIndex);

pub(crate) struct Session<C> {
    pub partitions: BTreeSet<PartitionId>,
    pub(crate) prompts: Prompts,
    next_epoch: i32,
    /// The first partition that gave records to the last response with any.
    served: Option<PartitionId>,
    /// The one that opened the session. Others may use the session, but it ends with this one, as in Kafka.
    connection: C,
}

impl<C> ShareSessions<C> {
    pub(crate) fn new(count_max: usize) -> ShareSessions<C> {
        ShareSessions { sessions: BTreeMap::new(), count_max }
    }

    pub(crate) fn count(&self) -> usize {
        self.sessions.len()
    }

    pub(crate) fn connection(&self, member: &Member) -> Option<&C> {
        self.sessions.get(member).map(|session| &session.connection)
    }

    /// Checks a request's epoch. After [`FINAL_EPOCH`], the caller applies the acknowledgements and removes the session.
    pub(crate) fn advance(&mut self, member: &Member, epoch: i32, connection: C) -> Result<&mut Session<C>, ErrorCode> {
        if epoch == INITIAL_EPOCH {
            if self.sessions.remove(member).is_none() && self.sessions.len() >= self.count_max {
                return Err(ErrorCode::ShareSessionLimitReached);
            }
            let session = Session {
                partitions: BTreeSet::new(),
                prompts: Prompts::default(),
                next_epoch: 1,
                served: None,
                connection,
            };
            return Ok(self.sessions.entry(member.clone()).or_insert(session));
        }
        let session = self.sessions.get_mut(member).ok_or(ErrorCode::ShareSessionNotFound)?;
        if epoch != session.next_epoch && epoch != FINAL_EPOCH {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        session.next_epoch = session.next_epoch.checked_add(1).unwrap_or(1);
        Ok(session)
    }

    /// Notes the first partition that gave records to a response.
    pub(crate) fn served(&mut self, member: &Member, id: PartitionId) {
        if let Some(session) = self.sessions.get_mut(member) {
            session.served = Some(id);
        }
    }

    pub(crate) fn remove(&mut self, member: &Member) {
        self.sessions.remove(member);
    }

    pub(crate) fn members_with(&self, matches: impl Fn(&C) -> bool) -> Vec<Member> {
        let found = self.sessions.iter().filter(|(_, session)| matches(&session.connection));
        found.map(|(member, _)| member.clone()).collect()
    }
}

impl<C> Session<C> {
    /// The partitions with records take turns at the front, so a backlog gets no extra turns from idle partitions.
    pub(crate) fn fetch_order(&self) -> Vec<PartitionId> {
        let mut order = Vec::from_iter(self.partitions.iter().copied());
        let first = order.partition_point(|id| Some(*id) <= self.served);
        order.rotate_left(first);
        order
    }
}

pub(crate) const INITIAL_EPOCH: i32 = 0;
pub(crate) const FINAL_EPOCH: i32 = -1;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_belongs_to_the_connection_that_opened_it() {
        let (mut sessions, member) = (ShareSessions::new(1), Member { group: "g".into(), id: "m".into() });
        for (epoch, connection, owner) in [(INITIAL_EPOCH, 'a', 'a'), (1, 'b', 'a'), (INITIAL_EPOCH, 'b', 'b')] {
            assert!(sessions.advance(&member, epoch, connection).is_ok());
            assert_eq!(sessions.connection(&member), Some(&owner));
        }
    }
}
