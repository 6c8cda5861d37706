//! Removes share groups that have had no member for the retention of offsets and have no unfinished record.
//!
//! Only a partition's leader knows whether records are waiting. So a group first becomes *overdue*. The leaders of its partitions
//! then keep reporting which of them are *drained*, and the group expires when all are.

use std::collections::BTreeSet;

use thalweg_model::NodeId;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{DrainedReport, ShareExpiry, ShareGroupRecord, ShareKey, SharePartitionRecord, ShareResult};

use super::{add_partitions, group_removals};
use crate::registry::context::Context;
use crate::registry::retention_groups::keeps_offsets;
use crate::registry::state::{State, topic_id};

pub(super) fn expire(state: &State, context: &Context, command: &ShareExpiry, out: &mut Vec<Kind>) {
    for id in BTreeSet::from_iter(&command.group_ids).into_iter().filter(|id| !state.links.holds_group(id)) {
        let Some(group) = state.shares.group(id).filter(|group| group.members.is_empty()) else { continue };
        if state.pauses.get(id).is_some() {
            continue;
        }
        if group.empty_since_ms == 0 || context.time.0.saturating_sub(group.empty_since_ms) < command.retention_ms {
            continue;
        }
        if group.topics().filter_map(|topic| state.topic_name(topic)).any(|topic| keeps_offsets(state, topic, id)) {
            continue;
        }
        // Partitions that were added since the last member left may hold records too.
        let count_before = out.len();
        group.topics().for_each(|topic| add_partitions(state, id, group, topic, out));
        // Without a leader, the last report may be outdated.
        let is_drained = |one: &SharePartitionRecord| one.is_drained && leader(state, one.key.as_ref()).is_some();
        if !group.is_overdue {
            // Reports from an earlier time without members do not count.
            let reported = group.partitions.values().filter(|one| one.is_drained);
            out.extend(
                reported.map(|one| Kind::SharePartition(SharePartitionRecord { is_drained: false, ..one.clone() })),
            );
            out.push(Kind::ShareGroup(ShareGroupRecord { is_overdue: true, ..group.record(id) }));
        } else if out.len() == count_before && group.partitions.values().all(is_drained) {
            out.extend(group_removals(id, group));
        }
    }
}

pub(crate) fn overdue(state: &State, broker: NodeId) -> Vec<ShareResult> {
    let groups = state.shares.groups().filter(|(_, group)| group.is_overdue);
    let partitions = groups.flat_map(|(_, group)| group.partitions.values());
    let led = partitions.filter(|one| leader(state, one.key.as_ref()) == Some(broker));
    led.map(|one| ShareResult { error: None, partition: Some(one.clone()) }).collect()
}

/// Skips partitions that have changed since the broker read them.
pub(super) fn report(state: &State, report: &DrainedReport, out: &mut Vec<Kind>) {
    for reported in &report.partitions {
        let Some(key) = &reported.key else { continue };
        let is_overdue = state.shares.group(&key.group_id).is_some_and(|group| group.is_overdue);
        let is_leader = leader(state, Some(key)) == Some(NodeId(report.leader_id));
        if let Some(stored) =
            state.shares.partition(key).filter(|stored| is_overdue && is_leader && stored.state == reported.state)
        {
            out.push(Kind::SharePartition(SharePartitionRecord { is_drained: reported.is_drained, ..stored.clone() }));
        }
    }
}

/// The group with a retention that starts again at the next check.
pub(crate) fn restarted(group: ShareGroupRecord) -> ShareGroupRecord {
    ShareGroupRecord { empty_since_ms: 0, is_overdue: false, ..group }
}

fn leader(state: &State, key: Option<&ShareKey>) -> Option<NodeId> {
    let key = key?;
    state.partition(topic_id(&key.topic_id).ok()?, key.partition)?.leader
}
