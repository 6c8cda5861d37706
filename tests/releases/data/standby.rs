//! A standby that was healthy under its release stays healthy through the upgrade.

use thalweg_tests::node::free_addr;
use thalweg_tests::{Cli, registry, until};

use crate::data::cluster::{Released, array, string};
use crate::data::{FIFTH, FOURTH, THIRD};

/// Method: the source gets a schema and settings that level 12 could not copy.
#[test]
fn a_link_of_40f7143_copies_the_items_of_later_levels() {
    let (mut standby, address) = (Released::unpack(THIRD, "one-node-stopped"), free_addr());
    standby.expected["link_source"].as_array_mut().unwrap().push(format!("--schema-registry={address}").into());
    standby.start();
    let source = Cli::at(string(&standby.expected["topics"]["linked"]["source"]));
    standby.until_ok("cluster health");

    source.run_until("topic alter linked --set retention.groups=linked-readers", |ran| ran.code == 0);
    source.ok("group alter linked-readers --set consumer.session.timeout.ms=50000");
    // The standby has used the first ids for its own schemas.
    assert_eq!(registry::until_served(&address, "PUT /mode", r#"{"mode": "IMPORT"}"#).0, 200);
    let schema = r#"{"schema": "\"string\"", "id": 100, "version": 1}"#;
    assert_eq!(registry::until_served(&address, "POST /subjects/linked-value/versions", schema).0, 200);

    standby.cli.run_until("topic describe linked", |ran| ran.out.contains("retention.groups"));
    standby.cli.run_until("cluster health", |ran| ran.code == 0 && !ran.out.contains("item(s)"));
    assert_eq!(standby.cli.json("link promote old")["complete"], true);
}

#[test]
fn a_reversed_link_of_935f664_only_warns_of_a_difference_until_it_is_made_a_standby() {
    let mut standby = Released::unpack(FOURTH, "one-node-stopped");
    standby.start();
    standby.until_ok("quota set --user only-here --produce 1MiB");
    standby.cli.ok("link update back --quotas");
    standby.cli.run_until("link status back", |ran| ran.out.contains("only-here"));
    standby.until_ok("cluster health");
    standby.cli.ok("link update back --standby");
    standby.cli.run_until("cluster health", |ran| ran.code == 1 && ran.out.contains("link back lacks"));
}

/// Method: the source got `retention.bytes` as a standby. After its promotion, it changed another key and deleted a group.
#[test]
fn a_failover_under_b8d919b5_is_failed_back_with_only_the_later_changes() {
    let mut cluster = Released::unpack(FIFTH, "one-node-killed");
    cluster.start();
    let has_setting = |key: &str, value: &str| {
        let described = cluster.json("topic describe swapped");
        array(&described[0]["configs"]).iter().any(|config| config["name"] == key && config["value"] == value)
    };
    assert!(cluster.until_ok("group list").contains("retired"));

    cluster.until_ok(&cluster.located("link reverse from-source --yes --set-aside DIR/saved"));
    until("the changed setting follows", || has_setting("max.message.bytes", "400000"));
    until("the group is deleted", || !cluster.until_ok("group list").contains("retired"));
    assert!(!has_setting("retention.bytes", "2000000000"));
    cluster.until_ok("link promote from-source");
    cluster.check();
}
