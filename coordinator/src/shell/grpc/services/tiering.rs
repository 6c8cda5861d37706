//! The gRPC service through which brokers report what the bucket holds.

use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::tiering_server::Tiering;
use thalweg_proto::v1::{BackupRequest, BucketClaim, EmptiedTopics, HeadChanges, HeadResults, TieringResponse};
use tonic::{Request, Response, Status};

use super::recovery::{BackupStream, backup};
use super::{Services, refusal};
use crate::registry::ok;
use crate::registry::outcome::Outcome;
use crate::shell::grpc::access::require_broker;

#[tonic::async_trait]
impl Tiering for Services {
    type BackupForBucketStream = BackupStream;

    async fn commit_heads(&self, request: Request<HeadChanges>) -> Result<Response<HeadResults>, Status> {
        require_broker(&request, request.get_ref().broker_id)?;
        let settled = self.propose(Kind::CommitHeads(request.into_inner())).await?;
        let (error, results) = match settled.outcome {
            Outcome::CommittedHeads(results) => (ok(), results),
            other => (refusal(other), Vec::new()),
        };
        Ok(Response::new(HeadResults { error: Some(error), index: settled.feed_index, results }))
    }

    async fn claim_bucket(&self, request: Request<BucketClaim>) -> Result<Response<TieringResponse>, Status> {
        commit(self, Kind::ClaimBucket(request.into_inner())).await
    }

    async fn forget_topics(&self, request: Request<EmptiedTopics>) -> Result<Response<TieringResponse>, Status> {
        commit(self, Kind::ForgetTopics(request.into_inner())).await
    }

    async fn backup_for_bucket(&self, _request: Request<BackupRequest>) -> Result<Response<BackupStream>, Status> {
        backup(self).await.map(Response::new)
    }
}

async fn commit(services: &Services, command: Kind) -> Result<Response<TieringResponse>, Status> {
    let settled = services.propose(command).await?;
    let error = match settled.outcome {
        Outcome::Done => ok(),
        other => refusal(other),
    };
    Ok(Response::new(TieringResponse { error: Some(error), index: settled.feed_index }))
}
