//! `__consumer_offsets`: a compacted topic into which its leader copies the coordinators' groups and offsets while it has readers.
//!
//! See docs/internals/decisions/0013.

pub(crate) mod format;

use std::collections::BTreeMap;

use siphasher::sip128::SipHasher13;
use thalweg_proto::v1;

use self::format::Entry;
use crate::machine::image::{ConfigScope, Image};

/// Only the brokers may create a topic of this name.
pub(crate) const NAME: &str = "__consumer_offsets";

/// Whether `name` is this topic and the brokers write it. An ordinary topic that has the name from an earlier release is left alone.
pub(crate) fn is_managed(image: &Image, name: &str) -> bool {
    let policy = || image.overrides(&ConfigScope::Topic(NAME.to_owned())).get(POLICY.0);
    name == NAME
        && image.topic(NAME).is_some_and(|topic| topic.partitions.len() == 1)
        && policy().is_some_and(|policy| policy == POLICY.1)
}

pub(crate) fn new_topic() -> v1::NewTopic {
    // Small segments keep the uncompacted part short. A crash must not lose records, because their offsets would be used again.
    let configs = [POLICY, ("segment.bytes", SIZE), ("max.message.bytes", SIZE), ("durability", "flushed")];
    v1::NewTopic {
        name: NAME.to_owned(),
        partitions: 1,
        replication_factor: -1,
        configs: configs.map(|(key, value)| v1::ConfigEntry { key: key.into(), value: Some(value.into()) }).to_vec(),
        ..Default::default()
    }
}

/// The keys that have a value in the log and that the coordinator has not named yet. It keeps hashes: about 40 bytes a key.
#[derive(Debug, Default)]
pub(crate) struct Unconfirmed(BTreeMap<(u64, u64), u64>);

impl Unconfirmed {
    /// Takes the records of the log, in order.
    pub(crate) fn read(&mut self, key: &[u8], value: Option<&[u8]>) {
        match value.filter(|_| format::is_key(key)) {
            Some(value) => self.0.insert(hash(key), hash(value).0),
            None => self.0.remove(&hash(key)),
        };
    }

    /// Confirms the entry's key. Returns whether the log has the entry's value already.
    pub(crate) fn confirm(&mut self, entry: &Entry) -> bool {
        let logged = if self.is_empty() { None } else { self.0.remove(&hash(&entry.key)) };
        logged.is_some_and(|logged| entry.value.as_ref().is_some_and(|value| hash(value).0 == logged))
    }

    /// After the first round, the remaining keys were deleted. True once for each of them.
    pub(crate) fn take_deleted(&mut self, key: &[u8]) -> bool {
        self.0.remove(&hash(key)).is_some()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

fn hash(bytes: &[u8]) -> (u64, u64) {
    SipHasher13::new().hash(bytes).as_u64()
}

pub(crate) const READ_ONLY: &str = "__consumer_offsets is read-only: the brokers create it when a client asks for its metadata, and \
                             copy the groups' offsets into it; to change an offset, use `thalweg group seek`";
const POLICY: (&str, &str) = ("cleanup.policy", "compact");
/// Twice the largest record of a group.
const SIZE: &str = "16777216";

#[cfg(test)]
mod tests {
    use thalweg_proto::v1::record::Kind;

    use super::*;
    use crate::machine::image::ImageBuilder;

    fn entry(name: u8, value: Option<u8>) -> Entry {
        Entry { key: vec![0, 1, name], value: value.map(|value| vec![value]) }
    }

    #[test]
    fn only_differences_from_the_log_are_written() {
        let log = [(1, Some(1)), (2, Some(1)), (3, Some(1)), (4, Some(1)), (2, Some(2)), (3, None), (5, Some(1))];
        let mut unconfirmed = Unconfirmed::default();
        for Entry { key, value } in log.map(|(name, value)| entry(name, value)) {
            unconfirmed.read(&key, value.as_deref());
        }
        unconfirmed.read(b"of another writer", Some(b"x"));
        assert_eq!([1, 2, 3, 6].map(|name| unconfirmed.confirm(&entry(name, Some(1)))), [true, false, false, false]);
        let deleted = [1, 2, 3, 4, 4, 5].into_iter().filter(|name| unconfirmed.take_deleted(&[0, 1, *name]));
        assert_eq!(deleted.collect::<Vec<_>>(), [4, 5]);
        assert!(unconfirmed.is_empty());
    }

    #[test]
    fn an_ordinary_topic_of_this_name_is_left_alone() {
        let managed = |partition_count, policy: &str| {
            let topic_id = bytes::Bytes::from_static(&[1; 16]);
            let (name, key, value) = (NAME.to_owned(), POLICY.0.to_owned(), Some(policy.to_owned()));
            let mut kinds = vec![
                Kind::Topic(v1::TopicRecord { name: name.clone(), topic_id: topic_id.clone(), ..Default::default() }),
                Kind::Config(v1::ConfigRecord { name, key, value, ..Default::default() }),
            ];
            kinds.extend((0..partition_count).map(|partition| {
                Kind::Partition(v1::PartitionRecord { topic_id: topic_id.clone(), partition, ..Default::default() })
            }));
            let records = kinds.into_iter().map(|kind| v1::Record { kind: Some(kind) }).collect();
            let mut builder = ImageBuilder::default();
            builder.apply(v1::FeedItem { records, ..Default::default() });
            is_managed(&builder.image(), NAME)
        };
        assert!(managed(1, "compact"));
        assert!(!managed(2, "compact") && !managed(1, "delete"));
    }
}
