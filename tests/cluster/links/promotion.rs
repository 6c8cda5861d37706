//! What a promotion waits for, and what the link reports after it.

use thalweg_tests::calls::{append, produce, read_from};
use thalweg_tests::link::{Pair, Site, commit, committed_offset};
use thalweg_tests::transaction::{Producer, committed};
use thalweg_tests::{Batch, Cluster, ErrorCode, Node, until_value};

#[test]
fn topics_are_promoted_together_once_their_transaction_has_ended() {
    let pair = Pair::start();
    for topic in ["input", "output", "stays"] {
        pair.old.ok(&format!("topic create {topic}"));
    }
    pair.write("input", &["a", "b"]);
    let mut source = pair.source.conn();
    let mut producer = Producer::new(&mut source);
    assert_eq!(producer.add(&mut source, 3, "output", &[0]), [0]);
    assert_eq!(producer.send(&mut source, 9, "output", 0, "A"), 0);
    pair.link("--topics .*");
    pair.until_copied("output");
    pair.until_copied("input");

    let promotion = pair.new.start("link promote old --topics input|output");
    pair.until_status("open transaction at the source");
    pair.until_status("promoted together with output");
    let mut target = pair.target.conn();
    assert_ne!(produce(&mut target, "input", Batch::values(&["early"]).encode()).error_code, 0);
    assert_eq!(producer.add_group(&mut source, 3, "app"), 0);
    assert_eq!(producer.stage_offset(&mut source, 3, "app", "input", 1), 0);
    assert_eq!(producer.end(&mut source, 3, true), 0);
    let ran = promotion.end();
    assert_eq!(ran.code, 0, "{ran:?}");

    assert_eq!(committed_offset(&mut target, "app", "input").0, 1);
    let offset = append(&mut target, "output", Batch::values(&["B"]).encode());
    assert_eq!(committed(&mut target, "output", 0, offset + 1), ["A", "B"]);
    assert_ne!(produce(&mut pair.target.leader_conn("stays"), "stays", Batch::values(&["x"]).encode()).error_code, 0);

    assert!(!pair.status().to_string().contains("from_offset"));
    pair.write("input", &["late", "later"]);
    let status = pair.until_status("\"from_offset\":2").to_string();
    assert!(status.contains("\"to_offset\":4"), "{status}");
    assert!(!pair.new.ok("topic consume input -e").out.contains("late"));
}

#[test]
fn without_its_source_a_promotion_needs_force_and_keeps_offsets_within_the_copy() {
    let mut pair = Pair::start();
    pair.old.ok("topic create orders");
    pair.write("orders", &["a", "b"]);
    commit(&mut pair.source.conn(), "billing", "orders", 9, -1, "");
    pair.link("--topics orders");
    until_value(
        "the group's offset",
        || committed_offset(&mut pair.target.conn(), "billing", "orders").0,
        |offset| *offset == 2,
    );
    pair.source.kill();

    let waiting = pair.new.start("link promote old");
    pair.until_status("If the source is gone, use --force");
    drop(waiting);
    pair.new.ok("link promote old --force --yes");
    append(&mut pair.target.leader_conn("orders"), "orders", Batch::values(&["c"]).encode());
    assert_eq!(pair.new.ok("topic consume orders -G billing -c 1").out, "c\n");

    pair.source.restart();
    pair.write("orders", &["lost"]);
    pair.until_status("\"from_offset\":2");
}

#[test]
fn a_group_that_is_used_here_and_further_at_the_source_needs_force_and_stays_on_record() {
    let mut pair = Pair::start();
    pair.old.ok("topic create orders");
    pair.new.ok("topic create other");
    pair.write("orders", &["a", "b", "c"]);
    let (mut source, mut target) = (pair.source.conn(), pair.target.conn());
    for group in ["both", "moved", "taken"] {
        commit(&mut source, group, "orders", 1, -1, "");
    }
    commit(&mut target, "taken", "other", 0, -1, "");
    let plan = pair.new.ok(&pair.create_line("--topics orders")).out;
    assert!(plan.contains("offsets taken:") && !plan.contains("offsets both:"), "{plan}");
    for group in ["both", "moved"] {
        until_value("the group's offset", || committed_offset(&mut target, group, "orders").0, |offset| *offset == 1);
        commit(&mut target, group, "orders", 2, -1, "");
    }
    commit(&mut source, "both", "orders", 3, -1, "");
    let assert_named = |said: String| {
        assert!(said.contains("3 at the source, and 2 here") && said.contains("and none here"), "{said}");
        assert!(!said.contains("offsets moved:"), "{said}");
    };
    let refused = pair.new.run("link promote old");
    assert_eq!((refused.code, pair.status()["state"].as_str()), (1, Some("copying")), "{refused:?}");
    assert_named(refused.err);
    let health = pair.new.run("cluster health");
    assert!(health.code == 1 && health.out.contains("lacks 2 item(s)"), "{health:?}");

    pair.source.kill();
    pair.target.kill();
    pair.target.restart();
    let lost = pair.new.json("link promote old --force --yes")["lost"].take();
    assert_eq!(lost["unreported_ms"], 3_000);
    assert_named(lost.to_string());
    let report = pair.new.json("link promote old");
    assert_eq!(report["complete"], false);
    assert_named(report["remarks"].to_string());
}

