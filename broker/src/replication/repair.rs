//! Carries out the steps of [`crate::machine::repair`] for the reconciler. Reading and rewriting files happens in the background.

use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{ErrorCode, LeaderEpoch, TopicPartition};
use thalweg_proto::v1::replicas_client::ReplicasClient;
use thalweg_proto::{LEVEL_OF_REPAIR, v1};
use thalweg_storage::{LogConfig, LogDir, OpenError};
use tokio::task::{JoinSet, spawn_blocking};
use tracing::{error, info, warn};

use crate::cluster::rpc::in_time;
use crate::machine::image::Image;
use crate::machine::loss_guard::AcceptedLoss;
use crate::machine::repair::RepairStep;
use crate::partition::integrity::{Cause, DamagedReplica, Job};
use crate::partition::log_dirs::LogDirs;
use crate::partition::manager::ReplicaManager;

pub(super) struct ReplicaRepair {
    manager: Arc<ReplicaManager>,
    dirs: Arc<LogDirs>,
    jobs: JoinSet<()>,
    /// At most one call to the coordinator is in flight.
    call: JoinSet<()>,
    /// Damaged copies that were set aside, until their replica is in sync. `None` until the directories are listed.
    copies: Option<Vec<(TopicPartition, std::path::PathBuf)>>,
}

impl ReplicaRepair {
    pub fn new(manager: Arc<ReplicaManager>, dirs: Arc<LogDirs>) -> ReplicaRepair {
        ReplicaRepair { manager, dirs, jobs: JoinSet::new(), call: JoinSet::new(), copies: None }
    }

    /// Takes the next step for each damaged replica. Returns the partitions whose logs can be opened or created now.
    pub async fn step(&mut self, image: &Image) -> Vec<TopicPartition> {
        self.close_failed().await;
        self.withdraw(image);
        let done = self.start_jobs(image);
        if !done.is_empty() {
            self.copies = None;
        }
        self.remove_copies(image).await;
        self.restore_copies(image);
        done
    }

    /// Closes the logs that failed on a disk that works.
    async fn close_failed(&self) {
        let partitions = &self.manager.partitions;
        let failed = std::mem::take(&mut partitions.integrity.state().failed);
        for (tp, cause) in failed {
            let found = partitions.partition(tp.topic.as_str(), tp.partition);
            let Some(partition) = found.filter(|partition| partition.is_offline()) else { continue };
            let Some(dir) = self.dirs.at(&partition.dir).filter(|dir| !dir.is_offline()).cloned() else { continue };
            let Ok(writer) = self.manager.workers().release(&partition).await else { continue };
            let (topic_id, active_epoch) = (partition.topic_id, writer.replica().known_epoch());
            let replica = DamagedReplica {
                topic_id,
                dir: partition.dir.clone(),
                cause: cause.clone(),
                active_epoch,
                job: Job::Running,
            };
            partitions.integrity.damaged(tp.clone(), replica);
            partitions.remove_one(&partition);
            self.dirs.discount(&partition.dir);
            let log = writer.into_log(ErrorCode::KafkaStorageError);
            let closed = spawn_blocking(move || {
                drop(log);
                let marked = match cause {
                    Cause::Damage(_) => dir.mark_damaged(&tp),
                    Cause::NoSource(copy) => dir.restore_damaged_copy(&tp, &copy),
                    Cause::Io | Cause::Operator | Cause::Outdated(_) => Ok(()),
                };
                if let Err(error) = marked {
                    warn!(%tp, %error, "the damage cannot be recorded; after a restart only the scrub finds it again");
                }
                partition.integrity().job_ended(&tp, Job::None);
            });
            // Cancelled only at shutdown.
            let _ = closed.await;
        }
    }

