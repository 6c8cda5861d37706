//! Passes each kind of command to the registry that decides it.

use thalweg_model::{ErrorCode, NodeId};
use thalweg_proto::v1::Record;
use thalweg_proto::v1::command::Kind;

use super::context::Context;
use super::outcome::Outcome;
use super::protection::{Protection, Review};
use super::state::State;
use super::{
    adoption, brokers, configs, consumers, coordinators, dormancy, durability, error, features, groups, handover, isr,
    leaders, lifecycle, links, losses, marks, offline, offsets, pauses, plans, prefix_limits, producer_ids,
    reassignment, replicas, resources, restorable, revocations, schemas, shares, slow, starts, streams, tiering,
    tokens, topics, transactions,
};

/// Decides a command in this state. It changes nothing, so "validate only" uses the same code.
pub fn decide_command(state: &State, context: &Context, kind: &Kind) -> (Outcome, Vec<Record>) {
    decide(state, context, kind, Protection::Binds)
}

pub(super) fn decide(state: &State, context: &Context, kind: &Kind, protection: Protection) -> (Outcome, Vec<Record>) {
    // A confirmed cut is no use of a group, which would take it from its link.
    let is_local = !matches!(kind, Kind::ChangeLink(_) | Kind::ConfirmCuts(_));
    let (outcome, mut records) = dispatch(state, context, kind, protection);
    starts::subscriptions::add_consequences(state, context, kind, &mut records);
    let mut records = if is_local { links::with_consequences(state, context, kind, records) } else { records };
    if is_local {
        losses::mark_offsets(state, &mut records);
    }
    restorable::add_consequences(state, context, kind, &mut records);
    dormancy::add_consequences(state, context, kind, &mut records);
    lifecycle::add_group_removals(state, &mut records);
    pauses::holds::complete(state, context, &mut records);
    handover::name_successors(state, context, &mut records);
    (outcome, records)
}

