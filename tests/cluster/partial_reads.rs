//! Commands that read give what is available while a machine is gone. Changes do not.

use std::io::{self, ErrorKind};
use std::net::TcpListener;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use thalweg_tests::{Cli, Cluster, until, until_some};

/// Topic `t` has the records `kept` on broker 1 and `late` on broker 2, which is down. Group `g` has read neither.
/// Also returns the partition without a leader.
fn half_offline() -> (Cluster, Cli, usize) {
    let mut cluster = Cluster::start(2, &[]);
    let cli = cluster.cli();
    cli.ok("topic create t -p 2 -r 1");
    let leader = |index: usize| cli.json("topic describe t")[0]["partitions"][index]["leader"].take();
    let offline = usize::from(leader(1) == 2);
    cli.ok_with(&format!("topic produce t -p {offline}"), b"late\n");
    cli.ok_with(&format!("topic produce t -p {}", 1 - offline), b"kept\n");
    cli.ok("group seek g --topic t --to earliest");

    cluster.kill(1);
    until("the fencing", || cli.run("cluster info --format json").out.matches("port").count() == 1);
    (cluster, cli, offline)
}

#[test]
fn reads_name_a_partition_without_a_leader_and_a_seek_changes_nothing() {
    let (_cluster, cli, offline) = half_offline();
    let lines = [
        "group seek g --topic t --to latest",
        &format!("topic consume t -n 1 -p {offline}"),
        "topic consume t -e",
        "topic consume t --to 2100-01-01",
        "topic consume t -e -G readers",
        "topic consume t -e -G workers --share -o beginning",
        "group list --topic t",
        "top --once",
    ];
    let [_, _, read @ .., listed, top] =
        lines.map(|line| (line, cli.start(&format!("{line} --timeout 5s")))).map(|(line, running)| {
            let ran = running.end();
            assert!(ran.code == 1 && ran.err.contains(&format!("t-{offline}")), "{line}: {ran:?}");
            ran.out
        });
    assert_eq!(read, ["kept\n"; 4]);
    assert!(listed.contains("1 (incomplete)") && top.contains("LAG"), "{listed}{top}");
    assert_eq!(cli.ok("topic consume t -n 1").out, "kept\n");
    for running in ["--merge", "--count-only"].map(|flag| cli.start(&format!("topic consume t {flag} --timeout 5s"))) {
        let ran = running.end();
        assert!(ran.code == 1 && ran.out.is_empty() && ran.err.contains(&format!("t-{offline}")), "{ran:?}");
    }

    let ran = cli.run("group describe g --format json");
    assert!(ran.code == 1 && ran.err.contains(&format!("t-{offline}")), "{ran:?}");
    let group = serde_json::from_str::<Value>(&ran.out).unwrap()[0].take();
    assert_eq!(json!([group["total_lag"], group["lag_incomplete"], group["drained_in_ms"]]), json!([1, true, null]));
    let missing = &group["partitions"][offline];
    assert_eq!(json!([missing["committed_offset"], missing["lag"], missing["unavailable"]]), json!([0, null, true]));
}

/// Goal: a partition without a leader costs one timeout, however many groups have it. Method: 20 groups and a timeout of 2 s.
#[test]
fn a_reset_of_all_groups_waits_once_and_names_those_that_it_leaves() {
    let (mut cluster, cli, offline) = half_offline();
    cluster.restart(1);
    let reset = |flags: &str| {
        let server = cluster.addr(0);
        format!("kafka-consumer-groups --bootstrap-server {server} --reset-offsets --execute {flags}")
    };
    let groups = String::from_iter((1..20).map(|i| format!(" --group g{i}")));
    Cli::nowhere().ok(&reset(&format!("--topic t --to-earliest{groups}")));
    cli.ok(&format!("group seek spared --topic t:{} --to earliest", 1 - offline));
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "request.timeout.ms=2000").unwrap();
    let line = reset(&format!("--all-groups --all-topics --to-latest --command-config {}", file.path().display()));
    cluster.kill(1);
    until("the fencing", || cli.run("cluster info --format json").out.matches("port").count() == 1);

    let began = Instant::now();
    let ran = Cli::nowhere().run(&line);
    assert!(began.elapsed() < Duration::from_secs(25), "{ran:?}");
    assert!(ran.code == 1 && ran.out.contains(&format!("group g7: partition t-{offline} has no leader")), "{ran:?}");
    assert_eq!(cli.json("group describe spared")[0]["total_lag"], 0);
}

#[test]
fn consume_takes_up_a_partition_that_returns() {
    let (mut cluster, cli, _) = half_offline();
    let mut readers =
        ["-e", "-n 2", "-e -o -1", "-e -G g"].map(|flags| cli.start(&format!("topic consume t {flags} --timeout 60s")));
    readers.iter_mut().for_each(|reader| assert_eq!(reader.line(), "kept"));

    cluster.restart(1);
    for ran in readers.map(|reader| reader.end()) {
        assert_eq!((ran.code, ran.out.as_str()), (0, "late\n"), "{ran:?}");
    }
    assert_eq!(cli.json("group describe g")[0]["total_lag"], 0);
}

/// Method: of two silent addresses, the second gets its connection while the first still has its own.
#[test]
fn commands_race_the_addresses_of_brokers_and_of_coordinators() {
    let cluster = Cluster::start(1, &[]);
    let cli = Cli::nowhere();
    for (line, living) in
        [("topic list -b", cluster.addrs()), ("cluster upgrade status --coordinators", cluster.coordinator_addrs())]
    {
        until(&format!("a race in {line}"), || {
            let silent = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
            let [a, b] = silent.each_ref().map(|listener| listener.local_addr().unwrap());
            let _waiting = cli.start(&format!("{line} {a},{b}"));
            let [mut first, _second] = silent.each_ref().map(|listener| {
                listener.set_nonblocking(true).unwrap();
                until_some("a connection", || listener.accept().ok()).0
            });
            first.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
            io::copy(&mut first, &mut io::sink()).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
        });

        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        cli.ok(&format!("{line} {},{living}", silent.local_addr().unwrap()));
    }
}
