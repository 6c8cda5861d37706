//! The longest string or id in a command that carries a caller's request into the Raft log.
//!
//! Names that an earlier release may have stored with any length are left out, so that they can still be deleted.

use thalweg_proto::v1::alter_security_request::Change;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::restorable_change::Kind as RestorableKind;
use thalweg_proto::v1::share_command::Action as ShareAction;
use thalweg_proto::v1::transaction_command::Action;
use thalweg_proto::v1::{Deleter, GroupCommit, HeadChange, ShareKey, TopicPartitions, head_change};

use crate::registry::transactions::producer_of;

/// In bytes. 0 for the commands that [`super::check`] bounds in another way.
pub(super) fn longest(kind: &Kind) -> usize {
    match kind {
        Kind::CreateTopics(command) => most(&command.topics, |topic| [topic.name.len()]),
        Kind::DeleteTopics(command) => {
            most(&command.topics, |topic| [topic.name.len(), topic.topic_id.len()]).max(of_deleter(&command.deleter))
        }
        Kind::ChangeRestorable(change) => most(&change.kind, |kind| match kind {
            RestorableKind::Undelete(one) => {
                [one.name.len().max(one.topic_id.len()).max(one.replaced_id.len()).max(of_deleter(&one.deleter))]
            }
            RestorableKind::Purge(purge) => [most(&purge.names, |name| [name.len()])],
            RestorableKind::Expire(_) | RestorableKind::Delivered(_) => [0],
        }),
        Kind::CreatePartitions(command) => most(&command.topics, |topic| [topic.name.len()]),
        Kind::ElectLeaders(request) => of_topics(&request.topics),
        Kind::AlterReassignments(request) => most(&request.partitions, |moved| [moved.topic.len()]),
        Kind::StartPlan(plan) => most(&plan.steps, |step| [step.topic.len(), step.topic_id.len(), step.reason.len()]),
        Kind::AlterSecurity(request) => request.change.as_ref().map_or(0, of_security),
        Kind::RegisterBroker(command) => most(&command.request, |request| {
            let dirs = most(&request.log_dirs, |dir| [dir.dir_id.len(), of_topics(&dir.replicas)]);
            let endpoints = most(&request.endpoints, |one| {
                [&one.listener, &one.security_protocol, &one.clients, &one.network].map(String::len)
            });
            [
                dirs,
                endpoints,
                request.cluster_id.len(),
                request.boot_id.len(),
                request.version.len(),
                request.process_id.len(),
            ]
        }),
        Kind::TakeOffline(command) => of_topics(&command.topics),
        Kind::ReportResources(command) => of_topics(&command.stalled_replicas),
        Kind::AlterIsr(request) => most(&request.partitions, |partition| [partition.topic_id.len()]),
        Kind::WithdrawReplicas(request) => most(&request.replicas, |replica| [replica.topic_id.len()]),
        Kind::ElectReplica(request) => request.topic.len(),
        Kind::CommitOffsets(commit) => of_commit(commit),
        Kind::DeleteOffsets(command) => of_topics(&command.topics),
        Kind::Transaction(command) => command.action.as_ref().map_or(0, of_transaction),
        Kind::Share(command) => command.action.as_ref().map_or(0, of_share),
        Kind::StartAutomaticPlan(plan) => plan.cause.len(),
        Kind::ReportDrained(report) => most(&report.partitions, |partition| of_key(&partition.key)),
        Kind::CommitHeads(request) => most(&request.changes, of_head_change),
        Kind::ClaimBucket(claim) => claim.url.len(),
        Kind::ForgetTopics(emptied) => most(&emptied.topic_ids, |id| [id.len()]),
        Kind::ChangePause(change) => (most(&change.topics, |topic| [topic.name.len()]))
            .max(most(&change.first_offsets, |offset| [offset.topic.len(), offset.metadata.len()]))
            .max(most(&change.subscribed_topics, |name| [name.len()]))
            .max(change.group_id.len().max(change.user.len())),
        Kind::StoreStarts(command) => {
            most(&command.topics, |topic| [topic.name.len(), topic.topic_id.len()]).max(command.group_id.len())
        }
        Kind::ChangeLink(change) => change.link_id.len(),
        Kind::InitCluster(_)
        | Kind::VerifyHash(_)
        | Kind::FenceBroker(_)
        | Kind::UnfenceBroker(_)
        | Kind::BeginShutdown(_)
        | Kind::AlterConfigs(_)
        | Kind::AllocateProducerIds(_)
        | Kind::SaveGeneration(_)
        | Kind::SaveAssignment(_)
        | Kind::DeleteGroup(_)
        | Kind::ExpireOffsets(_)
        | Kind::ReplaceMember(_)
        | Kind::AdmitCoordinator(_)
        | Kind::ReadmitCoordinator(_)
        | Kind::AdoptLogs(_)
        | Kind::RetireCoordinator(_)
        | Kind::EndPlan(_)
        | Kind::MarkBroker(_)
        | Kind::MarkSlow(_)
        | Kind::ChangeLimit(_)
        | Kind::MarkLimit(_)
        | Kind::UnregisterBroker(_)
        | Kind::ForceLevel(_)
        | Kind::RaiseLevel(_)
        | Kind::CreateToken(_)
        | Kind::RevokeToken(_)
        | Kind::AdmitNode(_)
        | Kind::OfferCoordinator(_)
        | Kind::MarkSynced(_)
        | Kind::ChangeConsumerGroup(_)
        | Kind::ExpireUnsubscribed(_)
        | Kind::RevokeCertificates(_)
        | Kind::ExpireShareGroups(_)
        | Kind::MarkDormant(_)
        | Kind::ConfirmCuts(_)
        | Kind::ChangeStreamsGroup(_)
        | Kind::ChangeSchemas(_) => 0,
    }
}

