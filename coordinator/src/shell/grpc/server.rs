//! The gRPC server: its services, layers and limits.

use std::sync::Arc;
use std::time::Duration;

use thalweg_node_tls::NodeTls;
use thalweg_proto::v1::admin_server::AdminServer;
use thalweg_proto::v1::certificates_server::CertificatesServer;
use thalweg_proto::v1::clocks_server::ClocksServer;
use thalweg_proto::v1::consumer_groups_server::ConsumerGroupsServer;
use thalweg_proto::v1::group_changes_server::GroupChangesServer;
use thalweg_proto::v1::group_diagnoses_server::GroupDiagnosesServer;
use thalweg_proto::v1::group_pauses_server::GroupPausesServer;
use thalweg_proto::v1::group_resets_server::GroupResetsServer;
use thalweg_proto::v1::group_server::GroupServer;
use thalweg_proto::v1::lags_server::LagsServer;
use thalweg_proto::v1::limits_server::LimitsServer;
use thalweg_proto::v1::links_server::LinksServer;
use thalweg_proto::v1::node_operations_server::NodeOperationsServer;
use thalweg_proto::v1::nodes_server::NodesServer;
use thalweg_proto::v1::raft_server::RaftServer;
use thalweg_proto::v1::reachability_server::ReachabilityServer;
use thalweg_proto::v1::rebalancing_server::RebalancingServer;
use thalweg_proto::v1::recovery_server::RecoveryServer;
use thalweg_proto::v1::registry_server::RegistryServer;
use thalweg_proto::v1::replicas_server::ReplicasServer;
use thalweg_proto::v1::retention_groups_server::RetentionGroupsServer;
use thalweg_proto::v1::schemas_server::SchemasServer;
use thalweg_proto::v1::security_server::SecurityServer;
use thalweg_proto::v1::share_retention_server::ShareRetentionServer;
use thalweg_proto::v1::shares_server::SharesServer;
use thalweg_proto::v1::starts_server::StartsServer;
use thalweg_proto::v1::streams_groups_server::StreamsGroupsServer;
use thalweg_proto::v1::tiering_server::TieringServer;
use thalweg_proto::v1::transactions_server::TransactionsServer;
use thalweg_proto::v1::undeletion_server::UndeletionServer;
use tokio_util::sync::CancellationToken;
use tonic::transport::Server;
use tracing::error;

use super::guards::{Guarded, Guards};
use super::port::Port;
use super::services::Services;
use super::services::clocks::ClockService;
use super::services::diagnoses::DiagnosisService;
use super::services::raft::RaftPeers;
use super::services::recovery::RecoveryService;
use super::stamped::Stamped;
use super::{fair_stream, handshakes};

