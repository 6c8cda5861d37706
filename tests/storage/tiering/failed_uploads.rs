//! Uploads that are refused, slow, late or without a reply.

use std::time::Duration;

use thalweg_tests::calls::Fetch;
use thalweg_tests::s3::Faults;
use thalweg_tests::{S3, until};

use super::fixture::{EVICTING, Tiered};

/// Each failed attempt stores its objects, so the bucket soon holds more than `retention.bytes`.
#[test]
fn uploads_without_a_reply_do_not_count_toward_retention_and_leave_no_objects() {
    let s3 = S3::start();
    let tiered = Tiered::start(&s3, 1, &[EVICTING, "retention.bytes=22000"]);
    tiered.write_and_evict(0..5);
    s3.set_faults(Faults { lost_replies: u64::MAX, ..Faults::default() });
    tiered.write(5..20);
    until("several attempts", || tiered.in_bucket(&s3).len() > 30);
    assert_eq!(tiered.on_disk(0), Vec::from_iter(5..20));
    tiered.assert_readable(0..20);

    s3.heal();
    tiered.until_bucket_holds(&s3, 0..20);
    tiered.until_evicted(20);
    tiered.assert_readable(0..20);
}

#[test]
fn a_trim_that_overtakes_an_upload_is_no_failure() {
    let s3 = S3::start();
    let tiered = Tiered::start(&s3, 1, &[]);
    // A check of retention may still be reading the first object.
    tiered.cli.ok("cluster config set remote.delete.delay.ms 3600000");
    tiered.write(0..1);
    tiered.until_uploaded(1);
    s3.set_faults(Faults { holds_puts: Some("topics/"), ..Faults::default() });
    tiered.write(1..4);
    s3.until(|counts| counts.held_puts > 0);
    tiered.cli.ok("topic trim t --to 3");
    s3.heal();
    tiered.until_uploaded(4);
    let log = std::fs::read_to_string(tiered.cluster.log_dir(0).parent().unwrap().with_extension("log")).unwrap();
    assert!(!log.contains("tiered storage is failing"), "{log}");
}

#[test]
fn an_outage_is_logged_once_for_all_partitions_and_so_is_its_end() {
    let s3 = S3::start();
    let tiered = Tiered::start(&s3, 1, &[EVICTING]);
    tiered.write_and_evict(0..5);
    let path = tiered.cluster.log_dir(0).parent().unwrap().with_extension("log");
    let count = |text: &str| std::fs::read_to_string(&path).unwrap().matches(text).count();
    assert_eq!(count("evicting a segment"), count(", local.retention."));
    assert_ne!(count("evicting a segment"), 0);

    tiered.cli.ok("topic add-partitions t --to 4");
    s3.set_faults(Faults { denies_puts: true, ..Faults::default() });
    (0..4).for_each(|partition| drop(tiered.cli.ok_with(&format!("topic produce t -p {partition}"), b"a\n")));
    tiered.until_health_says(&["cannot upload 4 partition(s)"]);
    until("the beginning", || count("tiered storage is failing") > 0);
    s3.heal();
    until("the end", || count("tiered storage no longer fails") > 0);
    assert_eq!(count("tiered storage is failing"), 1);
}

#[test]
fn retention_works_and_health_warns_while_puts_are_denied() {
    retention_works_during(Faults { denies_puts: true, ..Faults::default() }, "403 AccessDenied");
}

#[test]
fn retention_works_and_health_warns_while_every_request_gets_503() {
    retention_works_during(Faults { throttled_requests: u64::MAX, ..Faults::default() }, "503 SlowDown");
}

fn retention_works_during(faults: Faults, cause: &str) {
    let s3 = S3::start();
    let tiered = Tiered::start(&s3, 2, &[EVICTING]);
    tiered.write_and_evict(0..5);
    s3.set_faults(faults);
    tiered.write(5..10);
    tiered.until_health_says(&["cannot upload 1 partition(s)", cause]);
    assert_eq!((tiered.log_start(), tiered.on_disk(1)), (0, Vec::from_iter(5..10)));

    tiered.cli.ok("topic alter t --set retention.ms=1");
    until("retention", || tiered.log_start() == 10 && (0..2).all(|broker| tiered.on_disk(broker).is_empty()));
    tiered.cli.ok("topic alter t --set retention.ms=-1");
    s3.heal();
    tiered.until_bucket_holds(&s3, 0..0);
    tiered.write_and_evict(10..12);
    tiered.assert_readable(10..12);
    tiered.until_healthy();
}

