//! Topics that refuse records without their schema.

use thalweg_tests::batch::Codec;
use thalweg_tests::calls::{append, create_topic, produce};
use thalweg_tests::link::Pair;
use thalweg_tests::registry::{register, until_served};
use thalweg_tests::{Batch, Cli, Cluster, Conn, Node, Record, until, until_value};
use uuid::Uuid;

const VALIDATES: (&str, &str) = ("value.schema.validation", "true");
const INVALID_RECORD: i16 = 87;
const NOT_ENOUGH_REPLICAS: i16 = 19;

fn prefix(id: i64) -> Vec<u8> {
    [&[0][..], &(id as i32).to_be_bytes()].concat()
}

fn framed(id: i64) -> Record {
    Record { value: Some(prefix(id).into()), ..Record::of("") }
}

fn with_header(header: Vec<u8>, record: Record) -> Record {
    Record { headers: vec![("__value_schema_id".to_owned(), Some(header.into()))], ..record }
}

fn code(conn: &mut Conn, record: Record) -> i16 {
    produce(conn, "t", Batch::of(vec![record]).encode()).error_code
}

#[test]
fn a_batch_is_refused_with_its_first_bad_record_and_the_cause() {
    let node = Node::start_with_registry(&[]);
    let (conn, url) = (&mut node.conn(), node.registry_url());
    assert_eq!(create_topic(conn, "t", 1, &[VALIDATES, ("key.schema.validation", "true")]).error_code, 0);
    let (id, key_id) = (register(&url, "t-value", "Value"), register(&url, "t-key", "Key"));
    let guid = |subject: &str| {
        let (_, version) = until_served(&url, &format!("GET /subjects/{subject}/versions/1"), "");
        [&[1][..], Uuid::parse_str(version["guid"].as_str().unwrap()).unwrap().as_bytes()].concat()
    };
    let good = vec![
        framed(id),
        Record { key: Some(prefix(key_id).into()), ..framed(id) },
        Record { value: None, ..Record::keyed("tombstone", "") },
        with_header(prefix(id), Record::of("x")),
        with_header(guid("t-value"), Record::of("x")),
    ];
    append(conn, "t", Batch::of(good.clone()).encode());
    for (bad, cause) in [
        (Record::of("{}"), "the value has no schema id"),
        (Record::of(""), "the value has no schema id"),
        (Record::of("\0\0\0\0"), "the value has no schema id"),
        (Record { value: Some(guid("t-value").into()), ..Record::of("") }, "the value has no schema id"),
        (framed(key_id), "not under the subject 't-value'"),
        (framed(999), "schema id 999,"),
        (Record { key: Some(prefix(id).into()), ..framed(id) }, "not under the subject 't-key'"),
        (with_header(guid("t-key"), framed(id)), "schema GUID"),
        (with_header(vec![1, 2], framed(id)), "the header __value_schema_id"),
    ] {
        for codec in [Codec::None, Codec::Zstd] {
            let refused =
                produce(conn, "t", Batch::of([good.clone(), vec![bad.clone()]].concat()).codec(codec).encode());
            assert_eq!((refused.error_code, refused.record_errors[0].batch_index), (INVALID_RECORD, 5), "{cause}");
            let message = refused.error_message.unwrap();
            assert!(message.starts_with("record 5 ") && message.contains(cause), "{message:?}");
        }
    }
    assert!(node.http_get("/metrics").contains("thalweg_schema_refused_batches_total 18"));
    until_served(&url, "DELETE /subjects/t-value", "");
    assert_eq!(produce(conn, "t", Batch::of(good).codec(Codec::Zstd).encode()).base_offset, 5);
    until_served(&url, "DELETE /subjects/t-value?permanent=true", "");
    until("the deleted schema is refused", || code(conn, framed(id)) == INVALID_RECORD);
}

