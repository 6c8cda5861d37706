//! Each broker's load before and after a plan, and the imbalance that the plan leaves.

use std::collections::BTreeMap;

use serde::Serialize;
use thalweg_common::format::bytes;
use thalweg_coordinator::planner::{Cluster, Goals, Move, Partition};
use thalweg_model::NodeId;
use thalweg_model::collect::CollectTree;

#[derive(Serialize)]
pub struct ShareChange {
    pub broker: i32,
    pub before: Share,
    pub after: Share,
}

/// What one broker holds.
#[derive(Clone, Copy, Default, Serialize)]
pub struct Share {
    pub replicas: u64,
    /// The partitions whose preferred leader it is.
    pub leaders: u64,
    pub bytes: u64,
    /// From producers and leaders. `None` if the traffic is unknown.
    pub bytes_in_per_second: Option<u64>,
    /// To consumers and followers.
    pub bytes_out_per_second: Option<u64>,
}

pub fn shares(cluster: &Cluster, moves: &[Move], knows_traffic: bool) -> Vec<ShareChange> {
    let rate = knows_traffic.then_some(0);
    let empty = [Share { bytes_in_per_second: rate, bytes_out_per_second: rate, ..Share::default() }; 2];
    let mut shares: BTreeMap<NodeId, [Share; 2]> = cluster.brokers.iter().map(|broker| (broker.id, empty)).collect();
    let moved: BTreeMap<usize, &Vec<NodeId>> = moves.iter().map(|one| (one.partition, &one.to)).collect_tree();
    for (index, partition) in cluster.partitions.iter().enumerate() {
        let after = moved.get(&index).copied().unwrap_or(&partition.replicas);
        for (when, replicas) in [&partition.replicas, after].into_iter().enumerate() {
            for (place, id) in replicas.iter().enumerate() {
                let (share, flow) = (
                    &mut shares.entry(*id).or_insert(empty)[when],
                    partition.traffic.on_replica(place, replicas.len()),
                );
                share.replicas += 1;
                share.leaders += u64::from(place == 0);
                share.bytes = share.bytes.saturating_add(partition.bytes);
                share.bytes_in_per_second = share.bytes_in_per_second.map(|sum| sum.saturating_add(flow.bytes_in));
                share.bytes_out_per_second = share.bytes_out_per_second.map(|sum| sum.saturating_add(flow.bytes_out));
            }
        }
    }
    shares.into_iter().map(|(broker, [before, after])| ShareChange { broker: broker.0, before, after }).collect()
}

/// For each load among the goals that stays uneven: the partition or the broker with the most. `names` are those of the partitions.
pub fn limits(cluster: &Cluster, names: &[(&str, i32)], shares: &[ShareChange], goals: Goals) -> Vec<String> {
    let is_open = |one: &&ShareChange| cluster.brokers.iter().any(|broker| broker.id.0 == one.broker && broker.is_open);
    let open = Vec::from_iter(shares.iter().filter(is_open));
    let limit = |load: &Load| {
        let (most, broker) = open.iter().map(|one| ((load.of_broker)(&one.after), one.broker)).max()?;
        let sum: u128 = open.iter().map(|one| u128::from((load.of_broker)(&one.after))).sum();
        let mean = (sum / open.len() as u128) as u64;
        let is_high = |amount: u64| amount.saturating_sub(mean) > (mean / 10).max(load.excess_min);
        let (heaviest, (topic, index)) = cluster.partitions.iter().map(load.of_partition).zip(names).max()?;
        let (verb, text) = (load.verb, |amount: u64| bytes(amount) + load.unit);
        is_high(most).then(|| match is_high(heaviest) {
            true => format!(
                "{topic}-{index} alone makes a broker {verb} {}, and the mean is {}; no move splits a partition, \
                 so spread its records over more partitions",
                text(heaviest),
                text(mean)
            ),
            false => format!(
                "broker {broker} will still {verb} {}, and the mean is {}; the racks, the disks, the spread of each \
                 topic and the sizes of the partitions leave no better move",
                text(most),
                text(mean)
            ),
        })
    };
    let wanted = LOADS.iter().zip([goals.traffic, goals.traffic, goals.bytes]);
    wanted.filter(|(_, is_goal)| *is_goal).filter_map(|(load, _)| limit(load)).collect()
}

struct Load {
    verb: &'static str,
    unit: &'static str,
    /// The planner leaves less than this alone.
    excess_min: u64,
    of_broker: fn(&Share) -> u64,
    of_partition: fn(&Partition) -> u64,
}

const LOADS: [Load; 3] = [
    Load {
        verb: "send",
        unit: "/s",
        excess_min: 1 << 20,
        of_broker: |share| share.bytes_out_per_second.unwrap_or(0),
        of_partition: |partition| partition.traffic.on_replica(0, partition.factor).bytes_out,
    },
    Load {
        verb: "receive",
        unit: "/s",
        excess_min: 1 << 20,
        of_broker: |share| share.bytes_in_per_second.unwrap_or(0),
        of_partition: |partition| partition.traffic.bytes_in,
    },
    Load {
        verb: "hold",
        unit: "",
        excess_min: 8 << 20,
        of_broker: |share| share.bytes,
        of_partition: |partition| partition.bytes,
    },
];

#[cfg(test)]
mod tests {
    use thalweg_coordinator::planner::{Broker, Flow, compute};

    use super::*;

    #[test]
    fn a_hot_partition_is_named_and_unknown_traffic_is_not_zero() {
        let partition = |(leader, mebibytes): (i32, u64)| Partition {
            replicas: vec![NodeId(leader), NodeId(3 - leader)],
            factor: 2,
            traffic: Flow { bytes_in: mebibytes << 20, bytes_out: mebibytes << 21 },
            ..Partition::default()
        };
        let brokers = vec![Broker::new(NodeId(1), None), Broker::new(NodeId(2), None)];
        let cluster = Cluster { brokers, partitions: [(1, 1), (2, 9)].map(partition).into(), ..Cluster::default() };
        let moves = compute(&cluster, Goals::ALL).moves;

        let known = shares(&cluster, &moves, true);
        assert_eq!(
            [known[1].after.bytes_in_per_second, known[1].after.bytes_out_per_second],
            [Some(10 << 20), Some(27 << 20)]
        );
        let found = limits(&cluster, &[("t", 0), ("t", 1)], &known, Goals::ALL);
        assert!(found.len() == 1 && found[0].starts_with("t-1 alone makes a broker send 27"), "{found:?}");
        assert_eq!(shares(&cluster, &moves, false)[1].after.bytes_out_per_second, None);
    }
}
