//! The gRPC service for operators and admin clients.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use thalweg_model::{ErrorCode, NodeId, Timestamp};
use thalweg_proto::v1;
use thalweg_proto::v1::admin_server::Admin;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{
    AddCoordinatorRequest, AddCoordinatorResponse, AlterConfigsRequest, AlterConfigsResponse,
    AlterReassignmentsRequest, AlterReassignmentsResponse, AlteredConfig, CoordinatorNode, CreatePartitionsRequest,
    CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse, CreatedTopic, DeleteTopicsRequest,
    DeleteTopicsResponse, DeletedTopic, DescribeCoordinatorsRequest, DescribeCoordinatorsResponse,
    DescribeLevelsRequest, DescribeLevelsResponse, ElectLeadersRequest, ElectLeadersResponse, GrownTopic, KafkaError,
    Levels, NewTopic, NodeLevels, OperateRequest, OperateResponse, RaiseLevelRequest, RaiseLevelResponse,
    RemoveCoordinatorRequest, RemoveCoordinatorResponse, TransferLeaderRequest, TransferLeaderResponse,
    operate_request,
};
use tonic::{Request, Response, Status};

use super::{LEADER, Services, mismatch, refusal};
use crate::planner::drains::check_drain;
use crate::registry::context::{Context, Seed};
use crate::registry::outcome::Outcome;
use crate::registry::{Machine, decide_command, error, limits, ok, topics};
use crate::session::events::{Call, Reply};
use crate::shell::grpc::access::{Caller, require_coordinator};
use crate::shell::membership::contact::Contact;
use crate::shell::membership::members::MembersError;
use crate::shell::membership::removal;
use crate::shell::raft::blocking::blocking;

#[tonic::async_trait]
impl Admin for Services {
    async fn create_topics(
        &self,
        request: Request<CreateTopicsRequest>,
    ) -> Result<Response<CreateTopicsResponse>, Status> {
        let audit = self.audit(&request, "CreateTopics");
        let answer = async move {
            let CreateTopicsRequest { topics, validate_only, timeout_ms: _ } = request.into_inner();
            let topics: Vec<NewTopic> = topics.into_iter().map(|topic| self.resolved(topic)).collect();
            let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
            let command = v1::CreateTopics { topics, partitions_max: self.settings.partitions_per_topic_max };
            let (outcome, index) = self.decided(Kind::CreateTopics(command), validate_only).await?;
            let topics = match outcome {
                Outcome::CreatedTopics(topics) => topics,
                other => {
                    let error = refusal(other);
                    let failed = |name| CreatedTopic { name, error: Some(error.clone()), ..CreatedTopic::default() };
                    names.into_iter().map(failed).collect()
                }
            };
            Ok(Response::new(CreateTopicsResponse { topics, index }))
        };
        audit.with_result(answer).await
    }

    async fn delete_topics(
        &self,
        request: Request<DeleteTopicsRequest>,
    ) -> Result<Response<DeleteTopicsResponse>, Status> {
        let audit = self.audit(&request, "DeleteTopics");
        let answer = async move {
            let DeleteTopicsRequest { topics, deleter } = request.into_inner();
            let named = topics.clone();
            let (outcome, index) = if self.shared.keeps_topics.load(std::sync::atomic::Ordering::Relaxed) {
                // Only the leader's file counts, as only the active controller's does in Kafka.
                self.barrier().await?;
                let message = format!("coordinator {} has delete.topic.enable=false", self.node_id);
                (Outcome::Refused(error(ErrorCode::TopicDeletionDisabled, message)), 0)
            } else {
                let Reply::EmptyTopics(empty_topic_ids) = self.ask(Call::FindEmptyTopics(topics.clone())).await? else {
                    return Err(mismatch("DeleteTopics"));
                };
                self.decided(Kind::DeleteTopics(v1::DeleteTopics { topics, deleter, empty_topic_ids }), false).await?
            };
            let topics = match outcome {
                Outcome::DeletedTopics(topics) => topics,
                other => {
                    let error = refusal(other);
                    let failed = |topic: v1::TopicRef| DeletedTopic {
                        name: topic.name,
                        topic_id: topic.topic_id,
                        error: Some(error.clone()),
                    };
                    named.into_iter().map(failed).collect()
                }
            };
            Ok(Response::new(DeleteTopicsResponse { topics, index }))
        };
        audit.with_result(answer).await
    }

