//! Brokers that replicate much more slowly than their peers.

use SlowStage::{Excluded, Named, Recalled};
use thalweg_model::{NodeId, TopicId};

use super::*;
use crate::registry::election::Partition;
use crate::registry::slow::{self, EXCLUSION_KEY};

#[test]
fn a_slow_disk_or_link_is_excluded_and_hands_over_until_it_has_recovered() {
    for fault in [slow_disk, slow_link] {
        let mut cluster = Cluster::of_three();
        assert_eq!(cluster.run(4, fault), None);
        assert_eq!(cluster.run(4, fault), Some((3, Excluded)));
        assert!(slow::is_coordinator_excluded(cluster.leader.machine.state(), 103));
        assert_eq!(cluster.leaders(), [1, 2, 3], "only its handover replaces a leader");

        for _ in 0..2 {
            cluster.leader.hand_over();
            assert_eq!(cluster.leaders(), [1, 2, 1]);
            cluster.leader.fail_over();
            assert_eq!(cluster.run(400, fault), Some((3, Excluded)));
        }

        assert_eq!(cluster.run(400, healthy), None);
        cluster.leader.hand_over();
        assert_eq!(cluster.leaders(), [1, 2, 3]);
    }
}

#[test]
fn the_wait_doubles_with_each_exclusion_until_a_quiet_hour() {
    let mut cluster = Cluster::of_three();
    for (quiet_seconds, wait_seconds) in [(0, 20), (0, 40), (0, 80), (3_600, 20)] {
        cluster.run(quiet_seconds, healthy);
        cluster.run(10, slow_disk);
        assert_eq!(cluster.run(wait_seconds - 4, healthy), Some((3, Excluded)));
        assert_eq!(cluster.run(8, healthy), None);
    }
}

#[test]
fn a_stop_or_a_fencing_recalls_it_at_once() {
    for (position, want_shutdown, expected) in
        [(0, true, Some((3, Recalled))), (0, false, Some((3, Recalled))), (2, true, None)]
    {
        let mut cluster = Cluster::of_three();
        cluster.run(10, slow_disk);

        let beat = &mut cluster.beats[position];
        (beat.want_shutdown, beat.want_fence) = (want_shutdown, !want_shutdown);
        cluster.leader.call(Call::BrokerHeartbeat(beat.clone()));

        assert_eq!(cluster.mark(), expected);
        assert_eq!(cluster.run(10, slow_disk), expected);
    }
}

#[test]
fn only_a_new_cluster_excludes_by_default() {
    let mut cluster = Cluster::of_three();
    let resource = config_record::Resource::Broker.into();
    cluster.leader.plant([record::Kind::Config(ConfigRecord {
        resource,
        key: EXCLUSION_KEY.into(),
        ..Default::default()
    })]);
    assert_eq!(cluster.run(60, slow_disk), Some((3, Named)));
    cluster.leader.hand_over();
    assert_eq!(cluster.leaders(), [1, 2, 3]);

    let mut upgraded = Leader { machine: Machine::default(), index: 0, ..Leader::new() };
    upgraded.apply(&command(features::founding_at([9; 16], thalweg_proto::LEVEL_OF_SLOW_BROKERS - 1)));
    upgraded.apply(&command(command::Kind::RaiseLevel(RaiseLevel {
        level: thalweg_proto::LEVEL_OF_SLOW_BROKERS,
        ..Default::default()
    })));
    assert!(!slow::is_exclusion_enabled(upgraded.machine.state()));
}

#[test]
fn a_leader_that_follows_nothing_is_judged_only_against_another_leader() {
    let layouts: [(&[[i32; 3]], _); 2] = [(&[[3, 1, 2]], None), (&[[3, 1, 2], [4, 1, 2]], Some((3, Excluded)))];
    for (layout, expected) in layouts {
        let mut cluster = Cluster::new(layout);
        cluster.run(2, healthy);
        assert_eq!(cluster.run(20, |leader, _| if leader == 3 { 400 } else { 3 }), None, "only its topics are synced");
        assert_eq!(cluster.run(20, slow_link), expected);
    }
}

#[test]
fn a_follower_is_not_blamed_for_its_share_of_a_leaders_full_link() {
    let mut cluster = Cluster::new(&[[1, 2, 3]]);
    cluster.run(2, healthy);

    assert_eq!(cluster.run(60, |_, replica| [3, 135, 636][replica as usize - 1]), None);
    assert_eq!(cluster.run(10, slow_link), Some((3, Excluded)));
}

#[test]
fn distance_is_excused_but_not_a_disk_that_was_always_slow() {
    let mut distant = Cluster::new(&THREE);
    distant.run(2, |leader, replica| slow_link(leader, replica).min(30));
    assert_eq!(distant.run(60, slow_link), None);

    let mut cluster = Cluster::new(&THREE);
    cluster.run(10, slow_disk);
    cluster.leader.hand_over();
    assert_eq!(cluster.run(200, slow_disk), Some((3, Excluded)));
}

