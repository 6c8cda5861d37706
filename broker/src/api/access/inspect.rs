//! Authorization of Inspect requests.

use std::ops::ControlFlow::{Break, Continue};

use serde_json::json;
use thalweg_inspect::clients::ClientQuery;
use thalweg_inspect::compaction::CompactionRequest;
use thalweg_inspect::erasure::{EraseOrder, EraseStep};
use thalweg_inspect::holds::GroupHold;
use thalweg_inspect::limit::LimitOrder;
use thalweg_inspect::obstacles::RefusedRequests;
use thalweg_inspect::pause::PauseOrder;
use thalweg_inspect::placement::Order;
use thalweg_inspect::queues::RetryOrder;
use thalweg_inspect::replicas::ReplicaRequest;
use thalweg_inspect::report::GroupReport;
use thalweg_inspect::undeletion::UndeleteOrder;
use thalweg_inspect::{Question, link};
use thalweg_model::acl::{CLUSTER_NAME, ResourceType};
use thalweg_model::audit::{Change, NONE, by_partition, list, shortened};
use thalweg_model::{ErrorCode, NodeId, TopicId};
use thalweg_wire::Api;
use thalweg_wire::messages::{InspectRequest, InspectResponse};

use super::Access;
use super::guard::{Admission, Guarded, whole};
use super::table::{Action, Row};
use crate::link::report;
use crate::machine::image::{Image, limits};

impl Guarded for InspectRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<InspectResponse> {
        let refuse = |error_code, error_message| InspectResponse { error_code, error_message, ..Default::default() };
        let (row, resource_type, name) = match classify(self) {
            Some(Need::Permission { row, resource_type, name }) => (row, resource_type, name),
            Some(Need::Topics { row, names }) => {
                let access = access.to(Action::Inspect(row));
                let denial = names.iter().find_map(|name| access.denial(ResourceType::Topic, name));
                return whole(denial, |code| refuse(code, access.message(ResourceType::Topic)));
            }
            Some(Need::EachItem) => return Continue(InspectResponse::default()),
            Some(Need::Broker) => return whole(access.follower_denial(), |code| refuse(code, None)),
            None => {
                let message = format!("this request of kind {} is unknown or malformed", self.kind);
                return Break(refuse(ErrorCode::InvalidRequest.code(), Some(message)));
            }
        };
        // A pause waits for the members' release, and AlterConfigs does not imply Describe.
        if self.kind == Question::Pause.code() && access.to(Action::Inspect("group-pause")).allows(resource_type, &name)
        {
            return Continue(InspectResponse::default());
        }
        let access = access.to(Action::Inspect(row));
        if access.operation(ResourceType::Cluster).is_some() {
            whole(access.cluster_denial(), |code| refuse(code, access.message(ResourceType::Cluster)))?;
        }
        whole(access.denial(resource_type, &name), |code| refuse(code, access.message(resource_type)))?;

        let Some(id) = discarded_topic(self) else { return Continue(InspectResponse::default()) };
        let deletion = access.to(Action::Api(Api::DeleteTopics));
        // An id that only the coordinator knows yet cannot be authorized, so it is not forwarded.
        let Some(topic) = deletion.image.topic_by_id(id) else {
            return Break(refuse(ErrorCode::UnknownTopicId.code(), None));
        };
        let denial = deletion.denial(ResourceType::Topic, topic.name.as_str());
        whole(denial, |code| refuse(code, deletion.message(ResourceType::Topic)))
    }
}

/// The topic that the request deletes for a failback.
fn discarded_topic(request: &InspectRequest) -> Option<TopicId> {
    if Question::from_code(request.kind)? != Question::LinkOrder {
        return None;
    }
    let order: link::LinkOrder = serde_json::from_str(&request.subject).ok()?;
    let link::LinkOrder::Discard { topic_id, .. } = order else { return None };
    Some(TopicId(topic_id))
}