    async fn create_partitions(
        &self,
        request: Request<CreatePartitionsRequest>,
    ) -> Result<Response<CreatePartitionsResponse>, Status> {
        let audit = self.audit(&request, "CreatePartitions");
        let answer = async move {
            let CreatePartitionsRequest { topics, validate_only } = request.into_inner();
            let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
            let command = v1::CreatePartitions { topics, partitions_max: self.settings.partitions_per_topic_max };
            let (outcome, index) = self.decided(Kind::CreatePartitions(command), validate_only).await?;
            let topics = match outcome {
                Outcome::GrownTopics(topics) => topics,
                other => {
                    let error = refusal(other);
                    names.into_iter().map(|name| GrownTopic { name, error: Some(error.clone()) }).collect()
                }
            };
            Ok(Response::new(CreatePartitionsResponse { topics, index }))
        };
        audit.with_result(answer).await
    }

    async fn alter_configs(
        &self,
        request: Request<AlterConfigsRequest>,
    ) -> Result<Response<AlterConfigsResponse>, Status> {
        let audit = self.audit(&request, "AlterConfigs");
        let answer = async move {
            let AlterConfigsRequest { mut resources, validate_only, file_defaults } = request.into_inner();
            resources.iter_mut().flat_map(|one| &mut one.changes).for_each(|change| trim(&mut change.value));
            let named: Vec<(i32, String)> = resources.iter().map(|one| (one.kind, one.name.clone())).collect();
            let command = v1::AlterConfigs { resources, file_defaults };
            let (outcome, index) = self.decided(Kind::AlterConfigs(command), validate_only).await?;
            let resources = match outcome {
                Outcome::AlteredConfigs(resources) => resources,
                other => {
                    let error = refusal(other);
                    let failed = |(kind, name)| AlteredConfig { kind, name, error: Some(error.clone()) };
                    named.into_iter().map(failed).collect()
                }
            };
            Ok(Response::new(AlterConfigsResponse { resources, index }))
        };
        audit.with_result(answer).await
    }

    async fn elect_leaders(
        &self,
        request: Request<ElectLeadersRequest>,
    ) -> Result<Response<ElectLeadersResponse>, Status> {
        let audit = self.audit(&request, "ElectLeaders");
        let answer = async move {
            let is_preferred = request.get_ref().election() == v1::elect_leaders_request::Election::Preferred;
            let (outcome, index) = self.decided(Kind::ElectLeaders(request.into_inner()), false).await?;
            Ok(Response::new(match outcome {
                Outcome::ElectedLeaders(mut partitions) => {
                    let index = if is_preferred { self.await_handovers(&mut partitions).await } else { index };
                    ElectLeadersResponse { error: Some(ok()), partitions, index }
                }
                other => ElectLeadersResponse { error: Some(refusal(other)), index, ..ElectLeadersResponse::default() },
            }))
        };
        audit.with_result(answer).await
    }

    async fn alter_reassignments(
        &self,
        request: Request<AlterReassignmentsRequest>,
    ) -> Result<Response<AlterReassignmentsResponse>, Status> {
        let audit = self.audit(&request, "AlterReassignments");
        let answer = async move {
            let _turn = self.shared.turns.placement.lock().await;
            let (outcome, index) = self.decided(Kind::AlterReassignments(request.into_inner()), false).await?;
            Ok(Response::new(match outcome {
                Outcome::Reassigned(partitions) => AlterReassignmentsResponse { error: Some(ok()), partitions, index },
                other => AlterReassignmentsResponse {
                    error: Some(refusal(other)),
                    index,
                    ..AlterReassignmentsResponse::default()
                },
            }))
        };
        audit.with_result(answer).await
    }

