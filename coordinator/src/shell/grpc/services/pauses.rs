//! The service that pauses and resumes groups.

use thalweg_proto::v1::group_pauses_server::GroupPauses;
use thalweg_proto::v1::{ChangePauseRequest, ChangePauseResponse, DescribePausesRequest, DescribePausesResponse};
use tonic::{Request, Response, Status};

use super::{Services, mismatch};
use crate::session::events::{Call, Reply};

#[tonic::async_trait]
impl GroupPauses for Services {
    async fn change(&self, request: Request<ChangePauseRequest>) -> Result<Response<ChangePauseResponse>, Status> {
        match self.ask(Call::ChangePause(request.into_inner())).await? {
            Reply::ChangePause(response) => Ok(Response::new(response)),
            _ => Err(mismatch("Change")),
        }
    }

    async fn describe(
        &self,
        request: Request<DescribePausesRequest>,
    ) -> Result<Response<DescribePausesResponse>, Status> {
        match self.ask(Call::DescribePauses(request.into_inner())).await? {
            Reply::DescribePauses(response) => Ok(Response::new(response)),
            _ => Err(mismatch("Describe")),
        }
    }
}
