//! The stored topics, with their indexes.

use std::collections::BTreeSet;

use thalweg_model::TopicId;
use thalweg_proto::v1::Record;
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::record::Kind;

use super::{State, Topic};
use crate::registry::persistent::{Map, Set};

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct TopicTable {
    by_name: Map<String, Topic>,
    names: Map<TopicId, String>,
    /// Each [`Topic::flushed_index`] above 0.
    flushed: Set<(u64, TopicId)>,
    /// The names that contain '.', each after the form in which '_' replaces it.
    dotted: Set<(String, String)>,
}

impl State {
    pub fn topic(&self, name: &str) -> Option<&Topic> {
        self.topics.by_name.get(name)
    }

    pub fn topic_name(&self, id: TopicId) -> Option<&str> {
        self.topics.names.get(&id).map(String::as_str)
    }

    pub fn topics(&self) -> impl Iterator<Item = (&str, &Topic)> {
        self.topics.by_name.iter().map(|(name, topic)| (name.as_str(), topic))
    }

    /// Those whose names start with `prefix`.
    pub(crate) fn topics_under<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Topic> {
        let from = self.topics.by_name.range(prefix.to_owned()..);
        from.take_while(move |(name, _)| name.starts_with(prefix)).map(|(_, topic)| topic)
    }

    pub(crate) fn topic_count(&self) -> usize {
        self.topics.by_name.size()
    }

    /// The first topic whose name equals `name` if '.' and '_' count as one character.
    pub(crate) fn colliding_topic(&self, name: &str) -> Option<&str> {
        let plain = name.replace('.', "_");
        let dotted = self.topics.dotted.range((plain.clone(), String::new())..).next();
        let dotted = dotted.filter(|(other, _)| *other == plain).map(|(_, name)| name);
        dotted.or_else(|| Some(self.topics.by_name.get_key_value(&plain)?.0)).map(String::as_str)
    }

    /// The lowest [`Topic::flushed_index`] above `index`.
    pub(crate) fn next_flushed_index(&self, index: u64) -> Option<u64> {
        self.topics.flushed.range((index.checked_add(1)?, TopicId([0; 16]))..).next().map(|(index, _)| *index)
    }

    /// The topics that these configuration records can affect, in order of name. A broker's configuration can affect all.
    pub(crate) fn topics_affected_by(&self, configs: &[Record]) -> Vec<(&str, &Topic)> {
        let mut names = BTreeSet::new();
        for record in configs {
            match &record.kind {
                Some(Kind::Config(config)) if config.resource() == Resource::Broker => return self.topics().collect(),
                Some(Kind::Config(config)) => names.extend([config.name.as_str()]),
                _ => {}
            }
        }
        let topics = names.into_iter().filter_map(|name| self.topics.by_name.get_key_value(name));
        topics.map(|(name, topic)| (name.as_str(), topic)).collect()
    }
}

impl TopicTable {
    pub(super) fn insert(&mut self, name: &str, topic: Topic) {
        self.remove(name, topic.id);
        if topic.flushed_index > 0 {
            self.flushed.insert_mut((topic.flushed_index, topic.id));
        }
        if name.contains('.') {
            self.dotted.insert_mut((name.replace('.', "_"), name.to_owned()));
        }
        self.names.insert_mut(topic.id, name.to_owned());
        self.by_name.insert_mut(name.to_owned(), topic);
    }

    pub(super) fn remove(&mut self, name: &str, id: TopicId) {
        if let Some(topic) = self.by_name.get(name) {
            self.flushed.remove_mut(&(topic.flushed_index, topic.id));
            self.dotted.remove_mut(&(name.replace('.', "_"), name.to_owned()));
        }
        self.by_name.remove_mut(name);
        self.names.remove_mut(&id);
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Kind> {
        self.by_name.iter().map(|(name, topic)| Kind::Topic(topic.to_record(name)))
    }
}
