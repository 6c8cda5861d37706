//! One compacted partition on four brokers, under absences, crashes, old disks, moves and elections (invariants 22 and 23).
//!
//! The cleaning rules, the tombstone guard and the search for the point of divergence are the production ones. The ISR and the high
//! watermark are kept by the model itself, because [`crate::world`] covers them.

mod faults;
mod log;

use std::fmt;
use std::time::Duration;

use thalweg_broker::machine::image::PartitionImage;
use thalweg_broker::machine::partition::tombstones::{CopyAction, LocalLog, TombstoneGuard, removal_offset};
use thalweg_broker::machine::replication::follower::{FetchAnswer, FollowerAction};
use thalweg_broker::machine::replication::leader::{FetchVerdict, FollowerId};
use thalweg_broker::machine::replication::loss_guard::AcceptedLoss;
use thalweg_broker::machine::replication::replica::{LogEnds, Replica, ReplicaSettings};
use thalweg_model::{
    BrokerEpoch, Durability, LeaderEpoch, MinIsr, MonoTime, NodeId, Offset, PartitionEpoch, Timestamp,
};
use thalweg_storage::cleaner::rules::CleaningRules;

use self::log::{Batch, Content, KEY_COUNT, Log, PRODUCER_COUNT, Pass};
use crate::checker::Violation;
use crate::rng::Rng;

struct Model<'a> {
    rng: Rng,
    now: Timestamp,
    delete_retention_ms: i64,
    /// No disk loses anything, no election is unclean, and metadata is never stale.
    is_orderly: bool,
    /// For each broker, in how many of 1,000 turns its cleaner works.
    cleaner_speeds: [u32; BROKER_COUNT],
    fetch_batches_max: usize,
    brokers: [Broker; BROKER_COUNT],
    partition: PartitionImage,
    leader: usize,
    /// The leader's log end when it was elected.
    epoch_start_offset: Offset,
    accepted: AcceptedLoss,
    /// Every committed batch, never cleaned.
    committed: Log,
    story: Option<&'a mut Vec<String>>,
}

#[derive(Default)]
struct Broker {
    log: Log,
    guard: TombstoneGuard,
    pass: Option<Pass>,
    high_watermark: Offset,
    /// The leader epoch in which its log was found not to diverge.
    matched_epoch: Option<LeaderEpoch>,
    /// Metadata that its cleaner uses instead of the current one.
    stale: Option<PartitionImage>,
    is_away: bool,
    was_in_sync: bool,
    backup: Option<(Log, TombstoneGuard)>,
}

/// Runs one seed, and adds its events to `story`.
///
/// # Errors
/// The first rule that broke.
pub fn run(seed: u64, story: Option<&mut Vec<String>>) -> Result<(), Violation> {
    let mut rng = Rng::new(seed).fork();
    let replicas: Vec<NodeId> = (0..3).map(node).collect();
    let mut model = Model {
        now: Timestamp(0),
        delete_retention_ms: rng.below(3) as i64 * 10,
        is_orderly: rng.chance(200),
        cleaner_speeds: std::array::from_fn(|_| [0, 50, 1000, 1000][rng.index(4)]),
        fetch_batches_max: [3, 8, 20][rng.index(3)],
        rng,
        brokers: Default::default(),
        partition: PartitionImage {
            isr: replicas.clone(),
            replicas,
            elr: Vec::new(),
            lost: Vec::new(),
            leader: Some(node(0)),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            adding: Vec::new(),
            removing: Vec::new(),
            recovering: false,
            has_successor: false,
        },
        leader: 0,
        epoch_start_offset: Offset::ZERO,
        accepted: AcceptedLoss::Never,
        committed: Log::default(),
        story,
    };
    (0..STEP_COUNT).try_for_each(|_| model.step())?;
    model.heal()
}

