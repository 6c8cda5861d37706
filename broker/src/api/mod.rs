//! Kafka's APIs: one file each, named as Kafka names it.
//!
//! A handler is `async fn handle(&Services, &RequestContext, XRequest) -> XResponse`; a line in the table below makes it
//! served and advertised. Produce and Fetch stand apart: one answers in two phases, the other with files.
//!
//! Each part uses only those after it: the handlers (`inspect`, `admin`, `shares`, `data`, `transactions`, `groups`), `access`,
//! the helpers that handlers share, `services`, `state`, `context`. `tests/tidy` enforces the order.

mod access;
mod acl_records;
mod addresses;
pub(crate) mod admin;
mod admin_calls;
pub mod api_versions;
mod authorized_operations;
pub(crate) mod caller;
mod config_resource;
pub mod context;
pub(crate) mod data;
#[cfg(test)]
mod documented;
mod group_gateway;
pub(crate) mod groups;
mod ignored_settings;
pub mod inspect;
pub(crate) mod offsets_topic;
pub(crate) mod quotas;
mod re2;
mod sasl;
pub(crate) mod services;
pub(crate) mod shares;
pub(crate) mod state;
pub(crate) mod switched_off;
#[cfg(test)]
pub(crate) mod testing;
mod topic_ids;
mod transactions;

use std::ops::ControlFlow;
use std::pin::Pin;

use bytes::Bytes;
use thalweg_wire::{ApiKey, ExtendedApiKey, messages};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::Instant;

pub(crate) use access::http::HttpRoute;
#[doc(hidden)]
pub use access::schemas::{SchemaAccess, SchemaOperation};
pub use context::{CloseReason, ConnectionInfo, Reply, RequestContext};
pub(crate) use state::denial_limit::DenialLimit;

#[doc(hidden)]
pub use crate::compat::api::*;

use crate::api::services::Services;

/// Decodes and authorizes a request, runs its handler, and encodes the response.
macro_rules! handle {
    ($($module:ident)::+($request:ident), $services:ident, $cx:ident, $body:ident, $muted_until:ident) => {{
        let mut request = $cx.decode::<messages::$request>($body)?;
        let admitted = match access::guard::begin($services, $cx, &mut request) {
            ControlFlow::Continue(admitted) => admitted,
            ControlFlow::Break(denial) => return $cx.encode(quotas::throttled(denial, $muted_until)),
        };
        // Boxed, so that a connection does not carry the largest of all handlers' states.
        let mut response = Box::pin($($module)::+::handle($services, $cx, request)).await;
        access::guard::finish($services, $cx, admitted, &mut response);
        $cx.encode(quotas::throttled(response, $muted_until))
    }};
}

macro_rules! handlers {
    ($($key:ident => $($module:ident)::+($request:ident);)+) => {
        /// Answers any request but Produce and Fetch. Dropping the future cancels the request.
        ///
        /// # Errors
        /// The connection must end; see [`CloseReason`].
        pub async fn answer(services: &Services, cx: &RequestContext, body: &Bytes) -> Result<Reply, CloseReason> {
            answer_throttled(services, cx, body, None).await
        }

        /// As [`answer`], on a connection that a quota has muted until then.
        pub(crate) async fn answer_throttled(
            services: &Services,
            cx: &RequestContext,
            body: &Bytes,
            muted_until: Option<Instant>,
        ) -> Result<Reply, CloseReason> {
            if services.has_stopped_serving() && state::staleness::refuses(cx, body) {
                return Err(CloseReason::NotServed { api: cx.header.api_key });
            }
            // The bytes of JoinGroup and SyncGroup are only passed on.
            if body.len() >= LONG_REQUEST_BYTES && !ends_with_input(cx.header.api_key) {
                return off_network_thread(Box::pin(dispatch(services, cx, body, muted_until))).await;
            }
            dispatch(services, cx, body, muted_until).await
        }

        async fn dispatch(
            services: &Services,
            cx: &RequestContext,
            body: &Bytes,
            muted_until: Option<Instant>,
        ) -> Result<Reply, CloseReason> {
            if topic_ids::applies(cx) {
                return Box::pin(topic_ids::answer(services, cx, body, muted_until)).await;
            }
            if prefers_current_metadata(cx.header.api_key) {
                Box::pin(services.catch_up.prefer()).await;
            }
            match cx.header.api_key {
                $(ApiKey::$key => handle!($($module)::+($request), services, cx, body, muted_until),)+
                api => Err(CloseReason::NotServed { api }),
            }
        }

        /// Whether there is a handler; only then ApiVersions lists the API.
        pub fn is_served(key: ApiKey) -> bool {
            matches!(key, ApiKey::Produce | ApiKey::Fetch $(| ApiKey::$key)+)
        }
    };
}

