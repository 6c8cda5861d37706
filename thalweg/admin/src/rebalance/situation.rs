//! The planner's input: placement, sizes, free space and traffic.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thalweg_client::ClientError;
use thalweg_client::admin::placement::PlacementReport;
use thalweg_client::admin::{Admin, LogDir};
use thalweg_common::format::bytes;
use thalweg_coordinator::planner::{Broker, Cluster, Flow, Partition};
use thalweg_inspect::log_dirs::{DirMove, DirReport};
use thalweg_inspect::tiering::TieredSpace;
use thalweg_model::NodeId;
use tokio::time::{Instant, sleep};

use super::log_dirs::{self, Disk, Replica};
use crate::Notes;
use crate::failure::Failure;
use crate::traffic::Traffic;

/// What brokers say, and what their disks hold.
pub struct Situation {
    pub report: PlacementReport,
    /// Bytes of the largest replica.
    sizes: BTreeMap<(String, i32), u64>,
    /// Of tiered partitions: the bytes above the uploaded end.
    tails: BTreeMap<(String, i32), u64>,
    /// By broker, without the replicas.
    spaces: BTreeMap<i32, TieredSpace>,
    /// By broker: those that are online and do not drain.
    dirs: BTreeMap<i32, Vec<LogDir>>,
    /// Of the brokers that have several directories, and can move replicas between them.
    dir_reports: BTreeMap<i32, Vec<DirReport>>,
    /// `None` while some of it is unknown.
    traffic: Option<Traffic>,
}

/// A log directory's volume. Uploaded bytes count as free.
#[derive(Clone, Copy)]
struct Volume {
    total_bytes: u64,
    free_bytes: u64,
}

impl Situation {
    /// With `awaits_traffic`, it waits some seconds for new leaders to measure their traffic, and says if that stays unknown.
    pub async fn fetch(admin: &Admin, awaits_traffic: bool, notes: &mut Notes) -> Result<Situation, Failure> {
        // A broker that has just died counts as serving until the coordinators fence it.
        let situation = admin.retrying(|| Situation::read(admin, awaits_traffic)).await?;
        if awaits_traffic && !situation.knows_traffic() {
            notes.push(
                "the plan ignores traffic, because some of it is unknown: leaders keep changing, \
                 or a broker is too old to measure it"
                    .to_owned(),
            );
        }
        Ok(situation)
    }

    async fn read(admin: &Admin, awaits_traffic: bool) -> Result<Situation, ClientError> {
        let deadline = Instant::now() + MEASURING_MAX;
        let mut first_ids = None;
        let (report, traffic) = loop {
            let report = admin.placement().await?;
            let mut traffic = Traffic::ask(admin, serving(&report).into_iter().map(NodeId), &mut Notes::new()).await?;
            // Where topics come and go, one of them is always too young to be measured.
            let ids = report.topics.iter().map(|topic| topic.id.clone());
            let first_ids = first_ids.get_or_insert_with(|| BTreeSet::from_iter(ids));
            let older = report.topics.iter().filter(|topic| first_ids.contains(&topic.id));
            let older = BTreeSet::from_iter(older.map(|topic| topic.name.as_str()));
            traffic.ignore_unmeasured(|topic| !older.contains(topic));
            if !awaits_traffic || !traffic.is_measuring() || deadline <= Instant::now() {
                break (report, Some(traffic).filter(Traffic::is_complete));
            }
            sleep(Duration::from_secs(1)).await;
        };

        let (mut sizes, mut tails) = (BTreeMap::new(), BTreeMap::new());
        let (mut spaces, mut dirs, mut dir_reports) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        for id in serving(&report) {
            let mut online = admin.log_dirs(NodeId(id)).await?;
            for (tp, bytes) in online.iter().flat_map(|dir| &dir.partitions) {
                let known = sizes.entry((tp.topic.to_string(), tp.partition.0)).or_default();
                *known = u64::max(*bytes, *known);
            }
            online.retain(|dir| dir.error.is_none());
            if online.len() > 1
                && let Some(reports) = thalweg_calls::log_dir_reports(admin, NodeId(id)).await?
            {
                online.retain(|dir| reports.iter().any(|report| report.path == dir.path && !report.is_draining));
                dir_reports.insert(id, reports);
            }
            dirs.insert(id, online);

            let mut space = thalweg_calls::tiered_space(admin, NodeId(id)).await?;
            for replica in std::mem::take(&mut space.replicas) {
                let known = tails.entry((replica.topic, replica.partition)).or_default();
                *known = replica.tail_bytes.max(*known);
            }
            spaces.insert(id, space);
        }
        Ok(Situation { report, sizes, tails, spaces, dirs, dir_reports, traffic })
    }

    pub fn knows_traffic(&self) -> bool {
        self.traffic.is_some()
    }

    /// Each partition's topic and number, in the order of [`Situation::cluster`].
    pub fn names(&self) -> Vec<(&str, i32)> {
        let topics = self.report.topics.iter();
        topics
            .flat_map(|topic| (0..).zip(&topic.partitions).map(move |(index, _)| (topic.name.as_str(), index)))
            .collect()
    }

