//! Replicas that are moved or killed, and clusters that begin again from the bucket.

use thalweg_bucket::Bucket;
use thalweg_tests::calls::append;
use thalweg_tests::s3::{self, Faults};
use thalweg_tests::{Batch, S3, until};

use super::fixture::{EVICTING, Tiered};

/// A segment holds three records at first, and five once the second replica exists.
#[test]
fn replicas_with_different_segment_boundaries_each_evict() {
    let s3 = S3::start();
    let configs = ["segment.bytes=1048576", "remote.log.copy.disable=true"];
    let tiered = Tiered::start_at((s3.url(), s3.variables()), 2, 1, &configs);
    let write = || append(&mut tiered.leader(), "t", Batch::values(&[&"x".repeat(300_000)]).encode());
    let bases = || [0, 1].map(|broker| Vec::from_iter(tiered.segments(broker).into_iter().map(|(base, _)| base)));
    (0..4).for_each(|offset| assert_eq!(write(), offset));
    tiered.cli.ok("topic alter t --set segment.bytes=1600000");
    tiered.cli.ok("partition move t:0 --to 1,2");
    (4..11).for_each(|offset| assert_eq!(write(), offset));
    until("both replicas have all records", || bases() == [[0, 3, 8], [0, 5, 10]]);

    tiered.cli.ok("topic alter t --set remote.log.copy.disable=false --set local.retention.bytes=1");
    until("both replicas evict", || bases() == [[8], [10]]);
    for broker in [1, 0] {
        tiered.elect(broker);
        assert_eq!(tiered.cli.ok("topic consume t -e").out.len(), 11 * 300_001);
    }
}

#[test]
fn after_a_trim_and_a_kill_the_next_leader_reads_its_first_offset_from_the_bucket() {
    let s3 = S3::start();
    let mut tiered = Tiered::start(&s3, 2, &[EVICTING]);
    tiered.write_and_evict(0..5);
    tiered.write(5..15);
    until("both replicas evict", || (0..2).all(|broker| tiered.on_disk(broker).is_empty()));
    tiered.cli.ok("topic trim t --to 7");
    tiered.cluster.kill(1);
    until("the trimmed objects go", || tiered.in_bucket(&s3)[0] >= 5);
    tiered.assert_readable(7..15);
}

#[test]
fn a_move_during_an_outage_copies_the_leaders_disk_and_keeps_the_history() {
    let s3 = S3::start();
    let tiered = Tiered::start_at((s3.url(), s3.variables()), 2, 1, &[EVICTING]);
    tiered.write_and_evict(0..5);
    s3.set_faults(Faults { is_down: true, ..Faults::default() });
    tiered.write(5..10);
    tiered.cli.ok("partition move t:0 --to 2");
    until("the move", || tiered.cluster.until_led("t") == 1);
    assert_eq!((tiered.log_start(), tiered.on_disk(1)), (0, Vec::from_iter(5..10)));
    s3.heal();
    tiered.write_and_evict(10..12);
    tiered.assert_readable(0..12);
}

/// The tombstone of `b` is uploaded. That of `a` is written and removed while PUTs fail, so only a new copy can drop `a`.
#[test]
fn a_restored_compacted_topic_keeps_its_keys_deleted() {
    let s3 = S3::start();
    let mut tiered = Tiered::start(&s3, 2, &["cleanup.policy=compact", "delete.retention.ms=0"]);
    let produce = |tiered: &Tiered, lines: &str| drop(tiered.cli.ok_with("topic produce t -K = -Z", lines.as_bytes()));
    let consume = |tiered: &Tiered| tiered.cli.ok("topic consume t -e -K =").out;
    // This keeps the backup below twice the log's size.
    let large = format!("large={}\n", "x".repeat(3_000));
    produce(&tiered, &format!("a=1\nb=1\n{large}"));
    tiered.until_uploaded(3);
    s3.set_faults(Faults { denies_puts: true, ..Faults::default() });
    produce(&tiered, "a=\nc=1\n");
    let cleaned = format!("b=1\n{large}c=1\n");
    until("the tombstone is removed", || tiered.cli.run("topic compact t").code == 0 && consume(&tiered) == cleaned);
    s3.heal();
    tiered.until_uploaded(5);
    produce(&tiered, "b=\n");

    tiered.wipe_and_restore(6);
    tiered.cluster.until_in_sync("t", 2);
    produce(&tiered, "d=1\n");
    for broker in [0, 1] {
        tiered.elect(broker);
        assert_eq!(consume(&tiered), format!("{cleaned}b=\nd=1\n"));
    }
    let cleaned = format!("{large}c=1\nd=1\n");
    until("the next compaction", || tiered.cli.run("topic compact t").code == 0 && consume(&tiered) == cleaned);
}

#[test]
#[ignore = "make test-bucket"]
fn three_brokers_upload_evict_read_delete_and_restore_with_a_real_server() {
    let (url, variables) = s3::real_server();
    let bucket = Bucket::open_with(&url, variables.clone()).unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let keys = |folder: &str| {
        Vec::from_iter(runtime.block_on(bucket.list(folder, None)).unwrap().into_iter().map(|object| object.key))
    };
    let mut tiered = Tiered::start_at((url, variables), 3, 3, &[EVICTING]);
    tiered.write_and_evict(0..10);
    let oldest = keys(&tiered.folder);
    tiered.write_and_evict(10..30);
    until("every replica evicts", || (0..3).all(|broker| tiered.on_disk(broker).is_empty()));
    tiered.assert_readable(0..30);
    tiered.until_healthy();

    tiered.cli.ok("topic trim t --to 10");
    until("the trimmed objects go", || keys(&tiered.folder).iter().all(|key| !oldest.contains(key)));
    tiered.cli.ok("topic consume t -G g -c 19");

    tiered.wipe_and_restore(30);
    tiered.cluster.until_in_sync("t", 3);
    tiered.write_and_evict(30..35);
    tiered.assert_readable(10..35);
    assert!(tiered.cli.ok("topic consume t -G g -c 1").out.starts_with("record 00029"));

    tiered.cli.ok("topic delete t");
    tiered.cli.ok("topic undelete t --yes");
    tiered.cluster.until_in_sync("t", 3);
    tiered.assert_readable(10..35);
    tiered.cli.ok("topic delete t --purge");
    assert_eq!(keys("topics"), Vec::<String>::new());
}
