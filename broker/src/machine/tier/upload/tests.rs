use thalweg_model::LeaderEpoch;
use thalweg_model::clock::TimeBounds;
use thalweg_proto::v1::{HeadTrim, ObjectId};
use thalweg_storage::retention::SegmentAge;

use super::retention::Expiry;
use super::verification::{Conflict, LeaderLog};
use super::*;

/// Offsets `10 * number..10 * number + 10` in 1,000 bytes, from second `number`.
fn entry(number: u64) -> ObjectEntry {
    let signed = number as i64;
    ObjectEntry {
        id: Some(ObjectId { owner: 1, commit: number + 1, leader_epoch: 3, ..ObjectId::default() }),
        base_offset: 10 * signed,
        end_offset: 10 * signed + 10,
        bytes_before: 1_000 * number,
        data_bytes: 1_000,
        expiry_time_ms: 1_000 * signed,
        ..ObjectEntry::default()
    }
}

fn head(count: u64) -> BucketHead {
    let newest = entry(count - 1);
    BucketHead {
        end_offset: newest.end_offset,
        commit: count,
        newest: Some(newest),
        uploaded_bytes: 1_000 * count,
        expiry_time_ms: newest.expiry_time_ms,
        ..BucketHead::default()
    }
}

/// Like the objects, but five offsets later.
fn segments(numbers: std::ops::Range<i64>) -> Vec<SegmentAge> {
    let segment = |number: i64| SegmentAge {
        base_offset: Offset(10 * number + 5),
        next_offset: Offset(10 * number + 15),
        size_bytes: 1_000,
        newest: Some(Timestamp(1_000 * number + 500)),
    };
    numbers.map(segment).collect()
}

/// Has uploaded offsets 0 to 30, which are its whole log.
struct Leader {
    uploader: Uploader,
    head: Option<BucketHead>,
    tier: TierConfig,
    topic: TopicConfig,
    log: LocalExtent,
    may_write: bool,
    owner: u64,
    is_serving: bool,
    is_adding: bool,
}

const INTERVAL: u64 = 600;
const DELAY: u64 = 3_600;

fn second(second: u64) -> MonoTime {
    MonoTime::ZERO.plus_ms(1_000 * second)
}

impl Leader {
    fn new() -> Leader {
        let (mut tier, mut uploader) = (TierConfig::default(), Uploader::default());
        tier.is_enabled = true;
        uploader.succeeded(Step::Check, None);
        let (head, topic, log) = (Some(head(3)), TopicConfig::default(), LocalExtent::default());
        let mut leader =
            Leader { uploader, head, tier, topic, log, may_write: true, owner: 1, is_serving: true, is_adding: false };
        leader.grow(30, 0);
        leader
    }

    fn backup() -> Leader {
        let mut leader = Leader::new();
        leader.head().is_backup = true;
        leader
    }

    fn head(&mut self) -> &mut BucketHead {
        self.head.as_mut().unwrap()
    }

    fn grow(&mut self, end: i64, stable_bytes: u64) {
        (self.log.high_watermark, self.log.last_stable_offset) = (Offset(end), Offset(end));
        (self.log.stable_bytes, self.log.size_bytes) = (stable_bytes, 3_000 + stable_bytes);
    }

    fn at<T>(&mut self, now: u64, ask: impl FnOnce(&mut Uploader, &Situation) -> T) -> T {
        let at = Situation {
            now: second(now),
            wall: Timestamp(1_000 * now as i64),
            head: self.head.as_ref(),
            may_write: self.may_write,
            owner: self.owner,
            is_serving: self.is_serving,
            is_adding: self.is_adding,
            tier: &self.tier,
            topic: &self.topic,
            log: self.log,
            object_bytes: 1_000,
            delete_delay: Duration::from_secs(DELAY),
        };
        self.uploader.observe(&at);
        ask(&mut self.uploader, &at)
    }

    fn next(&mut self, now: u64) -> Option<Step> {
        self.at(now, Uploader::next)
    }

    fn sweep(&mut self, now: u64) -> Option<u64> {
        self.at(now, Uploader::next_sweep).map(|entry| entry.unwrap().id.unwrap().commit)
    }

