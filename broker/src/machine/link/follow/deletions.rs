//! Finds the offsets and groups that the link has written and that the source has since deleted.
//!
//! Only a response about the group counts, never its absence from a list. The offsets of a topic that was deleted or hidden at the
//! source are absent too, so the source must list the topic between two such responses.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use thalweg_model::MonoTime;
use thalweg_model::collect::CollectTree;
use thalweg_proto::v1;

use super::findings::Findings;
use super::offsets::SourceGroup;
use super::{Catalog, Local, warning};

#[derive(Debug, Default)]
pub(crate) struct Deletions {
    groups: BTreeMap<String, Held>,
    pub findings: Findings,
}

#[derive(Debug, Default)]
struct Held {
    is_share: bool,
    /// By local topic id and partition: since when the source has not had the offset.
    offsets: BTreeMap<(Bytes, i32), Option<MonoTime>>,
}

impl Deletions {
    pub(crate) fn written(&mut self, group: &v1::SourceGroup) {
        let held = self.groups.entry(group.group_id.clone()).or_default();
        held.is_share = group.is_share_group;
        for offset in &group.offsets {
            held.offsets.entry((offset.topic_id.clone(), offset.partition)).or_default();
        }
    }

    pub(crate) fn deleted(&mut self, group: &v1::SourceGroup) {
        let Some(held) = self.groups.get_mut(&group.group_id) else { return };
        for offset in &group.offsets {
            held.offsets.remove(&(offset.topic_id.clone(), offset.partition));
        }
        if held.offsets.is_empty() {
            self.groups.remove(&group.group_id);
        }
    }

    /// The groups to ask for even if the source does not list them, and whether each is a share group.
    pub(crate) fn held_groups(&self, local: &Local, catalog: &Catalog) -> BTreeMap<String, bool> {
        let topics = intact_topics(local, catalog);
        let held = self
            .groups
            .iter()
            .filter(|(_, held)| held.offsets.is_empty() || held.offsets.keys().any(|(id, _)| topics.contains_key(id)));
        held.map(|(id, held)| (id.clone(), held.is_share)).collect_tree()
    }

    /// The offsets to delete. `groups` were read after `catalog`.
    pub(crate) fn observe(
        &mut self,
        now: MonoTime,
        local: &Local,
        catalog: &Catalog,
        groups: &[SourceGroup],
    ) -> Vec<v1::SourceGroup> {
        let topics = intact_topics(local, catalog);
        let read: BTreeMap<_, _> = groups.iter().map(|group| (&group.id, group)).collect_tree();
        // Without offsets, a group is here for its subscription alone.
        let lacks_subscriptions = |group: &&SourceGroup| group.offsets.is_ok() && group.subscription.is_none();
        self.groups.retain(|id, held| {
            !held.offsets.is_empty() || !(held.is_share || read.get(id).is_some_and(lacks_subscriptions))
        });
        self.findings = Findings::default();
        let mut deleted = Vec::new();
        for (id, held) in &mut self.groups {
            let present = read.get(id).and_then(|group| {
                let offsets = group.offsets.as_ref().ok()?.iter().filter(|_| group.is_share == held.is_share);
                Some(offsets.map(|one| (one.topic.as_str(), one.partition)).collect_tree::<BTreeSet<_>>())
            });
            let mut offsets = Vec::new();
            for ((topic_id, partition), absent_since) in &mut held.offsets {
                let lacks = |name: &&str| present.as_ref().is_some_and(|all| !all.contains(&(*name, *partition)));
                let Some(name) = topics.get(topic_id).copied().filter(lacks) else {
                    *absent_since = None;
                    continue;
                };
                if now.since(*absent_since.get_or_insert(now)) >= CONFIRMATION {
                    offsets.push(v1::SourceOffset {
                        topic_id: topic_id.clone(),
                        partition: *partition,
                        ..Default::default()
                    });
                } else {
                    self.findings.doubt(name, warning("group", id, "the source has just deleted its offsets"));
                }
            }
            let is_gone = |group: &&SourceGroup| {
                group.offsets.as_ref().is_ok_and(Vec::is_empty) && group.subscription == Some(Default::default())
            };
            if !offsets.is_empty() || (held.offsets.is_empty() && read.get(id).is_some_and(is_gone)) {
                offsets.truncate(OFFSETS_MAX);
                deleted.push(v1::SourceGroup {
                    group_id: id.clone(),
                    is_share_group: held.is_share,
                    offsets,
                    ..Default::default()
                });
            }
        }
        deleted
    }
}

/// By local id, the copied topics that the source still has.
fn intact_topics<'a>(local: &'a Local, catalog: &Catalog) -> BTreeMap<&'a Bytes, &'a str> {
    let intact = local.topics.iter().filter(|(name, topic)| {
        let source =
            catalog.get(*name).filter(|source| source.partition_count.is_some() && !topic.is_recreated(source));
        source.is_some() && topic.is_copied() && topic.failure.is_none()
    });
    intact.map(|(name, topic)| (&topic.record.topic_id, name.as_str())).collect_tree()
}

/// The broker that lists the topics may learn of a deletion later than the group's coordinator.
const CONFIRMATION: Duration = Duration::from_secs(5);
/// Of one group in one round.
const OFFSETS_MAX: usize = 10_000;
