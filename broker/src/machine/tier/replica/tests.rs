//! The head holds the offsets 10 to 99, and its last record is of epoch 5.

use thalweg_proto::v1::ObjectEntry;

use super::*;

fn head() -> BucketHead {
    let newest = Some(ObjectEntry { end_offset: 100, ..ObjectEntry::default() });
    BucketHead { log_start_offset: 10, end_offset: 100, last_epoch: 5, newest, ..BucketHead::default() }
}

fn view(head: &BucketHead) -> TierView<'_> {
    let config = TierConfig { is_enabled: true, ..TierConfig::default() };
    TierView { config, head: Some(head), is_read_only: false }
}

fn disabled(head: &BucketHead, deletes_on_disable: bool) -> TierView<'_> {
    let mut view = view(head);
    (view.config.is_enabled, view.config.deletes_on_disable) = (false, deletes_on_disable);
    view
}

/// All its records are committed and of one epoch.
fn log(start: i64, end: i64, epoch: i32) -> LogFacts {
    LogFacts {
        log_start_offset: Offset(start),
        log_end_offset: Offset(end),
        high_watermark: Offset(end),
        epoch_at_head: (start..end).contains(&99).then_some(LeaderEpoch(epoch)),
        has_producer_state: true,
    }
}

const ELECTED: Leading = Leading { has_served: false, is_recovering: false, is_salvaged: false };

#[test]
fn only_committed_records_that_stay_in_the_bucket_are_evicted() {
    let (head, whole) = (head(), log(0, 150, 5));
    assert_eq!(view(&head).evictable_end(whole), Some(Offset(100)));
    assert_eq!(disabled(&head, false).evictable_end(whole), Some(Offset(100)));
    assert_eq!(view(&head).evictable_end(LogFacts { high_watermark: Offset(70), ..whole }), Some(Offset(70)));
    assert_eq!(view(&head).evictable_end(log(0, 150, 4)), None);
    let (unverified, backup) =
        (BucketHead { is_unverified: true, ..head.clone() }, BucketHead { is_backup: true, ..head.clone() });
    let (read_only, headless) =
        (TierView { is_read_only: true, ..view(&head) }, TierView { head: None, ..view(&head) });
    for view in [view(&unverified), view(&backup), disabled(&head, true), read_only, headless] {
        assert_eq!(view.evictable_end(whole), None, "{view:?}");
    }
}

#[test]
fn plain_retention_and_the_cleaner_leave_a_tiered_log_alone() {
    let (head, empty, backup) = (head(), BucketHead::default(), BucketHead { is_backup: true, ..head() });
    let headless = TierView { head: None, ..view(&head) };
    let views = [view(&head), disabled(&head, true), view(&empty), headless, view(&backup), disabled(&empty, true)];
    assert_eq!(views.map(|view| view.has_plain_retention(false)), [false, false, false, false, true, true]);
    assert_eq!(views.map(|view| view.has_plain_retention(true)), [false, false, false, true, true, true]);
    assert_eq!(views.map(|view| view.allows_cleaning()), [false, false, true, true, true, true]);
}

#[test]
fn local_limits_default_to_the_total_ones_and_yield_to_a_full_disk() {
    let (head, mut topic) = (head(), TopicConfig { retention_ms: 7, retention_bytes: 9, ..TopicConfig::default() });
    let mut view = view(&head);
    let limits = |retention_ms, retention_bytes| LocalRetention { retention_ms, retention_bytes };
    assert_eq!(view.local_retention(&topic, false), limits(7, 9));
    (view.config.local_retention_ms, topic.cleanup_policy.delete) = (3, false);
    assert_eq!(view.local_retention(&topic, false), limits(3, -1));
    assert_eq!(view.local_retention(&topic, true), limits(3, 0));
}

