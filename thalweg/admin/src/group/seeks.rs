//! Moves the offsets of many consumer groups without members to one position.
//!
//! The groups share their reads and their commits.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_calls::{GroupSeek, seek_groups};
use thalweg_client::admin::{GroupDescription, GroupKind};
use thalweg_client::consumer::CommittedOffset;
use thalweg_client::{Client, ClientError, Isolation, OffsetSpec};
use thalweg_common::text::shell_word;
use thalweg_model::collect::CollectTree;
use thalweg_model::{Offset, TopicPartition};

use super::history::GroupHistory;
use super::partial_reset::{self, RefusedReset};
use super::seek::{Moves, plan_moves, without_offsets};
use super::undo;
use crate::Notes;
use crate::failure::Failure;
use crate::gaps::Gaps;
use crate::position::{LogOffsets, Position};
use crate::selection::{Selection, existing};

pub struct Seeks<'a> {
    pub to: Position,
    /// Empty for every partition in which a group has an offset.
    pub topics: &'a [Selection],
    pub dry_run: bool,
    /// A relative position counts from the log's end where a group has no offset.
    pub counts_from_end: bool,
}

/// What the groups read together.
struct Shared {
    /// `None` if no topics are selected.
    selected: Option<BTreeSet<TopicPartition>>,
    /// `None` if some other partition cannot be read. Then each group asks for its own, and only those that have it fail.
    logs: Option<LogOffsets>,
    /// The partitions that did not answer in time. No group waits for them again.
    unavailable: BTreeMap<TopicPartition, ClientError>,
}

impl Seeks<'_> {
    /// A result for each group, in their order. The cluster refuses the commit for a group that has got a member meanwhile.
    pub async fn run(
        &self,
        client: &Client,
        groups: &[&GroupDescription],
        notes: &mut Notes,
    ) -> Result<Vec<Result<Moves, Failure>>, Failure> {
        let admin = client.admin();
        let stored = admin.offsets_of_groups(&Vec::from_iter(groups.iter().map(|one| one.group_id.clone()))).await;
        let selected = if self.topics.is_empty() { None } else { Some(existing(&admin, self.topics).await?) };
        let mut gaps = Gaps::default();
        let logs = match &selected {
            Some(selected) => Some(self.logs(client, selected).await?),
            None => {
                let all = stored.values().flatten().flat_map(BTreeMap::keys).cloned().collect_tree();
                self.available_logs(client, all, &mut gaps).await
            }
        };

        let shared = Shared { selected, logs, unavailable: gaps.partitions };
        let mut results = Vec::new();
        for group in groups {
            results.push(match &stored[&group.group_id] {
                Ok(committed) => self.plan(client, &shared, group, committed, notes).await,
                Err(error) => Err(error.clone().into()),
            });
        }
        if self.dry_run {
            return Ok(results);
        }

        let (mut indexes, mut seeks) = (Vec::new(), Vec::new());
        for (index, (group, result)) in groups.iter().zip(&results).enumerate() {
            let (Ok(moves), Ok(committed)) = (result, &stored[&group.group_id]) else { continue };
            let history = GroupHistory { had_members: !group.protocol_type.is_empty(), offsets: committed };
            let offsets = moves.iter().map(|(tp, step)| (tp, step.to, history.metadata_after_seek(tp))).collect();
            indexes.push(index);
            seeks.push(GroupSeek { group, offsets });
        }
        let committed = seek_groups(&admin, &seeks).await;
        let (mut moved, mut refused, mut refused_indexes) = (Vec::new(), Vec::new(), Vec::new());
        for (index, result) in indexes.into_iter().zip(committed) {
            let (group, Ok(moves)) = (&groups[index].group_id, &results[index]) else { continue };
            if let Err(error) = result {
                refused.push(RefusedReset { group, kind: GroupKind::Classic, moves, error });
                refused_indexes.push(index);
            } else if moves.values().any(|step| step.from != Some(step.to)) {
                moved.push(group.clone());
            }
        }
        let failures = partial_reset::failures(&admin, refused, notes).await;
        for (index, failure) in refused_indexes.into_iter().zip(failures) {
            results[index] = Err(failure);
        }
        notes.extend(undo::notes(&admin, &moved).await);
        Ok(results)
    }

    async fn plan(
        &self,
        client: &Client,
        shared: &Shared,
        group: &GroupDescription,
        committed: &BTreeMap<TopicPartition, CommittedOffset>,
        notes: &mut Notes,
    ) -> Result<Moves, Failure> {
        let with_offsets: BTreeSet<TopicPartition> = committed.keys().cloned().collect_tree();
        let partitions = shared.selected.as_ref().unwrap_or(&with_offsets);
        if partitions.is_empty() {
            return Err(without_offsets(&group.group_id));
        }
        if let Some(error) = partitions.iter().find_map(|tp| shared.unavailable.get(tp)) {
            return Err(Failure::from(error.clone()).at(&format!("group {}", shell_word(&group.group_id))));
        }
        let logs = match &shared.logs {
            Some(logs) => logs,
            None => &self.logs(client, partitions).await?,
        };
        let origin = |tp: &TopicPartition, from: Option<Offset>| from.or(logs.end(tp).filter(|_| self.counts_from_end));
        plan_moves(logs, partitions, committed, origin, notes)
    }

    /// Waits for all partitions, and then leaves out those that do not answer, which `gaps` gets.
    async fn available_logs(
        &self,
        client: &Client,
        mut partitions: BTreeSet<TopicPartition>,
        gaps: &mut Gaps,
    ) -> Option<LogOffsets> {
        if let Ok(logs) = self.logs(client, &partitions).await {
            return Some(logs);
        }
        gaps.offsets(client, &partitions, OffsetSpec::Latest, Isolation::ReadUncommitted).await.ok()?;
        partitions.retain(|tp| !gaps.partitions.contains_key(tp));
        self.logs(client, &partitions).await.ok()
    }

    async fn logs(&self, client: &Client, partitions: &BTreeSet<TopicPartition>) -> Result<LogOffsets, Failure> {
        LogOffsets::ask(client, partitions, self.to, Isolation::ReadUncommitted).await
    }
}
