//! `share.ordering=key`.

use kafka_protocol::messages::{EndTxnRequest, InitProducerIdRequest, TransactionalId};
use thalweg_tests::batch::read_values;
use thalweg_tests::calls::{append, create_topic, produce_request, text};
use thalweg_tests::{Batch, Cli, Codec, Node, Record, until, until_some};

use crate::share::dead_letters::{COPY_TO_DLQ, ENABLE};
use crate::share::member::{ACCEPT, Member, REJECT, RELEASE, reports};
use crate::share::monitoring::until_doctor_says;
use crate::share::{configure, start};

pub(super) const ORDERED: &str = "share.ordering=key";

pub(super) fn keyed(keys: &[&str]) -> Batch {
    Batch::of(keys.iter().map(|key| Record::keyed(key, key)).collect())
}

/// Fetches until the member has `count` more records. Returns their offsets.
fn take(member: &mut Member, count: usize) -> Vec<i64> {
    let mut offsets = Vec::new();
    while offsets.len() < count {
        offsets.extend(member.fetch().into_iter().map(|(offset, _)| offset));
    }
    offsets.sort_unstable();
    offsets
}

pub(super) fn assert_gets_nothing(member: &mut Member) {
    let response = member.fetch_once(1);
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    assert_eq!((response.error_code, partitions.flat_map(|data| &data.acquired_records).count()), (0, 0));
}

#[test]
fn a_key_waits_through_a_release_a_crash_and_a_dead_letter_while_others_pass() {
    let mut node = start(&[], &[ORDERED, COPY_TO_DLQ[0]]);
    append(&mut node.conn(), "t", keyed(&["a", "b", "a", "d"]).encode());
    let mut member = Member::join(node.conn());
    assert_eq!(take(&mut member, 4), [0, 1, 2, 6]);
    assert_gets_nothing(&mut member);
    assert_eq!([member.ack(0, &[RELEASE, ACCEPT, ACCEPT]), member.ack(6, &[ACCEPT])], [0, 0]);
    node.kill();
    node.restart();

    let mut member = Member::join(node.conn());
    assert_eq!([member.fetch(), member.fetch()], [[(0, 2)], [(4, 1)]]);
    assert_eq!(member.ack(0, &[REJECT]), 0);
    until("the dead letter fails", || reports(&mut node.conn()).first().is_some_and(|one| !one["error"].is_null()));
    assert_gets_nothing(&mut member);
    create_topic(&mut node.conn(), "dlq.t", 1, &[ENABLE]);
    assert_eq!(member.fetch(), [(3, 1)]);
}

#[test]
fn a_response_has_only_the_acquired_records_of_a_compressed_batch() {
    let node = start(&[], &[ORDERED]);
    let mut member = Member::join(node.conn());
    assert_eq!((take(&mut member, 3), member.ack(0, &[ACCEPT; 3])), (vec![0, 1, 2], 0));

    let mut offset = 3;
    for codec in [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
        let values = ["first", "second", "third"];
        append(
            &mut node.conn(),
            "t",
            Batch::of(values.map(|value| Record::keyed("k", value)).into()).codec(codec).encode(),
        );
        for value in values {
            let records = until_some("a record", || {
                let data = member.fetch_once(1).responses.pop()?.partitions.pop()?;
                data.records.filter(|_| !data.acquired_records.is_empty())
            });
            assert_eq!((read_values(&records), member.ack(offset, &[ACCEPT])), (vec![value.to_owned()], 0));
            offset += 1;
        }
    }
}

#[test]
fn an_aborted_record_blocks_nothing_and_an_open_transaction_is_not_passed() {
    let node = start(&[], &[ORDERED, "share.isolation.level=read_committed"]);
    let (conn, name) = (&mut node.conn(), TransactionalId(text("x")));
    let init = InitProducerIdRequest::default().with_transactional_id(Some(name.clone()));
    let producer = conn.call(4, &init.with_transaction_timeout_ms(600_000));
    for (epoch, commit) in (producer.producer_epoch..).zip([Some(false), Some(true), None]) {
        let batch = Batch { attributes: 0x10, ..keyed(&["k"]).producer(producer.producer_id.0, epoch, 0) };
        let request = produce_request(-1, "t", &[(0, Some(batch.encode()))]).with_transactional_id(Some(name.clone()));
        until("the write", || conn.call(12, &request).responses[0].partition_responses[0].error_code == 0);
        if let Some(commit) = commit {
            let end =
                EndTxnRequest::default().with_transactional_id(name.clone()).with_producer_id(producer.producer_id);
            assert_eq!(conn.call(5, &end.with_producer_epoch(epoch).with_committed(commit)).error_code, 0);
        }
    }
    append(conn, "t", keyed(&["k"]).encode());

    let mut member = Member::join(node.conn());
    assert_eq!((take(&mut member, 4), member.ack(5, &[ACCEPT])), (vec![0, 1, 2, 5], 0));
    assert_gets_nothing(&mut member);
}