#[test]
fn a_move_excuses_a_broker_and_catching_up_does_for_a_minute() {
    for is_move in [true, false] {
        let mut cluster = Cluster::of_three();
        let (TopicId(topic), _, first) = cluster.leader.machine.state().partitions().next().unwrap();
        let adding = Vec::from_iter(is_move.then_some(3));
        let behind = PartitionRecord { isr: vec![1, 2], adding, ..first.to_record(&topic, 0) };
        cluster.leader.plant([record::Kind::Partition(behind)]);
        cluster.leader.fail_over();

        assert_eq!(cluster.run(60, slow_disk), None);
        assert_eq!(cluster.run(10, slow_disk), (!is_move).then_some((3, Named)), "it is out of an ISR already");
    }
}

/// Goal: no false mark, and no missed one. Method: seeded noise, with healthy patterns that resemble a fault, and then a fault.
#[test]
fn among_noise_only_the_slow_broker_is_ever_marked() {
    for seed in 0..100 {
        let (mut cluster, mut random) = (Cluster::of_three(), Seed::new(seed, 1));
        let mut below = |bound| random.below(bound) as u32;
        let proposals = cluster.leader.proposals;
        for _ in 0..8 {
            let (one, level) = (1 + below(3) as i32, 100 + below(3_000));
            match below(5) {
                // Below the floor, a hiccup, all slow, two slow, and one bad path.
                0 => cluster.run(12, |_, replica| if replica == one { 99 } else { 1 }),
                1 => cluster.run(4, |_, replica| if replica == one { level } else { 3 }),
                2 => cluster.run(12, |_, _| level + below(200)),
                3 => cluster.run(12, |_, replica| if replica == one { 3 } else { level + below(200) }),
                _ => cluster.run(12, |from, to| if from != to && from != one && to != one { level } else { 3 }),
            };
            cluster.run(2, healthy);
        }
        assert_eq!(cluster.leader.proposals, proposals, "seed {seed}");

        let one = 1 + below(3) as i32;
        let mark = cluster.run(8, |_, replica| below(50) + if replica == one { 200 } else { 0 });
        assert_eq!(mark, Some((one, Excluded)), "seed {seed}");
    }
}

#[test]
fn every_slow_broker_is_named_but_only_one_is_excluded() {
    let mut cluster = Cluster::new(&[[1, 2, 3], [1, 2, 4]]);
    cluster.run(2, healthy);
    cluster.run(60, |_, replica| if replica < 3 { 3 } else { 100 * replica as u32 });
    assert_eq!(cluster.marks(), [(3, Named), (4, Excluded)]);
    assert!(matches!(cluster.apply_mark(3, Excluded), Outcome::Refused(_)));

    cluster.run(60, slow_disk);
    assert_eq!(cluster.marks(), [(3, Excluded)], "broker 4 has recovered");
}

#[test]
fn a_second_slow_disk_of_the_same_partitions_is_named() {
    let mut cluster = Cluster::of_three();
    cluster.run(10, slow_disk);
    cluster.leader.hand_over();

    cluster.run(120, |_, replica| if replica == 1 { 3 } else { 400 });
    assert_eq!(cluster.marks(), [(2, Named), (3, Excluded)]);
}

#[test]
fn below_level_16_only_one_broker_has_a_mark() {
    let mut cluster = Cluster::new(&[[1, 2, 3], [1, 2, 4]]);
    let level = FeatureRecord { name: features::VERSION.into(), level: thalweg_proto::LEVEL_OF_SLOW_BROKERS };
    cluster.leader.plant([record::Kind::Feature(level)]);
    cluster.run(2, healthy);

    cluster.run(60, |_, replica| if replica < 3 { 3 } else { 100 * replica as u32 });
    assert_eq!(cluster.marks(), [(4, Excluded)]);
    assert!(matches!(cluster.apply_mark(3, Named), Outcome::Refused(_)));
}

#[test]
fn a_broker_that_lags_is_recalled_and_not_excluded_again_for_a_while() {
    let mut cluster = Cluster::of_three();
    assert_eq!(cluster.run(10, slow_disk), Some((3, Excluded)));

    let beat = BrokerHeartbeatRequest { lagging_brokers: vec![2, 3, 99], ..cluster.beats[0].clone() };
    cluster.leader.call(Call::BrokerHeartbeat(beat));
    assert_eq!(cluster.run(1, slow_disk), Some((3, Recalled)));
    assert_eq!(cluster.run(75, slow_disk), Some((3, Recalled)));
    assert_eq!(cluster.run(10, slow_disk), Some((3, Excluded)));
}

