use thalweg_proto::v1;
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::record::Kind;
use thalweg_world::disk::{SimDisk, Survival};

use super::*;
use crate::machine::image::{ImageBuilder, VERSION_FEATURE};

struct Fixture {
    disk: SimDisk,
    builder: ImageBuilder,
    writer: Writer,
}

impl Fixture {
    /// With a catalog of more than [`SMALL_BYTES`].
    fn new() -> Fixture {
        let mut fixture =
            Fixture { disk: SimDisk::new(), builder: ImageBuilder::default(), writer: Writer::new(Path::new("/")) };
        let feature = Kind::Feature(v1::FeatureRecord { name: VERSION_FEATURE.into(), level: 16 });
        fixture.apply((1..=8).flat_map(|id| topic(id, 1_000, 1)).chain([feature]).collect());
        fixture
    }

    fn apply(&mut self, kinds: Vec<Kind>) {
        let records = kinds.into_iter().map(|kind| v1::Record { kind: Some(kind) }).collect();
        self.builder.apply(v1::FeedItem { index: self.builder.image().index + 1, records, ..Default::default() });
        self.writer.update(&self.disk, &self.builder.image());
    }

    fn expected(&self) -> Catalog {
        contents::merge(contents::whole(&self.builder.image()), std::iter::empty())
    }

    fn file(&self, name: &str) -> Vec<u8> {
        self.disk.contents(&Path::new("/").join(name)).unwrap_or_default()
    }
}

fn stored(disk: &SimDisk) -> Catalog {
    read(disk, &[PathBuf::from("/")]).unwrap()
}

fn topic(id: u8, partition_count: i32, replica: i32) -> Vec<Kind> {
    let (name, topic_id) = (format!("t{id}"), bytes::Bytes::from(vec![id; 16]));
    let topic = Kind::Topic(v1::TopicRecord { name, topic_id: topic_id.clone(), ..Default::default() });
    let partition = v1::PartitionRecord { topic_id, replicas: vec![replica], leader: replica, ..Default::default() };
    let partitions = (0..partition_count).map(|index| v1::PartitionRecord { partition: index, ..partition.clone() });
    std::iter::once(topic).chain(partitions.map(Kind::Partition)).collect()
}

fn config(resource: Resource, name: &str, value: Option<&str>) -> Vec<Kind> {
    let (name, key, value) = (name.into(), "key".into(), value.map(str::to_owned));
    vec![Kind::Config(v1::ConfigRecord { resource: resource.into(), name, key, value })]
}

fn one_of_each_change() -> Vec<Vec<Kind>> {
    let mut changes = vec![
        topic(20, 1, 1),
        topic(20, 2, 2),
        // Moves one partition of a thousand.
        topic(5, 500, 2).split_off(500),
        vec![Kind::TopicRemoved(v1::TopicRemoved { name: "t1".into(), topic_id: vec![1; 16].into() })],
        vec![Kind::Topic(v1::TopicRecord { name: "t2".into(), topic_id: vec![21; 16].into(), ..Default::default() })],
        vec![Kind::Broker(v1::BrokerRecord { id: 4, ..Default::default() })],
        vec![Kind::BrokerRemoved(v1::BrokerRemoved { id: 4 })],
    ];
    for value in [Some("a"), Some("b"), None] {
        let resources =
            [(Resource::Topic, "t3"), (Resource::Broker, ""), (Resource::Broker, "4"), (Resource::Group, "g")];
        changes.extend(resources.map(|(resource, name)| config(resource, name, value)));
    }
    changes
}

#[test]
fn a_change_to_a_large_catalog_writes_only_its_own_bytes() {
    let mut fixture = Fixture::new();
    let base = fixture.file(FILE);
    for change in one_of_each_change() {
        let before = fixture.file(CHANGES_FILE).len();
        fixture.apply(change);
        assert!(stored(&fixture.disk) == fixture.expected() && fixture.file(FILE) == base);
        assert!((1..100).contains(&(fixture.file(CHANGES_FILE).len() - before)));
    }
}

#[test]
fn a_new_leader_writes_nothing() {
    let mut fixture = Fixture::new();
    let operation_count = fixture.disk.operation_count();
    let Some(Kind::Partition(partition)) = topic(1, 1, 1).pop() else { panic!() };
    fixture.apply(vec![Kind::Partition(v1::PartitionRecord { leader: -1, partition_epoch: 1, ..partition })]);
    assert_eq!(fixture.disk.operation_count(), operation_count);
}

/// Method: cut the power after each disk operation of the first append, of a later one, and of the rewrite that ends the changes.
#[test]
fn after_a_power_cut_the_catalog_is_the_old_or_the_new_one() {
    let changes = [topic(20, 1, 1), topic(20, 1, 2), topic(21, 9_000, 1)];
    for (number, change) in changes.iter().enumerate() {
        for step_count in 0.. {
            let mut fixture = Fixture::new();
            changes[..number].iter().for_each(|earlier| fixture.apply(earlier.clone()));
            let old = fixture.expected();
            fixture.disk.power_off_after(step_count);
            fixture.apply(change.clone());
            let (new, is_done) = (fixture.expected(), !fixture.writer.failures.is_failing());
            for survival in [Survival::Kept, Survival::Lost] {
                let found = stored(&fixture.disk.crash(&mut |_| survival));
                assert!(found == new || (!is_done && found == old), "change {number}, after {step_count} steps");
            }
            if is_done {
                assert_eq!(fixture.file(CHANGES_FILE).is_empty(), number == 2);
                break;
            }
        }
    }
}

#[test]
fn a_damaged_frame_ends_the_changes() {
    let mut fixture = Fixture::new();
    fixture.apply(topic(20, 1, 1));
    let (old, len) = (fixture.expected(), fixture.file(CHANGES_FILE).len());
    fixture.apply(topic(21, 1, 1));
    fixture.apply(topic(22, 1, 1));
    for position in [len, len + 12] {
        let disk = fixture.disk.fork();
        disk.corrupt(&Path::new("/").join(CHANGES_FILE), |bytes| bytes[position] ^= 0x80).unwrap();
        assert!(stored(&disk) == old);
    }
}
