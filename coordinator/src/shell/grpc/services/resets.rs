//! The service that reads a group's last reset of offsets.

use thalweg_proto::v1::group_resets_server::GroupResets;
use thalweg_proto::v1::{DescribeResetRequest, DescribeResetResponse};
use tonic::{Request, Response, Status};

use super::Services;
use crate::registry::{pauses, resets};

#[tonic::async_trait]
impl GroupResets for Services {
    async fn describe(
        &self,
        request: Request<DescribeResetRequest>,
    ) -> Result<Response<DescribeResetResponse>, Status> {
        let id = request.into_inner().group_id;
        let response = self.query(|machine| DescribeResetResponse {
            error: pauses::check_exists(machine.state(), &id).err(),
            reset: resets::last(machine.state(), &id),
        });
        Ok(Response::new(response.await?))
    }
}
