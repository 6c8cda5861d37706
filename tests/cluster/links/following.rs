//! What follows the source besides records: topics, configurations, offsets, ACLs and quotas.

use kafka_protocol::messages::MetadataRequest;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use thalweg_tests::calls::topic_name;
use thalweg_tests::link::{Pair, commit, committed_offset};
use thalweg_tests::transaction::Producer;
use thalweg_tests::{Cli, until_value};

const AUTHORIZER: [&str; 2] = ["authorizer.enable=true", "allow.everyone.if.no.acl.found=true"];

/// Waits until the command's output has all of `present` and none of `absent`. A run of spaces counts as one.
#[track_caller]
pub(super) fn until_shown(cli: &Cli, line: &str, present: &[&str], absent: &[&str]) {
    let output = || cli.run(line).out.split_whitespace().collect::<Vec<_>>().join(" ");
    until_value(&format!("{line} shows {present:?} without {absent:?}"), output, |out| {
        present.iter().all(|text| out.contains(text)) && !absent.iter().any(|text| out.contains(text))
    });
}

fn partition_count(cli: &Cli, topic: &str) -> usize {
    let described = serde_json::from_str(&cli.run(&format!("topic describe {topic} --format json")).out);
    described.ok().and_then(|topics: serde_json::Value| Some(topics[0]["partitions"].as_array()?.len())).unwrap_or(0)
}

#[test]
fn topics_partitions_and_effective_configurations_follow() {
    let pair = Pair::start_with(&["log.retention.ms=-1"], &[]);
    pair.old.ok("topic create orders -p 2 -c max.message.bytes=2000000 -c segment.ms=777000");
    pair.old.ok("topic create other");
    pair.link("--topics orders.*");
    until_shown(&pair.new, "topic describe orders -a", &["retention.ms -1", "max.message.bytes 2000000"], &[]);
    assert_eq!(partition_count(&pair.new, "orders"), 2);

    pair.new.ok("topic alter orders --set min.compaction.lag.ms=4242");
    pair.old.ok("topic add-partitions orders --to 3");
    pair.old.ok("topic alter orders --set max.message.bytes=3000000 --unset segment.ms");
    pair.old.ok("topic create orders-eu -c cleanup.policy=compact");
    until_shown(&pair.new, "topic describe orders -a", &["max.message.bytes 3000000", "lag.ms 4242"], &["777000"]);
    until_value("the added partition", || partition_count(&pair.new, "orders"), |count| *count == 3);
    until_shown(&pair.new, "topic describe orders-eu -a", &["cleanup.policy compact"], &[]);
    assert_eq!(partition_count(&pair.new, "other"), 0);
}

/// Only the supervisor sends DescribeClientQuotas, once in each poll.
#[test]
fn a_source_that_does_not_change_costs_no_command() {
    let pair = Pair::start();
    pair.old.ok("topic create orders");
    pair.old.ok("quota set --user alice --produce 1MiB");
    pair.write("orders", &["a", "b"]);
    commit(&mut pair.source.conn(), "billing", "orders", 1, -1, "");
    pair.link("--topics orders");
    until_value(
        "the group's offset",
        || committed_offset(&mut pair.target.conn(), "billing", "orders").0,
        |offset| *offset == 1,
    );
    let metric = |node: &thalweg_tests::Node, prefix: &str| -> f64 {
        let metrics = node.http_get("/metrics");
        let values = metrics.lines().filter(|line| line.starts_with(prefix)).filter_map(|line| line.rsplit(' ').next());
        values.map(|value| value.parse::<f64>().unwrap()).reduce(|a, b| a + b).unwrap_or_else(|| panic!("no {prefix}"))
    };
    let polls = || metric(&pair.source, "thalweg_requests_total{api=\"DescribeClientQuotas\"");
    let entries_of_two_polls = || {
        let (before, first) = (metric(&pair.target, "thalweg_coordinator_last_applied_index"), polls());
        until_value("two polls", polls, |count| *count >= first + 2.0);
        metric(&pair.target, "thalweg_coordinator_last_applied_index") - before
    };
    until_value("polls that write nothing", entries_of_two_polls, |count| *count == 0.0);
}

