//! The rules that take too long to provoke with real members.

use thalweg_model::{MonoTime, Offset};
use thalweg_proto::timeline::Timeline;
use thalweg_proto::v1::{CommitOffset, GroupDiagnosis, GroupEvent, LogBounds};

use super::rules::{Facts, PartitionFacts};
use super::{MemberFacts, Membership};
use crate::session::journal::Who;
use crate::session::logs::Log;
use crate::session::progress::{Position, Progress};
use crate::session::timeline::{EMPTIED, JOINED, RESET};

/// A group that reads one partition with a retention of an hour.
#[derive(Default)]
struct Scene {
    second: u64,
    log: Log,
    progress: Progress,
    offset: i64,
    is_empty: bool,
    is_linked: bool,
    is_held: bool,
    /// The group also reads a second partition, which has no leader.
    has_leaderless: bool,
    /// The group also reads a partition of this topic, and has no offset there.
    uncommitted_topic: Option<&'static str>,
    events: Vec<GroupEvent>,
}

impl Scene {
    fn now(&self) -> MonoTime {
        MonoTime::ZERO.plus_ms(self.second * 1_000)
    }

    /// Ten records arrive in each second.
    fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.second += 1;
            let end = self.log.bounds.end_offset + 10;
            let bounds =
                LogBounds { end_offset: end, high_watermark: end, retention_ms: Some(3_600_000), ..Default::default() };
            self.log.update(self.now(), bounds);
        }
    }

    fn commit(&mut self, count: i64) {
        let (now, stored) = (self.now(), Some(Offset(self.offset)));
        self.offset += count;
        let offset = CommitOffset { topic: "t".into(), offset: self.offset, ..CommitOffset::default() };
        let position = Position { group_id: "g", offset: &offset, stored, log: Some(&self.log), settled_ms: i64::MAX };
        self.progress.take(now, &position);
    }

    fn diagnose(&self) -> GroupDiagnosis {
        let (now, who) = (self.now(), Who::default());
        let member = MemberFacts { who: who.clone(), partitions: Vec::new(), is_awaited: false };
        let membership =
            Membership { members: Vec::from_iter((!self.is_empty).then_some(member)), ..Default::default() };
        let partition = PartitionFacts {
            topic: "t",
            index: 0,
            offset: Some(Offset(self.offset)),
            owner: (!self.is_empty).then_some(&who),
            log: Some(&self.log),
            confirmed_at: now,
            commits: self.progress.windows("g", "t").and_then(|windows| windows.get(&0)),
        };
        let leaderless = self.has_leaderless.then_some(PartitionFacts { index: 1, log: None, ..partition });
        let uncommitted = self.uncommitted_topic.map(|topic| PartitionFacts {
            topic,
            index: 2,
            offset: None,
            commits: None,
            ..partition
        });
        let facts = Facts {
            now,
            partitions: [partition].into_iter().chain(leaderless).chain(uncommitted).collect(),
            membership: &membership,
            events: self.events.iter().map(|event| (event.age_ms, event)).collect(),
            settled_ms: self.second.cast_signed() * 1_000,
            commit_delay_ms: self.progress.usual_delay_ms(now, "g"),
            are_commits_tracked: true,
            expects_members: true,
            is_linked: self.is_linked,
        };
        facts.diagnose(|_| self.is_held)
    }
}

#[test]
fn a_hang_shows_within_30_s_unless_the_group_usually_commits_that_rarely() {
    let mut scene = Scene::default();
    for expected in ["stuck", "stuck", "keeping_up"] {
        scene.pass(30);
        assert_eq!(scene.diagnose().condition, expected);
        scene.pass(30);
        scene.commit(600);
    }
    scene.pass(120);
    assert_eq!(scene.diagnose().condition, "stuck");
}

#[test]
fn a_topic_without_any_offset_is_no_problem_and_hides_none() {
    for (topic, commit_count, expected) in
        [("u", 50, ("not_committing", false)), ("t", 50, ("not_committing", true)), ("u", 25, ("falling_behind", true))]
    {
        let mut scene = Scene { uncommitted_topic: Some(topic), ..Scene::default() };
        for _ in 0..20 {
            scene.pass(5);
            scene.commit(commit_count);
        }
        let found = scene.diagnose();
        assert_eq!((found.condition.as_str(), found.is_problem), expected, "{topic}, {commit_count}");
    }
}

