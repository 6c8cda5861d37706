//! Tells the user of `thalweg topic consume` which partitions it waits for, and limits that wait.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use thalweg_admin::failure::Failure;
use thalweg_admin::gaps::Gaps;
use thalweg_client::Metadata;
use thalweg_model::TopicPartition;
use thalweg_model::collect::CollectTree;

use crate::shared::output::note;

/// The partitions that cannot be read now.
#[derive(Default)]
pub(super) struct Absence {
    gaps: Gaps,
    since: BTreeMap<TopicPartition, Instant>,
}

impl Absence {
    /// Replaces them by `gaps` and those of `wanted` that have no leader. Warns if one is new.
    pub(super) fn update(&mut self, mut gaps: Gaps, wanted: &[TopicPartition], metadata: &Metadata) {
        for tp in wanted {
            let partition = metadata.topic(tp.topic.as_str()).and_then(|topic| topic.partition(tp.partition.0));
            if partition.is_some_and(|partition| partition.leader.is_none()) {
                gaps.add_leaderless(tp.clone());
            }
        }
        if gaps.partitions.keys().any(|tp| !self.contains(tp)) {
            gaps.notes("cannot be read for now").iter().for_each(|line| note(&format!("warning: {line}")));
        }

        let since = |tp| self.since.get(tp).copied().unwrap_or_else(Instant::now);
        self.since = gaps.partitions.keys().map(|tp| (tp.clone(), since(tp))).collect_tree();
        self.gaps = gaps;
    }

    pub(super) fn contains(&self, tp: &TopicPartition) -> bool {
        self.since.contains_key(tp)
    }

    /// For a command that has nothing else left to read.
    ///
    /// # Errors
    /// Partitions are absent, and each has been for `timeout`.
    pub(super) fn check(&self, timeout: Duration) -> Result<(), Failure> {
        if self.since.values().any(|since| since.elapsed() < timeout) {
            return Ok(());
        }
        self.gaps.check("were not read to the end")
    }
}
