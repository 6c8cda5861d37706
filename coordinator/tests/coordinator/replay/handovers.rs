//! Commands that move, elect and stop the leaders of the partitions that `racks` has placed.

use super::*;

/// The command at `step`, from 0 on. Each partition in turn gets a move, an election, a stop or a slow leader, and its leader's handover.
pub(super) fn command_at(state: &State, step: usize) -> Kind {
    let is_placed = |topic| state.topic_name(topic).is_some_and(|name| name.starts_with("racks-"));
    let mut usable = state.partitions().filter(|(topic, _, one)| is_placed(*topic) && one.isr.len() > 1);
    let (topic, index, partition) = usable.nth(step / 3).unwrap();
    let PartitionRecord { topic_id, mut replicas, isr, leader, leader_epoch, partition_epoch, .. } =
        partition.to_record(&topic.0, index);
    let (broker_id, broker_epoch) = (leader, state.broker(thalweg_model::NodeId(leader)).unwrap().epoch);

    match step % 3 {
        0 => {
            replicas.retain(|id| *id != leader);
            replicas.extend(step.is_multiple_of(2).then_some(leader));
            let topic = state.topic_name(topic).unwrap().to_owned();
            let partitions = vec![Reassignment { topic, partition: index, replicas, cancel: false }];
            Kind::AlterReassignments(AlterReassignmentsRequest { partitions, fixed_replication_factor: false })
        }
        1 if step % 60 == 55 => Kind::BeginShutdown(BeginShutdown { broker_id, broker_epoch }),
        1 if step == 118 => {
            let mark = Some(SlowMark { stage: SlowStage::Excluded.into(), ..SlowMark::default() });
            Kind::MarkSlow(MarkSlow { broker_id, broker_epoch, mark })
        }
        1 => Kind::ElectLeaders(ElectLeadersRequest { all: true, ..ElectLeadersRequest::default() }),
        _ => {
            let isr =
                isr.into_iter().filter(|id| *id != leader).map(|broker_id| IsrMember { broker_id, broker_epoch: 0 });
            let proposal = PartitionIsr {
                topic_id,
                partition: index,
                leader_epoch,
                partition_epoch,
                isr: isr.collect(),
                recovered: false,
            };
            Kind::AlterIsr(AlterIsrRequest { broker_id, broker_epoch, partitions: vec![proposal] })
        }
    }
}
