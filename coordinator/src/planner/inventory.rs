//! The planner's input from the registries and the brokers' reports, and its moves as the steps of a plan.

use std::collections::BTreeMap;

use thalweg_model::{NodeId, TopicId};
use thalweg_proto::v1::{BrokerRecord, DiskReport, PlanStep};

use super::{Broker, Cluster, Flow, Move, Partition};
use crate::registry::election;
use crate::registry::state::{State, id_bytes, topic_id};

/// A topic and a partition's number in it.
pub(crate) type Key = (TopicId, i32);

pub(crate) struct Inventory<'a> {
    state: &'a State,
    pub cluster: Cluster,
    /// Of the cluster's partitions, in their order, which is ascending.
    pub keys: Vec<Key>,
}

impl<'a> Inventory<'a> {
    /// The closures complete each broker and partition. A moving partition counts where it is going, and is busy.
    pub(crate) fn of(
        state: &'a State,
        describe_broker: impl Fn(&mut Broker, &BrokerRecord),
        mut describe_partition: impl FnMut(&mut Partition, Key, &election::Partition),
    ) -> Inventory<'a> {
        let (mut cluster, mut keys) = (Cluster::default(), Vec::<Key>::new());
        for (id, record) in state.brokers() {
            let mut broker = Broker::new(id, record.rack.clone());
            describe_broker(&mut broker, record);
            cluster.brokers.push(broker);
        }

        let mut topic = 0;
        for (id, index, stored) in state.partitions() {
            topic += usize::from(keys.last().is_some_and(|(last, _)| *last != id));
            let (replicas, is_busy) = (stored.target(), stored.is_moving());
            let mut partition = Partition { topic, factor: replicas.len(), replicas, is_busy, ..Partition::default() };
            describe_partition(&mut partition, (id, index), stored);
            cluster.partitions.push(partition);
            keys.push((id, index));
        }
        Inventory { state, cluster, keys }
    }

    /// A move ends only when all of its brokers are in sync. One that could not end would hold up every other plan.
    pub(crate) fn can_end(&self, planned: &Move) -> bool {
        planned.to.iter().all(|id| self.state.is_eligible(*id))
    }

    pub(crate) fn step(&self, planned: &Move) -> Option<PlanStep> {
        let (topic, partition) = self.keys[planned.partition];
        Some(PlanStep {
            topic: self.state.topic_name(topic)?.to_owned(),
            topic_id: id_bytes(topic),
            partition,
            from: planned.from.iter().map(|id| id.0).collect(),
            to: planned.to.iter().map(|id| id.0).collect(),
            bytes: self.cluster.partitions[planned.partition].bytes.saturating_mul(planned.newcomers().count() as u64),
            reason: planned.reason.text().to_owned(),
        })
    }
}

/// The size of each partition's largest replica.
pub(super) fn replica_sizes(disks: &BTreeMap<NodeId, DiskReport>) -> BTreeMap<Key, u64> {
    let mut sizes: BTreeMap<Key, u64> = BTreeMap::new();
    for replica in disks.values().flat_map(|disk| &disk.replicas) {
        let Some(key) = key(&replica.topic_id, replica.partition) else { continue };
        let size = sizes.entry(key).or_default();
        *size = replica.bytes.max(*size);
    }
    sizes
}

/// The client traffic of the busy partitions. `None` unless every live broker that holds replicas has reported all of its own.
pub(super) fn traffic(state: &State, disks: &BTreeMap<NodeId, DiskReport>) -> Option<BTreeMap<Key, Flow>> {
    let mut traffic = BTreeMap::new();
    for (id, _) in state.brokers().filter(|(id, _)| state.is_eligible(*id) && state.replica_count(*id) > 0) {
        for rates in &disks.get(&id).filter(|report| report.has_traffic && !report.is_measuring)?.traffic {
            let flow = Flow { bytes_in: rates.bytes_in, bytes_out: rates.bytes_out };
            traffic.extend(key(&rates.topic_id, rates.partition).map(|key| (key, flow)));
        }
    }
    Some(traffic)
}

pub(super) fn key(topic: &[u8], partition: i32) -> Option<Key> {
    Some((topic_id(topic).ok()?, partition))
}
