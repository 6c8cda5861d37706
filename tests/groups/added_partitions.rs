//! What groups read from partitions that are added to their topic.

use thalweg_tests::group::{Join, Member};
use thalweg_tests::link::{Pair, commit};
use thalweg_tests::{Cli, Node, until_value};

/// A classic member that subscribes to `t` and never commits.
fn subscriber(node: &Node, group: &str) -> Member {
    let protocols = vec![("range", &b"\0\0\0\0\0\x01\0\x01t\xFF\xFF\xFF\xFF"[..])];
    let mut member = Member::join(node.conn(), Join { protocols, ..Join::new(group) });
    assert_eq!(member.sync(&[]).0, 0);
    member
}

/// The partitions in which the group has an offset, with that offset.
fn offsets(cli: &Cli, group: &str) -> Vec<(i64, i64)> {
    let described = cli.run(&format!("group describe {group} --format json")).out;
    let described: serde_json::Value = serde_json::from_str(&described).unwrap_or_default();
    let partitions = described[0]["partitions"].as_array().into_iter().flatten();
    partitions.filter_map(|one| one["partition"].as_i64().zip(one["committed_offset"].as_i64())).collect()
}

#[test]
fn subscribers_start_at_the_first_record_and_other_readers_gain_no_offset() {
    let Some(node) = Node::own(&[]) else { return };
    let cli = Cli::at(node.addr());
    cli.ok_with("topic produce t", b"old\n");
    cli.ok("topic consume t -G stopped -e");
    commit(&mut node.conn(), "assigns", "t", 1, -1, "");
    let _member = subscriber(&node, "live");

    cli.ok("topic add-partitions t --to 2");
    cli.ok_with("topic produce t -p 1", b"first\nsecond\n");

    assert_eq!([offsets(&cli, "live"), offsets(&cli, "assigns")], [[(1, 0)], [(0, 1)]]);
    assert_eq!(cli.ok("topic consume t -G stopped -o end -e").out, "first\nsecond\n");
}

#[test]
fn a_links_copy_ends_with_the_offsets_of_its_source() {
    let pair = Pair::start();
    pair.old.ok_with("topic produce t", b"old\n");
    pair.old.ok("topic consume t -G stopped -e");
    commit(&mut pair.source.conn(), "assigns", "t", 1, -1, "");
    pair.link("--topics t");
    let copied = || ["stopped", "assigns"].map(|group| offsets(&pair.new, group));
    until_value("the copied offsets", copied, |found| *found == [[(0, 1)], [(0, 1)]]);
    let _member = subscriber(&pair.target, "local");

    pair.old.ok("topic add-partitions t --to 2");

    until_value("the added offset", copied, |found| *found == [vec![(0, 1), (1, 0)], vec![(0, 1)]]);
    assert_eq!(offsets(&pair.new, "local"), [(1, 0)]);
}
