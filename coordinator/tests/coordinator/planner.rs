//! What every plan must be, whatever the cluster. All partitions belong to one topic.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use thalweg_coordinator::planner::{Broker, Cluster, Flow, Goals, Partition, Plan, Reason, compute};
use thalweg_model::NodeId;

/// A cluster of up to these many brokers and partitions: as many of up to 10 partitions as of 100 to 1,000.
fn cluster_of_any_size(brokers: usize, partitions: usize) -> impl Strategy<Value = Cluster> {
    let size = move |share: f64| (partitions as f64).powf(share) as usize;
    (0.0..1.0f64).prop_flat_map(move |share| cluster(brokers, size(share)))
}

/// A cluster of up to these many brokers and partitions, evenly filled or not, with or without racks, some brokers closed or
/// leaving.
fn cluster(brokers: usize, partitions: usize) -> impl Strategy<Value = Cluster> {
    let broker = (0..4usize, 0..20u8);
    let partition = (any::<u64>(), 1..5usize, 0..3usize, 0..24u32, 0..40u8);
    (prop::collection::vec(broker, 1..=brokers), prop::collection::vec(partition, 0..=partitions), 0..3u8, 1..=brokers)
        .prop_map(|(brokers, partitions, rack_kind, filled)| {
            let brokers: Vec<Broker> = (1..)
                .zip(brokers)
                .map(|(id, (rack, fate))| Broker {
                    is_open: fate > 2,
                    is_leaving: fate == 0,
                    ..Broker::new(NodeId(id), (rack_kind > 0).then(|| format!("rack-{rack}")))
                })
                .collect();
            let filled = filled.min(brokers.len());
            let partitions = partitions.into_iter().map(|(seed, factor, missing, size, fate)| {
                let count = factor.min(filled);
                let start = seed as usize % filled;
                // A stride that is not always 1, and brokers that are each taken once.
                let mut ids: Vec<NodeId> =
                    (0..filled).map(|i| brokers[(start + i * (1 + seed as usize % 3)) % filled].id).collect();
                let mut seen = BTreeSet::new();
                ids.retain(|id| seen.insert(*id));
                ids.truncate(count);
                Partition {
                    factor: ids.len() + missing / 2,
                    is_busy: fate == 0,
                    ..sized(ids, 1u64 << size, seed % 1_000_000)
                }
            });
            Cluster { partitions: partitions.collect(), brokers, ..Cluster::default() }
        })
}

fn sized(replicas: Vec<NodeId>, bytes: u64, bytes_in: u64) -> Partition {
    let traffic = Flow { bytes_in, bytes_out: 0 };
    Partition { topic: 0, factor: replicas.len(), replicas, bytes, copied_bytes: bytes, traffic, is_busy: false }
}

fn goals() -> impl Strategy<Value = Goals> {
    (any::<bool>(), any::<bool>(), any::<bool>(), any::<bool>(), any::<bool>())
        .prop_map(|(racks, replicas, bytes, traffic, leaders)| Goals { racks, replicas, bytes, traffic, leaders })
}

/// The cluster once the plan is carried out.
fn after(cluster: &Cluster, plan: &Plan) -> Cluster {
    let mut after = cluster.clone();
    plan.moves.iter().for_each(|one| after.partitions[one.partition].replicas.clone_from(&one.to));
    after
}

struct Brokers<'a>(BTreeMap<NodeId, &'a Broker>);

impl Brokers<'_> {
    fn of(cluster: &Cluster) -> Brokers<'_> {
        Brokers(cluster.brokers.iter().map(|broker| (broker.id, broker)).collect())
    }

    fn is_open(&self, id: NodeId) -> bool {
        self.0[&id].is_open && !self.0[&id].is_leaving
    }

    fn racks<'b>(&self, ids: impl IntoIterator<Item = &'b NodeId>) -> BTreeSet<Option<&str>> {
        ids.into_iter().map(|id| self.0[id].rack.as_deref()).collect()
    }

    fn open(&self) -> Vec<NodeId> {
        self.0.keys().copied().filter(|id| self.is_open(*id)).collect()
    }
}

