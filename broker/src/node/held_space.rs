//! Frees a nearly full disk of the expired records that `retention.groups` keeps. Only leaders delete, so each replica asks its own.
//! [`SpaceRelease`] decides whether that helps, and how much.

mod marker;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_inspect::Question;
use thalweg_model::{NodeId, Offset};
use thalweg_storage::retention::SegmentAge;
use thalweg_world::disk::blocks;
use thalweg_world::lasting::Lasting;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::{debug, info, warn};

use crate::cluster::peers::PeerPool;
use crate::config::keys;
use crate::machine::network::peer_claim::RETENTION_CLIENT_ID;
use crate::machine::partition::hold;
use crate::machine::partition::space_release::{SpaceRelease, Usage};
use crate::partition::disk::log_dirs::LogDirs;
use crate::partition::disk::resources::NOTHING_FREED;
use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::Partition;
use crate::partition::retention::{self, WantedSpace};
use crate::tier::space;

/// Of one log directory.
struct Relief {
    manager: Arc<ReplicaManager>,
    dirs: Arc<LogDirs>,
    peers: PeerPool,
    dir: PathBuf,
    release: SpaceRelease,
    /// The step that the leaders were asked for and that has not been measured: each replica with its new start.
    asked: Vec<(Overdue, Offset)>,
    /// What the [`marker`] says.
    stored_bytes: Option<u64>,
    /// Space is missing, some held segments share their blocks, and the others cannot help.
    has_shared_blocks: bool,
    wait: Lasting,
}

/// A replica with segments that have passed their retention.
struct Overdue {
    partition: Arc<Partition>,
    leader: NodeId,
    expired_end: Offset,
    /// Set by [`Overdue::measure`].
    segments: Vec<SegmentAge>,
}

/// Runs until it is dropped.
pub(super) async fn run(manager: Arc<ReplicaManager>, dirs: Arc<LogDirs>) {
    let mut reliefs = Vec::new();
    for dir in dirs.all() {
        let mut relief = Relief {
            manager: Arc::clone(&manager),
            dirs: Arc::clone(&dirs),
            wait: Lasting::new(),
            peers: PeerPool::new(RETENTION_CLIENT_ID),
            dir: dir.path().to_owned(),
            release: SpaceRelease::default(),
            asked: Vec::new(),
            stored_bytes: None,
            has_shared_blocks: false,
        };
        relief.stored_bytes = relief.on_disk(|dirs, dir| marker::read(dirs.disk(), dir).ok()?).await;
        relief.release = SpaceRelease::resume(relief.stored_bytes);
        reliefs.push(relief);
    }

    loop {
        sleep(INTERVAL).await;
        for relief in &mut reliefs {
            relief.relieve().await;
            relief.store().await;
            relief.report();
        }
    }
}

impl Relief {
    async fn relieve(&mut self) {
        if self.deleted_bytes() > 0 {
            self.finish_step().await;
        }
        if self.missing_bytes().await == 0 || self.overdue(true).await.is_empty() {
            self.asked.clear();
            self.has_shared_blocks = false;
            return;
        }

        // What the next regular check would delete goes first.
        let all = self.overdue(false).await;
        self.delete(all.iter().map(|one| (one, Offset::ZERO)).collect()).await;
        self.finish_step().await;

        let held = self.overdue(true).await;
        let measure = move |_: &LogDirs, _: &Path| Some(Vec::from_iter(held.into_iter().map(Overdue::measure)));
        let Some(held) = self.on_disk(measure).await else { return };

        let Some(usage) = self.usage().await else { return };
        self.release.observe(usage);
        let held_bytes = held.iter().map(|one| one.bytes_below(Offset::MAX)).sum();
        self.has_shared_blocks =
            !self.release.can_help(usage, held_bytes) && held.iter().any(Overdue::has_shared_blocks);

        let segments = Vec::from_iter(held.iter().map(|one| one.segments.as_slice()));
        let starts = hold::releases(&segments, self.release.allowed_bytes(usage, held_bytes));
        // A leader may have carried out the last step just now.
        if starts.is_empty() || self.deleted_bytes() > 0 {
            return;
        }

        self.release.begin(usage);
        self.asked = held.into_iter().enumerate().filter_map(|(at, one)| Some((one, *starts.get(&at)?))).collect();
        self.delete(self.asked.iter().map(|(one, start)| (one, *start)).collect()).await;
        self.finish_step().await;
    }

