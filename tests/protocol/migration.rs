//! What migration tools need: every topic key of Kafka, no key of ours in a copy, and Kafka's responses to unusual requests.

use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{DeleteTopicsRequest, IncrementalAlterConfigsRequest, MetadataRequest};
use serde_json::Value;
use thalweg_tests::batch::read_batches;
use thalweg_tests::calls::{Fetch, append, create_topic, init_producer_id, metadata, text, topic_id, topic_name};
use thalweg_tests::{Batch, Cli, Node, Record, target};

/// Key, Kafka's default, and a value that Kafka accepts and Thalweg cannot honour.
const FIXED: [(&str, &str, Option<&str>); 12] = [
    ("compression.gzip.level", "-1", Some("9")),
    ("compression.lz4.level", "9", Some("17")),
    ("compression.zstd.level", "3", Some("19")),
    ("errors.deadletterqueue.group.enable", "false", None),
    ("local.retention.bytes", "-2", None),
    ("local.retention.ms", "-2", None),
    ("max.decompressed.message.bytes", "2147483639", Some("1000")),
    ("remote.copy.lag.bytes", "-1", None),
    ("remote.copy.lag.ms", "0", None),
    ("remote.log.copy.disable", "false", None),
    ("remote.log.delete.on.disable", "false", None),
    ("remote.storage.enable", "false", None),
];

fn configs(cli: &Cli, topic: &str) -> Vec<Value> {
    cli.json(&format!("topic describe {topic}"))[0]["configs"].as_array().unwrap().clone()
}

/// The keys that MirrorMaker sets on the copy of a topic, by its default rules.
fn mirrored(cli: &Cli, topic: &str) -> Vec<String> {
    let mut entries = configs(cli, topic);
    entries.retain(|entry| entry["source"] != "default" && entry["source"] != "file" && entry["read_only"] == false);
    let names = entries.iter().map(|entry| entry["name"].as_str().unwrap().to_owned());
    names.filter(|name| name != "min.insync.replicas").collect()
}

#[test]
fn keys_of_missing_features_accept_their_default_and_refuse_other_values_with_a_reason() {
    let Some(node) = Node::own(&[]) else { return };
    let (mut conn, cli) = (node.conn(), Cli::at(node.addr()));
    assert_eq!(create_topic(&mut conn, "t", 1, &FIXED.map(|(key, default, _)| (key, default))).error_code, 0);
    assert_eq!(configs(&cli, "t").len(), 37 + 2);
    for (key, _, other) in FIXED {
        let Some(other) = other else { continue };
        let refused = create_topic(&mut conn, "refused", 1, &[(key, other)]);
        let message = refused.error_message.unwrap_or_default();
        assert!(refused.error_code == 40 && message.contains(key) && message.contains("because"), "{message}");
    }
    // MirrorMaker's request for a topic of Kafka 3 or 4: one key set, all others deleted.
    let removed = ["message.format.version", "message.downconversion.enable", "message.timestamp.difference.max.ms"];
    let keys: Vec<&str> = FIXED.iter().map(|(key, ..)| *key).chain(removed).collect();
    cli.ok(&format!("topic alter t --set retention.ms=-1 --unset {}", keys.join(" --unset ")));
    assert_eq!(mirrored(&cli, "t"), ["retention.ms"]);
}

/// A topic whose tiering was switched off in Kafka keeps these values.
#[test]
fn without_a_bucket_only_switching_tiering_on_is_refused() {
    let Some(node) = Node::own(&[]) else { return };
    let mut conn = node.conn();
    let kept = [("local.retention.ms", "1000"), ("remote.copy.lag.ms", "1000"), ("remote.log.copy.disable", "true")];
    assert_eq!(create_topic(&mut conn, "t", 1, &kept).error_code, 0);
    let refused = create_topic(&mut conn, "refused", 1, &[("remote.storage.enable", "true")]);
    let message = refused.error_message.unwrap_or_default();
    assert!(refused.error_code == 40 && message.contains("remote.storage.url"), "{message}");
}

#[test]
fn an_inherited_durability_is_not_mirrored() {
    let Some(node) = Node::own(&[]) else { return };
    let cli = Cli::at(node.addr());
    cli.ok("topic create t -c retention.ms=-1");
    assert_eq!(mirrored(&cli, "t"), ["retention.ms"]);
    cli.ok("cluster config set log.durability replicated");
    assert_eq!(mirrored(&cli, "t"), ["retention.ms"]);
    assert_eq!(cli.json("topic describe t")[0]["durability"], "replicated");
    cli.ok("topic alter t --set durability=flushed");
    assert_eq!(mirrored(&cli, "t"), ["durability", "retention.ms"]);
}

#[test]
fn create_topics_reports_the_source_of_an_inherited_value() {
    let Some(node) = Node::own(&["log.retention.ms=5000"]) else { return };
    Cli::at(node.addr()).ok("cluster config set log.retention.ms 7000");
    let configs = create_topic(&mut node.conn(), "t", 1, &[]).configs.unwrap();
    let entry = configs.iter().find(|entry| &*entry.name == "retention.ms").unwrap();
    assert_eq!((entry.value.as_deref(), entry.config_source), (Some("7000"), 3));
}

