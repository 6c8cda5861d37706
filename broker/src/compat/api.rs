//! The released entry points for requests. They hold an [`ApiKey`] where the broker holds an `Api`.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use thalweg_model::NodeId;
use thalweg_wire::header::{EncodeFrameError, Header, RequestHeader};
use thalweg_wire::{ApiKey, DecodeError};
use thiserror::Error;
use tokio::time::Instant;

use crate::api::data::produce::PendingProduce;
use crate::api::dispatch;
use crate::api::request::{self, ConnectionInfo, Reply};
use crate::api::services::Services;
use crate::machine::image::BrokerImage;
use crate::metrics::Metrics;
use crate::network::in_flight::Pending;
use crate::transport::request_budget::BudgetShare;

/// The context of a request.
pub mod context {
    pub use super::{CloseReason, RequestContext};
    pub use crate::api::request::{ConnectionInfo, Reply};
}

/// One request.
#[derive(Clone, Debug)]
pub struct RequestContext {
    pub header: RequestHeader,
    pub connection: Arc<ConnectionInfo>,
}

impl RequestContext {
    pub fn version(&self) -> i16 {
        self.header.api_version
    }

    /// Empty if the client gave none.
    pub fn client_id(&self) -> &str {
        self.header.client_id.as_deref().unwrap_or_default()
    }

    /// As Kafka shows hosts of members: `/127.0.0.1`.
    pub fn client_host(&self) -> String {
        self.to_current().client_host()
    }

    /// Where clients of this request's listener reach a broker; `None` if it has no such listener.
    pub fn address_of(&self, services: &Services, id: NodeId, broker: &BrokerImage) -> Option<(String, u16)> {
        self.to_current().address_of(services, id, broker)
    }

    fn to_current(&self) -> request::RequestContext {
        let RequestHeader { api_key, api_version, correlation_id, client_id } = self.header.clone();
        let header = Header { api: api_key.into(), api_version, correlation_id, client_id };
        request::RequestContext { header, connection: Arc::clone(&self.connection) }
    }
}

/// Why the broker closes the connection instead of responding.
#[derive(Debug, Error)]
pub enum CloseReason {
    #[error("request body of {api} version {version}: {source}")]
    Malformed { api: ApiKey, version: i16, source: DecodeError },
    #[error("{api} is not served here")]
    NotServed { api: ApiKey },
    #[error("the answer to {api} cannot be written: {source}")]
    Unwritable { api: ApiKey, source: EncodeFrameError },
    /// With acks=0, closing is the only way to report an error, as in Kafka.
    #[error("a produce request with acks=0 failed: {reason}")]
    Unacknowledged { reason: String },
}

impl From<request::CloseReason> for CloseReason {
    fn from(reason: request::CloseReason) -> Self {
        match reason {
            request::CloseReason::Malformed { api, version, source } => {
                Self::Malformed { api: api.released_key(), version, source }
            }
            request::CloseReason::NotServed { api } => Self::NotServed { api: api.released_key() },
            request::CloseReason::Unwritable { api, source } => Self::Unwritable { api: api.released_key(), source },
            request::CloseReason::Unacknowledged { reason } => Self::Unacknowledged { reason },
        }
    }
}

impl From<CloseReason> for request::CloseReason {
    fn from(reason: CloseReason) -> Self {
        match reason {
            CloseReason::Malformed { api, version, source } => Self::Malformed { api: api.into(), version, source },
            CloseReason::NotServed { api } => Self::NotServed { api: api.into() },
            CloseReason::Unwritable { api, source } => Self::Unwritable { api: api.into(), source },
            CloseReason::Unacknowledged { reason } => Self::Unacknowledged { reason },
        }
    }
}

/// Answers any request but Produce and Fetch. Dropping the future cancels the request.
///
/// # Errors
/// The connection must end; see [`CloseReason`].
pub async fn answer(services: &Services, cx: &RequestContext, body: &Bytes) -> Result<Reply, CloseReason> {
    Ok(dispatch::answer(services, &cx.to_current(), body, None).await?)
}

/// Whether there is a handler. Every key has one.
pub fn is_served(_key: ApiKey) -> bool {
    true
}

/// Whether a request waits for others for so long that it must not outlive its client: end of input cancels it.
pub fn ends_with_input(key: ApiKey) -> bool {
    dispatch::ends_with_input(key.into())
}

macro_rules! released_handlers {
    ($($module:ident($request:ident) => $($handler:ident)::+;)+) => {$(
        pub mod $module {
            pub async fn handle(
                services: &crate::Services,
                cx: &crate::compat::api::RequestContext,
                request: thalweg_wire::messages::$request,
            ) -> <thalweg_wire::messages::$request as thalweg_wire::Request>::Response {
                let cx = cx.to_current();
                let mut response = crate::api::$($handler)::+(services, &cx, request).await;
                crate::machine::api::error_codes::adapt(&mut response, cx.version());
                response
            }
        }
    )+};
}

released_handlers! {
    api_versions(ApiVersionsRequest) => api_versions::respond;
    inspect(InspectRequest) => inspect::respond;
}

/// The modules that release a486749 had directly in `api`.
pub mod handlers {
    pub use crate::api::data::recompress;
    pub use crate::partition::error_map;