handlers! {
    ListOffsets => data::list_offsets(ListOffsetsRequest);
    Metadata => data::metadata(MetadataRequest);
    SaslHandshake => sasl::handshake(SaslHandshakeRequest);
    SaslAuthenticate => sasl::authenticate(SaslAuthenticateRequest);
    ApiVersions => api_versions(ApiVersionsRequest);
    CreateTopics => admin::create_topics(CreateTopicsRequest);
    DeleteTopics => admin::delete_topics(DeleteTopicsRequest);
    DeleteRecords => data::delete_records(DeleteRecordsRequest);
    InitProducerId => data::init_producer_id(InitProducerIdRequest);
    OffsetForLeaderEpoch => data::offset_for_leader_epoch(OffsetForLeaderEpochRequest);
    OffsetCommit => groups::offset_commit(OffsetCommitRequest);
    OffsetFetch => groups::offset_fetch(OffsetFetchRequest);
    FindCoordinator => groups::find_coordinator(FindCoordinatorRequest);
    JoinGroup => groups::join_group(JoinGroupRequest);
    Heartbeat => groups::heartbeat(HeartbeatRequest);
    LeaveGroup => groups::leave_group(LeaveGroupRequest);
    SyncGroup => groups::sync_group(SyncGroupRequest);
    ConsumerGroupHeartbeat => groups::consumer_group_heartbeat(ConsumerGroupHeartbeatRequest);
    ConsumerGroupDescribe => groups::consumer_group_describe(ConsumerGroupDescribeRequest);
    DescribeGroups => groups::describe_groups(DescribeGroupsRequest);
    ListGroups => groups::list_groups(ListGroupsRequest);
    AddPartitionsToTxn => transactions::add_partitions_to_txn(AddPartitionsToTxnRequest);
    AddOffsetsToTxn => transactions::add_offsets_to_txn(AddOffsetsToTxnRequest);
    EndTxn => transactions::end_txn(EndTxnRequest);
    WriteTxnMarkers => transactions::write_txn_markers(WriteTxnMarkersRequest);
    TxnOffsetCommit => transactions::txn_offset_commit(TxnOffsetCommitRequest);
    DescribeTransactions => transactions::describe_transactions(DescribeTransactionsRequest);
    ListTransactions => transactions::list_transactions(ListTransactionsRequest);
    ShareGroupHeartbeat => shares::share_group_heartbeat(ShareGroupHeartbeatRequest);
    ShareGroupDescribe => shares::share_group_describe(ShareGroupDescribeRequest);
    ShareFetch => shares::share_fetch(ShareFetchRequest);
    ShareAcknowledge => shares::share_acknowledge(ShareAcknowledgeRequest);
    DescribeShareGroupOffsets => shares::describe_share_group_offsets(DescribeShareGroupOffsetsRequest);
    AlterShareGroupOffsets => shares::alter_share_group_offsets(AlterShareGroupOffsetsRequest);
    DeleteShareGroupOffsets => shares::delete_share_group_offsets(DeleteShareGroupOffsetsRequest);
    DescribeConfigs => admin::describe_configs(DescribeConfigsRequest);
    AlterConfigs => admin::alter_configs(AlterConfigsRequest);
    CreatePartitions => admin::create_partitions(CreatePartitionsRequest);
    DeleteGroups => groups::delete_groups(DeleteGroupsRequest);
    ElectLeaders => admin::elect_leaders(ElectLeadersRequest);
    AlterPartitionReassignments => admin::alter_partition_reassignments(AlterPartitionReassignmentsRequest);
    ListPartitionReassignments => admin::list_partition_reassignments(ListPartitionReassignmentsRequest);
    IncrementalAlterConfigs => admin::incremental_alter_configs(IncrementalAlterConfigsRequest);
    OffsetDelete => groups::offset_delete(OffsetDeleteRequest);
    AlterReplicaLogDirs => admin::alter_replica_log_dirs(AlterReplicaLogDirsRequest);
    DescribeLogDirs => admin::describe_log_dirs(DescribeLogDirsRequest);
    DescribeProducers => data::describe_producers(DescribeProducersRequest);
    DescribeCluster => admin::describe_cluster(DescribeClusterRequest);
    UpdateFeatures => admin::update_features(UpdateFeaturesRequest);
    DescribeQuorum => admin::describe_quorum(DescribeQuorumRequest);
    UnregisterBroker => admin::unregister_broker(UnregisterBrokerRequest);
    ListConfigResources => admin::list_config_resources(ListConfigResourcesRequest);
    DescribeTopicPartitions => admin::describe_topic_partitions(DescribeTopicPartitionsRequest);
    DescribeAcls => admin::describe_acls(DescribeAclsRequest);
    CreateAcls => admin::create_acls(CreateAclsRequest);
    DeleteAcls => admin::delete_acls(DeleteAclsRequest);
    DescribeClientQuotas => admin::describe_client_quotas(DescribeClientQuotasRequest);
    AlterClientQuotas => admin::alter_client_quotas(AlterClientQuotasRequest);
    DescribeUserScramCredentials => admin::describe_user_scram_credentials(DescribeUserScramCredentialsRequest);
    AlterUserScramCredentials => admin::alter_user_scram_credentials(AlterUserScramCredentialsRequest);
    Inspect => inspect(InspectRequest);
}