    fn swept(&mut self, now: u64, footer: (u64, i64), standing: Standing) {
        let swept = Swept { footer: Some((footer.0, Offset(footer.1))), standing, commit: self.head().commit };
        self.uploader.swept(swept, second(now), Duration::from_secs(DELAY));
    }

    fn commit(&mut self, step: Step) {
        let next = BucketHead { log_start_offset: self.head().log_start_offset, ..head(self.head().commit + 1) };
        self.uploader.succeeded(step, Some(&next));
        (self.head, self.log.stable_bytes) = (Some(next), 0);
    }
}

const APPEND: Option<Step> = Some(Step::Append(Offset(40)));

#[test]
fn wanted_space_starts_one_upload_unless_uploads_are_paused() {
    let mut leader = Leader::new();
    leader.grow(38, 800);
    leader.uploader.space_wanted(Offset(30));
    assert_eq!(leader.next(0), None);
    leader.uploader.space_wanted(Offset(35));
    assert_eq!(leader.next(0), Some(Step::Append(Offset(38))));
    leader.tier.copy_lag_ms = 1_000_000;
    assert_eq!(leader.next(0), Some(Step::Append(Offset(35))));
    leader.tier.is_copy_disabled = true;
    assert_eq!(leader.next(0), None);
}

#[test]
fn a_new_owner_outranks_the_adopted_objects_at_once_and_deletes_nothing_before() {
    for log_start_offset in [0, 30] {
        let mut leader = Leader::new();
        leader.head().log_start_offset = log_start_offset;
        assert_eq!(leader.next(0), None);
        leader.owner = 2;
        assert_eq!((leader.next(0), leader.sweep(0), leader.sweep(DELAY)), (Some(Step::Footer), None, None));
        leader.commit(Step::Footer);
        leader.head().newest.as_mut().unwrap().id.as_mut().unwrap().owner = 2;
        assert_eq!((leader.next(DELAY), leader.sweep(DELAY), leader.sweep(2 * DELAY)), (None, None, Some(4)));
    }
}

#[test]
fn an_idle_partition_replaces_a_newest_footer_that_a_sweep_finds_lost() {
    for (error, step) in [(StepError::Other, None), (StepError::FooterLost, Some(Step::Footer))] {
        let mut leader = Leader::new();
        assert_eq!((leader.sweep(0), leader.sweep(DELAY)), (None, Some(3)));
        leader.uploader.sweep_failed(error, second(DELAY));
        assert_eq!([DELAY, DELAY + INTERVAL].map(|now| leader.next(now)), [None, step]);
    }
}

#[test]
fn a_purge_needs_a_replacement_that_began_after_it_and_then_a_sweep_without_delay() {
    let mut leader = Leader::backup();
    assert_eq!((leader.next(0), leader.sweep(0)), (None, None));
    leader.uploader.purge_wanted(1);
    assert_eq!(leader.next(1), Some(Step::Replace));
    leader.uploader.purge_wanted(2);
    leader.commit(Step::Replace);
    leader.head().is_backup = true;
    leader.grow(40, 0);
    leader.swept(1, (3, 0), Standing::Level);
    assert_eq!(leader.uploader.purged(), 0, "that sweep went by an older footer");
    assert_eq!(leader.sweep(1), Some(4));
    leader.swept(1, (4, 0), Standing::Level);
    assert_eq!((leader.uploader.purged(), leader.sweep(1), leader.next(1)), (1, None, Some(Step::Replace)));
}

#[test]
fn a_suspicion_leads_to_a_repair_and_one_new_manifest() {
    for (mut leader, step) in [(Leader::new(), Step::Mend), (Leader::backup(), Step::Replace)] {
        let found = Repaired { commit: 3, needs_mending: true, has_losses: false, object_count: 3 };
        assert!(!leader.at(0, Uploader::next_repair));
        leader.uploader.suspect();
        assert_eq!([0, 0].map(|now| leader.at(now, Uploader::next_repair)), [true, false]);
        leader.uploader.repaired(found, second(0));
        assert_eq!(leader.next(0), Some(step));
        leader.commit(step);
        assert!(leader.at(0, Uploader::next_repair), "the new manifest is checked");
        leader.uploader.repaired(found, second(0));
        assert_eq!(leader.next(1), None, "a finding about the old manifest changes nothing");
    }
}