    async fn operate(&self, request: Request<OperateRequest>) -> Result<Response<OperateResponse>, Status> {
        let audit = self.audit(&request, "Operate");
        let answer = async move {
            let kind = match request.into_inner().kind {
                Some(operate_request::Kind::StartPlan(command)) => Kind::StartPlan(command),
                Some(operate_request::Kind::EndPlan(command)) => Kind::EndPlan(command),
                Some(operate_request::Kind::MarkBroker(command)) => Kind::MarkBroker(command),
                Some(operate_request::Kind::UnregisterBroker(command)) => Kind::UnregisterBroker(command),
                None => return Err(Status::invalid_argument("nothing is ordered")),
            };
            let _turn = self.shared.turns.placement.lock().await;
            if let Kind::MarkBroker(mark) = &kind
                && mark.draining == Some(true)
            {
                self.barrier().await?;
                if let Err(reason) = blocking(|| check_drain(self.shared.view().state(), &[NodeId(mark.broker_id)])) {
                    return Ok(Response::new(OperateResponse {
                        error: Some(error(ErrorCode::InvalidRequest, reason)),
                        index: 0,
                    }));
                }
            }
            let (outcome, index) = self.decided(kind, false).await?;
            let error = match outcome {
                Outcome::Done => ok(),
                other => refusal(other),
            };
            Ok(Response::new(OperateResponse { error: Some(error), index }))
        };
        audit.with_result(answer).await
    }

    async fn describe_coordinators(
        &self,
        _request: Request<DescribeCoordinatorsRequest>,
    ) -> Result<Response<DescribeCoordinatorsResponse>, Status> {
        let (cluster_id, spares) = {
            let machine = self.shared.machine();
            let offered = machine.state().coordinators().filter(|node| !node.removed && !node.address.is_empty());
            let spare = |node: &v1::CoordinatorRecord| CoordinatorNode {
                id: node.id,
                address: node.address.clone(),
                spare: true,
                ..CoordinatorNode::default()
            };
            let spares: Vec<_> = offered.map(spare).collect();
            (machine.state().cluster_id().unwrap_or_default().to_owned(), spares)
        };
        let (contact, referral) = (Contact::read(&self.raft), self.referral());
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        let membership = now.membership_config.membership();
        // The leader knows each member's log end; any other node knows only its own.
        let log_end = |id| {
            let matched = now.replication.as_ref().and_then(|nodes| nodes.get(&id)).copied().flatten();
            let last = if id == self.node_id { now.last_log_index } else { matched.map(|matched| matched.index) };
            last.map(|index| index + 1)
        };
        let nodes = membership.nodes().map(|(id, node)| CoordinatorNode {
            id: *id,
            address: node.address.clone(),
            voter: membership.voter_ids().any(|voter| voter == *id),
            leader: now.current_leader == Some(*id) && !contact.has_lost_majority(),
            log_end_offset: log_end(*id),
            spare: false,
        });
        let mut nodes: Vec<CoordinatorNode> = nodes.collect();
        let offered = spares.into_iter().filter(|spare| membership.get_node(&spare.id).is_none());
        nodes.extend(offered);

        let mut response = Response::new(DescribeCoordinatorsResponse {
            nodes,
            cluster_id,
            term: now.current_term,
            last_applied: now.last_applied.map_or(0, |id| id.index),
            silent_ms: contact.silent_ms,
            responder_id: self.node_id,
            responder_rack: self.members.me.rack.get().cloned(),
        });
        // A spare's own list is empty or outdated.
        if let Some(Ok(leader)) = referral.map(|leader| leader.parse()) {
            response.metadata_mut().insert(LEADER, leader);
        }
        Ok(response)
    }

    async fn add_coordinator(
        &self,
        request: Request<AddCoordinatorRequest>,
    ) -> Result<Response<AddCoordinatorResponse>, Status> {
        let audit = self.audit(&request, "AddCoordinator");
        let answer = async move {
            if !Caller::of(&request).is_some_and(|caller| caller.is_admin()) {
                require_coordinator(&request, request.get_ref().id)?;
            }
            self.barrier().await?;
            if let error @ Some(_) = self.admission_error(&request) {
                return Ok(Response::new(AddCoordinatorResponse { error }));
            }

            let AddCoordinatorRequest { id, address } = request.into_inner();
            let error = self.members_error(self.members.add(id, address).await)?;
            Ok(Response::new(AddCoordinatorResponse { error: Some(error.unwrap_or_else(ok)) }))
        };
        audit.with_result(answer).await
    }

