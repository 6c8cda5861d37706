//! The moves of replicas between this broker's log directories (REPLICATION M1 to M3): which are planned, and why some have failed.
//!
//! Each planned move has a folder in its target, so it outlasts a restart. The coordinators know nothing of it.

mod kept;
mod mover;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_model::{ErrorCode, PartitionIndex, Refusal, TopicId, TopicPartition};
use thalweg_storage::{LogDir, OpenError};
use tokio::sync::Notify;
use tracing::info;

pub(crate) use self::mover::Mover;
use self::mover::Running;
use super::disk::log_dirs::{Kept, LogDirs};
use super::partitions::Partition;

/// One per broker.
#[derive(Default)]
pub(crate) struct LogMoves {
    /// Held during each step of the running copy and each change of the plan, so that no step finds its folder gone.
    turn: tokio::sync::Mutex<Option<Running>>,
    planned: Mutex<BTreeMap<Key, PlannedMove>>,
    /// Why a replica's last move has failed. A drain passes over these until it is ordered again.
    failures: Mutex<BTreeMap<Key, String>>,
    wake: Notify,
}

type Key = (TopicId, PartitionIndex);

#[derive(Clone, Debug)]
pub(crate) struct PlannedMove {
    pub tp: TopicPartition,
    pub target: Arc<LogDir>,
    pub copied_bytes: u64,
}

impl LogMoves {
    pub(crate) fn planned(&self, partition: &Partition) -> Option<PlannedMove> {
        self.planned.lock().get(&key(partition)).filter(|one| !partition.is_in(one.target.path())).cloned()
    }

    pub(crate) fn failure(&self, partition: &Partition) -> Option<String> {
        self.failures.lock().get(&key(partition)).cloned()
    }

    pub(crate) fn kept_failure(&self, kept: &Kept) -> Option<String> {
        self.failures.lock().get(&(kept.log.topic_id, kept.log.partition)).cloned()
    }

    /// Plans that each replica, named once, comes to lie in the given directory. That ends any other move of it. Durable on return.
    pub(crate) async fn request(
        &self,
        dirs: &Arc<LogDirs>,
        wanted: Vec<(Arc<Partition>, Arc<LogDir>)>,
    ) -> Vec<Result<(), Refusal>> {
        let mut turn = match self.take_turn().await {
            Ok(turn) => turn,
            Err(refusal) => return vec![Err(refusal); wanted.len()],
        };
        let rooms = on_disks(dirs, LogDirs::rooms).await;
        let mut changes = Vec::new();
        let mut results = Vec::from_iter(wanted.iter().map(|(partition, target)| {
            let planned = self.planned(partition);
            if partition.is_in(target.path()) {
                changes.push((key(partition), None));
            } else if planned.is_none_or(|planned| !Arc::ptr_eq(&planned.target, target)) {
                check_fit(partition, target, &rooms)?;
                changes.push((key(partition), Some(PlannedMove::new(partition.tp(), target))));
            }
            self.failures.lock().remove(&key(partition));
            Ok(())
        }));
        if let Err(error) = self.change(&mut turn, dirs, changes).await {
            results.fill(Err(storage_error(&error)));
        }
        results
    }

    /// Ends all moves. A drain plans its own again.
    pub(crate) async fn cancel(&self, dirs: &Arc<LogDirs>) -> Result<(), Refusal> {
        let mut turn = self.take_turn().await?;
        self.end(&mut turn, dirs, |_, _| true).await.map_err(|error| storage_error(&error))
    }

    /// Begins a drain and ends the moves into `dir`, or ends a drain and the moves of the replicas that `is_inside` it.
    pub(crate) async fn set_draining(
        &self,
        dirs: &Arc<LogDirs>,
        dir: &Arc<LogDir>,
        is_draining: bool,
        is_inside: impl Fn(&TopicPartition) -> bool,
    ) -> Result<(), Refusal> {
        let (mut turn, marked) = (self.take_turn().await?, Arc::clone(dir));
        let takes_replicas =
            |other: &Arc<LogDir>| !Arc::ptr_eq(other, dir) && !other.is_offline() && !dirs.is_draining(other.path());
        if is_draining && !dirs.all().iter().any(takes_replicas) {
            let message = "the broker has no other log directory that takes replicas; add one to broker.log_dirs and \
                           restart it, or drain the whole broker";
            return Err(Refusal::new(ErrorCode::PolicyViolation, message));
        }

        let stored = on_disks(dirs, move |dirs| dirs.set_draining(&marked, is_draining)).await;
        stored.map_err(|error| storage_error(&error))?;
        info!(dir = %dir.path().display(), is_draining, "an operator has changed whether a log directory drains");
        self.failures.lock().clear();
        let ends = |_: &Key, one: &PlannedMove| match is_draining {
            true => Arc::ptr_eq(&one.target, dir),
            false => is_inside(&one.tp),
        };
        self.end(&mut turn, dirs, ends).await.map_err(|error| storage_error(&error))
    }