#[test]
fn the_member_of_a_held_group_is_not_blamed_while_a_partition_has_no_leader() {
    let mut scene = Scene { has_leaderless: true, ..Scene::default() };
    scene.pass(30);
    assert_eq!(scene.diagnose().condition, "stuck");
    scene.is_held = true;
    let found = scene.diagnose();
    assert_eq!((found.condition.as_str(), found.partition), ("unknown", 1));
}

#[test]
fn a_slow_group_learns_when_retention_overtakes_it_and_a_fast_one_catches_up() {
    let mut scene = Scene::default();
    let mut run = |per_second: i64, seconds: u64| {
        for _ in 0..seconds / 5 {
            scene.pass(5);
            scene.commit(per_second * 5);
        }
        scene.diagnose()
    };
    assert_eq!(run(10, 100).condition, "keeping_up");
    // Retention keeps 36,000 records. The lag is 500, and grows by 5 a second.
    let slow = run(5, 100);
    assert_eq!((slow.condition.as_str(), slow.count), ("falling_behind", 500));
    assert_eq!(slow.overtaken_in_ms.map(|ms| (ms + 500) / 1_000), Some(7_100));
    let fast = run(15, 30);
    assert_eq!((fast.condition.as_str(), fast.is_problem), ("catching_up", false));
}

#[test]
fn an_absent_group_is_no_problem_if_it_is_linked_or_has_returned_after_as_long() {
    const HOUR_MS: i64 = 3_600_000;
    let event =
        |kind: &str, hours: i64| GroupEvent { kind: kind.into(), age_ms: hours * HOUR_MS, ..GroupEvent::default() };
    let mut scene = Scene { is_empty: true, events: vec![event(EMPTIED, 20)], ..Scene::default() };
    scene.pass(60);
    assert!(scene.diagnose().is_problem);
    scene.is_linked = true;
    assert!(!scene.diagnose().is_problem);

    scene.is_linked = false;
    for (hours, is_problem) in [(20, false), (40, true)] {
        scene.events = vec![event(EMPTIED, hours), event(JOINED, hours + 1), event(EMPTIED, hours + 24)];
        assert_eq!(scene.diagnose().is_problem, is_problem, "{hours}");
    }
}

#[test]
fn a_seek_is_not_taken_for_a_consumer_of_an_empty_group() {
    let events = [RESET, EMPTIED].map(|kind| GroupEvent { kind: kind.into(), age_ms: 5_000, ..GroupEvent::default() });
    let mut scene = Scene { is_empty: true, events: events.into(), ..Scene::default() };
    scene.pass(1);
    scene.commit(5);
    scene.commit(1);
    scene.pass(5);
    assert_eq!(scene.diagnose().condition, "no_members");
    scene.commit(54);
    assert_eq!(scene.diagnose().condition, "keeping_up");
}

#[test]
fn a_member_at_an_open_transaction_is_not_stuck() {
    let mut scene = Scene::default();
    scene.pass(1);
    scene.commit(10);
    let open = LogBounds { end_offset: 10, high_watermark: 13, has_open_transaction: true, ..LogBounds::default() };
    scene.log.update(scene.now(), open);
    scene.second += 30;
    let found = scene.diagnose();
    assert_eq!((found.condition.as_str(), found.offset, found.is_problem), ("waiting_for_transaction", 10, false));
}

#[test]
fn the_timeline_is_bounded_keeps_losses_and_takes_a_copy_once() {
    let event =
        |group: u64, sequence| GroupEvent { group_id: format!("{group:0200}"), sequence, ..GroupEvent::default() };
    let (mut timeline, now, id) = (Timeline::default(), MonoTime::ZERO, event(0, 0).group_id);
    timeline.add(now, GroupEvent { deleted_count: 1, age_ms: 5_000, ..event(0, 0) });
    (1..=500).for_each(|sequence| timeline.add(now, event(0, sequence)));
    Vec::from_iter(timeline.since(now, 0)).into_iter().for_each(|copy| timeline.add(now, copy));
    let kept = Vec::from_iter(timeline.of_group(now, &id).into_iter().map(|(age_ms, one)| (age_ms, one.sequence)));
    assert_eq!((kept.len(), kept[0], kept[99], kept[100]), (101, (0, 500), (0, 401), (5_000, 0)));

    (1..20_000).for_each(|group| timeline.add(now, event(group, 0)));
    assert!(timeline.since(now, 0).count() < 11_000 && timeline.of_group(now, &id).is_empty());
}
