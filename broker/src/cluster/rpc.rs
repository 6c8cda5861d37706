//! Deadlines and error codes of coordinator calls.

use std::time::Duration;

use thalweg_model::ErrorCode;
use thalweg_proto::v1;
use thalweg_proto::v1::admin_client::AdminClient;
use tonic::transport::Channel;

/// A call with a deadline; past it the answer counts as lost.
pub(crate) async fn in_time<T>(
    limit: Duration,
    call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
) -> Result<tonic::Response<T>, tonic::Status> {
    match tokio::time::timeout(limit, call).await {
        Ok(result) => result,
        Err(_) => Err(tonic::Status::deadline_exceeded("the coordinator did not answer in time")),
    }
}

/// Coordinators of every release confirm their leadership for a validation, write nothing, and answer with the feed's index.
pub(super) async fn confirm_leader(
    channel: Channel,
) -> Result<tonic::Response<v1::AlterConfigsResponse>, tonic::Status> {
    AdminClient::new(channel)
        .alter_configs(v1::AlterConfigsRequest { resources: Vec::new(), validate_only: true, ..Default::default() })
        .await
}

/// The code within a coordinator's answer; absent means success.
pub(crate) fn kafka_code(error: Option<&v1::KafkaError>) -> ErrorCode {
    let code = error.map_or(0, |error| error.code);
    i16::try_from(code).ok().and_then(ErrorCode::from_code).unwrap_or(ErrorCode::UnknownServerError)
}