impl Access<'_> {
    /// Removes the offsets that OffsetFetch would hide.
    pub(crate) fn filter_holds(&self, holds: &mut Vec<GroupHold>) {
        let offsets = self.to(Action::Api(Api::OffsetFetch));
        holds.retain(|one| {
            offsets.allows(ResourceType::Group, &one.group) && offsets.allows(ResourceType::Topic, &one.topic)
        });
    }

    /// Removes the topics that Metadata would hide.
    pub(crate) fn filter_refusals(&self, refusals: &mut Vec<RefusedRequests>) {
        let metadata = self.to(Action::Api(Api::Metadata));
        refusals.retain(|one| one.topic.is_empty() || metadata.allows(ResourceType::Topic, &one.topic));
    }

    /// Removes the topics that OffsetFetch would hide.
    pub(crate) fn filter_group_report(&self, report: &mut GroupReport) {
        let offsets = self.to(Action::Api(Api::OffsetFetch));
        report.progress.retain(|progress| offsets.allows(ResourceType::Topic, &progress.topic));
        for rebalance in &mut report.rebalances {
            rebalance.moved.retain(|moved| offsets.allows(ResourceType::Topic, &moved.topic));
        }
    }
}

/// The request as the audit log shows it, and the values that it replaces. Empty unless it changes something.
pub(super) fn changes(image: &Image, request: &InspectRequest) -> Vec<Change> {
    if request.kind == Question::Undelete.code() {
        return serde_json::from_str(&request.subject).map(|order| of_undeletion(image, &order)).unwrap_or_default();
    }
    let Some(order) = change(request) else { return Vec::new() };
    let replaced = match Question::from_code(request.kind) {
        Some(Question::Order) => serde_json::from_str(&request.subject).ok().and_then(|one| of_order(image, &one)),
        Some(Question::LinkOrder) => serde_json::from_str(&request.subject).ok().and_then(|one| of_link(image, &one)),
        Some(Question::ChangeLimit) => serde_json::from_str(&request.subject).ok().map(|one| of_limit(image, &one)),
        Some(_) | None => None,
    };
    replaced.into_iter().flatten().chain([order.into()]).collect()
}

fn of_order(image: &Image, order: &Order) -> Option<Vec<Change>> {
    match order {
        Order::Mark { broker, cordoned, draining } => {
            let known = image.brokers.get(&NodeId(*broker))?;
            let marks = [("cordoned", known.cordoned, cordoned), ("draining", known.draining, draining)];
            let lines = marks.into_iter().filter_map(|(mark, before, after)| {
                Some(Change::from(format!("broker {broker}: {mark}")).before(before).after((*after)?))
            });
            Some(lines.collect())
        }
        Order::Start { steps } => {
            let lines = steps.chunk_by(|a, b| a.topic == b.topic).flat_map(|run| {
                let rows = run.iter().map(|step| (step.partition, list(&step.from), list(&step.to)));
                by_partition(format!("{:.255}: replicas", run[0].topic), rows)
            });
            Some(lines.collect())
        }
        Order::End { .. } => None,
    }
}

fn of_undeletion(image: &Image, order: &UndeleteOrder) -> Vec<Change> {
    let UndeleteOrder { topic_id, name, replaced_id, accepts_loss, dry_run } = order;
    let former = TopicId::from_base64(topic_id).and_then(|id| image.restorable.get(&id)).map_or(NONE, |one| &one.name);
    let replaced = replaced_id.as_deref().unwrap_or(NONE);
    let change = format!("undelete {topic_id:.64}, replacing {replaced:.64}, accepting loss: {accepts_loss}");
    Vec::from_iter((!dry_run).then(|| Change::from(change).before(former).after(format_args!("{name:.255}"))))
}

fn of_limit(image: &Image, order: &LimitOrder) -> Vec<Change> {
    let (name, after) = match order {
        LimitOrder::Set(limit) => (&limit.name, limit.to_string()),
        LimitOrder::Delete(name) => (name, NONE.to_owned()),
    };
    let before = image.limits.get(name).map_or_else(|| NONE.to_owned(), |one| limits::from_record(one).to_string());
    vec![Change::from(format!("limit {name:.64}")).before(before).after(after)]
}

