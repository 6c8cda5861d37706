//! Forwards the changes of admin clients to the coordinators, which decide them.

use std::future::Future;
use std::time::Duration;

use thalweg_model::Refusal;
use thalweg_proto::v1;
use thalweg_proto::v1::admin_client::AdminClient;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use super::group_gateway::code_and_message;
use super::services::Services;
use crate::cluster::coordinator_client::CoordinatorError;
use crate::cluster::stamp::StampedChannel;

type Admin = AdminClient<StampedChannel>;

/// Changes each resource's configuration separately. Returns when this broker has applied the changes.
///
/// # Errors
/// The whole call fails if no coordinator leads (41), or if the response is lost (7).
pub(super) async fn alter_configs(
    services: &Services,
    request: v1::AlterConfigsRequest,
) -> Result<Vec<v1::AlteredConfig>, Refusal> {
    let send = |mut admin: Admin, request| async move { admin.alter_configs(request).await };
    let response = call(services, request, send).await?;
    services.applied(response.index).await;
    Ok(response.resources)
}

/// Creates topics, each on its own, without waiting for this broker's metadata.
///
/// # Errors
/// As [`alter_configs`].
pub(super) async fn create_topics(
    services: &Services,
    topics: Vec<v1::NewTopic>,
) -> Result<Vec<v1::CreatedTopic>, Refusal> {
    let send = |mut admin: Admin, request| async move { admin.create_topics(request).await };
    Ok(call(services, v1::CreateTopicsRequest { topics, ..Default::default() }, send).await?.topics)
}

/// Adds partitions to topics. Returns when this broker serves those that are placed here.
///
/// # Errors
/// As [`alter_configs`].
pub(super) async fn create_partitions(
    services: &Services,
    request: v1::CreatePartitionsRequest,
) -> Result<Vec<v1::GrownTopic>, Refusal> {
    let send = |mut admin: Admin, request| async move { admin.create_partitions(request).await };
    let response = call(services, request, send).await?;
    services.applied(response.index).await;
    Ok(response.topics)
}

/// Starts, redirects and cancels moves. Returns the results in the request's order, once this broker has applied them.
///
/// # Errors
/// As [`alter_configs`].
pub(super) async fn alter_reassignments(
    services: &Services,
    request: v1::AlterReassignmentsRequest,
) -> Result<Vec<v1::ReassignedPartition>, Refusal> {
    let send = |mut admin: Admin, request| async move { admin.alter_reassignments(request).await };
    let response = call(services, request, send).await?;
    refused(response.error.as_ref())?;
    services.applied(response.index).await;
    Ok(response.partitions)
}

/// Elects leaders. Returns when this broker has applied the result.
///
/// # Errors
/// As [`alter_configs`], or the election type is unknown (42).
pub(super) async fn elect_leaders(
    services: &Services,
    request: v1::ElectLeadersRequest,
) -> Result<Vec<v1::ElectedPartition>, Refusal> {
    let send = |mut admin: Admin, request| async move { admin.elect_leaders(request).await };
    let response = call(services, request, send).await?;
    refused(response.error.as_ref())?;
    services.applied(response.index).await;
    Ok(response.partitions)
}

/// Carries out an operator's order. Returns when this broker has applied the result.
///
/// # Errors
/// As [`alter_configs`], or the coordinators refuse the order.
pub(super) async fn operate(services: &Services, request: v1::OperateRequest) -> Result<(), Refusal> {
    let send = |admin: Admin, request| async move {
        // A plan of a large cluster is long.
        admin.max_encoding_message_size(ANSWER_BYTES_MAX).operate(request).await
    };
    let response = call(services, request, send).await?;
    refused(response.error.as_ref())?;
    services.applied(response.index).await;
    Ok(())
}

/// Raises the cluster's level. Returns when this broker has applied it.
///
/// # Errors
/// As [`alter_configs`]; the level is below the current one, or some node does not support it (95).
pub(super) async fn raise_level(services: &Services, level: u32, validate_only: bool) -> Result<(), Refusal> {
    let request = v1::RaiseLevelRequest { level, validate_only, without_brokers: Vec::new() };
    let send = |mut admin: Admin, request| async move { admin.raise_level(request).await };
    let response = call(services, request, send).await?;
    refused(response.error.as_ref())?;
    services.applied(response.index).await;
    Ok(())
}

/// The coordinators, as their leader knows them.
///
/// # Errors
/// As [`alter_configs`].
pub(super) async fn describe_coordinators(services: &Services) -> Result<v1::DescribeCoordinatorsResponse, Refusal> {
    let send = |channel: Channel| async move {
        AdminClient::new(channel).describe_coordinators(v1::DescribeCoordinatorsRequest {}).await
    };
    services.coordinators.call_read(PATIENCE, send).await.map_err(failed)
}

pub(super) fn refused(error: Option<&v1::KafkaError>) -> Result<(), Refusal> {
    let (code, message) = code_and_message(error);
    if code.is_error() { Err(Refusal::new(code, message.unwrap_or_default())) } else { Ok(()) }
}

async fn call<Q, A, F, Fut>(services: &Services, request: Q, send: F) -> Result<A, Refusal>
where
    Q: Clone,
    F: Fn(Admin, Request<Q>) -> Fut,
    Fut: Future<Output = Result<Response<A>, Status>>,
{
    let attempt = |channel| {
        let mut request = Request::new(request.clone());
        request.set_timeout(CALL_MAX);
        send(AdminClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX), request)
    };
    services.coordinators.call_change(PATIENCE, attempt).await.map_err(failed)
}

fn failed(error: CoordinatorError) -> Refusal {
    error.log("admin");
    Refusal::new(error.admin_code(), error.to_string())
}

/// The time that an admin call may take, given the client's timeout.
pub(super) fn patience(timeout_ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0)).clamp(PATIENCE_MIN, PATIENCE_MAX)
}

const PATIENCE_MIN: Duration = Duration::from_secs(1);
const PATIENCE_MAX: Duration = Duration::from_secs(60);
const PATIENCE: Duration = Duration::from_secs(10);
const CALL_MAX: Duration = Duration::from_secs(30);
pub(super) const ANSWER_BYTES_MAX: usize = 64 << 20;
