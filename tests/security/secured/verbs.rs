//! The command line against a cluster from `security init` and a join token.

use thalweg_tests::node::free_addr;
use thalweg_tests::{Cli, until};

use crate::secured::fixture::{ready, stop};

/// Goal: the profile is enough for every verb that talks to a cluster. A verb that needs a fault must get the cluster's refusal.
#[test]
fn every_verb_works_with_the_generated_profile() {
    let (cli, kafka, grpc) = (Cli::nowhere(), free_addr(), free_addr());
    let dir = cli.home().display().to_string();
    cli.ok(&format!("security init --dir {dir} --port {}", kafka.rsplit(':').next().unwrap()));
    let start = |name: &str, flags: &str| {
        let common = format!("--data-dir {dir}/{name} --http {} --set group.initial.rebalance.delay.ms=0", free_addr());
        ready(cli.start(&format!("start {common} {flags}")))
    };
    let first = start("1", &format!("--config {dir}/thalweg.toml --coordinator-listen {grpc}"));
    cli.ok(&format!("cluster token create --out {dir}/token"));
    let joined = [free_addr(), free_addr()];
    let [_second, third] = [("2", &joined[0]), ("3", &joined[1])].map(|(name, kafka)| {
        let ports = format!("--listen SASL_SSL://{kafka} --coordinator-listen {}", free_addr());
        start(name, &format!("--config {dir}/join.toml {ports} --join {grpc} --token-file {dir}/token"))
    });
    until("a healthy cluster", || cli.run("broker safe-to-restart 1").code == 0 && cli.run("cluster health").code == 0);
    // The profile of a joined machine, which has no CA key.
    let other = Cli::nowhere();
    for name in ["ca.pem", "admin.pem", "admin.key", "admin.password"] {
        std::fs::copy(cli.home().join(name), other.home().join(name)).unwrap();
    }
    other.ok(&format!("profile create secure -b {} --admin-dir {}", joined[0], other.home().display()));
    until("the other user is served", || other.run("user list").code == 0 && other.run("cluster token list").code == 0);
    let mut failures = Vec::new();
    for line in VERBS.lines().flat_map(|line| line.split("; ")) {
        let (line, refusal) = line.split_once(" => ").map_or((line, None), |(line, text)| (line, Some(text)));
        let ran = cli.run_with(&line.replace('~', &dir), b"a\nb\n");
        if !refusal.map_or(ran.code == 0, |text| ran.err.contains(text) || ran.out.contains(text)) {
            failures.push((line, ran));
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
    stop(third);
    until("the broker's removal", || cli.run("broker remove 3").code == 0);
    until("the coordinator's removal", || cli.run("coordinator remove 3").code == 0);
    // The harness checks the audit lines of each node that is stopped.
    let log = stop(first);
    let is_token = |line: &&str| line.contains("api=CreateToken") && line.contains("create a join token");
    assert!(log.lines().find(is_token).is_some_and(|line| line.contains("principal=\"admin")), "{log}");
}

const VERBS: &str = "\
cluster info; cluster health; doctor => every port is secured; doctor listeners; top --once; debug bundle - => 0 part(s) missing
topic create t -r 2; topic list; topic describe t; topic alter t --set retention.ms=-1; topic produce t
topic consume t -e -G g; topic why-kept t; export t --dir ~/export --group export
group list; group describe g; group explain g; group seek g --to earliest; group offset-delete g -t t; group delete export
group remove-member g x => no member; group pause g -t t --unread-from latest; group resume g
perf produce t --records 10; perf consume t --records 10; perf e2e t --records 3; topic trim t --to 1
partition list; partition verify t; partition move t:0 --to 1,2; partition transfer-leader t:0 --to 2
partition elect t --unclean --yes => leader; partition rebuild t:0 --broker 3 --yes => replica
topic add-partitions t --by 1; rebalance plan --out ~/plan; rebalance apply ~/plan; rebalance status; rebalance cancel => no plan
topic create c -r 1 -c cleanup.policy=compact; topic compact c; topic delete c
txn list; txn describe x => txn list; txn abort x --yes => txn list
user create u; user set-password u; user list; user delete u --yes
acl add --principal u --producer --topic t; acl list; acl explain --principal u --topic t --operation write
acl delete --principal u --yes; quota set --user u --produce 1MiB; quota list; quota delete --user u
cluster config list; cluster config set log.retention.ms 9000000; cluster config get log.retention.ms
cluster token list; cluster token revoke 000000000000 => token; cluster upgrade status; cluster upgrade finalize
cluster backup ~/backup; security revoke --admin other --yes; coordinator list; coordinator transfer 2
broker list; broker describe 1; broker strays 1; broker cordon 3; broker uncordon 3; broker undrain 3; broker drain 3";