#[test]
fn a_topic_that_fails_during_its_promotion_is_named_when_it_holds_up_another() {
    let pair = Pair::start();
    pair.old.ok("topic create broken sound");
    let mut source = pair.source.conn();
    let producer = Producer::new(&mut source);
    assert_eq!(producer.add(&mut source, 3, "broken", &[0]), [0]);
    assert_eq!(producer.send(&mut source, 9, "broken", 0, "open"), 0);
    pair.link("--topics .*");
    pair.until_copied("broken");
    pair.until_copied("sound");
    pair.new.ok("link promote old --topics broken --no-wait");
    pair.old.ok("topic delete broken");
    pair.old.ok("topic create broken");

    let (held, cancel) = (pair.new.run("link promote old --topics sound"), "link promote old --topics broken --cancel");
    assert!(held.code == 1 && held.err.contains(cancel), "{held:?}");
    pair.new.ok(cancel);
    pair.new.ok("link promote old --topics sound");
}

/// The brokers ask each other for the high watermarks of `private`, which the copied ACL closes to `User:ANONYMOUS`.
#[test]
fn another_broker_finishes_the_promotion_of_a_killed_supervisor() {
    let source = Node::start(&["authorizer.enable=true", "super.users=User:ANONYMOUS"]);
    let properties = [
        "'authorizer.enable' = 'true'",
        "'allow.everyone.if.no.acl.found' = 'true'",
        "'default.replication.factor' = '3'",
    ];
    let mut pair = Pair::of(source, Cluster::start(3, &properties));
    pair.old.ok("topic create orders");
    pair.old.ok("topic create private -p 3");
    pair.old.ok("acl add --principal alice --operation read --topic private");
    pair.write("orders", &["a"]);
    let mut source = pair.source.conn();
    let mut producer = Producer::new(&mut source);
    assert_eq!(producer.add(&mut source, 3, "private", &[0]), [0]);
    assert_eq!(producer.send(&mut source, 9, "private", 0, "p"), 0);
    pair.link("--topics .*");
    pair.until_copied("orders");
    pair.target.until_in_sync("orders", 3);

    let waiting = pair.new.start("link promote old");
    pair.until_status("open transaction at the source");
    drop(waiting);
    pair.target.kill(0);
    pair.write("orders", &["b"]);
    commit(&mut source, "billing", "orders", 2, -1, "");
    assert_eq!(producer.end(&mut source, 3, false), 0);
    until_value("the promotion", || pair.new.run("link promote old"), |ran| ran.code == 0);

    let mut target = pair.target.leader_conn("orders");
    assert_eq!(committed_offset(&mut target, "billing", "orders").0, 2);
    // The command ends when any broker has seen the promotion.
    let write = || produce(&mut pair.target.leader_conn("orders"), "orders", Batch::values(&["c"]).encode());
    let offset =
        until_value("the promoted topic takes a write", write, |response| response.error_code == 0).base_offset;
    assert_eq!(read_from(&mut target, "orders", offset), ["c"]);
    assert_eq!(pair.new.ok("topic consume orders -e").out, "a\nb\nc\n");
}

#[test]
fn a_batch_is_no_duplicate_of_a_copied_one_if_both_clusters_may_have_issued_its_id() {
    let pair = Pair::start();
    pair.old.ok("topic create orders");
    let batch = |value, epoch| Batch::values(&[value]).producer(7, epoch, 0).encode();
    append(&mut pair.source.leader_conn("orders"), "orders", batch("theirs", 0));
    pair.link("--topics orders");
    pair.until_copied("orders");
    pair.new.ok("link promote old");
    let mut target = pair.target.leader_conn("orders");
    assert_eq!(produce(&mut target, "orders", batch("ours", 0)).error_code, ErrorCode::UnknownProducerId.code());
    for _ in 0..2 {
        assert_eq!(append(&mut target, "orders", batch("ours", 1)), 1);
    }
}