#[test]
fn a_broker_that_could_not_rejoin_during_a_stop_is_only_named() {
    for (time_ms, stage) in [(4_000, Excluded), (6_000, Named)] {
        let mut cluster = Cluster::of_three();
        assert_eq!(cluster.run(60, |_, replica| if replica == 3 { time_ms } else { 3 }), Some((3, stage)));
    }
}

fn healthy(_leader: i32, _replica: i32) -> u32 {
    3
}

fn slow_disk(_leader: i32, replica: i32) -> u32 {
    if replica == 3 { 400 } else { 3 }
}

fn slow_link(leader: i32, replica: i32) -> u32 {
    if (leader == 3) != (replica == 3) { 400 } else { 3 }
}

/// Four brokers, which report copy times for the partitions that they lead.
struct Cluster {
    leader: Leader,
    beats: Vec<BrokerHeartbeatRequest>,
    /// The best times of a replica and of its peers, by leader and replica.
    best_ms: BTreeMap<(i32, i32), (u32, u32)>,
}

impl Cluster {
    fn new(layout: &[[i32; 3]]) -> Cluster {
        let mut leader = Leader::new();
        let beats =
            (1..=4).map(|id| BrokerHeartbeatRequest { coordinator_id: Some(100 + id as u64), ..leader.live(id) });
        let beats = beats.collect();
        leader.create(layout.len() as i32, 3);

        let TopicId(topic) = leader.machine.state().partitions().next().unwrap().0;
        let placed =
            (0..).zip(layout).map(|(index, ids)| Partition::new(ids.map(NodeId).to_vec()).to_record(&topic, index));
        leader.plant(placed.map(record::Kind::Partition));
        Cluster { leader, beats, best_ms: BTreeMap::new() }
    }

    fn of_three() -> Cluster {
        let mut cluster = Cluster::new(&THREE);
        cluster.run(2, healthy);
        cluster
    }

    /// `time_ms` takes a leader and a replica. Returns the first mark at the end.
    fn run(&mut self, seconds: usize, mut time_ms: impl FnMut(i32, i32) -> u32) -> Option<(i32, SlowStage)> {
        for mut beat in self.beats.clone().into_iter().cycle().take(2 * seconds) {
            beat.copy_times = self.copy_times(beat.broker_id, &mut time_ms);
            self.leader.now = self.leader.now.plus_ms(500);
            self.leader.call(Call::BrokerHeartbeat(beat));
        }
        self.mark()
    }

    fn copy_times(&mut self, leader: i32, time_ms: &mut impl FnMut(i32, i32) -> u32) -> Vec<CopyTime> {
        let (mut report, marks) = (BTreeMap::new(), self.marks());
        let is_marked = |id: i32| marks.iter().any(|(marked, _)| *marked == id);
        for (_, _, led) in
            self.leader.machine.state().partitions().filter(|(_, _, one)| one.leader == Some(NodeId(leader)))
        {
            let sample = Vec::from_iter(led.replicas.iter().map(|id| (id.0, time_ms(leader, id.0))));
            for &(broker_id, median_ms) in &sample {
                let peers = sample.iter().filter(|(id, _)| *id != broker_id);
                let skips_marked = broker_id == leader || is_marked(broker_id);
                let compared = peers.clone().filter(|(id, _)| !skips_marked || !is_marked(*id));
                let peers_median_ms = compared.map(|(_, ms)| *ms).max().or(peers.map(|(_, ms)| *ms).max()).unwrap();
                let best = self.best_ms.entry((leader, broker_id)).or_insert((u32::MAX, u32::MAX));
                *best = (best.0.min(median_ms), best.1.min(peers_median_ms));
                let (best_ms, peers_best_ms) = *best;
                report.insert(
                    broker_id,
                    CopyTime { broker_id, sample_count: 4, median_ms, best_ms, peers_median_ms, peers_best_ms },
                );
            }
        }
        report.into_values().collect()
    }

    fn mark(&self) -> Option<(i32, SlowStage)> {
        self.marks().first().copied()
    }

    fn marks(&self) -> Vec<(i32, SlowStage)> {
        slow::marks(self.leader.machine.state()).map(|(id, mark)| (id.0, mark.stage())).collect()
    }

    fn apply_mark(&mut self, broker_id: i32, stage: SlowStage) -> Outcome {
        let broker_epoch = self.beats[broker_id as usize - 1].broker_epoch;
        let mark = Some(SlowMark { stage: stage.into(), ..SlowMark::default() });
        self.leader.apply(&command(command::Kind::MarkSlow(MarkSlow { broker_id, broker_epoch, mark })))
    }

    fn leaders(&self) -> Vec<i32> {
        self.leader.partitions().into_iter().map(|(leader, ..)| leader).collect()
    }
}

const THREE: [[i32; 3]; 3] = [[1, 2, 3], [2, 3, 1], [3, 1, 2]];
