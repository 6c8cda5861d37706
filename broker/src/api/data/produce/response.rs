//! Builds the response to a produce request from the outcomes of its batches.

use thalweg_model::{ErrorCode, PartitionIndex};
use thalweg_wire::messages::ProduceResponse;
use thalweg_wire::messages::produce::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, TopicProduceResponse,
};

use super::Topic;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::machine::api::error_codes;
use crate::partition::ack::AppendOutcome;

pub(super) fn respond(
    services: &Services,
    cx: &RequestContext,
    topics: Vec<Topic>,
    outcomes: Vec<AppendOutcome>,
) -> ProduceResponse {
    let mut outcomes = outcomes.into_iter();
    let mut leaders = Leaders { services, cx, endpoints: Vec::new() };
    let responses = topics.into_iter().map(|topic| {
        let results = topic.partitions.iter().zip(&mut outcomes);
        let partition_responses = results.map(|(index, outcome)| leaders.partition(&topic.name, *index, outcome));
        TopicProduceResponse {
            partition_responses: partition_responses.collect(),
            name: topic.name,
            topic_id: topic.id,
        }
    });
    let responses = responses.collect();
    let mut response = ProduceResponse { responses, node_endpoints: leaders.endpoints, ..Default::default() };
    error_codes::adapt(&mut response, cx.version());
    response
}

/// Collects the current leaders and their addresses for a client that sent to the wrong broker (KIP-951).
struct Leaders<'a> {
    services: &'a Services,
    cx: &'a RequestContext,
    endpoints: Vec<NodeEndpoint>,
}

impl Leaders<'_> {
    fn partition(&mut self, topic: &str, index: i32, outcome: AppendOutcome) -> PartitionProduceResponse {
        let current_leader = match outcome.error {
            ErrorCode::NotLeaderOrFollower if self.cx.version() >= LEADER_VERSION_MIN => self.leader(topic, index),
            _ => LeaderIdAndEpoch::default(),
        };
        let message = outcome.message;
        let record_errors = outcome.record_indexes.into_iter();
        PartitionProduceResponse {
            index,
            error_code: outcome.error.code(),
            base_offset: outcome.base_offset.0,
            log_append_time_ms: outcome.log_append_time.0,
            log_start_offset: outcome.log_start_offset.0,
            record_errors: record_errors
                .map(|batch_index| BatchIndexAndErrorMessage {
                    batch_index,
                    batch_index_error_message: message.clone(),
                })
                .collect(),
            error_message: message,
            current_leader,
        }
    }

    fn leader(&mut self, topic: &str, index: i32) -> LeaderIdAndEpoch {
        let image = self.services.next_image();
        let found = image.partition(topic, PartitionIndex(index));
        let Some((leader, epoch)) = found.and_then(|found| Some((found.leader?, found.leader_epoch))) else {
            return LeaderIdAndEpoch::default();
        };
        let broker = image.brokers.get(&leader);
        let address = broker.and_then(|broker| self.cx.address_of(self.services, leader, broker));
        if let Some((host, port)) = address
            && !self.endpoints.iter().any(|endpoint| endpoint.node_id == leader.0)
        {
            let rack = broker.and_then(|broker| broker.rack.clone());
            self.endpoints.push(NodeEndpoint { node_id: leader.0, host, port: i32::from(port), rack });
        }
        LeaderIdAndEpoch { leader_id: leader.0, leader_epoch: epoch.0 }
    }
}

const LEADER_VERSION_MIN: i16 = 10;
