//! `thalweg definitions` on a running node. docs/operate/teams.md covers logins and rights.

use thalweg_tests::{Cli, Node};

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
    ] {
        let ran = cli.run(&format!("definitions apply --yes {}", write(&cli, &SHOP.replace(right, wrong))));
        assert!(ran.code == 1 && ran.err.contains(expected), "{wrong}: {ran:?}");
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
