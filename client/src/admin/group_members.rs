//! Removes members from a group on their behalf.

use std::time::Duration;

use thalweg_model::ErrorCode;
use thalweg_wire::codec::Request;
use thalweg_wire::messages::leave_group::MemberIdentity;
use thalweg_wire::messages::{LeaveGroupRequest, ShareGroupHeartbeatRequest};

use super::Admin;
use super::group_kinds::GroupKind;
use super::groups::GroupMember;
use crate::client::Lane;
use crate::error::{ClientError, Result};

impl Admin {
    /// Removes members of a group of this `kind`, so that the others get their partitions at once. A member that is still
    /// running joins again after its next heartbeat. Needs Read on the group.
    ///
    /// Returns the ids of the removed members. It lacks those that the coordinator did not know, as after a retry. Apache
    /// Kafka and Thalweg 0.5 know no member of a streams group.
    ///
    /// # Errors
    /// The user may not read the group, or its coordinator does not answer. Some members may have been removed.
    pub async fn remove_group_members(
        &self,
        group_id: &str,
        kind: GroupKind,
        members: &[GroupMember],
    ) -> Result<Vec<String>> {
        let codes = match kind {
            _ if members.is_empty() => Vec::new(),
            GroupKind::Classic | GroupKind::Consumer => self.leave_for(group_id, members).await?,
            GroupKind::Share => self.leave_share_group_for(group_id, members).await?,
        };
        let mut removed = Vec::new();
        for (member_id, code) in codes {
            if !GONE.iter().any(|gone| gone.code() == code) {
                ClientError::check(code, || format!("member {member_id} of group {group_id}"), None)?;
                removed.push(member_id);
            }
        }
        Ok(removed)
    }

    /// Returns each member's id and error code.
    async fn leave_for(&self, group_id: &str, members: &[GroupMember]) -> Result<Vec<(String, i16)>> {
        // With the instance id alone, a late request would remove the member's successor.
        let identity = |member: &GroupMember| MemberIdentity {
            member_id: member.member_id.clone(),
            group_instance_id: member.group_instance_id.clone(),
            reason: Some(REASON.to_owned()),
        };
        let request = LeaveGroupRequest {
            group_id: group_id.to_owned(),
            members: members.iter().map(identity).collect(),
            ..LeaveGroupRequest::default()
        };
        let response = self.call_until_accepted(group_id, &request, |response| response.error_code).await?;
        Ok(response.members.into_iter().map(|member| (member.member_id, member.error_code)).collect())
    }

    /// As [`Admin::leave_for`]. A share group has no LeaveGroup, so this sends each member's last heartbeat.
    async fn leave_share_group_for(&self, group_id: &str, members: &[GroupMember]) -> Result<Vec<(String, i16)>> {
        let mut codes = Vec::new();
        for member in members {
            let request = ShareGroupHeartbeatRequest {
                group_id: group_id.to_owned(),
                member_id: member.member_id.clone(),
                member_epoch: LEAVE_EPOCH,
                rack_id: None,
                subscribed_topic_names: None,
            };
            let code = match self.call_until_accepted(group_id, &request, |response| response.error_code).await {
                Err(ClientError::Broker { code: ErrorCode::UnknownMemberId, .. }) => ErrorCode::UnknownMemberId.code(),
                response => response?.error_code,
            };
            codes.push((request.member_id, code));
        }
        Ok(codes)
    }

    /// Calls the group's coordinator, and again while `error_code` finds a retriable error.
    async fn call_until_accepted<R: Request>(
        &self,
        group_id: &str,
        request: &R,
        error_code: fn(&R::Response) -> i16,
    ) -> Result<R::Response> {
        self.client
            .retrying(|| async {
                let node = self.client.find_group_coordinator(group_id).await?;
                let connection = self.client.connection(node, Lane::Control).await?;
                let response = connection.call_at_most(request, i16::MAX, Duration::ZERO).await?;
                ClientError::check(error_code(&response), || format!("group {group_id}"), None)?;
                Ok(response)
            })
            .await
    }
}

/// The words of Kafka's admin client, by which Thalweg's timeline tells a removal from a member's own departure.
const REASON: &str = "member was removed by an admin";
/// The member has left, or another one has its instance id.
const GONE: [ErrorCode; 2] = [ErrorCode::UnknownMemberId, ErrorCode::FencedInstanceId];
const LEAVE_EPOCH: i32 = -1;
