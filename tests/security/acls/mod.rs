//! Users and ACLs, end to end.

/// Sets fields: `{ name: "text", number: (1), list: [{ .. }] }`.
macro_rules! fill {
    ($place:expr, { $($field:ident: $value:tt),* }) => { $(fill!($place.$field, $value);)* };
    ($place:expr, [$($item:tt),*]) => { $(
        $place.push(Default::default());
        let _item = $place.last_mut().unwrap();
        fill!(*_item, $item);
    )* };
    ($place:expr, ($value:expr)) => { $place = $value };
    ($place:expr, $text:literal) => { $place = thalweg_tests::calls::text($text).into() };
}

macro_rules! request {
    ($name:ident $fields:tt) => {{
        let mut _request = $name::default();
        fill!(_request, $fields);
        _request
    }};
}

mod audit;
mod clients;
mod consumers;
mod dead_letters;
mod outbound;
mod resets;
mod server;
mod several;
mod streams;
mod table;
mod undeletion;

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::*;
use serde_json::json;
use server::Server;
use table::Probe;
use thalweg_model::acl::Operation::{AlterConfigs, Create, Describe, Read, Write};
use thalweg_model::acl::ResourceType::{Group, Topic};
use thalweg_tests::calls::{self, Fetch, text, topic_name};
use thalweg_tests::{Batch, Cli, Cluster};

#[test]
fn a_denied_topic_is_not_listed_changed_or_distinguishable_from_a_missing_one() {
    let server = Server::start(&[]);
    server.cli.ok("topic create mine secret");
    server.grant(&[(Read, Topic, "mine"), (AlterConfigs, Topic, "mine"), (Read, Group, "g"), (Create, Topic, "new")]);
    let (alice, admin) = (&mut server.alice(), &mut server.admin());
    for version in [0, 12] {
        let mut describe = |name| format!("{:?}", calls::metadata(alice, version, Some(&[name]), true).topics);
        assert_eq!(describe("secret").replace("secret", "missing"), describe("missing"));
    }
    let all =
        alice.call(12, &request!(MetadataRequest { topics: (None), include_topic_authorized_operations: (true) }));
    let operations = Vec::from_iter(all.topics.iter().map(|topic| topic.topic_authorized_operations));
    assert_eq!(operations, [(1 << 3) | (1 << 8) | (1 << 10) | (1 << 11)]);
    let page = alice.call(0, &request!(DescribeTopicPartitionsRequest { response_partition_limit: (1) }));
    assert_eq!((page.topics.len(), page.next_cursor), (1, None));

    let id = calls::topic_id(admin, "secret");
    let by_id = MetadataRequestTopic::default().with_topic_id(id).with_name(Some(topic_name("mine")));
    let mut produce = calls::produce_request(-1, "", &[(0, Some(Batch::values(&["v"]).encode()))]);
    produce.topic_data[0].topic_id = id;
    for response in [
        format!("{:?}", alice.call(12, &request!(MetadataRequest { topics: (Some(vec![by_id])) }))),
        format!("{:?}", alice.call(6, &request!(DeleteTopicsRequest { topics: [{ topic_id: (id) }] }))),
        format!("{:?}", alice.call(13, &Fetch { version: 13, ..Fetch::default() }.request("", id, &[(0, 0)]))),
        format!("{:?}", alice.call(13, &produce)),
    ] {
        assert!(response.contains("error_code: 29") && !response.contains("secret"), "{response}");
    }

    let commit = request!(OffsetCommitRequest {
        group_id: "g", topics: [{ name: "mine", partitions: [{}] }, { name: "secret", partitions: [{}] }]
    });
    assert_eq!(
        Vec::from_iter(alice.call(8, &commit).topics.iter().map(|topic| topic.partitions[0].error_code)),
        [0, 29]
    );
    let offsets = request!(OffsetFetchRequest { group_id: "g", topics: (None) });
    assert_eq!(admin.call(7, &offsets).topics.len(), 1);
    admin.call(8, &commit);
    assert_eq!((admin.call(7, &offsets).topics.len(), alice.call(7, &offsets).topics.len()), (2, 1));
    admin.call(8, &request!(OffsetCommitRequest { group_id: "g", topics: [{ name: "secret", partitions: [{ committed_offset: (5) }] }] }));
    assert!(!Probe::new(alice).send("Inspect group").contains("secret"));
    assert!(Probe::new(admin).send("Inspect group").contains("secret"));
    admin.call(8, &commit);
    admin.call(
        8,
        &request!(OffsetCommitRequest { group_id: "secret-group", topics: [{ name: "mine", partitions: [{}] }] }),
    );
    server.cli.ok("group pause g -t secret --unread-from earliest");
    let shown = Probe::new(alice).send("Inspect pause");
    assert!(shown.contains("paused_at_ms") && !shown.contains("secret"), "{shown}");
    assert!(Probe::new(admin).send("Inspect pause").contains("secret"));
    for question in ["Inspect diagnosis", "Inspect diagnoses"] {
        let shown = Probe::new(alice).send(question);
        assert!(shown.contains("condition") && !shown.contains("secret"), "{shown}");
        assert!(Probe::new(admin).send(question).contains("secret"));
    }
    let groups = request!(OffsetFetchRequest { groups: [{ group_id: "h" }, { group_id: "g", topics: (None) }] });
    let groups = alice.call(8, &groups).groups;
    assert_eq!(Vec::from_iter(groups.iter().map(|group| (group.error_code, group.topics.len()))), [(30, 0), (0, 1)]);

    alice.call(
        1,
        &request!(IncrementalAlterConfigsRequest { resources: [
        { resource_type: (2), resource_name: "secret", configs: [{ name: "retention.ms", value: "987654321" }] },
        { resource_type: (2), resource_name: "mine", configs: [{ name: "retention.ms", value: "987654321" }] }
    ] }),
    );
    let is_changed = |topic| server.cli.json(&format!("topic describe {topic}")).to_string().contains("987654321");
    assert_eq!(["mine", "secret"].map(is_changed), [true, false]);
    let created = calls::create_topic(alice, "new", 1, &[]);
    assert_eq!((created.error_code, created.topic_config_error_code, created.configs), (0, 29, Some(Vec::new())));
    assert!(server.log().contains("topic mine: retention.ms") && !server.log().contains("topic secret: retention.ms"));
}