#[test]
fn offsets_follow_without_their_epochs_until_the_group_is_used_here() {
    let pair = Pair::start();
    pair.old.ok("topic create orders");
    pair.write("orders", &["a", "b", "c", "d"]);
    let (mut source, mut target) = (pair.source.conn(), pair.target.conn());
    for (group, offset) in [("billing", 2), ("moved", 1), ("ahead", 50), ("private", 1)] {
        commit(&mut source, group, "orders", offset, 10, "note");
    }
    pair.link("--topics orders --groups billing|moved|ahead");
    let mut until_offset = |group, offset| {
        until_value("the group's offset", || committed_offset(&mut target, group, "orders"), |found| found.0 == offset)
    };
    assert_eq!(until_offset("billing", 2), (2, -1, "note".to_owned()));
    until_offset("ahead", 4);
    until_offset("moved", 1);
    pair.until_status("\"behind_count\":46");

    commit(&mut pair.target.conn(), "moved", "orders", 4, -1, "");
    commit(&mut source, "moved", "orders", 2, -1, "");
    let mut producer = Producer::new(&mut source);
    assert_eq!(producer.add_group(&mut source, 3, "billing"), 0);
    assert_eq!(producer.stage_offset(&mut source, 3, "billing", "orders", 3), 0);
    pair.until_status("\"is_local\":true");
    assert_eq!(
        ["billing", "moved", "private"].map(|group| committed_offset(&mut pair.target.conn(), group, "orders").0),
        [2, 4, -1]
    );
    assert_eq!(producer.end(&mut source, 3, true), 0);
    until_offset("billing", 3);

    for (line, group, offset) in
        [("group delete moved", "moved", 2), ("group offset-delete billing -t orders", "billing", 3)]
    {
        pair.new.ok(line);
        until_offset(group, offset);
    }
}

#[test]
fn a_share_group_continues_at_its_start_offset() {
    let pair = Pair::start();
    pair.old.ok("topic create jobs");
    pair.write("jobs", &["a", "b", "c"]);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let admin = |addr| {
        runtime.block_on(thalweg_client::Client::connect(thalweg_client::ClientConfig::new(addr))).unwrap().admin()
    };
    let (source, target) = (admin(pair.source.addr()), admin(pair.target.addr()));
    let tp = thalweg_model::TopicPartition::new(
        thalweg_model::TopicName::new("jobs").unwrap(),
        thalweg_model::PartitionIndex(0),
    );
    runtime.block_on(source.set_share_offsets("workers", &[(tp.clone(), thalweg_model::Offset(2))].into())).unwrap();
    pair.link("--topics jobs");
    let start = || runtime.block_on(target.share_offsets("workers")).ok()?.get(&tp).map(|found| found.start_offset.0);
    until_value("the copied start", start, |offset| *offset == Some(2));
    pair.until_status("only its start offsets are copied");
}

#[test]
fn acls_and_quotas_follow_and_local_ones_stay() {
    let pair = Pair::start_with(&AUTHORIZER, &AUTHORIZER);
    pair.old.ok("topic create orders");
    for line in [
        "acl add --principal ANONYMOUS --operation all --topic orders",
        "acl add --principal alice --operation read --topic orders",
        "acl add --principal shared --operation read --topic orders",
        "acl add --principal elsewhere --operation read --topic other",
        "quota set --user alice --produce 1MiB",
    ] {
        pair.old.ok(line);
    }
    pair.new.ok("acl add --principal shared --operation read --topic orders");
    pair.new.ok("quota set --user local --produce 1MiB");
    pair.link("--topics orders");
    until_shown(&pair.new, "acl list", &["alice"], &["elsewhere"]);
    until_shown(&pair.new, "quota list", &["alice", "local"], &[]);
    pair.until_status("passwords cannot be copied");

    pair.old.ok("acl delete --principal shared --yes");
    pair.old.ok("acl add --principal User:* --deny --operation write --topic orders");
    pair.old.ok("acl delete --principal alice --yes");
    pair.old.ok("quota delete --user alice");
    until_shown(&pair.new, "acl list", &["shared"], &["alice", "User:*"]);
    until_shown(&pair.new, "quota list", &["local"], &["alice"]);
    pair.until_status("closes the source for the cut-over");
}