fn counts(cluster: &Cluster, of: impl Fn(&Partition) -> Vec<NodeId>) -> BTreeMap<NodeId, usize> {
    let mut counts: BTreeMap<NodeId, usize> = cluster.brokers.iter().map(|broker| (broker.id, 0)).collect();
    cluster.partitions.iter().flat_map(of).for_each(|id| *counts.entry(id).or_default() += 1);
    counts
}

fn spread(counts: &BTreeMap<NodeId, usize>, of: &[NodeId]) -> usize {
    let of = || of.iter().map(|id| counts[id]);
    of().max().unwrap_or(0) - of().min().unwrap_or(0)
}

/// Goal: no plan loses replicas or racks, names a wrong broker, leaves a leaving broker something without saying so, or goes on
/// for ever changing its mind.
fn check(cluster: &Cluster, goals: Goals) -> Result<(), TestCaseError> {
    let brokers = Brokers::of(cluster);
    let made = compute(cluster, goals);
    prop_assert_eq!(&made, &compute(cluster, goals), "equal clusters give equal plans");
    let after = after(cluster, &made);
    let stuck: BTreeMap<usize, Option<NodeId>> = made.stuck.iter().map(|one| (one.partition, one.broker)).collect();
    prop_assert!(made.moves.windows(2).all(|pair| pair[0].partition < pair[1].partition));
    for one in &made.moves {
        let before = &cluster.partitions[one.partition];
        prop_assert!(!before.is_busy && one.from == before.replicas && one.to != one.from);
        prop_assert!(one.newcomers().all(|id| brokers.is_open(id)), "{one:?}");
        if !goals.racks && !goals.replicas && !goals.bytes && !goals.traffic && !goals.leaders {
            prop_assert!(matches!(one.reason, Reason::Drain | Reason::Factor));
        }
    }
    let open = brokers.open();
    for (index, (before, now)) in cluster.partitions.iter().zip(&after.partitions).enumerate() {
        let distinct: BTreeSet<NodeId> = now.replicas.iter().copied().collect();
        prop_assert_eq!(distinct.len(), now.replicas.len(), "each broker once");
        prop_assert!(now.replicas.len() >= before.replicas.len(), "never fewer, so never below min ISR");
        prop_assert!(now.replicas.len() <= before.replicas.len().max(before.factor));
        if before.is_busy {
            continue;
        }
        if !stuck.contains_key(&index) {
            prop_assert_eq!(now.replicas.len(), before.replicas.len().max(before.factor));
            prop_assert!(now.replicas.iter().all(|id| !brokers.0[id].is_leaving));
        }
        // As many racks as before, where the replicas that had to move leave a choice.
        let staying = now.replicas.iter().filter(|id| before.replicas.contains(id));
        let possible = brokers.racks(open.iter().chain(staying)).len();
        prop_assert!(
            brokers.racks(&now.replicas).len() >= brokers.racks(&before.replicas).len().min(possible),
            "{before:?} {now:?}"
        );
        let free: Vec<NodeId> = open.iter().copied().filter(|id| !now.replicas.contains(id)).collect();
        if goals.racks && brokers.racks(&now.replicas).len() < now.replicas.len() {
            let fresh = brokers.racks(&free);
            prop_assert!(fresh.is_subset(&brokers.racks(&now.replicas)), "{now:?} could be in one more rack");
            let in_rack =
                |id: &NodeId| now.replicas.iter().filter(|other| brokers.0[*other].rack == brokers.0[id].rack).count();
            let most = now.replicas.iter().map(in_rack).max().unwrap_or(0);
            prop_assert!(free.iter().all(|id| in_rack(id) + 2 > most), "{now:?} could be spread more evenly");
        }
    }
    let has_racks = brokers.racks(&open).len() > 1;
    let is_free = cluster.partitions.iter().all(|partition| !partition.is_busy);
    if goals.replicas && !goals.traffic && !goals.leaders && !has_racks && is_free {
        let held = counts(&after, |partition| partition.replicas.clone());
        let outside = open.iter().any(|id| {
            after.partitions.iter().any(|p| p.replicas.iter().any(|other| other != id && !brokers.is_open(*other)))
        });
        prop_assert!(outside || spread(&held, &open) <= 1, "{held:?}");
    }
    if goals.leaders {
        let pair = |p: &Partition| Some((p.replicas[0], *p.replicas.get(1)?));
        let mut pairs: BTreeMap<(NodeId, NodeId), usize> = BTreeMap::new();
        after.partitions.iter().filter_map(pair).for_each(|pair| *pairs.entry(pair).or_default() += 1);
        for partition in after.partitions.iter().filter(|partition| !partition.is_busy) {
            let count = |id: &NodeId| pairs.get(&(partition.replicas[0], *id)).copied().unwrap_or(0);
            let mut others = partition.replicas.iter().skip(2).filter(|id| brokers.is_open(**id));
            prop_assert!(
                others.all(|id| count(id) + 1 >= count(&partition.replicas[1])),
                "{partition:?} has a rarer successor"
            );
        }
    }
    // What was reached needs nothing more: each stage by itself, for a later one may leave an earlier one a little to do.
    let copies = |plan: &Plan| plan.moves.iter().map(|one| one.newcomers().count()).sum::<usize>();
    let single = Goals { bytes: false, traffic: false, ..goals };
    let settled = self::after(cluster, &compute(cluster, single));
    prop_assert_eq!(copies(&compute(&settled, single)), 0, "nothing moves that lies well");
    Ok(())
}

