//! Calls to the coordinators' share group service.

use std::time::Duration;

use thalweg_model::{ErrorCode, Refusal};
use thalweg_proto::v1;
use thalweg_proto::v1::share_retention_client::ShareRetentionClient;
use thalweg_proto::v1::shares_client::SharesClient;
use tracing::debug;

use super::context::ClusterContext;
use super::coordinator_client::Lane;
use super::rpc::{in_time, kafka_code};

macro_rules! calls {
    ($client:ident: $($lane:ident $name:ident($request:ident) -> $response:ident;)+) => {$(
        pub(crate) async fn $name(cluster: &ClusterContext, request: v1::$request) -> Result<v1::$response, Refusal> {
            let attempt = |channel| {
                let mut client = $client::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
                let request = request.clone();
                in_time(CALL_TIMEOUT, async move { client.$name(request).await })
            };
            let mut response = cluster.coordinators.call_on(Lane::$lane, ELECTION_WAIT, attempt).await.map_err(|error| {
                debug!(%error, "share group call failed");
                failure(error.group_code())
            })?;
            response.error.take().map_or(Ok(response), |error| Err(Refusal::new(kafka_code(Some(&error)), error.message)))
        }
    )+};
}

calls! { SharesClient:
    Groups heartbeat(ShareHeartbeatRequest) -> ShareHeartbeatResponse;
    Groups describe(ShareGroupRequest) -> DescribedShareGroup;
    Groups read(ShareGroupRequest) -> ShareResults;
    Groups reset(ShareReset) -> ShareResults;
    Groups claim(ShareClaims) -> ShareResults;
    Groups list_pending_dead_letters(PendingDeadLettersRequest) -> PendingDeadLetters;
    Batches write(ShareWrites) -> ShareResults;
}

calls! { ShareRetentionClient:
    Groups list_overdue(OverdueRequest) -> ShareResults;
    Groups report_drained(DrainedReport) -> ShareResults;
}

pub(crate) fn failure(code: ErrorCode) -> Refusal {
    Refusal::new(code, code.message())
}

const ELECTION_WAIT: Duration = Duration::from_secs(5);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: usize = 256 << 20;
