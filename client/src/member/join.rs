//! The two requests of a classic join, and the leader's work between them.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, TopicId};
use thalweg_wire::messages::join_group::{JoinGroupRequestProtocol, JoinGroupResponseMember};
use thalweg_wire::messages::sync_group::SyncGroupRequestAssignment;
use thalweg_wire::messages::{JoinGroupRequest, JoinGroupResponse, SyncGroupRequest};
use tracing::warn;

use super::classic::{ClassicConfig, Join, Synced};
use super::{Coordinator, millis};
use crate::consumer::assignor::Member;
use crate::consumer::protocol::{Assignment, Held, Subscription};
use crate::consumer::{Assignor, topic_partition};
use crate::error::{ClientError, Result};
use crate::metadata::TopicInfo;

pub(super) enum Joined {
    /// Join again with this member id (KIP-394).
    NeedsId(String),
    Accepted(Box<JoinGroupResponse>),
}

impl Coordinator {
    pub(super) async fn join(&self, config: ClassicConfig, join: Join) -> Result<Joined> {
        let protocol = |assignor: &Assignor| {
            let subscription = Subscription {
                topics: join.topics.iter().cloned().collect(),
                user_data: (*assignor == Assignor::Sticky).then(|| join.held.encode()),
                owned: join.owned.clone(),
                generation_id: join.generation.generation_id,
                rack_id: None,
            };
            JoinGroupRequestProtocol { name: assignor.name().to_owned(), metadata: subscription.encode() }
        };
        let request = JoinGroupRequest {
            group_id: self.group_id.clone(),
            session_timeout_ms: millis(config.session_timeout),
            rebalance_timeout_ms: millis(self.max_poll_interval),
            member_id: join.generation.member_id.clone(),
            group_instance_id: self.instance_id.clone(),
            protocol_type: PROTOCOL_TYPE.to_owned(),
            protocols: config.assignors.iter().map(protocol).collect(),
            reason: None,
        };

        let response = self.call_and_wait(&request).await?;
        if response.error_code == ErrorCode::MemberIdRequired.code() {
            return Ok(Joined::NeedsId(response.member_id));
        }
        self.check(response.error_code, None)?;
        Ok(Joined::Accepted(Box::new(response)))
    }

    /// The leader brings the group's assignment, and every member takes its own.
    pub(super) async fn sync(&self, joined: JoinGroupResponse) -> Result<Synced> {
        let name = joined.protocol_name.as_deref().unwrap_or_default();
        let assignor = Assignor::from_name(name).ok_or_else(|| ClientError::InvalidUse {
            what: format!("group {} chose the assignor '{name}', which is not known here", self.group_id),
            remedy: "let all members use range, roundrobin, sticky or cooperative-sticky".to_owned(),
        })?;

        let (mut synced, mut assignments) = (Synced::default(), Vec::new());
        if joined.leader == joined.member_id {
            let members = joined.members.into_iter().map(|member| self.read_member(member, assignor)).collect();
            synced.counts = self.partition_counts(&members).await?;
            if joined.skip_assignment {
                self.limit_to_assigned(&mut synced.counts).await;
            } else {
                assignments.extend(assignor.assign(&members, &synced.counts).into_iter().map(
                    |(member_id, partitions)| {
                        let assignment = Assignment { partitions, user_data: None }.encode();
                        SyncGroupRequestAssignment { member_id, assignment }
                    },
                ));
            }
        }

        let request = SyncGroupRequest {
            group_id: self.group_id.clone(),
            generation_id: joined.generation_id,
            member_id: joined.member_id,
            group_instance_id: self.instance_id.clone(),
            protocol_type: Some(PROTOCOL_TYPE.to_owned()),
            protocol_name: joined.protocol_name,
            assignments,
        };
        let response = self.call_and_wait(&request).await?;
        self.check(response.error_code, None)?;

        let assignment = Assignment::decode(response.assignment).map_err(|error| ClientError::Malformed {
            what: "SyncGroup",
            address: format!("the leader of group {}", self.group_id),
            detail: error.to_string(),
        })?;
        for (topic, indexes) in assignment.partitions {
            for index in indexes {
                synced.assignment.insert(topic_partition(&topic, index)?, TopicId::ZERO);
            }
        }
        Ok(synced)
    }

    fn read_member(&self, member: JoinGroupResponseMember, assignor: Assignor) -> (String, Member) {
        let mut subscription = Subscription::decode(member.metadata).unwrap_or_else(|error| {
            warn!(group = self.group_id, member = member.member_id, %error, "member gets nothing");
            Subscription::default()
        });
        if assignor == Assignor::Sticky {
            let held = subscription.user_data.take().map(Held::decode).and_then(Result::ok).unwrap_or_default();
            (subscription.owned, subscription.generation_id) = (held.partitions, held.generation_id);
        }
        (member.member_id, Member { group_instance_id: member.group_instance_id, subscription })
    }

    /// Of every topic that a member wants; 0 for one that does not exist.
    async fn partition_counts(&self, members: &BTreeMap<String, Member>) -> Result<BTreeMap<String, i32>> {
        let topics: BTreeSet<String> =
            members.values().flat_map(|member| member.subscription.topics.clone()).collect_tree();
        let metadata = self.client.ask_topics(topics.iter().cloned().collect()).await?;
        let with_count = |name: String| {
            let topic = metadata.topic(&name).filter(|topic| topic.error.is_none());
            (name, topic.map_or(0, TopicInfo::partition_count))
        };
        Ok(topics.into_iter().map(with_count).collect())
    }

    /// A static leader that returns keeps the old assignment (KIP-814), which lacks partitions added in its absence.
    async fn limit_to_assigned(&self, counts: &mut BTreeMap<String, i32>) {
        let Ok(group) = self.client.admin().describe_group(&self.group_id).await else { return };
        for (topic, count) in counts {
            let indexes = group.members.iter().filter_map(|member| member.assignment.as_ref()?.get(topic)).flatten();
            *count = indexes.max().map_or(0, |last| last.saturating_add(1));
        }
    }
}

const PROTOCOL_TYPE: &str = "consumer";