#[test]
fn lost_offsets_are_looked_for_at_one_page_in_five_minutes() {
    for (object_count, expected) in [(1, 24), (1_000, 6)] {
        let (mut leader, mut count) = (Leader::new(), 0);
        leader.uploader.suspect();
        for now in 0..4 * 3_600 {
            if leader.at(now, Uploader::next_repair) {
                let found = Repaired { commit: 3, needs_mending: false, has_losses: true, object_count };
                leader.uploader.repaired(found, second(now));
                count += u32::from(now >= 2 * 3_600);
            }
        }
        assert_eq!(count, expected);
    }
}

#[test]
fn an_upload_starts_by_size_by_age_or_for_a_move_and_an_idle_log_has_none() {
    let mut leader = Leader::new();
    assert_eq!([0, 9_000].map(|now| leader.next(now)), [None, None]);
    leader.grow(40, 999);
    assert_eq!([0, INTERVAL - 1, INTERVAL].map(|now| leader.next(9_000 + now)), [None, None, APPEND]);

    let mut leader = Leader::new();
    leader.grow(40, 1_000);
    assert_eq!(leader.next(0), APPEND);

    let mut leader = Leader::new();
    leader.grow(40, 1);
    leader.is_adding = true;
    assert_eq!(leader.next(0), APPEND);
    leader.commit(APPEND.unwrap());
    leader.grow(41, 1);
    assert_eq!(leader.next(1), None, "one upload serves a move");
}

#[test]
fn an_election_does_not_postpone_an_upload() {
    let mut leader = Leader::new();
    leader.grow(40, 1);
    leader.log.is_inherited = true;
    assert_eq!([500, INTERVAL - 1, INTERVAL].map(|now| leader.next(now)), [None, None, APPEND]);
}

#[test]
fn an_upload_stays_below_an_open_transaction() {
    let mut leader = Leader::new();
    leader.log.high_watermark = Offset(90);
    assert_eq!([0, INTERVAL].map(|now| leader.next(now)), [None, None]);
    assert_eq!(leader.at(INTERVAL, |uploader, at| uploader.waited(at)), Some(Duration::from_secs(INTERVAL)));
    leader.log.last_stable_offset = Offset(40);
    assert_eq!(leader.next(INTERVAL), APPEND);
}

#[test]
fn a_head_is_verified_and_checked_before_the_first_object() {
    let mut leader = Leader { uploader: Uploader::default(), head: None, ..Leader::new() };
    leader.grow(40, 1_000);
    assert_eq!(leader.next(0), Some(Step::Verify));
    (leader.head, leader.is_serving) = (Some(BucketHead { is_unverified: true, ..head(3) }), false);
    assert_eq!((leader.next(0), leader.sweep(0), leader.sweep(DELAY)), (Some(Step::Verify), None, None));
    leader.head().is_unverified = false;
    assert_eq!(leader.next(0), None, "the leader is held");
    (leader.is_serving, leader.may_write) = (true, false);
    assert_eq!((leader.next(0), leader.sweep(0), leader.sweep(DELAY)), (None, None, None));
    leader.may_write = true;
    assert_eq!(leader.next(0), Some(Step::Check));
    leader.uploader.failed(Step::Check, StepError::Ahead, 3, second(0));
    assert_eq!([0, 1].map(|now| leader.next(now)), [None, Some(Step::Check)]);
    assert!(!leader.at(1, |uploader, at| uploader.may_expire(at)));
    leader.uploader.succeeded(Step::Check, None);
    assert_eq!(leader.next(1), APPEND);
    assert!(leader.at(1, |uploader, at| uploader.may_expire(at)));
}

#[test]
fn a_paused_partition_keeps_its_objects_unless_the_topic_deletes_them() {
    for (is_enabled, deletes, step) in [(true, true, None), (false, false, None), (false, true, Some(Step::Erase))] {
        let mut leader = Leader::new();
        leader.grow(40, 1_000);
        let tier = &mut leader.tier;
        (tier.is_enabled, tier.is_copy_disabled, tier.deletes_on_disable) = (is_enabled, is_enabled, deletes);
        assert_eq!(leader.next(0), step);
        assert_eq!(Step::Erase.is_allowed(&leader.tier), step.is_some());
        assert!(leader.at(0, |uploader, at| uploader.may_expire(at)));
    }
}

