//! A broker without a cluster, with logs on a simulated disk and objects in a temporary directory.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_bucket::footer;
use thalweg_model::topic_config::TierConfig;
use thalweg_model::{
    ErrorCode, LeaderEpoch, MonoTime, NodeId, Offset, PartitionIndex, ProducerEpoch, ProducerId, Timestamp,
    TopicConfig, TopicId, TopicName, TopicPartition,
};
use thalweg_proto::v1::record::Kind;
use thalweg_proto::{BUCKET_URL_KEY, v1};
use thalweg_storage::{AppendOrigin, LogConfig, PartitionLog};
use thalweg_wire::batch::BatchHeader;
use thalweg_wire::compression::Compression;
use thalweg_wire::records::{ControlRecord, RecordBatchBuilder};
use thalweg_world::Clock;
use thalweg_world::clock::ManualClock;
use thalweg_world::disk::SimDisk;
use tokio::time::Instant;

use super::{TierReader, client_id};
use crate::cluster::context::ClusterContext;
use crate::config::BrokerConfig;
use crate::config::properties::Properties;
use crate::machine::image::{ImageBuilder, VERSION_FEATURE};
use crate::metrics::Metrics;
use crate::partition::disk::log_dirs::{Identity, LogDirs};
use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::{NewPartition, Partition};

pub(crate) struct Broker {
    pub manager: ReplicaManager,
    pub clock: ManualClock,
    pub disk: SimDisk,
    pub bucket_dir: tempfile::TempDir,
}

/// A partition of topic `t` that this broker leads.
pub(crate) struct Log {
    pub partition: Arc<Partition>,
    pub log: PartitionLog,
    /// That of the newest object.
    pub footer: v1::ObjectFooter,
    pub keys: Vec<String>,
}

pub(crate) const TOPIC_ID: TopicId = TopicId([1; 16]);

pub(crate) fn deadline() -> Instant {
    Instant::now() + Duration::from_secs(60)
}

impl Broker {
    pub(crate) fn new(properties: &[(&str, &str)]) -> Broker {
        let (bucket_dir, disk, log_dirs) = (tempfile::tempdir().unwrap(), SimDisk::new(), vec![PathBuf::from("/data")]);
        let properties = Properties::parse(properties.iter().copied().chain([("num.io.threads", "1")])).unwrap();
        let identity = Identity { cluster_id: "c".into(), node_id: NodeId(0) };
        let dirs = LogDirs::open(Arc::new(disk.clone()), &log_dirs, &identity, &[TopicId([2; 16])], 0).unwrap();
        let (coordinators, listeners) = (vec!["127.0.0.1:0".to_owned()], Vec::new());
        let config = BrokerConfig { broker_id: None, rack: None, coordinators, log_dirs, listeners, properties };
        let (time, clock) = Clock::manual(Timestamp(1));
        let manager = ReplicaManager::start(ClusterContext::new(config, time, Metrics::new())).unwrap();
        manager.set_dirs(dirs);
        manager.set_node_id(NodeId(0));
        manager.lease.set(MonoTime(u64::MAX));
        let level = Kind::Feature(v1::FeatureRecord { name: VERSION_FEATURE.into(), level: 16 });
        let url = Kind::Config(v1::ConfigRecord {
            resource: v1::config_record::Resource::Broker.into(),
            name: String::new(),
            key: BUCKET_URL_KEY.into(),
            value: Some(format!("file://{}", bucket_dir.path().display())),
        });
        let (mut builder, records) =
            (ImageBuilder::default(), [level, url].map(|kind| v1::Record { kind: Some(kind) }));
        builder.apply(v1::FeedItem { index: 1, records: records.into(), ..Default::default() });
        manager.set_next_image(Arc::new(builder.image()));
        Broker { manager, clock, disk, bucket_dir }
    }

