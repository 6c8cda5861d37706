//! The service for consumer groups (KIP-848).

use thalweg_proto::v1::consumer_groups_server::ConsumerGroups;
use thalweg_proto::v1::{
    ConsumerHeartbeatResults, ConsumerHeartbeats, DescribeConsumersRequest, DescribeConsumersResponse,
    DescribedConsumerGroup, LoadReport, LoadReportResponse, RebalanceConsumersRequest, RebalanceConsumersResponse,
};
use tonic::{Request, Response, Status};

use super::{Services, mismatch};
use crate::registry::state::State;
use crate::session::Session;
use crate::session::events::{Call, Reply};
use crate::shell::grpc::access::require_broker;

#[tonic::async_trait]
impl ConsumerGroups for Services {
    async fn heartbeat(
        &self,
        request: Request<ConsumerHeartbeats>,
    ) -> Result<Response<ConsumerHeartbeatResults>, Status> {
        match self.ask(Call::ConsumerHeartbeats(request.into_inner().members)).await? {
            Reply::ConsumerHeartbeats(members) => Ok(Response::new(ConsumerHeartbeatResults { members })),
            _ => Err(mismatch("Heartbeat")),
        }
    }

    async fn describe(
        &self,
        request: Request<DescribeConsumersRequest>,
    ) -> Result<Response<DescribeConsumersResponse>, Status> {
        let now = self.clock.mono();
        let describe =
            move |session: &Session, state: &State, id: &str| session.describe_consumer_group(now, state, id);
        let refused = |group_id, error| DescribedConsumerGroup { group_id, error: Some(error), ..Default::default() };
        let groups = self.describe_each(request.into_inner().group_ids, describe, refused).await?;
        Ok(Response::new(DescribeConsumersResponse { groups }))
    }

    async fn rebalance(
        &self,
        request: Request<RebalanceConsumersRequest>,
    ) -> Result<Response<RebalanceConsumersResponse>, Status> {
        match self.ask(Call::RebalanceConsumers(request.into_inner())).await? {
            Reply::RebalanceConsumers(response) => Ok(Response::new(response)),
            _ => Err(mismatch("Rebalance")),
        }
    }

    async fn report_load(&self, request: Request<LoadReport>) -> Result<Response<LoadReportResponse>, Status> {
        require_broker(&request, request.get_ref().broker_id)?;
        self.ask(Call::ReportLoad(request.into_inner())).await?;
        Ok(Response::new(LoadReportResponse {}))
    }
}
