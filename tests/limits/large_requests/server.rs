//! A populated node, and what a request costs it.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::{Value, json};
use thalweg_tests::Node;
use thalweg_wire::Api::{self, *};

use crate::large_requests::codec::{Decoder, Encoder};
use crate::large_requests::samples;

pub(super) struct Server {
    node: Node,
    stream: TcpStream,
    log: File,
    group_count: usize,
    name_count: usize,
    /// Of the topic `t`.
    pub topic_id: Value,
    /// Of a topic that can be restored.
    pub deleted_id: Value,
}

pub(super) enum Reply {
    Body(Vec<u8>),
    /// The node closed the connection, and its log names the field of the request that is too long.
    Refused,
}

pub(super) enum Fault {
    /// The node has used far more CPU time than it may, and has not responded.
    Busy,
    Other(String),
}

impl Server {
    /// The numbers of topics, ACLs and transactional ids are a fixed part of `group_count`.
    pub(super) fn start(group_count: usize) -> Server {
        let node = Node::start(&SETTINGS);
        let log = File::open(node.data_dir().with_extension("log")).unwrap();
        let mut server = Server {
            stream: connect(&node),
            node,
            log,
            group_count,
            name_count: 0,
            topic_id: Value::Null,
            deleted_id: Value::Null,
        };
        let topic = |name, count| json!({"name": name, "num_partitions": count, "replication_factor": 1});
        let others = (0..group_count / 400).map(|number| topic(format!("topic.{number}"), 1));
        let topics: Value = std::iter::once(topic("t".to_owned(), 8)).chain(others).collect();
        let created = server.ok(CreateTopics, json!({"topics": topics, "timeout_ms": 60_000}));
        server.topic_id = created["topics"][0]["topic_id"].clone();
        server.deleted_id = server.ok(CreateTopics, json!({"topics": [topic("deleted".to_owned(), 1)], "timeout_ms": 60_000}))["topics"][0]["topic_id"].clone();
        server.ok(DeleteTopics, json!({"topics": [{"name": "deleted"}], "timeout_ms": 60_000}));
        let acls: Value = (0..=group_count / 20).map(|number| samples::acl(&format!("acl-{number}"))).collect();
        server.ok(CreateAcls, json!({"creations": acls}));
        (0..=group_count / 400).for_each(|_| drop(samples::producer(&mut server)));
        server.add_groups();
        server
    }

    fn add_groups(&mut self) {
        let commit = json!({
            "group_id": "group-0000000", "generation_id_or_member_epoch": -1, "topics": [{"name": "t", "partitions": [{}]}],
        });
        let mut frame = frame(OffsetCommit, 2, &Encoder::request(OffsetCommit, 2, &commit, None).out);
        let digits = frame.windows(6).position(|part| part == b"group-").unwrap() + 6;
        for first in (0..self.group_count).step_by(500) {
            let numbers = first..self.group_count.min(first + 500);
            let mut frames = Vec::new();
            for number in numbers.clone() {
                frame[digits..digits + 7].copy_from_slice(format!("{number:07}").as_bytes());
                frames.extend_from_slice(&frame);
            }
            self.stream.write_all(&frames).unwrap();
            for _ in numbers {
                assert!(self.receive(|_| false).ok().flatten().unwrap().ends_with(&[0, 0]), "a group commits");
            }
        }
    }

    /// After a fault the node may hang, even after a restart.
    pub(super) fn replace(&mut self) {
        self.node.kill();
        *self = Server::start(self.group_count);
    }

    pub(super) fn reconnect(&mut self) {
        self.stream = connect(&self.node);
    }

    /// A name that no request has used.
    pub(super) fn new_name(&mut self) -> String {
        self.name_count += 1;
        format!("name-{}", self.name_count)
    }

    /// Sends a request in its newest version, and requires that it succeeds.
    pub(super) fn ok(&mut self, key: Api, request: Value) -> Value {
        let version = *key.versions().end();
        let body = Encoder::request(key, version, &request, None).out;
        let Ok(Reply::Body(body)) = self.exchange(key, version, &body, |_| false) else { panic!("{key}: no response") };
        let (response, decoder) = Decoder::response(key, version, &body);
        assert!(decoder.error_codes.is_empty(), "{key}: {response}");
        response
    }

    /// Returns the CPU time that the node used too. Gives up once that exceeds `cpu_max`.
    pub(super) fn measure(
        &mut self,
        key: Api,
        version: i16,
        body: &[u8],
        cpu_max: Duration,
    ) -> Result<(Reply, Duration), Fault> {
        let before = self.thread_times();
        let used = |server: &Server| {
            let since = |(thread, time): (String, u64)| time.saturating_sub(before.get(&thread).copied().unwrap_or(0));
            Duration::from_nanos(server.thread_times().into_iter().map(since).sum())
        };
        let reply = self.exchange(key, version, body, |server| used(server) > cpu_max)?;
        Ok((reply, used(self)))
    }

    /// Nanoseconds on a CPU, by thread. The process's own counter has steps of 10 ms.
    fn thread_times(&self) -> BTreeMap<String, u64> {
        let threads = fs::read_dir(format!("/proc/{}/task", self.node.pid())).unwrap().flatten();
        let time = |thread: fs::DirEntry| {
            let nanos = fs::read_to_string(thread.path().join("schedstat")).ok()?.split(' ').next()?.parse().ok()?;
            Some((thread.file_name().into_string().ok()?, nanos))
        };
        threads.filter_map(time).collect()
    }

