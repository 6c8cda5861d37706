//! The task that carries out the planned moves, one at a time, and plans those of a drain.

use std::sync::Arc;
use std::time::Duration;

use thalweg_model::TopicPartition;
use thalweg_storage::{LogCopy, LogDir, LogError};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::kept::KeptMove;
use super::{Key, PlannedMove, change_futures, key, lack_of_room, on_disks};
use crate::config::keys;
use crate::machine::replication::move_pace::{Distance, Limit, MovePace, Progress, planned_rate};
use crate::partition::disk::log_dirs::LogDirs;
use crate::partition::disk::resources;
use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::Partition;
use crate::partition::writer::PartitionWriter;

pub(crate) struct Mover {
    pub(super) manager: Arc<ReplicaManager>,
    pub(super) dirs: Arc<LogDirs>,
    pub(super) kept: Option<KeptMove>,
    /// With its present limit.
    pace: Option<(Limit, MovePace)>,
    next_check: Instant,
    /// Of the steps since the last one that succeeded.
    shortage_count: u32,
}

/// The move that is being copied.
pub(super) struct Running {
    partition: Arc<Partition>,
    target: Arc<LogDir>,
    copy: LogCopy,
    progress: Progress,
    /// Of the rounds that have ended since a byte was copied.
    idle_round_count: u32,
}

/// Why a step did not succeed.
enum Setback {
    /// The log was closed. Its move begins again if it is opened again.
    Closed,
    Log(LogError),
    NoRoom(String),
}

impl Running {
    pub(super) fn key(&self) -> Key {
        key(&self.partition)
    }
}

impl Mover {
    /// Plans the moves again that the last run has left. The image must have reached the broker's registration.
    pub(crate) async fn new(manager: Arc<ReplicaManager>, dirs: Arc<LogDirs>, stop: &CancellationToken) -> Mover {
        let mover = Mover { manager, dirs, kept: None, pace: None, next_check: Instant::now(), shortage_count: 0 };
        for dir in mover.dirs.all() {
            let (listed, stop) = (Arc::clone(dir), stop.clone());
            let found =
                on_disks(&mover.dirs, move |_| resources::retry(|| stop.is_cancelled(), || listed.futures())).await;
            let mut unclaimed = Vec::new();
            for (topic_id, index, path) in found.unwrap_or_default() {
                let name = mover.manager.image().topic_by_id(topic_id).map(|topic| topic.name.clone());
                let one = name.map(|name| PlannedMove::new(TopicPartition::new(name, index), dir));
                let (mut planned, key) = (mover.manager.moves.planned.lock(), (topic_id, index));
                match one.filter(|one| one.path(key) == path && !planned.contains_key(&key)) {
                    Some(one) => drop(planned.insert(key, one)),
                    None => unclaimed.push(path),
                }
            }
            if let Err(error) = change_futures(&mover.dirs, dir, Vec::new(), unclaimed).await {
                warn!(%error, "the copies of abandoned moves take space until the next start");
            }
        }
        mover
    }