impl Model<'_> {
    fn step(&mut self) -> Result<(), Violation> {
        self.now.0 += 1;
        let id = self.rng.index(BROKER_COUNT);
        let is_running = self.is_replica(id) && !self.brokers[id].is_away;
        match self.rng.below(100) {
            0..12 => self.produce(),
            12..55 if is_running && id != self.leader => self.fetch(id)?,
            55..91 if is_running && self.rng.chance(self.cleaner_speeds[id]) => self.clean(id)?,
            91..95 => self.brokers[id].is_away = false,
            95.. => self.fault(id),
            _ => {}
        }
        self.commit();
        Ok(())
    }

    fn produce(&mut self) {
        let (rng, log) = (&mut self.rng, &mut self.brokers[self.leader].log);
        let producer = rng.index(PRODUCER_COUNT);
        let content = if rng.chance(300) {
            Content::Marker { producer, commits: rng.chance(500) }
        } else {
            let producer = rng.chance(300).then_some(producer);
            // Keys go out of use, so that a later write does not hide a value that has returned.
            let key = self.now.0 as usize * (KEY_COUNT - 3) / STEP_COUNT + rng.index(3);
            Content::Record { key, is_tombstone: rng.chance(400), producer }
        };
        let offset = log.end();
        log.batches.push(Batch { offset, epoch: self.partition.leader_epoch, content, delete_horizon: None });
        self.trace(self.leader, format_args!("appends {content:?} at {offset}"));
    }

    fn commit(&mut self) {
        let (from, epoch) = (self.committed.end(), self.partition.leader_epoch);
        let members = self.partition.isr.iter().map(|member| &self.brokers[member.0 as usize]);
        let ends = members.map(|member| if member.matched_epoch == Some(epoch) { member.log.end() } else { from });
        let to = ends.min().unwrap_or(from).max(from);
        let leader = &mut self.brokers[self.leader];
        self.committed.batches.extend(&leader.log.batches[leader.log.index_of(from)..leader.log.index_of(to)]);
        (leader.high_watermark, leader.matched_epoch) = (to, Some(epoch));
    }

    fn fetch(&mut self, id: usize) -> Result<(), Violation> {
        let (epoch, local) = (self.partition.leader_epoch, self.local_log(id));
        if !self.brokers[id].guard.survives(self.accepted, local, true) {
            return self.copy_again(id, CopyAction::Rebuild);
        }
        if self.brokers[id].matched_epoch != Some(epoch)
            && let Some(to) = self.divergence(id)
        {
            self.trace(id, format_args!("truncates to {to}"));
            self.brokers[id].truncate(to);
            return Ok(());
        }
        let [follower, leader] = self.brokers.get_disjoint_mut([id, self.leader]).expect("a leader does not fetch");
        follower.matched_epoch = Some(epoch);
        let batches = &leader.log.batches[leader.log.index_of(local.log_end_offset)..];
        if !batches.is_empty() {
            match follower.guard.records_arrived(epoch, leader.guard.mark(), local) {
                CopyAction::Append => {
                    follower.log.batches.extend(batches.iter().take(1 + self.rng.index(self.fetch_batches_max)))
                }
                action @ (CopyAction::Restart | CopyAction::Rebuild) => return self.copy_again(id, action),
            }
        }
        let end = follower.log.end();
        follower.high_watermark = leader.high_watermark.min(end);
        follower.was_in_sync |= local.is_eligible;
        self.trace(id, format_args!("has copied up to {end}"));
        if !local.is_eligible && end >= self.committed.end().max(self.epoch_start_offset) {
            self.trace(id, format_args!("joins the ISR"));
            self.partition.isr.push(node(id));
            self.partition.isr.sort();
            self.check(id)?;
        }
        Ok(())
    }

    /// Where the replica machines have the follower truncate its log.
    fn divergence(&self, id: usize) -> Option<Offset> {
        let (start, now) = (Offset::ZERO, MonoTime::ZERO);
        let settings = ReplicaSettings {
            durability: Durability::Replicated,
            min_insync_replicas: MinIsr::Set(1),
            lag_max: Duration::MAX,
        };
        let [(mut follower, log), (mut leader, leader_log)] = [id, self.leader].map(|id| {
            let log = &self.brokers[id].log;
            let ends = LogEnds { log_start_offset: start, log_end_offset: log.end(), flushed_offset: log.end() };
            let mut replica = Replica::new(node(id), settings, ends, start);
            replica.registered(now, &self.partition);
            (replica, log)
        });
        let (fetch, position) = follower.next_fetch(start, log.last_epoch()).expect("it follows");
        let sender = FollowerId { id: node(id), broker_epoch: BrokerEpoch(0) };
        let verdict = leader.follower_fetched(now, sender, &position, start, |epoch| leader_log.end_of_epoch(epoch));
        let FetchVerdict::Diverging(end) = verdict.expect("both have the same registration") else { return None };
        let response = FetchAnswer::Diverging { end, log_start_offset: start };
        match follower.fetch_answered(fetch, response, start, |epoch| log.end_of_epoch(epoch)) {
            FollowerAction::TruncateTo(to) | FollowerAction::StartAt(to) => Some(to),
            other => unreachable!("{other:?} after a divergence"),
        }
    }

    fn copy_again(&mut self, id: usize, action: CopyAction) -> Result<(), Violation> {
        self.trace(id, format_args!("copies the log again: {action:?}"));
        if self.is_in_sync(id) || (self.is_orderly && self.brokers[id].was_in_sync) {
            return Err(Violation {
                invariant: 23,
                message: format!("broker {id} lost nothing and must copy its log again"),
            });
        }
        if action == CopyAction::Restart {
            let mark = self.brokers[self.leader].guard.mark();
            self.brokers[id].truncate(Offset::ZERO);
            self.brokers[id].guard.restarted(self.partition.leader_epoch, mark);
        } else {
            self.brokers[id].wipe();
            self.elect(self.leader);
        }
        Ok(())
    }

    /// Replaces one segment. A pass may end early, as with a full key map.
    fn clean(&mut self, id: usize) -> Result<(), Violation> {
        let (broker, rng) = (&mut self.brokers[id], &mut self.rng);
        let removal_offset = removal_offset(broker.stale.as_ref().unwrap_or(&self.partition), broker.high_watermark);
        let mut pass = broker.pass.take().unwrap_or_else(|| {
            let start = broker.log.cleaned_offset;
            let end = broker.log.last_stable_offset(broker.high_watermark).min(start.plus(rng.below(40) as i64));
            let (now, delete_retention_ms) = (self.now, self.delete_retention_ms);
            broker.log.begin_pass(CleaningRules {
                now,
                delete_retention_ms,
                dirty: start..end.max(start),
                removal_offset,
            })
        });
        let (from, to) = (pass.next_offset, pass.rules.dirty.end.min(pass.next_offset.plus(rng.between(1, 80) as i64)));
        let (kept, removed_below) = broker.log.cleaned(&pass, to);
        if let Some(end) = removed_below {
            if end > removal_offset {
                return Ok(());
            }
            broker.guard.removing(end);
        }
        broker.log.batches.splice(broker.log.index_of(from)..broker.log.index_of(to), kept);
        pass.next_offset = to;
        if to < pass.rules.dirty.end {
            broker.pass = Some(pass);
        } else {
            broker.log.cleaned_offset = to;
        }
        self.trace(id, format_args!("cleans {from}..{to}; removed below {removed_below:?}"));
        self.check(id)
    }

    /// Without faults every replica gets in sync, while the cleaners keep running.
    fn heal(&mut self) -> Result<(), Violation> {
        self.brokers.iter_mut().for_each(|broker| broker.stale = None);
        for _ in 0..STEP_COUNT {
            let Some(id) = (0..BROKER_COUNT).find(|id| self.is_replica(*id) && !self.is_in_sync(*id)) else {
                return (0..BROKER_COUNT).try_for_each(|id| self.check(id));
            };
            self.fetch(id)?;
            self.clean(self.leader)?;
        }
        Err(Violation { invariant: 21, message: "a compacted replica never gets in sync".to_owned() })
    }

    fn check(&self, id: usize) -> Result<(), Violation> {
        let end = self.committed.end();
        match self.is_in_sync(id).then(|| (self.brokers[id].log.table(end), self.committed.table(end))) {
            Some((found, expected)) if found != expected => Err(Violation {
                invariant: 22,
                message: format!("broker {id} gives {found:?} instead of {expected:?}"),
            }),
            Some(_) | None => Ok(()),
        }
    }

    fn local_log(&self, id: usize) -> LocalLog {
        let log = &self.brokers[id].log;
        LocalLog { log_end_offset: log.end(), last_epoch: log.last_epoch(), is_eligible: self.is_in_sync(id) }
    }

    fn is_replica(&self, id: usize) -> bool {
        self.partition.replicas.contains(&node(id))
    }

    fn is_in_sync(&self, id: usize) -> bool {
        self.partition.isr.contains(&node(id))
    }

    fn trace(&mut self, id: usize, event: fmt::Arguments<'_>) {
        if let Some(story) = &mut self.story {
            story.push(format!("compaction, step {}: broker {id} {event}", self.now.0));
        }
    }
}

impl Broker {
    fn truncate(&mut self, to: Offset) {
        self.log.truncate(to);
        (self.pass, self.high_watermark) = (None, self.high_watermark.min(self.log.end()));
    }

    fn wipe(&mut self) {
        *self = Broker { backup: self.backup.take(), ..Broker::default() };
    }
}

fn node(id: usize) -> NodeId {
    NodeId(id as i32)
}

const BROKER_COUNT: usize = 4;
const STEP_COUNT: usize = 1000;