    /// An order must not take effect long after its sender has given up.
    async fn take_turn(&self) -> Result<tokio::sync::MutexGuard<'_, Option<Running>>, Refusal> {
        let message =
            "a move waits for a disk that does not respond, so nothing was changed; see `thalweg cluster health`";
        let turn = tokio::time::timeout(TURN_PATIENCE, self.turn.lock()).await;
        turn.map_err(|_| Refusal::new(ErrorCode::KafkaStorageError, message))
    }

    async fn end(
        &self,
        turn: &mut Option<Running>,
        dirs: &Arc<LogDirs>,
        ends: impl Fn(&Key, &PlannedMove) -> bool,
    ) -> Result<(), OpenError> {
        let ended =
            Vec::from_iter(self.planned.lock().iter().filter(|(key, one)| ends(key, one)).map(|(key, _)| (*key, None)));
        self.change(turn, dirs, ended).await
    }

    /// Gives each replica its new move, or none. After an error, some may have lost their old one and have no new one.
    async fn change(
        &self,
        turn: &mut Option<Running>,
        dirs: &Arc<LogDirs>,
        changes: Vec<(Key, Option<PlannedMove>)>,
    ) -> Result<(), OpenError> {
        turn.take_if(|running| changes.iter().any(|(changed, _)| *changed == running.key()));
        for dir in dirs.all() {
            let is_here = |one: &PlannedMove| Arc::ptr_eq(&one.target, dir);
            let old = changes.iter().filter_map(|(key, _)| Some((*key, self.planned.lock().get(key)?.clone())));
            let old = Vec::from_iter(old.filter(|(_, one)| is_here(one)));
            // A directory that has failed keeps its folders until the next start.
            if !dir.is_offline() {
                change_futures(dirs, dir, Vec::new(), old.iter().map(|(key, one)| one.path(*key)).collect()).await?;
            }
            old.iter().for_each(|(key, _)| drop(self.planned.lock().remove(key)));
        }
        for dir in dirs.all() {
            let new = changes.iter().filter_map(|(key, one)| Some((*key, one.clone()?)));
            let new = Vec::from_iter(new.filter(|(_, one)| Arc::ptr_eq(&one.target, dir)));
            let paths = new.iter().map(|(key, one)| one.path(*key)).collect();
            // Also after an error, which may have left some of the folders.
            self.planned.lock().extend(new);
            change_futures(dirs, dir, paths, Vec::new()).await?;
        }
        if !changes.is_empty() {
            self.wake.notify_one();
        }
        Ok(())
    }
}

impl PlannedMove {
    fn new(tp: TopicPartition, target: &Arc<LogDir>) -> PlannedMove {
        PlannedMove { tp, target: Arc::clone(target), copied_bytes: 0 }
    }

    fn path(&self, (topic_id, _): Key) -> PathBuf {
        self.target.future_path(&self.tp, topic_id)
    }
}

fn check_fit(partition: &Partition, target: &Arc<LogDir>, rooms: &[(Arc<LogDir>, u64)]) -> Result<(), Refusal> {
    let Some((_, room_bytes)) = rooms.iter().find(|(dir, _)| Arc::ptr_eq(dir, target)) else {
        return Err(Refusal::new(ErrorCode::InvalidReplicaAssignment, format!("{} drains", target.path().display())));
    };
    if partition.is_offline() {
        return Err(Refusal::new(ErrorCode::KafkaStorageError, "the replica is offline"));
    }
    let lack = lack_of_room(target.path(), partition.view().size_bytes(), *room_bytes);
    lack.map_or(Ok(()), |message| Err(Refusal::new(ErrorCode::KafkaStorageError, message)))
}

fn lack_of_room(target: &Path, bytes: u64, room_bytes: u64) -> Option<String> {
    (bytes > room_bytes)
        .then(|| format!("it needs {bytes} bytes in {}, which has room for {room_bytes}", target.display()))
}

async fn change_futures(
    dirs: &Arc<LogDirs>,
    dir: &Arc<LogDir>,
    created: Vec<PathBuf>,
    discarded: Vec<PathBuf>,
) -> Result<(), OpenError> {
    if created.is_empty() && discarded.is_empty() {
        return Ok(());
    }
    let dir = Arc::clone(dir);
    let deleted = on_disks(dirs, move |_| dir.change_futures(&created, &discarded)).await?;
    dirs.remove_retired(deleted, Duration::ZERO);
    Ok(())
}

async fn on_disks<T: Send + 'static>(dirs: &Arc<LogDirs>, work: impl FnOnce(&LogDirs) -> T + Send + 'static) -> T {
    let dirs = Arc::clone(dirs);
    match tokio::task::spawn_blocking(move || work(&dirs)).await {
        Ok(done) => done,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is ending, and drops this task too.
        Err(_) => std::future::pending().await,
    }
}

fn storage_error(error: &OpenError) -> Refusal {
    Refusal::new(ErrorCode::KafkaStorageError, error.to_string())
}

fn key(partition: &Partition) -> Key {
    (partition.topic_id, partition.index)
}

const TURN_PATIENCE: Duration = Duration::from_secs(10);