    pub(crate) fn log(&self, index: i32, batches: &[Bytes]) -> Log {
        let (topic, index) = (TopicName::new("t").unwrap(), PartitionIndex(index));
        let dir = &self.manager.dirs().unwrap().all()[0];
        let tp = TopicPartition::new(topic.clone(), index);
        let mut log = dir.create_partition(&tp, TOPIC_ID, LogConfig::default()).unwrap();
        for batch in batches {
            log.append(batch, Timestamp(1), header(batch).leader_epoch, AppendOrigin::Replica).unwrap();
        }
        log.advance_high_watermark(log.log_end_offset());
        let partition = Arc::new(Partition::new(NewPartition {
            topic,
            topic_id: TOPIC_ID,
            index,
            worker: 0,
            dir: dir.path().to_owned(),
            view: log.view(),
            config: TopicConfig::default(),
            high_watermark: log.log_end_offset(),
        }));
        partition.publish_leader(Some(LeaderEpoch(9)), true, true);
        self.manager.partitions.add(vec![Arc::clone(&partition)]);
        let head = v1::BucketHead { max_timestamp: -1, ..Default::default() };
        Log { partition, log, footer: v1::ObjectFooter { head: Some(head), ..Default::default() }, keys: Vec::new() }
    }

    pub(crate) fn tier_reader<'a>(&'a self, partition: &'a Arc<Partition>) -> TierReader<'a> {
        TierReader::new(&self.manager, partition, client_id(0))
    }

    /// Waits until a read at `offset` is not pending.
    pub(crate) async fn load(&self, partition: &Arc<Partition>, offset: Offset) -> Result<(), ErrorCode> {
        let tier_reader = self.tier_reader(partition);
        tier_reader.wait(deadline(), || tier_reader.place(offset).map(drop)).await
    }

    pub(crate) fn downloaded_bytes(&self) -> u64 {
        self.manager.tier_cache.state().chunks.downloaded_bytes
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        self.manager.workers().stop();
    }
}

impl Log {
    /// Writes objects and chunks of so many batches each, and publishes the head. Every second object completes a page.
    pub(crate) async fn upload(&mut self, broker: &Broker, batches: &[Bytes], per_object: usize, per_chunk: usize) {
        for batches in batches.chunks(per_object) {
            let footer = &mut self.footer;
            let head = footer.head.as_mut().unwrap();
            footer.recent.extend(head.newest);
            if let [first, last] = footer.recent[..] {
                let max_timestamp = first.max_timestamp.max(last.max_timestamp);
                footer.pages.push(v1::ManifestPage { last: Some(last), base_offset: first.base_offset, max_timestamp });
                footer.recent.clear();
            }
            let mut data = Vec::new();
            footer.chunks.clear();
            for batches in batches.chunks(per_chunk) {
                let bytes = batches.concat();
                footer.chunks.push(v1::ObjectChunk {
                    position: data.len() as u64,
                    bytes: bytes.len() as u32,
                    crc: crc32c::crc32c(&bytes),
                    base_offset: header(&batches[0]).base_offset.0,
                    max_timestamp: batches.iter().map(|batch| header(batch).max_timestamp.0).max().unwrap(),
                });
                data.extend(bytes);
            }
            for header in batches.iter().map(|batch| header(batch)) {
                if footer.epochs.last().is_none_or(|last| last.epoch < header.leader_epoch.0) {
                    footer
                        .epochs
                        .push(v1::EpochStart { epoch: header.leader_epoch.0, start_offset: header.base_offset.0 });
                }
            }
            let (base, last) = (Offset(head.end_offset), header(batches.last().unwrap()));
            let aborted = self.partition.view().aborted_transactions(base, last.next_offset()).unwrap();
            footer.aborted = Vec::from_iter(aborted.iter().map(|one| v1::AbortedRange {
                producer_id: one.producer_id.0,
                first_offset: one.first_offset.0,
                last_offset: one.last_offset.0,
            }));
            head.commit += 1;
            let id = v1::ObjectId { owner: 1, commit: head.commit, ..Default::default() };
            let entry = v1::ObjectEntry {
                id: Some(id),
                base_offset: base.0,
                end_offset: last.next_offset().0,
                bytes_before: head.uploaded_bytes,
                data_bytes: data.len() as u64,
                max_timestamp: footer.chunks.iter().map(|chunk| chunk.max_timestamp).max().unwrap(),
                ..Default::default()
            };
            (head.newest, head.end_offset, head.last_epoch) = (Some(entry), entry.end_offset, last.leader_epoch.0);
            head.uploaded_bytes += entry.data_bytes;
            head.max_timestamp = head.max_timestamp.max(entry.max_timestamp);
            let (sealed, entry) = footer::seal(footer);
            footer.head.as_mut().unwrap().newest = Some(entry);
            let key = self.partition.bucket_folder().key(id);
            let path = broker.bucket_dir.path().join(&key);
            tokio::fs::create_dir_all(path.parent().unwrap()).await.unwrap();
            tokio::fs::write(path, [data, sealed].concat()).await.unwrap();
            self.keys.push(key);
        }
        self.publish(self.footer.head.clone().unwrap());
    }

