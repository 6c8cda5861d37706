//! Describes groups of any kind, and rebalances those that the coordinator assigns.

use std::collections::BTreeMap;

use thalweg_inspect::group_rebalance::GroupPlan;
use thalweg_inspect::typed;
use thalweg_model::ErrorCode;
use thalweg_wire::messages::consumer_group_describe::Assignment;
use thalweg_wire::messages::{ConsumerGroupDescribeRequest, ShareGroupDescribeRequest};

use super::{Admin, GroupDescription, GroupMember, StreamsDetails, missing};
use crate::consumer::protocol::TopicPartitions;
use crate::error::{ClientError, Result};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupKind {
    Classic,
    /// KIP-848, or a streams group (KIP-1071), for which [`GroupDetails::streams`] is set.
    Consumer,
    /// KIP-932.
    Share,
}

/// A [`GroupDescription`] with the facts that depend on the kind of group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupDetails {
    pub description: GroupDescription,
    pub kind: GroupKind,
    /// `None` for a classic group.
    pub group_epoch: Option<i32>,
    /// By member id; only for [`GroupKind::Consumer`].
    pub members: BTreeMap<String, MemberDetails>,
    pub streams: Option<StreamsDetails>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberDetails {
    pub member_epoch: i32,
    /// The member's partitions once all moves have finished.
    pub target_assignment: TopicPartitions,
    pub pattern: Option<String>,
    pub rack: Option<String>,
    /// Whether the member still uses the classic protocol.
    pub is_classic: bool,
}

impl GroupKind {
    /// As in [`super::GroupListing::kind`].
    pub fn name(self) -> &'static str {
        match self {
            GroupKind::Classic => "classic",
            GroupKind::Consumer => "consumer",
            GroupKind::Share => "share",
        }
    }
}

impl GroupDetails {
    /// As in [`super::GroupListing::kind`]. Unlike [`GroupKind::name`], it tells streams groups from consumer groups.
    pub fn type_name(&self) -> &'static str {
        if self.streams.is_some() { "streams" } else { self.kind.name() }
    }
}

impl Admin {
    /// # Errors
    /// [`ErrorCode::GroupIdNotFound`] if there is no such group.
    pub async fn group_details(&self, group_id: &str) -> Result<GroupDetails> {
        // Each kind has its own API. Classic is asked again at the end, because a group can change its kind between two requests.
        for kind in [GroupKind::Classic, GroupKind::Consumer, GroupKind::Share] {
            match self.describe_as(group_id, kind).await {
                Err(error) if is_other_kind(&error) => {}
                result => return result,
            }
        }
        match self.describe_streams_group(group_id).await {
            Err(error) if is_other_kind(&error) => self.describe_as(group_id, GroupKind::Classic).await,
            result => result,
        }
    }

    /// The moves that would even out the traffic of a consumer group's members. Thalweg only.
    ///
    /// # Errors
    /// The group is not of [`GroupKind::Consumer`], or its assignor allows no moves.
    pub async fn plan_group_rebalance(&self, group_id: &str) -> Result<GroupPlan> {
        self.inspect_group::<typed::GroupPlan>(group_id).await
    }

    /// Plans the moves and starts them. The members carry them out with their next heartbeats.
    ///
    /// # Errors
    /// As [`Admin::plan_group_rebalance`].
    pub async fn rebalance_group(&self, group_id: &str) -> Result<GroupPlan> {
        self.inspect_group::<typed::GroupRebalance>(group_id).await
    }

    async fn describe_as(&self, group_id: &str, kind: GroupKind) -> Result<GroupDetails> {
        match kind {
            GroupKind::Classic => {
                let description = self.describe_classic_group(group_id).await?;
                Ok(GroupDetails { description, kind, group_epoch: None, members: BTreeMap::new(), streams: None })
            }
            GroupKind::Consumer => self.describe_consumer_group(group_id).await,
            GroupKind::Share => self.describe_share_group(group_id).await,
        }
    }

    async fn describe_consumer_group(&self, group_id: &str) -> Result<GroupDetails> {
        let request = ConsumerGroupDescribeRequest { group_ids: vec![group_id.to_owned()], ..Default::default() };
        let (coordinator, response) = self.call_coordinator(group_id, &request, i16::MAX).await?;
        let group = response.groups.into_iter().next().ok_or_else(|| missing("ConsumerGroupDescribe", group_id))?;
        check_described(group_id, group.error_code, group.error_message)?;
        let named = |assignment: Assignment| -> TopicPartitions {
            assignment.topic_partitions.into_iter().map(|topic| (topic.topic_name, topic.partitions)).collect()
        };
        let (mut members, mut details) = (Vec::new(), BTreeMap::new());
        for member in group.members {
            let detail = MemberDetails {
                member_epoch: member.member_epoch,
                target_assignment: named(member.target_assignment),
                pattern: member.subscribed_topic_regex.filter(|pattern| !pattern.is_empty()),
                rack: member.rack_id,
                is_classic: member.member_type == 0,
            };
            details.insert(member.member_id.clone(), detail);
            members.push(GroupMember {
                member_id: member.member_id,
                group_instance_id: member.instance_id,
                client_id: member.client_id,
                client_host: member.client_host,
                subscription: Some(member.subscribed_topic_names),
                assignment: Some(named(member.assignment)),
            });
        }
        let description = GroupDescription {
            group_id: group.group_id,
            state: group.group_state,
            protocol_type: "consumer".to_owned(),
            protocol: group.assignor_name,
            coordinator,
            members,
        };
        Ok(GroupDetails {
            description,
            kind: GroupKind::Consumer,
            group_epoch: Some(group.group_epoch),
            members: details,
            streams: None,
        })
    }

    async fn describe_share_group(&self, group_id: &str) -> Result<GroupDetails> {
        let request = ShareGroupDescribeRequest { group_ids: vec![group_id.to_owned()], ..Default::default() };
        let (coordinator, response) = self.call_coordinator(group_id, &request, i16::MAX).await?;
        let group = response.groups.into_iter().next().ok_or_else(|| missing("ShareGroupDescribe", group_id))?;
        check_described(group_id, group.error_code, group.error_message)?;
        let members = group.members.into_iter().map(|member| {
            let assigned = member.assignment.topic_partitions.into_iter();
            GroupMember {
                member_id: member.member_id,
                group_instance_id: None,
                client_id: member.client_id,
                client_host: member.client_host,
                subscription: Some(member.subscribed_topic_names),
                assignment: Some(assigned.map(|topic| (topic.topic_name, topic.partitions)).collect()),
            }
        });
        let description = GroupDescription {
            group_id: group.group_id,
            state: group.group_state,
            protocol_type: "share".to_owned(),
            protocol: group.assignor_name,
            coordinator,
            members: members.collect(),
        };
        Ok(GroupDetails {
            description,
            kind: GroupKind::Share,
            group_epoch: Some(group.group_epoch),
            members: BTreeMap::new(),
            streams: None,
        })
    }
}

fn is_other_kind(error: &ClientError) -> bool {
    matches!(error, ClientError::UnsupportedApi { .. } | ClientError::Broker { code: ErrorCode::GroupIdNotFound, .. })
}

/// Kafka lists these APIs even if their kind of group is disabled, and then responds with error 35.
pub(super) fn check_described(group_id: &str, code: i16, message: Option<String>) -> Result<()> {
    let code = if code == ErrorCode::UnsupportedVersion.code() { ErrorCode::GroupIdNotFound.code() } else { code };
    ClientError::check(code, || format!("group {group_id}"), message)
}
