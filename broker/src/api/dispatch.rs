//! Routes each request through authorization to its handler.

use std::ops::ControlFlow;
use std::pin::Pin;

use bytes::Bytes;
use thalweg_wire::{Api, messages};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::Instant;

use super::request::{CloseReason, Reply, RequestContext};
use super::services::Services;
use super::{access, admin, api_versions, data, groups, inspect, quotas, sasl, shares, state, topic_ids, transactions};

/// Answers any request but Produce and Fetch. Dropping the future cancels the request.
///
/// `muted_until`: the end of the pause that a quota imposes on the connection.
///
/// # Errors
/// The connection must end; see [`CloseReason`].
pub(crate) async fn answer(
    services: &Services,
    cx: &RequestContext,
    body: &Bytes,
    muted_until: Option<Instant>,
) -> Result<Reply, CloseReason> {
    if services.has_stopped_serving() && state::staleness::refuses(cx, body) {
        return Err(CloseReason::NotServed { api: cx.header.api });
    }
    // The bytes of JoinGroup and SyncGroup are only passed on.
    if body.len() >= LONG_REQUEST_BYTES && !ends_with_input(cx.header.api) {
        return off_network_thread(Box::pin(dispatch(services, cx, body, muted_until))).await;
    }
    dispatch(services, cx, body, muted_until).await
}

/// Decodes and authorizes a request, runs its handler, and encodes the response.
///
/// A `wait` precedes the authorization, so that a permission that is revoked meanwhile no longer counts.
macro_rules! handle {
    ($($handler:ident)::+($request:ident) $(after $wait:path)?, $services:ident, $cx:ident, $body:ident, $muted_until:ident) => {{
        let mut request = $cx.decode::<messages::$request>($body)?;
        $(Box::pin($wait($services, $cx, &request)).await;)?
        let admitted = match access::guard::begin($services, $cx, &mut request) {
            ControlFlow::Continue(admitted) => admitted,
            ControlFlow::Break(denial) => return $cx.encode(quotas::throttled(denial, $muted_until)),
        };
        // Boxed, so that a connection does not carry the largest of all handlers' states.
        let mut response = Box::pin($($handler)::+($services, $cx, request)).await;
        access::guard::finish($services, $cx, admitted, &mut response);
        $cx.encode(quotas::throttled(response, $muted_until))
    }};
}

macro_rules! handlers {
    ($($key:ident => $($handler:ident)::+($request:ident) $(after $wait:path)?;)+) => {
        async fn dispatch(
            services: &Services,
            cx: &RequestContext,
            body: &Bytes,
            muted_until: Option<Instant>,
        ) -> Result<Reply, CloseReason> {
            if topic_ids::applies(cx) {
                return Box::pin(topic_ids::answer(services, cx, body, muted_until)).await;
            }
            if prefers_current_metadata(cx.header.api) {
                Box::pin(services.catch_up.prefer()).await;
            }
            match cx.header.api {
                $(Api::$key => handle!($($handler)::+($request) $(after $wait)?, services, cx, body, muted_until),)+
                api @ (Api::Produce | Api::Fetch) => Err(CloseReason::NotServed { api }),
            }
        }
    };
}

