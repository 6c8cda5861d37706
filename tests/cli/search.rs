//! Searching with `topic consume`: ranges of times, conditions, warnings, counts, merges and new topics.

use serde_json::json;
use thalweg_tests::{Cli, Node};

/// Each record is its partition, its timestamp and its value.
fn write(cli: &Cli, partition_count: usize, records: impl IntoIterator<Item = (usize, usize, String)>) {
    cli.ok(&format!("topic create t -p {partition_count} -c retention.ms=-1"));
    let line = |(partition, ms, value)| json!({ "partition": partition, "ts": ms, "payload": value }).to_string();
    let lines: Vec<String> = records.into_iter().map(line).collect();
    cli.ok_with("topic produce t --json --same-partitions", lines.join("\n").as_bytes());
}

#[test]
fn a_range_of_times_finds_late_records_unless_a_group_reads_it() {
    let Some(node) = Node::own(&["group.initial.rebalance.delay.ms=0"]) else { return };
    let cli = Cli::at(node.addr());
    write(&cli, 1, [0, 2, 9, 1, 3, 4].map(|ms| (0, ms, ms.to_string())));
    for (flags, expected) in [
        ("--from @2 --to @4", "23"),
        ("--from @2 -e", "2934"),
        ("-o 2 --to @4", "13"),
        ("--from @2 -n 3", "291"),
        ("-G g --to @4", "02"),
        ("-G g -e", "9134"),
    ] {
        assert_eq!(cli.ok(&format!("topic consume t -f %s {flags}")).out, expected, "{flags}");
    }
    assert_eq!(cli.ok("topic consume t -o 1 -n 1 -f %I").out, "1970-01-01T00:00:00.002Z");
}

#[test]
fn a_search_counts_its_matches_and_names_what_it_could_not_judge() {
    let Some(node) = Node::own(&[]) else { return };
    let cli = Cli::at(node.addr());
    let values = [r#"{"log.level":"error","status":"503"}"#, r#"{"tags":["web","slow"],"status":"200"}"#, "Error 7"];
    write(&cli, 2, values.iter().enumerate().map(|(index, value)| (index % 2, 0, value.to_string())));
    for (flags, count, warning) in [
        (r"--matches (?i)error\W", "2\n", ""),
        ("--contains absent", "0\n", ""),
        ("--contains status --where log.level==error", "1\n", ""),
        ("--contains status --where tags==slow", "1\n", ""),
        ("--contains status --where log.level==error||tags==slow&&status<300", "2\n", ""),
        ("--contains status --where tags==web,slow", "0\n", "web,slow in the field tags; join conditions"),
        ("--where status>=500", "1\n", "1 value(s) are not JSON"),
        ("--where level!=info", "2\n", "none of 2 JSON value(s) has the field level"),
    ] {
        let ran = cli.ok(&format!("topic consume t --count-only {flags}"));
        assert!(ran.out == count && ran.err.contains(warning) && ran.err.is_empty() == warning.is_empty(), "{ran:?}");
    }
    for flags in ["--count-only -G g", "--count-only --json", "--merge -G g", "--matches ("] {
        assert_eq!(cli.run(&format!("topic consume t {flags}")).code, 2, "{flags}");
    }
}

/// Goal: parallel work keeps the order. Method: partitions of several fetches, an empty one, and one that ends early.
#[test]
fn partitions_keep_their_order_and_merge_by_time() {
    const COUNT: usize = 3_000;
    let Some(node) = Node::own(&[]) else { return };
    let cli = Cli::at(node.addr());
    let partition_of = |ms: usize| if ms < 30 { ms % 3 } else { ms / 7 % 2 };
    let value_of = |ms: usize| if ms % 5 == 4 { "y" } else { "x" }.repeat(4_000);
    write(&cli, 4, (0..COUNT).map(|ms| (partition_of(ms), ms, value_of(ms))));
    let times = |flags: &str| -> Vec<usize> {
        let printed = cli.ok(&format!(r"topic consume t -f %T\n {flags}")).out;
        printed.lines().map(|line| line.parse().unwrap()).collect()
    };

    assert_eq!(times("--merge"), Vec::from_iter(0..COUNT));
    assert_eq!(times("--merge --contains y"), Vec::from_iter((4..COUNT).step_by(5)));
    assert_eq!(times("--merge --from @10 -n 3"), [10, 11, 12]);

    let (mut printed, mut expected) = (times("-e"), Vec::from_iter(0..COUNT));
    printed.sort_by_key(|ms| partition_of(*ms));
    expected.sort_by_key(|ms| partition_of(*ms));
    assert_eq!(printed, expected);
}

#[test]
fn a_pattern_follows_new_topics() {
    let Some(node) = Node::own(&["group.initial.rebalance.delay.ms=0"]) else { return };
    let cli = Cli::at(node.addr());
    cli.ok("topic produce app-1 --value first");
    let mut readers = ["", " -G g"].map(|group| cli.start(&format!("topic consume --regex app-.* -n 2{group}")));
    for reader in &mut readers {
        assert_eq!(reader.line(), "first");
    }
    cli.ok("topic produce other --value unwanted");
    cli.ok("topic produce app-2 --value second");
    for reader in readers {
        assert_eq!(reader.end().out, "second\n");
    }
}

/// Method: the readers stand still at their full pipes while the topic, which takes many fetches, is deleted.
#[test]
fn a_pattern_skips_a_topic_that_is_deleted_before_its_end_and_a_name_fails() {
    let Some(node) = Node::own(&[]) else { return };
    let cli = Cli::at(node.addr());
    cli.ok("topic create app-kept app-temporary -p 1");
    cli.ok("topic produce app-kept --value kept");
    cli.ok_with("topic produce app-temporary", format!("{}\n", "x".repeat(500_000)).repeat(80).as_bytes());
    let lines = ["--regex app-.* -e", "--regex app-.* --merge", "app-temporary -e"];
    let mut readers = lines.map(|line| cli.start(&format!("topic consume {line}")));
    let firsts = readers.each_mut().map(|reader| reader.line());
    cli.ok("topic delete app-temporary --yes");

    let [plain, merged, named] = readers.map(|reader| reader.end());
    for (first, ran) in firsts.iter().zip([plain, merged]) {
        assert!(ran.code == 0 && ran.err.contains("app-temporary was deleted"), "{}", ran.err);
        assert!(first == "kept" || ran.out.contains("kept\n"));
    }
    assert!(named.code == 3 && named.err.contains("app-temporary"), "{}", named.err);
}

#[test]
fn a_search_of_committed_records_warns_if_it_ends_at_an_open_transaction() {
    let Some(node) = Node::own(&[]) else { return };
    let (cli, conn) = (Cli::at(node.addr()), &mut node.conn());
    write(&cli, 1, [(0, 0, "before".to_owned())]);
    let mut producer = thalweg_tests::transaction::Producer::new(conn);
    assert_eq!(producer.send(conn, 12, "t", 0, "open"), 0);
    cli.ok("topic produce t --value after");

    let search = || cli.ok("topic consume t -e --committed --contains after");
    let held = search();
    assert!(held.out.is_empty() && held.err.contains("open transaction, such as t-0 at offset 1"), "{}", held.err);
    assert_eq!(producer.end(conn, 5, true), 0);
    thalweg_tests::until("the commit", || search().out == "after\n");
    assert_eq!(search().err, "");
}
