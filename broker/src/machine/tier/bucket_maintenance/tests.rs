use thalweg_proto::v1;
use thalweg_proto::v1::record::Kind;

use super::*;
use crate::machine::image::ImageBuilder;

const INTERVAL: Duration = Duration::from_secs(300);
const DELAY: Duration = Duration::from_secs(100);
const TOPIC: TopicId = TopicId([1; 16]);

fn at(seconds: u64) -> MonoTime {
    MonoTime::ZERO.plus_ms(seconds * 1000)
}

fn apply(builder: &mut ImageBuilder, kind: Kind) -> Image {
    builder.apply(v1::FeedItem { records: vec![v1::Record { kind: Some(kind) }], ..Default::default() });
    builder.image()
}

fn topic() -> Kind {
    Kind::Topic(v1::TopicRecord { name: "t".into(), topic_id: TOPIC.0.to_vec().into(), ..Default::default() })
}

fn deletion(index: u64) -> Kind {
    let record = v1::BucketTopicRecord { topic_id: TOPIC.0.to_vec().into(), index, ..Default::default() };
    Kind::BucketTopic(record)
}

/// Runs three brokers for an hour, in which the Raft index is the second. Returns the second and the rank of each backup.
fn backups(can_reach: impl Fn(u32, u64) -> bool, changes_at: impl Fn(u64) -> bool) -> Vec<(u64, u32)> {
    let mut schedules = [(); 3].map(|()| BackupSchedule::new(1, at(1), 0.0));
    let (mut bucket, mut stored) = (Vec::new(), Vec::new());
    for second in 1..=3600 {
        for (schedule, rank) in schedules.iter_mut().zip(0..) {
            if changes_at(second) {
                schedule.changed(second);
            }
            if !schedule.is_check_due(at(second), rank, INTERVAL) {
                continue;
            }
            if can_reach(rank, second) && schedule.listed(&bucket, at(second), rank, INTERVAL) {
                let is_new = second > schedule.newest();
                bucket.extend(is_new.then_some(BackupId { owner: 1, index: second }));
                stored.extend(is_new.then_some((second, rank)));
                schedule.tried(is_new.then_some(second), at(second));
            }
            schedule.checked(at(second), at(second), !can_reach(rank, second));
        }
    }
    stored
}

#[test]
fn the_first_broker_backs_up_at_the_interval_and_soon_after_a_change() {
    assert_eq!(backups(|_, _| true, |_| false), Vec::from_iter((0..12).map(|n| (1 + 300 * n, 0))));
    let stored = backups(|_, _| true, |second| [100, 101, 102].contains(&second));
    assert_eq!(stored[..4], [(1, 0), (100, 0), (110, 0), (410, 0)]);
    assert_eq!(backups(|_, _| true, |_| true).len(), 360);
}

#[test]
fn the_next_broker_takes_over_while_the_first_cannot_reach_the_bucket() {
    let stored = backups(|rank, second| rank > 0 || second > 1900, |second| second == 700);
    assert_eq!(stored[..3], [(601, 1), (700, 1), (1000, 1)]);
    assert!(stored.iter().all(|(second, rank)| *rank == u32::from(*second <= 1900)), "{stored:?}");
    assert!(stored.iter().any(|(second, _)| (1901..=1930).contains(second)), "{stored:?}");
}

#[test]
fn a_slow_backup_is_followed_by_a_longer_rest() {
    let mut schedule = BackupSchedule::new(1, at(0), 0.0);
    schedule.checked(at(0), at(5), false);
    schedule.changed(9);
    assert_eq!([104, 105].map(|second| schedule.is_check_due(at(second), 0, INTERVAL)), [false, true]);
}

#[test]
fn a_backup_of_another_owner_proves_nothing() {
    let mut schedule = BackupSchedule::new(2, at(0), 0.0);
    schedule.listed(&[BackupId { owner: 1, index: 50 }, BackupId { owner: 3, index: 60 }], at(0), 0, INTERVAL);
    assert_eq!(schedule.newest(), 0);
}

#[test]
fn five_backups_stay_with_the_last_of_the_previous_owner() {
    let ids = |pairs: &[(u64, u64)]| Vec::from_iter(pairs.iter().map(|&(owner, index)| BackupId { owner, index }));
    let all = ids(&[(1, 9), (2, 8), (2, 9), (3, 1), (3, 2), (3, 3), (3, 4), (3, 5), (3, 6), (4, 1)]);
    assert_eq!(expired_backups(&all, 3), ids(&[(3, 1), (2, 8), (1, 9)]));
    assert_eq!(expired_backups(&all[..5], 3), []);
}

#[test]
fn a_deleted_topic_waits_for_a_backup_and_the_delay_and_must_then_stay_empty() {
    let image = apply(&mut ImageBuilder::default(), deletion(7));
    let mut topics = DeletedTopics::default();
    for (backed_up, second, is_due) in [(6, 0, false), (6, 900, false), (7, 1000, false), (7, 1099, false)] {
        assert_eq!(!topics.due(&image, backed_up, at(second), 0, DELAY).is_empty(), is_due, "{second}");
    }
    for (second, had_objects, is_finished) in [(1100, false, false), (1200, true, false), (1300, false, true)] {
        assert_eq!(topics.due(&image, 7, at(second - 1), 0, DELAY), []);
        assert_eq!(topics.due(&image, 7, at(second), 0, DELAY), [TOPIC]);
        assert_eq!(topics.emptied(TOPIC, had_objects, at(second)), is_finished, "{second}");
    }
}

#[test]
fn the_second_broker_empties_a_topic_only_after_the_first_should_have_finished() {
    let image = apply(&mut ImageBuilder::default(), deletion(7));
    let mut topics = DeletedTopics::default();
    assert_eq!([0, 304, 305].map(|second| topics.due(&image, 7, at(second), 1, DELAY).len()), [0, 0, 1]);
}

#[test]
fn a_topic_that_exists_again_is_not_emptied_and_its_next_deletion_starts_over() {
    let (mut builder, mut topics) = (ImageBuilder::default(), DeletedTopics::default());
    let deleted = apply(&mut builder, deletion(7));
    topics.due(&deleted, 9, at(0), 0, DELAY);
    assert_eq!(topics.due(&apply(&mut builder, topic()), 9, at(500), 0, DELAY), []);
    topics.due(&deleted, 9, at(500), 0, DELAY);
    let again = apply(&mut ImageBuilder::default(), deletion(8));
    assert_eq!([600, 700].map(|second| topics.due(&again, 9, at(second), 0, DELAY).len()), [0, 1]);
}

#[test]
fn topics_and_users_need_a_backup_and_heads_do_not() {
    let mut builder = ImageBuilder::default();
    let head = v1::BucketHead { topic_id: TOPIC.0.to_vec().into(), ..Default::default() };
    let user = v1::ScramCredentialRecord { user: "u".into(), ..Default::default() };
    for (kind, is_needed) in [(topic(), true), (Kind::BucketHead(head), false), (Kind::ScramCredential(user), true)] {
        let before = builder.image();
        assert_eq!(needs_backup(&before, &apply(&mut builder, kind)), is_needed);
    }
}

#[test]
fn fenced_brokers_have_no_rank() {
    let mut builder = ImageBuilder::default();
    for (id, fenced) in [(1, true), (2, false), (5, false)] {
        apply(&mut builder, Kind::Broker(v1::BrokerRecord { id, fenced, ..Default::default() }));
    }
    assert_eq!([1, 2, 5].map(|id| rank(&builder.image(), NodeId(id))), [None, Some(0), Some(1)]);
}
