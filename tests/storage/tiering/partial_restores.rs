//! Restores and elections from a bucket that lacks objects, or the end of a transaction.

use std::ops::Range;

use serde_json::{Value, json};
use thalweg_tests::calls::{Fetch, list_offset};
use thalweg_tests::restore::{await_restorable, topic};
use thalweg_tests::s3::Faults;
use thalweg_tests::{ErrorCode, S3, until};

use super::fixture::{EVICTING, Tiered};
use super::transactions::{assert_committed, begin, send};

const COMPACTED: &str = "cleanup.policy=compact";

/// One object for each offset.
fn write_objects(tiered: &Tiered, offsets: Range<i64>) {
    for offset in offsets {
        tiered.cli.ok_with("topic produce t -K :", format!("{offset}:record {offset:05}\n").as_bytes());
        tiered.until_uploaded(offset + 1);
    }
}

fn readable(tiered: &Tiered) -> Vec<i64> {
    tiered.cli.ok("topic consume t -e").out.lines().map(|line| line[7..12].parse().unwrap()).collect()
}

/// Kills the broker before `damage`, so that it repairs nothing. Returns the announced holes.
fn restore_after(tiered: &mut Tiered, s3: &S3, end: i64, damage: impl FnOnce(&Tiered)) -> Value {
    await_restorable(&tiered.cli, &s3.url(), &[("t", end)]);
    tiered.cluster.kill(0);
    damage(tiered);
    let cli = tiered.cli.without_brokers();
    let shown =
        cli.run(&format!("cluster restore --from {} --data-dir {} --format json", s3.url(), cli.home().display()));
    assert!(shown.err.contains("t:0 LOSES offsets"), "{shown:?}");
    tiered.cluster.wipe_and_restore(&s3.url());
    let holes = topic(&serde_json::from_str(&shown.out).unwrap(), "t")["partitions"][0]["missing"].take();
    holes.as_array().unwrap().iter().map(|hole| json!([hole["start"], hole["end"]])).collect()
}

#[test]
fn a_restore_announces_missing_and_corrupt_objects_and_serves_all_others() {
    for config in [EVICTING, COMPACTED] {
        let s3 = S3::start();
        let mut tiered = Tiered::start(&s3, 1, &[config]);
        write_objects(&tiered, 0..6);
        let holes = restore_after(&mut tiered, &s3, 6, |tiered| {
            let [missing, footer, short, newest] = [0, 2, 3, 5].map(|offset| tiered.key_with(&s3, offset));
            s3.remove(&missing);
            s3.corrupt(&footer, s3.object(&footer).unwrap().len() - 30);
            s3.insert(&short, s3.object(&short).unwrap().slice(..50));
            s3.corrupt(&newest, 30);
        });
        assert_eq!(holes, json!([[0, 1], [2, 4], [5, 6]]), "{config}");
        assert_eq!(readable(&tiered), [1, 4], "{config}");
        assert_eq!(list_offset(&mut tiered.leader(), "t", 0, 0).1, 1, "{config}");
        write_objects(&tiered, 6..7);
        assert_eq!(readable(&tiered), [1, 4, 6], "{config}");
    }
}

#[test]
fn readers_stop_at_an_object_that_is_lost_after_a_restore_without_holes() {
    let s3 = S3::start();
    let mut tiered = Tiered::start(&s3, 1, &[EVICTING]);
    write_objects(&tiered, 0..2);
    tiered.wipe_and_restore(2);
    s3.remove(&tiered.key_with(&s3, 0));
    let fetch = Fetch { max_wait_ms: 600_000, ..Fetch::default() };
    assert_eq!(fetch.one(&mut tiered.leader(), "t", 0).error_code, ErrorCode::KafkaStorageError.code());
}

#[test]
fn readers_skip_nothing_while_the_whole_bucket_looks_empty() {
    let s3 = S3::start();
    let mut tiered = Tiered::start(&s3, 1, &[EVICTING]);
    write_objects(&tiered, 0..2);
    restore_after(&mut tiered, &s3, 2, |tiered| drop(s3.remove(&tiered.key_with(&s3, 0))));
    tiered.write_and_evict(2..3);
    tiered.cluster.stop(0);
    let objects = Vec::from_iter(s3.keys("").into_iter().map(|key| (s3.remove(&key), key)));
    tiered.cluster.restart(0);
    until("the read has failed", || {
        assert_eq!(Fetch::default().one(&mut tiered.leader(), "t", 0).records.unwrap_or_default().len(), 0);
        tiered.cli.run("cluster health").out.contains("no owner object and no backup")
    });
    // The owner object returns after the records.
    objects.into_iter().rev().for_each(|(object, key)| s3.insert(&key, object));
    assert_eq!(readable(&tiered), [1, 2]);
}

