//! A disk whose operations neither finish nor fail.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex};

use thalweg_coordinator::CoordinatorSettings;
use thalweg_inspect::Question;
use thalweg_inspect::obstacles::Obstacles;
use thalweg_model::{ErrorCode, NodeId, Timestamp};
use thalweg_wire::messages::create_partitions::CreatePartitionsTopic;
use thalweg_wire::messages::create_topics::CreatableTopic;
use thalweg_wire::messages::describe_configs::DescribeConfigsResource;
use thalweg_wire::messages::describe_topic_partitions::TopicRequest;
use thalweg_wire::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use thalweg_wire::messages::metadata::MetadataRequestTopic;
use thalweg_wire::messages::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use thalweg_wire::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DescribeConfigsRequest, DescribeTopicPartitionsRequest,
    IncrementalAlterConfigsRequest, MetadataRequest, OffsetCommitRequest,
};
use thalweg_world::disk::{DirEntry, Disk, DiskFile, DiskLock, OpenMode, SimDisk};

use crate::replication::Three;
use crate::support::{Client, Cluster, batch, fetch, produce, until, within};

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_disk_hangs_lets_another_lead_until_the_flush_ends() {
    hands_over_during("sync").await;
}

/// The write may hold a thread of the runtime, which all three brokers share.
#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn a_leader_whose_disk_hangs_lets_another_lead_until_the_write_ends() {
    hands_over_during("write").await;
}

/// Goal: a leader whose disk hangs hands over, sends its clients away, names the cause, and comes back when the disk does.
async fn hands_over_during(operation: &str) {
    let settings = CoordinatorSettings { broker_lease_ms: 2_000, ..Default::default() };
    let cluster = Cluster::start_with(settings).await;
    let mut three = Three { cluster, brokers: BTreeMap::new(), disks: BTreeMap::new() };
    let mut gates = BTreeMap::new();
    for _ in 0..3 {
        let (disk, gate) = (SimDisk::new(), Arc::new(Gate::default()));
        let front = Hanging { disk: disk.clone(), gate: Arc::clone(&gate), folder_gate: Arc::default() };
        gates.insert(three.add_behind(Arc::new(front), disk, &[]).await, gate);
    }
    three.topic("t", &[("min.insync.replicas", "2")]).await;
    three.until_in_sync("t", 3).await;
    assert_eq!(three.produce("t", "a").await, 0);
    let leader = three.leader("t").unwrap();
    let broker = &three.brokers[&leader];
    let (mut producer, mut idle) = (Client::connect(broker).await, Client::connect(broker).await);
    idle.call(12, &MetadataRequest::default()).await;
    let _opener = gates[&leader].opener();
    gates[&leader].holds_writes.store(operation == "write", Ordering::Relaxed);
    gates[&leader].close(true);
    producer.send(9, &produce("t", -1, batch(&["held"]))).await;
    assert_eq!(within("the end of the connection", idle.frame()).await, None);

    let mut client = Client::connect(broker).await;
    let response = client.call(0, &Question::Obstacles.about("")).await;
    let disks = serde_json::from_str::<Obstacles>(&response.document).unwrap().disks;
    assert_eq!((disks[0].operation.as_str(), disks[0].is_stuck), (operation, true));
    client.send(12, &MetadataRequest::default()).await;
    assert_eq!(client.frame().await, None, "its metadata may still name it as the leader");

    let config = thalweg_client::ClientConfig::new(&broker.local_addrs()[0].to_string());
    thalweg_client::Client::connect(config).await.unwrap().fetch_topic("t", false).await.unwrap();

    until("a successor", || three.leader("t").is_some_and(|id| id != leader)).await;
    let offset = three.produce("t", "b").await;
    assert!(offset >= 1 && three.leader("t") != Some(leader));
    gates[&leader].close(false);
    three.until_in_sync("t", 3).await;
    three.same_logs("t").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_stays_with_a_stuck_disk_reports_a_shortage() {
    let (cluster, gate) = (Cluster::start().await, Arc::new(Gate::default()));
    let front = Hanging { disk: SimDisk::new(), gate: Arc::clone(&gate), folder_gate: Arc::default() };
    let properties = [("broker.heartbeat.interval.ms", "100"), ("replica.lag.time.max.ms", "1000")];
    let broker = cluster.broker(Arc::new(front), &properties).await;
    let mut client = Client::connect(&broker).await;
    client.topic("t").await;
    let has_shortage = || {
        let machine = cluster.coordinator.shared().machine();
        machine.state().brokers().any(|(_, broker)| broker.resources.is_some_and(|report| report.has_shortage))
    };
    assert!(!has_shortage());
    let _opener = gate.opener();
    gate.close(true);
    client.send(9, &produce("t", -1, batch(&["held"]))).await;
    until("the report", has_shortage).await;
    gate.close(false);
    until("the end of the shortage", || !has_shortage()).await;
}

/// Method: more fetches than there are network threads look for the transaction index of a new segment.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fetches_that_wait_to_open_a_file_delay_no_other_request() {
    let (cluster, gate) = (Cluster::start().await, Arc::new(Gate::default()));
    let front = Hanging { disk: SimDisk::new(), gate: Arc::clone(&gate), folder_gate: Arc::default() };
    let broker = cluster.broker(Arc::new(front), &[("log.segment.bytes", "1048576")]).await;
    let mut client = Client::connect(&broker).await;
    client.topic("t").await;
    let large = produce("t", -1, batch(&[&"v".repeat(600_000)]));
    for offset in 0..2 {
        assert_eq!(client.produce(&large).await, (ErrorCode::None, offset));
    }
    let _opener = gate.opener();
    gate.close(true);
    *gate.index_opens.lock().unwrap() = Some(0);
    let mut committed = fetch("t", 1, 0);
    committed.isolation_level = 1;
    let mut consumers =
        [Client::connect(&broker).await, Client::connect(&broker).await, Client::connect(&broker).await];
    for consumer in &mut consumers {
        consumer.send(11, &committed).await;
    }
    until("three waiting opens", || *gate.index_opens.lock().unwrap() >= Some(3)).await;
    assert_eq!(client.latest("t").await, 2);
    gate.close(false);
    for consumer in &mut consumers {
        assert!(consumer.frame().await.unwrap().len() > 600_000);
    }
}

