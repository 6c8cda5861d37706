//! Simulates one tiered partition on four brokers, with a bucket that loses, delays and repeats requests (invariants 32 to 37).
//!
//! The uploader, the replica machines, the objects, garbage collection, discovery and the registry's rules are the production code.
//! The ISR and elections are modelled, and a fetch takes no time, because [`crate::world`] covers them.

mod broker;
mod checker;
mod cluster;
mod faults;
mod leader;
mod log;
mod losses;
mod replica_jobs;
mod secure;
mod store;
mod tasks;

use std::cell::RefCell;
use std::fmt::{self, Write};
use std::rc::Rc;

use thalweg_broker::machine::tier::replica::FollowerRestart;
use thalweg_model::topic_config::TierConfig;
use thalweg_model::{LeaderEpoch, MonoTime, Offset, Timestamp, TopicConfig};

use self::checker::{CONVERGES, History, Names};
use self::cluster::{BROKER_COUNT, Cluster, ENABLE, Registry};
use self::faults::{FAULTS, Fault};
use self::log::{RECORD_BYTES, Record};
use self::store::{Snapshot, Store};
use self::tasks::{Node, Request, Tasks};
use crate::checker::Violation;
use crate::rng::Rng;

/// What one seed has exercised.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Commits with objects.
    pub uploads: u64,
    /// Of objects.
    pub deletions: u64,
    /// Commits of a leader whose own log began above the uploaded records.
    pub skipped_uploads: u64,
    /// Losses and rollbacks of the bucket.
    pub losses: u64,
    /// Objects with records that were uploaded again.
    pub copies: u64,
}

/// What a seed selects.
struct Plan {
    topic: Rc<TopicConfig>,
    object_records: i64,
    faults: Vec<Fault>,
    faults_per_mille: u32,
    /// For each of loss, duplication and long delay.
    message_faults_per_mille: u32,
    evictions_per_mille: [u32; BROKER_COUNT],
}

struct World {
    rng: Rng,
    plan: Plan,
    now_ms: u64,
    tick_ms: u64,
    /// Each restore adds one.
    clusters: Vec<Cluster>,
    backups: Vec<Registry>,
    store: Store,
    /// Earlier states of the store.
    snapshots: Vec<Snapshot>,
    /// With the time of their arrival.
    requests: Vec<(u64, Request)>,
    outage_until_ms: u64,
    is_backdating: bool,
    /// The highest log start of any head. A recovery or a restore may bring it back.
    highest_trim: Offset,
    /// The highest leader epoch in the name of any object.
    highest_uploader: LeaderEpoch,
    counts: Counts,
    violation: Option<Violation>,
    trace: Option<Vec<String>>,
}

/// Runs one seed and appends its events to `trace`.
///
/// # Errors
/// The first invariant that was violated.
pub fn run(seed: u64, trace: Option<&mut Vec<String>>) -> Result<Counts, Violation> {
    let (shared, mut tasks) = (Rc::new(RefCell::new(World::new(seed, trace.is_some()))), Tasks::default());
    loop {
        let running = shared.borrow_mut().begin_tick();
        for (cluster, id) in running.flat_map(|cluster| (0..BROKER_COUNT).map(move |id| (cluster, id))) {
            let node = Node { shared: Rc::clone(&shared), cluster, id };
            node.world().run_broker(cluster, id);
            replica_jobs::start(&node, &mut tasks);
            leader::start_jobs(&node, &mut tasks);
        }
        tasks.poll();
        if shared.borrow_mut().end_tick() {
            break;
        }
    }
    let mut world = shared.borrow_mut();
    trace.into_iter().for_each(|trace| trace.extend(world.trace.take().unwrap_or_default()));
    world.violation.take().map_or(Ok(world.counts), Err)
}

