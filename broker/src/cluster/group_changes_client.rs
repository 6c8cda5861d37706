//! Follows the changes of groups and their offsets at the leading coordinator.

use std::time::Duration;

use thalweg_proto::v1::group_changes_client::GroupChangesClient;
use thalweg_proto::v1::{GroupChangesPage, GroupChangesRequest};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::context::ClusterContext;
use super::coordinator_client::{CoordinatorError, Lane};
use super::group_client::ANSWER_BYTES_MAX;
use super::rpc::in_time;

/// The first round holds everything, and each later round what has changed. After an error the stream is unusable.
pub(crate) struct GroupChanges {
    requests: mpsc::Sender<GroupChangesRequest>,
    pages: Streaming<GroupChangesPage>,
}

impl GroupChanges {
    pub(crate) async fn open(cluster: &ClusterContext) -> Result<GroupChanges, CoordinatorError> {
        let call = |channel| async move {
            let (requests, receiver) = mpsc::channel(1);
            let mut client = GroupChangesClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
            let response = in_time(OPEN_TIMEOUT, client.follow(ReceiverStream::new(receiver))).await?;
            Ok(response.map(|pages| GroupChanges { requests, pages }))
        };
        cluster.coordinators.call_on(Lane::Backups, OPEN_TIMEOUT, call).await
    }

    pub(crate) fn request_round(&self) {
        // The round before has taken its request. If the stream has ended, `page` reports that.
        let _ = self.requests.try_send(GroupChangesRequest {});
    }

    pub(crate) async fn page(&mut self) -> Result<GroupChangesPage, CoordinatorError> {
        let reason = match tokio::time::timeout(PAGE_TIMEOUT, self.pages.message()).await {
            Ok(Ok(Some(page))) => return Ok(page),
            Ok(Ok(None)) => "the stream ended".to_owned(),
            Ok(Err(status)) => status.message().to_owned(),
            Err(_) => "no page came in time".to_owned(),
        };
        Err(CoordinatorError::Unknown { reason })
    }
}

const OPEN_TIMEOUT: Duration = Duration::from_secs(5);
const PAGE_TIMEOUT: Duration = Duration::from_secs(30);
