//! Sends the ISR proposals of all partitions that this broker leads to the coordinator (REPLICATION L5-L7, KIP-497).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{Backoff, BrokerEpoch, ErrorCode};
use thalweg_proto::v1;
use thalweg_proto::v1::registry_client::RegistryClient;
use thalweg_world::lasting::Lasting;
use tracing::{debug, info, warn};

use crate::cluster::coordinator_client::CoordinatorError;
use crate::cluster::rpc::in_time;
use crate::cluster::rpc::kafka_code;
use crate::machine::replication::isr::ProposalAnswer;
use crate::partition::manager::{HasReplicaManager, ReplicaManager};
use crate::partition::replication::isr_queue::{Outgoing, ProposalQueue};
use crate::partition::writer::PartitionWriter;

/// Sends the queued proposals. Those that arrive during a call share the next one.
pub(crate) async fn run(broker: Arc<impl HasReplicaManager>, mut queue: ProposalQueue) {
    let manager = broker.replica_manager();
    let mut backoff = Backoff::from_millis(20, 1_000);
    while let Some(first) = queue.recv().await {
        let mut outgoing = vec![first];
        while outgoing.len() < PARTITIONS_MAX
            && let Ok(next) = queue.try_recv()
        {
            outgoing.push(next);
        }

        while !outgoing.is_empty() {
            let call = take_call(&mut outgoing, |one| {
                (one.proposal.broker_epoch, (one.partition.topic_id, one.partition.index))
            });
            let answers = ask(&manager, &call).await;
            if answers.contains(&ProposalAnswer::Retry) {
                tokio::time::sleep(backoff.next(rand::random())).await;
            } else {
                backoff.reset();
            }

            for (one, answer) in call.into_iter().zip(answers) {
                let Outgoing { partition, proposal } = one;
                manager.workers().send(&partition, move |writer: &mut PartitionWriter| {
                    writer.proposal_answered(&proposal, answer);
                });
            }
        }
    }
}

/// Takes the proposals of one call: those of one broker epoch, and the first of each partition. The coordinator refuses a second one
/// without raising the partition epoch, and its leader would wait for that for ever.
fn take_call<T, P: Ord>(outgoing: &mut Vec<T>, key: impl Fn(&T) -> (BrokerEpoch, P)) -> Vec<T> {
    let (mut call_epoch, mut partitions) = (None, BTreeSet::new());
    let fits = |one: &mut T| {
        let (epoch, partition) = key(one);
        *call_epoch.get_or_insert(epoch) == epoch && partitions.insert(partition)
    };
    outgoing.extract_if(.., fits).collect()
}

async fn ask(manager: &ReplicaManager, call: &[Outgoing]) -> Vec<ProposalAnswer> {
    let request = v1::AlterIsrRequest {
        broker_id: manager.node_id().0,
        broker_epoch: call.first().map_or(-1, |one| one.proposal.broker_epoch.0),
        partitions: call.iter().map(partition_isr).collect(),
    };

    let answered = manager.coordinators.call(PATIENCE, |channel| {
        let request = request.clone();
        async move { in_time(CALL_TIMEOUT, RegistryClient::new(channel).alter_isr(request)).await }
    });
    static REFUSALS: Lasting = Lasting::new();
    let response = match answered.await {
        Ok(response) => {
            if let Some(lasted_seconds) = REFUSALS.ended() {
                info!(lasted_seconds, "in-sync replicas can be changed again");
            }
            response
        }
        Err(error @ (CoordinatorError::Unavailable { .. } | CoordinatorError::Unknown { .. })) => {
            debug!(%error, "in-sync replicas cannot be changed now, asking again");
            return vec![ProposalAnswer::Retry; call.len()];
        }
        Err(error @ (CoordinatorError::Refused { .. } | CoordinatorError::Foreign { .. })) => {
            if let Some(lasted_seconds) = REFUSALS.failed() {
                warn!(%error, lasted_seconds, "in-sync replicas cannot be changed, asking again");
            }
            return vec![ProposalAnswer::Retry; call.len()];
        }
    };

    let top = kafka_code(response.error.as_ref());
    let mut results = response.partitions.iter();
    let answer = |one: &Outgoing| {
        let code = if top.is_error() {
            top
        } else {
            // A response that omits a partition decides nothing about it.
            results.next().map_or(ErrorCode::NotController, |result| kafka_code(result.error.as_ref()))
        };
        proposal_answer(manager, one, code)
    };
    call.iter().map(answer).collect()
}

fn proposal_answer(manager: &ReplicaManager, one: &Outgoing, code: ErrorCode) -> ProposalAnswer {
    let tp = one.partition.tp();
    let isr = format!("[{}]", Vec::from_iter(one.proposal.isr.iter().map(|member| member.id.0.to_string())).join(", "));
    match code {
        ErrorCode::None if one.proposal.isr.iter().all(|member| member.id != manager.node_id()) => {
            debug!(%tp, candidates = %isr, "the coordinators have decided a handover");
            ProposalAnswer::Decided
        }
        ErrorCode::None => {
            info!(%tp, %isr, leader_epoch = %one.proposal.leader_epoch, "in-sync replicas change");
            count(manager, one);
            ProposalAnswer::Decided
        }
        ErrorCode::NotController => ProposalAnswer::Retry,
        code => {
            // This broker's metadata is stale, and the feed will bring the newer registration.
            info!(%tp, %isr, %code, "in-sync replicas do not change as proposed");
            ProposalAnswer::Decided
        }
    }
}

/// Counts ISR expansions and shrinks against the image, which does not have this change yet.
fn count(manager: &ReplicaManager, one: &Outgoing) {
    let image = manager.image();
    let Some(before) = image.partition(one.partition.topic.as_str(), one.partition.index) else { return };
    let after = &one.proposal.isr;
    let joined = after.iter().filter(|member| !before.isr.contains(&member.id)).count();
    let left = before.isr.iter().filter(|id| after.iter().all(|member| member.id != **id)).count();
    manager.metrics.isr_expands.inc_by(joined as u64);
    manager.metrics.isr_shrinks.inc_by(left as u64);
}

fn partition_isr(one: &Outgoing) -> v1::PartitionIsr {
    let proposal = &one.proposal;
    let member = |member: &crate::machine::replication::isr::IsrMember| v1::IsrMember {
        broker_id: member.id.0,
        broker_epoch: member.broker_epoch.0,
    };
    v1::PartitionIsr {
        topic_id: one.partition.topic_id.0.to_vec().into(),
        partition: one.partition.index.0,
        leader_epoch: proposal.leader_epoch.0,
        partition_epoch: proposal.partition_epoch.0,
        isr: proposal.isr.iter().map(member).collect(),
        recovered: proposal.recovered,
    }
}

/// The most partitions in one call.
const PARTITIONS_MAX: usize = 1_000;
const PATIENCE: Duration = Duration::from_secs(5);
const CALL_TIMEOUT: Duration = Duration::from_secs(4);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_has_one_broker_epoch_and_names_each_partition_once() {
        let mut outgoing = vec![(1, "a"), (1, "a"), (2, "c"), (1, "b")];
        let call = take_call(&mut outgoing, |(epoch, partition)| (BrokerEpoch(*epoch), *partition));
        assert_eq!((call, outgoing), (vec![(1, "a"), (1, "b")], vec![(1, "a"), (2, "c")]));
    }
}
