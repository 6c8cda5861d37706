//! Carries out the steps of [`crate::machine::replication::repair`] for the reconciler. Reading and rewriting files happens in the background.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{ErrorCode, LeaderEpoch, TopicPartition};
use thalweg_proto::v1;
use thalweg_proto::v1::replicas_client::ReplicasClient;
use thalweg_storage::{Disposal, LogConfig, LogDir, OpenError};
use thalweg_world::lasting::{LEADER_CHANGE, Lasting};
use tokio::sync::oneshot;
use tokio::task::{JoinSet, spawn_blocking};
use tracing::{error, info, warn};

use crate::cluster::rpc::in_time;
use crate::config::keys;
use crate::machine::image::Image;
use crate::machine::replication::loss_guard::AcceptedLoss;
use crate::machine::replication::repair::RepairStep;
use crate::partition::disk::log_dirs::LogDirs;
use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::Partition;
use crate::partition::replication::integrity::{Cause, DamagedReplica, Integrity, Job};
use crate::tier::damaged_copies::BucketChecks;

pub(super) struct ReplicaRepair {
    manager: Arc<ReplicaManager>,
    dirs: Arc<LogDirs>,
    jobs: JoinSet<()>,
    /// At most one call to the coordinator is in flight.
    call: JoinSet<()>,
    /// Damaged copies that were set aside, until their replica is in sync. `None` until the directories are listed.
    copies: Option<Vec<(TopicPartition, PathBuf)>>,
    listing: Option<oneshot::Receiver<Vec<(TopicPartition, PathBuf)>>>,
    bucket_checks: BucketChecks,
}

impl ReplicaRepair {
    pub(super) fn new(manager: Arc<ReplicaManager>, dirs: Arc<LogDirs>) -> ReplicaRepair {
        ReplicaRepair {
            manager,
            dirs,
            jobs: JoinSet::new(),
            call: JoinSet::new(),
            copies: None,
            listing: None,
            bucket_checks: BucketChecks::default(),
        }
    }

    /// Takes the next step for each damaged replica. Returns the partitions whose logs can be opened or created now.
    pub(super) fn step(&mut self, image: &Image) -> Vec<TopicPartition> {
        self.withdraw(image);
        let done = self.start_jobs(image);
        if !done.is_empty() {
            (self.copies, self.listing) = (None, None);
        }
        self.list_copies();
        self.remove_copies(image);
        self.restore_copies(image);
        done
    }

