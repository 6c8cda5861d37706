//! Calls to the coordinators' transaction service.

use std::time::Duration;

use thalweg_model::{ErrorCode, PartitionIndex, TopicId};
use thalweg_proto::v1;
use thalweg_proto::v1::transactions_client::TransactionsClient;
use tonic::Streaming;

use super::context::ClusterContext;
use super::coordinator_client::{CoordinatorError, Lane};
use super::rpc::in_time;

macro_rules! calls {
    ($($lane:ident $name:ident($request:ident) -> $response:ty;)+) => {$(
        /// An error is the code for the client. After `COORDINATOR_NOT_AVAILABLE` the outcome is unknown.
        pub(crate) async fn $name(cluster: &ClusterContext, request: v1::$request) -> Result<$response, ErrorCode> {
            let attempt = |channel| {
                let mut client = TransactionsClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
                let request = request.clone();
                in_time(CALL_TIMEOUT, async move { client.$name(request).await })
            };
            cluster.coordinators.call_on(Lane::$lane, ELECTION_WAIT, attempt).await.map_err(|error| to_client(&error))
        }
    )+};
}

// Producers' calls wait for markers, so markers use another connection.
calls! {
    Transactions init_transactions(InitTransactionsRequest) -> v1::ProducerResponse;
    Transactions add_to_transaction(AddToTransactionRequest) -> v1::AddToTransactionResponse;
    Transactions stage_offsets(StageOffsetsRequest) -> v1::GroupCommitResult;
    Transactions end_transaction(EndTransactionRequest) -> v1::ProducerResponse;
    Batches watch_markers(WatchMarkersRequest) -> Streaming<v1::MarkerBatch>;
    Batches report_markers(ReportMarkersRequest) -> v1::ReportMarkersResponse;
    Groups abort_transaction(AbortTransactionRequest) -> v1::ProducerResponse;
    Groups resolve_transactions(ResolveTransactionsRequest) -> v1::ResolveTransactionsResponse;
    Groups describe_transactions(DescribeTransactionsRequest) -> v1::DescribeTransactionsResponse;
    Groups list_transactions(ListTransactionsRequest) -> v1::ListTransactionsResponse;
}

pub(crate) fn producer(transactional_id: String, producer_id: i64, epoch: i16) -> Option<v1::TransactionalProducer> {
    Some(v1::TransactionalProducer { transactional_id, producer_id, producer_epoch: i32::from(epoch) })
}

pub(crate) fn partition(topic_id: TopicId, index: PartitionIndex) -> v1::TransactionPartition {
    v1::TransactionPartition { topic_id: topic_id.0.to_vec().into(), partition: index.0 }
}

fn to_client(error: &CoordinatorError) -> ErrorCode {
    error.log("transaction");
    error.group_code()
}

const ELECTION_WAIT: Duration = Duration::from_secs(5);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: usize = 256 << 20;