/// Goal: the coordinators rely on a broker after a power loss only once it has synced the records that it counted
/// before a topic became `flushed` (REPLICATION B3). Method: hold one follower's flushes while a record is
/// acknowledged; change the topic; check the heartbeats.
#[tokio::test(flavor = "multi_thread")]
async fn a_broker_reports_a_topic_that_became_flushed_only_after_its_sync() {
    let mut three = Three { cluster: Cluster::start().await, brokers: BTreeMap::new(), disks: BTreeMap::new() };
    let mut gates = BTreeMap::new();
    for _ in 0..3 {
        let (disk, gate) = (SimDisk::new(), Arc::new(Gate::default()));
        let front = Hanging { disk: disk.clone(), gate: Arc::clone(&gate), folder_gate: Arc::default() };
        gates.insert(three.add_behind(Arc::new(front), disk, &[("replica.lag.time.max.ms", "600000")]).await, gate);
    }
    three.topic("t", &[("min.insync.replicas", "2"), ("durability", "replicated")]).await;
    three.until_in_sync("t", 3).await;
    let leader = three.leader("t").unwrap();
    let follower = *three.brokers.keys().find(|id| **id != leader).unwrap();
    gates[&follower].close(true);
    three.produce("t", "a").await;
    let durability = AlterableConfig { name: "durability".into(), value: Some("flushed".into()), ..Default::default() };
    let topic = AlterConfigsResource { resource_type: 2, resource_name: "t".into(), configs: vec![durability] };
    let request = IncrementalAlterConfigsRequest { resources: vec![topic], validate_only: false };
    let response = three.client_of_leader("t").await.call(1, &request).await;
    assert_eq!(response.responses[0].error_code, 0);

    let has_synced = |id: &NodeId| {
        let machine = three.cluster.coordinator.shared().machine();
        let changed = machine.state().topic("t").unwrap().flushed_index;
        changed > 0 && machine.state().broker(*id).unwrap().synced_index >= changed
    };
    let others = || three.brokers.keys().filter(|id| **id != follower);
    until("the word of those that have synced", || others().all(has_synced)).await;
    // This holds whether or not the follower has applied the change yet.
    assert!(!has_synced(&follower));
    gates[&follower].close(false);
    until("the word of the last", || has_synced(&follower)).await;
}

/// Other brokers serve the topic by then, and this one confirms the creation after 10 s at the latest.
#[tokio::test(flavor = "multi_thread")]
async fn a_topic_exists_while_its_logs_are_being_created() {
    let (cluster, gate) = (Cluster::start().await, Arc::new(Gate::default()));
    let broker = cluster
        .broker(
            Arc::new(Hanging { disk: SimDisk::new(), gate: Arc::clone(&gate), folder_gate: Arc::clone(&gate) }),
            &[],
        )
        .await;
    let (mut creator, mut client) = (Client::connect(&broker).await, Client::connect(&broker).await);
    let name = || "t".to_owned();
    gate.close(true);
    let topics = vec![CreatableTopic { name: name(), num_partitions: 1, replication_factor: 1, ..Default::default() }];
    creator.send(7, &CreateTopicsRequest { topics, timeout_ms: 30_000, ..Default::default() }).await;
    until("the topic", || broker.services().next_image().topic("t").is_some()).await;

    let topics = Some(vec![MetadataRequestTopic { name: Some(name()), ..Default::default() }]);
    let metadata = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
    let topics = vec![CreatePartitionsTopic { name: name(), count: 1, assignments: None }];
    let grow = CreatePartitionsRequest { topics, ..Default::default() };
    let resources = vec![DescribeConfigsResource { resource_type: 2, resource_name: name(), ..Default::default() }];
    let configs = DescribeConfigsRequest { resources, ..Default::default() };
    let describe = DescribeTopicPartitionsRequest { topics: vec![TopicRequest { name: name() }], ..Default::default() };
    let partitions = vec![OffsetCommitRequestPartition::default()];
    let topics = vec![OffsetCommitRequestTopic { name: name(), partitions, ..Default::default() }];
    let commit = OffsetCommitRequest { group_id: "g".into(), topics, ..Default::default() };
    let codes = [
        client.call(12, &metadata).await.topics[0].error_code,
        client.call(3, &grow).await.results[0].error_code,
        client.call(4, &configs).await.results[0].error_code,
        client.call(0, &describe).await.topics[0].error_code,
        client.call(8, &commit).await.topics[0].partitions[0].error_code,
    ];
    gate.close(false);
    assert_eq!(codes, [ErrorCode::LeaderNotAvailable.code(), ErrorCode::InvalidPartitions.code(), 0, 0, 0]);
}