    /// Takes the logs that failed on a disk that works from their workers, and closes them in the background.
    pub(super) async fn close_failed(&mut self) {
        let partitions = &self.manager.partitions;
        let mut causes = std::mem::take(&mut partitions.integrity.state().failed);
        let works = |partition: &Partition| self.dirs.at(&partition.dir()).is_some_and(|dir| !dir.is_offline());
        let found = causes.keys().filter_map(|tp| partitions.partition(tp.topic.as_str(), tp.partition));
        let failed: Vec<_> = found.filter(|partition| partition.is_offline() && works(partition)).collect();
        if failed.is_empty() {
            return;
        }

        let (mut closing, mut released) = (Vec::new(), Vec::new());
        for writer in self.manager.workers().release_all(&failed).await {
            let partition = Arc::clone(writer.partition());
            let (tp, dir) = (partition.tp(), self.dirs.at(&partition.dir()).cloned());
            let Some((dir, cause)) = dir.zip(causes.remove(&tp)) else { continue };
            let replica = DamagedReplica {
                topic_id: partition.topic_id,
                dir: partition.dir(),
                cause: cause.clone(),
                active_epoch: writer.replica().known_epoch(),
                job: Job::Running,
            };
            partitions.integrity.damaged(tp.clone(), replica);
            self.dirs.discount(&partition.dir());
            closing.push((dir, tp, cause, writer.into_log(ErrorCode::KafkaStorageError)));
            released.push(partition);
        }
        partitions.remove(&released);

        let integrity = Arc::clone(&partitions.integrity);
        self.jobs.spawn_blocking(move || {
            for (dir, tp, cause, log) in closing {
                drop(log);
                let marked = match cause {
                    Cause::Damage(_) => dir.mark_damaged(&tp),
                    Cause::NoSource(copy) => dir.restore_damaged_copy(&tp, &copy),
                    Cause::Io | Cause::Operator | Cause::Outdated(_) => Ok(()),
                };
                if let Err(error) = marked {
                    warn!(%tp, %error, "the damage cannot be recorded; after a restart only the scrub finds it again");
                }
                integrity.job_ended(&tp, Job::None);
            }
        });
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
            let Some(partition) = partition.filter(|found| has_no_source && path.starts_with(found.dir())) else {
                return true;
            };
            let bytes = dirs.at(&partition.dir()).and_then(|dir| dir.damaged_copy_bytes(path, partition.topic_id).ok());
            let is_better = bytes.is_some_and(|bytes| bytes > partition.view().size_bytes());
            if is_better {
                let cause = Cause::NoSource(path.clone());
                manager.workers().send(&partition, |writer| writer.take_out_of_service(cause));
            }
            !is_better
        });
    }

    fn withdraw(&mut self, image: &Image) {
        self.call.try_join_next();
        let (manager, node) = (Arc::clone(&self.manager), self.manager.node_id());
        let Some(broker) = image.brokers.get(&node).filter(|_| self.call.is_empty()) else {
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
            static FAILURES: Lasting = Lasting::new();
            if let Err(error) = call.await {
                if let Some(lasted_seconds) = FAILURES.failed_for(LEADER_CHANGE) {
                    warn!(%error, lasted_seconds, "replicas cannot be withdrawn, trying again");
                }
            } else if let Some(lasted_seconds) = FAILURES.ended() {
                info!(lasted_seconds, "replicas can be withdrawn again");
            }
        });
    }

    fn start_jobs(&mut self, image: &Image) -> Vec<TopicPartition> {
        while self.jobs.try_join_next().is_some() {}
        let (manager, integrity) = (&self.manager, &self.manager.partitions.integrity);
        let mut state = integrity.state();
        let mut done = Vec::new();
        let mut batches: BTreeMap<(PathBuf, Disposal), Vec<TopicPartition>> = BTreeMap::new();
        for (tp, replica) in &mut state.damaged {
            let step = replica.next_step(tp, manager.node_id(), image);
            match (&replica.job, step) {
                (Job::Done, _) => done.push(tp.clone()),
                (Job::Running, _) | (_, RepairStep::Wait | RepairStep::Withdraw(_)) => {}
                (Job::None | Job::Surveyed(_), _) if self.jobs.len() >= JOBS_MAX => {}
                (Job::None | Job::Surveyed(_), RepairStep::Salvage(epoch)) => {
                    let Some(dir) = self.dirs.at(&replica.dir).cloned() else { continue };
                    replica.job = Job::Running;
                    let config = LogConfig::from_topic(&manager.topic_config(image, tp.topic.as_str()));
                    let (name, replica) = (tp.clone(), replica.clone());
                    let job = move || salvage(&dir, &name, &replica, config, epoch);
                    self.jobs.spawn(run_job(Arc::clone(integrity), vec![tp.clone()], Some(epoch), job));
                }
                (Job::None | Job::Surveyed(_), RepairStep::Rebuild | RepairStep::Release) => {
                    let disposal = if image.deletion_index(&tp.topic, replica.topic_id).is_some() {
                        Disposal::Delete
                    } else if step == RepairStep::Release || matches!(replica.cause, Cause::Operator) {
                        Disposal::Stray
                    } else {
                        Disposal::Damaged
                    };
                    warn!(%tp, "setting the replica's files aside");
                    replica.job = Job::Running;
                    batches.entry((replica.dir.clone(), disposal)).or_default().push(tp.clone());
                }
            }
        }

        for ((path, disposal), partitions) in batches {
            let (dirs, names) = (Arc::clone(&self.dirs), partitions.clone());
            let job = move || dirs.dispose(dirs.at(&path).ok_or(OpenError::LogDirOffline)?, &partitions, disposal);
            self.jobs.spawn(run_job(Arc::clone(integrity), names, None, job));
        }

        state.damaged.retain(|_, replica| !matches!(replica.job, Job::Done));
        manager.metrics.replicas_repaired.inc_by(done.len() as u64);
        manager.metrics.replicas_damaged.set((state.damaged.len() + state.ahead.len()) as i64);
        done
    }

    /// Lists the directories in the background if the damaged copies are not known.
    fn list_copies(&mut self) {
        if self.copies.is_some() {
            return;
        }
        let listing = self.listing.get_or_insert_with(|| {
            let (sender, listing) = oneshot::channel();
            let (dirs, integrity) = (Arc::clone(&self.dirs), Arc::clone(&self.manager.partitions.integrity));
            self.jobs.spawn_blocking(move || {
                // A newer listing may have replaced this one.
                let _ =
                    sender.send(dirs.all().iter().flat_map(|dir| dir.damaged_copies().unwrap_or_default()).collect());
                integrity.repair_wanted.notify_one();
            });
            listing
        });
        self.copies = listing.try_recv().ok();
    }

    /// Deletes a damaged copy once its replacement is in sync: until then the leader's log may turn out to be damaged too. It goes
    /// earlier if the disk is nearly full and two other replicas are in sync.
    fn remove_copies(&mut self, image: &Image) {
        let (manager, dirs) = (&self.manager, &self.dirs);
        let Some(copies) = &mut self.copies else { return };
        copies.retain(|(tp, path)| {
            let (name, may_be_cut) = (tp.topic.as_str(), tp.topic.as_str().len() >= SHORTENED_LEN_MIN);
            let topics = || image.topics_with_prefix(name).take_while(|topic| may_be_cut || topic.name == tp.topic);
            let partitions = topics().filter_map(|topic| topic.partitions.get(&tp.partition));
            let hosted = partitions.filter(|partition| partition.replicas.contains(&manager.node_id()));
            let reserve = manager.config.properties.read(keys::LOG_DIR_RESERVE_BYTES);
            let is_full = dirs.free_bytes(path).is_some_and(|free| free <= reserve.saturating_mul(2));
            let mut copying = hosted.filter(|partition| !partition.isr.contains(&manager.node_id()));
            if copying.any(|partition| !is_full || partition.isr.len() < 2) {
                return true;
            }

            let replicas = topics().filter_map(|topic| manager.partitions.partition(topic.name.as_str(), tp.partition));
            let Some(is_whole) = self.bucket_checks.is_whole(manager, path, replicas.collect()) else { return true };
            if !is_whole || topics().any(|topic| matches!(image.accepted_loss(topic.id, tp.partition), AcceptedLoss::At(_))) {
                warn!(%tp, "keeping the damaged copy as stray data: it may hold records that an unclean election gave up, or that the bucket has lost");
                let dir = path.parent().and_then(|parent| dirs.at(parent));
                if let Some(Err(error)) = dir.map(|dir| dir.keep_damaged_copy(tp, path)) {
                    warn!(%tp, %error, path = %path.display(), "the damaged copy keeps its name");
                }
                return false;
            }

            info!(%tp, path = %path.display(), "deleting the damaged copy");
            dirs.remove_retired(vec![path.clone()], if is_full { Duration::ZERO } else { DELETE_DELAY });
            false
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

/// Runs a job on the files of damaged replicas. `salvage_epoch`: that of [`RepairStep::Salvage`].
async fn run_job(
    integrity: Arc<Integrity>,
    partitions: Vec<TopicPartition>,
    salvage_epoch: Option<LeaderEpoch>,
    job: impl FnOnce() -> Result<(), OpenError> + Send + 'static,
) {
    let ended = spawn_blocking(job).await.map_err(|error| error.to_string());
    let Err(error) = ended.and_then(|result| result.map_err(|error| error.to_string())) else {
        return partitions.iter().for_each(|tp| integrity.job_ended(tp, Job::Done));
    };
    for tp in &partitions {
        error!(%tp, error, "the replica cannot be repaired");
        if let Some(epoch) = salvage_epoch {
            integrity.salvage_failed(tp, epoch, &error);
        }
    }
    tokio::time::sleep(RETRY_PAUSE).await;
    partitions.iter().for_each(|tp| integrity.job_ended(tp, Job::None));
}

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_secs(5);
const JOBS_MAX: usize = 16;
const DELETE_DELAY: Duration = Duration::from_secs(60);
/// A topic name of this length in a directory's name may be the prefix of a longer one.
const SHORTENED_LEN_MIN: usize = 190;