    /// How much of the step that was asked for has left the logs.
    fn deleted_bytes(&self) -> u64 {
        self.asked.iter().map(|(one, _)| one.bytes_below(one.partition.view().first_base_offset())).sum()
    }

    /// Removes the files of deleted segments. If held ones are among them, measures what that frees.
    async fn finish_step(&mut self) {
        let step_bytes = self.deleted_bytes();
        if step_bytes == 0 {
            return self.remove_files().await;
        }

        let Some(before) = self.usage().await else { return };
        self.release.deleted(before, step_bytes);
        self.remove_files().await;
        if let Some(after) = self.usage().await {
            self.release.settled(after);
        }
        self.asked.clear();
    }

    async fn missing_bytes(&mut self) -> u64 {
        let Some(usage) = self.usage().await else { return 0 };
        self.release.observe(usage);
        usage.missing_bytes()
    }

    /// Looks at the logs only if a decision depends on them.
    async fn usage(&self) -> Option<Usage> {
        let manager = Arc::clone(&self.manager);
        let has_step = !self.asked.is_empty() || self.release.awaited_bytes().is_some();
        self.on_disk(move |dirs, dir| {
            let reserve_bytes = manager.config.properties.read(keys::LOG_DIR_RESERVE_BYTES);
            let free_bytes_min = hold::free_bytes_min(dirs.total_bytes(dir)?, reserve_bytes);
            let mut usage = Usage {
                free_bytes: dirs.free_bytes(dir)?,
                free_bytes_min,
                reserve_bytes,
                log_bytes: 0,
                uploaded_bytes: 0,
            };
            if usage.missing_bytes() == 0 && !has_step {
                return Some(usage);
            }

            let all = manager.partitions.all();
            let here = || all.iter().filter(|one| one.is_in(dir));
            if !has_step && !here().any(|one| one.holds.has_groups()) {
                return Some(usage);
            }

            let segments = here().flat_map(|one| one.view().segment_files());
            usage.log_bytes = segments.map(|one| with_allocated_size(one).size_bytes).sum();
            if usage.missing_bytes() > 0 {
                let uploaded = space::measure(&manager).uploaded_bytes;
                usage.uploaded_bytes = uploaded.get(&dir.display().to_string()).copied().unwrap_or(0);
            }
            Some(usage)
        })
        .await
    }

    /// A disk may be too full even for the marker. Deleting is its only remedy, so that goes on, and a restart costs one more step.
    async fn store(&mut self) {
        let awaited_bytes = self.release.awaited_bytes();
        if awaited_bytes != self.stored_bytes
            && self.on_disk(move |dirs, dir| marker::write(dirs.disk(), dir, awaited_bytes).ok()).await.is_some()
        {
            self.stored_bytes = awaited_bytes;
        }
    }

    fn report(&self) {
        let (is_waiting, dir) = (self.has_shared_blocks || self.release.is_waiting(), self.dir.display());
        self.manager.resources.set_awaits_space(&self.dir, is_waiting);
        if is_waiting {
            if let Some(lasted_seconds) = self.wait.failed() {
                warn!(%dir, lasted_seconds, "{NOTHING_FREED}");
            }
        } else if let Some(lasted_seconds) = self.wait.ended() {
            info!(%dir, lasted_seconds, "space has returned; a nearly full disk may take held records again");
        }
    }