#[test]
fn a_pause_needs_no_describe_on_the_group_and_names_its_user() {
    let server = Server::start(&[]);
    server.cli.ok("topic create t");
    server.cli.ok("group seek g -t t --to 0");
    server.grant(&[(AlterConfigs, Group, "g")]);
    let password = vec![("THALWEG_SASL_PASSWORD".into(), "hunter2".into())];
    let alice = Cli::at(&server.external).with_variables(password);
    let run = |verb: &str| alice.ok(&format!("group {verb} g --sasl-user alice --sasl-mechanism PLAIN"));
    run("pause");
    assert_eq!(server.cli.json("group describe g")[0]["pause"]["user"], "User:alice");
    assert!(run("resume").err.contains("resumed group g"));
}

#[test]
fn a_denial_ends_the_loop_of_a_rolling_restart() {
    let server = Server::start(&[]);
    for (password, reason) in [("hunter2", "CLUSTER_AUTHORIZATION_FAILED"), ("wrong", "SASL_AUTHENTICATION_FAILED")] {
        let alice = Cli::at(&server.external).with_variables(vec![("THALWEG_SASL_PASSWORD".into(), password.into())]);
        let ran = alice.run("broker safe-to-restart 1 --sasl-user alice --sasl-mechanism PLAIN");
        assert!(ran.code == 5 && ran.err.contains(reason), "{ran:?}");
    }
}

#[test]
fn a_revocation_reaches_a_waiting_fetch_and_its_session() {
    let server = Server::start(&[]);
    server.cli.ok("topic create t");
    server.grant(&[(Read, Topic, "t")]);
    let alice = &mut server.alice();
    let session_id = Fetch { session_epoch: 0, ..Fetch::default() }.call(alice, "t", &[(0, 0)]).session_id;
    let next = FetchRequest::default().with_session_id(session_id).with_min_bytes(1).with_max_wait_ms(60_000);
    let waiting = alice.send(12, &next.clone().with_session_epoch(1));
    server.grant(&[(Describe, Topic, "t")]);
    calls::append(&mut server.admin(), "t", Batch::values(&["v"]).encode());
    for response in [alice.receive::<FetchRequest>(12, waiting), alice.call(12, &next.clone().with_session_epoch(2))] {
        let partition = &response.responses[0].partitions[0];
        assert_eq!((partition.error_code, partition.high_watermark), (29, -1));
        assert!(partition.records.as_ref().is_none_or(|records| records.is_empty()));
    }
    server.grant(&[(Read, Topic, "t")]);
    assert_eq!(alice.call(12, &next.clone().with_session_epoch(3)).responses[0].partitions[0].high_watermark, 1);
    let many = Vec::from_iter((0..101).map(|partition| (partition, 0)));
    Fetch { session_id, session_epoch: 4, ..Fetch::default() }.call(alice, "denied", &many);
    assert_eq!(alice.call(12, &next.with_session_epoch(5)).error_code, 70, "the session has ended");
}

