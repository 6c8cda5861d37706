//! What tests of owners share.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{
    Durability, NodeId, Offset, PartitionIndex, Timestamp, TopicConfig, TopicId, TopicName, TopicPartition,
};
use thalweg_storage::{DirIdentity, LogConfig, LogDir, LogDirConfig};
use thalweg_world::Clock;
use thalweg_world::disk::SimDisk;
use tokio::sync::mpsc;

use super::{PartitionWriter, replica_of};
use crate::machine::replica::ReplicaSettings;
use crate::metrics::Metrics;
use crate::partition::flusher::Flushers;
use crate::partition::partitions::{NewPartition, Partition};
use crate::partition::worker::WorkerEnv;

/// On broker 2, of a topic whose records may wait for their flush, with an empty log.
pub fn writer() -> (LogDir, PartitionWriter) {
    let (topic, topic_id) = (TopicName::new("t").unwrap(), TopicId([1; 16]));
    let identity = DirIdentity { cluster_id: "c".into(), node_id: NodeId(2), new_directory_id: TopicId([2; 16]) };
    let dir = LogDir::open(Arc::new(SimDisk::new()), Path::new("/data"), &identity, LogDirConfig::default()).unwrap();
    let tp = TopicPartition::new(topic.clone(), PartitionIndex(0));
    let log = dir.create_partition(&tp, topic_id, LogConfig::default()).unwrap();
    let partition = Arc::new(Partition::new(NewPartition {
        topic,
        topic_id,
        index: PartitionIndex(0),
        worker: 0,
        dir: "/data".into(),
        view: log.view(),
        config: TopicConfig { durability: Durability::Replicated, ..TopicConfig::default() },
        high_watermark: Offset::ZERO,
    }));
    let settings =
        ReplicaSettings { durability: Durability::Replicated, min_insync_replicas: 1, lag_max: Duration::MAX };
    let replica = replica_of(NodeId(2), settings, &partition);
    let metrics = Metrics::new();
    let env = WorkerEnv {
        clock: Clock::manual(Timestamp(1)).0,
        flushers: Arc::new(Flushers::new([], &metrics)),
        metrics,
        lease: Arc::default(),
        image: Arc::default(),
        proposals: mpsc::unbounded_channel().0,
    };
    (dir, PartitionWriter::new(partition, log, replica, env))
}
