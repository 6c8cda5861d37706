//! AlterReplicaLogDirs (key 34, versions 0-2): moves replicas between the log directories of this broker.
//!
//! The response comes when the moves are planned durably. Naming the directory that a replica is in ends its move. An unknown
//! directory is 57, one that is offline or lacks the room 56, one that drains 39, an unknown partition 3, and a partition without
//! a replica here 9. Kafka's tool retries after 9 until a replica that comes from another broker has its log.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use thalweg_model::{ErrorCode, PartitionIndex, Refusal};
use thalweg_storage::LogDir;
use thalweg_wire::messages::alter_replica_log_dirs::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use thalweg_wire::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};

use super::describe_log_dirs::shown_path;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::partition::partitions::Partition;

pub(crate) async fn handle(
    services: &Services,
    _: &RequestContext,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    // If a partition is named for two directories, the last counts, and it gets one result.
    let mut wanted = BTreeMap::new();
    for dir in &request.dirs {
        for topic in &dir.topics {
            let replicas = topic.partitions.iter().map(|index| (topic.name.as_str(), PartitionIndex(*index)));
            wanted.extend(replicas.map(|replica| (replica, dir.path.as_str())));
        }
    }
    let mut results: Vec<AlterReplicaLogDirTopicResult> = Vec::new();
    for ((topic, index), result) in request_moves(services, wanted).await {
        let error_code = result.map_or_else(|refusal| refusal.code, |()| ErrorCode::None).code();
        let result = AlterReplicaLogDirPartitionResult { partition_index: index.0, error_code };
        match results.last_mut() {
            Some(last) if last.topic_name == topic => last.partitions.push(result),
            Some(_) | None => {
                results.push(AlterReplicaLogDirTopicResult { topic_name: topic.to_owned(), partitions: vec![result] });
            }
        }
    }
    AlterReplicaLogDirsResponse { results, ..Default::default() }
}

/// `wanted`: the path of a directory, by topic and partition. The results are in its order.
pub(crate) async fn request_moves<'a>(
    services: &Services,
    wanted: BTreeMap<(&'a str, PartitionIndex), &str>,
) -> Vec<((&'a str, PartitionIndex), Result<(), Refusal>)> {
    let (mut dirs, mut valid) = (BTreeMap::new(), Vec::new());
    let mut results = Vec::from_iter(wanted.into_iter().map(|((topic, index), path)| {
        let dir = dirs.entry(path).or_insert_with(|| named_dir(services, path)).clone();
        let found = dir.and_then(|dir| Ok((replica(services, topic, index)?, dir)));
        ((topic, index), found.map(|found| valid.push(found)))
    }));
    if let Some(dirs) = services.dirs() {
        let open = results.iter_mut().map(|(_, result)| result).filter(|result| result.is_ok());
        let planned = services.moves.request(dirs, valid).await;
        open.zip(planned).for_each(|(result, planned)| *result = planned);
    }
    results
}

/// The working directory that DescribeLogDirs shows as `path`.
pub(crate) fn named_dir(services: &Services, path: &str) -> Result<Arc<LogDir>, Refusal> {
    let is_meant = |dir: &&PathBuf| Path::new(&shown_path(dir)) == Path::new(path);
    let Some(dir) = services.config.log_dirs.iter().find(is_meant) else {
        return Err(Refusal::new(ErrorCode::LogDirNotFound, "the broker has no such log directory"));
    };
    let working = services.dirs().and_then(|dirs| dirs.at(dir)).filter(|dir| !dir.is_offline());
    working.cloned().ok_or_else(|| Refusal::new(ErrorCode::KafkaStorageError, "the log directory is offline"))
}

fn replica(services: &Services, topic: &str, index: PartitionIndex) -> Result<Arc<Partition>, Refusal> {
    services.partitions.partition(topic, index).ok_or_else(|| {
        let code = match services.absent(topic, index) {
            ErrorCode::NotLeaderOrFollower => ErrorCode::ReplicaNotAvailable,
            other => other,
        };
        Refusal::new(code, "the broker has no open log of it")
    })
}