    async fn remove_coordinator(
        &self,
        request: Request<RemoveCoordinatorRequest>,
    ) -> Result<Response<RemoveCoordinatorResponse>, Status> {
        let audit = self.audit(&request, "RemoveCoordinator");
        let answer = async move {
            self.barrier().await?;
            let error =
                self.members_error(removal::remove_coordinator(&self.members, request.into_inner().id).await)?;
            Ok(Response::new(RemoveCoordinatorResponse { error: Some(error.unwrap_or_else(ok)) }))
        };
        audit.with_result(answer).await
    }

    async fn describe_levels(
        &self,
        _request: Request<DescribeLevelsRequest>,
    ) -> Result<Response<DescribeLevelsResponse>, Status> {
        let brokers = match self.ask(Call::DescribeLevels).await? {
            Reply::DescribeLevels(brokers) => brokers,
            _ => return Err(mismatch("DescribeLevels")),
        };
        let mut nodes = self.members.describe_levels().await;
        nodes.extend(brokers);
        let (level, leader) = (self.members.level(), Some(self.members.levels));
        Ok(Response::new(DescribeLevelsResponse { level, leader, nodes }))
    }

    async fn raise_level(
        &self,
        mut request: Request<RaiseLevelRequest>,
    ) -> Result<Response<RaiseLevelResponse>, Status> {
        let RaiseLevelRequest { level, validate_only, .. } = *request.get_ref();
        if self.must_migrate().await? {
            let audit = self.audit(&request, "RaiseLevel");
            return audit.with_result(self.migrate_on_request(request.into_inner())).await;
        }
        let described = self.describe_levels(Request::new(DescribeLevelsRequest {})).await?.into_inner();
        let level = if level == 0 { highest(&described) } else { level };
        request.get_mut().level = level;
        let audit = self.audit(&request, "RaiseLevel");
        let demand = self.node_choice_demand(&request, level);
        let answer = async move {
            if let Some(reason) = incapable(&described, self.members.levels, level).or(demand) {
                let error = Some(error(ErrorCode::InvalidUpdateVersion, reason));
                return Ok(Response::new(RaiseLevelResponse { error, level: described.level, ..Default::default() }));
            }
            let has_coordinator_min_isr_1 = described.nodes.iter().any(|node| node.file_min_isr == Some(1));
            // A new leader knows a broker's file only after its next heartbeat.
            let patience = Duration::from_millis(self.settings.broker_lease_ms.into());
            let deadline = tokio::time::Instant::now() + patience;
            loop {
                let call = Call::RaiseLevel { level, validate_only, has_coordinator_min_isr_1 };
                let Reply::RaiseLevel(answer) = self.ask(call).await? else { return Err(mismatch("RaiseLevel")) };
                let code = answer.error.as_ref().map(|error| error.code);
                if code != Some(ErrorCode::CoordinatorLoadInProgress.code().into())
                    || tokio::time::Instant::now() >= deadline
                {
                    return Ok(Response::new(answer));
                }
                tokio::time::sleep(patience / 50).await;
            }
        };
        audit.with_result(answer).await
    }

    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Result<Response<TransferLeaderResponse>, Status> {
        let audit = self.audit(&request, "TransferLeader");
        let answer = async move {
            self.barrier().await?;
            let to = Some(request.into_inner().to).filter(|to| *to != 0);
            let moved = self.members.transfer_leader(to).await;
            let leader = moved.as_ref().copied().unwrap_or(self.node_id);
            let error = self.members_error(moved.map(drop))?;
            Ok(Response::new(TransferLeaderResponse { error: Some(error.unwrap_or_else(ok)), leader }))
        };
        audit.with_result(answer).await
    }
}

impl Services {
    /// The error for the response to a membership change, if this node could perform or refuse the change.
    pub(super) fn members_error(&self, result: Result<(), MembersError>) -> Result<Option<KafkaError>, Status> {
        match result {
            Ok(()) => Ok(None),
            Err(MembersError::Refused(refused)) => Ok(Some(refused)),
            Err(MembersError::Propose(cause)) => Err(self.status(cause)),
        }
    }

