//! The gRPC service through which nodes follow and change the schema registry.

use std::time::Duration;

use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use prost::Message;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::schemas_server::Schemas;
use thalweg_proto::v1::{ReadSchemaPositionRequest, SchemaChange, SchemaChangeResult, SchemaPosition, SchemaUpdate};
use tonic::{Request, Response, Status};

use super::{Services, refusal};
use crate::registry::outcome::Outcome;
use crate::registry::{limits, schemas};
use crate::shell::raft::blocking::blocking_if;
use crate::shell::raft::proposer::confirm_lease;
use crate::shell::raft::schema_feed::{self, Follower};

#[tonic::async_trait]
impl Schemas for Services {
    type FollowStream = BoxStream<'static, Result<SchemaUpdate, Status>>;

    async fn follow(&self, request: Request<SchemaPosition>) -> Result<Response<Self::FollowStream>, Status> {
        self.barrier().await?;
        let follower = self.shared.schema_feed.follow();
        let cursor = Cursor { services: self.clone(), follower, position: request.into_inner(), is_new: true };
        let updates = stream::try_unfold(cursor, |mut cursor| async move {
            let parts = cursor.advance().await?;
            Ok::<_, Status>(parts.map(|parts| (parts.map(Ok::<_, Status>), cursor)))
        });
        Ok(Response::new(updates.try_flatten().boxed()))
    }

    async fn read_position(&self, _: Request<ReadSchemaPositionRequest>) -> Result<Response<SchemaPosition>, Status> {
        self.barrier().await?;
        Ok(Response::new(self.schema_position()))
    }

    async fn change(&self, request: Request<SchemaChange>) -> Result<Response<SchemaChangeResult>, Status> {
        let change = request.into_inner();
        let (after, is_large) = (schemas::position_after(&change), change.entries.len() > QUICK_ENTRIES_MAX);
        self.barrier().await?;
        // A node without a broker serves the registry too.
        if self.must_migrate().await? {
            return Err(Status::unavailable("the cluster has older data, and waits for its brokers"));
        }
        let checked = blocking_if(is_large, || {
            limits::schemas::check(&change)?;
            limits::schemas::check_room(self.shared.view().state(), &change)
        });
        let outcome = match checked {
            Ok(()) => self.propose(Kind::ChangeSchemas(change)).await?.outcome,
            Err(refused) => Outcome::Refused(refused),
        };
        if outcome == Outcome::Done {
            return Ok(Response::new(SchemaChangeResult { error: None, is_applied: true, position: Some(after) }));
        }
        let error = Some(refusal(outcome)).filter(|refused| refused.code != i32::from(schemas::CONFLICT.code()));
        let position = self.schema_position();
        // A change that is sent again conflicts with itself.
        let is_applied = error.is_none() && position == after;
        Ok(Response::new(SchemaChangeResult { error, is_applied, position: Some(position) }))
    }
}

impl Services {
    fn schema_position(&self) -> SchemaPosition {
        schemas::position(self.shared.machine().state())
    }
}

struct Cursor {
    services: Services,
    follower: Follower,
    /// The node has this state once it has read the updates so far.
    position: SchemaPosition,
    is_new: bool,
}

impl Cursor {
    /// Waits for the next update, and returns its parts. `None` once this node stops.
    async fn advance(&mut self) -> Result<Option<BoxStream<'static, SchemaUpdate>>, Status> {
        let is_new = std::mem::take(&mut self.is_new);
        if !self.follower.is_closed() && !is_new && self.services.schema_position() == self.position {
            // After the timeout, an empty update shows that this node still leads.
            let _ = tokio::time::timeout(HEARTBEAT_INTERVAL, self.follower.woken()).await;
        }
        // A long backlog must not keep the runtime's thread.
        tokio::task::yield_now().await;
        if self.follower.is_closed() {
            return Ok(None);
        }
        confirm_lease(&self.services.raft).await.map_err(|cause| self.services.status(cause))?;
        let view = self.services.shared.view();
        let head = schemas::head(view.state());
        let update = if head.position == Some(self.position) {
            SchemaUpdate { position: head.position, last_id: head.last_id, ..SchemaUpdate::default() }
        } else if let Some(encoded) = self.follower.change_after(self.position) {
            blocking_if(encoded.len() > QUICK_BYTES_MAX, || SchemaUpdate::decode(encoded))
                .map_err(|cause| Status::internal(cause.to_string()))?
        } else {
            self.position = head.position.unwrap_or_default();
            let parts = self.services.shared.queries.stream(view, |view| Box::new(schema_feed::parts(view.state())));
            return Ok(Some(parts.boxed()));
        };
        self.position = update.position.unwrap_or_default();
        Ok(Some(stream::iter([update]).boxed()))
    }
}

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
/// Such a change is checked or decoded within about a millisecond.
const QUICK_ENTRIES_MAX: usize = 64;
const QUICK_BYTES_MAX: usize = 64 << 10;