impl World {
    fn new(seed: u64, is_traced: bool) -> World {
        let mut rng = Rng::new(seed).fork();
        let retention_ms = [-1, -1, 4_000, 12_000][rng.index(4)];
        let retention_bytes = [-1, -1, -1, 40 * RECORD_BYTES][rng.index(4)];
        let plan = Plan {
            topic: Rc::new(TopicConfig { retention_ms, retention_bytes, ..TopicConfig::default() }),
            object_records: [3, 6, 12][rng.index(3)],
            faults: FAULTS.into_iter().filter(|_| rng.chance(500)).collect(),
            faults_per_mille: [60, 150, 300][rng.index(3)],
            message_faults_per_mille: [3, 15, 60][rng.index(3)],
            evictions_per_mille: std::array::from_fn(|_| [30, 150, 500][rng.index(3)]),
        };
        let tier = TierConfig {
            local_retention_bytes: [0, 0, 12 * RECORD_BYTES][rng.index(3)],
            upload_interval_ms: [200, 1_000, 3_000][rng.index(3)],
            ..TierConfig::default()
        };
        let mut registry = Registry::new(tier);
        registry.configure(&[(ENABLE, !plan.faults.contains(&Fault::Switch) || rng.chance(500))]);
        World {
            rng,
            plan,
            now_ms: 0,
            tick_ms: 0,
            clusters: vec![Cluster::new(registry, LeaderEpoch(0), History::default())],
            backups: Vec::new(),
            store: Store::default(),
            snapshots: Vec::new(),
            requests: Vec::new(),
            outage_until_ms: 0,
            is_backdating: false,
            highest_trim: Offset::ZERO,
            highest_uploader: LeaderEpoch::NONE,
            counts: Counts::default(),
            violation: None,
            trace: is_traced.then(Vec::new),
        }
    }

    /// Returns the clusters that run.
    fn begin_tick(&mut self) -> std::ops::Range<usize> {
        // Ticks grow after the faults, because a day may pass between two sweeps.
        self.tick_ms = TICK_MS + self.now_ms.saturating_sub(FAULTS_END_MS) / 32;
        self.now_ms += self.tick_ms;
        let (time, newest) = (self.time(), self.clusters.len() - 1);
        self.clusters[newest].history.expire(&self.plan.topic, time);
        self.deliver_requests();
        if self.now_ms == FAULTS_END_MS {
            self.heal();
        } else if !self.is_healed() {
            self.disturb();
        }
        let may_claim = !self.is_bucket_down() && self.rng.chance(400);
        let cluster = self.clusters.last_mut().expect("there is always a cluster");
        if may_claim
            && cluster.registry.bucket.owner == 0
            && let Some(owner) = self.store.claim(cluster.registry.bucket.recovery_index)
        {
            cluster.registry.claim(owner);
            cluster.publish();
        }
        (if self.is_healed() { newest } else { 0 })..self.clusters.len()
    }

    /// Takes images, and then leads or follows.
    fn run_broker(&mut self, index: usize, id: usize) {
        let cluster = &mut self.clusters[index];
        let broker = &mut cluster.brokers[id];
        let later = &cluster.images[broker.image.index + 1..];
        if self.now_ms >= broker.stale_until_ms && !later.is_empty() && self.rng.chance(800) {
            broker.learn(&later[if self.rng.chance(800) { later.len() - 1 } else { self.rng.index(later.len()) }]);
        }
        match broker.serving {
            Some(epoch) => self.lead(index, id, epoch),
            None => self.follow(index, id),
        }
        if self.rng.chance(100) {
            let time = self.time();
            self.clusters[index].brokers[id].apply_retention(&self.plan.topic, time);
        }
    }

    fn lead(&mut self, index: usize, id: usize, epoch: LeaderEpoch) {
        let time = self.time();
        if !self.is_healed() && self.rng.chance(600) {
            self.check_append();
            let unique_ms = (index * BROKER_COUNT + id) as i64 - if self.is_backdating { BACKDATING_MS } else { 0 };
            self.clusters[index].brokers[id].append(Record { epoch, time: Timestamp(time.0 + unique_ms) });
        }
        let cluster = &mut self.clusters[index];
        cluster.brokers[id].replica.advance_high_watermark();
        cluster.acknowledge(id);
        cluster.history.expire(&self.plan.topic, time);
        if cluster.partition.recovering && epoch == cluster.partition.leader_epoch {
            cluster.partition.recovering = false;
            cluster.publish();
        }
    }

