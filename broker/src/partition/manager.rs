//! The local replicas and the threads that serve them.

use std::io;
use std::ops::Deref;
use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, OnceLock};

use parking_lot::MutexGuard;
use prometheus_client::metrics::counter::Counter;
use thalweg_model::ErrorCode;
use tokio::sync::mpsc;

use super::cleaner::state::CleanerHandle;
use super::disk::flusher::Flushers;
use super::disk::log_dirs::LogDirs;
use super::disk::resources::Resources;
use super::fetch::prefetcher::Prefetcher;
use super::moves::LogMoves;
use super::partitions::Partitions;
use super::replication::isr_queue::ProposalQueue;
use super::replication::produce_latency::ProduceLatency;
use super::tier::read::TierCache;
use super::worker::{WorkerEnv, Workers};
use crate::cluster::context::ClusterContext;
use crate::cluster::read_offsets::ReadOffsets;
use crate::config::keys;
use crate::machine::cluster::reach::Reach;
use crate::machine::replication::move_pace::MovePace;

/// One per broker. Dereferences to the [`ClusterContext`] that it builds on.
pub struct ReplicaManager {
    cluster: ClusterContext,
    pub partitions: Partitions,
    pub warmer: Prefetcher,
    /// Producers wait for followers, so their cold reads do not queue behind those of consumers.
    pub(crate) follower_warmer: Prefetcher,
    pub flushers: Arc<Flushers>,
    pub worker_env: WorkerEnv,
    /// For all that replicas moved here copy.
    pub move_pace: Mutex<MovePace>,
    pub(crate) produce_latency: ProduceLatency,
    pub(crate) tier_cache: Arc<TierCache>,
    pub(crate) resources: Resources,
    pub(crate) cleaner: CleanerHandle,
    pub(crate) moves: LogMoves,
    pub(super) read_offsets: ReadOffsets,
    pub(crate) lost_unread_records: Counter,
    /// As [`super::kept_space`] has last measured it.
    pub(super) appended_bytes_per_second: AtomicU64,
    workers: Workers,
    /// Until the task that sends them takes it.
    proposals: Mutex<Option<ProposalQueue>>,
    dirs: OnceLock<Arc<LogDirs>>,
}

/// Lets a higher layer start a task that keeps only the [`ReplicaManager`].
pub(crate) trait HasReplicaManager {
    fn replica_manager(&self) -> Arc<ReplicaManager>;
}

impl ReplicaManager {
    /// Starts the worker threads.
    pub(crate) fn start(cluster: ClusterContext) -> io::Result<ReplicaManager> {
        let config = &cluster.config;
        let flushers = Arc::new(Flushers::new(config.log_dirs.iter().cloned(), &cluster.metrics));
        let (proposals, queue) = mpsc::unbounded_channel();
        let worker_env = WorkerEnv {
            clock: cluster.clock.clone(),
            flushers: Arc::clone(&flushers),
            metrics: Arc::clone(&cluster.metrics),
            lease: Arc::clone(&cluster.lease),
            image: Arc::clone(&cluster.image),
            proposals,
        };
        Ok(ReplicaManager {
            workers: Workers::start(
                config.worker_count(),
                config.properties.read(keys::QUEUED_MAX_REQUESTS),
                &worker_env,
            )?,
            partitions: Partitions::default(),
            warmer: Prefetcher::new(COLD_READS_MAX),
            follower_warmer: Prefetcher::new(COLD_READS_MAX),
            flushers,
            worker_env,
            move_pace: Mutex::new(MovePace::new(cluster.clock.mono(), MOVE_RATE_FIRST)),
            cleaner: CleanerHandle::default(),
            moves: LogMoves::default(),
            read_offsets: ReadOffsets::default(),
            lost_unread_records: Counter::default(),
            appended_bytes_per_second: AtomicU64::new(0),
            produce_latency: ProduceLatency::default(),
            tier_cache: TierCache::new(cluster.clock.clone()),
            resources: Resources::default(),
            proposals: Mutex::new(Some(queue)),
            dirs: OnceLock::new(),
            cluster,
        })
    }

    /// Makes the log start offsets of a directory durable.
    ///
    /// # Errors
    /// The disk failed.
    pub async fn checkpoint_log_starts(&self, dir: &Path) -> Result<(), ErrorCode> {
        let dir = self.dirs.get().and_then(|dirs| dirs.at(dir)).map(Arc::clone).ok_or(ErrorCode::KafkaStorageError)?;
        let written = tokio::task::spawn_blocking(move || dir.write_checkpoints()).await;
        match written {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(ErrorCode::KafkaStorageError),
        }
    }

    /// `None` before they are open.
    pub fn dirs(&self) -> Option<&Arc<LogDirs>> {
        self.dirs.get()
    }

    pub(crate) fn set_dirs(&self, dirs: LogDirs) -> Arc<LogDirs> {
        Arc::clone(self.dirs.get_or_init(|| Arc::new(dirs)))
    }

    pub(crate) fn reach(&self) -> MutexGuard<'_, Reach> {
        self.partitions.connectivity.reach()
    }

    pub fn workers(&self) -> &Workers {
        &self.workers
    }

    /// The receiver of the leaders' ISR proposals. Only the first caller gets it.
    pub(crate) fn take_proposals(&self) -> Option<ProposalQueue> {
        self.proposals.lock().expect("no code panics while it holds this lock").take()
    }
}

impl Deref for ReplicaManager {
    type Target = ClusterContext;

    fn deref(&self) -> &ClusterContext {
        &self.cluster
    }
}

/// The first rate of moves in bytes per second, before their effect on the disks is measured.
const MOVE_RATE_FIRST: u64 = 10 << 20;

/// Threads that may wait for a disk on behalf of consumers at a time, and as many for followers.
const COLD_READS_MAX: usize = 16;