    /// What the planner sees. Each partition should have at least `grow_to` replicas.
    pub fn cluster(&self, grow_to: usize) -> Cluster {
        let names = self.names();
        let mut cluster = Cluster { may_overfill: true, ..Cluster::default() };
        for one in &self.report.brokers {
            let mut broker = Broker::new(NodeId(one.id), one.rack.clone());
            broker.is_open = !one.is_fenced && !one.is_stopping && !one.is_cordoned && !one.is_draining;
            broker.is_leaving = one.is_draining;
            cluster.brokers.push(broker);
        }
        let open = cluster.brokers.iter().filter(|broker| broker.is_open);
        let limit_percent = fill_limit_percent(&Vec::from_iter(open.filter_map(|broker| self.fill_percent(broker.id))));
        cluster.brokers.iter_mut().for_each(|broker| self.describe_disks(broker, &names, limit_percent));

        let open = Vec::from_iter(cluster.brokers.iter().filter(|one| one.is_open).map(|one| one.id));
        // The broker that would copy the most.
        let target = open.iter().min_by_key(|id| self.spaces.get(&id.0).is_some_and(|space| space.uses_bucket));
        for (number, topic) in self.report.topics.iter().enumerate() {
            for (index, partition) in (0..).zip(&topic.partitions) {
                let flow = self.traffic.as_ref().map(|traffic| traffic.of(&topic.name, index)).unwrap_or_default();
                cluster.partitions.push(Partition {
                    topic: number,
                    replicas: partition.replicas.iter().copied().map(NodeId).collect(),
                    factor: partition.replicas.len().max(grow_to.min(open.len())),
                    bytes: self.size(&topic.name, index),
                    copied_bytes: target.map_or(0, |to| self.copied_bytes(&topic.name, index, *to)),
                    traffic: Flow { bytes_in: flow.bytes_in, bytes_out: flow.bytes_out },
                    is_busy: !partition.adding.is_empty() || !partition.removing.is_empty(),
                });
            }
        }
        cluster
    }

    /// Plans the moves that even out the disks of each broker, and from now on describes the disks as they will be then.
    /// What keeps them uneven joins `notes`.
    pub fn even_out_log_dirs(&mut self, notes: &mut Notes) -> Vec<DirMove> {
        let mut moves = Vec::new();
        for (broker, reports) in std::mem::take(&mut self.dir_reports) {
            if log_dirs::is_moving(&reports) {
                notes.push(format!(
                    "broker {broker} is moving replicas between its disks, so the plan leaves them as they are"
                ));
                continue;
            }
            notes.extend(log_dirs::idle_drains(broker, &reports));
            let mut dirs = self.dirs.remove(&broker).unwrap_or_default();
            let disk = |dir: &LogDir| {
                let Volume { total_bytes, free_bytes } = self.volume(NodeId(broker), dir)?;
                let room_bytes = reports.iter().find(|report| report.path == dir.path)?.room_bytes;
                Some(Disk { total_bytes, used_bytes: total_bytes.saturating_sub(free_bytes), room_bytes })
            };
            let disks: Vec<Disk> = dirs.iter().map(disk).collect::<Option<_>>().unwrap_or_default();
            let held = dirs
                .iter()
                .take(disks.len())
                .enumerate()
                .flat_map(|(disk, dir)| dir.partitions.iter().map(move |held| (disk, held)));
            let (names, replicas): (Vec<_>, Vec<_>) = held
                .map(|(disk, (tp, &size_bytes))| {
                    let used_bytes =
                        self.copied_bytes(tp.topic.as_str(), tp.partition.0, NodeId(broker)).min(size_bytes);
                    (tp.clone(), Replica { disk, size_bytes, used_bytes })
                })
                .unzip();

            for (position, to) in log_dirs::even_out(&disks, &replicas) {
                let (tp, Replica { disk: from, size_bytes, used_bytes }) = (&names[position], replicas[position]);
                dirs[from].partitions.remove(tp);
                dirs[from].usable_bytes = dirs[from].usable_bytes.map(|free| free.saturating_add(used_bytes));
                dirs[to].partitions.insert(tp.clone(), size_bytes);
                dirs[to].usable_bytes = dirs[to].usable_bytes.map(|free| free.saturating_sub(used_bytes));
                let (topic, from, to) = (tp.topic.to_string(), dirs[from].path.clone(), dirs[to].path.clone());
                moves.push(DirMove { broker, topic, partition: tp.partition.0, from, to, bytes: size_bytes });
            }
            notes.extend(self.unrelieved(broker, &dirs, &reports));
            self.dirs.insert(broker, dirs);
        }
        moves
    }

