//! The starts that follow from new topics, from subscriptions, and from what brokers have found.

use super::*;

impl Cluster {
    /// As topic, partition and offset.
    fn starts(&self, group_id: &str) -> Vec<String> {
        let topics = self.state().offsets_of(group_id).into_iter().flatten();
        let offsets = topics.flat_map(|(topic, all)| all.iter().map(move |(index, one)| (topic, index, one)));
        let starts = offsets.filter(|(_, _, one)| one.is_start);
        starts.map(|(topic, index, one)| format!("{topic}-{index}@{}", one.offset)).collect()
    }

    fn store(&mut self, group_id: &str, name: &str, starts: TopicStarts) {
        let topic_id = self.state().topic(name).unwrap().id.0.to_vec().into();
        let topics = vec![TopicStarts { name: name.into(), topic_id, ..starts }];
        self.apply(Kind::StoreStarts(StoreStarts { group_id: group_id.into(), topics, ..Default::default() }));
    }

    /// Replaces the one subscription of the consumer group `g`.
    pub(super) fn match_pattern(&mut self, version: u64, matches: Option<&[&str]>) {
        let subscription = matches.map(|names| ConsumerSubscription {
            pattern: ".*".into(),
            matches: names.iter().map(|name| (*name).to_owned()).collect(),
            ..Default::default()
        });
        let change = ChangeConsumerGroup {
            group: Some(ConsumerGroupRecord { group_id: "g".into(), version, ..Default::default() }),
            subscriptions: vec![ConsumerSubscriptionRecord { id: 1, subscription, ..Default::default() }],
            ..Default::default()
        };
        assert_eq!(self.apply(Kind::ChangeConsumerGroup(change)).0, Outcome::Done);
    }
}

const NONE: [&str; 0] = [];

#[test]
fn a_new_topic_has_starts_for_live_and_stopped_subscribers_from_level_17() {
    for (level, expected) in [(16, &NONE[..]), (17, &["t-0@0", "t-1@0"])] {
        let mut cluster = Cluster::at_level(level, 1);
        for id in ["live", "stopped", "moved", "deleted", "as-kafka"] {
            cluster.subscribe(id, &["t"]);
        }
        cluster.subscribe("stopped", &[]);
        cluster.subscribe("moved", &["u"]);
        cluster.subscribe("deleted", &[]);
        cluster.apply(Kind::DeleteGroup(DeleteGroup { group_id: "deleted".into() }));
        let policy = vec![change("offsets.policy", Op::Set, Some("kafka"))];
        assert_eq!(codes(cluster.alter(vec![ConfigResource { kind: 32, ..on_topic("as-kafka", policy) }])), [0]);

        cluster.create_one(topic("t", 2, 1));

        assert_eq!(["live", "stopped"].map(|id| cluster.starts(id)), [expected; 2]);
        assert_eq!(["moved", "deleted", "as-kafka"].map(|id| cluster.state().offsets_of(id)), [None; 3]);
    }
}

#[test]
fn a_classic_group_starts_at_0_in_a_young_topic_that_was_created_while_it_ran() {
    let mut cluster = Cluster::new(1);
    cluster.create_one(topic("before", 1, 1));
    cluster.subscribe("running", &["other"]);
    cluster.subscribe("restarted", &["other"]);
    cluster.create_one(topic("old", 1, 1));
    cluster.time_ms += 3_600_000;
    cluster.create_one(topic("young", 1, 1));
    cluster.subscribe("restarted", &[]);

    for id in ["running", "restarted", "new"] {
        cluster.subscribe(id, &["before", "old", "young"]);
    }

    assert_eq!(["running", "restarted", "new"].map(|id| cluster.starts(id)), [&["young-0@0"][..], &NONE, &NONE]);
}

#[test]
fn a_member_whose_own_pattern_matched_nothing_starts_at_0_in_its_first_topic() {
    for level in [16, 17] {
        let mut cluster = Cluster::at_level(level, 1);
        let protocols = vec![GroupProtocol { name: "range".into(), metadata: vec![0; 6].into() }];
        let members = vec![GroupMember { member_id: "m".into(), protocols, ..Default::default() }];
        let (group_id, protocol_type) = ("g".into(), "consumer".into());
        let group = Some(GroupRecord { group_id, protocol_type, generation_id: 1, members, ..Default::default() });
        assert_eq!(cluster.apply(Kind::SaveGeneration(SaveGeneration { group })).0, Outcome::Done);
        cluster.apply(Kind::ForceLevel(RaiseLevel { level: 17, ..Default::default() }));
        cluster.create_one(topic("t", 1, 1));

        cluster.subscribe("g", &["t"]);

        assert_eq!(cluster.starts("g"), ["t-0@0"], "joined at level {level}");
    }
}

