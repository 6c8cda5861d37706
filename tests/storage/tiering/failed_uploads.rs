//! Uploads that are refused, slow, late or without a reply.

use std::time::Duration;

use thalweg_tests::S3;
use thalweg_tests::s3::Faults;

use super::fixture::{EVICTING, Tiered, until};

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
    tiered.write(0..1);
    tiered.until_uploaded(1);
    s3.set_faults(Faults { holds_puts: Some("topics/"), ..Faults::default() });
    tiered.write(1..4);
    s3.until(|counts| counts.held_puts > 0);
    tiered.cli.ok("topic trim t --to 3 --yes");
    s3.heal();
    tiered.until_uploaded(4);
    let log = std::fs::read_to_string(tiered.cluster.log_dir(0).parent().unwrap().with_extension("log")).unwrap();
    assert!(!log.contains("tiered storage is failing"), "{log}");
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
fn a_missing_newest_object_stops_uploads_and_evictions_until_it_is_back_or_trimmed() {
    let s3 = S3::start();
    let tiered = Tiered::start(&s3, 1, &[EVICTING]);
    tiered.write_and_evict(0..3);
    for (end, is_put_back) in [(3, true), (6, false)] {
        let key = tiered.keys(&s3).pop().unwrap();
        let object = s3.remove(&key);
        tiered.write(end..end + 3);
        tiered.until_health_says(&["cannot upload", &key, &format!("below offset {end}")]);
        assert_eq!(tiered.on_disk(0), Vec::from_iter(end..end + 3));
        if is_put_back {
            s3.insert(&key, object);
        } else {
            tiered.cli.ok(&format!("topic trim t --to {end}"));
        }
        tiered.until_evicted(end + 3);
        tiered.assert_readable(if is_put_back { 0 } else { end }..end + 3);
    }
    tiered.until_bucket_holds(&s3, 6..9);
    tiered.until_healthy();
}
