//! Feed items folded into images: what changes, and what holds where.

use thalweg_proto::v1::record::Kind;

use super::*;

fn record(kind: Kind) -> v1::Record {
    v1::Record { kind: Some(kind) }
}

fn topic(name: &str, id: u8) -> v1::Record {
    record(Kind::Topic(v1::TopicRecord { name: name.into(), topic_id: vec![id; 16].into(), ..Default::default() }))
}

fn partition(id: u8, partition_epoch: i32) -> v1::Record {
    record(Kind::Partition(v1::PartitionRecord {
        topic_id: vec![id; 16].into(),
        replicas: vec![1],
        isr: vec![1],
        leader: 1,
        partition_epoch,
        ..Default::default()
    }))
}

fn config(name: &str, key: &str, value: Option<&str>) -> v1::Record {
    record(Kind::Config(v1::ConfigRecord {
        resource: v1::config_record::Resource::Topic.into(),
        name: name.into(),
        key: key.into(),
        value: value.map(str::to_owned),
    }))
}

fn item(index: u64, records: Vec<v1::Record>) -> v1::FeedItem {
    v1::FeedItem { index, records, ..Default::default() }
}

fn name(name: &str) -> TopicName {
    TopicName::new(name).unwrap()
}

#[test]
fn a_recreated_topic_has_another_id_and_the_old_one_is_reported_removed() {
    let mut builder = ImageBuilder::default();
    builder.apply(item(1, vec![topic("a", 1), partition(1, 0)])).unwrap();
    let changes = builder.apply(item(2, vec![topic("a", 2), partition(2, 0)])).unwrap();
    assert_eq!(changes.removed, [(name("a"), TopicId([1; 16]))]);
    assert_eq!(changes.partitions, BTreeSet::from([(name("a"), PartitionIndex(0))]));
    let image = builder.image();
    assert_eq!(image.topic("a").unwrap().id, TopicId([2; 16]));
    assert!(image.topic_by_id(TopicId([1; 16])).is_none());
    assert_eq!(image.index, 2);
}

#[test]
fn a_snapshot_does_not_change_after_it_was_taken() {
    let mut builder = ImageBuilder::default();
    builder.apply(item(1, vec![topic("a", 1), partition(1, 0)])).unwrap();
    let snapshot = builder.image();
    builder.apply(item(2, vec![partition(1, 5)])).unwrap();
    assert_eq!(snapshot.partition("a", PartitionIndex(0)).unwrap().partition_epoch, PartitionEpoch(0));
    assert_eq!(builder.image().partition("a", PartitionIndex(0)).unwrap().partition_epoch, PartitionEpoch(5));
}

#[test]
fn a_second_whole_image_reports_only_what_differs_and_shows_nothing_half_done() {
    let mut builder = ImageBuilder::default();
    builder.apply(item(1, vec![topic("a", 1), partition(1, 0), topic("b", 2), partition(2, 0)])).unwrap();
    let start = v1::FeedItem { index: 9, records: vec![topic("b", 2)], image_start: true, image_complete: false };
    assert_eq!(builder.apply(start), None);
    assert!(builder.image().topic("a").is_some(), "the old image stands until the new one is complete");
    let rest = v1::FeedItem {
        index: 9,
        records: vec![partition(2, 0), topic("c", 3), partition(3, 0)],
        image_start: false,
        image_complete: true,
    };
    let changes = builder.apply(rest).unwrap();
    assert_eq!(changes.removed, [(name("a"), TopicId([1; 16]))]);
    assert_eq!(changes.partitions, BTreeSet::from([(name("c"), PartitionIndex(0))]));
    assert_eq!(builder.image().index, 9);
}

/// Goal: a broker keeps receiving changes although a coordinator died in the middle of an image. Method: half an image,
/// then another coordinator's stream from where the broker was.
#[test]
fn half_an_image_is_forgotten_when_another_stream_begins() {
    let mut builder = ImageBuilder::default();
    builder.apply(item(1, vec![topic("a", 1), partition(1, 0)])).unwrap();
    let start = v1::FeedItem { image_start: true, ..item(9, vec![topic("b", 2)]) };
    assert_eq!(builder.apply(start), None);
    assert_eq!(builder.resume(), 1);
    let changes = builder.apply(item(2, vec![partition(1, 5)])).unwrap();
    assert_eq!(changes.partitions, BTreeSet::from([(name("a"), PartitionIndex(0))]));
    assert!(builder.image().index == 2 && builder.image().topic("b").is_none());
}