pub(crate) async fn serve(
    port: Port,
    tls: Option<Arc<NodeTls>>,
    services: Services,
    peers: RaftPeers,
    stop: CancellationToken,
) {
    let limit = MESSAGE_BYTES_MAX;
    let (me, shared) = (Arc::clone(&peers.me), Arc::clone(&services.shared));
    let private_refusals = port.is_private.then(Default::default);
    let guards = Arc::new(Guards { me: Arc::clone(&me), shared, private_refusals });
    let incoming = handshakes::incoming(port, tls, me);
    let served = Server::builder()
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        // A broker resets one stream for each client that disconnects during a request. By default, h2 closes the shared
        // connection at 20 resets of streams not yet accepted, and at 1,024 late frames over the connection's lifetime.
        .http2_max_pending_accept_reset_streams(Some(PENDING_RESETS_MAX))
        .http2_max_local_error_reset_streams(Some(usize::MAX))
        // Closes connections whose peer has vanished, and withdraws their waiting requests.
        .http2_keepalive_interval(Some(PING_INTERVAL))
        .http2_keepalive_timeout(Some(PING_INTERVAL))
        .layer(tower::layer::layer_fn(move |inner| Guarded { inner, guards: Arc::clone(&guards) }))
        .layer(tower::layer::layer_fn(Stamped))
        .add_service(RaftServer::new(peers).max_decoding_message_size(RAFT_BYTES_MAX))
        .add_service(RegistryServer::new(services.clone()).max_decoding_message_size(limit))
        .add_service(ReplicasServer::new(services.clone()).max_decoding_message_size(limit))
        .add_service(SecurityServer::new(services.clone()).max_decoding_message_size(limit))
        .add_service(ShareRetentionServer::new(services.clone()).max_decoding_message_size(limit))
        .add_service(SharesServer::new(services.clone()).max_decoding_message_size(limit))
        .add_service(LimitsServer::new(services.clone()).max_decoding_message_size(limit))
        .add_service(UndeletionServer::new(services.clone()).max_decoding_message_size(limit))
        .add_service(LinksServer::new(services.clone()).max_decoding_message_size(limit))
        .add_service(SchemasServer::new(services.clone()).max_decoding_message_size(limit))
        .add_service(TieringServer::new(services.clone()).max_decoding_message_size(limit))
        .add_service(TransactionsServer::new(services.clone()).max_decoding_message_size(limit))
        .add_service(ConsumerGroupsServer::new(services.clone()).max_decoding_message_size(limit))
        .add_service(StreamsGroupsServer::new(services.clone()).max_decoding_message_size(limit))
        .add_service(GroupServer::new(services.clone()).max_decoding_message_size(limit))
        .add_service(StartsServer::new(services.clone()).max_decoding_message_size(limit))
        .add_service(GroupPausesServer::new(services.clone()).max_decoding_message_size(limit))
        .add_service(GroupResetsServer::new(services.clone()).max_decoding_message_size(SMALL_BYTES_MAX))
        .add_service(GroupChangesServer::new(services.clone()).max_decoding_message_size(SMALL_BYTES_MAX))
        .add_service(RetentionGroupsServer::new(services.clone()).max_decoding_message_size(SMALL_BYTES_MAX))
        .add_service(
            GroupDiagnosesServer::new(DiagnosisService::new(services.clone()))
                .max_decoding_message_size(thalweg_proto::timeline::MESSAGE_BYTES_MAX),
        )
        .add_service(LagsServer::new(services.clone()).max_decoding_message_size(SMALL_BYTES_MAX))
        .add_service(CertificatesServer::new(services.clone()).max_decoding_message_size(SMALL_BYTES_MAX))
        .add_service(ClocksServer::new(ClockService::new(services.clone())).max_decoding_message_size(SMALL_BYTES_MAX))
        .add_service(NodesServer::new(services.clone()).max_decoding_message_size(SMALL_BYTES_MAX))
        .add_service(NodeOperationsServer::new(services.clone()).max_decoding_message_size(SMALL_BYTES_MAX))
        .add_service(ReachabilityServer::new(services.clone()).max_decoding_message_size(SMALL_BYTES_MAX))
        .add_service(RebalancingServer::new(services.clone()))
        .add_service(RecoveryServer::new(RecoveryService::new(services.clone())).max_decoding_message_size(limit))
        .add_service(AdminServer::new(services).max_decoding_message_size(limit))
        .serve_with_incoming_shutdown(fair_stream::incoming(incoming, stop.clone()), stop.cancelled_owned())
        .await;
    if let Err(cause) = served {
        error!(%cause, "the coordinator's gRPC server ended");
    }
}

/// For calls from machines that have not joined yet.
const SMALL_BYTES_MAX: usize = 64 << 10;
const MESSAGE_BYTES_MAX: usize = 128 << 20;
/// An entry may carry the largest message that was taken.
const RAFT_BYTES_MAX: usize = MESSAGE_BYTES_MAX + (4 << 20);
/// HTTP/2 sends one window per round trip: about 100 MB/s at 150 ms. Windows are limits, not allocations.
const STREAM_WINDOW_BYTES: u32 = 16 << 20;
/// h2 also derives from it how many small unread frames it tolerates: about 130,000.
const CONNECTION_WINDOW_BYTES: u32 = 64 << 20;
const PENDING_RESETS_MAX: usize = 100_000;
const PING_INTERVAL: Duration = Duration::from_secs(60);
