//! How a leader shares a response among a follower's partitions. The tests fetch in the name of broker 2.

use std::time::{Duration, Instant};

use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::fetch_request::ReplicaState;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{BrokerId, CreateTopicsRequest, FetchRequest, ProduceRequest};
use thalweg_tests::calls::{Fetch, list_offset, produce_request, topic_id, topic_name};
use thalweg_tests::{Batch, Cluster, Conn, until};

/// Goal: a write to a quiet partition does not wait for the end of a backlog. Method: every request names a partition
/// with records, so that none waits.
#[test]
fn a_backlog_does_not_hide_a_write_to_another_partition() {
    let (_cluster, mut follower) = start();
    follower.write(0, 10);
    assert_eq!(with_records(&follower.fetch(10_000, &[(0, 0), (1, 0)])), [0]);

    follower.write(1, 10);
    assert_eq!(with_records(&follower.fetch(10_000, &[(0, 0)])), [0, 1]);
}

/// Goal: a batch that did not fit comes first in the next response. Method: a smaller one behind it does fit.
#[test]
fn a_partition_that_found_no_room_keeps_its_turn() {
    let (_cluster, mut follower) = start();
    for (partition, bytes) in [(0, 1_000), (1, 1_000), (2, 10)] {
        follower.write(partition, bytes);
    }
    assert_eq!(with_records(&follower.fetch(1_500, &[(0, 0), (1, 0), (2, 0)])), [0, 2]);
    assert_eq!(with_records(&follower.fetch(1_500, &[(0, 0), (2, 0)])), [1, 2]);
}

/// Goal: a backlog does not delay the consumers that read another partition from the follower.
#[test]
fn a_full_response_still_carries_high_watermarks() {
    let (_cluster, mut follower) = start();
    follower.write(0, 10);
    follower.write(1, 10);
    let response = follower.fetch(1, &[(0, 0), (1, 1)]);
    let marks = Vec::from_iter(response.iter().map(|data| (data.partition_index, data.high_watermark)));
    assert_eq!(marks, [(0, 1), (1, 1)]);
}

/// Goal: producers do not wait behind a partition that catches up, and it still gets a share. Method: a response has room for one
/// batch, and only the record of partition 0 is committed.
#[test]
fn a_partition_that_catches_up_gets_every_fourth_full_response() {
    let (cluster, mut follower) = start();
    follower.write(0, 1_000);
    cluster.pause(1);
    follower.write_with_acks(1, 1, 1_000);

    // The slow writes of a busy machine do not pause it, because it does not gain.
    let served = Vec::from_iter((0..8).flat_map(|_| with_records(&follower.fetch(1_500, &[(0, 0), (1, 0)]))));
    assert_eq!(served, [1, 1, 1, 0, 1, 1, 1, 0]);
}

/// Goal: a small write does not wait for its turn among batches that each fill a response.
#[test]
fn a_small_write_joins_a_full_response() {
    let (cluster, mut follower) = start();
    cluster.pause(1);
    for (partition, bytes) in [(0, 9_000), (1, 9_000), (2, 10)] {
        follower.write_with_acks(1, partition, bytes);
    }
    assert_eq!(with_records(&follower.fetch(8_000, &[(0, 0), (1, 0), (2, 0)])), [0, 2]);
}

/// Goal: a producer cannot pile up large requests that wait for a follower. Method: the follower is paused, and the second request
/// must not be stored before the first has timed out. Then its own timeout begins.
#[test]
fn no_request_is_read_while_a_large_one_waits_for_replication() {
    let (cluster, Follower { mut conn, .. }) = start();
    cluster.pause(1);
    let request = |bytes| {
        produce_request(-1, "t", &[(0, Some(Batch::values(&[&"x".repeat(bytes)]).encode()))]).with_timeout_ms(500)
    };
    let (requests, began) = ([600_000, 10].map(request), Instant::now());

    for id in requests.map(|request| conn.send(9, &request)) {
        assert_eq!(
            conn.receive::<ProduceRequest>(9, id).responses[0].partition_responses[0].error_code,
            REQUEST_TIMED_OUT
        );
    }
    assert!(began.elapsed() >= Duration::from_secs(1));
}

/// Broker 1 leads the three partitions of topic `t`.
fn start() -> (Cluster, Follower) {
    let cluster = Cluster::start(2, &["replica.lag.time.max.ms = 600000", "broker.session.timeout.ms = 60000"]);
    let mut conn = Conn::open(cluster.addrs().split(',').next().unwrap());
    let replicas = CreatableReplicaAssignment::default().with_broker_ids(vec![BrokerId(1), BrokerId(2)]);
    let topic = CreatableTopic::default()
        .with_name(topic_name("t"))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments((0..3).map(|index| replicas.clone().with_partition_index(index)).collect());
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    assert_eq!(conn.call(7, &request).topics[0].error_code, 0);
    until("broker 1 leads", || (0..3).all(|partition| list_offset(&mut conn, "t", partition, -1).0 == 0));

    // No response names a broker's epoch, which is small in a new cluster.
    let state = |epoch| ReplicaState::default().with_replica_id(BrokerId(2)).with_replica_epoch(epoch);
    let probe = |epoch| FetchRequest::default().with_session_epoch(0).with_replica_state(state(epoch));
    let epoch = (0..1_000).find(|epoch| conn.call(VERSION, &probe(*epoch)).error_code == 0).unwrap();
    (cluster, Follower { conn, state: state(epoch), session_epoch: 0 })
}

struct Follower {
    conn: Conn,
    state: ReplicaState,
    session_epoch: i32,
}

impl Follower {
    /// Returns when the record is committed.
    fn write(&mut self, partition: i32, bytes: usize) {
        self.write_with_acks(-1, partition, bytes);
    }

    fn write_with_acks(&mut self, acks: i16, partition: i32, bytes: usize) {
        let request = produce_request(acks, "t", &[(partition, Some(Batch::values(&[&"x".repeat(bytes)]).encode()))]);
        assert_eq!(self.conn.call(9, &request).responses[0].partition_responses[0].error_code, 0);
    }

    /// Names these partitions with their offsets. The result is sorted by partition.
    fn fetch(&mut self, max_bytes: i32, named: &[(i32, i64)]) -> Vec<PartitionData> {
        let fetch = Fetch { version: VERSION, max_bytes, current_leader_epoch: 0, ..Fetch::default() };
        let mut request = fetch
            .request("t", topic_id(&mut self.conn, "t"), named)
            .with_session_epoch(self.session_epoch)
            .with_replica_state(self.state.clone());
        request.topics[0].partitions.iter_mut().for_each(|partition| partition.high_watermark = 0);
        self.session_epoch += 1;

        let mut partitions = self.conn.call(VERSION, &request).responses.remove(0).partitions;
        assert!(partitions.iter().all(|data| data.error_code == 0), "{partitions:?}");
        partitions.sort_by_key(|data| data.partition_index);
        partitions
    }
}

fn with_records(response: &[PartitionData]) -> Vec<i32> {
    let has_records = |data: &&PartitionData| data.records.as_ref().is_some_and(|records| !records.is_empty());
    response.iter().filter(has_records).map(|data| data.partition_index).collect()
}

const REQUEST_TIMED_OUT: i16 = 7;
const VERSION: i16 = 18;
