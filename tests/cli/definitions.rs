//! `thalweg definitions` on a running node. docs/operate/teams.md covers logins and rights.

use thalweg_tests::{Cli, Node};

use crate::questions::on_terminal;

const AUTHORIZER: [&str; 2] = ["authorizer.enable=true", "super.users=User:ANONYMOUS"];

const SHOP: &str = "
teams:
  shop:
    prefix: shop.
    owners: ann
    quota: {produce: 1MiB}
    limit: {partitions: 10, bytes: 1GiB}
users:
  ann: {password-file: passwords/ann}
topics:
  shop.orders: {partitions: 2, config: {retention.ms: 30d, deletion.protection: true}}
  shop.carts: {config: {cleanup.policy: [compact, delete]}}
groups:
  shop.workers: {config: {share.auto.offset.reset: earliest}}
cluster: {config: {log.retention.ms: 14d}}
";

/// Returns the path of the file, which lies beside ann's password.
fn write(cli: &Cli, text: &str) -> String {
    std::fs::create_dir_all(cli.home().join("passwords")).unwrap();
    std::fs::write(cli.home().join("passwords/ann"), "secret\r\n").unwrap();
    let path = cli.home().join("all.yaml");
    std::fs::write(&path, text).unwrap();
    path.display().to_string()
}

#[test]
fn a_second_run_changes_nothing_and_an_export_makes_an_equal_cluster() {
    let (Some(first), Some(second)) = (Node::own(&AUTHORIZER), Node::own(&AUTHORIZER)) else { return };
    let (cli, other) = (Cli::at(first.addr()), Cli::at(second.addr()));
    let path = write(&cli, SHOP);
    assert_eq!(cli.run(&format!("definitions plan {path} --check")).code, 1);
    // As if a run had been interrupted.
    cli.ok("topic create shop.orders");
    cli.ok(&format!("definitions apply {path} --yes"));
    assert_eq!(cli.json(&format!("definitions apply {path} --prune")), serde_json::json!([]));
    cli.ok(&format!("definitions plan {path} --prune --check"));

    let exported = cli.ok("definitions export").out;
    for part in
        ["retention.ms: 2592000000", "thalweg-replay.dlq.shop.", "produce: 1048576", "bytes: 1073741824", "earliest"]
    {
        assert!(exported.contains(part), "{part} in {exported}");
    }
    other.ok(&format!("definitions apply {}", write(&other, &exported)));
    assert_eq!(other.ok("definitions export").out, exported);
}

#[test]
fn a_folder_is_read_through_its_links_and_without_hidden_entries() {
    let Some(node) = Node::own(&AUTHORIZER) else { return };
    let cli = Cli::at(node.addr());
    let folder = cli.home().join(".cluster");
    let link = |target: &str, name: &str| std::os::unix::fs::symlink(target, folder.join(name)).unwrap();
    std::fs::create_dir_all(folder.join("..data/deep")).unwrap();
    std::fs::write(folder.join("..data/a.yaml"), "topics: {a: }").unwrap();
    std::fs::write(folder.join("..data/deep/b.YML"), "topics: {b: }").unwrap();
    link("..data/a.yaml", "a.yaml");
    link("..data/deep", "deep");
    link("nothing", ".#a.yaml");
    link("nothing", "result");
    let plan = format!("definitions plan {}", folder.display());
    assert_eq!(cli.json(&plan).as_array().unwrap().len(), 2);

    for (target, name) in [("nothing", "c.yaml"), (".", "loop")] {
        link(target, name);
        let ran = cli.run(&plan);
        assert!(ran.code == 2 && ran.err.contains(name), "{ran:?}");
        std::fs::remove_file(folder.join(name)).unwrap();
    }
}

#[test]
fn nothing_changes_unless_the_whole_input_is_right() {
    let Some(node) = Node::own(&AUTHORIZER) else { return };
    let cli = Cli::at(node.addr());
    let before = cli.ok("definitions export").out;
    for (right, wrong, expected) in [
        ("passwords/ann", "passwords/bob", "all.yaml:9: cannot read"),
        ("earliest", "first", "all.yaml:14: "),
        ("log.retention.ms", "log.retension.ms", "log.retention.ms"),
        ("partitions: 2,", "partitions: 2, replicas: 3,", "all.yaml:11: "),
        ("partitions: 2,", "partitions: 11,", "limit shop"),
        ("bytes: 1GiB", "min-replicas: 2", "would get 1 replicas, and needs at least 2"),
    ] {
        let ran = cli.run(&format!("definitions apply --yes {}", write(&cli, &SHOP.replace(right, wrong))));
        assert!(ran.code == 1 && ran.err.contains(expected), "{wrong}: {ran:?}");
    }
    assert_eq!(cli.ok("definitions export").out, before);
}