    pub(crate) fn publish(&self, head: v1::BucketHead) {
        let enabled = BTreeMap::from([("remote.storage.enable".to_owned(), "true".to_owned())]);
        self.partition.tier.publish(TierConfig::from_overrides(&enabled).unwrap(), Some(Arc::new(head)));
    }

    pub(crate) fn evict(&mut self, local_start: i64) {
        self.log.advance_log_start(Offset(local_start)).unwrap();
    }

    pub(crate) fn trim(&mut self, log_start: i64) {
        self.footer.head.as_mut().unwrap().log_start_offset = log_start;
        self.publish(self.footer.head.clone().unwrap());
    }
}

pub(crate) fn header(batch: &[u8]) -> BatchHeader {
    BatchHeader::read(batch).unwrap()
}

/// One record in each batch.
pub(crate) fn plain_batches(offsets: impl IntoIterator<Item = i64>, value_bytes: usize) -> Vec<Bytes> {
    let batch = |offset| {
        let mut builder = RecordBatchBuilder::new(Compression::None).at(Offset(offset), LeaderEpoch(0));
        builder.append(Timestamp(offset), None, Some(&vec![7; value_bytes]), &[]);
        builder.build().unwrap()
    };
    offsets.into_iter().map(batch).collect()
}

/// 80 batches with 152 offsets, in the epochs 1, 3, 5 and 7, with unordered timestamps. Of each ten batches, two are a
/// transaction and the last is its marker, which has the largest timestamp. Every second transaction is aborted.
pub(crate) fn mixed_batches() -> Vec<Bytes> {
    let mut next = Offset::ZERO;
    let batch = |number: i64| {
        let (producer, epoch) = (ProducerId(number / 10), ProducerEpoch(0));
        let mut builder = RecordBatchBuilder::new(Compression::None);
        if number % 10 == 9 {
            let (abort, commit) =
                (ControlRecord::Abort { coordinator_epoch: 0 }, ControlRecord::Commit { coordinator_epoch: 0 });
            let marker = if producer.0 % 2 == 1 { abort } else { commit };
            builder = RecordBatchBuilder::marker(marker, producer, epoch, Timestamp(5_000)).unwrap();
        } else {
            if let 1 | 2 = number % 10 {
                builder = builder.producer(producer, epoch, (number as i32 % 10 - 1) * 2).transactional();
            }
            for offset in [next.0, next.0 + 1] {
                builder.append(Timestamp(offset + offset * 37 % 101), None, Some(&vec![7; number as usize * 20]), &[]);
            }
        }
        let batch = builder.at(next, LeaderEpoch(number as i32 / 20 * 2 + 1)).build().unwrap();
        next = header(&batch).next_offset();
        batch
    };
    (0..80).map(batch).collect()
}
