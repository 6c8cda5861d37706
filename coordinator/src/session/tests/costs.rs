//! What a request costs the leader does not depend on other groups, and grows no faster than the request.
//!
//! Each test compares two sizes in one process. They take turns with equal work, and the fastest run of each counts, so neither the
//! machine's speed nor its load decides. A lookup grows with the logarithm of the size, and a scan by a factor of tens.

use std::time::{Duration, Instant};

use thalweg_proto::v1::command::Kind;

use super::consumers::beat;
use super::*;
use crate::registry::state::id_bytes;
use crate::session::find_starts;

/// Takes the number of the run.
type Operation = fn(&mut Leader, usize);

#[test]
fn a_commit_a_join_and_a_new_topic_cost_no_more_beside_many_other_groups() {
    let mut leaders = [100, 20_000].map(beside_groups);
    let operations: [(&str, Operation); 6] = [
        ("a consumer's join", |leader, run| leader.join_consumer(&format!("consumer-{run}"), "t")),
        ("a commit", |leader, run| leader.commit_in(&format!("consumer-{run}"), Some("m"), &["t".to_owned()], 5)),
        ("a classic join", |leader, run| leader.join_classic(&format!("classic-{run}"))),
        ("a worker's join", |leader, run| leader.join_queue(&format!("queue-{run}"), "t")),
        ("a wait for topics", |leader, run| leader.wait_for_topics(&format!("waiting-{run}"))),
        ("a topic's creation", |leader, run| leader.create_topics(&[format!("new-{run}")])),
    ];

    let ratios = operations.map(|(name, operation)| (name, ratio(&mut leaders, 30, operation)));

    assert!(ratios.iter().all(|(_, ratio)| *ratio < RATIO_MAX), "{ratios:.1?}");
}

#[test]
fn a_seek_of_a_paused_group_costs_the_same_for_each_of_few_or_many_topics() {
    const COUNTS: [usize; 2] = [50, 2_000];
    let mut leaders = COUNTS.map(|count| {
        let (mut leader, names) = (start(), Vec::from_iter((0..count).map(|number| format!("t-{number:04}"))));
        leader.create_topics(&names);
        leader.commit_in(GROUP, None, &names, 0);
        let topics = names.into_iter().map(|name| SelectedTopic { name, partitions: Vec::new() }).collect();
        let pause = ChangePause { group_id: GROUP.into(), topics, ..Default::default() };
        leader.apply(&command(Kind::ChangePause(pause)));
        assert!(leader.machine.state().pauses.get(GROUP).is_some());
        leader
    });

    let ratio = ratio(&mut leaders, 10, |leader, run| {
        let names = Vec::from_iter(leader.machine.state().offsets_of(GROUP).unwrap().keys().cloned());
        for _ in 0..COUNTS[1] / names.len() {
            leader.commit_in(GROUP, None, &names, i64::try_from(run).unwrap() + 1);
        }
    });

    assert!(ratio < RATIO_MAX, "{ratio:.1}");
}

/// The time that the second leader takes, divided by that of the first.
fn ratio(leaders: &mut [Leader; 2], run_count: usize, operation: Operation) -> f64 {
    let mut fastest = [Duration::MAX; 2];
    for run in 0..run_count {
        for (leader, fastest) in leaders.iter_mut().zip(&mut fastest) {
            let began = Instant::now();
            operation(leader, run);
            *fastest = began.elapsed().min(*fastest);
        }
    }
    fastest[1].div_duration_f64(fastest[0])
}

fn start() -> Leader {
    let mut leader = Leader::new();
    leader.with_topic();
    leader
}

/// A tenth each are running consumer groups, classic groups and queues. The others are dormant, have a pattern, or wait for topics.
fn beside_groups(count: usize) -> Leader {
    let (mut leader, mut planted) = (start(), Vec::new());
    let topic_id = id_bytes(leader.machine.state().topic("t").unwrap().id);
    for number in 0..count {
        let id = format!("other-{number}");
        let group = record::Kind::Group(GroupRecord { group_id: id.clone(), ..Default::default() });
        let subscribed = |subscription| {
            record::Kind::GroupSubscription(GroupSubscriptionRecord {
                group_id: id.clone(),
                subscription: Some(subscription),
            })
        };
        match number % 10 {
            0 => leader.join_consumer(&id, "t"),
            1 => leader.join_classic(&id),
            2 => leader.join_queue(&id, &id),
            3..=5 => planted.extend([
                group,
                subscribed(GroupSubscription { topics: vec!["t".into()], ..Default::default() }),
                record::Kind::Offset(OffsetRecord {
                    group_id: id.clone(),
                    topic: "t".into(),
                    topic_id: topic_id.clone(),
                    offset: 1,
                    ..Default::default()
                }),
                record::Kind::GroupActivity(GroupActivityRecord {
                    group_id: id.clone(),
                    is_dormant: true,
                    has_returned: false,
                }),
            ]),
            6 | 7 => planted.extend([
                group,
                subscribed(GroupSubscription { patterns: [(format!("{id}.*"), 1)].into(), ..Default::default() }),
            ]),
            8 => planted
                .extend([group, subscribed(GroupSubscription { topics: vec![id.clone()], ..Default::default() })]),
            _ => leader.wait_for_topics(&id),
        }
    }
    leader.plant(planted);
    leader
}

