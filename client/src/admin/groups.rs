//! Groups and their offsets.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use thalweg_model::{ErrorCode, NodeId, TopicPartition};
use thalweg_wire::codec::Request;
use thalweg_wire::messages::describe_groups::{DescribedGroup, DescribedGroupMember};
use thalweg_wire::messages::offset_delete::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use thalweg_wire::messages::offset_fetch::OffsetFetchRequestGroup;
use thalweg_wire::messages::{
    DeleteGroupsRequest, DescribeGroupsRequest, ListGroupsRequest, OffsetDeleteRequest, OffsetFetchRequest,
};

use super::Admin;
use super::coordinators::{ByGroup, GroupsCall, only};
use crate::client::Lane;
use crate::consumer::protocol::{Assignment, Subscription, TopicPartitions};
use crate::consumer::{CommittedOffset, committed_of};
use crate::error::{ClientError, Result};

/// A group in a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupListing {
    pub group_id: String,
    /// `consumer` for consumers; other programs have their own.
    pub protocol_type: String,
    /// Empty from brokers before Kafka 2.6.
    pub state: String,
    /// `classic`, `consumer`, `share` or `streams`; empty from brokers before Kafka 3.8.
    pub kind: String,
    /// The broker that coordinates it.
    pub coordinator: NodeId,
}

/// The answer of [`Admin::available_groups`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AvailableGroups {
    /// Sorted by id.
    pub found: Vec<GroupListing>,
    /// The brokers whose groups are unknown, each with its last error.
    pub missing: BTreeMap<NodeId, ClientError>,
}

/// A group with its members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    pub group_id: String,
    pub state: String,
    pub protocol_type: String,
    /// The assignor that the group chose; empty without members.
    pub protocol: String,
    pub coordinator: NodeId,
    pub members: Vec<GroupMember>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMember {
    pub member_id: String,
    pub group_instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    /// `None` if it is not a consumer's.
    pub subscription: Option<Vec<String>>,
    /// `None` if it is not a consumer's.
    pub assignment: Option<TopicPartitions>,
}

impl Admin {
    /// All groups, by id: each broker lists those it coordinates.
    ///
    /// # Errors
    /// A broker neither answers nor leaves the cluster in time; see [`Admin::available_groups`].
    pub async fn groups(&self) -> Result<Vec<GroupListing>> {
        let AvailableGroups { found, missing } = self.available_groups(Duration::MAX).await?;
        missing.into_values().next().map_or(Ok(found), Err)
    }

    /// The groups of the brokers that answer.
    ///
    /// A failover moves a broker's groups to the others. While one fails, all are therefore asked again, for the shortest of
    /// `retry_for`, the request timeout and 15 s.
    ///
    /// # Errors
    /// No broker lists its groups, or an error is not retriable.
    pub async fn available_groups(&self, retry_for: Duration) -> Result<AvailableGroups> {
        let deadline = Instant::now() + retry_for.min(self.client.failover_wait());
        let mut backoff = self.client.backoff();
        loop {
            let listed = self.list_groups_once().await;
            let may_improve =
                listed.as_ref().map_or_else(ClientError::is_retriable, |listed| !listed.missing.is_empty());
            if !may_improve || Instant::now() >= deadline {
                return listed;
            }
            tokio::time::sleep(backoff.next(rand::random())).await;
        }
    }

    async fn list_groups_once(&self) -> Result<AvailableGroups> {
        let nodes = Vec::from_iter(self.client.fetch_brokers().await?.brokers.into_keys());
        let answers = join_all(nodes.iter().map(|node| self.groups_of(*node))).await;

        let (mut found, mut missing) = (BTreeMap::new(), BTreeMap::new());
        for (node, answer) in nodes.iter().zip(answers) {
            match answer {
                Ok(groups) => found.extend(groups.into_iter().map(|group| (group.group_id.clone(), group))),
                Err(error) if !error.is_retriable() || missing.len() + 1 == nodes.len() => return Err(error),
                Err(error) => _ = missing.insert(*node, error),
            }
        }
        Ok(AvailableGroups { found: found.into_values().collect(), missing })
    }

    async fn groups_of(&self, node: NodeId) -> Result<Vec<GroupListing>> {
        let answer = self.client.read_node(node, &ListGroupsRequest::default()).await?;
        ClientError::check(answer.error_code, || format!("groups of broker {node}"), None)?;
        let listings = answer.groups.into_iter().map(|group| GroupListing {
            group_id: group.group_id,
            protocol_type: group.protocol_type,
            state: group.group_state,
            kind: group.group_type,
            coordinator: node,
        });
        Ok(listings.collect())
    }

    /// A group of any kind. [`Admin::group_details`] also tells the kind.
    ///
    /// # Errors
    /// [`ErrorCode::GroupIdNotFound`] if there is no such group.
    pub async fn describe_group(&self, group_id: &str) -> Result<GroupDescription> {
        Ok(self.group_details(group_id).await?.description)
    }

    pub(super) async fn describe_classic_groups(&self, ids: &[String]) -> ByGroup<GroupDescription> {
        let call = GroupsCall {
            api: "DescribeGroups",
            version_max: i16::MAX,
            request: |ids| DescribeGroupsRequest { groups: ids.to_vec(), include_authorized_operations: false },
            results: |node, _, response| {
                response.groups.into_iter().map(|group| (group.group_id.clone(), describe(group, node))).collect()
            },
        };
        self.call_coordinators(ids, &call).await
    }