    /// Runs until `stop`, and ends between two steps.
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let manager = Arc::clone(&self.manager);
        loop {
            let pause = self.step(&mut *manager.moves.turn.lock().await).await;
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                () = std::future::ready(()), if pause.is_zero() => {}
                () = manager.moves.wake.notified() => {}
                () = sleep(pause) => {}
            }
        }
        // They keep their directories locked.
        *manager.moves.turn.lock().await = None;
        manager.moves.planned.lock().clear();
    }

    /// Returns the pause before the next step.
    async fn step(&mut self, turn: &mut Option<Running>) -> Duration {
        if Instant::now() >= self.next_check {
            self.next_check = Instant::now() + CHECK_INTERVAL;
            self.end_obsolete(turn).await;
            self.end_obsolete_kept().await;
        }
        let next = match turn {
            Some(running) => Some((Arc::clone(&running.partition), Arc::clone(&running.target))),
            None => self.next_move().await,
        };
        let Some((partition, target)) = next else { return self.move_kept().await.unwrap_or(CHECK_INTERVAL) };

        let stepped = match turn {
            None => self.begin(turn, &partition, &target).await,
            Some(running) if running.copy.is_round_over() => self.end_round(turn).await,
            Some(_) => self.copy(turn).await,
        };
        let cause = match stepped {
            Ok(pause) => {
                self.shortage_count = 0;
                return pause;
            }
            Err(Setback::Closed) => return CHECK_INTERVAL,
            Err(Setback::Log(error)) if error.shortage().is_some() && self.shortage_count < SHORTAGE_COUNT_MAX => {
                self.shortage_count += 1;
                return CHECK_INTERVAL;
            }
            Err(Setback::Log(error)) => error.to_string(),
            Err(Setback::NoRoom(cause)) => cause,
        };
        warn!(tp = %partition.tp(), to = %target.path().display(), cause, "a move to another log directory has failed");
        self.manager.moves.failures.lock().insert(key(&partition), cause);
        self.shortage_count = 0;
        *turn = None;
        self.end_obsolete(turn).await;
        Duration::ZERO
    }

    /// Ends the moves that have failed, and those of replicas that have left the broker or are in their target.
    async fn end_obsolete(&self, turn: &mut Option<Running>) {
        let (manager, moves, image) = (&self.manager, &self.manager.moves, Arc::clone(&self.manager.image()));
        let assigned_name = |(topic_id, index): &Key| {
            let topic = image.topic_by_id(*topic_id)?;
            topic.partitions.get(index)?.replicas.contains(&manager.node_id()).then(|| topic.name.clone())
        };
        // A log may be open a moment before the image that assigns it is in effect.
        let is_open = |(topic_id, index): &Key| {
            manager.partitions.topic_by_id(*topic_id).is_some_and(|topic| topic.partition(*index).is_some())
        };
        moves.failures.lock().retain(|key, _| is_open(key) || image.restorable.contains_key(&key.0));
        let is_obsolete = |key: &Key, one: &PlannedMove| {
            moves.failures.lock().contains_key(key)
                || match self.replica(key, one) {
                    Some(partition) => partition.is_in(one.target.path()),
                    None => assigned_name(key).as_ref() != Some(&one.tp.topic),
                }
        };
        // After a shortage the next check tries again.
        let _ = moves.end(turn, &self.dirs, is_obsolete).await;
    }

    fn replica(&self, key: &Key, one: &PlannedMove) -> Option<Arc<Partition>> {
        self.manager.partitions.partition(one.tp.topic.as_str(), key.1).filter(|found| found.topic_id == key.0)
    }

    /// A planned move whose log is open, or else a new one out of a directory that drains.
    async fn next_move(&self) -> Option<(Arc<Partition>, Arc<LogDir>)> {
        let (moves, dirs) = (&self.manager.moves, &self.dirs);
        let may_move = |partition: &Arc<Partition>| !partition.is_offline() && moves.failure(partition).is_none();
        let planned = moves.planned.lock().iter().find_map(|(key, one)| {
            let partition =
                self.replica(key, one).filter(|found| may_move(found) && !found.is_in(one.target.path()))?;
            Some((partition, Arc::clone(&one.target)))
        });
        let draining = Vec::from_iter(dirs.paths().into_iter().filter(|path| dirs.is_draining(path)));
        if planned.is_some() || draining.is_empty() {
            return planned;
        }

        let mut left = self.manager.partitions.all();
        left.retain(|partition| draining.iter().any(|path| partition.is_in(path)) && may_move(partition));
        if left.is_empty() {
            return None;
        }
        // The largest first, while there is most room.
        let rooms = on_disks(dirs, LogDirs::rooms).await;
        let room_bytes = rooms.iter().map(|(_, room_bytes)| *room_bytes).max().filter(|room_bytes| *room_bytes > 0)?;
        let sized = left.into_iter().map(|partition| (partition.view().size_bytes(), partition));
        let (size_bytes, partition) = sized.filter(|(size, _)| *size <= room_bytes).max_by_key(|(size, _)| *size)?;
        let target = dirs.choose(&rooms, size_bytes)?;
        let change = (key(&partition), Some(PlannedMove::new(partition.tp(), &target)));
        moves.change(&mut None, dirs, vec![change]).await.ok().map(|()| (partition, target))
    }

    async fn begin(
        &self,
        turn: &mut Option<Running>,
        partition: &Arc<Partition>,
        target: &Arc<LogDir>,
    ) -> Result<Duration, Setback> {
        let (dir, size_bytes) = (Arc::clone(target), partition.view().size_bytes());
        let copy = self.ask(partition, move |writer| dir.begin_copy(writer.log_mut())).await?.map_err(Setback::Log)?;
        info!(tp = %partition.tp(), to = %target.path().display(), size_bytes, "moving a replica to another log directory");
        let progress = Progress::new(self.manager.clock.mono(), i64::try_from(size_bytes).unwrap_or(i64::MAX));
        let (partition, target) = (Arc::clone(partition), Arc::clone(target));
        *turn = Some(Running { partition, target, copy, progress, idle_round_count: 0 });
        Ok(Duration::ZERO)
    }

    /// Copies one piece, if the pace allows it.
    async fn copy(&mut self, turn: &mut Option<Running>) -> Result<Duration, Setback> {
        let piece_bytes = match self.next_piece() {
            Ok(piece_bytes) => piece_bytes,
            Err(pause) => return Ok(pause),
        };
        let mut running = turn.take().ok_or(Setback::Closed)?;
        let (mut running, copied, room_bytes) = on_disks(&self.dirs, move |dirs| {
            let copied = running.copy.step(piece_bytes);
            let room_bytes = dirs.room_bytes(&running.target);
            (running, copied, room_bytes)
        })
        .await;

        let (now, bytes) = (self.manager.clock.mono(), copied.as_ref().map_or(0, |bytes| *bytes));
        if bytes > 0 {
            running.idle_round_count = 0;
        }
        let (pause, manager) = (self.count_piece(bytes), &self.manager);
        let copied_bytes = running.copy.size_bytes();
        manager.moves.planned.lock().entry(running.key()).and_modify(|one| one.copied_bytes = copied_bytes);
        let left_bytes = running.partition.view().size_bytes().saturating_sub(copied_bytes);
        if running.progress.is_stuck(now, i64::try_from(left_bytes).unwrap_or(i64::MAX))
            && let Some((limit, pace)) = &mut self.pace
            && let Some(rate) = pace.give_way(now, *limit)
        {
            warn!(tp = %running.partition.tp(), left_bytes, rate, "a move made no progress under its limit, which gives way for a while");
        }

        let lack = lack_of_room(running.target.path(), left_bytes, room_bytes);
        // A log that was closed has left its path, and its copy would go on failing.
        let is_open = manager.partitions.partition(running.partition.topic.as_str(), running.partition.index);
        *turn = is_open.filter(|open| Arc::ptr_eq(open, &running.partition)).map(|_| running);
        match (copied, lack) {
            _ if turn.is_none() => Err(Setback::Closed),
            (_, Some(lack)) => Err(Setback::NoRoom(lack)),
            (Err(error), None) => Err(Setback::Log(error.into())),
            (Ok(_), None) => Ok(pause),
        }
    }

    /// The bytes that may be copied now, or else how long to pause.
    pub(super) fn next_piece(&mut self) -> Result<u64, Duration> {
        let (manager, now) = (&self.manager, self.manager.clock.mono());
        let rate_max = manager.running_value(manager.node_id(), keys::REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND);
        let mut limit = Limit { rate_max: u64::try_from(rate_max).unwrap_or(1), is_strained: false };
        limit.is_strained = limit.is_adaptive() && manager.produce_latency.is_strained();
        let pace = self.pace.take().filter(|(before, _)| before.rate_max == limit.rate_max).map(|(_, pace)| pace);
        // A new pace begins at a quarter of its argument.
        let pace = pace.unwrap_or_else(|| MovePace::new(now, planned_rate(limit.rate_max).saturating_mul(4)));
        let (_, pace) = self.pace.insert((limit, pace));
        let piece_bytes = pace.piece_bytes(now, Distance::default()).min(limit.rate_max).min(PIECE_BYTES_MAX);
        pace.copied(Distance::default(), now, 0, limit).map_or(Ok(piece_bytes), Err)
    }

    /// Returns the pause that these bytes need.
    pub(super) fn count_piece(&mut self, bytes: u64) -> Duration {
        self.manager.metrics.moved_bytes.inc_by(bytes);
        let (now, pace) = (self.manager.clock.mono(), self.pace.as_mut());
        pace.and_then(|(limit, pace)| pace.copied(Distance::default(), now, bytes, *limit)).unwrap_or_default()
    }

    /// Switches to the copy if it lacks little, and otherwise begins the next round.
    async fn end_round(&self, turn: &mut Option<Running>) -> Result<Duration, Setback> {
        let mut running = turn.take().ok_or(Setback::Closed)?;
        let (partition, dirs) = (Arc::clone(&running.partition), Arc::clone(&self.dirs));
        let (running, switched) = self
            .ask(&partition, move |writer| {
                let switched = running.switch_if_close(writer, &dirs);
                (running, switched)
            })
            .await?;
        if matches!(switched, Ok(true)) {
            info!(tp = %partition.tp(), to = %running.target.path().display(), "the replica has moved to another log directory");
            self.manager.moves.planned.lock().remove(&running.key());
        } else {
            *turn = Some(running);
        }
        switched.map(|is_done| if is_done { Duration::ZERO } else { FLUSH_POLL }).map_err(Setback::Log)
    }

    async fn ask<T: Send + 'static>(
        &self,
        partition: &Arc<Partition>,
        call: impl FnOnce(&mut PartitionWriter) -> T + Send + 'static,
    ) -> Result<T, Setback> {
        let call = |writer: &mut PartitionWriter| (!writer.partition().is_offline()).then(|| call(writer));
        self.manager.workers().ask(partition, call).await.ok().flatten().ok_or(Setback::Closed)
    }
}

impl Running {
    fn switch_if_close(&mut self, writer: &mut PartitionWriter, dirs: &LogDirs) -> Result<bool, LogError> {
        // Rounds without any effect have missed a file, which the switch reports.
        if writer.log().uncopied_bytes(&self.copy) <= TAIL_BYTES_MAX || self.idle_round_count == IDLE_ROUND_COUNT_MAX {
            return writer.switch_dir(dirs, &self.target, &mut self.copy);
        }
        self.idle_round_count += 1;
        writer.log_mut().begin_round(&mut self.copy).map(|()| false)
    }
}

/// The worker copies this much itself, while its partitions wait.
const TAIL_BYTES_MAX: u64 = 4 << 20;
const PIECE_BYTES_MAX: u64 = 8 << 20;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const FLUSH_POLL: Duration = Duration::from_millis(1);
const IDLE_ROUND_COUNT_MAX: u32 = 3;
const SHORTAGE_COUNT_MAX: u32 = 30;
