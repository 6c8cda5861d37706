//! Conversions for the messages of consumer groups.

use thalweg_model::TopicId;

use crate::v1::{Assignor, PartitionSet};

impl PartitionSet {
    pub fn new(topic: TopicId, partitions: Vec<i32>) -> PartitionSet {
        let id = u128::from_be_bytes(topic.0);
        PartitionSet { topic_id_high: (id >> 64) as u64, topic_id_low: id as u64, partitions, epochs: Vec::new() }
    }

    pub fn topic_id(&self) -> TopicId {
        TopicId(((u128::from(self.topic_id_high) << 64) | u128::from(self.topic_id_low)).to_be_bytes())
    }
}

impl Assignor {
    /// The name that clients and configurations use.
    pub fn name(self) -> &'static str {
        match self {
            Assignor::Unset | Assignor::Uniform => "uniform",
            Assignor::Range => "range",
            Assignor::Load => "load",
        }
    }

    pub fn from_name(name: &str) -> Option<Assignor> {
        [Assignor::Uniform, Assignor::Range, Assignor::Load].into_iter().find(|assignor| assignor.name() == name)
    }
}
