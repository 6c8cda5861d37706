//! Compares compacted replicas. Each is cleaned at its own time, so their batches differ, but the last value of each key must not.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use thalweg_client::admin::Admin;
use thalweg_common::format::list;
use thalweg_inspect::compaction::ReplicaCompaction;
use thalweg_model::{NodeId, Offset, TopicName, TopicPartition};

use super::{Comparison, Problem};

/// The cleaners' reports by broker, topic and partition. A broker reports on a whole topic, so its partitions share one request.
#[derive(Default)]
pub(super) struct Statuses(BTreeMap<(NodeId, TopicName), BTreeMap<i32, ReplicaCompaction>>);

impl Statuses {
    /// Of the replicas that are or were compacted.
    pub(super) async fn of(&mut self, admin: &Admin, tp: &TopicPartition, nodes: &[NodeId]) -> Vec<ReplicaCompaction> {
        let mut found = Vec::new();
        for node in nodes {
            let key = (*node, tp.topic.clone());
            if !self.0.contains_key(&key)
                && let Ok(all) = admin.compaction_status(*node, tp.topic.as_str()).await
            {
                self.0.insert(key.clone(), all.into_iter().map(|status| (status.partition, status)).collect());
            }
            found.extend(self.0.get(&key).and_then(|all| all.get(&tp.partition.0)).cloned());
        }
        found
    }
}

impl Comparison {
    /// The batches below `from` are verified already.
    pub(super) async fn compare_compacted(
        &mut self,
        admin: &Admin,
        tp: &TopicPartition,
        from: Offset,
        statuses: &mut Statuses,
    ) {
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
            let known = statuses.of(admin, tp, &self.replicas).await;
            match self.compare_keys(admin, tp, &known).await {
                Ok(()) => return,
                Err(problem) if attempt == ATTEMPTS_MAX => self.problems.push(problem),
                Err(_) => *statuses = Statuses::default(),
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

    async fn compare_keys(
        &mut self,
        admin: &Admin,
        tp: &TopicPartition,
        statuses: &[ReplicaCompaction],
    ) -> Result<(), Problem> {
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
}

/// The first attempt may use the reports that an earlier partition has read.
const ATTEMPTS_MAX: u32 = 4;
