//! A member of share group `g` that sends raw requests for partition 0 of topic `t`.

use kafka_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use kafka_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::*;
use serde_json::Value;
use thalweg_tests::batch::read_records;
use thalweg_tests::calls::{group_id, text, topic_id, topic_name};
use thalweg_tests::{Conn, unique, until, until_some};
use uuid::Uuid;

pub(super) struct Member {
    pub conn: Conn,
    pub id: String,
    pub session_epoch: i32,
    pub partition: i32,
    topic_id: Uuid,
}

impl Member {
    pub(super) fn join(mut conn: Conn) -> Member {
        let topic_id = topic_id(&mut conn, "t");
        let mut member = Member { conn, id: unique("m"), session_epoch: 0, partition: 0, topic_id };
        until("the member joins", || member.heartbeat("g", 0).error_code == 0);
        member
    }

    pub(super) fn heartbeat(&mut self, group: &str, epoch: i32) -> ShareGroupHeartbeatResponse {
        let request =
            ShareGroupHeartbeatRequest::default().with_group_id(group_id(group)).with_member_id(text(&self.id));
        self.conn.call(1, &request.with_member_epoch(epoch).with_subscribed_topic_names(Some(vec![topic_name("t")])))
    }

    pub(super) fn fetch_once(&mut self, min_bytes: i32) -> ShareFetchResponse {
        self.fetch_waiting(min_bytes, 200)
    }

    pub(super) fn fetch_waiting(&mut self, min_bytes: i32, wait_ms: i32) -> ShareFetchResponse {
        let partitions = vec![FetchPartition::default().with_partition_index(self.partition)];
        let request = ShareFetchRequest::default()
            .with_group_id(Some(group_id("g")))
            .with_member_id(Some(text(&self.id)))
            .with_share_session_epoch(self.session_epoch)
            .with_topics(vec![FetchTopic::default().with_topic_id(self.topic_id).with_partitions(partitions)]);
        self.session_epoch += 1;
        self.conn.call(1, &request.with_max_wait_ms(wait_ms).with_min_bytes(min_bytes).with_max_records(100))
    }

    /// Waits for records. Returns each acquired offset with its delivery count.
    pub(super) fn fetch(&mut self) -> Vec<(i64, i16)> {
        let data = until_some("records", || {
            let response = self.fetch_once(1);
            assert_eq!(response.error_code, 0);
            response.responses[0].partitions.iter().find(|data| !data.acquired_records.is_empty()).cloned()
        });
        let ranges = data.acquired_records.iter();
        let acquired = Vec::from_iter(
            ranges.flat_map(|one| (one.first_offset..=one.last_offset).map(|at| (at, one.delivery_count))),
        );
        let records = read_records(&data.records.unwrap());
        assert!(acquired.iter().all(|(offset, _)| records.iter().any(|record| record.offset == *offset)));
        acquired
    }

    /// One type for each offset from `first` on. Returns the error code.
    pub(super) fn ack(&mut self, first: i64, types: &[i8]) -> i16 {
        let batch =
            AcknowledgementBatch::default().with_first_offset(first).with_last_offset(first + types.len() as i64 - 1);
        let partition = AcknowledgePartition::default()
            .with_partition_index(self.partition)
            .with_acknowledgement_batches(vec![batch.with_acknowledge_types(types.to_vec())]);
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(group_id("g")))
            .with_member_id(Some(text(&self.id)))
            .with_share_session_epoch(self.session_epoch)
            .with_topics(vec![
                AcknowledgeTopic::default().with_topic_id(self.topic_id).with_partitions(vec![partition]),
            ]);
        self.session_epoch += 1;
        let response = self.conn.call(1, &request);
        response.responses.first().map_or(response.error_code, |topic| topic.partitions[0].error_code)
    }
}

/// The group's Inspect reports; none after an error.
pub(super) fn reports(conn: &mut Conn) -> Vec<Value> {
    let id = conn.send_parts(1_000, 0, 2, &[119, 2, b'g', 0]);
    let body = conn.receive_body(1, id);
    let start = body.windows(2).position(|pair| pair == b"[{");
    start.map_or_else(Vec::new, |start| serde_json::from_slice(&body[start..body.len() - 1]).unwrap())
}

/// The records that are waiting, in flight, awaiting a dead letter, dead-lettered and discarded.
pub(super) fn counts(conn: &mut Conn) -> Option<[u64; 5]> {
    let reports = Some(reports(conn)).filter(|reports| !reports.is_empty())?;
    let sum = |name| reports.iter().map(|report| report[format!("{name}_count")].as_u64()).sum::<Option<u64>>();
    Some([sum("waiting")?, sum("in_flight")?, sum("dead_letter_pending")?, sum("dead_lettered")?, sum("discarded")?])
}

pub(super) const ACCEPT: i8 = 1;
pub(super) const RELEASE: i8 = 2;
pub(super) const REJECT: i8 = 3;
