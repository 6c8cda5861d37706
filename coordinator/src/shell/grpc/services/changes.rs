//! Audits the changes that operators ask for over gRPC. Brokers audit those that they forward.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::SocketAddr;

use openraft::async_runtime::WatchReceiver;
use thalweg_model::audit::{self, Change, Changes, HIDDEN, NONE, by_partition, list};
use thalweg_model::{ErrorCode, NodeId, topic_config};
use thalweg_proto::v1::config_change::Op;
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{self, operate_request};
use tonic::{Request, Response, Status};
use tracing::info;

use super::Services;
use crate::registry::state::{State, topic_id};
use crate::shell::grpc::access::Caller;
use crate::shell::grpc::connections::Connection;
use crate::shell::grpc::stamped;

/// A request that changes the cluster.
pub(super) trait Audited {
    fn changes(&self, services: &Services, state: &State) -> Changes;
}

impl Services {
    /// Logs the request before it is attempted. Without a certificate, only the stamp tells a broker from an operator.
    pub(super) fn audit<T: Audited>(&self, request: &Request<T>, method: &'static str) -> Audit {
        let subject = Caller::of(request).and_then(|caller| caller.subject.as_ref());
        let is_node = subject.map_or_else(|| stamped::current().is_some(), |subject| !subject.is_admin());
        let leader = self.raft.server_metrics().borrow_watched().current_leader;
        if is_node || leader.is_some_and(|leader| leader != self.node_id) {
            return Audit(None);
        }

        let principal = subject.map_or_else(|| "ANONYMOUS".to_owned(), ToString::to_string);
        let address = request.extensions().get::<Connection>().and_then(Connection::peer);
        let peer = address.map(tracing::field::display);
        let changes = request.get_ref().changes(self, self.shared.view().state());
        let (event, listener, is_logged) = ("admin", LISTENER, !changes.lines.is_empty());
        for Change { what: change, before, after } in changes.lines {
            info!(target: "audit", event, principal, peer, listener, api = %method, change, before, after);
        }
        if changes.skipped_count > 0 {
            info!(target: "audit", event, principal, peer, listener, api = %method, skipped_count = changes.skipped_count);
        }
        Audit(is_logged.then_some((principal, address, method)))
    }
}