#[test]
fn a_trim_reaches_the_bucket_with_a_footer_and_is_swept_after_the_delay() {
    let mut leader = Leader::new();
    assert_eq!((leader.sweep(0), leader.sweep(DELAY)), (None, Some(3)));
    leader.swept(DELAY, (3, 0), Standing::Level);
    leader.head().log_start_offset = 10;
    let now = DELAY + INTERVAL;
    assert_eq!([DELAY, now - 1, now].map(|now| leader.next(now)), [None, None, Some(Step::Footer)]);
    leader.commit(Step::Footer);
    assert_eq!((leader.next(now), leader.sweep(now)), (None, None));
    leader.commit(Step::Footer);
    assert_eq!([now + DELAY - 1, now + DELAY].map(|now| leader.sweep(now)), [None, Some(4)]);
}

#[test]
fn a_trim_between_the_decision_and_the_upload_is_swept_after_the_delay() {
    let mut leader = Leader::new();
    assert_eq!((leader.sweep(0), leader.sweep(DELAY)), (None, Some(3)));
    leader.swept(DELAY, (3, 0), Standing::Level);
    leader.grow(40, 1_000);
    assert_eq!(leader.next(DELAY), APPEND);
    leader.head().log_start_offset = 10;
    leader.commit(APPEND.unwrap());
    assert_eq!([DELAY, 2 * DELAY].map(|now| leader.sweep(now)), [None, Some(4)]);
}

#[test]
fn a_sweep_finds_the_trims_and_uncommitted_objects_of_earlier_leaders() {
    for (footer_start, standing, step) in [
        (10, Standing::Level, None),
        (0, Standing::Level, Some(Step::Footer)),
        (10, Standing::Uncommitted, Some(Step::Footer)),
        (0, Standing::Ahead, Some(Step::Check)),
    ] {
        let mut leader = Leader::new();
        leader.head().log_start_offset = 10;
        assert_eq!(leader.next(0), None);
        leader.swept(0, (3, footer_start), standing);
        assert_eq!([1, 1 + INTERVAL].map(|now| leader.next(now)), [None, step]);
    }
}

#[test]
fn an_idle_partition_is_swept_about_once_a_day() {
    let (mut leader, mut hours) = (Leader::new(), Vec::new());
    for hour in 0..100 {
        if leader.sweep(hour * 3_600).is_some() {
            leader.swept(hour * 3_600, (3, 0), Standing::Level);
            hours.push(hour);
        }
    }
    assert_eq!(hours, [1, 3, 6, 11, 20, 37, 62, 87]);
}

#[test]
fn a_head_below_the_local_start_takes_over_an_attempt_that_agrees_with_the_log() {
    let mut leader = Leader::new();
    leader.log.start = Offset(30);
    assert_eq!(leader.next(0), None);
    leader.log.start = Offset(31);
    assert_eq!(leader.next(0), Some(Step::Skip(Offset(31))));
    let found = |count, last_epoch| BucketHead { last_epoch, ..head(count) };
    let takes = |start, end, found| log(start, end, 3).may_take_over(&head(3), &found, 1);
    assert!(takes(31, 40, found(4, 3)) && takes(50, 60, found(4, 2)));
    assert!(!takes(31, 39, found(4, 3)) && !takes(31, 40, found(4, 2)), "the log is shorter, or has other records");
    assert!(!takes(50, 60, found(4, -1)) && !takes(50, 60, found(3, 3)) && !takes(50, 60, found(5, 3)));
    assert!(!log(31, 40, 3).may_take_over(&head(3), &found(4, 3), 2));
}