impl Leader {
    /// With the calls by which a broker stores the group's starts.
    fn join_consumer(&mut self, id: &str, topic: &str) {
        let request = FindStartsRequest { group_id: id.into(), topics: vec![topic.into()] };
        let mut starts = find_starts(self.machine.state(), &request).starts.unwrap();
        let topics = Some(TopicNames { names: request.topics });
        assert_eq!(
            code(&self.send_heartbeat(ConsumerHeartbeat { group_id: id.into(), topics, ..beat("m", 0) }).error),
            0
        );
        starts.topics[0].offsets.insert(0, 0);
        self.apply(&command(Kind::StoreStarts(starts)));
    }

    fn join_classic(&mut self, id: &str) {
        let protocols = vec![JoinProtocol { name: "range".into(), metadata: b"\0\0\0\0\0\x01\0\x01t"[..].into() }];
        let ticket = self.join(JoinRequest { group_id: id.into(), protocols, api_version: 3, ..joining("", "c") });
        assert_eq!(code(&self.joined(ticket).error), 0);
    }

    fn join_queue(&mut self, id: &str, topic: &str) {
        let (group_id, member_id, topics) = (id.to_owned(), "m".to_owned(), vec![topic.to_owned()]);
        let member =
            Some(ShareMemberRecord { group_id, member_id, topics, session_timeout_ms: 2_000, ..Default::default() });
        let request = ShareHeartbeatRequest { member, member_epoch: 0, has_topics: true, member_count_max: 2 };
        let ticket = self.call(Call::ShareHeartbeat(request));
        assert!(matches!(self.reply(ticket), Reply::ShareHeartbeat(response) if response.error.is_none()));
    }

    fn wait_for_topics(&mut self, id: &str) {
        let report = |group_id| ReaderReport {
            reader: Some(ReaderIdentity { client_id: id.into(), ..Default::default() }),
            kind: Some(reader_report::Kind::Awaited(AwaitedTopics { group_id, feed_index: 1 })),
        };
        let ticket =
            self.call(Call::ReportReaders(ReaderReports { reports: [Some(id.to_owned()), None].map(report).into() }));
        self.reply(ticket);
        assert!(self.machine.state().subscriptions.get(id).is_some());
    }

    fn create_topics(&mut self, names: &[String]) {
        let topic = |name: &String| NewTopic {
            name: name.clone(),
            partitions: 1,
            replication_factor: 1,
            ..NewTopic::default()
        };
        let topics = names.iter().map(topic).collect();
        self.apply(&command(Kind::CreateTopics(CreateTopics { topics, partitions_max: 1 })));
        assert!(names.iter().all(|name| self.machine.state().topic(name).is_some()));
    }

    /// In partition 0 of each topic.
    fn commit_in(&mut self, id: &str, member_id: Option<&str>, topics: &[String], offset: i64) {
        let epoch = |member_id: &str| self.machine.state().consumers.get(id).unwrap().members[member_id].epoch;
        let commit = GroupCommit {
            group_id: id.into(),
            generation_id: member_id.map_or(-1, epoch),
            member_id: member_id.unwrap_or_default().into(),
            offsets: topics
                .iter()
                .map(|topic| CommitOffset { topic: topic.clone(), offset, ..Default::default() })
                .collect(),
            ..Default::default()
        };
        let ticket = self.call(Call::Commit(CommitRequest { groups: vec![commit] }));
        let Reply::Commit(response) = self.reply(ticket) else { panic!() };
        assert!(response.groups[0].errors.iter().all(|error| error.code == 0), "{response:?}");
    }
}

const RATIO_MAX: f64 = 5.0;