#[test]
fn a_revocation_reaches_a_lookup_that_waits_for_a_leader_epoch() {
    let server = Server::start(&[]);
    server.cli.ok("topic create t other");
    server.grant(&[(Describe, Topic, "t"), (Describe, Topic, "other")]);
    let (alice, admin) = (&mut server.alice(), &mut server.admin());
    let lookup = request!(ListOffsetsRequest { replica_id: (BrokerId(-1)), topics: [
        { name: "t", partitions: [{ timestamp: (-1) }] },
        { name: "other", partitions: [{ timestamp: (-1), current_leader_epoch: (1000) }] }
    ] });

    let waiting = alice.send(7, &lookup);
    server.grant(&[(Describe, Topic, "other")]);
    calls::append(admin, "t", Batch::values(&["v"]).encode());

    // The wait may also have ended before the revocation.
    let response = alice.receive::<ListOffsetsRequest>(7, waiting);
    let partition = &response.topics.iter().find(|topic| topic.name == topic_name("t")).unwrap().partitions[0];
    assert!(matches!((partition.error_code, partition.offset), (29, -1) | (0, 0)), "{partition:?}");
}

#[test]
fn no_default_allows_a_follower_or_an_order_on_a_secured_listener() {
    for (setting, code) in [("authorizer.enable=false", 54), ("allow.everyone.if.no.acl.found=true", 42)] {
        let server = Server::start(&[setting]);
        let alice = &mut server.alice();
        let denied = ["CreateTopics", "FollowerFetch", "Inspect order", "AlterSuperUser", "AlterBucket"]
            .map(|name| Probe::new(alice).is_denied(name));
        assert_eq!(denied, [false, true, true, true, true]);
        assert_eq!(alice.call(1, &DescribeAclsRequest::default()).error_code, code);
        assert_eq!(alice.call(1, &request!(CreateAclsRequest { creations: [{}] })).results[0].error_code, code);
        assert_eq!(alice.call(1, &request!(DeleteAclsRequest { filters: [{}] })).filter_results[0].error_code, code);
    }
}

#[test]
fn acls_cannot_stop_replication() {
    let cluster = Cluster::start(2, &["authorizer.enable=true", "allow.everyone.if.no.acl.found=true"]);
    let cli = thalweg_tests::Cli::at(&cluster.addrs());
    cli.ok("acl add --principal * --deny --cluster --operation all");
    cli.ok("topic create t -r 2 -c min.insync.replicas=2");
    cli.ok_with("topic produce t", b"replicated\n");
    assert!(cli.run("acl list").err.contains("CLUSTER_AUTHORIZATION_FAILED"));
}

#[test]
fn the_command_line_manages_users_and_acls_and_they_survive_a_crash() {
    let mut server = Server::start(&[]);
    server.cli.ok("acl add --principal alice --producer --consumer --topic app- --group app- --prefixed");
    server.cli.ok("acl add --principal alice --deny --operation write --topic app-audit --host 127.0.0.0/8");
    server.cli.ok("acl delete --principal alice --operation create --yes");
    let password = server.cli.ok("user set-password alice").out;
    server.cli.ok("topic create app-1 app-audit");
    server.restart();
    let (cli, alice) = (&server.cli, &mut server.login(password.trim()).unwrap());
    assert!(server.login("hunter2").is_none());
    let mut produce = |topic| calls::produce(alice, topic, Batch::values(&["v"]).encode()).error_code;
    assert_eq!([produce("app-1"), produce("app-audit")], [0, 29]);
    assert_eq!(cli.json("acl list --topic app-1").as_array().unwrap().len(), 3);
    let explain = "acl explain --principal alice --operation write --topic app-audit";
    assert!(
        cli.ok(&format!("{explain} --host ::1")).out.contains("Allow User:alice from * to Write Topic:Prefixed:app-")
    );
    let denied = cli.run(explain);
    assert!(denied.code == 1 && denied.out.contains("Deny User:alice from 127.0.0.0/8"), "{denied:?}");
    for (line, code) in [
        ("user create alice", 1),
        ("user create bob --password-stdin", 2),
        ("user set-password bob", 3),
        ("acl add --principal a --producer --topic app-*", 2),
        ("acl add --principal a --producer --topic t --host localhost", 2),
        ("acl add --principal a --operation write --group g", 2),
        ("acl explain --principal alice --operation describe-configs --group g", 1),
        ("acl add --principal alice --operation alter-configs --group g", 0),
        ("acl explain --principal alice --operation describe-configs --group g", 0),
        ("acl add --principal alice --cluster --operation delete", 0),
        ("acl explain --principal alice --topic other --operation delete", 0),
        ("acl delete --yes", 2),
        ("acl delete --principal alice", 2),
        ("acl delete --principal alice --yes", 0),
        ("user delete alice", 2),
    ] {
        assert_eq!(cli.run(line).code, code, "{line}");
    }
    assert_eq!(produce("app-1"), 29);
    assert_eq!(["user delete alice --yes", "user delete alice"].map(|line| cli.run(line).code), [0, 3]);
    alice.expect_closed();
    assert_eq!((cli.json("user list"), &cli.json("acl list")[0]["permission"]), (json!([]), &json!("Deny")));
    let log = server.log();
    assert!(
        log.lines()
            .any(|line| ["\"denied\"", "User:alice", "Produce", "app-audit"].iter().all(|part| line.contains(part)))
    );
    assert!(log.contains("delete mechanism 1 of alice") && !log.contains(password.trim()));
}