#[test]
fn a_topics_own_value_wins_over_every_default_and_goes_back_when_removed() {
    let mut builder = ImageBuilder::default();
    builder.apply(item(1, vec![topic("a", 1), config("a", "retention.ms", Some("7"))])).unwrap();
    let defaults = BTreeMap::from([("retention.ms".to_owned(), "9".to_owned())]);
    let retention = |image: &Image| image.topic_config("a", NodeId(1), &defaults).retention_ms;
    assert_eq!(retention(&builder.image()), 7);
    let dynamic = |value: Option<&str>, name: &str| {
        record(Kind::Config(v1::ConfigRecord {
            resource: v1::config_record::Resource::Broker.into(),
            name: name.into(),
            key: "log.retention.ms".into(),
            value: value.map(str::to_owned),
        }))
    };
    let changes = builder.apply(item(2, vec![config("a", "retention.ms", None), dynamic(Some("8"), "")])).unwrap();
    assert_eq!(changes.configs, BTreeSet::from([name("a")]));
    assert_eq!(retention(&builder.image()), 8);
    builder.apply(item(3, vec![dynamic(None, "")])).unwrap();
    assert_eq!(retention(&builder.image()), 9);
}

/// Goal: no broker uses `replicated` durability unless the coordinators know of it. Method: `replicated` as a default
/// in every scope.
#[test]
fn replicated_durability_is_a_default_only_where_the_coordinators_know_it() {
    let file = BTreeMap::from([("durability".to_owned(), "replicated".to_owned())]);
    let set = |name: &str| {
        record(Kind::Config(v1::ConfigRecord {
            resource: v1::config_record::Resource::Broker.into(),
            name: name.into(),
            key: "log.durability".into(),
            value: Some("replicated".into()),
        }))
    };
    let level = |level| record(Kind::Feature(v1::FeatureRecord { name: VERSION_FEATURE.into(), level }));
    let mut builder = ImageBuilder::default();
    let durability =
        |builder: &ImageBuilder| builder.image().topic_config("a", NodeId(1), &file).durability.to_string();
    builder.apply(item(1, vec![level(16), topic("a", 1), set("1")])).unwrap();
    assert_eq!(durability(&builder), "flushed", "one broker's own");
    builder.apply(item(2, vec![set("")])).unwrap();
    assert_eq!(durability(&builder), "replicated", "that of all");
    let changes = builder.apply(item(4, vec![level(17)])).unwrap();
    assert_eq!((changes.configs, durability(&builder)), (BTreeSet::from([name("a")]), "replicated".to_owned()));
    builder.apply(item(5, vec![config("a", "durability", Some("flushed"))])).unwrap();
    assert_eq!(durability(&builder), "flushed", "the topic's own");
}

/// Goal: a change copies nothing that grows with the cluster. Method: count the entries of each table that have another address in
/// the new image, while the old one is held.
#[test]
fn a_change_shares_all_other_entries_with_the_image_before() {
    let one_of_each = |number: u8| {
        let name = format!("t{number}");
        let acl = |principal: &str, name: &str| {
            use thalweg_model::acl::{Acl, Operation, ResourceType};
            record(Kind::Acl((&Acl::allow(principal, Operation::All, ResourceType::Topic, name)).into()))
        };
        let group = v1::ConfigRecord {
            resource: v1::config_record::Resource::Group.into(),
            name: name.clone(),
            key: "key".into(),
            value: Some("1".into()),
        };
        let key = "producer_byte_rate".into();
        let quota = v1::QuotaRecord { user: Some(name.clone()), client_id: None, key, value: Some(1.0) };
        let credential = v1::ScramCredentialRecord { user: name.clone(), mechanism: 1, ..Default::default() };
        let others = [Kind::Config(group), Kind::Quota(quota), Kind::ScramCredential(credential)].map(record);
        let own = [topic(&name, number), partition(number, 0), config(&name, "retention.ms", Some("1"))];
        own.into_iter().chain(others).chain([acl("User:a", &name)]).collect::<Vec<_>>()
    };
    fn addresses<'a, T: 'a>(entries: impl Iterator<Item = &'a T>) -> BTreeSet<usize> {
        entries.map(|entry| std::ptr::from_ref(entry).addr()).collect()
    }
    let tables = |image: &Image| {
        [
            addresses(image.topics.values()),
            addresses(image.names.values()),
            addresses(image.configs.values()),
            addresses(image.group_configs.values()),
            addresses(image.users.values()),
            addresses(image.quotas.as_ref().unwrap().entries().map(|(_, values)| values)),
            addresses(image.acls.rule_sets()),
        ]
    };
    let mut builder = ImageBuilder::default();
    builder.apply(item(1, (1..200).flat_map(one_of_each).collect())).unwrap();
    let before = builder.image();
    let changes = builder.apply(item(2, one_of_each(200))).unwrap();
    assert_eq!((changes.partitions.len(), changes.configs.len()), (1, 1));
    for (old, new) in tables(&before).iter().zip(tables(&builder.image())) {
        assert_eq!((new.len(), new.difference(old).count()), (200, 1));
    }
}

