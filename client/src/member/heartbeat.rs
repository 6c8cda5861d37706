//! The requests that keep and end a membership.

use std::time::Duration;

use thalweg_wire::messages::consumer_group_heartbeat::TopicPartitions;
use thalweg_wire::messages::leave_group::MemberIdentity;
use thalweg_wire::messages::{
    ConsumerGroupHeartbeatRequest, HeartbeatRequest, LeaveGroupRequest, ShareGroupHeartbeatRequest,
};

use super::server_assigned::{Heartbeat, Response};
use super::{Coordinator, Generation, by_topic, millis};
use crate::error::Result;

/// The kinds of group that the coordinator assigns.
#[derive(Clone, Debug)]
pub(crate) enum ServerGroup {
    Consumer { assignor: Option<String>, rack: Option<String> },
    Share,
}

impl Coordinator {
    pub(super) async fn classic_heartbeat(&self, generation: Generation) -> Result<()> {
        let request = HeartbeatRequest {
            group_id: self.group_id.clone(),
            generation_id: generation.generation_id,
            member_id: generation.member_id,
            group_instance_id: self.instance_id.clone(),
        };
        self.check(self.call(&request, i16::MAX).await?.error_code, None)
    }

    pub(super) async fn classic_leave(&self, member_id: String, reason: &str) -> Result<()> {
        if member_id.is_empty() {
            return Ok(());
        }
        let (group_instance_id, reason) = (self.instance_id.clone(), Some(reason.to_owned()));
        let request = LeaveGroupRequest {
            group_id: self.group_id.clone(),
            member_id: member_id.clone(),
            members: vec![MemberIdentity { member_id, group_instance_id, reason }],
        };
        self.check(self.call(&request, i16::MAX).await?.error_code, None)
    }

    /// A static member keeps its partitions until its session ends.
    pub(super) async fn leave(&self, group: ServerGroup, member_id: String) -> Result<()> {
        let generation = Generation { member_id, generation_id: if self.instance_id.is_some() { -2 } else { -1 } };
        self.heartbeat(group, Heartbeat { generation, report: None }).await.map(drop)
    }

    pub(super) async fn heartbeat(&self, group: ServerGroup, heartbeat: Heartbeat) -> Result<Response> {
        // The two responses have the same fields.
        macro_rules! call {
            ($request:expr) => {{
                let response = self.call(&$request, i16::MAX).await?;
                self.check(response.error_code, response.error_message)?;
                let assignment = response.assignment.map(|assignment| {
                    let topics = assignment.topic_partitions.iter();
                    topics.flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, *index))).collect()
                });
                let interval_ms = response.heartbeat_interval_ms.max(INTERVAL_MS_MIN).unsigned_abs();
                Ok(Response {
                    epoch: response.member_epoch,
                    interval: Duration::from_millis(interval_ms.into()),
                    assignment,
                })
            }};
        }

        let (group_id, instance_id) = (self.group_id.clone(), self.instance_id.clone());
        let Generation { member_id, generation_id: member_epoch } = heartbeat.generation;
        let ServerGroup::Consumer { assignor, rack } = group else {
            let subscribed_topic_names = heartbeat.report.map(|report| report.topics);
            let request =
                ShareGroupHeartbeatRequest { group_id, member_id, member_epoch, rack_id: None, subscribed_topic_names };
            return call!(request);
        };

        let mut request =
            ConsumerGroupHeartbeatRequest { group_id, member_id, member_epoch, instance_id, ..Default::default() };
        if let Some(report) = heartbeat.report {
            let owned = by_topic(report.owned).map(|(topic_id, partitions)| TopicPartitions { topic_id, partitions });
            request.rebalance_timeout_ms = millis(self.max_poll_interval);
            request.subscribed_topic_names = Some(report.topics);
            request.subscribed_topic_regex = Some(report.pattern);
            request.topic_partitions = Some(owned.collect());
            (request.server_assignor, request.rack_id) = (assignor, rack);
        }
        call!(request)
    }
}

const INTERVAL_MS_MIN: i32 = 10;
