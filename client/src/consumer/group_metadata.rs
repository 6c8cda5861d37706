//! The group membership that offsets in a transaction are checked against (KIP-447).

use super::Consumer;
use crate::error::{ClientError, Result};

/// A group and, for a member, its generation. The coordinator refuses offsets of an outdated generation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMetadata {
    pub(crate) group_id: String,
    pub(crate) generation_id: i32,
    pub(crate) member_id: String,
    pub(crate) group_instance_id: Option<String>,
}

impl GroupMetadata {
    /// For an application that assigns partitions itself. Only its transactional id fences an older instance.
    pub fn without_member(group_id: impl Into<String>) -> GroupMetadata {
        GroupMetadata {
            group_id: group_id.into(),
            generation_id: -1,
            member_id: String::new(),
            group_instance_id: None,
        }
    }
}

impl Consumer {
    /// The membership under which the last poll returned its records, for
    /// [`TransactionalProducer::send_offsets`](crate::TransactionalProducer::send_offsets).
    ///
    /// If a transaction covers several polls, call this after the first: a rebalance in a later poll rewinds
    /// partitions, and must fail the transaction.
    ///
    /// # Errors
    /// The consumer has no group, or is subscribed and has not joined yet.
    pub fn group_metadata(&self) -> Result<GroupMetadata> {
        let group = self.need_group()?;
        let group_id = group.member.coordinator.group_id.clone();
        if group.subscription.is_none() {
            return Ok(GroupMetadata::without_member(group_id));
        }
        // Not the current membership: that of an expelled member has generation -1, which no coordinator checks.
        let generation = group.assigned_in.clone().ok_or_else(|| ClientError::InvalidUse {
            what: format!("the consumer has not joined group {group_id} yet"),
            remedy: "poll first".to_owned(),
        })?;
        Ok(GroupMetadata {
            group_id,
            generation_id: generation.generation_id,
            member_id: generation.member_id,
            group_instance_id: group.member.coordinator.instance_id.clone(),
        })
    }
}