/// The principal, peer and method of a request that was logged.
#[must_use]
pub(super) struct Audit(Option<(String, Option<SocketAddr>, &'static str)>);

impl Audit {
    /// Logs the errors of the answer, without which a refused change would read like one that was made.
    pub(super) async fn with_result<R: Answer>(
        self,
        answer: impl Future<Output = Result<Response<R>, Status>>,
    ) -> Result<Response<R>, Status> {
        let answer = answer.await;
        let Some((principal, peer, method)) = self.0 else { return answer };
        let mut counts = BTreeMap::<&str, usize>::new();
        match &answer {
            Ok(response) => {
                let codes =
                    response.get_ref().errors().filter_map(|one| ErrorCode::from_code(one.code.try_into().ok()?));
                codes.filter(|code| code.is_error()).for_each(|code| *counts.entry(code.name()).or_default() += 1);
            }
            Err(_) => counts.extend([(OUTCOME_UNKNOWN, 1)]),
        }
        let errors =
            format!("{{{}}}", audit::joined(counts.iter().map(|(name, count)| format!("\"{name}\": {count}")), ", "));
        let peer = peer.map(tracing::field::display);
        info!(target: "audit", event = "admin_result", principal, peer, listener = LISTENER, api = %method, %errors);
        answer
    }
}

/// The response to an [`Audited`] request.
pub(super) trait Answer {
    fn errors(&self) -> impl Iterator<Item = &v1::KafkaError>;
}

/// Names the field with the error of the whole request, and in brackets the list whose items have their own.
macro_rules! answers {
    ($($name:ident: $($error:ident)? $([$items:ident])?;)+) => {$(
        impl Answer for v1::$name {
            fn errors(&self) -> impl Iterator<Item = &v1::KafkaError> {
                std::iter::empty::<&v1::KafkaError>()
                    $(.chain(&self.$error))?
                    $(.chain(self.$items.iter().flat_map(|one| &one.error)))?
            }
        }
    )+};
}

answers! {
    CreateTopicsResponse: [topics];
    DeleteTopicsResponse: [topics];
    CreatePartitionsResponse: [topics];
    AlterConfigsResponse: [resources];
    ElectLeadersResponse: error [partitions];
    AlterReassignmentsResponse: error [partitions];
    OperateResponse: error;
    AlterSecurityResponse: error [results];
    AddCoordinatorResponse: error;
    RemoveCoordinatorResponse: error;
    RemoveNodesResponse: error;
    RaiseLevelResponse: error;
    TransferLeaderResponse: error;
    CreateTokenResponse: error;
    RevokeTokenResponse: error;
    AcceptClocksResponse: ;
}

macro_rules! audited {
    ($($name:ident: |$request:ident, $services:pat_param, $state:pat_param| $changes:expr;)+) => {$(
        impl Audited for v1::$name {
            fn changes(&self, $services: &Services, $state: &State) -> Changes {
                let $request = self;
                Changes::from_iter($changes)
            }
        }
    )+};
}

audited! {
    CreateTopicsRequest: |request, _, _| request.topics.iter().filter(|_| !request.validate_only).flat_map(|topic| {
        let layout = format!("partitions {}, replicas {}", topic.partitions, topic.replication_factor);
        let settings = topic.configs.iter().map(move |one| {
            line(format_args!("topic {:.255}: {}", topic.name, one.key)).after(shown(Resource::Topic, &one.key, one.value()))
        });
        settings.chain([line(&topic.name).after(layout)])
    });
    DeleteTopicsRequest: |request, _, state| request.topics.iter().map(|topic| {
        let name = topic_id(&topic.topic_id).ok().and_then(|id| state.topic_name(id)).unwrap_or(&topic.name);
        line(name).before(format_args!("partitions {}", partition_count(state, name))).after(NONE)
    });
    CreatePartitionsRequest: |request, _, state| request.topics.iter().filter(|_| !request.validate_only).map(|topic| {
        let change = line(format_args!("{} to {} partitions", topic.name, topic.partitions));
        change.before(partition_count(state, &topic.name)).after(topic.partitions)
    });
    AlterConfigsRequest: |request, _, state| {
        request.resources.iter().filter(|_| !request.validate_only).flat_map(|resource| settings(state, resource))
    };
    ElectLeadersRequest: |request, _, state| {
        let kind = request.election().as_str_name().to_lowercase();
        let all = request.all.then(|| line(format_args!("{kind} election: all partitions")));
        request.topics.iter().flat_map(move |one| {
            by_partition(format!("{kind} election: {:.255}", one.topic), one.partitions.iter().map(move |index| {
                let known = state.topic(&one.topic).and_then(|topic| state.partition(topic.id, *index));
                (*index, or_none(known.and_then(|known| known.leader)), "any")
            }))
        }).chain(all)
    };
    AlterReassignmentsRequest: |request, _, state| {
        request.partitions.chunk_by(|a, b| a.topic == b.topic).flat_map(|run| {
            by_partition(format!("{:.255}: replicas", run[0].topic), run.iter().map(move |one| {
                let known = state.topic(&one.topic).and_then(|topic| state.partition(topic.id, one.partition));
                let after = if one.cancel { "cancelled".to_owned() } else { list(&one.replicas) };
                (one.partition, or_none(known.map(|known| list(&known.replicas))), after)
            }))
        })
    };
    OperateRequest: |request, _, state| request.kind.iter().flat_map(|kind| order(state, kind));
    AlterSecurityRequest: |request, _, state| security(state, request);
    // A member repeats the call to bring its address up to date.
    AddCoordinatorRequest: |request, services, _| {
        let before = address(services, request.id);
        (before != request.address)
            .then(|| line(format_args!("coordinator {}", request.id)).before(before).after(&request.address))
    };
    RemoveCoordinatorRequest: |request, services, _| [coordinator_removal(services, request.id)];
    RemoveNodesRequest: |request, services, state| {
        let drained = request.broker_ids.iter().filter(|_| request.validate_only && request.begin_drain);
        let brokers = request.broker_ids.iter().map(|id| line(format_args!("remove broker {id}")));
        let coordinators = request.coordinator_ids.iter().map(|id| coordinator_removal(services, *id));
        drained.flat_map(|id| marks(state, *id, None, Some(true)))
            .chain(brokers.chain(coordinators).filter(|_| !request.validate_only))
    };
    RaiseLevelRequest: |request, services, _| (!request.validate_only).then(|| {
        line("thalweg.version").before(services.members.level()).after(request.level)
    });
    TransferLeaderRequest: |request, services, _| {
        let after = if request.to == 0 { "any".to_owned() } else { request.to.to_string() };
        [line("leading coordinator").before(services.node_id).after(after)]
    };
    CreateTokenRequest: |request, _, _| [format!("create a join token for {} ms", request.ttl_ms)];
    RevokeTokenRequest: |request, _, state| {
        // Anything else may be a whole token.
        [format!("revoke join token {}", if state.token(&request.id).is_some() { request.id.as_str() } else { HIDDEN })]
    };
    AcceptClocksRequest: |request, _, _| request.doubts.iter().filter_map(|doubt| {
        let v1::ClockNode { coordinator_id, broker_id } = doubt.node?;
        let node = if coordinator_id > 0 { format!("coordinator {coordinator_id}") } else { format!("broker {broker_id}") };
        Some(format!("accept the clock of {node}, {} ms ahead", doubt.ahead_ms))
    });
}

fn settings<'a>(state: &'a State, request: &'a v1::ConfigResource) -> impl Iterator<Item = Change> {
    let (resource, noun) = match request.kind {
        2 => (Resource::Topic, "topic"),
        32 => (Resource::Group, "group"),
        _ => (Resource::Broker, "broker"),
    };
    let own = state.config(resource, &request.name);
    let subject = move |key: &str| {
        let before = own.and_then(|own| own.get(key)).map_or("default", |value| shown(resource, key, value));
        match request.name.as_str() {
            "" => line(format_args!("all brokers: {key}")).before(before),
            name => line(format_args!("{noun} {name:.255}: {key}")).before(before),
        }
    };
    let named = request.changes.iter().map(move |change| {
        let (line, value) = (subject(&change.key), shown(resource, &change.key, change.value()));
        match change.op() {
            Op::Set => line.after(value),
            Op::Delete => line.after("default"),
            Op::Append => line.after(format_args!("append {value}")),
            Op::Subtract => line.after(format_args!("subtract {value}")),
        }
    });
    let replaced = own.filter(|_| request.replace_all).into_iter().flat_map(|own| own.keys());
    let left_out = replaced.filter(move |key| request.changes.iter().all(|change| change.key != **key));
    named.chain(left_out.map(move |key| subject(key).after("default")))
}

/// Only the brokers know the keys of brokers and groups.
fn shown<'a>(resource: Resource, key: &str, value: &'a str) -> &'a str {
    audit::setting(key, resource != Resource::Topic || topic_config::key(key).is_some(), value)
}