fn cases(cases: u32) -> ProptestConfig {
    ProptestConfig { cases, max_shrink_iters: 2_000, ..ProptestConfig::default() }
}

proptest! {
    #![proptest_config(cases(400))]

    #[test]
    fn a_plan_loses_nothing_and_moves_nothing_needlessly(cluster in cluster(12, 120), goals in goals()) {
        check(&cluster, goals)?;
    }
}

proptest! {
    #![proptest_config(cases(40))]

    #[test]
    fn so_does_a_plan_of_a_larger_cluster(cluster in cluster_of_any_size(100, 2_000), goals in goals()) {
        check(&cluster, goals)?;
    }
}

proptest! {
    #![proptest_config(cases(10_000))]

    /// For nightly runs, in release.
    #[test]
    #[ignore = "eight minutes; run with --profile sim -- --ignored"]
    fn ten_thousand_clusters(cluster in cluster_of_any_size(100, 20_000), goals in goals()) {
        check(&cluster, goals)?;
    }
}

/// A cluster of `brokers` in 4 racks, of which the first `filled` hold everything.
fn large(brokers: i32, filled: i32, partitions: u64) -> Cluster {
    let broker = |id| Broker::new(NodeId(id), Some(format!("r{}", id % 4)));
    let partition = |index: u64| {
        let hash = index.wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let first = (hash >> 33) as i32 % filled;
        sized(
            (0..3).map(|i| NodeId(1 + (first + i * 7) % filled)).collect(),
            (hash >> 40) * (1 + hash % 1_000),
            hash >> 50,
        )
    };
    Cluster {
        brokers: (1..=brokers).map(broker).collect(),
        partitions: (0..partitions).map(partition).collect(),
        ..Cluster::default()
    }
}