#[test]
fn a_backup_is_replaced_when_it_is_outgrown_overdue_lost_or_would_miss_a_tombstone() {
    let replace = Some(Step::Replace);
    let mut leader = Leader::backup();
    leader.log.size_bytes = 1_500;
    assert_eq!(leader.next(0), None);
    leader.topic.max_compaction_lag_ms = 5_000;
    assert_eq!([4, 5].map(|now| leader.next(now)), [None, replace]);
    leader.topic.max_compaction_lag_ms = i64::MAX;
    leader.log.size_bytes = 1_400;
    assert_eq!(leader.next(5), replace);

    let mut leader = Leader::backup();
    leader.grow(40, 1_000);
    let with_removed = |removed| {
        leader.log.removed_offset = Offset(removed);
        leader.next(0)
    };
    assert_eq!([30, 31, 41].map(with_removed), [APPEND, replace, None]);
    (leader.log.removed_offset, leader.log.cleaned_offset) = (Offset(0), Offset(41));
    assert_eq!(leader.next(0), None);
    leader.log.cleaned_offset = Offset(40);
    leader.uploader.failed(APPEND.unwrap(), StepError::FooterLost, 3, second(0));
    assert_eq!(leader.next(1), replace);
    leader.log.start = Offset(5);
    assert_eq!(leader.next(1), Some(Step::Trim(Offset(5))));
    assert!(!leader.at(1, |uploader, at| uploader.may_expire(at)));
}

#[test]
fn a_copy_stops_when_a_removal_passes_it() {
    let mark = |version| RemovalMark { removed_offset: Offset(20), version };
    assert!(may_continue(Offset(20), mark(2), None) && may_continue(Offset(5), mark(1), Some(mark(1))));
    assert!(!may_continue(Offset(19), mark(1), None) && !may_continue(Offset(5), mark(2), Some(mark(1))));
}

#[test]
fn a_copy_lag_holds_segments_back_until_they_pass_either_limit() {
    let end = |lag_ms, lag_bytes, local_ms| {
        let mut tier = TierConfig::default();
        (tier.copy_lag_ms, tier.copy_lag_bytes, tier.local_retention_ms) = (lag_ms, lag_bytes, local_ms);
        let lag = CopyLag::of(&tier, &TopicConfig::default())?;
        Some(lag.end(&segments(0..5), Offset(5), Offset(55), TimeBounds::exact(Timestamp(5_000))).0)
    };
    assert_eq!([end(0, -1, -2), end(9, 0, -2)], [None, None]);
    let ends = [end(3_500, -1, -2), end(3_500, 2_000, -2), end(-1, -1, 2_000), end(-1, -1, -1)];
    assert_eq!(ends, [25, 35, 35, 5].map(Some));

    let mut leader = Leader::new();
    leader.tier.copy_lag_ms = 1;
    leader.grow(90, 5_000);
    assert_eq!((leader.next(0), leader.next(DELAY), leader.at(DELAY, |one, at| one.waited(at))), (None, None, None));
    leader.uploader.lag_passed(Offset(40));
    assert_eq!(leader.next(DELAY), APPEND);
}

#[test]
fn the_wait_under_a_copy_lag_begins_when_records_pass_the_lag() {
    let mut leader = Leader::new();
    leader.tier.copy_lag_ms = 1;
    leader.grow(900, 5_000);
    for (now, end) in [(DELAY, 40), (2 * DELAY, 50)] {
        assert_eq!(leader.at(now - DELAY / 2, |one, at| one.waited(at)), None);
        leader.uploader.lag_passed(Offset(end));
        let step = leader.next(now).unwrap();
        assert_eq!(leader.at(now + 3, |one, at| one.waited(at)), Some(Duration::from_secs(3)));
        leader.commit(step);
    }
}

/// Three objects, and local segments from 25 to 55, of which 2,500 bytes lie above the uploaded end.
fn trim(head: &BucketHead, limits: (i64, i64), now: i64, has_manifest: bool) -> Option<(i64, u64)> {
    let topic = TopicConfig { retention_ms: limits.0, retention_bytes: limits.1, ..TopicConfig::default() };
    let mut bounds = TimeBounds::exact(Timestamp(now));
    bounds.latest = Timestamp(1 << 40);
    let mut expiry = Expiry::new(head, 2_500, &topic, bounds, Offset::MAX);
    if has_manifest {
        let _ = (0..3).all(|number| expiry.object(&entry(number)));
    }
    expiry.segments(&segments(2..5), Offset(50));
    expiry.trim().map(|HeadTrim { log_start_offset, trimmed_bytes }| (log_start_offset, trimmed_bytes))
}