#[test]
fn invalid_and_oversized_changes_are_refused_and_denials_cannot_flood_the_log() {
    let server = Server::start(&[]);
    let admin = &mut server.admin();
    let mut users = request!(AlterUserScramCredentialsRequest { deletions: [
        { name: "alice", mechanism: (1) }, { name: "alice", mechanism: (1) }, { name: "b", mechanism: (1) }
    ] });
    for (name, mechanism, iterations) in [("", 1, 4_096), ("c", 3, 4_096), ("d", 1, 4_095), ("e", 2, 4_096)] {
        fill!(users.upsertions, [{
            name: (text(name)), mechanism: (mechanism), iterations: (iterations),
            salt: (vec![1; 16].into()), salted_password: (vec![1; 32].into())
        }]);
    }
    let before = server.cli.json("user list");
    let mut results = admin.call(0, &users).results;
    results.sort_by_key(|result| result.user.to_string());
    assert_eq!(Vec::from_iter(results.iter().map(|result| result.error_code)), [93, 92, 91, 33, 93, 93]);
    assert_eq!(server.cli.json("user list"), before);

    let names: Vec<String> = (0..10_000).map(|number| format!("t{number}")).collect();
    server.grant(&Vec::from_iter(names.iter().map(|name| (Write, Topic, name.as_str()))));
    let acls = request!(CreateAclsRequest { creations: [
        { resource_type: (2), resource_name: "t", principal: "User:a", host: "*", operation: (2), permission_type: (3) },
        { resource_type: (4), resource_name: "t", principal: "User:a", host: "*", operation: (2), permission_type: (3) },
        { resource_type: (2), resource_name: "t", principal: "a", host: "*", operation: (2), permission_type: (3) },
        { resource_type: (2), resource_name: "t", principal: "User:a", host: "::/129", operation: (2), permission_type: (3) }
    ] });
    assert_eq!(Vec::from_iter(admin.call(3, &acls).results.iter().map(|result| result.error_code)), [0, 42, 42, 42]);
    let all = request!(DeleteAclsRequest { filters: [{
        resource_type_filter: (1), resource_name_filter: (None), principal_filter: (None), host_filter: (None),
        operation: (1), permission_type: (1)
    }] });
    assert_eq!(admin.call(3, &all).filter_results[0].error_code, 44);
    server.alice().call(5, &DescribeGroupsRequest::default().with_groups(vec![calls::group_id("a\nb"); 5_000]));
    assert_eq!(server.log().matches(r#"resource="a\nb""#).count(), 1_000);
}

#[test]
fn consumer_offsets_needs_describe_to_appear_and_read_to_be_fetched() {
    const NAME: &str = "__consumer_offsets";
    let server = Server::start(&[]);
    let alice = &mut server.alice();
    assert_eq!(calls::metadata(alice, 12, Some(&[NAME]), true).topics[0].error_code, 29);
    assert!(calls::metadata(&mut server.admin(), 12, None, false).topics.is_empty());
    server.grant(&[(Describe, Topic, NAME)]);
    assert_eq!(calls::metadata(alice, 12, Some(&[NAME]), false).topics[0].partitions.len(), 1);
    assert_eq!(Fetch::default().one(alice, NAME, 0).error_code, 29);
    server.grant(&[(Read, Topic, NAME)]);
    assert_eq!(calls::list_offset(alice, NAME, 0, -1).0, 0);
    assert_eq!(Fetch::default().one(alice, NAME, 0).error_code, 0);
}
