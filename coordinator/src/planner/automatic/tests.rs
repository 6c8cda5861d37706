use thalweg_model::TopicId;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{
    AutomaticPlan, AutomaticPlans, BrokerRecord, PartitionRates, PlanStep, Record, ReplicaSize, TopicRecord,
};

use super::*;
use crate::registry::election::Partition;
use crate::registry::state::{id_bytes, record_of_partition};

const TOPIC: TopicId = TopicId([1; 16]);
const SETTINGS: Settings =
    Settings { delay_ms: 600_000, threshold_percent: 20, disk_percent: 85, balances_traffic: false };

/// Twelve partitions of two replicas on the first three brokers. Each replica has 100 bytes.
struct Cluster {
    state: State,
    automatic: Automatic,
    now: MonoTime,
    capacity: BTreeMap<i32, u64>,
    settings: Settings,
    /// By partition: the MiB per second that clients write, and that they read.
    rates: BTreeMap<i32, [u64; 2]>,
    /// It reports no traffic.
    old_broker: Option<i32>,
    copy_count: usize,
}

impl Cluster {
    fn new(brokers: i32) -> Cluster {
        let mut cluster = Cluster {
            state: State::default(),
            automatic: Automatic::default(),
            now: MonoTime(0),
            capacity: BTreeMap::new(),
            settings: SETTINGS,
            rates: BTreeMap::new(),
            old_broker: None,
            copy_count: 0,
        };
        (1..=brokers).for_each(|id| cluster.broker(id, |_| {}));
        cluster.put(Kind::Topic(TopicRecord { name: "t".into(), topic_id: id_bytes(TOPIC), ..Default::default() }));
        (0..12).for_each(|index| cluster.place(index, &[index % 3 + 1, (index + 1) % 3 + 1]));
        cluster
    }

    fn put(&mut self, kind: Kind) {
        self.state.replay_record(&Record { kind: Some(kind) }).unwrap();
    }

    fn broker(&mut self, id: i32, change: impl FnOnce(&mut BrokerRecord)) {
        let mut broker = BrokerRecord { id, epoch: 1, ..Default::default() };
        change(&mut broker);
        self.put(Kind::Broker(broker));
    }

    fn place(&mut self, index: i32, replicas: &[i32]) {
        let mut partition = Partition::new(replicas.iter().copied().map(NodeId).collect());
        partition.leader = partition.replicas.first().copied();
        self.state.replay_record(&record_of_partition(TOPIC, index, &partition)).unwrap();
    }

    fn disks(&self) -> BTreeMap<NodeId, DiskReport> {
        let report = |id: NodeId| {
            let size = |(_, partition, _)| ReplicaSize {
                topic_id: id_bytes(TOPIC),
                partition,
                bytes: 100,
                is_on_volume: true,
            };
            let replicas: Vec<_> = self.state.partitions_on(id).map(size).collect();
            let led = self.state.partitions_on(id).filter(|(.., partition)| partition.leader == Some(id));
            let rates = |(_, partition, _)| {
                let [bytes_in, bytes_out] = self.rates.get(&partition)?.map(|rate| rate << 20);
                Some(PartitionRates { topic_id: id_bytes(TOPIC), partition, bytes_in, bytes_out })
            };
            let has_traffic = self.old_broker != Some(id.0);
            let total_bytes = self.capacity.get(&id.0).copied().unwrap_or(10_000);
            (
                id,
                DiskReport {
                    broker_id: id.0,
                    total_bytes,
                    free_bytes: total_bytes - 100 * replicas.len() as u64,
                    replicas,
                    traffic: led.filter_map(rates).filter(|_| has_traffic).collect(),
                    has_traffic,
                    is_measuring: false,
                },
            )
        };
        self.state.brokers().map(|(id, _)| report(id)).collect()
    }

    /// Looks every ten seconds, and carries plans out at once. Returns their minutes and causes.
    fn run(&mut self, minutes: u64) -> Vec<(u64, String)> {
        let mut causes = Vec::new();
        for _ in 0..minutes * 6 {
            if let Some(Action::Start(plan)) = self.look() {
                plan.steps.iter().for_each(|step| self.place(step.partition, &step.to));
                self.copy_count += plan.steps.iter().filter(|step| step.bytes > 0).count();
                causes.push((self.now.0 / MonoTime(0).plus_ms(60_000).0, plan.cause));
            }
            self.now = self.now.plus_ms(10_000);
        }
        causes
    }

    fn look(&mut self) -> Option<Action> {
        let disks = self.disks();
        self.automatic.look(self.now, &self.state, self.settings, &disks)
    }

