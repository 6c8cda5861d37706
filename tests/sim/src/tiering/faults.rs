//! Faults and operator actions.

use std::rc::Rc;

use thalweg_bucket::discovery::roll_forward;
use thalweg_bucket::object::holds_records;
use thalweg_model::{LeaderEpoch, Offset};
use thalweg_proto::v1::head_change::Kind;
use thalweg_proto::v1::{BucketHead, BucketRecord, HeadTrim};

use super::broker::Broker;
use super::cluster::{BROKER_COUNT, Cluster, DELETE, ENABLE, PAUSE, node};
use super::log::Log;
use super::{TICK_MS, World};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    LateImages,
    Absence,
    Crash,
    Wipe,
    Move,
    Election,
    /// The old leader hears of it late.
    Deposition,
    UncleanElection,
    Trim,
    ClockJump,
    /// Producers begin or cease to give their records old timestamps.
    Backdating,
    Outage,
    Pause,
    Switch,
    Recovery,
    Restore,
    ObjectLoss,
    Rollback,
}

pub(super) const FAULTS: [Fault; 18] = {
    use Fault::*;
    [
        LateImages,
        Absence,
        Crash,
        Wipe,
        Move,
        Election,
        Deposition,
        UncleanElection,
        Trim,
        ClockJump,
        Backdating,
        Outage,
        Pause,
        Switch,
        Recovery,
        Restore,
        ObjectLoss,
        Rollback,
    ]
};

impl World {
    pub(super) fn disturb(&mut self) {
        let registry = &self.clusters[self.clusters.len() - 1].registry;
        if (registry.tier.is_enabled || registry.head.is_some()) && self.rng.chance(40) {
            self.backups.push(registry.clone());
        }
        if self.plan.faults.contains(&Fault::Rollback) && self.rng.chance(40) {
            self.snapshots.push(self.store.snapshot());
        }
        let is_due = self.rng.chance(self.plan.faults_per_mille);
        let Some(&fault) = self.rng.pick(&self.plan.faults).filter(|_| is_due) else { return };
        let (id, until_ms) = (self.rng.index(BROKER_COUNT), self.now_ms + self.rng.below(50 * TICK_MS));
        self.trace(format_args!("{fault:?}, broker {id}"));
        self.check_copies("a broker");
        let cluster = self.clusters.last_mut().expect("there is always a cluster");
        let (leader, is_replica) = (cluster.leader_id(), cluster.partition.replicas.contains(&node(id)));
        match fault {
            Fault::LateImages => cluster.brokers[id].stale_until_ms = until_ms,
            Fault::Absence if id != leader => {
                cluster.brokers[id].away_until_ms = until_ms + self.rng.below(50 * TICK_MS);
                cluster.leave_isr(id);
            }
            Fault::Crash => {
                if id == leader {
                    cluster.elect(self.rng.pick(&cluster.partition.isr).map_or(id, |member| member.0 as usize));
                }
                cluster.restart(id, self.rng.below(12));
            }
            Fault::Wipe if id != leader => {
                cluster.leave_isr(id);
                cluster.brokers[id] = Broker::new(id, cluster.image());
                self.write_off();
            }
            Fault::Move if !is_replica => {
                cluster.partition.replicas.push(node(id));
                cluster.partition.adding.push(node(id));
                cluster.publish();
            }
            Fault::Election | Fault::Deposition if cluster.is_in_sync(id) => {
                if fault == Fault::Deposition && id != leader {
                    cluster.brokers[leader].stale_until_ms = until_ms;
                }
                cluster.elect(id);
            }
            Fault::UncleanElection if is_replica => {
                let stopped = cluster.partition.isr.iter().map(|member| member.0 as usize).collect();
                self.elect_uncleanly(id, stopped);
            }
            Fault::Trim => self.trim(),
            Fault::ClockJump => cluster.brokers[id].clock_error_ms = [-MONTH_MS, 0, 0, MONTH_MS][self.rng.index(4)],
            Fault::Backdating => self.is_backdating = !self.is_backdating,
            Fault::Outage => self.outage_until_ms = until_ms,
            Fault::Pause => cluster.configure(&[(PAUSE, !cluster.registry.tier.is_copy_disabled)]),
            Fault::Switch => {
                let is_enabled = cluster.registry.tier.is_enabled;
                cluster.configure(&[(ENABLE, !is_enabled), (DELETE, is_enabled || self.rng.chance(500))]);
            }
            Fault::Recovery => {
                let elected = if is_replica && self.rng.chance(300) { id } else { leader };
                self.recover(elected);
            }
            Fault::Restore if self.clusters.len() < 3 => self.restore(),
            Fault::ObjectLoss => self.lose_objects(),
            Fault::Rollback => self.roll_back(),
            _ => {}
        }
    }

