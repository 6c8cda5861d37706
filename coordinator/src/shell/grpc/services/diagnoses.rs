//! The gRPC service with the diagnoses and timelines of groups.

use parking_lot::{Mutex, MutexGuard};
use thalweg_model::MonoTime;
use thalweg_proto::v1::group_diagnoses_server::GroupDiagnoses;
use thalweg_proto::v1::{BoundsReport, DiagnoseGroupsRequest, DiagnoseGroupsResponse, TimelineUpdate};
use tonic::{Request, Response, Status};

use super::{Services, mismatch};
use crate::session::Diagnoses;
use crate::session::events::{Call, Reply};
use crate::shell::grpc::access::require_broker;

pub(crate) struct DiagnosisService {
    services: Services,
    /// The last response for metrics. With many groups it is reused for a while, so that scrapes stay cheap.
    exported: Mutex<Option<Exported>>,
}

struct Exported {
    request: DiagnoseGroupsRequest,
    response: DiagnoseGroupsResponse,
    expires_at: MonoTime,
}

impl DiagnosisService {
    pub(crate) fn new(services: Services) -> DiagnosisService {
        DiagnosisService { services, exported: Mutex::default() }
    }

    fn exported(&self) -> MutexGuard<'_, Option<Exported>> {
        self.exported.lock()
    }

    fn reused(&self, request: &DiagnoseGroupsRequest) -> Option<DiagnoseGroupsResponse> {
        let (now, exported) = (self.services.clock.mono(), self.exported());
        exported
            .as_ref()
            .filter(|last| last.request == *request && now < last.expires_at)
            .map(|last| last.response.clone())
    }
}

#[tonic::async_trait]
impl GroupDiagnoses for DiagnosisService {
    async fn report(&self, request: Request<BoundsReport>) -> Result<Response<TimelineUpdate>, Status> {
        require_broker(&request, request.get_ref().broker_id)?;
        match self.services.ask(Call::ReportBounds(request.into_inner())).await? {
            Reply::ReportBounds(update) => Ok(Response::new(update)),
            _ => Err(mismatch("Report")),
        }
    }

    async fn diagnose(
        &self,
        request: Request<DiagnoseGroupsRequest>,
    ) -> Result<Response<DiagnoseGroupsResponse>, Status> {
        let (services, request) = (&self.services, request.into_inner());
        services.barrier().await?;
        if let Some(response) = self.reused(&request) {
            return Ok(Response::new(response));
        }

        let _slot = services.shared.queries.slot().await;
        let (mut found, mut is_complete) = (Diagnoses::new(request.clone(), services.clock.wall()), false);
        while !is_complete {
            let now = services.clock.mono();
            let slice = services
                .sessions
                .read(move |session, machine| (found.read_slice(now, session, machine.state()), found));
            (is_complete, found) = slice.await.map_err(|cause| services.status(cause))?;
        }

        if request.metrics_broker_id.is_some() && found.group_count > 0 {
            let expires_at =
                services.clock.mono().plus_ms((found.group_count as u64 * REUSE_MS_PER_GROUP).min(REUSE_MS_MAX));
            *self.exported() = Some(Exported { request, response: found.response.clone(), expires_at });
        }
        Ok(Response::new(found.response))
    }
}

const REUSE_MS_PER_GROUP: u64 = 6;
const REUSE_MS_MAX: u64 = 60_000;