#[test]
fn the_dry_run_lists_what_will_not_carry_over_and_the_rest_is_copied() {
    let pair = Pair::start_with(&AUTHORIZER, &[]);
    for topic in ["orders", "orders-taken", "orders-hidden", "orders-closed", "orders.eu", "returns", "_schemas"] {
        pair.old.ok(&format!("topic create {topic} -c durability=replicated"));
    }
    pair.write("orders-hidden", &["a"]);
    for topic in ["orders", "returns"] {
        commit(&mut pair.source.conn(), "billing", topic, 0, -1, "");
    }
    pair.old.ok("acl add --principal ANONYMOUS --operation read --topic orders-hidden");
    pair.old.ok("acl add --principal ANONYMOUS --operation describe --topic orders-closed");
    pair.old.ok("acl add --principal admin --operation all --cluster");
    pair.new.ok("topic create orders-taken");
    pair.new.ok("topic create orders_eu");

    let plan = pair.new.ok(&pair.create_line("--topics orders.* --dry-run"));
    let said = plan.out + &plan.err;
    for text in [
        "a topic of this name exists here",
        "orders_eu differs from it only in",
        "allow DescribeConfigs on the topic",
        "allow Read on the topic",
        "ACLs are not copied",
        "quotas are not copied",
        "durability=replicated is not copied",
        "also has offsets in returns",
        "_schemas",
    ] {
        assert!(said.contains(text), "{text}: {said}");
    }
    assert_eq!(partition_count(&pair.new, "orders"), 0);

    pair.link("--topics orders.*");
    pair.assert_same_log("orders-hidden", 0);
    until_shown(&pair.new, "topic describe orders-hidden -a", &["retention.ms -1"], &[]);
    until_value(
        "the group's offset",
        || committed_offset(&mut pair.target.conn(), "billing", "orders").0,
        |offset| *offset == 0,
    );
    pair.new.ok("topic delete orders-taken");
    until_value("the copied topic", || partition_count(&pair.new, "orders-taken"), |count| *count == 1);
}

#[test]
fn a_failed_copy_resumes_when_its_source_replaces_the_newcomer() {
    let pair = Pair::start();
    pair.old.ok("topic create orders");
    pair.write("orders", &["a", "b"]);
    pair.link("--topics orders");
    pair.until_copied("orders");
    pair.old.ok("topic delete orders");
    pair.old.ok("topic create orders");
    pair.write("orders", &["x", "y", "z"]);
    pair.until_status("deleted and created again");

    pair.old.ok("topic undelete orders --replace --yes");
    pair.old.ok("topic produce orders --partition 0 --value c");
    pair.assert_same_log("orders", 0);
    assert_eq!(pair.new.ok("topic consume orders -e").out, "a\nb\nc\n");
}

#[test]
fn a_deleted_or_recreated_source_topic_leaves_the_copy_as_it_is() {
    let pair = Pair::start();
    pair.old.ok("topic create orders");
    pair.write("orders", &["a", "b"]);
    pair.link("--topics orders");
    pair.until_copied("orders");
    pair.old.ok("topic delete orders");
    pair.until_status("the source does not list it");
    pair.old.ok("topic create orders");
    pair.write("orders", &["x", "y", "z"]);
    pair.until_status("deleted and created again");
    assert_eq!(pair.new.ok("topic consume orders -e").out, "a\nb\n");

    pair.new.ok("link pause old");
    pair.new.ok("topic delete orders");
    let named = MetadataRequestTopic::default().with_name(Some(topic_name("orders")));
    let request = MetadataRequest::default().with_topics(Some(vec![named])).with_allow_auto_topic_creation(true);
    assert_eq!(pair.target.conn().call(9, &request).topics[0].error_code, 3);
    assert_eq!(pair.status()["topic_count"], 0);
    pair.new.ok("link resume old");
    pair.assert_same_log("orders", 0);
}