    /// With no replica left that may lead, a rebuild cannot finish. If the damaged copy holds more than was copied so far, it becomes
    /// the replica again, so that an unclean election can choose it.
    fn restore_copies(&mut self, image: &Image) {
        let (manager, dirs) = (&self.manager, &self.dirs);
        let Some(copies) = &mut self.copies else { return };
        copies.retain(|(tp, path)| {
            let registered = image.partition(tp.topic.as_str(), tp.partition);
            let has_no_source = registered.is_some_and(|found| found.isr.is_empty() && found.elr.is_empty());
            let partition = manager.partitions.partition(tp.topic.as_str(), tp.partition);
            let Some(partition) = partition.filter(|found| has_no_source && path.starts_with(&found.dir)) else {
                return true;
            };
            let bytes = dirs.at(&partition.dir).and_then(|dir| dir.damaged_copy_bytes(path, partition.topic_id).ok());
            let is_better = bytes.is_some_and(|bytes| bytes > partition.view().size_bytes());
            if is_better {
                let cause = Cause::NoSource(path.clone());
                manager.workers().tell(&partition, |writer| writer.take_out_of_service(cause));
            }
            !is_better
        });
    }

    /// Below level 8 heartbeats alone report damaged replicas, and their repair waits for the next leader epoch or restart.
    fn withdraw(&mut self, image: &Image) {
        self.call.try_join_next();
        let (manager, node) = (Arc::clone(&self.manager), self.manager.node_id());
        let Some(broker) =
            image.brokers.get(&node).filter(|_| self.call.is_empty() && image.level() >= LEVEL_OF_REPAIR)
        else {
            return;
        };
        let mut replicas = manager.partitions.integrity.withdrawals(node, image);
        replicas.extend(std::mem::take(&mut manager.partitions.integrity.state().handovers).into_values());
        if replicas.is_empty() {
            return;
        }
        let request = v1::WithdrawReplicasRequest { broker_id: node.0, broker_epoch: broker.epoch.0, replicas };
        self.call.spawn(async move {
            let call = manager.coordinators.call(CALL_TIMEOUT, |channel| {
                let request = request.clone();
                async move { in_time(CALL_TIMEOUT, ReplicasClient::new(channel).withdraw_replicas(request)).await }
            });
            if let Err(error) = call.await {
                warn!(%error, "replicas cannot be withdrawn, trying again");
            }
        });
    }

    fn start_jobs(&mut self, image: &Image) -> Vec<TopicPartition> {
        while self.jobs.try_join_next().is_some() {}
        let (manager, integrity) = (&self.manager, &self.manager.partitions.integrity);
        let mut state = integrity.state();
        let mut done = Vec::new();
        for (tp, replica) in &mut state.damaged {
            let step = replica.next_step(tp, manager.node_id(), image);
            match (&replica.job, step) {
                (Job::Done, _) => done.push(tp.clone()),
                (Job::Running, _) | (_, RepairStep::Wait | RepairStep::Withdraw(_)) => {}
                (Job::None | Job::Surveyed(_), _) => {
                    let Some(dir) = self.dirs.at(&replica.dir).filter(|_| self.jobs.len() < JOBS_MAX).cloned() else {
                        continue;
                    };
                    replica.job = Job::Running;
                    let config = LogConfig::from_topic(&manager.topic_config(image, tp.topic.as_str()));
                    let (integrity, tp, replica) = (Arc::clone(integrity), tp.clone(), replica.clone());
                    self.jobs.spawn(async move {
                        let name = tp.clone();
                        let job = spawn_blocking(move || match step {
                            RepairStep::Salvage(epoch) => salvage(&dir, &name, &replica, config, epoch),
                            _ => set_aside(
                                &dir,
                                &name,
                                step == RepairStep::Release || matches!(replica.cause, Cause::Operator),
                            ),
                        });
                        match job
                            .await
                            .map_err(|error| error.to_string())
                            .and_then(|done| done.map_err(|error| error.to_string()))
                        {
                            Ok(()) => integrity.job_ended(&tp, Job::Done),
                            Err(error) => {
                                error!(%tp, error, "the replica cannot be repaired");
                                if let RepairStep::Salvage(epoch) = step {
                                    integrity.salvage_failed(&tp, epoch, &error);
                                }
                                tokio::time::sleep(RETRY_PAUSE).await;
                                integrity.job_ended(&tp, Job::None);
                            }
                        }
                    });
                }
            }
        }
        state.damaged.retain(|_, replica| !matches!(replica.job, Job::Done));
        manager.metrics.replicas_repaired.inc_by(done.len() as u64);
        manager.metrics.replicas_damaged.set((state.damaged.len() + state.ahead.len()) as i64);
        done
    }