    fn exchange(
        &mut self,
        key: Api,
        version: i16,
        body: &[u8],
        gives_up: impl Fn(&Server) -> bool,
    ) -> Result<Reply, Fault> {
        self.stream.write_all(&frame(key, version, body)).unwrap();
        if let Some(mut frame) = self.receive(gives_up)? {
            return Ok(Reply::Body(frame.split_off(4 + key.response_header_version(version) as usize)));
        }
        assert!(self.node.is_alive(), "{key} has ended the node");
        self.reconnect();
        // The node logs the cause before it closes the connection.
        let mut logged = Vec::new();
        self.log.read_to_end(&mut logged).unwrap();
        match String::from_utf8_lossy(&logged).lines().rfind(|line| line.contains("connection closed")) {
            Some(line) if line.contains(&format!("request body of {key}")) => Ok(Reply::Refused),
            line => Err(Fault::Other(format!("{key} version {version} got no response: {line:?}"))),
        }
    }

    /// `None` if the node closes the connection.
    fn receive(&mut self, gives_up: impl Fn(&Server) -> bool) -> Result<Option<Vec<u8>>, Fault> {
        let mut waited = Duration::ZERO;
        self.stream.set_read_timeout(Some(POLL_INTERVAL)).unwrap();
        while self.stream.peek(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock) {
            waited += POLL_INTERVAL;
            if gives_up(self) {
                return Err(Fault::Busy);
            }
            assert!(waited < DEADLINE, "the node does not respond");
        }
        self.stream.set_read_timeout(Some(DEADLINE)).unwrap();
        let mut length = [0; 4];
        if self.stream.read_exact(&mut length).is_err() {
            return Ok(None);
        }
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.stream.read_exact(&mut frame).unwrap();
        Ok(Some(frame))
    }

    /// The broker leads, and has never been fenced: that would have raised the leader epoch.
    pub(super) fn check_lease(&mut self) -> Result<(), Fault> {
        let request = json!({"replica_id": -1, "topics": [{"name": "t", "partitions": [{"timestamp": -2, "current_leader_epoch": 0}]}]});
        let body = Encoder::request(ListOffsets, 4, &request, None).out;
        let Reply::Body(body) = self.exchange(ListOffsets, 4, &body, |_| false)? else {
            panic!("ListOffsets is refused")
        };
        let (response, decoder) = Decoder::response(ListOffsets, 4, &body);
        if decoder.error_codes.is_empty() {
            Ok(())
        } else {
            Err(Fault::Other(format!("the lease was lost: {response}")))
        }
    }

    /// The oldest clients can list all that is stored.
    pub(super) fn check_listings(&mut self) -> Result<(), Fault> {
        for (key, version, request) in samples::listings() {
            let body = Encoder::request(key, version, &request, None).out;
            let Reply::Body(body) = self.exchange(key, version, &body, |_| false)? else { panic!("{key} is refused") };
            // The node cannot write a long string in a version that is not flexible, so a large response needs no reading.
            if body.len() < READ_BYTES_MAX || key.is_flexible(version) {
                let (_, Decoder { error_codes, overlong, .. }) = Decoder::response(key, version, &body);
                if !error_codes.is_empty() || !overlong.is_empty() {
                    return Err(Fault::Other(format!(
                        "afterwards, {key} has errors {error_codes:?}, long {overlong:?}"
                    )));
                }
            }
        }
        Ok(())
    }

    /// The node was never fenced, starts again, takes a change and lists what it has.
    pub(super) fn finish(mut self) -> Result<(), Fault> {
        self.check_lease()?;
        self.node.kill();
        self.node.restart();
        self.reconnect();
        let topic = json!({"name": "later", "num_partitions": 1, "replication_factor": 1});
        self.ok(CreateTopics, json!({"topics": [topic], "timeout_ms": 60_000}));
        self.check_listings()
    }
}

fn connect(node: &Node) -> TcpStream {
    let stream = TcpStream::connect(node.addr()).unwrap();
    stream.set_nodelay(true).unwrap();
    stream
}

/// Without a client id.
fn frame(key: Api, version: i16, body: &[u8]) -> Vec<u8> {
    let tags: &[u8] = if key.is_flexible(version) { &[0] } else { &[] };
    let length = (10 + tags.len() + body.len()) as u32;
    [
        &length.to_be_bytes()[..],
        &key.code().to_be_bytes(),
        &version.to_be_bytes(),
        &[0, 0, 0, 1, 0xff, 0xff],
        tags,
        body,
    ]
    .concat()
}

/// The lease is long, so that a busy machine does not end it. The limits on CPU time are the stricter check.
const SETTINGS: [&str; 4] = [
    "authorizer.enable=true",
    "super.users=User:ANONYMOUS",
    "group.initial.rebalance.delay.ms=0",
    "broker.session.timeout.ms=60000",
];
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const DEADLINE: Duration = Duration::from_secs(180);
const READ_BYTES_MAX: usize = 2 << 10;
