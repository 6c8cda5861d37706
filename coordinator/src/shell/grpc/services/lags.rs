//! The gRPC service from which brokers measure the lag of groups.

use futures_util::stream::{BoxStream, StreamExt};
use thalweg_model::NodeId;
use thalweg_proto::v1::lags_server::Lags;
use thalweg_proto::v1::{PositionsPage, PositionsRequest};
use tonic::{Request, Response, Status};

use super::Services;
use crate::registry::positions;
use crate::shell::grpc::access::require_broker;

#[tonic::async_trait]
impl Lags for Services {
    type FetchPositionsStream = BoxStream<'static, Result<PositionsPage, Status>>;

    async fn fetch_positions(
        &self,
        request: Request<PositionsRequest>,
    ) -> Result<Response<Self::FetchPositionsStream>, Status> {
        require_broker(&request, request.get_ref().broker_id)?;
        self.barrier().await?;
        let (broker, view) = (NodeId(request.get_ref().broker_id), self.shared.view());
        let pages =
            self.shared.queries.stream(view, move |view| Box::new(positions::pages(view.state(), broker, PAGE_BYTES)));
        Ok(Response::new(pages.map(Ok).boxed()))
    }
}

const PAGE_BYTES: usize = 128 << 10;