#[test]
fn a_value_without_effect_gives_a_warning() {
    let Some(mut node) = Node::own(&["log.preallocate=true"]) else { return };
    let cli = Cli::at(node.addr());
    assert!(!cli.ok("topic create quiet -c preallocate=false").err.contains("warning"));
    for command in [
        "topic create t -c preallocate=true",
        "topic alter t --set unclean.leader.election.enable=true",
        "cluster config set unclean.leader.election.enable true",
        "topic describe t",
    ] {
        assert!(cli.ok(command).err.contains("=true has no effect"), "{command}");
    }
    node.stop();
    assert_eq!(node.log().matches("this setting has no effect").count(), 4, "{}", node.log());
}

#[test]
fn kafkas_internal_topics_are_not_created_on_demand() {
    let Some(node) = Node::own(&[]) else { return };
    let names = ["__consumer_offsets", "__transaction_state", "__share_group_state", "__cluster_metadata", "__mine"];
    let topics = metadata(&mut node.conn(), 12, Some(&names), true).topics;
    assert_eq!(topics.iter().map(|topic| topic.error_code).collect::<Vec<_>>(), [3, 3, 3, 3, 0]);
}

/// Method: the wait is longer than the connection's timeout. No limit is a multiple of the batch size.
#[test]
fn a_full_fetch_does_not_wait_for_min_bytes() {
    let target = target();
    let mut conn = target.conn();
    let topic = target.topic(&mut conn);
    for _ in 0..4 {
        append(&mut conn, &topic, Batch::values(&[&"x".repeat(600)]).encode());
    }
    for (min_bytes, max_bytes, partition_max_bytes) in [(9999, 1000, 9999), (1000, 1000, 9999), (1000, 9999, 1000)] {
        let fetch = Fetch { max_wait_ms: 3_600_000, min_bytes, max_bytes, partition_max_bytes, ..Fetch::default() };
        assert!(fetch.one(&mut conn, &topic, 0).records.is_some_and(|records| records.len() > 600));
    }
}

#[test]
fn a_topic_named_by_name_and_by_id_is_not_deleted() {
    let target = target();
    let mut conn = target.conn();
    let topic = target.topic(&mut conn);
    let id = topic_id(&mut conn, &topic);
    let by_name = DeleteTopicState::default().with_name(Some(topic_name(&topic)));
    let by_id = DeleteTopicState::default().with_name(None).with_topic_id(id);
    for topics in [vec![by_name.clone(), by_id.clone()], vec![by_id.clone(), by_id, by_name]] {
        let request = DeleteTopicsRequest::default().with_topics(topics).with_timeout_ms(30_000);
        let results = conn.call(6, &request).responses;
        assert!(!results.is_empty() && results.iter().all(|result| result.error_code == 42), "{results:?}");
        assert_eq!(topic_id(&mut conn, &topic), id);
    }
}

#[test]
fn a_topic_named_twice_is_not_altered_even_if_one_change_is_invalid() {
    let target = target();
    let mut conn = target.conn();
    let topic = target.topic(&mut conn);
    let resources = [Some(text("1")), None].map(|value| {
        let change = AlterableConfig::default().with_name(text("retention.ms")).with_value(value);
        AlterConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(text(&topic))
            .with_configs(vec![change])
    });
    let results = conn.call(1, &IncrementalAlterConfigsRequest::default().with_resources(resources.into())).responses;
    assert_eq!(results.iter().map(|result| result.error_code).collect::<Vec<_>>(), [42, 42]);
}

#[test]
fn a_topic_name_that_is_not_utf8_is_an_invalid_topic() {
    let mut conn = target().conn();
    let id = conn.send_parts(3, 1, 1, b"\0\0\0\x01\0\x03a\xff\xfe");
    assert_eq!(conn.receive::<MetadataRequest>(1, id).topics[0].error_code, 17);
}

/// Goal: kafkajs and kafka-go can read a compacted topic. Method: each batch has its own producer, so the cleaner keeps its header.
#[test]
fn consumers_get_an_empty_batch_only_at_the_end_of_the_log() {
    let Some(node) = Node::own(&[]) else { return };
    let (mut conn, cli) = (node.conn(), Cli::at(node.addr()));
    cli.ok("topic create t -c cleanup.policy=compact -c delete.retention.ms=0");
    let records = ["x", "x", "a", "b", "x", "x", "c", "x"].map(|key| Record::keyed(key, "v"));
    for record in records.into_iter().chain([Record { value: None, ..Record::keyed("x", "") }]) {
        let (id, epoch) = init_producer_id(&mut conn);
        append(&mut conn, "t", Batch::of(vec![record]).producer(id, epoch, 0).encode());
    }
    let mut read = |offset, partition_max_bytes| {
        let records = Fetch { partition_max_bytes, ..Fetch::default() }.one(&mut conn, "t", offset).records.unwrap();
        read_batches(&records).iter().map(|batch| (batch.base_offset, batch.records.len())).collect::<Vec<_>>()
    };
    assert!((0..100).any(|_| cli.ok("topic compact t").code == 0 && read(8, 1) == [(8, 0)]), "the tombstone stays");
    assert_eq!(read(0, 9999), [(2, 1), (3, 1), (6, 1)]);
    assert_eq!(read(0, 1), [(2, 1)]);
    assert_eq!(read(7, 9999), [(8, 0)]);
}
