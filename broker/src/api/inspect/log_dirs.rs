//! Reports the moves between this broker's log directories, and takes orders for them.

use std::collections::BTreeSet;
use std::sync::Arc;

use thalweg_inspect::log_dirs::{Arrival, DirOrder, DirReport, StuckReplica};
use thalweg_model::{ErrorCode, PartitionIndex, Refusal, TopicPartition};
use thalweg_storage::{KeptLog, LogDir};

use super::INVALID;
use super::health::on_disks;
use crate::api::admin::alter_replica_log_dirs::{named_dir, request_moves};
use crate::api::admin::describe_log_dirs::shown_path;
use crate::api::services::Services;
use crate::partition::disk::log_dirs::LogDirs;
use crate::partition::manager::HasReplicaManager;

pub(super) async fn report(services: &Services) -> Vec<DirReport> {
    // The plan first: a move that ends meanwhile is then missed only if its replica is seen in its target.
    let partitions = Vec::from_iter(services.partitions.all().into_iter().map(|partition| {
        let (planned, failure) = (services.moves.planned(&partition), services.moves.failure(&partition));
        (partition.dir(), partition, planned, failure)
    }));
    let manager = services.replica_manager();
    let report = move |dirs: &LogDirs| {
        let most_room = dirs.rooms().into_iter().map(|(_, room_bytes)| room_bytes).max();
        let report = |dir: &Arc<LogDir>| {
            let (is_draining, room_bytes) = (dirs.is_draining(dir.path()), dirs.room_bytes(dir));
            let mut report =
                DirReport { path: shown_path(dir.path()), is_draining, room_bytes, ..DirReport::default() };
            let mut open = BTreeSet::new();
            for (path, replica, planned, failure) in &partitions {
                let (topic, partition) = (replica.topic.to_string(), replica.index.0);
                let size_bytes = replica.view().size_bytes();
                if path == dir.path() {
                    open.insert(replica.tp().to_string());
                    report.replica_count += 1;
                    report.size_bytes += size_bytes;
                    let offline = replica.is_offline().then(|| "the replica is offline".to_owned());
                    let obstacle =
                        || offline.or(obstacle(size_bytes, most_room)).filter(|_| is_draining && planned.is_none());
                    report.stuck.extend(failure.clone().or_else(obstacle).map(|cause| StuckReplica {
                        topic,
                        partition,
                        cause,
                    }));
                } else if let Some(planned) = planned.as_ref().filter(|one| Arc::ptr_eq(&one.target, dir)) {
                    report.arriving.push(Arrival { topic, partition, size_bytes, copied_bytes: planned.copied_bytes });
                }
            }
            if is_draining {
                report.other_folders = folders_with_records(dirs, dir)?;
                report.other_folders.retain(|name| !open.contains(name));
                // Nobody would remove their records once the directory is retired.
                report.replica_count += dir.deleted().ok()?.len() as u64;
                for kept in dirs.kept().into_iter().filter(|kept| kept.dir == dir.path()) {
                    report.replica_count += 1;
                    report.size_bytes += kept.size_bytes;
                    let cause = manager.moves.kept_failure(&kept).or_else(|| obstacle(kept.size_bytes, most_room));
                    let topic = manager.image().restorable.get(&kept.log.topic_id).map(|topic| topic.name.clone());
                    report.stuck.extend(cause.map(|cause| StuckReplica {
                        topic: topic.unwrap_or_default(),
                        partition: kept.log.partition.0,
                        cause: format!(
                            "{cause}; the topic is deleted, and `thalweg topic delete --purge` removes its logs"
                        ),
                    }));
                }
            }
            Some(report)
        };
        dirs.all().iter().filter(|dir| !dir.is_offline()).filter_map(report).collect()
    };
    on_disks(services, report).await.unwrap_or_default()
}

/// Why a drain leaves a log of this size where it is.
fn obstacle(size_bytes: u64, most_room: Option<u64>) -> Option<String> {
    match most_room {
        None => Some("no other log directory takes replicas".to_owned()),
        Some(room) => {
            (room < size_bytes.max(1)).then(|| format!("no other log directory has room for its {size_bytes} bytes"))
        }
    }
}

/// `None` if the directory cannot be listed, which must not pass for an empty one.
fn folders_with_records(dirs: &LogDirs, dir: &LogDir) -> Option<Vec<String>> {
    let has_records = |name: &String| {
        TopicPartition::from_dir_name(name).is_some() || (name.ends_with("-stray") && !KeptLog::is_name(name))
    };
    Some(dirs.disk().list(dir.path()).ok()?.into_iter().map(|entry| entry.name).filter(has_records).collect())
}

/// A drain that cannot finish would fill the other directories, and leave this one unused.
async fn check_room(services: &Services, dir: &Arc<LogDir>) -> Result<(), Refusal> {
    let inside = services.partitions.all().into_iter().filter(|partition| partition.is_in(dir.path()));
    let size_bytes: u64 = inside.map(|partition| partition.view().size_bytes()).sum();
    let mut others = on_disks(services, LogDirs::rooms).await.unwrap_or_default();
    others.retain(|(other, _)| !Arc::ptr_eq(other, dir));
    let room_bytes: u64 = others.iter().map(|(_, room_bytes)| room_bytes).sum();
    if others.is_empty() || size_bytes <= room_bytes {
        return Ok(());
    }
    let message = format!(
        "its replicas take {size_bytes} bytes, and the other log directories have room for {room_bytes}; add a disk, or move \
         replicas to other brokers first"
    );
    Err(Refusal::new(ErrorCode::PolicyViolation, message))
}

pub(super) async fn carry_out(services: &Services, subject: &str) -> Result<Vec<String>, Refusal> {
    let dirs = services.dirs().ok_or(ErrorCode::KafkaStorageError)?;
    match serde_json::from_str(subject).map_err(|_| INVALID)? {
        DirOrder::Move { moves } => {
            let wanted = moves.iter().map(|one| ((&*one.topic, PartitionIndex(one.partition)), &*one.to)).collect();
            let refused = request_moves(services, wanted).await.into_iter().filter_map(|((topic, index), result)| {
                result.err().map(|refusal| format!("{topic}-{index} cannot move: {}", refusal.message))
            });
            return Ok(refused.collect());
        }
        DirOrder::Cancel => services.moves.cancel(dirs).await?,
        DirOrder::Drain { path, is_draining } => {
            let dir = named_dir(services, &path)?;
            if is_draining && !dirs.is_draining(dir.path()) {
                check_room(services, &dir).await?;
            }
            let is_inside = |tp: &TopicPartition| {
                services.partitions.partition(tp.topic.as_str(), tp.partition).is_some_and(|one| one.is_in(dir.path()))
            };
            services.moves.set_draining(dirs, &dir, is_draining, is_inside).await?;
        }
    }
    Ok(Vec::new())
}
