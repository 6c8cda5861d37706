//! Lists the latest changes to what the topic catalog holds, so that its writer need not compare whole images.

use std::collections::BTreeSet;

use rpds::RedBlackTreeMapSync;
use thalweg_model::{PartitionIndex, TopicId};

use super::ConfigScope;

/// The part of the catalog that has changed. The image has its new value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Edit {
    /// The feature level, or the set of brokers.
    Cluster,
    /// A topic was created or deleted, or got more partitions.
    Topic(TopicId),
    /// The replicas of an existing partition changed.
    Partition(TopicId, PartitionIndex),
    /// With the key.
    Config(ConfigScope, String),
    /// The group id and the key.
    GroupConfig(String, String),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Edits {
    /// By number. Invariant: consecutive, and the last is `version - 1`.
    recent: RedBlackTreeMapSync<u64, Edit>,
    version: u64,
}

impl Edits {
    /// Rises with every edit.
    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// `None` if the list does not reach back that far.
    pub(crate) fn since(&self, version: u64) -> Option<BTreeSet<&Edit>> {
        (self.first()..=self.version)
            .contains(&version)
            .then(|| self.recent.range(version..).map(|(_, edit)| edit).collect())
    }

    pub(super) fn push(&mut self, edit: Edit) {
        if self.recent.size() == COUNT_MAX {
            self.recent.remove_mut(&self.first());
        }
        self.recent.insert_mut(self.version, edit);
        self.version += 1;
    }

    /// For a whole new image, in which anything may differ.
    pub(super) fn after_gap(&self) -> Edits {
        Edits { recent: RedBlackTreeMapSync::default(), version: self.version + 1 }
    }

    fn first(&self) -> u64 {
        self.version - self.recent.size() as u64
    }
}

/// After more edits than this between two writes, the catalog is written whole.
const COUNT_MAX: usize = 10_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_that_has_missed_an_edit_gets_no_list() {
        let mut edits = Edits::default();
        edits.push(Edit::Topic(TopicId::ZERO));
        (0..COUNT_MAX).for_each(|_| edits.push(Edit::Cluster));
        assert_eq!((edits.since(0), edits.since(1)), (None, Some(BTreeSet::from([&Edit::Cluster]))));
        assert_eq!(edits.since(edits.version()), Some(BTreeSet::new()));
        assert_eq!(edits.after_gap().since(edits.version()), None);
    }
}
