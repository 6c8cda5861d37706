//! A stream thread of group `g` that sends its requests on demand.
//!
//! The harness's codec lacks these APIs, so this uses the product's. The oracle and the application test check its bytes.

use bytes::BytesMut;
use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;
use thalweg_tests::{Conn, Node};
use thalweg_wire::messages::streams_group_describe::DescribedGroup;
use thalweg_wire::messages::streams_group_heartbeat::{KeyValue, Subtopology, TaskIds, TopicInfo, Topology};
use thalweg_wire::messages::{
    StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};
use thalweg_wire::{Message, Request};

pub(super) struct Thread {
    pub conn: Conn,
    pub next: StreamsGroupHeartbeatRequest,
    pub last: StreamsGroupHeartbeatResponse,
}

impl Thread {
    pub(super) fn join(node: &Node, request: StreamsGroupHeartbeatRequest) -> Thread {
        let mut thread = Thread { conn: node.conn(), next: request, last: Default::default() };
        thread.heartbeat();
        thread.next.topology = None;
        thread
    }

    /// Acknowledges the last assignment, and returns the present tasks. Standby tasks are in brackets.
    pub(super) fn heartbeat(&mut self) -> String {
        self.last = call(&mut self.conn, &self.next);
        assert_eq!(self.last.error_code, 0, "{:?}", self.last);
        self.next.member_epoch = self.last.member_epoch;
        self.next.endpoint_information_epoch = self.last.endpoint_information_epoch;
        if self.last.active_tasks.is_some() {
            self.next.active_tasks.clone_from(&self.last.active_tasks);
            self.next.standby_tasks.clone_from(&self.last.standby_tasks);
        }
        let names = |sets: &Option<Vec<TaskIds>>| -> Vec<String> {
            let sets = sets.iter().flatten();
            sets.flat_map(|set| set.partitions.iter().map(|one| format!("{}_{one}", set.subtopology_id))).collect()
        };
        let standbys = names(&self.next.standby_tasks).into_iter().map(|name| format!("[{name}]"));
        Vec::from_iter(names(&self.next.active_tasks).into_iter().chain(standbys)).join(" ")
    }

    /// Sends heartbeats until the coordinator has seen the internal topics.
    pub(super) fn wait_for_tasks(&mut self) -> String {
        (0..10_000).map(|_| self.heartbeat()).find(|tasks| !tasks.is_empty()).expect("the member gets tasks")
    }

    pub(super) fn leave(&mut self) {
        self.next.member_epoch = -1;
        self.heartbeat();
    }

    /// The error codes of a plain and of a transactional commit for a partition of `t`.
    pub(super) fn commit(&self, node: &Node, epoch: i32, partition: i32) -> (i16, i16) {
        self.as_consumer(node).commit(epoch, partition)
    }

    pub(super) fn fetch_offsets(&self, node: &Node, epoch: i32) -> i16 {
        self.as_consumer(node).fetch_offsets(epoch)
    }

    fn as_consumer(&self, node: &Node) -> crate::consumer::member::Member {
        let member_id = thalweg_tests::calls::text(&self.next.member_id);
        let next = ConsumerGroupHeartbeatRequest::default().with_member_id(member_id);
        crate::consumer::member::Member { conn: node.conn(), epoch: 0, next }
    }
}

/// Subtopology 0 repartitions `t`. Subtopology 1 reads the result and has a store.
pub(super) fn joining(member_id: &str) -> StreamsGroupHeartbeatRequest {
    let internal = |name: &str, policy: &str| {
        let topic_configs = vec![KeyValue { key: "cleanup.policy".into(), value: policy.into() }];
        vec![TopicInfo { name: name.into(), topic_configs, ..Default::default() }]
    };
    let first = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["t".into()],
        repartition_sink_topics: vec!["g-repartition".into()],
        ..Default::default()
    };
    let second = Subtopology {
        subtopology_id: "1".into(),
        repartition_source_topics: internal("g-repartition", "delete"),
        state_changelog_topics: internal("g-changelog", "compact"),
        ..Default::default()
    };
    StreamsGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member_id.into(),
        rebalance_timeout_ms: 300_000,
        process_id: Some(format!("process-{member_id}")),
        topology: Some(Topology { epoch: 0, subtopologies: vec![first, second] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Default::default()
    }
}

pub(super) fn describe(conn: &mut Conn) -> DescribedGroup {
    call(conn, &StreamsGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() }).groups.remove(0)
}

pub(super) fn call<R: Request>(conn: &mut Conn, request: &R) -> R::Response {
    let mut body = BytesMut::new();
    request.encode(&mut body, 1).unwrap();
    let id = conn.send_parts(R::api_code(), 1, 2, &body);
    R::Response::decode_body(&conn.receive_body(1, id), 1).unwrap()
}
