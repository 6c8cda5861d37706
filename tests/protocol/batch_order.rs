//! No batch overtakes one that its producer must retry (REPLICATION P2). Kafka lacks this rule.

use bytes::Bytes;
use kafka_protocol::messages::ProduceRequest;
use thalweg_tests::calls::{append, create_topic, produce, produce_request, read_from};
use thalweg_tests::{Batch, Conn, Node};

/// The first batch went to the former leader, so this one knows nothing of it.
#[test]
fn a_new_leader_waits_for_a_first_batch_that_it_has_not_seen() {
    let Some((node, mut conn)) = node_with_topic() else { return };
    append(&mut conn, "t", Batch::values(&["another producer"]).encode());

    assert_eq!(pipeline(&mut node.conn(), [1, 2].map(batch)), [RETRY; 2]);
    assert_eq!(pipeline(&mut conn, [0, 1, 2].map(batch)), [0; 3]);
    assert_eq!(read_from(&mut conn, "t", 0).len(), 4);
}

#[test]
fn later_batches_do_not_overtake_one_that_came_before_the_topic() {
    let Some(node) = Node::own(&[]) else { return };
    let conn = &mut node.conn();
    assert_eq!(produce(conn, "t", batch(0)).error_code, UNKNOWN_TOPIC);
    assert_eq!(create_topic(conn, "t", 1, &[]).error_code, 0);

    assert_eq!(pipeline(conn, [1, 2].map(batch)), [RETRY; 2]);
    assert_eq!(pipeline(conn, [0, 1, 2].map(batch)), [0; 3]);
}

#[test]
fn pipelined_first_batches_need_no_retry() {
    let Some((_node, mut conn)) = node_with_topic() else { return };
    assert_eq!(pipeline(&mut conn, [0, 1, 2, 3, 4].map(batch)), [0; 5]);
}

#[test]
fn a_forgotten_producer_goes_on_after_one_retry() {
    let Some((_node, mut conn)) = node_with_topic() else { return };
    assert_eq!(pipeline(&mut conn, [40, 41, 42].map(batch)), [RETRY; 3]);
    assert_eq!(pipeline(&mut conn, [40, 41, 42].map(batch)), [0; 3]);
}

/// The producer is unknown at sequence 0, and known at 2.
#[test]
fn a_batch_waits_as_often_as_the_one_before_it_is_refused() {
    let Some((_node, mut conn)) = node_with_topic() else { return };
    for first in [0, 2] {
        for _ in 0..5 {
            assert_eq!(pipeline(&mut conn, [corrupt(first), batch(first + 1)]), [CORRUPT, RETRY]);
        }
        assert_eq!(pipeline(&mut conn, [first, first + 1].map(batch)), [0; 2]);
    }
}

#[test]
fn a_gap_behind_a_batch_that_was_given_up_is_retriable_once() {
    let Some((node, mut conn)) = node_with_topic() else { return };
    assert_eq!(pipeline(&mut node.conn(), [batch(0), corrupt(1)]), [0, CORRUPT]);
    assert_eq!([2, 2].map(|sequence| produce(&mut conn, "t", batch(sequence)).error_code), [RETRY, OUT_OF_ORDER]);
}

#[test]
fn a_batch_waits_for_the_parts_of_one_that_was_too_large() {
    let Some((_node, mut conn)) = node_with_topic() else { return };
    let value = "x".repeat(600);
    let large = Batch::values(&[&value, &value]).producer(7, 0, 0).encode();

    for _ in 0..2 {
        assert_eq!(pipeline(&mut conn, [large.clone(), batch(2)]), [TOO_LARGE, RETRY]);
    }
    assert_eq!(pipeline(&mut conn, [0, 1, 2].map(batch)), [0; 3]);
}

fn node_with_topic() -> Option<(Node, Conn)> {
    let node = Node::own(&[])?;
    let mut conn = node.conn();
    assert_eq!(create_topic(&mut conn, "t", 1, &[("max.message.bytes", "1000")]).error_code, 0);
    Some((node, conn))
}

/// Sends all batches before it reads their error codes.
fn pipeline<const N: usize>(conn: &mut Conn, batches: [Bytes; N]) -> [i16; N] {
    let ids = batches.map(|batch| conn.send(9, &produce_request(-1, "t", &[(0, Some(batch))])));
    ids.map(|id| conn.receive::<ProduceRequest>(9, id).responses[0].partition_responses[0].error_code)
}

fn batch(sequence: i32) -> Bytes {
    Batch::values(&["x"]).producer(7, 0, sequence).encode()
}

/// Gets a retriable error before it reaches the partition's writer.
fn corrupt(sequence: i32) -> Bytes {
    let mut bytes = batch(sequence).to_vec();
    *bytes.last_mut().unwrap() ^= 1;
    bytes.into()
}

const CORRUPT: i16 = 2;
const UNKNOWN_TOPIC: i16 = 3;
const TOO_LARGE: i16 = 10;
const RETRY: i16 = 19;
const OUT_OF_ORDER: i16 = 45;
