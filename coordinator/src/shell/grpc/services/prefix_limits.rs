//! The gRPC service through which brokers change limits and report sizes.

use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::limits_server::Limits;
use thalweg_proto::v1::{ChangeLimit, ChangeLimitResponse, LimitBytes, SizeReport};
use tonic::{Request, Response, Status};

use super::{Services, mismatch, refusal};
use crate::registry::ok;
use crate::registry::outcome::Outcome;
use crate::session::events::{Call, Reply};
use crate::shell::grpc::access::require_broker;

#[tonic::async_trait]
impl Limits for Services {
    async fn change(&self, request: Request<ChangeLimit>) -> Result<Response<ChangeLimitResponse>, Status> {
        let settled = self.propose(Kind::ChangeLimit(request.into_inner())).await?;
        let error = match settled.outcome {
            Outcome::Done => ok(),
            other => refusal(other),
        };
        Ok(Response::new(ChangeLimitResponse { error: Some(error), index: settled.feed_index }))
    }

    async fn report(&self, request: Request<SizeReport>) -> Result<Response<LimitBytes>, Status> {
        require_broker(&request, request.get_ref().broker_id)?;
        match self.ask(Call::ReportSizes(request.into_inner())).await? {
            Reply::ReportSizes(bytes) => Ok(Response::new(bytes)),
            _ => Err(mismatch("Report")),
        }
    }
}