    /// Resumes uploads. A topic that is switched off stays so, unless its leader may be waiting for an operator (S10).
    pub(super) fn heal(&mut self) {
        let cluster = self.clusters.last_mut().expect("there is always a cluster");
        let is_unverified = cluster.registry.head.as_ref().is_some_and(|head| head.is_unverified);
        cluster.configure(&[(PAUSE, false), (ENABLE, cluster.registry.tier.is_enabled || is_unverified)]);
        cluster.brokers.iter_mut().for_each(|broker| broker.clock_error_ms = 0);
    }

    /// DeleteRecords, on a leader whose image is current.
    fn trim(&mut self) {
        let index = self.clusters.len() - 1;
        let cluster = &mut self.clusters[index];
        let Some(leader) = cluster.serving_leader().filter(|leader| Rc::ptr_eq(&leader.image, cluster.image())) else {
            return;
        };
        let (start, high_watermark) = (leader.log_start_offset(), leader.replica.high_watermark());
        let until = start.plus(self.rng.below((high_watermark.0 - start.0).max(0) as u64 * 5 / 4) as i64);
        let until = until.min(high_watermark);
        let is_tiered = leader.image.tier.is_enabled || leader.image.head.as_ref().is_some_and(holds_records);
        let (id, epoch) = (cluster.leader_id(), cluster.partition.leader_epoch);
        cluster.history.give_up(until);
        if !is_tiered {
            cluster.brokers[id].raise_start(until);
        } else if until > start {
            cluster.change_head(id, epoch, Kind::Trim(HeadTrim { log_start_offset: until.0, trimmed_bytes: 0 }));
            self.head_changed(index);
        }
    }

    /// The brokers in `stopped` restart, and some of them stay away.
    fn elect_uncleanly(&mut self, id: usize, stopped: Vec<usize>) {
        let cluster = self.clusters.last_mut().expect("there is always a cluster");
        let partition = &mut cluster.partition;
        (partition.isr, partition.recovering) = (vec![node(id)], true);
        partition.adding.retain(|adding| *adding != node(id));
        cluster.loss_epoch = LeaderEpoch(partition.leader_epoch.0 + 1);
        cluster.history.accept_loss(&cluster.brokers[id].log, self.highest_uploader);
        cluster.elect(id);
        for stopped in stopped.into_iter().chain([id]) {
            cluster.restart(stopped, self.rng.below(3));
            cluster.brokers[stopped].away_until_ms = self.now_ms + self.rng.below(40 * TICK_MS);
        }
    }

    /// Replaces the registry by any earlier copy. The brokers keep their disks.
    fn recover(&mut self, elected: usize) {
        let Some(mut registry) = self.rng.pick(&self.backups).cloned() else { return };
        let missing = BucketHead { last_epoch: -1, max_timestamp: -1, ..BucketHead::default() };
        let head = BucketHead { is_unverified: true, ..registry.head.clone().unwrap_or(missing) };
        registry.replace(Some(head), BucketRecord { owner: 0, recovery_index: self.now_ms, is_read_only: false });
        let cluster = self.clusters.last_mut().expect("there is always a cluster");
        cluster.registry = registry;
        cluster.history.forget_head(&self.store);
        self.elect_uncleanly(elected, (0..BROKER_COUNT).collect());
    }

    /// Starts a cluster with empty disks from the bucket. The old one goes on until the faults end.
    fn restore(&mut self) {
        let Some(mut registry) = self.backups.last().cloned() else { return };
        let (recovery_index, old) = (self.now_ms, &self.clusters[self.clusters.len() - 1]);
        let owner = self.store.claim(recovery_index).expect("recovery indexes rise");
        let found = self.store.discover(|_| false);
        let stale = registry.head.clone().or(found.as_ref().map(|_| BucketHead::default()));
        let head = stale.map(|stale| roll_forward(&stale, found.as_ref()));
        registry.replace(head, BucketRecord { owner, recovery_index, is_read_only: false });
        // A restore takes the settings from the newest footer.
        registry.configure(&[(ENABLE, true)]);
        let mut history = old.history.clone();
        history.forget_head(&self.store);
        history.accept_loss(&Log::default(), self.highest_uploader);
        self.clusters.push(Cluster::new(registry, LeaderEpoch(old.partition.leader_epoch.0 + 100), history));
        self.write_off();
        if self.cluster().registry.head.is_none() {
            self.set_back(self.clusters.len() - 1, &BucketHead::default());
        }
        self.head_changed(self.clusters.len() - 1);
    }
}

impl Cluster {
    fn configure(&mut self, values: &[(&str, bool)]) {
        self.registry.configure(values);
        self.publish();
    }

    /// The checkpointed high watermark is `lag` offsets behind.
    fn restart(&mut self, id: usize, lag: u64) {
        let broker = &mut self.brokers[id];
        let (log, high_watermark) = (std::mem::take(&mut broker.log), broker.replica.high_watermark());
        self.brokers[id] = Broker::open(id, self.image(), log, Offset(high_watermark.0 - lag as i64));
    }
}

const MONTH_MS: i64 = 30 * 24 * 3_600_000;