    fn counts(&self) -> Vec<usize> {
        self.state.brokers().map(|(id, _)| self.state.replica_count(id)).collect()
    }
}

#[test]
fn a_new_broker_gets_its_share_once() {
    let mut cluster = Cluster::new(3);
    assert_eq!(cluster.run(30), []);
    cluster.broker(4, |_| {});
    assert_eq!(cluster.run(60), [(31, "broker 4 has 0 replicas, and the mean is 6".to_owned())]);
    assert_eq!(cluster.counts(), [6, 6, 6, 6]);
}

#[test]
fn a_partition_stays_until_its_leader_has_reported_its_size() {
    let mut cluster = Cluster::new(3);
    cluster.broker(3, |broker| broker.fenced = true);
    assert_eq!(cluster.look(), None);
    let mut disks = cluster.disks();
    disks.retain(|id, _| id.0 == 1);
    assert_eq!(cluster.automatic.look(cluster.now.plus_ms(600_000), &cluster.state, SETTINGS, &disks), None);
    cluster.now = cluster.now.plus_ms(660_000);
    assert!(matches!(cluster.look(), Some(Action::Start(_))));
}

#[test]
fn an_imbalance_below_the_threshold_stays() {
    let mut cluster = Cluster::new(3);
    cluster.place(0, &[1, 3]);
    assert_eq!((cluster.run(60), cluster.counts()), (vec![], vec![8, 7, 9]));
}

#[test]
fn only_a_broker_that_stays_down_loses_its_replicas() {
    let mut cluster = Cluster::new(3);
    for _ in 0..3 {
        cluster.broker(3, |broker| broker.fenced = true);
        assert_eq!(cluster.run(9), []);
        cluster.broker(3, |_| {});
        assert_eq!(cluster.run(1), []);
    }
    cluster.broker(3, |broker| broker.fenced = true);
    assert_eq!(cluster.run(60), [(40, "broker 3 has been down for more than 600 s".to_owned())]);
    assert_eq!(cluster.counts(), [12, 12, 0]);
}

#[test]
fn nothing_moves_during_maintenance_or_with_half_of_the_brokers_down() {
    let mut cluster = Cluster::new(3);
    cluster.broker(3, |broker| (broker.fenced, broker.cordoned) = (true, true));
    assert_eq!(cluster.run(60), []);

    let mut cluster = Cluster::new(4);
    cluster.place(0, &[4, 2]);
    cluster.broker(3, |broker| broker.fenced = true);
    cluster.broker(4, |broker| broker.fenced = true);
    assert_eq!(cluster.run(60), []);
}

#[test]
fn a_restarting_broker_delays_balancing() {
    let mut cluster = Cluster::new(4);
    for epoch in 0..20 {
        cluster.broker(2, |broker| broker.epoch = epoch);
        assert_eq!(cluster.run(1), []);
    }
    assert_eq!(cluster.run(2).len(), 1);
}

#[test]
fn a_full_disk_is_relieved_and_the_replicas_do_not_return() {
    let mut cluster = Cluster::new(3);
    cluster.capacity.insert(1, 900);
    assert_eq!(cluster.run(600), [(1, "a disk of broker 1 is 89 % full".to_owned())]);
    assert_eq!(cluster.counts()[0], 6);
}

#[test]
fn no_move_fills_another_disk() {
    let mut cluster = Cluster::new(3);
    cluster.capacity = BTreeMap::from([(1, 900), (2, 1_100), (3, 1_100)]);
    assert_eq!(cluster.run(60), []);
    cluster.broker(1, |broker| broker.fenced = true);
    assert_eq!((cluster.run(60).len(), cluster.counts()), (1, vec![6, 9, 9]));
}

#[test]
fn only_an_automatic_plan_is_cancelled_when_its_target_stays_down() {
    let mut cluster = Cluster::new(4);
    let step = PlanStep {
        topic: "t".into(),
        topic_id: id_bytes(TOPIC),
        from: vec![1, 2],
        to: vec![1, 4],
        ..Default::default()
    };
    cluster.put(Kind::Plan(PlanRecord { id: 7, started_at_ms: 0, steps: vec![step] }));
    cluster.broker(4, |broker| broker.fenced = true);
    assert_eq!((cluster.run(20), cluster.look()), (vec![], None));
    let plans = vec![AutomaticPlan { id: 7, ..Default::default() }];
    cluster.put(Kind::AutomaticPlans(AutomaticPlans { plans }));
    assert_eq!(cluster.look(), Some(Action::Cancel { plan: 7, broker: NodeId(4) }));
}