    released_handlers! {
        alter_configs(AlterConfigsRequest) => admin::alter_configs::handle;
        alter_partition_reassignments(AlterPartitionReassignmentsRequest) => admin::alter_partition_reassignments::handle;
        alter_replica_log_dirs(AlterReplicaLogDirsRequest) => admin::alter_replica_log_dirs::handle;
        create_partitions(CreatePartitionsRequest) => admin::create_partitions::handle;
        create_topics(CreateTopicsRequest) => admin::create_topics::handle;
        delete_topics(DeleteTopicsRequest) => admin::delete_topics::handle;
        describe_cluster(DescribeClusterRequest) => admin::describe_cluster::handle;
        describe_configs(DescribeConfigsRequest) => admin::describe_configs::handle;
        describe_log_dirs(DescribeLogDirsRequest) => admin::describe_log_dirs::handle;
        describe_quorum(DescribeQuorumRequest) => admin::describe_quorum::handle;
        describe_topic_partitions(DescribeTopicPartitionsRequest) => admin::describe_topic_partitions::handle;
        elect_leaders(ElectLeadersRequest) => admin::elect_leaders::handle;
        incremental_alter_configs(IncrementalAlterConfigsRequest) => admin::incremental_alter_configs::handle;
        list_config_resources(ListConfigResourcesRequest) => admin::list_config_resources::handle;
        list_partition_reassignments(ListPartitionReassignmentsRequest) => admin::list_partition_reassignments::handle;
        unregister_broker(UnregisterBrokerRequest) => admin::unregister_broker::handle;
        update_features(UpdateFeaturesRequest) => admin::update_features::handle;
        delete_records(DeleteRecordsRequest) => data::delete_records::handle;
        describe_producers(DescribeProducersRequest) => data::describe_producers::handle;
        init_producer_id(InitProducerIdRequest) => data::init_producer_id::handle;
        list_offsets(ListOffsetsRequest) => data::list_offsets::handle;
        metadata(MetadataRequest) => data::metadata::handle;
        offset_for_leader_epoch(OffsetForLeaderEpochRequest) => data::offset_for_leader_epoch::handle;
        delete_groups(DeleteGroupsRequest) => groups::delete_groups::handle;
        describe_groups(DescribeGroupsRequest) => groups::describe_groups::handle;
        find_coordinator(FindCoordinatorRequest) => groups::find_coordinator::handle;
        heartbeat(HeartbeatRequest) => groups::heartbeat::handle;
        join_group(JoinGroupRequest) => groups::join_group::handle;
        leave_group(LeaveGroupRequest) => groups::leave_group::handle;
        list_groups(ListGroupsRequest) => groups::list_groups::handle;
        offset_commit(OffsetCommitRequest) => groups::offset_commit::handle;
        offset_delete(OffsetDeleteRequest) => groups::offset_delete::handle;
        offset_fetch(OffsetFetchRequest) => groups::offset_fetch::handle;
        sync_group(SyncGroupRequest) => groups::sync_group::handle;
    }

    pub mod produce {
        use bytes::Bytes;

        use crate::Services;
        pub use crate::api::data::produce::PendingProduce;
        use crate::compat::api::{CloseReason, RequestContext};
        use crate::partition::worker::Append;
        use crate::transport::request_budget::BudgetShare;

        pub fn start(
            services: &Services,
            cx: RequestContext,
            body: &Bytes,
            memory: BudgetShare,
            appends: &mut Vec<Append>,
        ) -> Result<PendingProduce, CloseReason> {
            let started = crate::api::data::produce::start(services, cx.to_current(), body, memory, appends, None);
            Ok(futures_util::FutureExt::now_or_never(started).expect("without a history it never waits")?)
        }
    }

    pub mod fetch {
        use bytes::Bytes;
        use tokio::sync::Notify;

        use crate::Services;
        use crate::api::data::replica_fetch::FollowerConnection;
        use crate::compat::api::context::{CloseReason, Reply, RequestContext};

        pub async fn handle(
            services: &Services,
            cx: &RequestContext,
            body: &Bytes,
            connection: &mut Option<Box<FollowerConnection>>,
            arrived: &Notify,
        ) -> Result<Reply, CloseReason> {
            let prompts = &mut crate::machine::cluster::failovers::Prompts::default();
            Ok(crate::api::data::fetch::handle(services, &cx.to_current(), body, connection, prompts, arrived).await?)
        }
    }

    pub mod replica_fetch {
        use thalweg_wire::messages::FetchRequest;
        use tokio::sync::Notify;

        use crate::Services;
        pub use crate::api::data::replica_fetch::{FollowerConnection, follower};
        use crate::compat::api::context::{CloseReason, Reply, RequestContext};
        use crate::machine::replication::leader::FollowerId;

        pub async fn handle(
            services: &Services,
            cx: &RequestContext,
            connection: &mut FollowerConnection,
            follower: FollowerId,
            request: FetchRequest,
            arrived: &Notify,
        ) -> Result<Reply, CloseReason> {
            let cx = cx.to_current();
            Ok(crate::api::data::replica_fetch::handle(services, &cx, connection, follower, request, arrived).await?)
        }
    }
}

pub mod pending {
    use std::pin::Pin;

    use super::context::{CloseReason, Reply};
    pub use crate::network::in_flight::Pending;

    pub type Answer = Pin<Box<dyn Future<Output = Result<Reply, CloseReason>> + Send>>;
}

impl Pending {
    pub fn takes(&self, key: Option<ApiKey>) -> bool {
        self.admits(key.map(Into::into))
    }

    pub fn push_call(&mut self, key: ApiKey, answer: pending::Answer, started: Instant, share: BudgetShare) {
        let answer = async move { answer.await.map_err(request::CloseReason::from) };
        self.begin_call(key.into(), Box::pin(answer), started, share);
    }

    pub fn take_done(&mut self, services: &Services) -> Result<Bytes, CloseReason> {
        Ok(self.take_answers(services)?)
    }
}

impl PendingProduce {
    pub fn finish(self, services: &Services, out: &mut BytesMut) -> Result<(), CloseReason> {
        Ok(self.write_answer(services, out)?)
    }
}

impl Metrics {
    pub fn count_request(&self, key: ApiKey) {
        self.count_api(key.into());
    }
}
