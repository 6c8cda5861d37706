//! The client of the coordinators' services for consumer groups (KIP-848), streams groups (KIP-1071) and pauses.

use std::sync::Arc;

use prost::Message;
use thalweg_model::ErrorCode;
use thalweg_proto::v1;
use thalweg_proto::v1::consumer_groups_client::ConsumerGroupsClient;
use thalweg_proto::v1::group_pauses_client::GroupPausesClient;
use thalweg_proto::v1::group_resets_client::GroupResetsClient;
use thalweg_proto::v1::streams_groups_client::StreamsGroupsClient;
use tonic::{Request, Response, Status};

use super::call_batcher::{BatchCall, Batcher};
use super::coordinator_client::{CoordinatorClient, CoordinatorError, Lane};
use super::group_client::{
    ANSWER_BYTES_MAX, BATCH_BYTES_MAX, HEARTBEAT_PACE, HEARTBEATS_MAX, PATIENCE, SHORT_CALL_MAX, to_client,
};
use super::stamp::StampedChannel;

/// One per broker. An error is the code for the Kafka client.
pub(crate) struct ConsumerCalls {
    coordinators: Arc<CoordinatorClient>,
    heartbeats: Batcher<v1::ConsumerHeartbeat, v1::ConsumerHeartbeatResult>,
}

impl ConsumerCalls {
    pub(crate) fn new(coordinators: Arc<CoordinatorClient>) -> ConsumerCalls {
        let shared = Arc::clone(&coordinators);
        let send = move |members| -> BatchCall<v1::ConsumerHeartbeatResult> {
            let coordinators = Arc::clone(&shared);
            Box::pin(async move {
                let send = |channel, request| async move { consumers(channel).heartbeat(request).await };
                let request = v1::ConsumerHeartbeats { members };
                Ok(call(&coordinators, Lane::Batches, request, send).await?.members)
            })
        };
        let size = v1::ConsumerHeartbeat::encoded_len;
        ConsumerCalls {
            coordinators,
            heartbeats: Batcher::new(Some(HEARTBEAT_PACE), HEARTBEATS_MAX, BATCH_BYTES_MAX, size, send),
        }
    }

    pub(crate) async fn heartbeat(
        &self,
        member: v1::ConsumerHeartbeat,
    ) -> Result<v1::ConsumerHeartbeatResult, ErrorCode> {
        // A member waits for its join or leave, and another may wait for the partitions that it reports as released. Only
        // heartbeats that change nothing keep the pace.
        let is_awaited = member.member_epoch <= 0 || member.owned.as_ref().is_some_and(|sets| !sets.topics.is_empty());
        let result = self.heartbeats.begin(member);
        if is_awaited {
            self.heartbeats.hurry();
        }
        result.await.map_err(|error| to_client(&error))
    }

    /// Sends the waiting heartbeats now, because another request is queued behind one.
    pub(crate) fn hurry_heartbeats(&self) {
        self.heartbeats.hurry();
    }

    pub(crate) async fn describe(&self, group_ids: Vec<String>) -> Result<v1::DescribeConsumersResponse, ErrorCode> {
        let send = |channel, request| async move { consumers(channel).describe(request).await };
        let request = v1::DescribeConsumersRequest { group_ids };
        call(&self.coordinators, Lane::Groups, request, send).await.map_err(|error| to_client(&error))
    }

    pub(crate) async fn rebalance(
        &self,
        request: v1::RebalanceConsumersRequest,
    ) -> Result<v1::RebalanceConsumersResponse, ErrorCode> {
        let send = |channel, request| async move { consumers(channel).rebalance(request).await };
        call(&self.coordinators, Lane::Groups, request, send).await.map_err(|error| to_client(&error))
    }

    pub(crate) async fn change_pause(
        &self,
        request: v1::ChangePauseRequest,
    ) -> Result<v1::ChangePauseResponse, ErrorCode> {
        let send = |channel, request| async move { pauses(channel).change(request).await };
        call(&self.coordinators, Lane::Groups, request, send).await.map_err(|error| to_client(&error))
    }

    pub(crate) async fn describe_pauses(
        &self,
        request: v1::DescribePausesRequest,
    ) -> Result<v1::DescribePausesResponse, ErrorCode> {
        let send = |channel, request| async move { pauses(channel).describe(request).await };
        call(&self.coordinators, Lane::Groups, request, send).await.map_err(|error| to_client(&error))
    }

    pub(crate) async fn describe_reset(&self, group_id: String) -> Result<v1::DescribeResetResponse, ErrorCode> {
        let send = |channel, request| async move { resets(channel).describe(request).await };
        let request = v1::DescribeResetRequest { group_id };
        call(&self.coordinators, Lane::Groups, request, send).await.map_err(|error| to_client(&error))
    }

    pub(crate) async fn report_load(&self, report: v1::LoadReport) -> Result<v1::LoadReportResponse, ErrorCode> {
        let send = |channel, request| async move { consumers(channel).report_load(request).await };
        call(&self.coordinators, Lane::Groups, report, send).await.map_err(|error| to_client(&error))
    }

    pub(crate) async fn streams_heartbeat(
        &self,
        member: v1::StreamsHeartbeat,
    ) -> Result<v1::StreamsHeartbeatResult, ErrorCode> {
        let send = |channel, request| async move { streams(channel).heartbeat(request).await };
        call(&self.coordinators, Lane::Groups, member, send).await.map_err(|error| to_client(&error))
    }

    /// The gRPC method for heartbeats also takes this report.
    pub(crate) async fn report_creation_failure(
        &self,
        group_id: String,
        failure: v1::StreamsCreationFailure,
    ) -> Result<(), ErrorCode> {
        let report = v1::StreamsHeartbeat { group_id, creation_failure: Some(failure), ..Default::default() };
        self.streams_heartbeat(report).await.map(drop)
    }

    pub(crate) async fn describe_streams(
        &self,
        group_ids: Vec<String>,
    ) -> Result<v1::DescribeStreamsResponse, ErrorCode> {
        let send = |channel, request| async move { streams(channel).describe(request).await };
        let request = v1::DescribeStreamsRequest { group_ids };
        call(&self.coordinators, Lane::Groups, request, send).await.map_err(|error| to_client(&error))
    }
}

fn consumers(channel: StampedChannel) -> ConsumerGroupsClient<StampedChannel> {
    ConsumerGroupsClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX)
}

fn pauses(channel: StampedChannel) -> GroupPausesClient<StampedChannel> {
    GroupPausesClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX)
}

fn resets(channel: StampedChannel) -> GroupResetsClient<StampedChannel> {
    GroupResetsClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX)
}

fn streams(channel: StampedChannel) -> StreamsGroupsClient<StampedChannel> {
    StreamsGroupsClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX)
}

async fn call<Q: Clone, A, Fut>(
    coordinators: &CoordinatorClient,
    lane: Lane,
    request: Q,
    send: impl Fn(StampedChannel, Request<Q>) -> Fut,
) -> Result<A, CoordinatorError>
where
    Fut: Future<Output = Result<Response<A>, Status>>,
{
    let attempt = |channel| {
        let mut request = Request::new(request.clone());
        request.set_timeout(SHORT_CALL_MAX);
        send(channel, request)
    };
    coordinators.call_on(lane, PATIENCE, attempt).await
}
