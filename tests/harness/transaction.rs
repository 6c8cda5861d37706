//! A transactional producer and a `read_committed` consumer that send single requests.

use std::collections::BTreeSet;

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest, ProduceRequest,
    ProducerId, TransactionalId, TxnOffsetCommitRequest, WriteTxnMarkersRequest,
};

use crate::batch::read_batches;
use crate::calls::{Fetch, group_id, produce_request, text, topic_name};
use crate::{Batch, Conn, unique, until_value};

/// Writes to partition 0 of each topic. Methods return Kafka's error code.
#[derive(Clone, Debug)]
pub struct Producer {
    pub name: TransactionalId,
    pub id: ProducerId,
    pub epoch: i16,
}

impl Producer {
    pub fn uninitialized() -> Producer {
        Producer { name: TransactionalId(text(&unique("txn"))), id: ProducerId(-1), epoch: -1 }
    }

    pub fn new(conn: &mut Conn) -> Producer {
        Producer::uninitialized().successor(conn)
    }

    /// A new instance with the same transactional id.
    pub fn successor(&self, conn: &mut Conn) -> Producer {
        let mut next = Producer { name: self.name.clone(), ..Producer::uninitialized() };
        assert_eq!(next.init(conn, 5, 600_000), 0);
        next
    }

    pub fn init(&mut self, conn: &mut Conn, version: i16, timeout_ms: i32) -> i16 {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(self.name.clone()))
            .with_transaction_timeout_ms(timeout_ms)
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch);
        retry(|| {
            let response = conn.call(version, &request);
            if response.error_code == 0 {
                (self.id, self.epoch) = (response.producer_id, response.producer_epoch);
            }
            response.error_code
        })
    }

    pub fn add(&self, conn: &mut Conn, version: i16, topic: &str, partitions: &[i32]) -> Vec<i16> {
        let topic =
            AddPartitionsToTxnTopic::default().with_name(topic_name(topic)).with_partitions(partitions.to_vec());
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.name.clone())
            .with_v3_and_below_producer_id(self.id)
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(vec![topic]);
        let mut codes = Vec::new();
        retry(|| {
            let topic = conn.call(version, &request).results_by_topic_v3_and_below.remove(0);
            codes = topic.results_by_partition.iter().map(|result| result.partition_error_code).collect();
            codes[0]
        });
        codes
    }

    pub fn request(&self, topic: &str, sequence: i32, value: &str) -> ProduceRequest {
        let batch =
            Batch { attributes: TRANSACTIONAL, ..Batch::values(&[value]).producer(self.id.0, self.epoch, sequence) };
        produce_request(-1, topic, &[(0, Some(batch.encode()))]).with_transactional_id(Some(self.name.clone()))
    }

    pub fn send(&self, conn: &mut Conn, version: i16, topic: &str, sequence: i32, value: &str) -> i16 {
        retry(|| {
            conn.call(version, &self.request(topic, sequence, value)).responses[0].partition_responses[0].error_code
        })
    }

    pub fn end(&mut self, conn: &mut Conn, version: i16, commit: bool) -> i16 {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.name.clone())
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_committed(commit);
        retry(|| {
            let response = conn.call(version, &request);
            if response.error_code == 0 && version >= 5 {
                (self.id, self.epoch) = (response.producer_id, response.producer_epoch);
            }
            response.error_code
        })
    }

    pub fn add_group(&self, conn: &mut Conn, version: i16, group: &str) -> i16 {
        let request = AddOffsetsToTxnRequest::default()
            .with_transactional_id(self.name.clone())
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_group_id(group_id(group));
        retry(|| conn.call(version, &request).error_code)
    }

    pub fn stage_offset(&self, conn: &mut Conn, version: i16, group: &str, topic: &str, offset: i64) -> i16 {
        let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(offset);
        let topic =
            TxnOffsetCommitRequestTopic::default().with_name(topic_name(topic)).with_partitions(vec![partition]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(self.name.clone())
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_group_id(group_id(group))
            .with_topics(vec![topic]);
        retry(|| conn.call(version, &request).topics[0].partitions[0].error_code)
    }

    /// What `kafka-transactions.sh abort` sends.
    pub fn write_marker(&self, conn: &mut Conn, topic: &str, commit: bool) -> i16 {
        let topic = WritableTxnMarkerTopic::default().with_name(topic_name(topic)).with_partition_indexes(vec![0]);
        let marker = WritableTxnMarker::default()
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_transaction_result(commit)
            .with_topics(vec![topic]);
        conn.call(1, &WriteTxnMarkersRequest::default().with_markers(vec![marker])).markers[0].topics[0].partitions[0]
            .error_code
    }
}

pub fn read_committed() -> Fetch {
    Fetch { isolation_level: 1, ..Fetch::default() }
}

/// Waits until the last stable offset is `end`, and returns the values that a consumer gets from offset `from`.
#[track_caller]
pub fn committed(conn: &mut Conn, topic: &str, from: i64, end: i64) -> Vec<String> {
    let data = until_value(
        "the last stable offset",
        || read_committed().one(conn, topic, from),
        |data| data.last_stable_offset >= end,
    );
    assert_eq!((data.error_code, data.last_stable_offset), (0, end));
    let mut listed = data.aborted_transactions.unwrap_or_default();
    let (mut aborting, mut values) = (BTreeSet::new(), Vec::new());
    for batch in read_batches(data.records.as_deref().unwrap_or_default()) {
        aborting
            .extend(listed.extract_if(.., |txn| txn.first_offset <= batch.last_offset).map(|txn| txn.producer_id.0));
        if batch.attributes & CONTROL != 0 {
            aborting.remove(&batch.producer_id);
        } else if batch.attributes & TRANSACTIONAL == 0 || !aborting.contains(&batch.producer_id) {
            values.extend(
                batch.records.into_iter().map(|record| String::from_utf8(record.value.unwrap().to_vec()).unwrap()),
            );
        }
    }
    values
}

/// Repeats a request on the codes that clients retry.
fn retry(request: impl FnMut() -> i16) -> i16 {
    until_value("a code that clients do not retry", request, |code| ![6, 14, 15, 16, 19, 51].contains(code))
}

const TRANSACTIONAL: i16 = 0x10;
const CONTROL: i16 = 0x20;
