//! Authorization of Inspect requests.

use std::ops::ControlFlow::Break;

use thalweg_model::ErrorCode;
use thalweg_model::acl::{CLUSTER_NAME, ResourceType};
use thalweg_wire::compaction::{self, CompactionRequest};
use thalweg_wire::inspect::{GroupReport, InspectKind};
use thalweg_wire::messages::{InspectRequest, InspectResponse};
use thalweg_wire::replicas::{self, ReplicaRequest};
use thalweg_wire::{ApiKey, group_rebalance, health, history, link, tiering};

use super::Access;
use super::guard::{Admission, Guarded, whole};
use super::table::{Action, Row};
use crate::share::peers::KIND_OF_LEADER;
use crate::tier::reach::KIND_READS_BUCKET;
use crate::tier::space::KIND_WANTED_UPLOADS;
use crate::tier::upload::KIND_LOST_OFFSETS;

impl Guarded for InspectRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<InspectResponse> {
        let refuse = |error_code, error_message| InspectResponse { error_code, error_message, ..Default::default() };
        if matches!(
            self.kind,
            KIND_OF_LEADER | KIND_READS_BUCKET | KIND_WANTED_UPLOADS | KIND_LOST_OFFSETS | link::KIND_LOGIN_OFFER
        ) {
            return whole(access.follower_denial(), |code| refuse(code, None));
        }
        let Some((question, resource_type, name)) = classify(self) else {
            let message = format!("this request of kind {} is unknown or malformed", self.kind);
            return Break(refuse(ErrorCode::InvalidRequest.code(), Some(message)));
        };
        let access = access.to(Action::Inspect(question));
        if access.operation(ResourceType::Cluster).is_some() {
            whole(access.cluster_denial(), |code| refuse(code, access.message(ResourceType::Cluster)))?;
        }
        whole(access.denial(resource_type, &name), |code| refuse(code, access.message(resource_type)))
    }
}

impl Access<'_> {
    /// Removes the topics that OffsetFetch would hide.
    pub fn filter_group_report(&self, report: &mut GroupReport) {
        let offsets = self.to(Action::Api(ApiKey::OffsetFetch));
        report.progress.retain(|progress| offsets.allows(ResourceType::Topic, &progress.topic));
        for rebalance in &mut report.rebalances {
            rebalance.moved.retain(|moved| offsets.allows(ResourceType::Topic, &moved.topic));
        }
    }
}

/// The request as the audit log shows it, if it changes something.
pub(super) fn change(request: &InspectRequest) -> Option<String> {
    let (question, ..) = classify(request)?;
    let is_change = Row::of(Action::Inspect(question))?.is_explicit || request.kind == group_rebalance::KIND_APPLY;
    if request.kind == link::KIND_LINK_ORDER {
        // Parsing drops unknown fields, so the login has only one place.
        let mut order = serde_json::to_value(serde_json::from_str::<link::LinkOrder>(&request.subject).ok()?).ok()?;
        if let Some(login) = order.get_mut("login").filter(|login| !login.is_null()) {
            *login = "(hidden)".into();
        }
        return Some(format!("{question} {order}"));
    }
    is_change.then(|| format!("{question} {}", request.subject))
}

/// The request's name in the permission table, and its resource.
fn classify(request: &InspectRequest) -> Option<(&'static str, ResourceType, String)> {
    let on_cluster = |question| (question, ResourceType::Cluster, CLUSTER_NAME.to_owned());
    let subject = &request.subject;
    Some(match (InspectKind::from_code(request.kind), request.kind) {
        (Some(InspectKind::Group), _) => ("group", ResourceType::Group, subject.clone()),
        (Some(InspectKind::Topic), _) => ("retention", ResourceType::Topic, subject.clone()),
        (Some(InspectKind::Node), _) => on_cluster("node"),
        (Some(InspectKind::Placement), _) => on_cluster("placement"),
        (Some(InspectKind::Order), _) => on_cluster("order"),
        (Some(InspectKind::Traffic), _) => on_cluster("traffic"),
        (None, history::KIND_THROUGHPUT | history::KIND_LAGS) => on_cluster("traffic"),
        (None, history::KIND_LAG_HISTORY) => ("group", ResourceType::Group, subject.clone()),
        (None, thalweg_wire::queues::INSPECT_KIND) => ("queues", ResourceType::Group, subject.clone()),
        (None, group_rebalance::KIND_PLAN) => ("group-plan", ResourceType::Group, subject.clone()),
        (None, group_rebalance::KIND_APPLY) => ("group-rebalance", ResourceType::Group, subject.clone()),
        (None, health::KIND_QUORUM | health::KIND_VOTER_RACKS) => on_cluster("quorum"),
        (None, health::KIND_BROKER | health::KIND_METADATA_LAG | thalweg_wire::clocks::INSPECT_KIND) => {
            on_cluster("health")
        }
        (None, thalweg_wire::obstacles::INSPECT_KIND) => on_cluster("health"),
        (None, health::KIND_DIAGNOSTICS) => on_cluster("diagnostics"),
        (None, tiering::KIND_BUCKET | tiering::KIND_SPACE) => on_cluster("health"),
        (None, tiering::KIND_TIERS) => ("tiers", ResourceType::Topic, subject.clone()),
        (None, link::KIND_LINKS) => on_cluster("links"),
        (None, link::KIND_LINK_ORDER) => on_cluster("link-order"),
        (None, link::KIND_TOPIC_LINK) => ("topic-link", ResourceType::Topic, subject.clone()),
        (None, health::KIND_DELETE_STRAY) => on_cluster("delete-stray"),
        (None, thalweg_wire::access::INSPECT_KIND) => on_cluster("access"),
        (None, thalweg_wire::exposure::INSPECT_KIND) => on_cluster("exposure"),
        (None, replicas::INSPECT_KIND) => match serde_json::from_str(subject).ok()? {
            ReplicaRequest::AutomaticPlans => on_cluster("placement"),
            ReplicaRequest::Problems => on_cluster("problems"),
            ReplicaRequest::Extent { .. } => on_cluster("extent"),
            ReplicaRequest::Verify { topic, .. } | ReplicaRequest::Producers { topic, .. } => {
                ("verify", ResourceType::Topic, topic)
            }
            ReplicaRequest::Elect { .. } => on_cluster("elect"),
            ReplicaRequest::Rebuild { .. } => on_cluster("rebuild"),
            _ => return None,
        },
        (None, compaction::INSPECT_KIND) => match serde_json::from_str(subject).ok()? {
            CompactionRequest::Status { topic } => ("cleaner", ResourceType::Topic, topic),
            CompactionRequest::Digest { topic, .. } => ("digest", ResourceType::Topic, topic),
            CompactionRequest::Compact { .. } => on_cluster("compact"),
            _ => return None,
        },
        (None, _) => return None,
    })
}
