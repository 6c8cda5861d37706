//! Puts the replicas of a restored cluster on the brokers that will start.

use std::collections::BTreeMap;

use thalweg_model::{NodeId, TopicId};
use thalweg_proto::v1::BrokerRemoved;
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::record::Kind;

use super::{Description, put, set};
use crate::registry::context::Seed;
use crate::registry::election::Partition;
use crate::registry::min_isr::MIN_ISR;
use crate::registry::placement::{Candidate, even_out_racks, place};
use crate::registry::state::State;

/// At least one. By default all, except those that were down and being drained or already empty.
pub(super) fn brokers(state: &State, count: Option<usize>) -> Result<Vec<Candidate>, String> {
    let mut all = Vec::from_iter(state.brokers().map(|(id, broker)| {
        let is_gone = broker.fenced && (broker.draining || state.replica_count(id) == 0);
        (is_gone, Candidate { id, rack: broker.rack.clone() })
    }));
    all.sort_by_key(|(is_gone, _)| *is_gone);
    let count = count.unwrap_or_else(|| all.iter().filter(|(is_gone, _)| !is_gone).count()).max(1);
    if count > all.len() {
        let known = all.len();
        return Err(format!(
            "the backup has {known} brokers; restore at most that many, and add the others afterwards"
        ));
    }
    Ok(all.into_iter().take(count).map(|(_, broker)| broker).collect())
}

/// Ends all moves, adds the partitions that are known only from footers, and forgets the other brokers.
pub(super) fn assign(state: &mut State, brokers: &[Candidate], described: &BTreeMap<TopicId, Description<'_>>) {
    let before = state.clone();
    let mut loads: Loads<'_> =
        brokers.iter().map(|one| (one.id, (one.rack.as_deref(), before.replica_count(one.id)))).collect();
    for (name, topic) in before.topics() {
        let mut assigned =
            Vec::from_iter(before.partitions_of(topic.id).map(|(_, one)| refill(one.target(), &mut loads)));
        if let Some(Description { newest, partition_count, .. }) = described.get(&topic.id) {
            let factor = assigned.first().map_or(usize::try_from(newest.replication_factor).unwrap_or(1), Vec::len);
            let count = usize::try_from(*partition_count).unwrap_or(0).saturating_sub(assigned.len());
            let seed = Seed::new(topic.id.0[0].into(), topic.id.0[15].into());
            let mut placed = place(brokers, count, factor.clamp(1, brokers.len()), seed);
            even_out_racks(&mut placed, brokers, &[], 1, seed);
            assigned.extend(placed);
        }
        let factor = assigned.iter().map(Vec::len).min().unwrap_or(1);
        lower(state, Resource::Topic, name, MIN_ISR, factor);
        for (index, replicas) in (0..).zip(assigned) {
            let mut partition = Partition::new(replicas);
            if let Some(stored) = before.partition(topic.id, index) {
                (partition.leader_epoch, partition.partition_epoch) = (stored.leader_epoch, stored.partition_epoch);
            }
            put(state, Kind::Partition(partition.to_record(&topic.id.0, index)));
        }
    }
    for (id, _) in before.brokers().filter(|(id, _)| !loads.contains_key(id)) {
        put(state, Kind::BrokerRemoved(BrokerRemoved { id: id.0 }));
    }
    if brokers.len() < before.brokers().count() {
        for key in [MIN_ISR, "default.replication.factor"] {
            lower(state, Resource::Broker, "", key, brokers.len());
        }
    }
}

/// The rack and the number of replicas of each broker that will start.
type Loads<'a> = BTreeMap<NodeId, (Option<&'a str>, usize)>;

/// Replaces the other brokers, as far as there are enough: in the least used rack, by the broker with the fewest replicas.
fn refill(mut replicas: Vec<NodeId>, loads: &mut Loads<'_>) -> Vec<NodeId> {
    let factor = replicas.len().max(1);
    replicas.retain(|id| loads.contains_key(id));
    while replicas.len() < factor {
        let racks = Vec::from_iter(replicas.iter().filter_map(|id| Some(loads.get(id)?.0)));
        let in_rack = |rack: Option<&str>| racks.iter().filter(|other| **other == rack).count();
        let free = loads.iter_mut().filter(|(id, _)| !replicas.contains(id));
        let Some((id, (_, load))) = free.min_by_key(|(_, (rack, load))| (in_rack(*rack), *load)) else { break };
        *load += 1;
        replicas.push(*id);
    }
    replicas
}

fn lower(state: &mut State, resource: Resource, name: &str, key: &str, max: usize) {
    let value = state.config(resource, name).and_then(|set| set.get(key)?.trim().parse::<usize>().ok());
    if value.is_some_and(|value| value > max) {
        set(state, resource, name, key, Some(max.to_string()));
    }
}
