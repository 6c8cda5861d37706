//! ElectLeaders (key 43, versions 0-2): runs preferred and unclean elections (KIP-460).
//!
//! A null list asks for all partitions, and the response then lists only those with an election or a failure. Version 0
//! has only preferred elections, and no top-level error.

use thalweg_model::{ErrorCode, Refusal};
use thalweg_proto::v1;
use thalweg_wire::messages::elect_leaders::{PartitionResult, ReplicaElectionResult};
use thalweg_wire::messages::{ElectLeadersRequest, ElectLeadersResponse};

use crate::api::admin_calls;
use crate::api::group_gateway::{by_topic, code_and_message};
use crate::api::request::RequestContext;
use crate::api::services::Services;

pub(crate) async fn handle(
    services: &Services,
    _: &RequestContext,
    request: ElectLeadersRequest,
) -> ElectLeadersResponse {
    let named: Vec<v1::TopicPartitions> = request
        .topic_partitions
        .iter()
        .flatten()
        .map(|topic| v1::TopicPartitions {
            topic: topic.topic.clone(),
            partitions: topic.partitions.clone(),
            ..v1::TopicPartitions::default()
        })
        .collect();
    let forwarded = v1::ElectLeadersRequest {
        election: i32::from(request.election_type),
        all: request.topic_partitions.is_none(),
        topics: named.clone(),
    };
    let (code, results) = match admin_calls::elect_leaders(services, forwarded).await {
        Ok(answers) => {
            let results = answers.into_iter().map(|answer| {
                let (code, error_message) = code_and_message(answer.error.as_ref());
                (
                    answer.topic,
                    PartitionResult { partition_id: answer.partition, error_code: code.code(), error_message },
                )
            });
            (ErrorCode::None, results.collect())
        }
        Err(Refusal { code, message }) => (code, refused(named, code, &message)),
    };
    let results = by_topic(results).into_iter();
    let results = results.map(|(topic, partition_result)| ReplicaElectionResult { topic, partition_result });
    ElectLeadersResponse { error_code: code.code(), replica_election_results: results.collect(), ..Default::default() }
}

/// Each partition repeats the error, because version 0 has no top-level error.
fn refused(named: Vec<v1::TopicPartitions>, code: ErrorCode, message: &str) -> Vec<(String, PartitionResult)> {
    let each =
        named.into_iter().flat_map(|topic| topic.partitions.into_iter().map(move |index| (topic.topic.clone(), index)));
    each.map(|(topic, partition_id)| {
        let error_message = Some(message.to_owned());
        (topic, PartitionResult { partition_id, error_code: code.code(), error_message })
    })
    .collect()
}
