//! Two clusters, of which the second copies from the first through a link named `old`.

use std::thread;

use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{OffsetCommitRequest, OffsetFetchRequest};
use serde_json::Value;

use crate::calls::{Fetch, append, group_id, list_offset, text, topic_name};
use crate::{Batch, Cli, Cluster, Conn, Node, until_some, until_value};

/// A [`Node`] or a [`Cluster`].
pub trait Site {
    fn bootstrap(&self) -> String;

    /// A change by this user has reached every broker when its command returns.
    fn user(&self) -> Cli;

    /// A connection to the leader of partition 0, once there is one.
    fn leader_conn(&self, topic: &str) -> Conn;
}

impl Site for Node {
    fn bootstrap(&self) -> String {
        self.addr().to_owned()
    }

    fn user(&self) -> Cli {
        Cli::at(self.addr())
    }

    fn leader_conn(&self, topic: &str) -> Conn {
        let mut conn = self.conn();
        until_value("the leader serves", || list_offset(&mut conn, topic, 0, -1).0, |code| *code == 0);
        conn
    }
}

impl Site for Cluster {
    fn bootstrap(&self) -> String {
        self.addrs()
    }

    fn user(&self) -> Cli {
        self.cli()
    }

    fn leader_conn(&self, topic: &str) -> Conn {
        let addrs = self.addrs();
        until_some("the leader serves", || {
            let mut conn =
                Conn::open(addrs.split(',').nth(self.until_led(topic)).expect("the leader is one of the brokers"));
            (list_offset(&mut conn, topic, 0, -1).0 == 0).then_some(conn)
        })
    }
}

pub struct Pair<S = Node, T = Node> {
    pub source: S,
    pub target: T,
    /// The command line at the source.
    pub old: Cli,
    /// The command line at the target.
    pub new: Cli,
}

impl Pair {
    /// Two single nodes, not yet linked.
    pub fn start() -> Pair {
        Pair::start_with(&[], &[])
    }

    /// The settings are those of [`Node::start`].
    pub fn start_with(source: &[&str], target: &[&str]) -> Pair {
        thread::scope(|scope| {
            let source = scope.spawn(|| Node::start(source));
            let target = Node::start(target);
            Pair::of(source.join().expect("the source starts"), target)
        })
    }
}

impl<S: Site, T: Site> Pair<S, T> {
    pub fn of(source: S, target: T) -> Pair<S, T> {
        Pair { old: source.user(), new: target.user(), source, target }
    }

    /// The command that creates the link. `flags` are such as `--topics orders.*`.
    pub fn create_line(&self, flags: &str) -> String {
        format!("link create old --from {} {flags}", self.source.bootstrap())
    }

    pub fn link(&self, flags: &str) {
        self.new.ok(&self.create_line(flags));
    }

    /// The JSON of `link status`, whatever its exit code; null if it printed none.
    pub fn status(&self) -> Value {
        serde_json::from_str(&self.new.run("link status old --format json").out).unwrap_or_default()
    }

    /// Waits until the JSON of `link status` contains `text`.
    #[track_caller]
    pub fn until_status(&self, text: &str) -> Value {
        until_value(text, || self.status(), |status| status.to_string().contains(text))
    }

    /// Appends one batch to partition 0 at the source, and returns its base offset.
    pub fn write(&self, topic: &str, values: &[&str]) -> i64 {
        append(&mut self.source.leader_conn(topic), topic, Batch::values(values).encode())
    }

    /// Waits until partition 0 has the same high watermark on both sides, and returns it.
    #[track_caller]
    pub fn until_copied(&self, topic: &str) -> i64 {
        let end = |site: &dyn Site| list_offset(&mut site.leader_conn(topic), topic, 0, -1).1;
        let ends = || (end(&self.source), end(&self.target));
        until_value("equal ends", ends, |(source, target)| *source >= 0 && source == target).0
    }

    /// Waits for the copy, and compares the bytes of partition 0 from the offset `from`.
    #[track_caller]
    pub fn assert_same_log(&self, topic: &str, from: i64) {
        self.until_copied(topic);
        let source = batch_bytes(&mut self.source.leader_conn(topic), topic, from);
        assert_eq!(batch_bytes(&mut self.target.leader_conn(topic), topic, from), source);
    }
}

/// The batches of partition 0 from `offset` to the high watermark, with their leader epochs set to 0.
pub fn batch_bytes(conn: &mut Conn, topic: &str, mut offset: i64) -> Vec<Vec<u8>> {
    let mut batches = Vec::new();
    loop {
        let response = Fetch::default().one(conn, topic, offset);
        assert_eq!(response.error_code, 0, "fetch at {offset}");
        let mut rest = response.records.as_deref().unwrap_or_default();
        let read = crate::batch::read_batches(rest);
        if read.is_empty() {
            return batches;
        }
        for batch in read {
            let mut bytes = rest.split_off(..batch.size).expect("the batch was read from it").to_vec();
            bytes[12..16].fill(0);
            batches.push(bytes);
            offset = batch.last_offset + 1;
        }
    }
}

/// Commits an offset of partition 0 for a group without members.
pub fn commit(conn: &mut Conn, group: &str, topic: &str, offset: i64, leader_epoch: i32, metadata: &str) {
    let partition = OffsetCommitRequestPartition::default()
        .with_committed_offset(offset)
        .with_committed_leader_epoch(leader_epoch)
        .with_committed_metadata(Some(text(metadata)));
    let topic = OffsetCommitRequestTopic::default().with_name(topic_name(topic)).with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(group_id(group))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    until_value("the commit", || conn.call(8, &request).topics[0].partitions[0].error_code, |code| *code == 0);
}

/// A group's offset, leader epoch and metadata for partition 0. The offset is -1 if there is none.
pub fn committed_offset(conn: &mut Conn, group: &str, topic: &str) -> (i64, i32, String) {
    let topic = OffsetFetchRequestTopic::default().with_name(topic_name(topic)).with_partition_indexes(vec![0]);
    let request = OffsetFetchRequest::default().with_group_id(group_id(group)).with_topics(Some(vec![topic]));
    let response = until_value("the committed offset", || conn.call(7, &request), |response| response.error_code == 0);
    let found = &response.topics[0].partitions[0];
    (found.committed_offset, found.committed_leader_epoch, found.metadata.as_deref().unwrap_or_default().to_owned())
}
