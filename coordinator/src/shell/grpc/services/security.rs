//! The gRPC service that changes ACLs and users.

use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::security_server::Security;
use thalweg_proto::v1::{AlterSecurityRequest, AlterSecurityResponse};
use tonic::{Request, Response, Status};

use super::{Services, refusal};
use crate::registry::ok;
use crate::registry::outcome::Outcome;

#[tonic::async_trait]
impl Security for Services {
    async fn alter_security(
        &self,
        request: Request<AlterSecurityRequest>,
    ) -> Result<Response<AlterSecurityResponse>, Status> {
        let audit = self.audit(&request, "AlterSecurity");
        let answer = async move {
            let settled = self.propose(Kind::AlterSecurity(request.into_inner())).await?;
            let (error, results) = match settled.outcome {
                Outcome::AlteredSecurity(results) => (ok(), results),
                other => (refusal(other), Vec::new()),
            };
            Ok(Response::new(AlterSecurityResponse { error: Some(error), index: settled.feed_index, results }))
        };
        audit.with_result(answer).await
    }
}