#[test]
fn slow_uploads_delay_no_producer_and_leave_no_gap() {
    let s3 = S3::start();
    let tiered = Tiered::start(&s3, 2, &["segment.ms=1"]);
    tiered.write(0..5);
    tiered.until_uploaded(5);
    s3.set_faults(Faults { holds_puts: Some("topics/"), ..Faults::default() });
    tiered.write(5..20);
    s3.until(|counts| counts.held_puts > 0);
    tiered.cli.ok(&format!("topic alter t --set {EVICTING}"));
    for broker in 0..2 {
        until("the eviction", || !tiered.on_disk(broker).contains(&0));
        assert!(tiered.on_disk(broker).ends_with(&Vec::from_iter(5..20)), "{:?}", tiered.segments(broker));
    }

    s3.set_faults(Faults { put_delay: Duration::from_millis(300), ..Faults::default() });
    for end in 21..30 {
        tiered.write(end - 1..end);
        tiered.assert_readable(0..end);
    }
    until("the last eviction", || {
        tiered.assert_readable(0..29);
        tiered.on_disk(1).is_empty()
    });
}

/// The old leader's object arrives after its successor has used the same commit number for an overlapping range.
#[test]
fn the_object_of_a_leader_that_was_paused_during_its_put_is_deleted() {
    let s3 = S3::start();
    let tiered = Tiered::start(&s3, 2, &[EVICTING]);
    tiered.write_and_evict(0..5);
    let newest = tiered.keys(&s3).pop().unwrap();
    let [owner, commit, epoch, ..] = Vec::from_iter(newest.split('-'))[..] else { panic!("{newest}") };
    let next_commit = u64::from_str_radix(commit, 16).unwrap() + 1;
    let late: &str = format!("{owner}-{next_commit:016x}-{epoch}").leak();
    s3.set_faults(Faults { holds_puts: Some(late), ..Faults::default() });
    tiered.write(5..10);
    s3.until(|counts| counts.held_puts > 0);
    tiered.cluster.pause(1);
    until("the election", || tiered.cluster.leader("t") == Some(0));
    tiered.write_and_evict(10..15);

    s3.heal();
    s3.until(|counts| counts.held_puts == 0);
    tiered.cluster.resume(1);
    tiered.cluster.until_in_sync("t", 2);
    tiered.until_bucket_holds(&s3, 0..15);
    tiered.elect(1);
    tiered.write_and_evict(15..20);
    tiered.assert_readable(0..20);
    tiered.cli.ok("topic trim t --to 20");
    tiered.until_bucket_holds(&s3, 0..0);
}

#[test]
fn a_lost_newest_object_is_uploaded_again_from_the_disk() {
    let s3 = S3::start();
    let tiered = Tiered::start(&s3, 1, &[]);
    for end in [1, 2] {
        tiered.write(end - 1..end);
        tiered.until_uploaded(end);
    }
    s3.remove(&tiered.key_with(&s3, 1));
    tiered.write(2..3);
    tiered.until_uploaded(3);
    tiered.cli.ok(&format!("topic alter t --set {EVICTING}"));
    tiered.until_evicted(3);
    tiered.assert_readable(0..3);
    // A copy has the lowest key.
    until("the bucket holds each record once", || tiered.in_bucket(&s3) == [1, 0, 2]);
    tiered.until_healthy();
}

#[test]
fn a_lost_newest_object_with_evicted_records_is_named_and_can_be_put_back() {
    let s3 = S3::start();
    let tiered = Tiered::start(&s3, 1, &[EVICTING]);
    (0..2).for_each(|offset| tiered.write_and_evict(offset..offset + 1));
    let key = tiered.key_with(&s3, 1);
    let object = s3.remove(&key);
    tiered.write_and_evict(2..3);
    tiered.until_health_says(&["cannot read older records", &key]);
    s3.insert(&key, object);
    until("the object is read again", || {
        Fetch::default().one(&mut tiered.leader(), "t", 1).records.is_some_and(|records| !records.is_empty())
    });
    tiered.assert_readable(0..3);
    tiered.until_healthy();
}
