//! The operations, in one history of a coordinator and three brokers.
//!
//! Waiting must cost the nodes nothing that grows with the size, so it reads their directories or asks about one partition.

use std::time::Duration;
use std::{fs, thread};

use kafka_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, CreateTopicsRequest, ListGroupsRequest, OffsetCommitRequest,
};
use thalweg_tests::calls::{create_replicated_topic, delete_topic, group_id, list_offset, metadata, topic_name};
use thalweg_tests::wait::until_within;
use thalweg_tests::{Cli, Cluster, Conn, DEADLINE};

use crate::scale::Growth::{Constant, Linear, OpensLogs};
use crate::scale::Measured;
use crate::scale::meter::{measure, settle};

/// The topic has `size` partitions of two replicas, and ten groups have an offset in each.
pub(super) fn run(size: i32) -> Vec<Measured> {
    // Periodic work on all partitions would count toward whichever operation it falls into.
    let mut cluster = Cluster::start(
        3,
        &[
            "log.segment.delete.delay.ms = 0",
            "log.scrub.bytes.per.second = 0",
            "log.flush.offset.checkpoint.interval.ms = 3600000",
            "log.flush.start.offset.checkpoint.interval.ms = 3600000",
            "replica.high.watermark.checkpoint.interval.ms = 3600000",
        ],
    );
    let addrs: Vec<String> = cluster.addrs().split(',').map(str::to_owned).collect();
    let cli = Cli::at(&addrs[0]);
    let mut results = Vec::new();
    let mut step = |name, growth, operation: &dyn Fn(&mut Cluster)| {
        results.push(Measured { name, growth, cost: measure(&mut cluster, operation) });
    };
    let until_served = |broker: &dyn Fn(i32) -> usize| {
        let mut conns: Vec<Conn> = addrs[..2].iter().map(|addr| Conn::open(addr)).collect();
        for partition in 0..size {
            until_done("a leader serves", || list_offset(&mut conns[broker(partition)], TOPIC, partition, -1).0 == 0);
        }
    };

    step("create", OpensLogs, &|cluster| {
        create(&mut cluster.conn(), size);
        until_done("the logs exist", || (0..3).map(|broker| log_count(cluster, broker)).sum::<i32>() == 2 * size);
        settle(cluster);
    });
    step("create one", Constant, &|cluster| {
        assert_eq!(create_replicated_topic(&mut cluster.conn(), "one", 1, 2, &[]).error_code, 0);
        settle(cluster);
    });
    step("idle", Constant, &|_| thread::sleep(IDLE));
    step("commit", Linear, &|cluster| {
        (0..GROUP_COUNT).for_each(|group| commit(&mut cluster.conn(), group, size));
        settle(cluster);
    });
    step("commit one", Constant, &|cluster| {
        let mut conn = cluster.conn();
        (0..20).for_each(|_| commit(&mut conn, 0, 1));
    });
    step("list", Linear, &|cluster| {
        assert_eq!(metadata(&mut cluster.conn(), 9, None, false).topics.len(), 2);
        let listed = addrs.iter().map(|addr| Conn::open(addr).call(4, &ListGroupsRequest::default()).groups.len());
        assert_eq!(listed.sum::<usize>(), GROUP_COUNT);
    });
    step("scrape", Linear, &|cluster| {
        (0..3).for_each(|broker| assert!(cluster.http_get(broker, "/metrics?tier=topic").contains("thalweg_")));
    });
    step("snapshot", Linear, &|_| drop(cli.ok(&format!("cluster backup {}", cli.home().join("backup").display()))));
    step("fail over", Linear, &|cluster| {
        cluster.kill(2);
        until_served(&|partition| usize::from(partition % 3 == 1));
        settle(cluster);
    });
    step("start", OpensLogs, &|cluster| {
        cluster.restart(2);
        settle(cluster);
    });
    step("drain", OpensLogs, &|cluster| {
        cli.ok("broker drain 3");
        until_done("the last broker is empty", || log_count(cluster, 2) == 0);
        cli.ok("broker undrain 3");
        settle(cluster);
    });
    step("move", OpensLogs, &|cluster| {
        move_to_last_two(&mut cluster.conn(), size);
        until_done("the first broker is empty", || log_count(cluster, 0) == 0);
        settle(cluster);
    });
    step("delete", Linear, &|cluster| {
        assert_eq!(delete_topic(&mut cluster.conn(), TOPIC), 0);
        until_done("the logs are gone", || (0..3).all(|broker| log_count(cluster, broker) == 0));
        settle(cluster);
    });
    results
}

/// Partition `p` is on brokers `p % 3 + 1` and the next.
fn create(conn: &mut Conn, size: i32) {
    let assignment = |index: i32| {
        let brokers = vec![BrokerId(index % 3 + 1), BrokerId((index + 1) % 3 + 1)];
        CreatableReplicaAssignment::default().with_partition_index(index).with_broker_ids(brokers)
    };
    let topic = CreatableTopic::default()
        .with_name(topic_name(TOPIC))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments((0..size).map(assignment).collect());
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(120_000);
    let created = conn.call(7, &request).topics.remove(0);
    assert_eq!(created.error_code, 0, "{:?}", created.error_message);
}

fn commit(conn: &mut Conn, group: usize, partition_count: i32) {
    let offset = |index| OffsetCommitRequestPartition::default().with_partition_index(index);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name(TOPIC))
        .with_partitions((0..partition_count).map(offset).collect());
    let request = OffsetCommitRequest::default().with_group_id(group_id(&format!("g{group}"))).with_topics(vec![topic]);
    until_done("the commit succeeds", || {
        conn.call(8, &request).topics[0].partitions.iter().all(|one| one.error_code == 0)
    });
}

fn move_to_last_two(conn: &mut Conn, size: i32) {
    let replicas = Some(vec![BrokerId(2), BrokerId(3)]);
    let moved = |index| ReassignablePartition::default().with_partition_index(index).with_replicas(replicas.clone());
    let topic =
        ReassignableTopic::default().with_name(topic_name(TOPIC)).with_partitions((0..size).map(moved).collect());
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]).with_timeout_ms(120_000);
    let response = conn.call(0, &request);
    assert_eq!(response.error_code, 0, "{:?}", response.error_message);
    assert_eq!(response.responses[0].partitions.iter().find(|one| one.error_code != 0), None);
}

/// The topic's directories on a broker, without deleted ones: those are unlinked at a pace that follows the machine's speed.
fn log_count(cluster: &Cluster, broker: usize) -> i32 {
    let entries = fs::read_dir(cluster.log_dir(broker)).unwrap().flatten();
    let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
    names
        .filter(|name| name.starts_with(TOPIC) && !["-delete", "-kept-stray"].iter().any(|end| name.ends_with(end)))
        .count() as i32
}

/// An operation on all partitions takes minutes.
#[track_caller]
fn until_done(what: &str, holds: impl FnMut() -> bool) {
    until_within(2 * DEADLINE, what, holds, |holds| *holds);
}

const TOPIC: &str = "wide";
const GROUP_COUNT: usize = 10;
/// Includes one round of the coordinator's periodic checks.
const IDLE: Duration = Duration::from_millis(2_100);