handlers! {
    ListOffsets => data::list_offsets::handle(ListOffsetsRequest) after data::epoch_wait::list_offsets;
    Metadata => data::metadata::handle(MetadataRequest) after data::epoch_wait::metadata;
    SaslHandshake => sasl::handshake::handle(SaslHandshakeRequest);
    SaslAuthenticate => sasl::authenticate::handle(SaslAuthenticateRequest);
    ApiVersions => api_versions::handle(ApiVersionsRequest);
    CreateTopics => admin::create_topics::handle(CreateTopicsRequest);
    DeleteTopics => admin::delete_topics::handle(DeleteTopicsRequest);
    DeleteRecords => data::delete_records::handle(DeleteRecordsRequest);
    InitProducerId => data::init_producer_id::handle(InitProducerIdRequest);
    OffsetForLeaderEpoch => data::offset_for_leader_epoch::handle(OffsetForLeaderEpochRequest) after data::epoch_wait::epoch_end;
    OffsetCommit => groups::offset_commit::handle(OffsetCommitRequest);
    OffsetFetch => groups::offset_fetch::handle(OffsetFetchRequest);
    FindCoordinator => groups::find_coordinator::handle(FindCoordinatorRequest);
    JoinGroup => groups::join_group::handle(JoinGroupRequest);
    Heartbeat => groups::heartbeat::handle(HeartbeatRequest);
    LeaveGroup => groups::leave_group::handle(LeaveGroupRequest);
    SyncGroup => groups::sync_group::handle(SyncGroupRequest);
    ConsumerGroupHeartbeat => groups::consumer_group_heartbeat::handle(ConsumerGroupHeartbeatRequest);
    ConsumerGroupDescribe => groups::consumer_group_describe::handle(ConsumerGroupDescribeRequest);
    StreamsGroupHeartbeat => groups::streams_group_heartbeat::handle(StreamsGroupHeartbeatRequest);
    StreamsGroupDescribe => groups::streams_group_describe::handle(StreamsGroupDescribeRequest);
    DescribeGroups => groups::describe_groups::handle(DescribeGroupsRequest);
    ListGroups => groups::list_groups::handle(ListGroupsRequest);
    AddPartitionsToTxn => transactions::add_partitions_to_txn::handle(AddPartitionsToTxnRequest);
    AddOffsetsToTxn => transactions::add_offsets_to_txn::handle(AddOffsetsToTxnRequest);
    EndTxn => transactions::end_txn::handle(EndTxnRequest);
    WriteTxnMarkers => transactions::write_txn_markers::handle(WriteTxnMarkersRequest);
    TxnOffsetCommit => transactions::txn_offset_commit::handle(TxnOffsetCommitRequest);
    DescribeTransactions => transactions::describe_transactions::handle(DescribeTransactionsRequest);
    ListTransactions => transactions::list_transactions::handle(ListTransactionsRequest);
    ShareGroupHeartbeat => shares::share_group_heartbeat::handle(ShareGroupHeartbeatRequest);
    ShareGroupDescribe => shares::share_group_describe::handle(ShareGroupDescribeRequest);
    ShareFetch => shares::share_fetch::handle(ShareFetchRequest);
    ShareAcknowledge => shares::share_acknowledge::handle(ShareAcknowledgeRequest);
    DescribeShareGroupOffsets => shares::describe_share_group_offsets::handle(DescribeShareGroupOffsetsRequest);
    AlterShareGroupOffsets => shares::alter_share_group_offsets::handle(AlterShareGroupOffsetsRequest);
    DeleteShareGroupOffsets => shares::delete_share_group_offsets::handle(DeleteShareGroupOffsetsRequest);
    DescribeConfigs => admin::describe_configs::handle(DescribeConfigsRequest);
    AlterConfigs => admin::alter_configs::handle(AlterConfigsRequest);
    CreatePartitions => admin::create_partitions::handle(CreatePartitionsRequest);
    DeleteGroups => groups::delete_groups::handle(DeleteGroupsRequest);
    ElectLeaders => admin::elect_leaders::handle(ElectLeadersRequest);
    AlterPartitionReassignments => admin::alter_partition_reassignments::handle(AlterPartitionReassignmentsRequest);
    ListPartitionReassignments => admin::list_partition_reassignments::handle(ListPartitionReassignmentsRequest);
    IncrementalAlterConfigs => admin::incremental_alter_configs::handle(IncrementalAlterConfigsRequest);
    OffsetDelete => groups::offset_delete::handle(OffsetDeleteRequest);
    AlterReplicaLogDirs => admin::alter_replica_log_dirs::handle(AlterReplicaLogDirsRequest);
    DescribeLogDirs => admin::describe_log_dirs::handle(DescribeLogDirsRequest);
    DescribeProducers => data::describe_producers::handle(DescribeProducersRequest);
    DescribeCluster => admin::describe_cluster::handle(DescribeClusterRequest);
    UpdateFeatures => admin::update_features::handle(UpdateFeaturesRequest);
    DescribeQuorum => admin::describe_quorum::handle(DescribeQuorumRequest);
    UnregisterBroker => admin::unregister_broker::handle(UnregisterBrokerRequest);
    ListConfigResources => admin::list_config_resources::handle(ListConfigResourcesRequest);
    DescribeTopicPartitions => admin::describe_topic_partitions::handle(DescribeTopicPartitionsRequest);
    DescribeAcls => admin::describe_acls::handle(DescribeAclsRequest);
    CreateAcls => admin::create_acls::handle(CreateAclsRequest);
    DeleteAcls => admin::delete_acls::handle(DeleteAclsRequest);
    DescribeClientQuotas => admin::describe_client_quotas::handle(DescribeClientQuotasRequest);
    AlterClientQuotas => admin::alter_client_quotas::handle(AlterClientQuotasRequest);
    DescribeUserScramCredentials => admin::describe_user_scram_credentials::handle(DescribeUserScramCredentialsRequest);
    AlterUserScramCredentials => admin::alter_user_scram_credentials::handle(AlterUserScramCredentialsRequest);
    Inspect => inspect::handle(InspectRequest);
}

/// Hands the thread's other tasks to another thread during each poll, so that the broker's heartbeats do not wait for `answer`.
async fn off_network_thread<F: Future + Unpin>(mut answer: F) -> F::Output {
    if Handle::current().runtime_flavor() != RuntimeFlavor::MultiThread {
        return answer.await;
    }
    std::future::poll_fn(|context| tokio::task::block_in_place(|| Pin::new(&mut answer).poll(context))).await
}

/// Whether a request first waits for the metadata that was committed before it. All do, except those of producers and consumers,
/// which retry and must not wait for the coordinators.
fn prefers_current_metadata(key: Api) -> bool {
    use Api::*;
    let connects = matches!(key, ApiVersions | SaslHandshake | SaslAuthenticate | Metadata | FindCoordinator);
    let reads = matches!(key, ListOffsets | OffsetForLeaderEpoch | OffsetCommit | OffsetFetch);
    let is_member =
        matches!(key, JoinGroup | SyncGroup | Heartbeat | LeaveGroup | ConsumerGroupHeartbeat | StreamsGroupHeartbeat);
    let is_worker = matches!(key, ShareGroupHeartbeat | ShareFetch | ShareAcknowledge);
    let writes = matches!(key, InitProducerId | AddPartitionsToTxn | AddOffsetsToTxn | TxnOffsetCommit | EndTxn);
    !(connects || reads || is_member || is_worker || writes)
}

/// Whether a request waits for others for so long that it must not outlive its client: end of input cancels it.
pub(crate) fn ends_with_input(key: Api) -> bool {
    matches!(key, Api::JoinGroup | Api::SyncGroup | Api::ShareFetch)
}

/// Some 10,000 names.
const LONG_REQUEST_BYTES: usize = 128 << 10;
