//! Requests that make a broker connect to a server: which users may send them, and what the audit log keeps of them.

use kafka_protocol::messages::{AlterConfigsRequest, IncrementalAlterConfigsRequest};
use thalweg_model::acl::CLUSTER_NAME;
use thalweg_model::acl::Operation::AlterConfigs;
use thalweg_model::acl::ResourceType::Cluster;
use thalweg_tests::calls::{metadata, text};
use thalweg_tests::{Conn, Node};

use super::server::Server;

/// Deletes the key if it has no value. Returns the error code.
fn alter(conn: &mut Conn, (kind, name): (i8, &str), key: &str, value: Option<&str>) -> i16 {
    let request = request!(IncrementalAlterConfigsRequest { resources: [{
        resource_type: (kind), resource_name: (text(name)),
        configs: [{ name: (text(key)), config_operation: (i8::from(value.is_none())), value: (value.map(text)) }]
    }] });
    conn.call(1, &request).responses[0].error_code
}

fn replace_all(conn: &mut Conn, key: &str, value: &str) -> i16 {
    let request = request!(AlterConfigsRequest { resources: [{
        resource_type: (4), configs: [{ name: (text(key)), value: (Some(text(value))) }]
    }] });
    conn.call(2, &request).responses[0].error_code
}

#[track_caller]
pub(super) fn assert_audited(server: &Server, words: &[&str]) {
    let log = server.log();
    let mut lines = log.lines().filter(|line| line.contains(" audit: "));
    assert!(lines.any(|line| words.iter().all(|word| line.contains(word))), "{words:?}: {log}");
}

#[test]
fn a_change_of_a_limit_is_audited_with_the_value_that_it_replaces() {
    let server = Server::start(&[]);
    server.cli.ok("limit set shop --prefix shop. --partitions 7");
    server.cli.ok("limit delete shop");
    assert_audited(&server, &["limit shop", "before=\"--prefix=shop. --partitions 7\""]);
}

#[test]
fn the_right_to_change_settings_neither_names_nor_removes_the_bucket() {
    let server = Server::start(&[]);
    server.grant(&[(AlterConfigs, Cluster, CLUSTER_NAME)]);
    let (alice, bucket) = (&mut server.alice(), server.cli.home().join("bucket"));
    let url = format!("file://{}", bucket.display());
    assert_eq!([alter(alice, (4, ""), URL, Some(&url)), replace_all(alice, URL, &url)], [31, 31]);
    assert!(!bucket.exists());
    assert_audited(&server, &["denied", "User:alice", "operation=Alter "]);

    server.cli.ok(&format!("cluster config set {URL} {url}"));
    assert_eq!([None, Some("")].map(|value| alter(alice, (4, ""), URL, value)), [31, 31]);
    assert_eq!(replace_all(alice, "log.retention.ms", "777"), 31);
    assert_eq!([replace_all(alice, URL, &url), alter(alice, (4, ""), "log.retention.ms", Some("777"))], [0, 0]);
}

#[test]
fn dry_runs_that_connect_are_audited_with_their_destination() {
    let (server, source) = (Server::start(&[]), Node::start(&[]));
    server.cli.ok(&format!("link create old --from {} --topics t --acls false --dry-run", source.addr()));
    assert_audited(&server, &["link-order", source.addr()]);
    let url = format!("file://{}/bucket", server.cli.home().display());
    server.cli.ok(&format!("cluster config set {URL} {url} --dry-run"));
    assert_audited(&server, &["dry run", URL, &url]);
    assert_eq!(alter(&mut server.admin(), (4, ""), URL, Some("file:///a?HIDDEN")), 40);
    assert!(!server.log().contains("HIDDEN"));
}

#[test]
fn no_client_silences_the_audit_log() {
    let server = Server::start(&[]);
    let admin = &mut server.admin();
    let id = metadata(admin, 12, Some(&[]), false).brokers[0].node_id.0.to_string();
    for (logger, level, code) in [("audit", "OFF", 40), ("audit", "WARN", 40), ("audit.", "OFF", 0), ("root", "OFF", 0)]
    {
        assert_eq!(alter(admin, (8, &id), logger, Some(level)), code, "{logger}={level}");
    }
    server.cli.ok("topic create afterwards");
    assert_audited(&server, &["afterwards"]);
}

const URL: &str = "remote.storage.url";