fn dispatch(state: &State, context: &Context, kind: &Kind, protection: Protection) -> (Outcome, Vec<Record>) {
    match kind {
        Kind::InitCluster(command) => features::init_cluster(state, command),
        Kind::RaiseLevel(command) => features::raise_level(state, context, command),
        Kind::ForceLevel(command) => features::force_level(state, context, command),
        Kind::AlterSecurity(request) => state.security.decide(request),
        Kind::CreateToken(command) => tokens::create_token(state, context, command),
        Kind::RevokeToken(command) => tokens::revoke_token(state, command),
        Kind::AdmitNode(command) => tokens::admit_node(state, context, command),
        Kind::OfferCoordinator(command) => coordinators::offer_coordinator(state, command),
        Kind::VerifyHash(_) => (Outcome::Done, Vec::new()),
        Kind::RegisterBroker(command) => match &command.request {
            Some(request) => brokers::register_broker(state, context, request),
            None => (Outcome::Refused(error(ErrorCode::InvalidRequest, "no request")), Vec::new()),
        },
        Kind::FenceBroker(command) => {
            brokers::fence_broker(state, context, NodeId(command.broker_id), command.broker_epoch)
        }
        Kind::UnfenceBroker(command) => {
            brokers::unfence_broker(state, context, NodeId(command.broker_id), command.broker_epoch)
        }
        Kind::BeginShutdown(command) => {
            brokers::begin_broker_shutdown(state, context, NodeId(command.broker_id), command.broker_epoch)
        }
        Kind::CreateTopics(command) => {
            let (results, records) = topics::create_topics(state, context, &command.topics, command.partitions_max);
            (Outcome::CreatedTopics(results), records)
        }
        Kind::DeleteTopics(command) => {
            let (results, records) = restorable::delete(state, context, command, protection);
            (Outcome::DeletedTopics(results), records)
        }
        Kind::ChangeRestorable(change) => restorable::decide(state, context, change),
        Kind::CreatePartitions(command) => {
            let (results, records) = topics::create_partitions(state, context, &command.topics, command.partitions_max);
            (Outcome::GrownTopics(results), records)
        }
        Kind::AlterConfigs(command) => {
            let review = Review::new(state, protection, &command.file_defaults);
            let (results, records) = configs::alter_configs(state, context, &command.resources, review);
            (Outcome::AlteredConfigs(results), records)
        }
        Kind::AdmitCoordinator(command) => coordinators::admit_coordinator(state, command.id, &command.identity),
        Kind::ReadmitCoordinator(command) => coordinators::readmit(state, command.id, &command.identity),
        Kind::AdoptLogs(command) => adoption::adopt(state, context, command),
        Kind::RetireCoordinator(command) => coordinators::retire_coordinator(state, command.id),
        Kind::ElectLeaders(request) => leaders::elect_leaders(state, context, request),
        Kind::AlterReassignments(request) => reassignment::alter_reassignments(state, context, request),
        Kind::StartPlan(command) => plans::start_plan(state, context, command),
        Kind::EndPlan(command) => plans::end_plan(state, context, command),
        Kind::MarkBroker(command) => marks::mark_broker(state, command),
        Kind::UnregisterBroker(command) => revocations::unregister(state, context, command),
        Kind::RevokeCertificates(command) => revocations::revoke(state, context, command),
        Kind::ReportResources(command) => resources::report(state, context, command),
        Kind::MarkSlow(command) => slow::mark(state, context, command),
        Kind::WithdrawReplicas(request) => replicas::withdraw(state, context, request),
        Kind::ElectReplica(request) => replicas::elect(state, context, request),
        Kind::TakeOffline(command) => offline::take_offline(state, context, command),
        Kind::MarkSynced(command) => durability::mark_broker_synced(state, command),
        Kind::AlterIsr(request) => isr::alter_isr(state, context, request),
        Kind::AllocateProducerIds(command) => producer_ids::allocate_producer_ids(state, command),
        Kind::ChangeConsumerGroup(command) => consumers::change(state, context, command),
        Kind::ExpireUnsubscribed(command) => offsets::expire_unsubscribed(state, context, command),
        Kind::SaveGeneration(command) => groups::save_group_generation(state, context, command),
        Kind::SaveAssignment(command) => groups::save_group_assignment(state, command),
        Kind::ReplaceMember(command) => groups::replace_group_member(state, command),
        Kind::CommitOffsets(command) => offsets::commit_offsets(state, context, command),
        Kind::Transaction(command) => match &command.action {
            Some(action) => transactions::decide(state, context, action),
            None => (Outcome::Refused(error(ErrorCode::InvalidRequest, "no request")), Vec::new()),
        },
        Kind::Share(command) => shares::decide(state, context, command),
        Kind::DeleteGroup(command) if state.has_share_group(&command.group_id) => {
            shares::delete_group(state, &command.group_id)
        }
        Kind::DeleteGroup(command) => groups::delete_group(state, &command.group_id),
        Kind::DeleteOffsets(command) => offsets::delete_offsets(state, command),
        Kind::ExpireOffsets(command) => offsets::expire_offsets(state, context, command),
        Kind::StoreStarts(command) => starts::store(state, context, command),
        Kind::ChangePause(command) => pauses::change(state, context, command),
        Kind::ChangeLimit(command) => prefix_limits::change(state, command),
        Kind::MarkLimit(command) => prefix_limits::mark(state, command),
        Kind::ChangeStreamsGroup(command) => streams::change(state, context, command.clone()),
        Kind::StartAutomaticPlan(command) => plans::start_automatic(state, context, command.clone()),
        Kind::ConfirmCuts(command) => losses::confirm(state, command),
        Kind::MarkDormant(command) => dormancy::mark(state, context, command),
        Kind::ExpireShareGroups(command) => shares::expire(state, context, command),
        Kind::CommitHeads(request) => tiering::heads::commit(state, request),
        Kind::ClaimBucket(claim) => tiering::ownership::claim(state, claim),
        Kind::ChangeLink(change) => links::decide(state, context, change),
        Kind::ChangeSchemas(change) => schemas::decide(state, change),
        Kind::ForgetTopics(emptied) => tiering::removals::forget(state, emptied),
        Kind::ReportDrained(report) => shares::report_drained(state, report),
    }
}