#[test]
fn a_trim_passes_the_high_watermark_only_on_a_leader_that_agrees() {
    let head = head();
    let trim = |log, is_leader| view(&head).trim_offset(LogFacts { high_watermark: Offset(4), ..log }, is_leader);
    assert_eq!(trim(log(0, 150, 5), true), Some(Offset(10)));
    assert_eq!(trim(log(0, 150, 5), false), Some(Offset(4)));
    assert_eq!(trim(log(0, 8, 5), true), Some(Offset(4)));
    assert_eq!(view(&head).trim_offset(log(10, 150, 5), true), None);
}

#[test]
fn a_follower_keeps_older_records_only_if_the_head_proves_them() {
    let head = head();
    let keeps = |log, leader_start| view(&head).keeps_below(log, Offset(leader_start));
    assert!(keeps(log(0, 100, 5), 100));
    assert!(!keeps(log(0, 150, 5), 101), "the head is late, or the leader has deleted records for another reason");
    assert!(!keeps(log(0, 100, 4), 100));
    assert!(!keeps(log(0, 99, 5), 50));
}

#[test]
fn a_follower_restarts_only_if_it_loses_nothing_above_the_head() {
    use FollowerRestart::{BeforeFetching, No, WhileFetching};
    let head = BucketHead { uploaded_bytes: 9 << 30, ..head() };
    let bare = |log| LogFacts { has_producer_state: false, ..log };
    for (log, expected) in [
        (log(0, 0, 5), BeforeFetching),
        (bare(log(100, 100, 5)), BeforeFetching),
        (log(0, 100, 4), BeforeFetching),
        (log(0, 89, 5), WhileFetching),
        (log(0, 90, 5), No),
        (log(100, 100, 5), No),
        (bare(log(101, 101, 5)), No),
        (log(0, 101, 4), No),
    ] {
        assert_eq!(view(&head).follower_restart(log), expected, "{log:?}");
    }
    let carried = BucketHead { log_start_offset: 120, end_offset: 120, ..head.clone() };
    assert_eq!(view(&carried).follower_restart(log(0, 0, 5)), No);
    assert_eq!(disabled(&head, true).follower_restart(log(0, 0, 5)), No);
}

#[test]
fn an_empty_follower_keeps_only_an_uploaded_place() {
    let head = head();
    let keeps = |log, offset| view(&head).keeps_place(log, Offset(offset));
    assert!(keeps(log(100, 100, 5), 0));
    assert!(!keeps(log(101, 101, 5), 0) && !keeps(log(50, 100, 5), 0) && !keeps(log(50, 50, 5), 60));
}

#[test]
fn a_leader_serves_only_a_log_that_agrees_with_the_head() {
    use Opening::{Download, DropUploaded, PreferBucket, Restart, Serve};
    let (head, backup) = (head(), BucketHead { is_backup: true, ..head() });
    let (served, unclean) = (Leading { has_served: true, ..ELECTED }, Leading { is_recovering: true, ..ELECTED });
    for (log, leading, expected) in [
        (log(0, 100, 5), ELECTED, [Serve, Serve]),
        (log(100, 100, 4), ELECTED, [Serve, Serve]),
        (log(0, 99, 5), ELECTED, [Restart, Download]),
        (log(0, 150, 4), ELECTED, [Restart, Download]),
        (log(0, 150, 6), served, [DropUploaded, Serve]),
        (log(0, 100, 6), served, [Restart, Serve]),
        (log(0, 150, 5), unclean, [PreferBucket, Serve]),
        (log(150, 150, 5), unclean, [Serve, Download]),
        (log(0, 150, 5), Leading { is_salvaged: true, ..unclean }, [PreferBucket, Download]),
    ] {
        assert_eq!([&head, &backup].map(|head| view(head).opening(log, leading)), expected, "{log:?} {leading:?}");
    }
}

#[test]
fn an_unverified_head_holds_a_leader_unless_the_cluster_is_read_only() {
    let head = BucketHead { is_unverified: true, ..head() };
    assert_eq!(view(&head).opening(log(0, 100, 5), ELECTED), Opening::AwaitHead);
    assert_eq!(TierView { is_read_only: true, ..view(&head) }.opening(log(0, 100, 5), ELECTED), Opening::Serve);
}