#[test]
fn a_file_of_topics_is_checked_against_the_cluster_and_its_limits() {
    let Some(node) = Node::own(&AUTHORIZER) else { return };
    let cli = Cli::at(node.addr());
    cli.ok(&format!("definitions apply {}", write(&cli, SHOP)));
    cli.ok("topic create other");
    let before = cli.ok("definitions export").out;
    for (text, expected) in [
        ("topics: {new: , other: {partitions: 2000000}}", "INVALID_PARTITIONS"),
        ("topics: {shop.a: {partitions: 4}, shop.b: {partitions: 4}}", "limit shop"),
    ] {
        let ran = cli.run(&format!("definitions apply --yes {}", write(&cli, text)));
        assert!(ran.code == 1 && ran.err.contains(expected), "{text}: {ran:?}");
    }
    assert_eq!(cli.ok("definitions export").out, before);
}

#[test]
fn a_run_succeeds_if_another_made_its_changes_first() {
    let Some(node) = Node::own(&AUTHORIZER) else { return };
    let cli = Cli::at(node.addr());
    cli.ok("topic create shop.orders");
    for text in [SHOP, "managed: {prefixes: shop., users: ann}"] {
        let words = format!("definitions apply {} --prune", write(&cli, text));
        let (code, screen) = on_terminal(&node, &cli, &format!("\"$thalweg\" {words}"), &|| {
            cli.ok(&format!("{words} --yes"));
            "yes"
        });
        assert!(code == 0 && screen.contains("Type yes"), "{screen}");
    }
}

#[test]
fn a_missing_or_lost_right_on_a_topic_stops_the_run_before_its_first_change() {
    let Some(node) = Node::own(&["authorizer.enable=true", "allow.everyone.if.no.acl.found=true"]) else { return };
    let cli = Cli::at(node.addr());
    let rights = "
topics: {kept: }
acls:
- {principal: ANONYMOUS, operations: [alter, alter-configs], cluster: true}
- {principal: ANONYMOUS, operations: [describe, describe-configs], topic: kept}
";
    cli.ok(&format!("definitions apply {}", write(&cli, rights)));
    let before = cli.ok("definitions export").out;
    for (text, expected) in [
        ("managed: {prefixes: kept}\ntopics: {new: }", "needs Delete"),
        ("teams: {a: {prefix: a., owners: ann}}\ntopics: {a.x: }", "would take Describe on Topic a.x"),
    ] {
        let ran = cli.run(&format!("definitions apply --prune --yes {}", write(&cli, text)));
        assert!(ran.code == 1 && ran.err.contains(expected), "{text}: {ran:?}");
    }
    assert_eq!(cli.ok("definitions export").out, before);
}

#[test]
fn pruning_shows_its_losses_asks_and_spares_protected_and_foreign_topics() {
    let Some(node) = Node::own(&AUTHORIZER) else { return };
    let cli = Cli::at(node.addr());
    cli.ok(&format!("definitions apply {}", write(&cli, SHOP)));
    cli.ok("topic produce shop.carts --key k --value v");
    cli.ok("topic create foreign");

    let path = write(&cli, "managed: {prefixes: shop., users: ann}");
    assert!(cli.ok(&format!("definitions apply {path} --yes")).err.contains("no changes"));
    let unasked = cli.run(&format!("definitions apply {path} --prune"));
    assert!(unasked.code == 2 && unasked.out.contains("up to 1 record(s)"), "{unasked:?}");
    assert!(cli.ok(&format!("definitions apply {path} --prune --yes")).err.contains("topic shop.orders stays"));
    let left = cli.ok("definitions export").out;
    let found =
        ["shop.orders", "foreign", "shop.carts", "ann", "shop.workers", "limits"].map(|part| left.contains(part));
    assert_eq!(found, [true, true, false, false, false, false], "{left}");
}
