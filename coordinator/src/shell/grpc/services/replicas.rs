//! The gRPC service for replicas that lack records.

use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::replicas_server::Replicas;
use thalweg_proto::v1::{ElectReplicaRequest, ReplicasResponse, WithdrawReplicasRequest};
use tonic::{Request, Response, Status};

use super::{Services, refusal};
use crate::registry::ok;
use crate::registry::outcome::Outcome;
use crate::shell::grpc::access::require_broker;

#[tonic::async_trait]
impl Replicas for Services {
    async fn withdraw_replicas(
        &self,
        request: Request<WithdrawReplicasRequest>,
    ) -> Result<Response<ReplicasResponse>, Status> {
        require_broker(&request, request.get_ref().broker_id)?;
        commit(self, Kind::WithdrawReplicas(request.into_inner())).await
    }

    async fn elect_replica(&self, request: Request<ElectReplicaRequest>) -> Result<Response<ReplicasResponse>, Status> {
        commit(self, Kind::ElectReplica(request.into_inner())).await
    }
}

async fn commit(services: &Services, command: Kind) -> Result<Response<ReplicasResponse>, Status> {
    let settled = services.propose(command).await?;
    let error = match settled.outcome {
        Outcome::Done => ok(),
        other => refusal(other),
    };
    Ok(Response::new(ReplicasResponse { error: Some(error), index: settled.feed_index }))
}
