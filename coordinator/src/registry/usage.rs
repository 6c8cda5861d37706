//! How many bytes the registries hold of the data whose size clients choose, and the limits on that.
//!
//! The leader checks these limits before it proposes a change. Changes that are in progress at the same time can exceed one a
//! little. A change that frees space always passes.

use thalweg_model::ErrorCode;
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{CommitOffset, GroupCommit, GroupRecord, KafkaError};

use super::error;
use super::state::State;

/// Derived from the records, so it is equal on all nodes and is not stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    /// Of topics and brokers.
    config_bytes: usize,
    /// Counted apart, so that a user who may configure only groups cannot block the configuration of topics.
    group_config_bytes: usize,
    /// What ListGroups returns of classic and consumer groups.
    group_bytes: usize,
    offset_metadata_bytes: usize,
}

impl Usage {
    /// The usage once `record` has changed `state`.
    #[must_use]
    pub(crate) fn with(mut self, state: &State, record: &Kind) -> Usage {
        let stored_group = |id: &str| state.group(id).map_or(0, listed_bytes);
        // Most clusters store no metadata, and then a commit needs no lookup.
        let has_metadata = self.offset_metadata_bytes > 0;
        let stored_metadata = |group: &str, topic: &str, partition| {
            let stored = has_metadata.then(|| state.offset(group, topic, partition)).flatten();
            stored.map_or(0, |stored| stored.metadata.len())
        };
        let (total, removed, added) = match record {
            Kind::Config(config) => {
                let bytes = |value: &String| setting_bytes(&config.name, &config.key, value);
                let stored = state.config(config.resource(), &config.name).and_then(|set| set.get(&config.key));
                let is_group = config.resource() == Resource::Group;
                let total = if is_group { &mut self.group_config_bytes } else { &mut self.config_bytes };
                (total, stored.map_or(0, bytes), config.value.as_ref().map_or(0, bytes))
            }
            Kind::Group(group) => (&mut self.group_bytes, stored_group(&group.group_id), listed_bytes(group)),
            Kind::GroupRemoved(group) => (&mut self.group_bytes, stored_group(&group.group_id), 0),
            Kind::Offset(new) => {
                let removed = stored_metadata(&new.group_id, &new.topic, new.partition);
                (&mut self.offset_metadata_bytes, removed, new.metadata.len())
            }
            Kind::OffsetRemoved(old) => {
                (&mut self.offset_metadata_bytes, stored_metadata(&old.group_id, &old.topic, old.partition), 0)
            }
            _ => return self,
        };
        *total = (*total + added).saturating_sub(removed);
        self
    }

    /// The usage once a new topic has this setting.
    #[must_use]
    pub(crate) fn with_setting(self, topic: &str, key: &str, value: &str) -> Usage {
        Usage { config_bytes: self.config_bytes + setting_bytes(topic, key, value), ..self }
    }

    /// The usage once there is one more group.
    #[must_use]
    pub(crate) fn with_group(self, id: &str) -> Usage {
        Usage { group_bytes: self.group_bytes + ROW_BYTES + id.len(), ..self }
    }

    /// Refuses a change from this usage to `after` if it grows a registry beyond its limit.
    pub(crate) fn check(self, after: Usage) -> Result<(), KafkaError> {
        let rows = [
            (self.config_bytes, after.config_bytes, CONFIG_BYTES_MAX, "settings of topics and brokers"),
            (self.group_config_bytes, after.group_config_bytes, GROUP_CONFIG_BYTES_MAX, "group configurations"),
            (self.group_bytes, after.group_bytes, GROUP_BYTES_MAX, "groups' names"),
        ];
        let Some((_, _, max, name)) = rows.into_iter().find(|(before, after, max, _)| after > before.max(max)) else {
            return Ok(());
        };
        let message = format!("a cluster holds at most {} MiB of {name}; delete some", max >> 20);
        Err(error(ErrorCode::PolicyViolation, message))
    }