    /// Every offset that the group has stored.
    ///
    /// # Errors
    /// The coordinator does not answer.
    pub async fn group_offsets(&self, group_id: &str) -> Result<BTreeMap<TopicPartition, CommittedOffset>> {
        only(self.offsets_of_groups(&[group_id.to_owned()]).await)
    }

    /// As [`Admin::group_offsets`] for each id. The groups of a coordinator share their requests.
    pub async fn offsets_of_groups(&self, ids: &[String]) -> ByGroup<BTreeMap<TopicPartition, CommittedOffset>> {
        let call = GroupsCall {
            api: "OffsetFetch",
            version_max: LAST_FETCH_VERSION_WITH_NAMES,
            request: |ids| {
                let group =
                    |id: &String| OffsetFetchRequestGroup { group_id: id.clone(), topics: None, ..Default::default() };
                let groups = ids.iter().map(group).collect();
                OffsetFetchRequest { group_id: ids[0].clone(), topics: None, groups, require_stable: false }
            },
            results: |_, first_id, response| committed_of(first_id, response),
        };
        self.call_coordinators(ids, &call).await
    }

    /// Removes a group and its offsets.
    ///
    /// # Errors
    /// It has members, or does not exist.
    pub async fn delete_group(&self, group_id: &str) -> Result<()> {
        only(self.delete_groups(&[group_id.to_owned()]).await)
    }

    /// As [`Admin::delete_group`] for each id. The groups of a coordinator share their requests.
    pub async fn delete_groups(&self, ids: &[String]) -> ByGroup<()> {
        let call = GroupsCall {
            api: "DeleteGroups",
            version_max: i16::MAX,
            request: |ids| DeleteGroupsRequest { groups_names: ids.to_vec() },
            results: |_, _, response| {
                let results = response.results.into_iter().map(|one| {
                    let subject = || format!("group {}", one.group_id);
                    (one.group_id.clone(), ClientError::check(one.error_code, subject, one.error_message.clone()))
                });
                results.collect()
            },
        };
        self.call_coordinators(ids, &call).await
    }

    /// Removes a group's offsets of some partitions.
    ///
    /// # Errors
    /// A member is subscribed to the topic, or the group does not exist.
    pub async fn delete_group_offsets(&self, group_id: &str, partitions: &[TopicPartition]) -> Result<()> {
        let mut topics: BTreeMap<&str, Vec<OffsetDeleteRequestPartition>> = BTreeMap::new();
        for tp in partitions {
            let partition = OffsetDeleteRequestPartition { partition_index: tp.partition.0 };
            topics.entry(tp.topic.as_str()).or_default().push(partition);
        }
        let topic = |(name, partitions): (&str, _)| OffsetDeleteRequestTopic { name: name.to_owned(), partitions };
        let request =
            OffsetDeleteRequest { group_id: group_id.to_owned(), topics: topics.into_iter().map(topic).collect() };
        let (_, answer) = self.call_coordinator(group_id, &request, i16::MAX).await?;
        ClientError::check(answer.error_code, || format!("group {group_id}"), None)?;
        for topic in answer.topics {
            for p in topic.partitions {
                let subject = || format!("offset of {}-{} in group {group_id}", topic.name, p.partition_index);
                ClientError::check(p.error_code, subject, None)?;
            }
        }
        Ok(())
    }

    pub(super) async fn call_coordinator<R: Request>(
        &self,
        group_id: &str,
        request: &R,
        version_max: i16,
    ) -> Result<(NodeId, R::Response)> {
        self.client
            .retrying(|| async {
                let node = self.client.find_group_coordinator(group_id).await?;
                let connection = self.client.connection(node, Lane::Control).await?;
                Ok((node, connection.call_at_most(request, version_max, Duration::ZERO).await?))
            })
            .await
    }
}

fn describe(group: DescribedGroup, coordinator: NodeId) -> Result<GroupDescription> {
    // Versions before 6 call a group that does not exist dead (KIP-1043).
    let is_dead = group.error_code == 0 && group.group_state == "Dead";
    let (code, message) =
        if is_dead { (ErrorCode::GroupIdNotFound.code(), None) } else { (group.error_code, group.error_message) };
    ClientError::check(code, || format!("group {}", group.group_id), message)?;

    let is_consumer = group.protocol_type == "consumer";
    Ok(GroupDescription {
        group_id: group.group_id,
        state: group.group_state,
        protocol_type: group.protocol_type,
        protocol: group.protocol_data,
        coordinator,
        members: group.members.into_iter().map(|member| describe_member(member, is_consumer)).collect(),
    })
}

fn describe_member(member: DescribedGroupMember, is_consumer: bool) -> GroupMember {
    let subscription = || Subscription::decode(member.member_metadata.clone()).ok().map(|read| read.topics);
    let assignment = || Assignment::decode(member.member_assignment.clone()).ok().map(|read| read.partitions);
    GroupMember {
        subscription: is_consumer.then(subscription).flatten(),
        assignment: is_consumer.then(assignment).flatten(),
        member_id: member.member_id,
        group_instance_id: member.group_instance_id,
        client_id: member.client_id,
        client_host: member.client_host,
    }
}

const LAST_FETCH_VERSION_WITH_NAMES: i16 = 9;
