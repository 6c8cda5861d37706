//! The triggers of `rebalance.auto`, and the moves that the planner finds for each.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::{NodeId, TopicId};
use thalweg_proto::v1::{DiskReport, PlanStep, ReplicaSize, StartAutomaticPlan};

use super::Settings;
use crate::planner::{self, BrokerPicture, Goals, PartitionPicture, Picture};
use crate::registry::state::{State, id_bytes, topic_id};

type Key = (TopicId, i32);

pub(super) struct Planning<'a> {
    pub state: &'a State,
    pub settings: Settings,
    pub disks: &'a BTreeMap<NodeId, DiskReport>,
    /// The brokers that may be given replicas.
    pub open: &'a BTreeSet<NodeId>,
}

struct Request<'a> {
    cause: String,
    goals: Goals,
    leaving: &'a BTreeSet<NodeId>,
    /// `None`: all partitions may move.
    only: Option<BTreeSet<Key>>,
    /// No move fills a volume beyond this.
    fill_percent_max: u64,
}

impl Planning<'_> {
    /// The brokers above the limit that no cordon holds still, the fullest first.
    pub fn full_brokers(&self) -> Vec<NodeId> {
        let is_full = |id: &NodeId| {
            self.state.is_eligible(*id)
                && self.state.broker(*id).is_some_and(|broker| !broker.cordoned)
                && self.fill_percent(*id, 0) > self.settings.disk_percent
        };
        let mut full: Vec<NodeId> = self.disks.keys().copied().filter(is_full).collect();
        full.sort_by_key(|id| Reverse(self.fill_percent(*id, 0)));
        full
    }

    /// The broker with the fewest replicas, if it is further below the mean than the threshold allows.
    pub fn light_broker(&self) -> Option<NodeId> {
        let counts: Vec<(u64, NodeId)> = self
            .open
            .iter()
            .filter(|id| self.fill_percent(**id, 0) < self.target_percent())
            .map(|id| (self.state.replica_count(*id) as u64, *id))
            .collect();
        let ((fewest, id), (most, _)) = (*counts.iter().min()?, *counts.iter().max()?);
        let sum: u64 = counts.iter().map(|(count, _)| count).sum();
        let is_light = fewest * counts.len() as u64 * 100 < sum * (100 - self.settings.threshold_percent);
        (is_light && fewest + 2 <= most).then_some(id)
    }

    pub fn repair(&self, dead: &BTreeSet<NodeId>) -> Option<StartAutomaticPlan> {
        let ids: Vec<String> = dead.iter().map(ToString::to_string).collect();
        let subject = match &ids[..] {
            [] => return None,
            [id] => format!("broker {id} has"),
            _ => format!("brokers {} have", ids.join(", ")),
        };
        let cause = format!("{subject} been down for more than {} s", self.settings.delay_ms / 1_000);
        let fill_percent_max = self.settings.disk_percent;
        self.plan(Request { cause, goals: Goals::NONE, leaving: dead, only: None, fill_percent_max })
    }

    /// Moves the largest replicas that fit elsewhere, until the volume would be at the target.
    pub fn relieve(&self, full: NodeId) -> Option<StartAutomaticPlan> {
        let disk = self.disks.get(&full)?;
        let room = self.open.iter().map(|id| self.room(*id)).max()?;
        let mut excess = used(disk).saturating_sub(part(disk.total_bytes, self.target_percent()));
        let mut only = BTreeSet::new();
        for replica in disk.replicas.iter().filter(|replica| replica.is_on_volume && replica.bytes <= room) {
            let Some(key) = key(replica).filter(|_| excess > 0) else { continue };
            let has_place = |replicas: &[NodeId]| {
                replicas.contains(&full)
                    && self.open.iter().any(|id| {
                        !replicas.contains(id)
                            && self.room(*id) >= replica.bytes
                            && self.keeps_racks(replicas, full, *id)
                    })
            };
            if self.state.partition(key.0, key.1).is_some_and(|partition| has_place(&partition.replicas)) {
                excess = excess.saturating_sub(replica.bytes);
                only.insert(key);
            }
        }
        if only.is_empty() {
            return None;
        }
        self.plan(Request {
            cause: format!("a disk of broker {full} is {} % full", self.fill_percent(full, 0)),
            goals: Goals::NONE,
            leaving: &BTreeSet::from([full]),
            only: Some(only),
            fill_percent_max: self.target_percent(),
        })
    }

    pub fn even_out(&self, light: NodeId) -> Option<StartAutomaticPlan> {
        let mean = self.open.iter().map(|id| self.state.replica_count(*id)).sum::<usize>() / self.open.len().max(1);
        self.plan(Request {
            cause: format!("broker {light} has {} replicas, and the mean is {mean}", self.state.replica_count(light)),
            goals: Goals { racks: true, replicas: true, leaders: true, ..Goals::NONE },
            leaving: &BTreeSet::new(),
            only: None,
            fill_percent_max: self.target_percent(),
        })
    }

    pub fn spread_over_racks(&self) -> Option<StartAutomaticPlan> {
        let racks = BTreeSet::from_iter(self.open.iter().map(|id| self.rack(*id)));
        // While brokers get their racks one by one, the first would receive a replica of every partition.
        if racks.len() < 2 || racks.contains(&None) {
            return None;
        }
        self.plan(Request {
            cause: planner::Reason::Racks.text().to_owned(),
            goals: Goals { racks: true, ..Goals::NONE },
            leaving: &BTreeSet::new(),
            only: None,
            fill_percent_max: self.target_percent(),
        })
    }

    /// Whether `replicas` are spread over racks no less evenly with `to` in the place of `from`.
    fn keeps_racks(&self, replicas: &[NodeId], from: NodeId, to: NodeId) -> bool {
        let beside =
            |id: NodeId| replicas.iter().filter(|other| **other != from && self.rack(**other) == self.rack(id)).count();
        beside(to) <= beside(from)
    }

    fn rack(&self, id: NodeId) -> Option<&str> {
        self.state.broker(id)?.rack.as_deref()
    }

    /// `None` unless some replica is copied.
    fn plan(&self, request: Request<'_>) -> Option<StartAutomaticPlan> {
        let (mut picture, places) = self.picture(&request);
        // The planner chooses brokers by their number of replicas. Each round closes those that had no room.
        loop {
            let mut too_full = BTreeSet::new();
            if let Some(steps) = self.steps(&request, &picture, &places, &mut too_full) {
                return Some(StartAutomaticPlan { steps, cause: request.cause });
            }
            if !picture.brokers.iter().any(|broker| broker.is_open && too_full.contains(&broker.id)) {
                return None;
            }
            picture.brokers.iter_mut().for_each(|broker| broker.is_open &= !too_full.contains(&broker.id));
        }
    }

    fn steps(
        &self,
        request: &Request<'_>,
        picture: &Picture,
        places: &[(&str, Key)],
        too_full: &mut BTreeSet<NodeId>,
    ) -> Option<Vec<PlanStep>> {
        let mut arriving: BTreeMap<NodeId, u64> = BTreeMap::new();
        let mut steps = Vec::new();
        for planned in planner::plan(picture, request.goals).moves {
            let bytes = picture.partitions[planned.partition].bytes;
            let fits = |id: NodeId| {
                let added = arriving.get(&id).copied().unwrap_or(0).saturating_add(bytes);
                self.fill_percent(id, added) <= request.fill_percent_max
            };
            too_full.extend(planned.newcomers().filter(|id| !fits(*id)));
            // A move ends only when all of its brokers are in sync.
            let can_end = planned.to.iter().all(|id| self.state.is_eligible(*id));
            // Only a dead broker's replica is worth less than one in a crowded rack.
            let mut relieved = request.leaving.iter().filter(|id| self.state.is_eligible(**id));
            let keeps_racks =
                relieved.all(|from| planned.newcomers().all(|to| self.keeps_racks(&planned.from, *from, to)));
            if steps.len() == STEPS_MAX || !can_end || !keeps_racks || !planned.newcomers().all(fits) {
                continue;
            }
            for id in planned.newcomers() {
                let sum = arriving.entry(id).or_default();
                *sum = sum.saturating_add(bytes);
            }
            let (name, (id, partition)) = places[planned.partition];
            steps.push(PlanStep {
                topic: name.to_owned(),
                topic_id: id_bytes(id),
                partition,
                from: planned.from.iter().map(|id| id.0).collect(),
                to: planned.to.iter().map(|id| id.0).collect(),
                bytes: bytes.saturating_mul(planned.newcomers().count() as u64),
                reason: planned.reason.text().to_owned(),
            });
        }
        if !request.leaving.is_empty() {
            steps.iter_mut().for_each(|step| step.reason.clone_from(&request.cause));
        }
        (!arriving.is_empty()).then_some(steps)
    }

    fn picture(&self, request: &Request<'_>) -> (Picture, Vec<(&str, Key)>) {
        let sizes = replica_sizes(self.disks);
        let broker = |(id, broker): (NodeId, &thalweg_proto::v1::BrokerRecord)| BrokerPicture {
            id,
            rack: broker.rack.clone(),
            is_open: self.open.contains(&id) && self.fill_percent(id, 0) < request.fill_percent_max,
            is_leaving: request.leaving.contains(&id),
        };
        let mut picture = Picture { brokers: self.state.brokers().map(broker).collect(), partitions: Vec::new() };
        let mut places = Vec::new();
        for (name, topic) in self.state.topics() {
            for (index, partition) in self.state.partitions_of(topic.id) {
                let key = (topic.id, index);
                let is_chosen = request.only.as_ref().is_none_or(|only| only.contains(&key));
                // Otherwise it would count as empty, and fit on any disk.
                let is_measured = partition.leader.is_some_and(|leader| self.disks.contains_key(&leader));
                places.push((name, key));
                picture.partitions.push(PartitionPicture {
                    replicas: partition.replicas.clone(),
                    factor: partition.replicas.len(),
                    bytes: sizes.get(&key).copied().unwrap_or(0),
                    bytes_per_second: 0,
                    is_busy: !is_chosen || partition.is_moving() || !is_measured,
                });
            }
        }
        (picture, places)
    }

    /// Balancing fills volumes only up to here. The distance to the limit keeps replicas from moving back and forth.
    fn target_percent(&self) -> u64 {
        match self.settings.disk_percent {
            100 => 100,
            limit => limit.saturating_sub(DISK_MARGIN_PERCENT),
        }
    }

    fn room(&self, id: NodeId) -> u64 {
        self.disks.get(&id).map_or(0, |disk| part(disk.total_bytes, self.target_percent()).saturating_sub(used(disk)))
    }

    /// Rounded up. 0 for a volume of unknown size.
    fn fill_percent(&self, id: NodeId, added: u64) -> u64 {
        let Some(disk) = self.disks.get(&id).filter(|disk| disk.total_bytes > 0) else { return 0 };
        let percent = ((u128::from(used(disk)) + u128::from(added)) * 100).div_ceil(u128::from(disk.total_bytes));
        u64::try_from(percent).unwrap_or(u64::MAX)
    }
}

/// The size of each partition's largest replica.
pub(crate) fn replica_sizes(disks: &BTreeMap<NodeId, DiskReport>) -> BTreeMap<Key, u64> {
    let mut sizes: BTreeMap<Key, u64> = BTreeMap::new();
    for replica in disks.values().flat_map(|disk| &disk.replicas) {
        let Some(key) = key(replica) else { continue };
        let size = sizes.entry(key).or_default();
        *size = replica.bytes.max(*size);
    }
    sizes
}

fn used(disk: &DiskReport) -> u64 {
    disk.total_bytes.saturating_sub(disk.free_bytes)
}

fn part(bytes: u64, percent: u64) -> u64 {
    bytes / 100 * percent
}

fn key(replica: &ReplicaSize) -> Option<Key> {
    Some((topic_id(&replica.topic_id).ok()?, replica.partition))
}

const DISK_MARGIN_PERCENT: u64 = 10;
/// Of one plan; the rest comes with the next.
const STEPS_MAX: usize = 10_000;
