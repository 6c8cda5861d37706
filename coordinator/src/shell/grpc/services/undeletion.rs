//! The gRPC service through which brokers restore deleted topics, or end their grace.

use std::sync::atomic::Ordering;

use thalweg_model::ErrorCode;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::undeletion_server::Undeletion;
use thalweg_proto::v1::{
    PurgeResponse, PurgeTopics, RestorableChange, UndeleteRequest, UndeleteResponse, restorable_change,
};
use tonic::{Request, Response, Status};

use super::{Services, refusal};
use crate::registry::outcome::Outcome;
use crate::registry::{error, ok};
use crate::session::events::Call;

#[tonic::async_trait]
impl Undeletion for Services {
    async fn undelete(&self, request: Request<UndeleteRequest>) -> Result<Response<UndeleteResponse>, Status> {
        let UndeleteRequest { topic, validate_only } = request.into_inner();
        let mut topic = topic.unwrap_or_default();
        topic.accepts_loss |= validate_only;
        let (outcome, index) = if !topic.replaced_id.is_empty() && self.shared.keeps_topics.load(Ordering::Relaxed) {
            self.barrier().await?;
            let message = format!("coordinator {} has delete.topic.enable=false", self.node_id);
            (Outcome::Refused(error(ErrorCode::TopicDeletionDisabled, message)), 0)
        } else {
            // No broker is removed or drained in between.
            let _turn = self.shared.turns.placement.lock().await;
            self.decided(change(restorable_change::Kind::Undelete(Box::new(topic))), validate_only).await?
        };

        Ok(Response::new(match outcome {
            Outcome::Undeleted { response, fenced_group_ids } => {
                if !validate_only {
                    // The next leader loads the groups as they are stored.
                    let _ = self.ask(Call::FollowUndeletion { fenced_group_ids }).await;
                }
                UndeleteResponse { index, ..*response }
            }
            other => UndeleteResponse { error: Some(refusal(other)), index, ..UndeleteResponse::default() },
        }))
    }

    async fn purge(&self, request: Request<PurgeTopics>) -> Result<Response<PurgeResponse>, Status> {
        let (outcome, index) =
            self.decided(change(restorable_change::Kind::Purge(request.into_inner())), false).await?;
        let error = if outcome == Outcome::Done { ok() } else { refusal(outcome) };
        Ok(Response::new(PurgeResponse { error: Some(error), index }))
    }
}

fn change(kind: restorable_change::Kind) -> Kind {
    Kind::ChangeRestorable(RestorableChange { kind: Some(kind) })
}
