//! The limits on topic prefixes in an image.

use std::ops::Bound;

use thalweg_inspect::limit::Limit;
use thalweg_proto::v1::LimitRecord;

use super::{Image, TopicImage};

impl Image {
    pub(super) fn apply_limit(&mut self, record: &LimitRecord) {
        for (table, belongs) in [(&mut self.limits, !record.is_removal()), (&mut self.full_limits, record.is_full)] {
            if belongs {
                table.insert_mut(record.name.clone(), record.clone());
            } else {
                table.remove_mut(&record.name);
            }
        }
    }

    /// A limit that refuses the topic's produced records.
    pub(crate) fn full_limit(&self, topic: &str) -> Option<&LimitRecord> {
        self.full_limits.values().find(|limit| limit.covers(topic))
    }

    /// The topics that a limit covers, each once.
    pub(crate) fn limited_topics<'a>(&'a self, limit: &'a LimitRecord) -> impl Iterator<Item = &'a TopicImage> {
        limit.roots().flat_map(move |prefix| {
            let from = self.topics.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
            from.map(|(_, topic)| &**topic).take_while(move |topic| topic.name.as_str().starts_with(prefix))
        })
    }
}

pub(crate) fn to_record(limit: Limit) -> LimitRecord {
    let Limit { name, prefixes, partitions, min_replicas, bytes } = limit;
    LimitRecord { name, prefixes, partitions, min_replicas: min_replicas.map(u32::from), bytes, is_full: false }
}

pub(crate) fn from_record(record: &LimitRecord) -> Limit {
    let LimitRecord { name, prefixes, partitions, min_replicas, bytes, is_full: _ } = record.clone();
    let min_replicas = min_replicas.map(|count| u16::try_from(count).unwrap_or(u16::MAX));
    Limit { name, prefixes, partitions, min_replicas, bytes }
}
