//! The gRPC service for share groups.

use thalweg_model::NodeId;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::share_command::Action;
use thalweg_proto::v1::share_retention_server::ShareRetention;
use thalweg_proto::v1::shares_server::Shares;
use thalweg_proto::v1::{
    DescribedShareGroup, DrainedReport, OverdueRequest, PendingDeadLetters, PendingDeadLettersRequest, ShareClaims,
    ShareCommand, ShareGroupRequest, ShareHeartbeatRequest, ShareHeartbeatResponse, ShareReset, ShareResult,
    ShareResults, ShareWrites,
};
use tonic::{Request, Response, Status};

use super::{Services, mismatch, refusal};
use crate::registry::outcome::Outcome;
use crate::registry::shares;
use crate::registry::state::State;
use crate::session::events::{Call, Reply};
use crate::shell::grpc::access::require_broker;

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Shares for Services {
    async fn heartbeat(&self, request: Request<ShareHeartbeatRequest>) -> Answer<ShareHeartbeatResponse> {
        match self.ask(Call::ShareHeartbeat(request.into_inner())).await? {
            Reply::ShareHeartbeat(response) => Ok(Response::new(response)),
            _ => Err(mismatch("a share group heartbeat")),
        }
    }

    async fn describe(&self, request: Request<ShareGroupRequest>) -> Answer<DescribedShareGroup> {
        match self.ask(Call::DescribeShareGroup(request.into_inner().group_id)).await? {
            Reply::DescribeShareGroup(response) => Ok(Response::new(response)),
            _ => Err(mismatch("a share group description")),
        }
    }

    async fn read(&self, request: Request<ShareGroupRequest>) -> Answer<ShareResults> {
        let id = &request.get_ref().group_id;
        let rows = |state: &State| state.shares.group(id).map_or(0, |group| group.partitions.len());
        let results = self.sized_query(rows, |machine| match shares::find(machine.state(), id) {
            Ok(group) => {
                let results =
                    group.partitions.values().map(|one| ShareResult { error: None, partition: Some(one.clone()) });
                ShareResults { error: None, results: results.collect() }
            }
            Err(refused) => ShareResults { error: Some(refused), results: Vec::new() },
        });
        Ok(Response::new(results.await?))
    }

    async fn claim(&self, request: Request<ShareClaims>) -> Answer<ShareResults> {
        run(self, Action::Claim(request.into_inner())).await
    }

    async fn write(&self, request: Request<ShareWrites>) -> Answer<ShareResults> {
        for partition in &request.get_ref().partitions {
            require_broker(&request, partition.writer.unwrap_or(NodeId::NONE.0))?;
        }
        run(self, Action::Write(request.into_inner())).await
    }

    async fn list_pending_dead_letters(
        &self,
        request: Request<PendingDeadLettersRequest>,
    ) -> Answer<PendingDeadLetters> {
        require_broker(&request, request.get_ref().leader_id)?;
        let leader = NodeId(request.get_ref().leader_id);
        let keys = self.query(|machine| shares::pending_dead_letters(machine.state(), leader)).await?;
        Ok(Response::new(PendingDeadLetters { error: None, keys }))
    }

    async fn reset(&self, request: Request<ShareReset>) -> Answer<ShareResults> {
        run(self, Action::Reset(request.into_inner())).await
    }
}

#[tonic::async_trait]
impl ShareRetention for Services {
    async fn list_overdue(&self, request: Request<OverdueRequest>) -> Answer<ShareResults> {
        require_broker(&request, request.get_ref().leader_id)?;
        let leader = NodeId(request.get_ref().leader_id);
        let results = self.query(|machine| shares::expiry::overdue(machine.state(), leader)).await?;
        Ok(Response::new(ShareResults { error: None, results }))
    }

    async fn report_drained(&self, request: Request<DrainedReport>) -> Answer<ShareResults> {
        require_broker(&request, request.get_ref().leader_id)?;
        propose(self, Kind::ReportDrained(request.into_inner())).await
    }
}

async fn run(services: &Services, action: Action) -> Answer<ShareResults> {
    propose(services, Kind::Share(ShareCommand { action: Some(action) })).await
}

async fn propose(services: &Services, kind: Kind) -> Answer<ShareResults> {
    let settled = services.propose(kind).await?;
    Ok(Response::new(match settled.outcome {
        Outcome::Shares(results) => ShareResults { error: None, results },
        other => ShareResults { error: Some(refusal(other)), results: Vec::new() },
    }))
}
