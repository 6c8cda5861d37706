//! Compares compacted replicas. Each is cleaned at its own time, so their batches differ, but the last value of each key must not.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use thalweg_client::admin::Admin;
use thalweg_common::format::list;
use thalweg_inspect::compaction::ReplicaCompaction;
use thalweg_model::{NodeId, Offset, TopicPartition};

use super::{Comparison, Problem};

impl Comparison {
    pub(super) async fn is_compacted(&self, admin: &Admin, tp: &TopicPartition) -> bool {
        !self.statuses(admin, tp).await.is_empty()
    }

    /// The batches below `from` are verified already.
    pub(super) async fn compare_compacted(&mut self, admin: &Admin, tp: &TopicPartition, from: Offset) {
        let checks = join_all(self.replicas.iter().map(|node| self.check_batches(admin, tp, *node, from))).await;
        self.bytes += checks.iter().flatten().max().unwrap_or(&0);
        for (node, check) in std::mem::take(&mut self.replicas).into_iter().zip(checks) {
            match check {
                Ok(_) => self.replicas.push(node),
                Err(problem) => self.problems.push(problem),
            }
        }
        // Between choosing the range and reading it, retention may pass its start, or a cleaner its end.
        for attempt in 1..=ATTEMPTS_MAX {
            match self.compare_keys(admin, tp).await {
                Ok(()) => return,
                Err(problem) if attempt == ATTEMPTS_MAX => self.problems.push(problem),
                Err(_) => {}
            }
        }
    }

    /// Returns the bytes that it verified.
    async fn check_batches(
        &self,
        admin: &Admin,
        tp: &TopicPartition,
        node: NodeId,
        mut from: Offset,
    ) -> Result<u64, Problem> {
        let mut bytes = 0;
        while from < self.offsets.end {
            let step = admin.verify_replica(node, tp, from..self.offsets.end).await?;
            if let Some(damage) = step.damage {
                return Err(Problem::damage(node, &damage));
            }
            if step.next_offset <= from.0 {
                let text = format!("broker {node}: the log was truncated to offset {from} during the check");
                return Err(Problem::Passing(text));
            }
            (from, bytes) = (Offset(step.next_offset), bytes + step.bytes);
        }
        Ok(bytes)
    }

    async fn compare_keys(&mut self, admin: &Admin, tp: &TopicPartition) -> Result<(), Problem> {
        let statuses = self.statuses(admin, tp).await;
        let start = statuses.iter().map(|status| Offset(status.log_start_offset)).fold(self.offsets.start, Offset::max);
        let end = statuses.iter().map(|status| Offset(status.last_stable_offset)).min().unwrap_or(self.offsets.end);
        self.offsets = start..end;
        let digests = join_all(self.replicas.iter().map(|node| admin.key_digest(*node, tp, start..end))).await;
        let mut groups: BTreeMap<_, Vec<NodeId>> = BTreeMap::new();
        for (node, digest) in self.replicas.iter().zip(digests) {
            groups.entry(digest?).or_default().push(*node);
        }
        if groups.len() <= 1 {
            return Ok(());
        }
        let sides: Vec<String> =
            groups.iter().map(|(digest, nodes)| format!("{} ({} keys)", list(nodes), digest.key_count)).collect();
        Err(Problem::Lasting(format!(
            "brokers {} differ in the last value of a key; replace a copy with `thalweg partition rebuild {}:{} --broker ID`",
            sides.join(" and "),
            tp.topic,
            tp.partition
        )))
    }

    /// Of the replicas that are or were compacted.
    async fn statuses(&self, admin: &Admin, tp: &TopicPartition) -> Vec<ReplicaCompaction> {
        let calls = self.replicas.iter().map(|node| admin.compaction_status(*node, tp.topic.as_str()));
        let statuses = join_all(calls).await.into_iter().flatten().flatten();
        statuses.filter(|status| status.partition == tp.partition.0).collect()
    }
}

const ATTEMPTS_MAX: u32 = 3;
