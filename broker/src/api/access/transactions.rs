//! Authorization of producer ids and transactions.

use std::ops::ControlFlow::{Break, Continue};

use thalweg_model::ErrorCode;
use thalweg_model::acl::ResourceType::{Cluster, Group, Topic, TransactionalId};
use thalweg_wire::Api;
use thalweg_wire::messages::add_partitions_to_txn::{AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult};
use thalweg_wire::messages::txn_offset_commit::{
    TxnOffsetCommitRequestTopic, TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use thalweg_wire::messages::write_txn_markers::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopic, WritableTxnMarkerTopicResult,
};
use thalweg_wire::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    DescribeTransactionsRequest, DescribeTransactionsResponse, InitProducerIdRequest, InitProducerIdResponse,
    ListTransactionsRequest, ListTransactionsResponse, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
    WriteTxnMarkersRequest, WriteTxnMarkersResponse, describe_transactions,
};

use super::Access;
use super::guard::{Admission, Guarded, each, guard_whole, whole};
use super::table::Action;

guard_whole! {
    EndTxnRequest => EndTxnResponse: TransactionalId, |request| &request.transactional_id;
}

impl Guarded for InitProducerIdRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        let denial = match &self.transactional_id {
            Some(id) => access.denial(TransactionalId, id),
            None => {
                let access = access.to(Action::IdempotentProducer);
                if access.allows_any(Topic) { None } else { access.denial(Topic, "*").map(|_| Cluster.denial()) }
            }
        };
        whole(denial, |error_code| InitProducerIdResponse { error_code, producer_epoch: -1, ..Default::default() })
    }
}

impl Guarded for AddOffsetsToTxnRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        let denial =
            access.denial(TransactionalId, &self.transactional_id).or_else(|| access.denial(Group, &self.group_id));
        whole(denial, |error_code| AddOffsetsToTxnResponse { error_code, ..Default::default() })
    }
}

/// If one topic is denied, no partition is added.
impl Guarded for AddPartitionsToTxnRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        if !self.transactions.is_empty() {
            let is_denied = self.transactions.iter().any(|transaction| {
                access.denial(TransactionalId, &transaction.transactional_id).is_some()
                    || transaction.topics.iter().any(|topic| access.denial(Topic, &topic.name).is_some())
            });
            // Kafka refuses these versions to every client with this code.
            let denial = is_denied.then_some(Cluster.denial());
            return whole(denial, |error_code| AddPartitionsToTxnResponse { error_code, ..Default::default() });
        }
        let denial = access.denial(TransactionalId, &self.v3_and_below_transactional_id);
        let topics = &self.v3_and_below_topics;
        let denials: Vec<_> = topics.iter().map(|topic| denial.or_else(|| access.denial(Topic, &topic.name))).collect();
        if denial.is_none() && denials.iter().all(Option::is_none) {
            return Continue(AddPartitionsToTxnResponse::default());
        }
        let results = topics.iter().zip(denials).map(|(topic, denial)| {
            let partition_error_code = denial.unwrap_or(ErrorCode::OperationNotAttempted).code();
            let results = topic
                .partitions
                .iter()
                .map(|index| AddPartitionsToTxnPartitionResult { partition_index: *index, partition_error_code });
            AddPartitionsToTxnTopicResult { name: topic.name.clone(), results_by_partition: results.collect() }
        });
        Break(AddPartitionsToTxnResponse { results_by_topic_v3_and_below: results.collect(), ..Default::default() })
    }
}

impl Guarded for TxnOffsetCommitRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        let denial =
            access.denial(TransactionalId, &self.transactional_id).or_else(|| access.denial(Group, &self.group_id));
        // Even a request without topics could start a transaction.
        if denial.is_some() && self.topics.is_empty() {
            return Break(TxnOffsetCommitResponse::default());
        }
        let refuse = |topic: &TxnOffsetCommitRequestTopic| {
            let error_code = denial.or_else(|| access.denial(Topic, &topic.name))?.code();
            let partitions = topic
                .partitions
                .iter()
                .map(|one| TxnOffsetCommitResponsePartition { partition_index: one.partition_index, error_code });
            Some(TxnOffsetCommitResponseTopic {
                name: topic.name.clone(),
                partitions: partitions.collect(),
                ..Default::default()
            })
        };
        each(&mut self.topics, refuse, |topics| TxnOffsetCommitResponse { topics, ..Default::default() })
    }

    fn complete(_: &Access<'_>, response: &mut Self::Response, denied: Self::Response) {
        response.topics.extend(denied.topics);
    }
}

impl Guarded for WriteTxnMarkersRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        whole(access.cluster_denial(), |error_code| {
            let topic = |topic: &WritableTxnMarkerTopic| {
                let partitions = topic
                    .partition_indexes
                    .iter()
                    .map(|index| WritableTxnMarkerPartitionResult { partition_index: *index, error_code });
                WritableTxnMarkerTopicResult { name: topic.name.clone(), partitions: partitions.collect() }
            };
            let markers = self.markers.iter().map(|marker| WritableTxnMarkerResult {
                producer_id: marker.producer_id,
                topics: marker.topics.iter().map(topic).collect(),
            });
            WriteTxnMarkersResponse { markers: markers.collect() }
        })
    }
}

impl Guarded for DescribeTransactionsRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        let refuse = |id: &String| {
            let error_code = access.denial(TransactionalId, id)?.code();
            Some(describe_transactions::TransactionState {
                transactional_id: id.clone(),
                error_code,
                ..Default::default()
            })
        };
        each(&mut self.transactional_ids, refuse, |transaction_states| DescribeTransactionsResponse {
            transaction_states,
            ..Default::default()
        })
    }

    fn complete(access: &Access<'_>, response: &mut Self::Response, denied: Self::Response) {
        let metadata = access.to(Action::Api(Api::Metadata));
        for state in &mut response.transaction_states {
            state.topics.retain(|topic| metadata.allows(Topic, &topic.topic));
        }
        response.transaction_states.extend(denied.transaction_states);
    }
}

impl Guarded for ListTransactionsRequest {
    fn admit(&mut self, _: &Access<'_>) -> Admission<Self::Response> {
        Continue(ListTransactionsResponse::default())
    }

    fn complete(access: &Access<'_>, response: &mut Self::Response, _: Self::Response) {
        response.transaction_states.retain(|state| access.allows(TransactionalId, &state.transactional_id));
    }
}