#[test]
fn retention_counts_each_byte_once_and_leaves_at_least_the_limit() {
    let by_size = |limit| trim(&head(3), (-1, limit), 0, true);
    let expected = [None, Some((10, 1_000)), Some((30, 3_000)), Some((35, 3_000)), Some((45, 3_000))];
    assert_eq!([4_501, 4_500, 2_500, 2_000, 0].map(by_size), expected);
    let cut = BucketHead { log_start_offset: 15, ..head(3) };
    assert_eq!(trim(&cut, (-1, 3_501), 0, true), Some((15, 1_000)), "after DeleteRecords, only the bytes change");
}

#[test]
fn a_million_objects_expire_with_one_trim() {
    let topic = TopicConfig { retention_ms: -1, retention_bytes: 1_000, ..TopicConfig::default() };
    let mut expiry = Expiry::new(&head(1_000_001), 0, &topic, TimeBounds::exact(Timestamp(0)), Offset::MAX);
    assert_eq!((0..).take_while(|number| expiry.object(&entry(*number))).count(), 1_000_000);
    assert_eq!(expiry.trim(), Some(HeadTrim { log_start_offset: 10_000_000, trimmed_bytes: 1_000_000_000 }));
}

#[test]
fn retention_expires_by_the_earliest_time_and_only_from_the_front() {
    let by_age = |now| trim(&head(3), (100, -1), now, true);
    assert_eq!([100, 101, 2_101, 9_000].map(by_age), [None, Some((10, 1_000)), Some((30, 3_000)), Some((45, 3_000))]);
    let young = BucketHead { expiry_time_ms: 9_000, ..head(3) };
    assert_eq!(trim(&young, (100, -1), 9_000, false), None);
}

#[test]
fn without_the_manifest_retention_expires_the_objects_as_a_whole() {
    let blind = |limits, now| trim(&head(3), limits, now, false);
    assert_eq!([blind((100, -1), 2_100), blind((-1, 2_501), 0)], [None, None]);
    assert_eq!([blind((100, -1), 2_601), blind((-1, 2_000), 0)], [Some((35, 3_000)); 2]);
}

/// Epoch 3, which uploaded, is followed by `epoch` from offset 25 on.
fn log(start: i64, end: i64, epoch: i32) -> LeaderLog<impl Fn(Offset) -> Option<LeaderEpoch>> {
    let epoch_for = move |offset: Offset| Some(LeaderEpoch(if offset.0 < 25 { 3 } else { epoch }));
    LeaderLog { start: Offset(start), end: Offset(end), epoch_for, is_compacted: false }
}

#[test]
fn only_records_of_a_later_leader_than_the_uploader_supersede_a_footer() {
    let head = |count| BucketHead { last_epoch: 3, ..head(count) };
    assert!(log(0, 26, 4).supersedes(&head(3)) && log(0, 90, 4).supersedes(&head(3)));
    assert!(!log(0, 25, 4).supersedes(&head(3)), "the later epoch has no records");
    assert!(!log(0, 90, 3).supersedes(&head(3)) && !log(0, 90, 4).supersedes(&head(2)));
    assert!(!log(30, 90, 4).supersedes(&head(3)), "the log has no record there");
    let other = BucketHead { last_epoch: 2, ..head(2) };
    assert!(log(0, 90, 4).supersedes(&other), "a later leader has written after other records");
    assert!(!log(0, 90, 3).supersedes(&other), "no later leader has written");
}

#[test]
fn verification_deletes_no_records() {
    let mut tier = Leader::new().tier;
    let stale = BucketHead { is_unverified: true, ..head(1) };
    assert_eq!(log(0, 0, 3).verified(Some(&stale), Some(&head(3)), &tier), Ok(head(3)));
    assert_eq!(log(20, 30, 3).verified(None, Some(&head(3)), &tier), Ok(head(3)));
    assert_eq!(log(0, 29, 3).verified(None, Some(&head(3)), &tier), Err(Conflict::OtherRecords));
    let first = log(7, 9, 3).verified(None, Some(&head(1)), &tier).unwrap();
    assert_eq!((first.commit, first.log_start_offset, first.end_offset), (0, 7, 7));
    (tier.is_enabled, tier.deletes_on_disable) = (false, true);
    assert_eq!(log(0, 30, 3).verified(Some(&stale), Some(&head(2)), &tier), Ok(head(2)));
    assert_eq!(log(0, 30, 3).verified(Some(&stale), Some(&head(3)), &tier), Err(Conflict::WouldErase));
}
