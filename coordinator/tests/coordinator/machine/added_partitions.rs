//! Which groups get offsets in added partitions.

use super::*;

impl Cluster {
    /// Stores the next generation of a classic group, with one member for each topic.
    pub(super) fn subscribe(&mut self, group_id: &str, topics: &[&str]) {
        let member = |topic: &&str| {
            let metadata = [&[0, 0, 0, 0, 0, 1, 0, topic.len() as u8], topic.as_bytes()].concat().into();
            let protocols = vec![GroupProtocol { name: "range".into(), metadata }];
            GroupMember { member_id: (*topic).to_owned(), protocols, ..Default::default() }
        };
        let group = Some(GroupRecord {
            group_id: group_id.into(),
            protocol_type: "consumer".into(),
            generation_id: self.state().group(group_id).map_or(1, |group| group.generation_id + 1),
            members: topics.iter().map(member).collect(),
            ..Default::default()
        });
        assert_eq!(self.apply(Kind::SaveGeneration(SaveGeneration { group })).0, Outcome::Done);
    }

    /// Replaces the one subscription of a consumer group.
    fn subscribe_consumers(&mut self, group_id: &str, version: u64, subscription: ConsumerSubscription) {
        let change = ChangeConsumerGroup {
            group: Some(ConsumerGroupRecord { group_id: group_id.into(), version, ..Default::default() }),
            subscriptions: vec![ConsumerSubscriptionRecord {
                id: 1,
                subscription: Some(subscription),
                ..Default::default()
            }],
            ..Default::default()
        };
        assert_eq!(self.apply(Kind::ChangeConsumerGroup(change)).0, Outcome::Done);
    }

    /// Grows `t`, and returns the group and partition of each offset that this stores. Also checks that a snapshot has the whole state.
    pub(super) fn grow(&mut self, partitions: i32) -> Vec<String> {
        let mut copy = State::default();
        self.state().all_records().for_each(|record| copy.replay_record(&record).unwrap());
        assert_eq!(copy, *self.state());

        let topics = vec![GrowTopic { name: "t".into(), partitions, assignments: Vec::new() }];
        let (_, records) = self.apply(Kind::CreatePartitions(CreatePartitions { topics, partitions_max: 10 }));
        let offsets = records.into_iter().filter_map(|record| {
            let Record::Offset(one) = record else { return None };
            assert_eq!((one.topic.as_str(), one.offset, one.leader_epoch), ("t", 0, -1));
            Some(format!("{}:{}", one.group_id, one.partition))
        });
        offsets.collect()
    }
}

fn with_topic(level: u32) -> Cluster {
    let mut cluster = Cluster::at_level(level, 1);
    cluster.create_one(topic("t", 1, 1));
    cluster
}

#[test]
fn live_and_stopped_subscribers_start_at_the_first_record_from_level_16() {
    for (level, expected) in [(15, &[][..]), (16, &["live:1", "live:2", "stopped:1", "stopped:2"])] {
        let mut cluster = with_topic(level);
        cluster.subscribe("live", &["t", "u"]);
        cluster.commit("stopped", 5);
        cluster.subscribe("stopped", &["t"]);
        cluster.subscribe("stopped", &[]);
        assert_eq!(cluster.grow(3), expected);
        assert_eq!(cluster.state().offset("stopped", "t", 0).unwrap().offset, 5);
    }
}

#[test]
fn readers_that_assign_and_groups_of_other_topics_get_no_offsets() {
    let mut cluster = with_topic(16);
    cluster.commit("assigns", 5);
    cluster.subscribe("other", &["u"]);
    cluster.subscribe("moved", &["t"]);
    cluster.subscribe("moved", &["u"]);
    assert_eq!(cluster.grow(2), [""; 0]);
}

#[test]
fn consumer_groups_count_by_name_and_by_pattern_until_they_drop_the_topic() {
    let mut cluster = with_topic(16);
    let named = |topic: &str| ConsumerSubscription { topics: vec![topic.into()], ..Default::default() };
    cluster.subscribe_consumers("named", 1, named("t"));
    cluster.subscribe_consumers("pattern", 1, ConsumerSubscription { matches: vec!["t".into()], ..named("u") });
    cluster.subscribe_consumers("moved", 1, named("t"));
    cluster.subscribe_consumers("moved", 2, named("u"));
    cluster.subscribe_consumers("deleted", 1, named("t"));
    cluster.apply(Kind::DeleteGroup(DeleteGroup { group_id: "deleted".into() }));
    assert_eq!(cluster.grow(2), ["named:1", "pattern:1"]);
}

#[test]
fn a_streams_group_counts_by_its_topology_until_it_is_deleted() {
    let mut cluster = with_topic(16);
    for id in ["app", "deleted"] {
        let subtopologies = vec![StreamsSubtopology { source_topics: vec!["t".into()], ..Default::default() }];
        let change = ChangeStreamsGroup {
            group_id: id.into(),
            header: Some(StreamsHeader { version: 1, ..Default::default() }),
            topology: Some(StreamsTopology { epoch: 0, subtopologies }),
            ..Default::default()
        };
        assert_eq!(cluster.apply(Kind::ChangeStreamsGroup(change)).0, Outcome::Done);
    }
    cluster.apply(Kind::DeleteGroup(DeleteGroup { group_id: "deleted".into() }));
    assert_eq!(cluster.grow(2), ["app:1"]);
}

#[test]
fn the_offsets_do_not_delay_the_expiry_of_a_stopped_group() {
    let mut cluster = with_topic(16);
    cluster.commit("stopped", 5);
    cluster.subscribe("stopped", &[]);
    cluster.time_ms += 900;
    assert_eq!(cluster.grow(2), ["stopped:1"]);

    cluster.time_ms += 100;
    cluster.expire(&["stopped"], 1_000);
    assert_eq!((cluster.state().group("stopped"), cluster.state().offsets_of("stopped")), (None, None));
}