/// One commit of four objects loses its first two.
#[test]
fn a_restore_takes_the_remaining_parts_of_the_last_upload() {
    for config in [EVICTING, COMPACTED] {
        let s3 = S3::start();
        let mut tiered = Tiered::start(&s3, 1, &[config, "remote.log.copy.disable=true"]);
        for offset in 0..4 {
            let line = format!("{offset}:record {offset:05}{}\n", ".".repeat(7_000));
            tiered.cli.ok_with("topic produce t -K :", line.as_bytes());
        }
        tiered.cli.ok("topic alter t --set remote.log.copy.disable=false");
        tiered.until_uploaded(4);
        let remove = |tiered: &Tiered| (0..2).for_each(|offset| drop(s3.remove(&tiered.key_with(&s3, offset))));
        assert_eq!(restore_after(&mut tiered, &s3, 4, remove), json!([[0, 2]]), "{config}");
        write_objects(&tiered, 4..5);
        assert_eq!(readable(&tiered), [2, 3, 4], "{config}");
    }
}

/// The transaction that ends at offset 5 loses its middle. The next one is small, and shares an object with that commit marker.
#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_with_a_record_in_a_lost_object_is_hidden_on_both_sides() {
    for config in [EVICTING, COMPACTED] {
        let s3 = S3::start();
        let mut tiered = Tiered::start(&s3, 1, &[config, "remote.log.copy.disable=true"]);
        let mut producer = begin(&tiered, "one").await;
        for words in [&["before"][..], &["debit", "record 00003", "credit."], &["after."]] {
            for word in words {
                send(&mut producer, word).await;
            }
            producer.commit().await.unwrap();
            producer.begin().unwrap();
        }
        drop(producer);
        tiered.cli.ok("topic alter t --set remote.log.copy.disable=false");
        tiered.until_uploaded(8);
        let holes = restore_after(&mut tiered, &s3, 8, |tiered| drop(s3.remove(&tiered.key_with(&s3, 3))));
        assert_eq!(holes, json!([[3, 4]]));
        assert_committed(&tiered, 0, "before after.");
    }
}

/// Another producer's open transaction ends the upload after offset 1. The backup knows of the commit.
#[tokio::test(flavor = "multi_thread")]
async fn a_committed_transaction_whose_end_was_not_uploaded_stays_hidden() {
    for config in ["remote.log.copy.disable=false", COMPACTED] {
        let s3 = S3::start();
        let mut tiered = Tiered::start(&s3, 1, &[config]);
        let (mut torn, mut open) = (begin(&tiered, "torn").await, begin(&tiered, "open").await);
        send(&mut torn, "debit").await;
        send(&mut torn, "fee").await;
        send(&mut open, "open").await;
        send(&mut torn, "credit").await;
        torn.commit().await.unwrap();
        drop((torn, open));
        tiered.wipe_and_restore(2);
        tiered.cli.ok_with("topic produce t -K :", b"key:later\n");
        assert_committed(&tiered, 0, "later");
        if config != COMPACTED {
            tiered.cli.ok(&format!("topic alter t --set {EVICTING}"));
            until("the marker is evicted", || tiered.segments(0).iter().all(|(base, _)| *base > 2));
            assert_committed(&tiered, 0, "later");
        }
    }
}

/// Offset 4 is not uploaded, and the two newest objects are lost together with the broker.
#[test]
fn one_command_brings_back_a_partition_without_replicas_and_states_the_loss() {
    for config in [EVICTING, COMPACTED] {
        let s3 = S3::start();
        let mut tiered = Tiered::start_at((s3.url(), s3.variables()), 2, 1, &[config]);
        write_objects(&tiered, 0..4);
        s3.set_faults(Faults { denies_puts: true, ..Faults::default() });
        tiered.cli.ok_with("topic produce t -K :", b"4:record 00099\n");
        tiered.cluster.stop(0);
        s3.heal();
        (2..4).for_each(|offset| drop(s3.remove(&tiered.key_with(&s3, offset))));

        let unnamed = tiered.cli.run_until("partition elect --unclean --yes", |ran| ran.code != 0);
        assert!(unnamed.err.contains("`thalweg partition elect --unclean t:0 "), "{unnamed:?}");
        let asked = tiered.cli.run("partition elect --unclean t:0");
        assert!(
            asked.out.contains("acknowledged from offset 4 on is lost") && asked.err.contains("--yes"),
            "{asked:?}"
        );
        tiered.cli.ok("partition elect --unclean t:0 --yes");
        assert_eq!(readable(&tiered), [0, 1], "{config}");
        if config == COMPACTED {
            tiered.until_health_says(&["t-0", "lost offsets 2-3"]);
        }
        write_objects(&tiered, 4..5);
        assert_eq!(readable(&tiered), [0, 1, 4], "{config}");
        until("the move ends", || tiered.cli.json("topic describe t")[0]["partitions"][0]["replicas"] == json!([2]));
        if config == COMPACTED {
            // Only the old replica has the keys 2 and 3.
            tiered.cluster.restart(0);
            tiered.until_health_says(&["broker 1", "1 stray log"]);
        }
    }
}