#[test]
fn a_repair_passes_over_the_broker_with_the_fewest_replicas_if_it_has_no_room() {
    let mut cluster = Cluster::new(4);
    cluster.capacity.insert(4, 100);
    cluster.broker(3, |broker| broker.fenced = true);
    cluster.run(60);
    assert_eq!(cluster.counts(), [12, 12, 0, 0]);
}

#[test]
fn a_cordoned_broker_keeps_its_replicas_and_does_not_hide_another_full_disk() {
    let mut cluster = Cluster::new(3);
    cluster.capacity = BTreeMap::from([(1, 900), (2, 800)]);
    cluster.broker(2, |broker| broker.cordoned = true);
    assert_eq!((cluster.run(60).len(), cluster.counts()), (1, vec![6, 8, 10]));
}

/// Brokers 1 and 2 share a rack, and broker 3 has its own.
fn in_two_racks() -> Cluster {
    let mut cluster = Cluster::new(3);
    (1..).zip(["a", "a", "b"]).for_each(|(id, rack)| cluster.broker(id, |broker| broker.rack = Some(rack.into())));
    cluster
}

#[test]
fn replicas_that_share_a_rack_are_spread_once() {
    let mut cluster = in_two_racks();
    assert_eq!(cluster.run(5), [(1, "replicas share a rack".to_owned())]);
    assert!(cluster.run(60).iter().all(|(_, cause)| !cause.contains("rack")));
    assert_eq!(cluster.counts()[2], 12);
}

#[test]
fn a_full_disk_is_not_relieved_at_the_cost_of_a_rack() {
    let mut cluster = in_two_racks();
    (0..12).for_each(|index| cluster.place(index, &[index % 2 + 1, 3]));
    cluster.capacity.insert(3, 1_300);
    assert_eq!(cluster.run(60), []);
}

#[test]
fn the_first_broker_that_names_a_rack_attracts_no_replicas() {
    let mut cluster = Cluster::new(3);
    cluster.broker(3, |broker| broker.rack = Some("a".into()));
    assert_eq!(cluster.run(60), []);
}

/// Broker 1 leads all four partitions that are read much.
fn with_hot_leaders() -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.rates = (0..12).map(|index| (index, [1, if index % 3 == 0 { 30 } else { 1 }])).collect();
    cluster
}

#[test]
fn traffic_moves_leaders_only_on_request_and_only_if_every_broker_reports_it() {
    let mut cluster = with_hot_leaders();
    assert_eq!(cluster.run(60), [], "as after an upgrade");
    (cluster.settings.balances_traffic, cluster.old_broker) = (true, Some(2));
    assert_eq!(cluster.run(60), []);
    cluster.old_broker = None;
    assert_eq!(cluster.run(1), [(120, "broker 1 sends 165 % more than the mean".to_owned())]);
    assert_eq!(cluster.copy_count, 0);
}

#[test]
fn replicas_move_for_traffic_only_after_the_whole_delay() {
    let mut cluster = Cluster::new(3);
    (0..12).for_each(|index| cluster.place(index, &[index % 3 + 1]));
    cluster.settings.balances_traffic = true;
    cluster.rates = [0, 3, 6].map(|index| (index, [10, 0])).into();
    assert_eq!(cluster.run(9), []);
    assert_eq!((cluster.run(5).len(), cluster.copy_count), (1, 3));
    assert_eq!((cluster.run(60).len(), cluster.counts()), (1, vec![4, 4, 4]), "idle replicas then even out the counts");
}

/// Method: some partitions are hot by day and others by night, and no placement suits both.
#[test]
fn a_daily_load_moves_nothing_after_its_first_day() {
    let mut cluster = Cluster::new(3);
    cluster.settings.balances_traffic = true;
    let mut run_day = || {
        let halves = [&[0, 3, 6, 1][..], &[0, 2, 5, 8, 11]].map(|hot| {
            cluster.rates = (0..12).map(|index| (index, [1, if hot.contains(&index) { 30 } else { 1 }])).collect();
            let count = cluster.run(60).len();
            cluster.now = cluster.now.plus_ms(11 * 3_600_000);
            count
        });
        halves[0] + halves[1]
    };
    assert!(run_day() > 0);
    assert_eq!([run_day(), run_day(), run_day()], [0; 3]);
}

/// Goal: an upgrade starts no plan where an earlier release had none to make, although the traffic is uneven.
#[test]
fn a_broker_that_its_rack_keeps_light_starts_no_plan() {
    let mut cluster = in_two_racks();
    (0..12).for_each(|index| cluster.place(index, &[index % 2 + 1, 3]));
    cluster.rates = [0, 2, 4, 6].map(|index| (index, [10, 30])).into();
    assert_eq!(cluster.run(60), []);
}