/// One line for each setting that an update names, or that a deleted link had.
fn of_link(image: &Image, order: &link::LinkOrder) -> Option<Vec<Change>> {
    let (name, changes) = match order {
        link::LinkOrder::Update { name, changes, .. } => (name, Some(json!(changes))),
        link::LinkOrder::Delete { name } => (name, None),
        _ => return None,
    };
    let stored = report::summary(image.links().find(|link| link.name == *name)?);
    let mut before = json!(stored.settings);
    before["is_paused"] = stored.is_paused.into();
    let lines = before.as_object()?.iter().filter_map(|(key, before)| {
        let change = Change::from(format!("link {name}: {key}")).before(before);
        match &changes {
            Some(changes) => Some(change.after(changes.get(key).filter(|after| !after.is_null())?)),
            None => Some(change.after(NONE)),
        }
    });
    Some(lines.collect())
}

fn change(request: &InspectRequest) -> Option<String> {
    if request.kind == Question::Erase.code() {
        // The steps in the bucket follow this one, and are polled.
        let EraseOrder { step, topics } = serde_json::from_str(&request.subject).ok()?;
        let what = [(EraseStep::DeletedFiles, "deleted topics"), (EraseStep::CompactedFiles, "compacted values")];
        return Some(format!("purge {} of {}", what.iter().find(|(one, _)| *one == step)?.1, json!(topics)));
    }
    let Need::Permission { row, .. } = classify(request)? else { return None };
    let question = Question::from_code(request.kind)?;
    let is_change = Row::of(Action::Inspect(row))?.is_explicit
        || matches!(question, Question::GroupRebalance | Question::RetryFailed);
    if question == Question::ChangePause {
        let PauseOrder { group, is_resume, topics, dry_run, .. } = serde_json::from_str(&request.subject).ok()?;
        let order = json!({"group": group, "is_resume": is_resume, "topics": topics});
        return (!dry_run).then(|| format!("{row} {order}"));
    }
    if question == Question::LinkOrder {
        // Parsing drops unknown fields, so the login has only one place.
        let mut order = serde_json::to_value(serde_json::from_str::<link::LinkOrder>(&request.subject).ok()?).ok()?;
        if let Some(login) = order.get_mut("login").filter(|login| !login.is_null()) {
            *login = "(hidden)".into();
        }
        return Some(format!("{row} {order}"));
    }
    is_change.then(|| format!("{row} {}", shortened(&request.subject)))
}

