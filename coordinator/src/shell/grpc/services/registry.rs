//! The gRPC service for brokers' registrations, heartbeats, metadata feed and producer ids.

use std::pin::Pin;
use std::sync::Arc;

use futures_util::stream::{self, Stream, StreamExt};
use thalweg_model::NodeId;
use thalweg_proto::headers;
use thalweg_proto::headers::access_of;
use thalweg_proto::stamp::write_fencing_index;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::registry_server::Registry;
use thalweg_proto::v1::{
    AllocateProducerIds, AllocateProducerIdsRequest, AllocateProducerIdsResponse, AlterIsrRequest, AlterIsrResponse,
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, FeedItem, FeedRequest, RegisterBrokerRequest,
    RegisterBrokerResponse, ReportUnreachableRequest, ReportUnreachableResponse,
};
use tonic::{Request, Response, Status};

use super::{Services, mismatch, refusal};
use crate::registry::admission::AccessReport;
use crate::registry::outcome::Outcome;
use crate::session::BrokerRegistration;
use crate::session::events::{Call, Reply};
use crate::shell::grpc::access::require_broker;
use crate::shell::grpc::connections::Connection;
use crate::shell::raft::feed;

#[tonic::async_trait]
impl Registry for Services {
    type FeedStream = Pin<Box<dyn Stream<Item = Result<FeedItem, Status>> + Send>>;

    async fn register_broker(
        &self,
        request: Request<RegisterBrokerRequest>,
    ) -> Result<Response<RegisterBrokerResponse>, Status> {
        require_broker(&request, request.get_ref().broker_id)?;

        // A broker that restarts checks its own listeners and its authorizer.
        let access = access_of(&request);
        let error = match access {
            Some(_) if request.get_ref().cluster_id.is_empty() => {
                self.barrier().await?;
                self.admission_error(&request)
            }
            Some(access) => self.node_choice_error(access),
            None => None,
        };
        let refuse = |error| {
            let error = Some(error);
            Response::new(RegisterBrokerResponse { error, broker_id: -1, broker_epoch: -1, ..Default::default() })
        };
        if let Some(error) = self.older_broker_error(request.get_ref()).await?.or(error) {
            return Ok(refuse(error));
        }

        let connection = request.extensions().get::<Connection>().cloned();
        match self.ask(Call::RegisterBroker(request.into_inner())).await? {
            Reply::RegisterBroker(answer) => {
                let registered = BrokerRegistration { id: NodeId(answer.broker_id), epoch: answer.broker_epoch };
                self.connections.heard(registered, connection.as_ref().filter(|_| answer.broker_id >= 0));
                if answer.broker_id >= 0 {
                    self.access_reports().record(registered.id, AccessReport { epoch: registered.epoch, access });
                    // The registration stays, and the broker repeats it until it may serve.
                    if let Some(error) = self.migrate(&[]).await? {
                        return Ok(refuse(error));
                    }
                }
                Ok(Response::new(answer))
            }
            _ => Err(mismatch("RegisterBroker")),
        }
    }

    async fn broker_heartbeat(
        &self,
        request: Request<BrokerHeartbeatRequest>,
    ) -> Result<Response<BrokerHeartbeatResponse>, Status> {
        require_broker(&request, request.get_ref().broker_id)?;
        self.fail_beside_older_broker(request.get_ref()).await?;
        let connection = request.extensions().get::<Connection>().cloned();
        let registered =
            BrokerRegistration { id: NodeId(request.get_ref().broker_id), epoch: request.get_ref().broker_epoch };
        let access = request.get_ref().access;
        if request.get_ref().want_shutdown
            && let Some(broker) =
                self.shared.machine().state().broker(registered.id).filter(|one| one.epoch == registered.epoch)
        {
            self.shared.stamps().note_stop(broker, self.clock.mono().plus_ms(self.settings.broker_lease_ms.into()));
        }

        match self.ask(Call::BrokerHeartbeat(request.into_inner())).await? {
            Reply::BrokerHeartbeat(answer) => {
                let is_known = answer.error.as_ref().is_none_or(|error| error.code == 0);
                self.connections.heard(registered, connection.as_ref().filter(|_| is_known));
                if is_known {
                    self.access_reports().record(registered.id, AccessReport { epoch: registered.epoch, access });
                }

                let mut response = Response::new(answer);
                if is_known && let Some(index) = self.shared.standing(self.clock.mono(), registered.id.0).fencing_index
                {
                    write_fencing_index(response.metadata_mut(), index);
                }
                let membership = self.members.membership();
                let addresses: Vec<&str> = membership.nodes().map(|(_, node)| node.address.as_str()).collect();
                // The broker reaches a lone coordinator already, and may be unable to use its advertised address.
                if let (true, Ok(addresses)) = (addresses.len() > 1, addresses.join(",").parse()) {
                    response.metadata_mut().insert(headers::COORDINATORS, addresses);
                }
                Ok(response)
            }
            _ => Err(mismatch("BrokerHeartbeat")),
        }
    }