/// As [`answer_throttled`], for a request whose header holds the carrier of `key`.
pub(crate) async fn answer_extended(
    services: &Services,
    cx: &RequestContext,
    key: ExtendedApiKey,
    body: &Bytes,
    muted_until: Option<Instant>,
) -> Result<Reply, CloseReason> {
    if services.has_stopped_serving() && state::staleness::refuses(cx, body) {
        return Err(CloseReason::NotServed { api: key.carrier() });
    }
    if prefers_current_metadata(key.carrier()) {
        Box::pin(services.catch_up.prefer()).await;
    }
    let answer = Box::pin(async {
        match key {
            ExtendedApiKey::StreamsGroupHeartbeat => {
                handle!(groups::streams_group_heartbeat(StreamsGroupHeartbeatRequest), services, cx, body, muted_until)
            }
            ExtendedApiKey::StreamsGroupDescribe => {
                handle!(groups::streams_group_describe(StreamsGroupDescribeRequest), services, cx, body, muted_until)
            }
            _ => Err(CloseReason::NotServed { api: key.carrier() }),
        }
    });
    if body.len() >= LONG_REQUEST_BYTES { off_network_thread(answer).await } else { answer.await }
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
fn prefers_current_metadata(key: ApiKey) -> bool {
    use ApiKey::*;
    let connects = matches!(key, ApiVersions | SaslHandshake | SaslAuthenticate | Metadata | FindCoordinator);
    let reads = matches!(key, ListOffsets | OffsetForLeaderEpoch | OffsetCommit | OffsetFetch);
    let is_member = matches!(key, JoinGroup | SyncGroup | Heartbeat | LeaveGroup | ConsumerGroupHeartbeat);
    let is_worker = matches!(key, ShareGroupHeartbeat | ShareFetch | ShareAcknowledge);
    let writes = matches!(key, InitProducerId | AddPartitionsToTxn | AddOffsetsToTxn | TxnOffsetCommit | EndTxn);
    !(connects || reads || is_member || is_worker || writes)
}

/// Whether a request waits for others for so long that it must not outlive its client: end of input cancels it.
pub fn ends_with_input(key: ApiKey) -> bool {
    matches!(key, ApiKey::JoinGroup | ApiKey::SyncGroup | ApiKey::ShareFetch)
}

/// Some 10,000 names.
const LONG_REQUEST_BYTES: usize = 128 << 10;