/// What the caller of a question needs.
enum Need {
    /// The handler leaves out what the caller may not read.
    EachItem,
    /// The permission of `row` on every one of these topics.
    Topics { row: &'static str, names: Vec<String> },
    /// It must be another broker.
    Broker,
    /// `row` is the question's name in the permission table.
    Permission { row: &'static str, resource_type: ResourceType, name: String },
}

/// `None` if the question is unknown or its subject is malformed.
fn classify(request: &InspectRequest) -> Option<Need> {
    let on = |row, resource_type, name| Need::Permission { row, resource_type, name };
    let on_cluster = |row| on(row, ResourceType::Cluster, CLUSTER_NAME.to_owned());
    let subject = &request.subject;
    Some(match Question::from_code(request.kind)? {
        Question::Group => on("group", ResourceType::Group, subject.clone()),
        Question::Holds if subject.is_empty() => on_cluster("health"),
        Question::Topic | Question::Holds => on("retention", ResourceType::Topic, subject.clone()),
        Question::Node => on_cluster("node"),
        Question::Placement => on_cluster("placement"),
        Question::Order => on_cluster("order"),
        // The handler guards each subject as a request of its own.
        Question::Several => Need::EachItem,
        // The handler guards it as an OffsetCommit.
        Question::Seek => Need::EachItem,
        Question::Traffic => on_cluster("traffic"),
        Question::Throughput => on_cluster("traffic"),
        Question::Usage | Question::Copies | Question::RecentArrivals | Question::FirstRecords | Question::Lags => {
            Need::EachItem
        }
        Question::Clients => match serde_json::from_str::<ClientQuery>(subject).ok()?.topic {
            Some(topic) => on("clients", ResourceType::Topic, topic),
            None => Need::EachItem,
        },
        Question::Diagnoses if subject.is_empty() => Need::EachItem,
        Question::LagHistory | Question::Diagnoses | Question::Pause | Question::LastReset => {
            on("group", ResourceType::Group, subject.clone())
        }
        Question::Queues => on("queues", ResourceType::Group, subject.clone()),
        // The handler checks the topic.
        Question::RetryFailed => {
            on("group-retry", ResourceType::Group, serde_json::from_str::<RetryOrder>(subject).ok()?.group)
        }
        Question::GroupPlan => on("group-plan", ResourceType::Group, subject.clone()),
        Question::GroupRebalance => on("group-rebalance", ResourceType::Group, subject.clone()),
        // The handler checks the topics.
        Question::ChangePause => {
            on("group-pause", ResourceType::Group, serde_json::from_str::<PauseOrder>(subject).ok()?.group)
        }
        Question::Quorum | Question::VoterRacks => on_cluster("quorum"),
        Question::BrokerHealth | Question::MetadataLag | Question::Clocks => on_cluster("health"),
        Question::Obstacles | Question::Paths | Question::Compression => on_cluster("health"),
        // Metadata gives every client the same information.
        Question::Identity => Need::EachItem,
        Question::Diagnostics => on_cluster("diagnostics"),
        Question::BucketHealth | Question::TieredSpace => on_cluster("health"),
        Question::Tiers => on("tiers", ResourceType::Topic, subject.clone()),
        Question::Limits => on_cluster("limits"),
        Question::OwnLimits | Question::DeletionOutlook => Need::EachItem,
        // The handler of an undeletion checks both names.
        Question::DeletedTopics | Question::KeptLogs | Question::Undelete => Need::EachItem,
        Question::ChangeLimit => on_cluster("limit-order"),
        Question::Links => on_cluster("links"),
        Question::LinkOrder => on_cluster("link-order"),
        Question::TopicLink => on("topic-link", ResourceType::Topic, subject.clone()),
        Question::LinkedSchemas => Need::EachItem,
        Question::LogDirs => on_cluster("placement"),
        Question::LogDirOrder => on_cluster("order"),
        Question::Erase => match serde_json::from_str(subject).ok()? {
            EraseOrder { step: EraseStep::DeletedFiles | EraseStep::DeletedObjects, topics } if !topics.is_empty() => {
                Need::Topics { row: "purge", names: topics }
            }
            EraseOrder { .. } => on_cluster("compact"),
        },
        Question::DeleteStray => on_cluster("delete-stray"),
        // They describe only the caller's own connection.
        Question::Caller | Question::Rights => Need::EachItem,
        Question::Access => on_cluster("access"),
        Question::Exposure => on_cluster("exposure"),
        Question::Replicas => match serde_json::from_str(subject).ok()? {
            ReplicaRequest::AutomaticPlans => on_cluster("placement"),
            ReplicaRequest::Problems => on_cluster("problems"),
            ReplicaRequest::Extent { .. } => on_cluster("extent"),
            ReplicaRequest::Verify { topic, .. } | ReplicaRequest::Producers { topic, .. } => {
                on("verify", ResourceType::Topic, topic)
            }
            ReplicaRequest::Elect { .. } => on_cluster("elect"),
            ReplicaRequest::Rebuild { .. } => on_cluster("rebuild"),
        },
        Question::Compaction => match serde_json::from_str(subject).ok()? {
            CompactionRequest::Status { topic } => on("cleaner", ResourceType::Topic, topic),
            CompactionRequest::Digest { topic, .. } => on("digest", ResourceType::Topic, topic),
            CompactionRequest::Compact { .. } => on_cluster("compact"),
        },
        Question::LedQueues
        | Question::FollowerLease
        | Question::SurvivingLogs
        | Question::ReadsBucket
        | Question::WantedUploads
        | Question::WantedSpace
        | Question::LostOffsets
        | Question::LoginOffer => Need::Broker,
    })
}
