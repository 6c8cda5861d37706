//! The gRPC service through which brokers change cluster links.

use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::link_change::Kind as Change;
use thalweg_proto::v1::links_server::Links;
use thalweg_proto::v1::{LinkChange, LinkResults, NewTopic};
use tonic::{Request, Response, Status};

use super::{Services, refusal};
use crate::registry::outcome::Outcome;
use crate::registry::{limits, links, ok};
use crate::shell::grpc::access::require_broker;

#[tonic::async_trait]
impl Links for Services {
    async fn change_link(&self, request: Request<LinkChange>) -> Result<Response<LinkResults>, Status> {
        require_broker(&request, request.get_ref().broker_id)?;
        if let Some(Change::ListHeld(_)) = &request.get_ref().kind {
            // An outdated list only delays a deletion.
            let held = links::held_offsets(self.shared.machine().state(), &request.get_ref().link_id);
            return Ok(Response::new(LinkResults { held, ..Default::default() }));
        }
        let change = LinkChange {
            replication_factor: self
                .resolved(NewTopic { replication_factor: -1, ..Default::default() })
                .replication_factor,
            partitions_max: self.settings.partitions_per_topic_max,
            ..request.into_inner()
        };
        let room = limits::links::check_room(self.shared.machine().state(), &change);
        if let Err(refused) = room {
            return Ok(Response::new(LinkResults { error: Some(refused), ..Default::default() }));
        }
        let settled = self.propose(Kind::ChangeLink(Box::new(change))).await?;
        let (error, results) = match settled.outcome {
            Outcome::ChangedLink(results) => (ok(), results),
            other => (refusal(other), Vec::new()),
        };
        Ok(Response::new(LinkResults { error: Some(error), index: settled.feed_index, results, held: Vec::new() }))
    }
}
