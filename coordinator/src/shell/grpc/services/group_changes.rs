//! The gRPC service from which a broker writes `__consumer_offsets`.

use std::sync::Arc;

use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use thalweg_proto::v1::group_changes_server::GroupChanges;
use thalweg_proto::v1::{GroupChangesPage, GroupChangesRequest};
use tonic::{Request, Response, Status, Streaming};

use super::Services;
use crate::registry::Machine;
use crate::session::group_changes;

#[tonic::async_trait]
impl GroupChanges for Services {
    type FollowStream = BoxStream<'static, Result<GroupChangesPage, Status>>;

    /// The stream keeps only the view of its last round, however slowly the broker reads.
    async fn follow(
        &self,
        request: Request<Streaming<GroupChangesRequest>>,
    ) -> Result<Response<Self::FollowStream>, Status> {
        self.barrier().await?;
        let start = (self.clone(), request.into_inner(), Arc::<Machine>::default());
        let rounds = stream::try_unfold(start, |(services, mut requests, old)| async move {
            let Some(GroupChangesRequest {}) = requests.message().await? else { return Ok::<_, Status>(None) };
            services.barrier().await?;
            let new = Arc::new(services.shared.view());
            Ok(Some((services.round(old, Arc::clone(&new)).map(Ok::<_, Status>), (services, requests, new))))
        });
        Ok(Response::new(rounds.try_flatten().boxed()))
    }
}

impl Services {
    fn round(&self, old: Arc<Machine>, new: Arc<Machine>) -> BoxStream<'static, GroupChangesPage> {
        if old.progress() == new.progress() {
            return stream::iter([GroupChangesPage { records: Vec::new(), ends_round: true }]).boxed();
        }
        let queries = &self.shared.queries;
        queries
            .stream((old, new), |(old, new)| Box::new(group_changes::pages(old.state(), new.state(), PAGE_BYTES)))
            .boxed()
    }
}

const PAGE_BYTES: usize = 256 << 10;