    async fn feed(&self, request: Request<FeedRequest>) -> Result<Response<Self::FeedStream>, Status> {
        require_broker(&request, request.get_ref().broker_id)?;
        self.barrier().await?;
        let FeedRequest { from_index, cluster_id, broker_epoch, .. } = request.into_inner();
        let (cursor, image) = {
            let machine = self.shared.machine();
            let applied = machine.progress().next_index.saturating_sub(1);
            check_past(machine.state().cluster_id().unwrap_or_default(), applied, &cluster_id, from_index)?;
            // A broker that registered before a recovery would delete the logs that the recovered registries lack.
            if u64::try_from(broker_epoch).is_ok_and(|epoch| epoch < machine.state().recovery_index()) {
                return Err(Status::failed_precondition(thalweg_proto::RESTART_AFTER_RECOVERY));
            }
            let (cursor, needs_image) = self.shared.feed.cursor(applied, from_index);
            let image = needs_image.then(|| {
                self.shared.queries.stream(machine.clone(), move |view| Box::new(feed::image(view.state(), applied)))
            });
            (cursor, image)
        };
        let live = stream::unfold((Arc::clone(&self.shared), cursor), |(shared, mut cursor)| async move {
            let item = shared.feed.next(&mut cursor).await?;
            Some((item, (shared, cursor)))
        });
        Ok(Response::new(Box::pin(stream::iter(image).flatten().chain(live.fuse()).map(Ok))))
    }

    async fn allocate_producer_ids(
        &self,
        request: Request<AllocateProducerIdsRequest>,
    ) -> Result<Response<AllocateProducerIdsResponse>, Status> {
        require_broker(&request, request.get_ref().broker_id)?;
        let AllocateProducerIdsRequest { broker_id, broker_epoch } = request.into_inner();
        let command = AllocateProducerIds { broker_id, broker_epoch, count: self.settings.producer_id_block };
        Ok(Response::new(match self.propose(Kind::AllocateProducerIds(command)).await?.outcome {
            Outcome::ProducerIds(answer) => answer,
            other => AllocateProducerIdsResponse { error: Some(refusal(other)), first: -1, count: 0 },
        }))
    }

    async fn report_unreachable(
        &self,
        request: Request<ReportUnreachableRequest>,
    ) -> Result<Response<ReportUnreachableResponse>, Status> {
        require_broker(&request, request.get_ref().broker_id)?;
        match self.ask(Call::ReportUnreachable(request.into_inner())).await? {
            Reply::ReportUnreachable(answer) => Ok(Response::new(answer)),
            _ => Err(mismatch("ReportUnreachable")),
        }
    }

    async fn alter_isr(&self, request: Request<AlterIsrRequest>) -> Result<Response<AlterIsrResponse>, Status> {
        require_broker(&request, request.get_ref().broker_id)?;
        let settled = self.propose(Kind::AlterIsr(request.into_inner())).await?;
        let answer = match settled.outcome {
            Outcome::AlteredIsr(answer) => AlterIsrResponse { index: settled.feed_index, ..answer },
            other => AlterIsrResponse { error: Some(refusal(other)), ..AlterIsrResponse::default() },
        };
        Ok(Response::new(answer))
    }
}

/// Checks that a broker's metadata can stem from these registries, which have applied every committed entry. With an
/// image of other registries or of an older copy, the broker would delete the logs that the image lacks.
fn check_past(cluster: &str, applied: u64, brokers_cluster: &str, from_index: u64) -> Result<(), Status> {
    if !brokers_cluster.is_empty() && brokers_cluster != cluster {
        // The message travels in a header, and a large header closes the connection.
        let shown = thalweg_model::limits::prefix(brokers_cluster, SHOWN_ID_BYTES_MAX);
        return Err(Status::failed_precondition(headers::other_cluster(shown, cluster)));
    }
    if from_index > applied {
        return Err(Status::failed_precondition(format!(
            "the broker knows of entry {from_index} of the registries, which end at {applied}: the coordinators' data was \
             restored from an older copy; bring the newer one back"
        )));
    }
    Ok(())
}

const SHOWN_ID_BYTES_MAX: usize = 255;
