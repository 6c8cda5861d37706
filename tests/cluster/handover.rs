//! Planned changes of leader while the follower lacks acknowledged records. Broker 1 leads, and broker 2 is paused.

use std::fs;

use kafka_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, BrokerId, ElectLeadersRequest, ProduceResponse};
use rustix::process::{Pid, Signal, kill_process};
use thalweg_tests::calls::{create_topic, produce, produce_request, read_from, topic_name};
use thalweg_tests::conn::decode_whole;
use thalweg_tests::{Batch, Cluster, Conn, Node, until};

use crate::unreachable_leader::create_led_by_first;

#[test]
fn a_preferred_election_keeps_acknowledged_records_and_responds_after_the_change() {
    let mut trial = Trial::start();
    let mut admin = trial.conn(0);
    reassign(&mut admin, &[2, 1]);
    let id = admin.send(2, &ElectLeadersRequest::default().with_topic_partitions(None).with_timeout_ms(30_000));

    trial.write_until_held();
    trial.cluster.resume(1);
    let response = admin.receive::<ElectLeadersRequest>(2, id);

    assert_eq!(response.replica_election_results[0].partition_result[0].error_code, 0);
    assert_eq!(trial.cluster.leader(TOPIC), Some(1));
    trial.check_successor();
}

#[test]
fn a_reassignment_keeps_acknowledged_records() {
    let mut trial = Trial::start();
    reassign(&mut trial.conn(0), &[2]);

    trial.write_until_held();
    trial.cluster.resume(1);

    trial.check_successor();
    until("the replica is deleted", || !trial.cluster.has_log(0, TOPIC));
}

#[test]
fn a_stop_keeps_acknowledged_records_and_names_the_successor() {
    let mut trial = Trial::start();
    trial.terminate_leader();

    trial.write_until_held();
    trial.cluster.resume(1);
    let refusal = std::iter::repeat_with(|| trial.write(30_000)).find(|response| response.error_code != 0).unwrap();

    assert_eq!((refusal.error_code, refusal.current_leader.leader_id), (6, BrokerId(2)));
    trial.check_successor();
}

#[test]
fn a_stop_goes_on_without_a_stalled_follower_and_logs_the_risk() {
    let mut trial = Trial::start();

    assert_eq!(trial.cluster.stop(0), Some(0));

    let log = trial.leader_log();
    assert!(log.contains("uncommitted_records=3"), "{log}");
}

/// Goal: an error means "not stored", also without a successor. Method: keep requests in flight until a lone node closes.
#[test]
fn a_lone_node_acknowledges_every_record_that_it_stores_during_its_stop() {
    let Some(mut node) = Node::own(&[]) else { return };
    assert_eq!(create_topic(&mut node.conn(), TOPIC, 1, &[]).error_code, 0);
    let request = produce_request(-1, TOPIC, &[(0, Some(Batch::values(&["v"]).encode()))]);
    let mut acknowledged_count = 0;

    for _ in 0..3 {
        let (mut conn, signal_at) = (node.conn(), acknowledged_count + 100);
        for _ in 0..32 {
            conn.send(8, &request);
        }
        while let Some(frame) = conn.receive_frame() {
            let response: ProduceResponse = decode_whole(frame.slice(4..), 8, 0);
            if response.responses[0].partition_responses[0].error_code == 0 {
                acknowledged_count += 1;
                conn.send(8, &request);
                if acknowledged_count == signal_at {
                    terminate(node.pid());
                }
            }
        }
        drop(conn);
        until("the node exits", || !node.is_alive());
        node.restart();
    }

    assert_eq!(read_from(&mut node.conn(), TOPIC, 0).len(), acknowledged_count);
}

#[test]
fn a_stop_waits_for_a_coordinator_that_is_briefly_away() {
    let mut trial = Trial::start();
    trial.cluster.kill_coordinator(0);
    trial.terminate_leader();
    until("the first request to stop has failed", || trial.leader_log().contains("asking again to stop"));

    trial.cluster.resume(1);
    trial.cluster.restart_coordinator(0);

    trial.check_successor();
}

struct Trial {
    cluster: Cluster,
    producer: Conn,
    sent_count: usize,
    acknowledged: Vec<String>,
}

impl Trial {
    fn start() -> Trial {
        let cluster = Cluster::start(2, &["broker.session.timeout.ms = 60000", "replica.lag.time.max.ms = 60000"]);
        let mut producer = cluster.conn();
        create_led_by_first(&mut producer, TOPIC, "1");
        until("broker 1 commits a record", || commits(&mut producer));
        cluster.pause(1);

        // The follower's waiting fetch gets only the first of these.
        let mut trial = Trial { cluster, producer, sent_count: 0, acknowledged: Vec::new() };
        assert_eq!([(); 3].map(|()| trial.write(30_000).error_code), [0; 3]);
        trial
    }

    fn conn(&self, broker: usize) -> Conn {
        Conn::open(self.cluster.addrs().split(',').nth(broker).unwrap())
    }

    fn terminate_leader(&mut self) {
        terminate(self.cluster.pids().into_iter().nth_back(1).unwrap());
    }

    fn leader_log(&self) -> String {
        fs::read_to_string(self.cluster.log_dir(0).parent().unwrap().with_extension("log")).unwrap()
    }

    /// Sends a record to broker 1 with `acks=1`.
    fn write(&mut self, timeout_ms: i32) -> PartitionProduceResponse {
        self.sent_count += 1;
        let value = self.sent_count.to_string();
        let request = produce_request(1, TOPIC, &[(0, Some(Batch::values(&[&value]).encode()))]);
        let mut response = self.producer.call(10, &request.with_timeout_ms(timeout_ms));

        let result = response.responses.remove(0).partition_responses.remove(0);
        self.acknowledged.extend((result.error_code == 0).then_some(value));
        result
    }

    fn write_until_held(&mut self) {
        until("the leader takes no more records", || self.write(300).error_code != 0);
    }

    fn check_successor(&self) {
        until("broker 2 commits a record", || commits(&mut self.conn(1)));
        let mut stored = read_from(&mut self.conn(1), TOPIC, 0);
        stored.retain(|value| self.acknowledged.contains(value));
        assert_eq!(stored, self.acknowledged);
    }
}

fn terminate(pid: u32) {
    kill_process(Pid::from_raw(pid as i32).unwrap(), Signal::TERM).unwrap();
}

fn commits(conn: &mut Conn) -> bool {
    produce(conn, TOPIC, Batch::values(&["committed"]).encode()).error_code == 0
}

fn reassign(conn: &mut Conn, replicas: &[i32]) {
    let partition =
        ReassignablePartition::default().with_replicas(Some(replicas.iter().copied().map(BrokerId).collect()));
    let topic = ReassignableTopic::default().with_name(topic_name(TOPIC)).with_partitions(vec![partition]);
    let response = conn.call(0, &AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]));
    assert_eq!(response.responses[0].partitions[0].error_code, 0);
}

const TOPIC: &str = "t";