fn order(state: &State, kind: &operate_request::Kind) -> Vec<Change> {
    match kind {
        operate_request::Kind::StartPlan(plan) => {
            let lines = plan.steps.chunk_by(|a, b| a.topic == b.topic).flat_map(|run| {
                let rows = run.iter().map(|step| (step.partition, list(&step.from), list(&step.to)));
                by_partition(format!("{:.255}: replicas", run[0].topic), rows)
            });
            lines.collect()
        }
        operate_request::Kind::EndPlan(end) => {
            vec![line(format_args!("{} plan {}", if end.cancel { "cancel" } else { "end" }, end.id))]
        }
        operate_request::Kind::MarkBroker(mark) => marks(state, mark.broker_id, mark.cordoned, mark.draining),
        operate_request::Kind::UnregisterBroker(one) => vec![line(format_args!("remove broker {}", one.broker_id))],
    }
}

fn marks(state: &State, id: i32, cordoned: Option<bool>, draining: Option<bool>) -> Vec<Change> {
    let known = state.broker(NodeId(id));
    let marks =
        [("cordoned", known.map(|one| one.cordoned), cordoned), ("draining", known.map(|one| one.draining), draining)];
    let lines = marks.into_iter().filter_map(|(mark, before, after)| {
        Some(line(format_args!("broker {id}: {mark}")).before(or_none(before)).after(after?))
    });
    lines.collect()
}

/// The records that the request would store name exactly what changes.
fn security(state: &State, request: &v1::AlterSecurityRequest) -> Vec<Change> {
    let lines = state.security_records(request).into_iter().filter_map(|record| match record.kind? {
        Kind::Acl(acl) if acl.removed => Some(line("deleted ACL").before(acl.to_acl()?).after(NONE)),
        Kind::Acl(acl) => Some(line(acl.to_acl()?)),
        Kind::ScramCredential(one) => {
            let (verb, after) = if one.removed { ("delete", NONE) } else { ("set", HIDDEN) };
            Some(line(format_args!("{verb} mechanism {} of {}", one.mechanism, one.user)).after(after))
        }
        Kind::Quota(quota) => {
            let change = line(format_args!("{}: {}", quota.entity(), quota.key));
            Some(change.before(or_none(state.quota(&quota))).after(or_none(quota.value)))
        }
        _ => None,
    });
    lines.collect()
}

fn coordinator_removal(services: &Services, id: u64) -> Change {
    line(format_args!("coordinator {id}")).before(address(services, id)).after(NONE)
}

fn address(services: &Services, coordinator_id: u64) -> String {
    or_none(services.members.membership().get_node(&coordinator_id).map(|node| &node.address))
}

fn partition_count(state: &State, topic: &str) -> usize {
    state.topic(topic).map_or(0, |topic| state.partition_count_of(topic.id))
}

fn line(what: impl Display) -> Change {
    what.to_string().into()
}

fn or_none(value: Option<impl Display>) -> String {
    value.map_or_else(|| NONE.to_owned(), |value| value.to_string())
}

const LISTENER: &str = "gRPC";
/// Stands for a gRPC status, after which the change may still take effect.
const OUTCOME_UNKNOWN: &str = "OUTCOME_UNKNOWN";