/// Blocks its callers while it is closed.
#[derive(Debug, Default)]
pub(crate) struct Gate {
    /// While set, deletions of folders fail for lack of space, and are counted.
    pub refusals: Mutex<Option<u32>>,
    /// The positions of the pieces that were written ahead of a sync.
    pub written_out: Mutex<Vec<u64>>,
    /// In place of syncs.
    holds_writes: AtomicBool,
    /// While set, opens of transaction indexes pass the gate, and are counted.
    index_opens: Mutex<Option<u32>>,
    is_closed: Mutex<bool>,
    changed: Condvar,
}

impl Gate {
    /// Opens the gate when it is dropped, so that a failed test ends.
    pub(crate) fn opener(&self) -> impl Drop {
        struct Opener<'a>(&'a Gate);
        impl Drop for Opener<'_> {
            fn drop(&mut self) {
                self.0.close(false);
            }
        }
        Opener(self)
    }

    pub(crate) fn close(&self, is_closed: bool) {
        *self.is_closed.lock().unwrap() = is_closed;
        self.changed.notify_all();
    }

    fn counts_index_open(&self) -> bool {
        let mut count = self.index_opens.lock().unwrap();
        *count = count.map(|count| count + 1);
        count.is_some()
    }

    fn pass(&self) {
        drop(self.changed.wait_while(self.is_closed.lock().unwrap(), |is_closed| *is_closed).unwrap());
    }
}

/// A disk that holds operations at its gates.
#[derive(Debug)]
pub(crate) struct Hanging {
    pub disk: SimDisk,
    /// For syncs of segments and of the journal.
    pub gate: Arc<Gate>,
    /// For the creation and deletion of a partition's folder.
    pub folder_gate: Arc<Gate>,
}

#[derive(Debug)]
struct HangingFile {
    file: Arc<dyn DiskFile>,
    gate: Arc<Gate>,
}

impl Disk for Hanging {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        if path.extension().is_some_and(|extension| extension == "txnindex") && self.gate.counts_index_open() {
            self.gate.pass();
        }
        let file = self.disk.open(path, mode)?;
        match path.extension().is_some_and(|extension| extension == "log")
            || path.file_stem() == Some("thalweg.journal".as_ref())
        {
            true => Ok(Arc::new(HangingFile { file, gate: Arc::clone(&self.gate) })),
            false => Ok(file),
        }
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        if self.disk.list(path).is_err() {
            self.folder_gate.pass();
        }
        self.disk.create_dir_all(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        if ["-delete", "-kept-stray"].iter().any(|end| to.to_string_lossy().ends_with(end)) {
            if let Some(count) = self.folder_gate.refusals.lock().unwrap().as_mut() {
                *count += 1;
                return Err(io::ErrorKind::StorageFull.into());
            }
            self.folder_gate.pass();
        }
        self.disk.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.disk.sync_dir(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.disk.list(path)
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        self.disk.free_bytes(path)
    }

    fn total_bytes(&self, path: &Path) -> io::Result<u64> {
        self.disk.total_bytes(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        self.disk.lock(path)
    }
}

impl DiskFile for HangingFile {
    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.write_vectored_at(&[IoSlice::new(bytes)], position)
    }

    fn write_vectored_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<()> {
        if self.gate.holds_writes.load(Ordering::Relaxed) {
            self.gate.pass();
        }
        self.file.write_vectored_at(parts, position)
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.file.read_at(buffer, position)
    }

    fn sync_data(&self) -> io::Result<()> {
        if !self.gate.holds_writes.load(Ordering::Relaxed) {
            self.gate.pass();
        }
        self.file.sync_data()
    }

    fn finish_write_out(&self, position: u64, _len: u64) -> io::Result<()> {
        self.gate.written_out.lock().unwrap().push(position);
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn modified(&self) -> io::Result<Option<Timestamp>> {
        self.file.modified()
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.file.fd()
    }
}