    /// A note for each directory that is full, and stays much fuller than another one.
    fn unrelieved(&self, broker: i32, dirs: &[LogDir], reports: &[DirReport]) -> Notes {
        let fill = |dir: &LogDir| Some(self.volume(NodeId(broker), dir)?.fill_percent());
        let lowest = dirs.iter().filter_map(fill).min().unwrap_or(0);
        let notes = dirs.iter().filter_map(|dir| {
            let report = reports.iter().find(|report| report.path == dir.path)?;
            let is_unchanged = report.replica_count == dir.partitions.len() as u64;
            let percent = fill(dir).filter(|percent| *percent >= lowest + log_dirs::SPREAD_PERCENT_MIN)?;
            let (tp, size) = dir.partitions.iter().max_by_key(|(_, size)| **size)?;
            (percent >= FILL_LIMIT_PERCENT_MIN || (report.room_bytes == 0 && is_unchanged)).then(|| {
                format!(
                    "{} of broker {broker} stays {percent} % full, and no move to its other disks helps. Its largest replica is \
                     {tp} with {}; trim that, lower its retention, add a larger disk, or remove other files",
                    dir.path,
                    bytes(*size)
                )
            })
        });
        notes.collect()
    }

    /// A broker counts with its fullest volume, because a move between brokers does not choose the directory.
    fn describe_disks(&self, broker: &mut Broker, names: &[(&str, i32)], limit_percent: u64) {
        let Some((dir, Volume { total_bytes, free_bytes })) = self.fullest_dir(broker.id) else { return };
        let kept_bytes = total_bytes / 100 * (100 - limit_percent);
        broker.room_bytes = free_bytes - (total_bytes / 100 * KEPT_FREE_PERCENT).min(free_bytes / 2);
        broker.spare_bytes = free_bytes.saturating_sub(kept_bytes).min(broker.room_bytes);
        if broker.is_open && free_bytes < kept_bytes {
            broker.excess_bytes = kept_bytes - free_bytes;
            let held = BTreeSet::from_iter(dir.partitions.keys().map(|tp| (tp.topic.as_str(), tp.partition.0)));
            broker.on_full_volume = (0..names.len()).filter(|at| held.contains(&names[*at])).collect();
        }
    }

    /// How full the broker's fullest volume is, if it is known.
    pub fn fill_percent(&self, broker: NodeId) -> Option<u64> {
        self.fullest_dir(broker).map(|(_, volume)| volume.fill_percent())
    }

    fn fullest_dir(&self, broker: NodeId) -> Option<(&LogDir, Volume)> {
        let volumes = self.dirs.get(&broker.0)?.iter().filter_map(|dir| Some((dir, self.volume(broker, dir)?)));
        volumes.max_by_key(|(_, volume)| volume.fill_percent())
    }

    fn volume(&self, broker: NodeId, dir: &LogDir) -> Option<Volume> {
        let free_bytes = dir.usable_bytes?.saturating_add(self.uploaded_bytes(broker, &dir.path));
        Some(Volume { total_bytes: dir.total_bytes.filter(|total| *total > 0)?, free_bytes })
    }

    /// Bytes of one replica.
    fn size(&self, topic: &str, partition: i32) -> u64 {
        self.sizes.get(&(topic.to_owned(), partition)).copied().unwrap_or(0)
    }

    /// The bytes that a new replica on broker `to` copies from its leader.
    pub fn copied_bytes(&self, topic: &str, partition: i32, to: NodeId) -> u64 {
        let uses_bucket = self.spaces.get(&to.0).is_some_and(|space| space.uses_bucket);
        let tail = self.tails.get(&(topic.to_owned(), partition)).filter(|_| uses_bucket);
        tail.copied().unwrap_or_else(|| self.size(topic, partition))
    }

    /// The bytes that a broker frees in a log directory when it needs the space.
    pub fn uploaded_bytes(&self, broker: NodeId, dir: &str) -> u64 {
        self.spaces.get(&broker.0).and_then(|space| space.uploaded_bytes.get(dir)).copied().unwrap_or(0)
    }
}

impl Volume {
    fn fill_percent(self) -> u64 {
        (u128::from(self.total_bytes.saturating_sub(self.free_bytes)) * 100 / u128::from(self.total_bytes)) as u64
    }
}

fn serving(report: &PlacementReport) -> Vec<i32> {
    report.brokers.iter().filter(|broker| !broker.is_fenced).map(|broker| broker.id).collect()
}

/// Balancing fills no volume further, and relieves one that is fuller. A cluster that is full throughout can still be balanced.
fn fill_limit_percent(fills: &[u64]) -> u64 {
    let mean = fills.iter().sum::<u64>() / fills.len().max(1) as u64;
    (mean + ABOVE_MEAN_PERCENT).clamp(FILL_LIMIT_PERCENT_MIN, 100)
}

const FILL_LIMIT_PERCENT_MIN: u64 = 85;
const ABOVE_MEAN_PERCENT: u64 = 5;
/// What every move leaves free if it has a choice, or half of the free space if that is less.
const KEPT_FREE_PERCENT: u64 = 5;
/// A leader has measured after two looks, which are five seconds apart.
const MEASURING_MAX: Duration = Duration::from_secs(12);