    /// `None` for an offline directory.
    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&LogDirs, &Path) -> Option<T> + Send + 'static,
    ) -> Option<T> {
        self.dirs.at(&self.dir).filter(|dir| !dir.is_offline())?;
        let (dirs, dir) = (Arc::clone(&self.dirs), self.dir.clone());
        spawn_blocking(move || work(&dirs, &dir)).await.ok()?
    }

    /// A replica that is moving here or away costs no records: the move can be cancelled, or will free its space.
    async fn overdue(&self, only_held: bool) -> Vec<Overdue> {
        let (manager, mut found) = (&self.manager, Vec::new());
        let node = manager.node_id();
        for partition in manager.partitions.all() {
            if !partition.is_in(&self.dir) || (only_held && !partition.holds.has_groups()) {
                continue;
            }
            let leader = manager
                .image()
                .partition(partition.topic.as_str(), partition.index)
                .and_then(|one| one.leader.filter(|_| !one.adding.contains(&node) && !one.removing.contains(&node)));
            let Some(leader) = leader else { continue };
            if let Ok(Some(end)) = manager.workers().ask(&partition, |writer| writer.expired_end()).await {
                found.push(Overdue { partition, leader, expired_end: end, segments: Vec::new() });
            }
        }
        found
    }

    /// Each replica comes with the offset below which no group holds it.
    async fn delete(&self, replicas: Vec<(&Overdue, Offset)>) {
        let mut by_leader: BTreeMap<NodeId, Vec<WantedSpace>> = BTreeMap::new();
        for (Overdue { partition, leader, .. }, end) in &replicas {
            by_leader.entry(*leader).or_default().push((partition.topic_id.to_base64(), partition.index.0, end.0));
        }
        join_all(by_leader.into_iter().map(|(leader, wanted)| self.ask(leader, wanted))).await;
        // Followers learn their new start with the next fetch.
        sleep(PAUSE).await;
        let began = self.manager.clock.mono();
        for (one, _) in replicas {
            retention::check(&self.manager, &one.partition, began, Offset::ZERO).await;
        }
    }

    /// Returns when the free space has stopped growing.
    async fn remove_files(&mut self) {
        self.dirs.finish_removals(self.dir.clone()).await;
        // Some file systems free the space of a removed file later.
        let mut before = u64::MAX;
        loop {
            let missing_bytes = self.missing_bytes().await;
            if missing_bytes == 0 || missing_bytes >= std::mem::replace(&mut before, missing_bytes) {
                return;
            }
            sleep(PAUSE).await;
        }
    }

    async fn ask(&self, leader: NodeId, wanted: Vec<WantedSpace>) {
        if leader == self.manager.node_id() {
            return retention::make_space(&self.manager, wanted).await;
        }
        for batch in wanted.chunks(BATCH_COUNT) {
            let request = Question::WantedSpace.about(serde_json::json!(batch).to_string());
            if let Err(error) = self.peers.call(&self.manager, leader, 0, &request).await {
                debug!(%error, "a request for space was not delivered; the next one replaces it");
                return;
            }
        }
    }
}

impl Overdue {
    /// Lists the expired segments up to the first one whose deletion is known to free nothing.
    fn measure(self) -> Overdue {
        let files = self.partition.view().segment_files().into_iter();
        let segments = files
            .take_while(|(one, path)| one.base_offset < self.expired_end && !blocks::is_shared(path).unwrap_or(false))
            .map(with_allocated_size)
            .collect();
        Overdue { segments, ..self }
    }

    /// Whether [`Overdue::measure`] has stopped before the end of the expired segments.
    fn has_shared_blocks(&self) -> bool {
        let end = self.segments.last().map_or_else(|| self.partition.view().first_base_offset(), |one| one.next_offset);
        end < self.expired_end
    }

    fn bytes_below(&self, end: Offset) -> u64 {
        self.segments.iter().filter(|one| one.next_offset <= end).map(|one| one.size_bytes).sum()
    }
}

fn with_allocated_size((segment, path): (SegmentAge, PathBuf)) -> SegmentAge {
    // Some FUSE file systems report no blocks at all.
    let allocated_bytes = blocks::allocated_bytes(&path).ok().filter(|bytes| *bytes > 0);
    SegmentAge { size_bytes: allocated_bytes.unwrap_or(segment.size_bytes), ..segment }
}

const INTERVAL: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_secs(1);
const BATCH_COUNT: usize = 256;
