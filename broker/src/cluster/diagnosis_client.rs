//! The coordinators' service for the diagnoses and timelines of groups.

use std::time::Duration;

use thalweg_proto::v1::group_diagnoses_client::GroupDiagnosesClient;
use thalweg_proto::v1::{BoundsReport, DiagnoseGroupsRequest, DiagnoseGroupsResponse, TimelineUpdate};
use tonic::Request;

use super::context::ClusterContext;
use super::coordinator_client::{CoordinatorError, Lane};
use super::group_client::ANSWER_BYTES_MAX;
use super::stamp::StampedChannel;

pub(crate) async fn report(
    cluster: &ClusterContext,
    report: &BoundsReport,
) -> Result<TimelineUpdate, CoordinatorError> {
    let call = |channel| async move { client(channel).report(with_timeout(report.clone())).await };
    cluster.coordinators.call_on(Lane::Groups, ELECTION_WAIT, call).await
}

pub(crate) async fn diagnose(
    cluster: &ClusterContext,
    request: &DiagnoseGroupsRequest,
) -> Result<DiagnoseGroupsResponse, CoordinatorError> {
    let call = |channel| async move { client(channel).diagnose(with_timeout(request.clone())).await };
    cluster.coordinators.call_on(Lane::Groups, ELECTION_WAIT, call).await
}

fn client(channel: StampedChannel) -> GroupDiagnosesClient<StampedChannel> {
    GroupDiagnosesClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX)
}

fn with_timeout<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(CALL_TIMEOUT);
    request
}

const ELECTION_WAIT: Duration = Duration::from_secs(2);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
