//! Opens or creates the log of one replica.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{Offset, TopicId};
use thalweg_storage::{LogConfig, LogDir, OpenError, PartitionLog, ScrubError, is_damaged_topic_id};
use tracing::{error, info, warn};

use super::{Wanted, log_config, replica_settings};
use crate::partition::disk::log_dirs::{FoundLog, LogDirs};
use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::{NewPartition, Partition};
use crate::partition::replication::integrity::{Cause, DamagedReplica, Job};
use crate::partition::writer::{PartitionWriter, replica_of};
use crate::transport::open_files;

/// Why a replica has no open log.
enum Unopened {
    /// Its files in this directory are damaged or missing.
    Damaged(PathBuf, String),
    /// There is no space or no file descriptor for it now.
    Deferred,
    /// The cause has been logged.
    Other,
}

pub(super) fn open_one(
    manager: &ReplicaManager,
    dirs: &LogDirs,
    wanted: Wanted,
    found: Vec<FoundLog>,
) -> Option<PartitionWriter> {
    let log_config = log_config(manager, &wanted.config);
    let opened = match choose(found, wanted.topic_id) {
        Some(mut found) => {
            found.log.set_config(log_config);
            dirs.count(found.dir.path());
            Ok((found.dir, found.log))
        }
        None => open_or_create(dirs, &wanted, log_config),
    };
    manager.resources.set_deferred(&wanted.tp, matches!(opened, Err(Unopened::Deferred)));

    // The coordinator hears of a failure with the next heartbeat.
    let (dir, log) = match opened.and_then(|(dir, log)| check_segments(dirs, dir, log)) {
        Ok(opened) => opened,
        Err(Unopened::Damaged(dir, reason)) => {
            let (topic_id, cause) = (wanted.topic_id, Cause::Damage(reason));
            manager
                .partitions
                .note_damaged(wanted.tp, DamagedReplica { topic_id, dir, cause, active_epoch: None, job: Job::None });
            return None;
        }
        // A replica that waits for room is not offline: that would put its records in doubt.
        Err(Unopened::Deferred) => return None,
        Err(Unopened::Other) => {
            manager.partitions.note_unopened(wanted.topic_id, wanted.tp.partition);
            return None;
        }
    };

    let stored = dir.high_watermark(&wanted.tp);
    let partition = Partition::new(NewPartition {
        worker: manager.workers().owner_of(wanted.topic_id, wanted.tp.partition),
        topic_id: wanted.topic_id,
        index: wanted.tp.partition,
        dir: dir.path().to_owned(),
        view: log.view(),
        high_watermark: stored.unwrap_or(Offset::ZERO).max(log.log_start_offset()).min(log.log_end_offset()),
        topic: wanted.tp.topic,
        config: wanted.config,
    });

    let settings = replica_settings(manager, &partition.config());
    let replica = replica_of(manager.node_id(), settings, &partition);
    // After a clean shutdown the recovery point has proved that the log is complete.
    let is_proved = dir.clean_stop().is_some() && log.log_end_offset() > Offset::ZERO;
    let mut writer = PartitionWriter::new(Arc::new(partition), log, replica, manager.worker_env.clone());
    writer.set_unverified(if is_proved { Duration::ZERO } else { settings.lag_max });
    Some(writer)
}

fn check_segments(
    dirs: &LogDirs,
    dir: Arc<LogDir>,
    log: PartitionLog,
) -> Result<(Arc<LogDir>, PartitionLog), Unopened> {
    match log.snapshot().check_segment_ends() {
        Ok(()) => {}
        Err(ScrubError::Io(error)) => {
            warn!(tp = %log.topic_partition(), %error, "the sealed segments are left to the scrub")
        }
        Err(ScrubError::Damaged(damage)) => {
            dirs.discount(dir.path());
            return Err(Unopened::Damaged(dir.path().to_owned(), damage.to_string()));
        }
    }
    Ok((dir, log))
}

