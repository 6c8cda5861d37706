//! How partitions pass between the group and the application, without I/O.

use std::collections::BTreeMap;

use thalweg_model::{ErrorCode, TopicId, TopicPartition};

use crate::error::{ClientError, Result};

/// The ids are zero in a classic group, which assigns by name.
pub(crate) type Assignment = BTreeMap<TopicPartition, TopicId>;

/// One change waits for the application at a time. Only a loss replaces a waiting change.
#[derive(Debug, Default)]
pub(super) struct Handover {
    /// What the application has confirmed.
    pub(super) owned: Assignment,
    waiting: Option<Change>,
    change_count: u64,
    /// Why commits are refused until the application has confirmed a loss.
    pub(super) lost_by: Option<ErrorCode>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Change {
    pub(super) number: u64,
    pub(crate) kind: ChangeKind,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ChangeKind {
    /// Read exactly these partitions.
    Assign(Assignment, Generation),
    /// A classic member is about to join. An eager one gives up everything first.
    PrepareJoin { keeps_partitions: bool },
    /// Drop all partitions without a commit, and report the error.
    Lose(Option<ClientError>),
}

/// Identifies a member within one generation or member epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Generation {
    pub(crate) member_id: String,
    pub(crate) generation_id: i32,
}

impl Handover {
    pub(super) fn waiting(&self) -> Option<&Change> {
        self.waiting.as_ref()
    }

    /// What the application holds once it has taken a waiting assignment.
    pub(super) fn offered(&self) -> &Assignment {
        match self.waiting.as_ref().map(|change| &change.kind) {
            Some(ChangeKind::Assign(assignment, _)) => assignment,
            Some(ChangeKind::PrepareJoin { .. } | ChangeKind::Lose(_)) | None => &self.owned,
        }
    }

    pub(super) fn offer(&mut self, kind: ChangeKind) {
        self.change_count += 1;
        self.waiting = Some(Change { number: self.change_count, kind });
    }

    pub(super) fn lose(&mut self, code: ErrorCode, failure: Option<ClientError>) {
        let is_fenced = matches!(failure, Some(ClientError::FencedInstance { .. }));
        self.lost_by = Some(if is_fenced { ErrorCode::FencedInstanceId } else { code });
        self.offer(ChangeKind::Lose(failure));
    }

    pub(super) fn confirm(&mut self, change_number: u64) {
        match self.waiting.take_if(|change| change.number == change_number).map(|change| change.kind) {
            Some(ChangeKind::Assign(assignment, _)) => self.owned = assignment,
            Some(ChangeKind::PrepareJoin { keeps_partitions: false } | ChangeKind::Lose(_)) => {
                (self.owned, self.lost_by) = (Assignment::new(), None);
            }
            Some(ChangeKind::PrepareJoin { keeps_partitions: true }) | None => {}
        }
    }

    /// Plays the application.
    #[cfg(test)]
    pub(super) fn accept(&mut self) -> ChangeKind {
        let change = self.waiting.clone().unwrap();
        self.confirm(change.number);
        change.kind
    }
}

impl Change {
    /// Returns the error of a loss once, so that the next poll confirms the loss and joins again. The error of a
    /// static member that was replaced stays.
    pub(crate) fn report(&mut self) -> Result<()> {
        let ChangeKind::Lose(failure) = &mut self.kind else { return Ok(()) };
        match failure {
            Some(error @ ClientError::FencedInstance { .. }) => Err(error.clone()),
            _ => failure.take().map_or(Ok(()), Err),
        }
    }
}