#[test]
fn the_keys_of_other_brokers_work_where_they_mean_the_same() {
    let mut node = Node::start(&[]);
    let (conn, cli) = (&mut node.conn(), Cli::at(node.addr()));
    create_topic(conn, "t", 1, &[("redpanda.value.subject.name.strategy", "TopicNameStrategy")]);
    append(conn, "t", Batch::values(&["x"]).encode());
    for side in ["key", "value"] {
        for key in [format!("confluent.{side}.schema.validation"), format!("redpanda.{side}.schema.id.validation")] {
            cli.ok(&format!("topic alter t --set {key}=true"));
            let refused = produce(conn, "t", Batch::of(vec![Record::keyed("k", "v")]).encode());
            assert!(refused.error_message.unwrap().contains(&format!("the {side} has no")));
            let contradiction = cli.run(&format!("topic alter t --set {side}.schema.validation=false"));
            assert!(contradiction.err.contains("unset one of them"), "{contradiction:?}");
            cli.ok(&format!("topic alter t --unset {key}"));
            assert_eq!(code(conn, Record::keyed("k", "v")), 0);
        }
    }
    let other = cli.run("topic alter t --set confluent.value.subject.name.strategy=RecordNameStrategy");
    assert!(other.err.contains("expected TopicNameStrategy"), "{other:?}");
    cli.ok("topic alter t --set value.schema.validation=true");
    node.kill();
    node.restart();
    let refused = cli.run_with("topic produce t", b"x\n");
    assert!(refused.code == 1 && refused.err.matches("the value has no schema id").count() == 1, "{refused:?}");
}

/// Method: schemas are registered at the coordinator. The broker's lease outlasts the coordinator's absence.
#[test]
fn a_new_schema_passes_at_once_and_an_id_that_cannot_be_checked_is_retried_in_order() {
    let mut cluster = Cluster::start_with_registries(1, 1, &["broker.session.timeout.ms = 120000"]);
    let (conn, url) = (&mut cluster.conn(), cluster.registry_url_of_coordinator(0));
    create_topic(conn, "t", 1, &[VALIDATES]);
    append(conn, "t", Batch::of(vec![Record { value: None, ..Record::of("") }]).encode());
    until_served(&url, "PUT /config", r#"{"compatibility":"NONE"}"#);
    let settled = |conn: &mut Conn, batch: &Batch| {
        until_value("a verdict", || produce(conn, "t", batch.encode()).error_code, |code| *code != NOT_ENOUGH_REPLICAS)
    };
    let mut id = 0;
    for number in 0..10 {
        id = register(&url, "t-value", &format!("R{number}"));
        assert_eq!(settled(conn, &Batch::of(vec![framed(id)])), 0);
    }
    cluster.kill_coordinator(0);
    assert_eq!([framed(id), Record::of("x")].map(|record| code(conn, record)), [0, INVALID_RECORD]);
    let batches = [(id + 1, 0), (id, 1)].map(|(id, sequence)| Batch::of(vec![framed(id)]).producer(7, 0, sequence));
    assert_eq!(batches.each_ref().map(|batch| produce(conn, "t", batch.encode()).error_code), [NOT_ENOUGH_REPLICAS; 2]);
    assert_eq!(code(conn, framed(id)), 0, "another producer shares the connection");
    assert_eq!(produce(conn, "t", batches[1].encode()).error_code, NOT_ENOUGH_REPLICAS);
    cluster.restart_coordinator(0);
    assert_eq!(register(&url, "t-value", "Late"), id + 1);
    assert_eq!(batches.each_ref().map(|batch| settled(conn, batch)), [0; 2]);
}

#[test]
fn a_link_copies_every_record_and_the_promoted_topic_validates() {
    let pair = Pair::of(Node::start_with_registry(&[]), Node::start_with_registry(&[]));
    pair.old.ok("topic create t");
    pair.write("t", &["from before"]);
    pair.old.ok("topic alter t --set value.schema.validation=true");
    let id = register(&pair.source.registry_url(), "t-value", "Value");
    pair.link("--topics t");
    assert_eq!(pair.until_copied("t"), 1);
    pair.new.ok("link promote old");
    let conn = &mut pair.target.conn();
    until("the topic takes writes", || code(conn, framed(id)) == 0);
    assert_eq!(code(conn, Record::of("x")), INVALID_RECORD);
}

#[test]
fn a_topic_that_validates_is_not_promoted_without_its_schemas() {
    let pair = Pair::of(Node::start(&[]), Node::start(&[]));
    pair.old.ok("topic create t --config confluent.value.schema.validation=true");
    pair.link("--topics t --schemas=false");
    pair.until_status("the link copies none");
    let refused = pair.new.run("link promote old");
    assert!(refused.code == 1 && format!("{refused:?}").contains("the link copies none"), "{refused:?}");
    pair.new.ok("topic alter t --unset confluent.value.schema.validation");
    until("nothing is missing", || pair.new.run("link promote old").code == 0);
    let conn = &mut pair.target.conn();
    until("the topic takes writes", || code(conn, framed(1)) == 0);
}