fn open_or_create(dirs: &LogDirs, wanted: &Wanted, config: LogConfig) -> Result<(Arc<LogDir>, PartitionLog), Unopened> {
    if dirs.is_undeleted(&wanted.tp) {
        return Err(Unopened::Deferred);
    }

    // A log that could not be opened at start, or was half created, is still in its directory.
    for dir in dirs.all() {
        match dir.open_partition(&wanted.tp, wanted.topic_id, config.clone()) {
            Ok(log) => {
                dirs.count(dir.path());
                return Ok((Arc::clone(dir), log));
            }
            Err(OpenError::NotFound { .. } | OpenError::LogDirOffline) => {}
            Err(error) if error.shortage().is_some() => return Err(Unopened::Deferred),
            Err(error @ OpenError::Corrupt { .. }) => {
                return Err(Unopened::Damaged(dir.path().to_owned(), error.to_string()));
            }
            // The log belongs to a deleted topic, and was kept only because it is damaged.
            Err(error @ OpenError::OtherTopicId { .. }) if wanted.is_current => {
                match dir.set_aside_partition(&wanted.tp) {
                    Ok(name) => warn!(tp = %wanted.tp, %error, %name, "a log is set aside, and another one begun"),
                    Err(error) if error.shortage().is_some() => return Err(Unopened::Deferred),
                    Err(error) => {
                        error!(tp = %wanted.tp, %error, "a log cannot be set aside");
                        return Err(Unopened::Other);
                    }
                }
            }
            Err(error) => {
                error!(tp = %wanted.tp, %error, "a partition is not served: its log cannot be opened");
                return Err(Unopened::Other);
            }
        }
    }

    if let Some(restored) = restore(dirs, wanted, &config) {
        return restored;
    }
    let had_records = |dir: &&Arc<LogDir>| !dir.is_offline() && dir.flushed_offset(&wanted.tp) > Offset::ZERO;
    if let Some(dir) = dirs.all().iter().find(had_records).filter(|_| !wanted.is_new) {
        let (path, end) = (dir.path().join(wanted.tp.to_string()), dir.flushed_offset(&wanted.tp));
        let reason = format!("{} is missing; it had records up to offset {end}", path.display());
        return Err(Unopened::Damaged(dir.path().to_owned(), reason));
    }
    if !dirs.is_whole() && !wanted.is_spare && !wanted.is_new {
        // A new, empty log would be taken for the replica that the ISR or the ELR names.
        error!(tp = %wanted.tp, "a partition is not served: its log may be in a log directory that does not work");
        return Err(Unopened::Other);
    }

    if open_files::too_many_for_partition(dirs.partition_count()).is_some() {
        return Err(Unopened::Deferred);
    }
    let Some(dir) = dirs.place() else {
        error!(tp = %wanted.tp, "a partition cannot be made: no log directory works");
        return Err(Unopened::Other);
    };
    match dir.create_partition(&wanted.tp, wanted.topic_id, config) {
        Ok(log) => {
            info!(tp = %wanted.tp, topic_id = %wanted.topic_id, dir = %dir.path().display(), "partition made");
            Ok((dir, log))
        }
        Err(error) => {
            dirs.discount(dir.path());
            if error.shortage().is_some() {
                return Err(Unopened::Deferred);
            }
            error!(tp = %wanted.tp, %error, "a partition cannot be made");
            Err(Unopened::Other)
        }
    }
}

/// Opens the log that was kept at the topic's deletion. `None` if an empty one may take its place.
fn restore(
    dirs: &LogDirs,
    wanted: &Wanted,
    config: &LogConfig,
) -> Option<Result<(Arc<LogDir>, PartitionLog), Unopened>> {
    let failed = |error: OpenError| {
        if error.shortage().is_some() {
            return Unopened::Deferred;
        }
        error!(tp = %wanted.tp, %error, "a partition is not served: its log cannot be restored");
        Unopened::Other
    };
    let (dir, kept) = match dirs.restore_kept(wanted.topic_id, &wanted.tp) {
        Ok(found) => found?,
        Err(error) => return Some(Err(failed(error))),
    };
    let damaged = |reason| Some(Err(Unopened::Damaged(dir.path().to_owned(), reason)));
    match dir.open_partition(&wanted.tp, wanted.topic_id, config.clone()) {
        Ok(log) => {
            dirs.count(dir.path());
            Some(Ok((Arc::clone(&dir), log)))
        }
        // Else: 1. the broker lists the log for an undeletion; 2. it gives the log up for space; 3. it is elected for that log;
        // 4. it leads with an empty one.
        Err(OpenError::NotFound { .. }) => {
            let is_needed = wanted.is_counted_on && kept.log_end_offset > Offset::ZERO;
            if !is_needed || wanted.accepted_loss.may_cover(kept.leader_epoch) {
                return None;
            }
            damaged(format!(
                "the log was removed while its topic was deleted; it had records up to {}",
                kept.log_end_offset
            ))
        }
        Err(error @ OpenError::Corrupt { .. }) => {
            // The recovery point may be the only evidence of the damage.
            dirs.write_checkpoints();
            damaged(error.to_string())
        }
        Err(error) => Some(Err(failed(error))),
    }
}

/// Returns the log with this topic id, and sets the partition's other logs aside.
fn choose(mut found: Vec<FoundLog>, topic_id: TopicId) -> Option<FoundLog> {
    let at = found.iter().position(|one| one.log.topic_id() == topic_id);
    let chosen = at.map(|at| found.swap_remove(at));
    // One whose `partition.metadata` is damaged is closed, and opened again with the right id.
    found.retain(|one| chosen.is_some() || !is_damaged_topic_id(one.log.topic_id(), topic_id));
    FoundLog::set_aside_all(found);
    chosen
}
