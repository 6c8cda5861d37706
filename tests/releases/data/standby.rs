//! A standby that was healthy under its release stays healthy through the upgrade.

use thalweg_tests::node::free_addr;
use thalweg_tests::{Cli, registry, until, until_value};

use crate::data::cluster::{Released, array, string};
use crate::data::{FIFTH, FOURTH, THIRD};

/// Method: the source is upgraded first, and gets a schema and settings that level 12 cannot copy.
#[test]
fn an_item_that_awaits_finalize_is_a_warning_until_it_is_copied() {
    let (mut standby, address) = (Released::unpack(THIRD, "one-node-stopped"), free_addr());
    standby.expected["link_source"].as_array_mut().unwrap().push(format!("--schema-registry={address}").into());
    standby.start();
    let source = Cli::at(string(&standby.expected["topics"]["linked"]["source"]));
    source.run_until("cluster upgrade finalize", |ran| ran.code == 0);
    standby.until_ok("cluster health");

    source.run_until("topic alter linked --set retention.groups=linked-readers", |ran| ran.code == 0);
    source.ok("group alter linked-readers --set consumer.session.timeout.ms=50000");
    // The standby has used the first ids for its own schemas.
    assert_eq!(registry::until_served(&address, "PUT /mode", r#"{"mode": "IMPORT"}"#).0, 200);
    let schema = r#"{"schema": "\"string\"", "id": 100, "version": 1}"#;
    assert_eq!(registry::until_served(&address, "POST /subjects/linked-value/versions", schema).0, 200);

    let health = || standby.cli.ok("cluster health").out;
    until_value("three missing items", health, |report| report.contains("lacks 3 item(s)"));
    let refused = standby.cli.run("link promote old");
    assert!(refused.code == 1 && refused.err.contains("finalize"), "{refused:?}");

    standby.until_ok("cluster upgrade finalize");
    until_value("no missing item", health, |report| !report.contains("item(s)"));
    assert_eq!(standby.cli.json("link promote old")["complete"], true);
}

#[test]
fn an_item_that_will_fail_the_health_check_is_named_before_finalize() {
    let mut standby = Released::unpack(THIRD, "one-node-stopped");
    standby.start();
    let source = Cli::at(string(&standby.expected["topics"]["linked"]["source"]));
    standby.until_ok("cluster health");
    assert!(!standby.cli.ok("cluster upgrade finalize --dry-run").err.contains("link"));

    standby.cli.ok("topic create taken");
    source.run_until("topic create taken", |ran| ran.code == 0);
    standby.cli.ok("link update old --topics linked,taken");
    standby.cli.run_until("cluster health", |ran| ran.code == 0 && ran.out.contains("topic taken"));
    for verb in ["status", "finalize --dry-run", "finalize"] {
        let notice = standby.cli.ok(&format!("cluster upgrade {verb}")).err;
        assert!(notice.contains("link old lacks") && notice.contains("topic taken"), "{verb}: {notice}");
    }
    standby.cli.run_until("cluster health", |ran| ran.code == 1 && ran.out.contains("topic taken"));
}

#[test]
fn a_reversed_link_of_935f664_only_warns_of_a_difference_until_it_is_made_a_standby() {
    let mut standby = Released::unpack(FOURTH, "one-node-stopped");
    standby.start();
    standby.until_ok("quota set --user only-here --produce 1MiB");
    assert!(standby.cli.run("link update back --standby").err.contains("finalize"));

    standby.until_ok("cluster upgrade finalize");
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
