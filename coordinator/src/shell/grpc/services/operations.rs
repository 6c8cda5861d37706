//! The gRPC service of `thalweg node remove` and `thalweg debug bundle`.

use thalweg_proto::v1::node_operations_server::NodeOperations;
use thalweg_proto::v1::{DiagnoseRequest, DiagnoseResponse, RemoveNodesRequest, RemoveNodesResponse};
use tonic::{Request, Response, Status};

use super::Services;
use crate::shell::membership::removal;

#[tonic::async_trait]
impl NodeOperations for Services {
    async fn remove_nodes(
        &self,
        request: Request<RemoveNodesRequest>,
    ) -> Result<Response<RemoveNodesResponse>, Status> {
        let audit = self.audit(&request, "RemoveNodes");
        let answer = async move {
            self.barrier().await?;
            Ok(Response::new(match removal::remove(&self.members, request.into_inner()).await {
                Ok(response) => response,
                Err(cause) => {
                    RemoveNodesResponse { error: self.members_error(Err(cause))?, ..RemoveNodesResponse::default() }
                }
            }))
        };
        audit.with_result(answer).await
    }

    async fn diagnose(&self, _request: Request<DiagnoseRequest>) -> Result<Response<DiagnoseResponse>, Status> {
        let source = self.shared.diagnostics.get().ok_or_else(|| Status::unavailable("the node is still starting"))?;
        Ok(Response::new(DiagnoseResponse { document: source().await }))
    }
}
