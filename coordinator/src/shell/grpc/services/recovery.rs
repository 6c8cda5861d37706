//! Backups, and the brokers' log reports after a recovery.

use std::collections::BTreeSet;

use futures_util::stream::{BoxStream, StreamExt};
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use thalweg_model::{NodeId, TopicId};
use thalweg_proto::headers::access_of;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::recovery_server::Recovery;
use thalweg_proto::v1::{
    AdoptLogs, BackupPart, BackupRequest, Catalog, LogReport, ReportLogsRequest, ReportLogsResponse,
};
use tonic::{Request, Response, Status};
use tracing::warn;

use super::Services;
use crate::registry::admission::{AccessReport, recovery_epoch};
use crate::registry::adoption::{
    awaited, complete_catalog, former_level, omit_deleted, omit_unstarted_copies, superseded, topic_ids,
};
use crate::registry::outcome::Outcome;
use crate::registry::recovery::{RecoverySource, must_report};
use crate::registry::state::State;
use crate::shell::backup::Registries;
use crate::shell::grpc::access::require_broker;
use crate::shell::raft::blocking::blocking_if;
use crate::shell::raft::network::PART_BYTES;

pub(crate) struct RecoveryService {
    services: Services,
    /// Not replicated: brokers repeat their reports until they are adopted.
    /// The set has the topics of every reported catalog.
    collected: Mutex<(AdoptLogs, BTreeSet<TopicId>)>,
}

impl RecoveryService {
    pub(crate) fn new(services: Services) -> RecoveryService {
        RecoveryService { services, collected: Mutex::default() }
    }

    /// The command once all reports are in, or else the brokers that are missing.
    fn collect(&self, state: &State, report: LogReport, catalog: Option<Catalog>) -> Result<AdoptLogs, Vec<i32>> {
        let mut guard = self.collected.lock();
        let (collected, listed) = &mut *guard;
        listed.extend(catalog.iter().flat_map(topic_ids));
        let id = |report: &LogReport| report.broker.as_ref().map(|broker| broker.broker_id);
        collected.reports.retain(|earlier| id(earlier) != id(&report));
        collected.reports.push(report);
        collected.catalog = collected.catalog.take().into_iter().chain(catalog).max_by_key(|catalog| catalog.index);
        let missing = awaited(state, collected);
        if !missing.is_empty() {
            return Err(missing);
        }
        omit_deleted(state, collected, &std::mem::take(listed));
        complete_catalog(state, collected);
        omit_unstarted_copies(state, collected);
        Ok(std::mem::take(collected))
    }
}

pub(super) type BackupStream = BoxStream<'static, Result<BackupPart, Status>>;

/// The parts of a backup file that has every change committed before the call.
pub(super) async fn backup(services: &Services) -> Result<BackupStream, Status> {
    services.barrier().await?;
    let Services { raft, shared, clock, .. } = services;
    let (term, view) = (raft.metrics().borrow_watched().current_term, shared.view());
    let source = RecoverySource { index: view.progress().next_index.saturating_sub(1), term, time: Some(clock.wall()) };
    let registries = Registries { state: view.state().clone(), source };
    let parts = shared.queries.stream(registries, |registries| Box::new(registries.to_backup(PART_BYTES)));
    Ok(parts.map(|part| Ok(BackupPart { bytes: part? })).boxed())
}

#[tonic::async_trait]
impl Recovery for RecoveryService {
    type BackupStream = BackupStream;

    async fn backup(&self, _request: Request<BackupRequest>) -> Result<Response<Self::BackupStream>, Status> {
        backup(&self.services).await.map(Response::new)
    }

    async fn report_logs(&self, request: Request<ReportLogsRequest>) -> Result<Response<ReportLogsResponse>, Status> {
        let reporter = request.get_ref().report.as_ref().and_then(|report| report.broker.as_ref());
        require_broker(&request, reporter.map_or(-1, |broker| broker.broker_id))?;
        let access = access_of(&request);
        let ReportLogsRequest { report, catalog, complete } = request.into_inner();
        let report = report.unwrap_or_default();
        let broker = report.broker.as_ref().ok_or_else(|| Status::invalid_argument("the report names no broker"))?;
        self.services.barrier().await?;
        let view = self.services.shared.view();
        let state = view.state();
        // Registration refuses a broker of another cluster, with the reason.
        let is_foreign = !broker.cluster_id.is_empty() && Some(broker.cluster_id.as_str()) != state.cluster_id();
        let mut response = ReportLogsResponse { done: is_foreign || !must_report(state, broker), ..Default::default() };

        // No broker registers while a recovery waits for logs, but a coordinator can join.
        let id = NodeId(broker.broker_id);
        if !response.done && state.broker(id).is_some() {
            self.services.access_reports().record(id, AccessReport { epoch: recovery_epoch(state), access });
        }

        let command = blocking_if(complete, || {
            if response.done || !complete {
                None
            } else if state.recovery().is_some_and(|recovery| recovery.pending) {
                self.collect(state, report, catalog).map_err(|missing| response.awaited_brokers = missing).ok()
            } else {
                response.set_aside = superseded(state, &report);
                response.set_aside.is_empty().then(|| AdoptLogs { reports: vec![report], catalog: None })
            }
        });
        if let Some(command) = command {
            let raise = former_level(self.services.shared.machine().state(), &command);
            if let Some(raise) = raise
                && let Outcome::Refused(refusal) = self.services.propose(Kind::RaiseLevel(raise)).await?.outcome
            {
                warn!(
                    cause = refusal.message,
                    "the former feature level is not restored; run `thalweg cluster upgrade finalize`"
                );
            }
            // The broker learns the outcome from its next request.
            self.services.propose(Kind::AdoptLogs(command)).await?;
        }
        Ok(Response::new(response))
    }
}
