//! Fixtures for the tests of partition writers.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{
    Durability, LeaderEpoch, MinIsr, NodeId, Offset, PartitionEpoch, PartitionIndex, Timestamp, TopicConfig, TopicId,
    TopicName, TopicPartition,
};
use thalweg_storage::{DirIdentity, LogConfig, LogDir, LogDirConfig};
use thalweg_wire::compression::Compression;
use thalweg_wire::records::RecordBatchBuilder;
use thalweg_world::Clock;
use thalweg_world::disk::SimDisk;
use tokio::sync::mpsc;

use super::{Append, PartitionWriter, RequiredAcks, replica_of};
use crate::machine::image::PartitionImage;
use crate::machine::replication::replica::ReplicaSettings;
use crate::metrics::Metrics;
use crate::partition::ack::Acks;
use crate::partition::disk::flusher::Flushers;
use crate::partition::partitions::{NewPartition, Partition};
use crate::partition::worker::WorkerEnv;
use crate::transport::request_budget::ByteBudget;

/// On broker 2, of a topic whose records may wait for their flush, with an empty log.
pub(super) fn writer() -> (LogDir, PartitionWriter) {
    writer_on(SimDisk::new())
}

pub(super) fn writer_on(disk: SimDisk) -> (LogDir, PartitionWriter) {
    let (topic, topic_id) = (TopicName::new("t").unwrap(), TopicId([1; 16]));
    let identity = DirIdentity { cluster_id: "c".into(), node_id: NodeId(2), new_directory_id: TopicId([2; 16]) };
    let dir = LogDir::open(Arc::new(disk), Path::new("/data"), &identity, LogDirConfig::default()).unwrap();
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
    let settings = ReplicaSettings {
        durability: Durability::Replicated,
        min_insync_replicas: MinIsr::Set(1),
        lag_max: Duration::MAX,
    };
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

/// Broker 2 leads, and all `replicas` are in sync.
pub(super) fn led_by_us(replicas: &[NodeId]) -> PartitionImage {
    PartitionImage {
        replicas: replicas.to_vec(),
        isr: replicas.to_vec(),
        leader: Some(NodeId(2)),
        leader_epoch: LeaderEpoch(1),
        partition_epoch: PartitionEpoch(0),
        elr: vec![],
        lost: vec![],
        adding: vec![],
        removing: vec![],
        recovering: false,
        has_successor: false,
    }
}

/// Queues a batch of one record for the next write.
pub(super) async fn enqueue_one(writer: &mut PartitionWriter, required: RequiredAcks) -> Arc<Acks> {
    let mut builder = RecordBatchBuilder::new(Compression::None);
    builder.append(Timestamp(1), None, Some(b"v"), &[]);
    let (acks, mut duties) = Acks::new(1);
    writer.enqueue(Append {
        partition: Arc::clone(writer.partition()),
        batch: builder.at(Offset::ZERO, LeaderEpoch(0)).build().unwrap(),
        record_count: 1,
        required,
        ack: duties.next().unwrap(),
        memory: Arc::new(ByteBudget::new(1).take(1).await),
    });
    acks
}