#[test]
fn a_classic_member_gets_no_start_in_a_topic_that_it_may_not_describe() {
    let mut cluster = Cluster::new(1);
    let protocols = vec![GroupProtocol { name: "range".into(), metadata: b"\0\0\0\0\0\x02\0\x01t\0\x01u"[..].into() }];
    let hidden_topics = vec!["u".into()];
    let members = vec![GroupMember { member_id: "m".into(), protocols, hidden_topics, ..Default::default() }];
    let (group_id, protocol_type) = ("g".into(), "consumer".into());
    let group = Some(GroupRecord { group_id, protocol_type, generation_id: 1, members, ..Default::default() });
    cluster.apply(Kind::SaveGeneration(SaveGeneration { group }));

    cluster.create(vec![topic("t", 1, 1), topic("u", 1, 1)]);

    assert_eq!(cluster.starts("g"), ["t-0@0"]);
}

#[test]
fn a_clients_wait_for_topics_counts_before_its_group_exists_and_ends_without_renewal() {
    let mut cluster = Cluster::new(1);
    let wait = |cluster: &mut Cluster, id: &str| {
        let awaited_index = Some(cluster.index);
        cluster.apply(Kind::StoreStarts(StoreStarts { group_id: id.into(), awaited_index, ..Default::default() }));
    };
    cluster.create_one(topic("before", 1, 1));
    ["renewed", "ended", "abandoned"].into_iter().for_each(|id| wait(&mut cluster, id));
    for _ in 0..4 {
        cluster.time_ms += 600_000;
        wait(&mut cluster, "renewed");
    }
    cluster.create_one(topic("t", 1, 1));
    wait(&mut cluster, "renewed");
    assert_eq!(cluster.state().groups().count(), 0);

    ["renewed", "ended"].into_iter().for_each(|id| cluster.subscribe(id, &["before", "t"]));

    assert_eq!(["renewed", "ended"].map(|id| cluster.starts(id)), [&["t-0@0"][..], &NONE]);
    assert!(!format!("{:?}", Vec::from_iter(cluster.state().all_records())).contains("abandoned"));
}

#[test]
fn a_pattern_starts_at_0_in_every_later_topic_although_its_group_was_stopped() {
    let mut cluster = Cluster::new(1);
    cluster.create_one(topic("before", 1, 1));
    cluster.match_pattern(1, Some(&[]));
    cluster.match_pattern(2, None);
    cluster.create(vec![topic("later", 1, 1), topic("t", 1, 1)]);
    // As the undo of a seek does.
    cluster.commit("g", -1);
    cluster.time_ms += 86_400_000;

    cluster.match_pattern(3, Some(&["before", "later", "t"]));

    assert_eq!(cluster.starts("g"), ["later-0@0", "t-0@0"]);
}

#[test]
fn a_group_that_was_running_before_level_17_keeps_its_subscription_when_it_stops() {
    let mut cluster = Cluster::at_level(16, 1);
    cluster.subscribe("g", &["t"]);
    cluster.apply(Kind::ForceLevel(RaiseLevel { level: 17, ..Default::default() }));
    cluster.subscribe("g", &[]);
    cluster.create_one(topic("t", 1, 1));
    assert_eq!(cluster.starts("g"), ["t-0@0"]);
}

#[test]
fn a_found_start_needs_a_subscription_and_never_replaces_a_position() {
    let mut cluster = Cluster::new(1);
    cluster.create_one(topic("t", 4, 1));
    cluster.commit("g", 5);
    cluster.commit("assigns", 5);
    cluster.subscribe("g", &["t"]);
    let at = |offset| TopicStarts { offsets: [(0, offset), (1, offset), (9, offset)].into(), ..Default::default() };

    for id in ["g", "assigns", "unknown"] {
        cluster.store(id, "t", TopicStarts { first_new_partition: Some(3), ..at(7) });
        cluster.store(id, "t", at(8));
    }
    assert_eq!(["g", "assigns", "unknown"].map(|id| cluster.starts(id)), [&["t-1@7", "t-3@0"][..], &NONE, &NONE]);

    cluster.store("g", "t", TopicStarts { withdrawn: [(0, 5), (1, 7), (3, 1)].into(), ..Default::default() });
    assert_eq!(cluster.starts("g"), ["t-3@0"]);
    assert_eq!(cluster.state().offset("g", "t", 0).unwrap().offset, 5);
}

#[test]
fn starts_do_not_delay_the_expiry_of_a_stopped_group() {
    let mut cluster = Cluster::new(1);
    cluster.subscribe("g", &["t"]);
    cluster.subscribe("g", &[]);
    cluster.time_ms += 900;
    cluster.create_one(topic("t", 1, 1));
    cluster.time_ms += 100;

    cluster.expire(&["g"], 1_000);

    let is_of_group =
        |kind: &Record| matches!(kind, Record::Group(_) | Record::GroupSubscription(_) | Record::Offset(_));
    assert_eq!(cluster.state().all_records().filter_map(|record| record.kind).find(is_of_group), None);
}