    /// Consumers whose metadata does not grow go on committing when the limit is reached.
    pub(crate) fn check_metadata(self, state: &State, commit: &GroupCommit) -> Result<(), KafkaError> {
        let grows = |new: &CommitOffset| {
            let stored = state.offset(&commit.group_id, &new.topic, new.partition);
            new.metadata.len() > stored.map_or(0, |stored| stored.metadata.len())
        };
        if self.offset_metadata_bytes < OFFSET_METADATA_BYTES_MAX || !commit.offsets.iter().any(grows) {
            return Ok(());
        }
        let mib = OFFSET_METADATA_BYTES_MAX >> 20;
        let message = format!("a cluster holds at most {mib} MiB of offset metadata; commit less, or delete groups");
        Err(error(ErrorCode::OffsetMetadataTooLarge, message))
    }
}

fn setting_bytes(name: &str, key: &str, value: &str) -> usize {
    ROW_BYTES + name.len() + key.len() + value.len()
}

fn listed_bytes(group: &GroupRecord) -> usize {
    ROW_BYTES + group.group_id.len() + group.protocol_type.len()
}

/// Counted for each setting and group, which bounds their number too.
const ROW_BYTES: usize = 64;
const CONFIG_BYTES_MAX: usize = 256 << 20;
const GROUP_CONFIG_BYTES_MAX: usize = 64 << 20;
/// Half of the largest response about groups, so that they can always be listed.
const GROUP_BYTES_MAX: usize = 128 << 20;
const OFFSET_METADATA_BYTES_MAX: usize = 1 << 30;

#[cfg(test)]
mod tests {
    use thalweg_proto::v1::{ConfigRecord, GroupRemoved, OffsetRecord, OffsetRemoved, Record};

    use super::*;

    #[test]
    fn the_usage_follows_additions_replacements_and_removals() {
        let (group_id, topic) = ("g".to_owned(), "t".to_owned());
        let setting = |resource: Resource, value: Option<&str>| {
            let value = value.map(str::to_owned);
            Kind::Config(ConfigRecord { resource: resource.into(), name: "n".into(), key: "k".into(), value })
        };
        let offset = |metadata: &str| {
            let (group_id, topic) = (group_id.clone(), topic.clone());
            Kind::Offset(OffsetRecord { group_id, topic, metadata: metadata.into(), ..Default::default() })
        };
        let mut state = State::default();
        let mut replay = |kinds: Vec<Kind>| {
            kinds.into_iter().for_each(|kind| state.replay_record(&Record { kind: Some(kind) }).unwrap());
            state.usage()
        };
        for value in ["first", "v"] {
            let group = GroupRecord { group_id: group_id.clone(), protocol_type: value.into(), ..Default::default() };
            let settings = [Resource::Topic, Resource::Group].map(|resource| setting(resource, Some(value)));
            let usage = replay([settings, [Kind::Group(group), offset(value)]].concat());
            let (config_bytes, group_bytes) = (66 + value.len(), 65 + value.len());
            let offset_metadata_bytes = value.len();
            assert_eq!(
                usage,
                Usage { config_bytes, group_config_bytes: config_bytes, group_bytes, offset_metadata_bytes }
            );
        }
        let removals = vec![
            setting(Resource::Topic, None),
            setting(Resource::Group, None),
            Kind::OffsetRemoved(OffsetRemoved { group_id: group_id.clone(), topic: topic.clone(), partition: 0 }),
            Kind::GroupRemoved(GroupRemoved { group_id: group_id.clone() }),
        ];
        assert_eq!(replay(removals), Usage::default());
    }

    #[test]
    fn a_registry_above_its_limit_may_shrink_and_does_not_block_the_others() {
        let full = Usage { group_bytes: GROUP_BYTES_MAX + 2, ..Usage::default() };
        assert!(full.check(full.with_group("g")).unwrap_err().message.contains("128 MiB of groups"));
        assert_eq!(full.check(Usage { group_bytes: GROUP_BYTES_MAX + 1, ..full }), Ok(()));
        assert_eq!(full.check(full.with_setting("t", "k", "v")), Ok(()));

        let full = Usage { offset_metadata_bytes: OFFSET_METADATA_BYTES_MAX, ..Usage::default() };
        let may_commit = |metadata: &str| {
            let offsets = vec![CommitOffset { metadata: metadata.into(), ..Default::default() }];
            full.check_metadata(&State::default(), &GroupCommit { offsets, ..Default::default() }).is_ok()
        };
        assert_eq!([may_commit(""), may_commit("m")], [true, false]);
    }
}
