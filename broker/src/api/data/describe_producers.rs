//! DescribeProducers (key 61, version 0): the producer state of partitions (KIP-664). Every replica answers for its own
//! log.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::{ErrorCode, PartitionIndex};
use thalweg_storage::ProducerInfo;
use thalweg_wire::messages::describe_producers::{PartitionResponse, ProducerState, TopicResponse};
use thalweg_wire::messages::{DescribeProducersRequest, DescribeProducersResponse};

use crate::api::request::RequestContext;
use crate::api::services::Services;

pub(crate) async fn handle(
    services: &Services,
    _: &RequestContext,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    // Each partition once, so that repeating one cannot multiply the response.
    let mut asked: BTreeMap<String, BTreeSet<i32>> = BTreeMap::new();
    for topic in request.topics {
        asked.entry(topic.name).or_default().extend(topic.partition_indexes);
    }
    let mut topics = Vec::with_capacity(asked.len());
    for (name, indexes) in asked {
        let mut partitions = Vec::with_capacity(indexes.len());
        for index in indexes {
            partitions.push(match producers(services, &name, index).await {
                Ok(active_producers) => {
                    PartitionResponse { partition_index: index, active_producers, ..Default::default() }
                }
                Err(code) => PartitionResponse {
                    partition_index: index,
                    error_code: code.code(),
                    error_message: Some(code.message().to_owned()),
                    ..Default::default()
                },
            });
        }
        topics.push(TopicResponse { name, partitions });
    }
    DescribeProducersResponse { topics, ..Default::default() }
}

async fn producers(services: &Services, topic: &str, index: i32) -> Result<Vec<ProducerState>, ErrorCode> {
    let index = PartitionIndex(index);
    let partition = services.partitions.partition(topic, index).ok_or_else(|| services.absent(topic, index))?;
    if partition.is_offline() {
        return Err(ErrorCode::KafkaStorageError);
    }
    let known = services.workers().ask(&partition, |writer| writer.log().producer_state()).await;
    let known = known.map_err(|_| ErrorCode::NotLeaderOrFollower)?;
    Ok(known.iter().map(state).collect())
}

fn state(producer: &ProducerInfo) -> ProducerState {
    ProducerState {
        producer_id: producer.producer_id.0,
        producer_epoch: i32::from(producer.producer_epoch.0),
        last_sequence: producer.last_sequence,
        last_timestamp: producer.last_timestamp.0,
        coordinator_epoch: producer.coordinator_epoch,
        current_txn_start_offset: producer.open_txn_first_offset.map_or(-1, |offset| offset.0),
    }
}