/// Goal: brokers that join get their share, of everything. Method: 3 of 5 brokers hold all; the sums after the plan.
#[test]
fn brokers_that_join_get_an_equal_share_of_replicas_bytes_and_leaders() {
    let mut cluster = large(5, 5, 0);
    cluster.brokers.iter_mut().for_each(|broker| broker.rack = None);
    let sizes = [1, 2, 3, 5, 8, 13, 21, 34];
    let partition = |index: usize| {
        sized((0..3).map(|i| NodeId(1 + ((index + i) % 3) as i32)).collect(), sizes[index % sizes.len()] << 20, 1)
    };
    cluster.partitions = (0..100).map(partition).collect();
    let made = compute(&cluster, Goals::ALL);
    let after = after(&cluster, &made);
    let all: Vec<NodeId> = cluster.brokers.iter().map(|broker| broker.id).collect();
    assert_eq!(spread(&counts(&after, |partition| partition.replicas.clone()), &all), 0);
    assert_eq!(spread(&counts(&after, |partition| partition.replicas[..1].to_vec()), &all), 0);
    let mut bytes: BTreeMap<NodeId, u64> = BTreeMap::new();
    after.partitions.iter().for_each(|p| p.replicas.iter().for_each(|id| *bytes.entry(*id).or_default() += p.bytes));
    let mean = bytes.values().sum::<u64>() / 5;
    assert!(bytes.values().all(|sum| sum.abs_diff(mean) * 20 <= mean), "{bytes:?} around {mean}");
    let moved: usize = made.moves.iter().map(|one| one.newcomers().count()).sum();
    assert!(moved <= 160, "{moved} replicas are copied where 120 must be");

    cluster = after;
    cluster.brokers[4].is_leaving = true;
    let made = compute(&cluster, Goals::NONE);
    assert!(
        made.stuck.is_empty()
            && made.moves.iter().all(|one| one.from.contains(&NodeId(5)) && !one.to.contains(&NodeId(5)))
    );
    assert_eq!(made.moves.len(), 60);
    cluster.brokers[3].is_leaving = true;
    cluster.brokers[2].is_leaving = true;
    let stuck = compute(&cluster, Goals::NONE).stuck;
    assert_eq!(stuck.len(), 100, "three replicas need three brokers");
}

/// Brokers without racks. The first `filled` hold 60 partitions each as leader, with their next neighbours as followers.
fn ring(brokers: i32, filled: i32, factor: i32) -> Cluster {
    let mut cluster = large(brokers, filled, 60 * filled as u64);
    cluster.brokers.iter_mut().for_each(|broker| broker.rack = None);
    for (index, partition) in (0..).zip(&mut cluster.partitions) {
        partition.replicas = (0..factor).map(|i| NodeId(1 + (index + i) % filled)).collect();
        partition.factor = factor as usize;
    }
    cluster
}

/// The most leaderships that one broker takes over when `leader` fails.
fn largest_takeover(cluster: &Cluster, leader: i32) -> usize {
    let successor = |p: &Partition| Vec::from_iter((p.replicas[0].0 == leader).then_some(p.replicas[1]));
    counts(cluster, successor).into_values().max().unwrap()
}

#[test]
fn balancing_leaders_spreads_successors_without_copying() {
    let cluster = ring(6, 6, 3);
    let goals = Goals { leaders: true, ..Goals::NONE };
    let made = compute(&cluster, goals);
    assert!(made.moves.iter().all(|one| one.newcomers().count() == 0 && one.to[0] == one.from[0]));
    let after = after(&cluster, &made);
    assert!((1..=6).all(|leader| largest_takeover(&after, leader) == 30));
    assert_eq!(compute(&after, goals).moves, []);
    assert_eq!(compute(&cluster, Goals::NONE).moves, []);
}

#[test]
fn growth_and_drains_spread_the_successors_of_what_they_move() {
    for (filled, factor) in [(1, 3), (6, 2), (6, 3)] {
        let mut cluster = ring(6, filled, 1);
        cluster.partitions.iter_mut().for_each(|partition| partition.factor = factor);
        let grown = after(&cluster, &compute(&cluster, Goals::NONE));
        let takeovers = Vec::from_iter((1..=filled).map(|leader| largest_takeover(&grown, leader)));
        assert!(takeovers.iter().all(|count| *count < 30), "{filled} {factor}: {takeovers:?}");
    }
    let mut cluster = ring(6, 6, 3);
    cluster.brokers[3].is_leaving = true;
    let moves = compute(&cluster, Goals::NONE).moves;
    let still_next = moves.iter().filter(|one| one.from[0] == NodeId(4) && one.to[1] == NodeId(5)).count();
    assert!(still_next < 45, "broker 5 is still the successor in {still_next} of the 60 partitions that broker 4 led");
}