#[test]
fn ordering_can_be_turned_on_and_off_while_records_are_in_flight() {
    let node = start(&[], &[]);
    let mut member = Member::join(node.conn());
    assert_eq!(take(&mut member, 3), [0, 1, 2]);
    configure(node.addr(), &[ORDERED]);
    append(&mut node.conn(), "t", keyed(&["a", "a", "d"]).encode());
    assert_eq!(take(&mut member, 1), [5]);
    assert_gets_nothing(&mut member);

    Cli::at(node.addr()).ok("group alter g --unset share.ordering");
    assert_eq!(member.fetch(), [(3, 1), (4, 1)]);
}

#[test]
fn the_tools_name_the_offset_that_blocks_a_partition_and_never_its_key() {
    let node = start(&[], &[ORDERED]);
    append(&mut node.conn(), "t", keyed(&["secret"; 10_010]).encode());
    append(&mut node.conn(), "t", keyed(&["last"]).encode());
    let (cli, mut member) = (Cli::at(node.addr()), Member::join(node.conn()));
    assert_eq!(take(&mut member, 4), [0, 1, 2, 3]);
    assert_gets_nothing(&mut member);

    assert_eq!(until_doctor_says(&node, "warn", "offset 3 of t-0 blocks the most"), 0);
    let described = &cli.json("group describe g")[0];
    assert_eq!([&described["blocked"], &described["partitions"][0]["blocking_offset"]], [10_000, 3]);
    let (text, advice) = (cli.ok("group describe g"), cli.run("doctor").out);
    assert!(text.err.contains("offset 3 blocks") && ![text.out, text.err, advice].concat().contains("secret"));

    for offset in 3..13 {
        assert_eq!(member.ack(offset, &[ACCEPT]), 0);
        assert_eq!(member.fetch()[0], (offset + 1, 1));
    }
    assert_eq!(take(&mut member, 1), [10_013]);
}

#[test]
fn each_partition_gets_several_workers_and_min_bytes_delays_no_key() {
    let node = start(&[], &[ORDERED]);
    Cli::at(node.addr()).ok("topic add-partitions t --to 2");
    let mut members = [(); 2].map(|()| Member::join(node.conn()));
    for member in &mut members {
        let assignment = member.heartbeat("g", 0).assignment.unwrap();
        assert_eq!(assignment.topic_partitions[0].partitions, [0, 1]);
    }

    // With the longest wait, the response comes only if MinBytes is ignored.
    until_some("a record", || {
        let data = members[0].fetch_waiting(1 << 20, i32::MAX).responses.pop()?.partitions.pop()?;
        data.acquired_records.first().map(|acquired| assert_eq!(acquired.first_offset, 0))
    });
}

#[test]
fn records_that_are_only_in_the_bucket_keep_their_order() {
    let bucket = tempfile::tempdir().unwrap();
    let url = format!("remote.storage.url=file://{}", bucket.path().display());
    let node = Node::start(&[&url, "log.retention.check.interval.ms=100"]);
    let tiered = [
        ("remote.storage.enable", "true"),
        ("remote.upload.interval.ms", "100"),
        ("local.retention.ms", "1"),
        ("segment.bytes", "1048576"),
    ];
    let (conn, value) = (&mut node.conn(), "x".repeat(200_000));
    create_topic(conn, "t", 1, &tiered);
    for key in ["a", "a", "b"].repeat(4) {
        append(conn, "t", Batch::of(vec![Record::keyed(key, &value)]).encode());
    }
    until("the records are evicted", || thalweg_tests::calls::list_offset_at(conn, 9, "t", 0, -4).1 >= 10);

    configure(node.addr(), &[ORDERED, "share.auto.offset.reset=earliest"]);
    let mut member = Member::join(node.conn());
    assert_eq!(take(&mut member, 2), [0, 2]);
    for (finished, next) in [(2, 5), (5, 8), (8, 11), (0, 1), (1, 3), (3, 4)] {
        assert_eq!((member.ack(finished, &[ACCEPT]), member.fetch()), (0, vec![(next, 1)]));
    }
}