fn partition_at(index: i32, partition_epoch: i32) -> v1::Record {
    let Some(Kind::Partition(first)) = partition(1, partition_epoch).kind else { unreachable!() };
    record(Kind::Partition(v1::PartitionRecord { partition: index, ..first }))
}

fn wide_topic(partition_epoch: i32) -> Vec<v1::Record> {
    [topic("a", 1)].into_iter().chain((0..100).map(|index| partition_at(index, partition_epoch))).collect()
}

/// Method: a reader holds each image until the next one exists. An unchanged partition has one address for each copy of the topic.
#[test]
fn a_series_of_changes_to_a_wide_topic_copies_it_once() {
    let mut builder = ImageBuilder::default();
    builder.apply(item(1, wide_topic(0))).unwrap();
    let address = |image: &Image| image.partition("a", PartitionIndex(0)).unwrap().replicas.as_ptr().addr();
    let (mut held, mut addresses, mut decoys) = (builder.image(), BTreeSet::new(), Vec::new());
    for index in 1..100 {
        builder.apply(item(2, vec![partition_at(index, 1)])).unwrap();
        held = builder.image();
        addresses.insert(address(&held));
        // Takes the memory of a freed copy, so that the next copy cannot get the same address.
        decoys.push(held.topic("a").unwrap().partitions.clone());
    }
    assert_eq!((addresses.len(), held.topic("a").unwrap().partitions.len()), (2, 100));
}

/// Method: readers hold images for different times, while partitions change and are added, and the topic is created or read again.
#[test]
fn every_image_of_a_wide_topic_has_exactly_the_changes_up_to_its_index() {
    let (mut builder, mut expected, mut held) = (ImageBuilder::default(), BTreeMap::new(), Vec::new());
    for epoch in 0..400 {
        let mut next = item(epoch as u64, vec![partition_at(epoch * 7 % 120, epoch), partition_at(epoch % 3, epoch)]);
        if epoch % 100 == 0 {
            let removed = v1::TopicRemoved { name: "a".into(), topic_id: vec![1; 16].into() };
            (next.image_start, next.image_complete) = (epoch == 200, true);
            next.records = wide_topic(epoch);
            next.records.splice(..0, (epoch != 200).then(|| record(Kind::TopicRemoved(removed))));
            expected.clear();
        }
        for record in &next.records {
            if let Some(Kind::Partition(partition)) = &record.kind {
                expected.insert(partition.partition, epoch);
            }
        }
        builder.apply(next).unwrap();
        held.retain(|(until, _, _)| *until > epoch);
        held.push((epoch + if epoch % 11 == 0 { 3 } else { 1 }, builder.image(), expected.clone()));
        for (_, image, expected) in &held {
            let partitions = image.topic("a").unwrap().partitions.iter();
            assert_eq!(
                &partitions.map(|(index, one)| (index.0, one.partition_epoch.0)).collect::<BTreeMap<_, _>>(),
                expected
            );
        }
    }
}

#[test]
fn a_deletion_counts_only_under_its_name_and_until_it_is_displaced() {
    let deleted = |name: &str, removed| {
        let topic_id = vec![1; 16].into();
        let deleted = v1::DeletedTopicRecord { topic_id, name: name.into(), index: 7, removed, ..Default::default() };
        record(Kind::DeletedTopic(deleted)).wrapped()
    };
    let mut builder = ImageBuilder::default();
    let mut indexes = |records| {
        builder.apply(item(8, records)).unwrap();
        ["a", "b"].map(|topic| builder.image().deletion_index(&name(topic), TopicId([1; 16])))
    };
    assert_eq!(indexes(vec![deleted("a", false)]), [Some(7), None]);
    assert_eq!(indexes(vec![deleted("", true)]), [None, None]);
    assert_eq!(indexes(vec![deleted("a", false), topic("a", 1)]), [None, None]);
}

#[test]
fn a_group_key_is_known_while_any_group_sets_it() {
    let mut builder = ImageBuilder::default();
    let mut set = |group: &str, value: Option<&str>| {
        let (resource, value) = (v1::config_record::Resource::Group.into(), value.map(str::to_owned));
        let config = v1::ConfigRecord { resource, name: group.into(), key: "key".into(), value };
        builder.apply(item(1, vec![record(Kind::Config(config))])).unwrap();
        builder.image().has_group_config("key")
    };
    let known =
        [set("a", None), set("a", Some("1")), set("a", Some("2")), set("b", Some("1")), set("a", None), set("b", None)];
    assert_eq!(known, [false, true, true, true, true, false]);
}