    /// The outcome of a command, which is either applied or only validated.
    pub(super) async fn decided(&self, kind: Kind, validate_only: bool) -> Result<(Outcome, u64), Status> {
        // Configurations are tried first, and that needs a current state. The other checks are quick.
        let precheck = |machine: &Machine| Some((limits::precheck(machine.state(), &kind)?, machine.feed_index()));
        let refused = match &kind {
            Kind::AlterConfigs(command) if command.resources.is_empty() => None,
            Kind::AlterConfigs(command) => self.sized_query(|_| limits::row_count(command), precheck).await?,
            _ => precheck(&self.shared.machine()),
        };
        if let Some(refused) = refused {
            return Ok(refused);
        }
        if !validate_only {
            let settled = self.propose(kind).await?;
            return Ok((settled.outcome, settled.feed_index));
        }
        // Brokers and coordinators validate an empty request to learn the leader and the feed's index.
        let row_count = match &kind {
            Kind::AlterConfigs(command) if command.resources.is_empty() => 0,
            Kind::CreateTopics(command) if command.topics.is_empty() => 0,
            _ => usize::MAX,
        };
        let validate = |machine: &Machine| {
            let context = Context {
                index: machine.progress().next_index,
                time: Timestamp(0),
                seed: Seed::new(0, 0),
                default_min_isr: self.settings.default_min_isr.unwrap_or(1),
            };
            (decide_command(machine.state(), &context, &kind).0, machine.feed_index())
        };
        self.sized_query(|_| row_count, validate).await
    }

    /// With this cluster's defaults where the caller left counts open.
    pub(super) fn resolved(&self, mut topic: NewTopic) -> NewTopic {
        topic.default_factor = false;
        topic.configs.iter_mut().for_each(|config| trim(&mut config.value));
        if topic.assignments.is_empty() {
            if topic.partitions == -1 {
                topic.partitions = self.settings.default_partitions;
            }
            if topic.replication_factor == -1 {
                topic.replication_factor = self.settings.default_replication_factor;
                topic.default_factor = true;
                let machine = self.shared.machine();
                if self.settings.default_factor_bends && !topics::grows(machine.state(), &topic) {
                    topic.replication_factor = topic.replication_factor.min(topics::factor_max(machine.state())).max(1);
                }
            }
        }
        topic
    }
}

/// Spaces around a value mean nothing. Removing them here lets stored values be compared directly.
fn trim(value: &mut Option<String>) {
    if let Some(text) = value.as_mut().filter(|text| text.trim().len() < text.len()) {
        *text = text.trim().to_owned();
    }
}

/// The highest level that every node is known to support; the current one if some node is not known to support more.
fn highest(described: &DescribeLevelsResponse) -> u32 {
    let most = |node: &NodeLevels| node.levels.map_or(described.level, |levels| levels.max);
    described.nodes.iter().map(most).min().unwrap_or(described.level).max(described.level)
}

/// Why the coordinators cannot use a level. Brokers are checked when the command is applied.
fn incapable(described: &DescribeLevelsResponse, ours: Levels, level: u32) -> Option<String> {
    if level > ours.max {
        return Some(format!(
            "this version knows levels {ours} of thalweg.version, not {level}; start a newer version on every node first"
        ));
    }
    let coordinators = described.nodes.iter().filter(|node| node.coordinator);
    let unfit = coordinators.into_iter().find(|node| !node.levels.is_some_and(|levels| levels.contains(level)))?;
    let (id, version) = (unfit.id, &unfit.version);
    let why = match unfit.levels {
        Some(levels) => format!("(version {version}) can do levels {levels} of thalweg.version, not {level}"),
        None => format!("may not be able to do level {level} of thalweg.version: {}", unfit.unknown),
    };
    (level > described.level).then(|| {
        format!(
            "coordinator {id} {why}; start it as the newer version, or, if it is gone for good, remove it: thalweg \
             coordinator remove {id}"
        )
    })
}
