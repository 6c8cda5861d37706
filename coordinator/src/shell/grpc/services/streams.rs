//! The service for streams groups (KIP-1071).

use thalweg_proto::v1::streams_groups_server::StreamsGroups;
use thalweg_proto::v1::{
    DescribeStreamsRequest, DescribeStreamsResponse, DescribedStreamsGroup, StreamsHeartbeat, StreamsHeartbeatResult,
};
use tonic::{Request, Response, Status};

use super::{Services, mismatch};
use crate::registry::state::State;
use crate::session::Session;
use crate::session::events::{Call, Reply};

#[tonic::async_trait]
impl StreamsGroups for Services {
    async fn heartbeat(&self, request: Request<StreamsHeartbeat>) -> Result<Response<StreamsHeartbeatResult>, Status> {
        match self.ask(Call::decode_streams(Box::new(request.into_inner()))).await? {
            Reply::StreamsHeartbeat(result) => Ok(Response::new(*result)),
            Reply::ReportCreationFailure => Ok(Response::new(StreamsHeartbeatResult::default())),
            _ => Err(mismatch("Heartbeat")),
        }
    }

    async fn describe(
        &self,
        request: Request<DescribeStreamsRequest>,
    ) -> Result<Response<DescribeStreamsResponse>, Status> {
        let now = self.clock.mono();
        let describe = move |session: &Session, state: &State, id: &str| session.describe_streams_group(now, state, id);
        let refused = |group_id, error| DescribedStreamsGroup { group_id, error: Some(error), ..Default::default() };
        let groups = self.describe_each(request.into_inner().group_ids, describe, refused).await?;
        Ok(Response::new(DescribeStreamsResponse { groups }))
    }
}