    /// Deletes a damaged copy once its replacement is in sync: until then the leader's log may turn out to be damaged too. It goes
    /// earlier if the disk is nearly full and two other replicas are in sync.
    async fn remove_copies(&mut self, image: &Image) {
        if self.copies.is_none() {
            let dirs = Arc::clone(&self.dirs);
            let list = move || dirs.all().iter().flat_map(|dir| dir.damaged_copies().unwrap_or_default()).collect();
            self.copies = spawn_blocking(list).await.ok();
        }
        let (manager, dirs) = (&self.manager, &self.dirs);
        let Some(copies) = &mut self.copies else { return };
        copies.retain(|(tp, path)| {
            let is_named = |name: &str| {
                name == tp.topic.as_str()
                    || (tp.topic.as_str().len() >= SHORTENED_LEN_MIN && name.starts_with(tp.topic.as_str()))
            };
            let topics = || image.topics().filter(|topic| is_named(topic.name.as_str()));
            let partitions = topics().filter_map(|topic| topic.partitions.get(&tp.partition));
            let hosted = partitions.filter(|partition| partition.replicas.contains(&manager.node_id()));
            let reserve = manager.config.properties.number("log.dir.reserve.bytes").unsigned_abs();
            let is_full = dirs.free_bytes(path).is_some_and(|free| free <= reserve.saturating_mul(2));
            let mut copying = hosted.filter(|partition| !partition.isr.contains(&manager.node_id()));
            let is_needed = copying.any(|partition| !is_full || partition.isr.len() < 2);
            if !is_needed && topics().any(|topic| matches!(image.accepted_loss(topic.id, tp.partition), AcceptedLoss::At(_))) {
                warn!(%tp, "keeping the damaged copy as stray data: it may hold records that an unclean election gave up");
                let dir = path.parent().and_then(|parent| dirs.at(parent));
                if let Some(Err(error)) = dir.map(|dir| dir.keep_damaged_copy(tp, path)) {
                    warn!(%tp, %error, path = %path.display(), "the damaged copy keeps its name");
                }
                return false;
            }
            if !is_needed {
                info!(%tp, path = %path.display(), "deleting the damaged copy");
                dirs.remove_retired(vec![path.clone()], if is_full { Duration::ZERO } else { DELETE_DELAY });
            }
            is_needed
        });
    }
}

fn salvage(
    dir: &LogDir,
    tp: &TopicPartition,
    replica: &DamagedReplica,
    config: LogConfig,
    epoch: LeaderEpoch,
) -> Result<(), OpenError> {
    let survey =
        dir.salvage(tp, &config, epoch).map_err(|source| OpenError::Io { path: dir.path().to_owned(), source })?;
    for lost in &survey.lost {
        warn!(%tp, from = %lost.start, to = %lost.end, "an operator has accepted the loss of these offsets");
    }
    // The first opening rebuilds indexes and epochs, which must not hold up the reconciler.
    dir.open_partition(tp, replica.topic_id, config).map(drop)
}

/// `is_kept`: the files stay as stray data until an operator deletes them.
fn set_aside(dir: &LogDir, tp: &TopicPartition, is_kept: bool) -> Result<(), OpenError> {
    warn!(%tp, "setting the replica's files aside");
    match if is_kept { dir.set_aside_partition(tp).map(drop) } else { dir.set_aside_damaged(tp) } {
        Err(OpenError::NotFound { .. }) => dir.forget_missing(|other| other != tp),
        other => other,
    }
}

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_secs(5);
const JOBS_MAX: usize = 16;
const DELETE_DELAY: Duration = Duration::from_secs(60);
/// A topic name of this length in a directory's name may be the prefix of a longer one.
const SHORTENED_LEN_MIN: usize = 190;
