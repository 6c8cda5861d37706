//! AlterReplicaLogDirs (key 34, versions 0-2): chooses the log directory of replicas on this broker.
//!
//! Replicas do not move between directories. A request succeeds if the replica is already in the named directory, as it
//! always is with one directory, and otherwise gets error 42. An unknown directory is 57, an offline one 56, an unknown
//! partition 3, and a partition without a replica here 9. Kafka uses the same codes, and its tool retries after 9 until
//! a moving replica has arrived.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf, absolute};

use thalweg_model::{ErrorCode, PartitionIndex};
use thalweg_wire::messages::alter_replica_log_dirs::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use thalweg_wire::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};

use crate::api::request::RequestContext;
use crate::api::services::Services;

pub(crate) async fn handle(
    services: &Services,
    _: &RequestContext,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    // If a partition is named for two directories, the last counts, and it gets one result.
    let mut wanted: BTreeMap<String, BTreeMap<i32, String>> = BTreeMap::new();
    for dir in request.dirs {
        for topic in dir.topics {
            let of_topic = wanted.entry(topic.name).or_default();
            of_topic.extend(topic.partitions.into_iter().map(|index| (index, dir.path.clone())));
        }
    }
    let results = wanted.into_iter().map(|(topic_name, partitions)| {
        let result = |(index, path): (i32, String)| {
            let code = verdict(services, &topic_name, PartitionIndex(index), &path);
            AlterReplicaLogDirPartitionResult { partition_index: index, error_code: code.code() }
        };
        let partitions = partitions.into_iter().map(result).collect();
        AlterReplicaLogDirTopicResult { topic_name, partitions }
    });
    AlterReplicaLogDirsResponse { results: results.collect(), ..Default::default() }
}

fn verdict(services: &Services, topic: &str, index: PartitionIndex, path: &str) -> ErrorCode {
    let is_meant = |dir: &&PathBuf| absolute(dir).is_ok_and(|dir| dir == Path::new(path));
    let Some(dir) = services.config.log_dirs.iter().find(is_meant) else {
        return ErrorCode::LogDirNotFound;
    };
    let works = services.dirs().and_then(|dirs| dirs.at(dir)).is_some_and(|dir| !dir.is_offline());
    if !works {
        return ErrorCode::KafkaStorageError;
    }
    match services.partitions.partition(topic, index) {
        Some(partition) if partition.dir == *dir => ErrorCode::None,
        Some(_) => ErrorCode::InvalidRequest,
        None => match services.absent(topic, index) {
            ErrorCode::NotLeaderOrFollower => ErrorCode::ReplicaNotAvailable,
            other => other,
        },
    }
}