    fn follow(&mut self, index: usize, id: usize) {
        let cluster = &mut self.clusters[index];
        let broker = &cluster.brokers[id];
        let Some((source, epoch)) = broker.replica.follower().map(|one| (one.leader().0 as usize, one.epoch())) else {
            return;
        };
        let awaits_footer =
            self.now_ms >= broker.footer_retry_ms && broker.follower_restart() == FollowerRestart::BeforeFetching;
        if self.now_ms < broker.away_until_ms || awaits_footer || self.rng.chance(200) {
            return;
        }
        let [follower, leader] = cluster.brokers.get_disjoint_mut([id, source]).expect("a leader does not fetch");
        if leader.serving.is_none() {
            return;
        }
        // After the faults, one tick may outlast a clearance.
        follower.clearance.take_if(|clearance| clearance.until_ms < self.now_ms - self.tick_ms);
        let before = follower.log.offsets();
        let (is_caught_up, evidence) = follower.fetch(leader, 1 + self.rng.index(8));
        cluster.acknowledge(source);
        let partition = &cluster.partition;
        if is_caught_up && epoch == partition.leader_epoch && !partition.recovering && !cluster.is_in_sync(id) {
            cluster.join_isr(id);
        }
        self.fetched(index, id, before, evidence);
    }

    /// Returns whether the run is over.
    fn end_tick(&mut self) -> bool {
        let (time, newest) = (self.time(), self.clusters.len() - 1);
        self.clusters[newest].history.expire(&self.plan.topic, time);
        if self.trace.is_some() {
            let state = self.describe();
            self.trace(format_args!("{state}"));
        }
        if self.is_healed() || self.now_ms.is_multiple_of(3 * TICK_MS) {
            self.check();
        }
        if self.is_healed() {
            let Some(unfinished) = self.unfinished() else { return true };
            if self.now_ms >= END_MS {
                self.fail(CONVERGES, format!("{unfinished}; the bucket has {:?}", Names(&self.store.list())));
            }
        }
        self.violation.is_some()
    }

    /// The newest cluster. Logs are shown as start, high watermark, end and last epoch.
    fn describe(&self) -> String {
        let Cluster { partition, registry, brokers, .. } = self.cluster();
        let isr: Vec<i32> = partition.isr.iter().map(|member| member.0).collect();
        let (leader, is_enabled) = (self.cluster().leader_id(), registry.tier.is_enabled);
        let mut text = format!("epoch {} leader {leader} ISR {isr:?} tiered {is_enabled}", partition.leader_epoch);
        if let Some(head) = &registry.head {
            let (start, end, newest) = (head.log_start_offset, head.end_offset, head.newest.and_then(|one| one.id));
            let mark = if head.is_unverified { "?" } else { "" };
            let _ = write!(text, " head{mark} {start}..{end}@{} {:?}", head.last_epoch, Names(newest.as_slice()));
        }
        for broker in brokers {
            let (log, high_watermark) = (&broker.log, broker.replica.high_watermark());
            let epoch = log.last_epoch().unwrap_or(LeaderEpoch::NONE);
            let _ = write!(text, " | {}..{high_watermark}..{}@{epoch}", log.start, log.end());
        }
        text
    }

    fn cluster(&self) -> &Cluster {
        self.clusters.last().expect("there is always a cluster")
    }

    fn trace(&mut self, event: fmt::Arguments<'_>) {
        if let Some(trace) = &mut self.trace {
            trace.push(format!("tiering {} ms: {event}", self.now_ms));
        }
    }

    fn is_healed(&self) -> bool {
        self.now_ms >= FAULTS_END_MS
    }

    fn is_bucket_down(&self) -> bool {
        self.now_ms < self.outage_until_ms
    }

    fn now(&self) -> MonoTime {
        MonoTime::ZERO.plus_ms(self.now_ms)
    }

    /// The true wall time.
    fn time(&self) -> Timestamp {
        Timestamp(1_800_000_000_000 + self.now_ms as i64)
    }
}

impl Cluster {
    /// A leader from before an accepted loss has no lease, so it acknowledges nothing.
    fn acknowledge(&mut self, id: usize) {
        let leader = &self.brokers[id];
        if leader.serving >= Some(self.loss_epoch) {
            self.history.commit(&leader.log, leader.replica.high_watermark());
        }
    }
}

const TICK_MS: u64 = 100;
const FAULTS_END_MS: u64 = 25_000;
const END_MS: u64 = 30 * 24 * 3_600_000;
const BACKDATING_MS: i64 = 3_600_000;