fn of_head_change(change: &HeadChange) -> [usize; 2] {
    let head = match &change.kind {
        Some(head_change::Kind::Upload(upload)) => upload.head.as_ref(),
        Some(head_change::Kind::Verified(head)) => Some(head),
        Some(head_change::Kind::Trim(_)) | None => None,
    };
    [change.topic_id.len(), most(head, |head| [head.topic_id.len()])]
}

fn of_security(change: &Change) -> usize {
    match change {
        Change::CreateAcls(change) => most(&change.acls, |acl| [&acl.name, &acl.principal, &acl.host].map(String::len)),
        Change::DeleteAcls(change) => {
            most(&change.filters, |one| [one.name(), one.principal(), one.host()].map(str::len))
        }
        Change::AlterQuotas(change) => {
            most(&change.quotas, |one| [one.user(), one.client_id(), &one.key].map(str::len))
        }
        Change::AlterUsers(change) => {
            let credentials = change.users.iter().flat_map(|user| &user.credentials);
            most(credentials, |one| [one.user.len(), one.salt.len(), one.stored_key.len(), one.server_key.len()])
                .max(most(&change.decoy_key, |decoy| [decoy.key.len()]))
        }
    }
}

fn of_transaction(action: &Action) -> usize {
    let others = match action {
        Action::Add(request) => most(&request.partitions, |one| [one.topic_id.len()]).max(request.group_id().len()),
        Action::Stage(request) => request.commit.as_ref().map_or(0, of_commit),
        Action::Init(_)
        | Action::End(_)
        | Action::Abort(_)
        | Action::TimeOut(_)
        | Action::Complete(_)
        | Action::Expire(_) => 0,
    };
    most(producer_of(action), |producer| [producer.transactional_id.len()]).max(others)
}

fn of_deleter(deleter: &Option<Deleter>) -> usize {
    most(deleter, |one| [one.principal.len(), one.host.len()])
}

fn of_key(key: &Option<ShareKey>) -> [usize; 1] {
    [most(key, |key| [key.group_id.len(), key.topic_id.len()])]
}

fn of_share(action: &ShareAction) -> usize {
    match action {
        ShareAction::Update(update) => most(&update.member, |member| {
            let topics = most(&member.topics, |topic| [topic.len()]);
            [member.member_id.len(), member.client_id.len(), member.client_host.len(), member.rack().len(), topics]
        }),
        ShareAction::Claim(request) => most(&request.claims, |claim| of_key(&claim.key)),
        ShareAction::Write(request) => most(&request.partitions, |partition| of_key(&partition.key)),
        ShareAction::Reset(reset) => {
            let topics = reset.offsets.iter().map(|offset| &offset.topic).chain(&reset.deleted_topics);
            most(topics, |topic| [topic.len()]).max(reset.group_id.len()).max(reset.user().len())
        }
    }
}

fn of_commit(commit: &GroupCommit) -> usize {
    let sender = commit.member_id.len().max(commit.instance_id().len()).max(commit.user().len());
    most(&commit.offsets, |offset| [offset.topic.len()]).max(sender)
}

fn of_topics(topics: &[TopicPartitions]) -> usize {
    most(topics, |topic| [topic.topic.len(), topic.topic_id.len()])
}

fn most<T, const N: usize>(items: impl IntoIterator<Item = T>, lengths: impl Fn(T) -> [usize; N]) -> usize {
    items.into_iter().flat_map(lengths).max().unwrap_or(0)
}
