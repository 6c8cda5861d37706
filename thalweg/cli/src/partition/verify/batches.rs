//! Compares the checksums of the replicas' batches, one step of each partition in a round.

use std::collections::BTreeMap;

use thalweg_client::ClientError;
use thalweg_client::admin::Admin;
use thalweg_common::format::list;
use thalweg_inspect::replicas::ReplicaChecksum;
use thalweg_model::{NodeId, Offset, TopicPartition};

use super::compacted::Statuses;
use super::{Comparison, Problem};
use crate::partition::offset_range;

/// How a partition goes on after a step.
enum Next {
    From(Offset),
    /// The text of the problem, unless the partition is compacted.
    Differs(String),
    Ends,
}

/// A damaged replica drops out, and the others are compared to the end. A partition stops at its first difference.
pub(super) async fn compare(admin: &Admin, results: &mut [(TopicPartition, Comparison)]) {
    let mut open = Vec::from_iter(results.iter_mut().map(|(tp, one)| (&*tp, one.offsets.start, one)));
    let mut differing = Vec::new();
    loop {
        open.retain(|(_, from, one)| *from < one.offsets.end);
        if open.is_empty() {
            break;
        }
        let mut asked = Vec::new();
        for (tp, from, one) in &open {
            asked.extend(one.replicas.iter().map(|node| (*node, *tp, *from..one.offsets.end)));
        }
        let mut steps = admin.verify_replicas(&asked).await.into_iter();
        for (tp, from, one) in std::mem::take(&mut open) {
            let own = Vec::from_iter(steps.by_ref().take(one.replicas.len()));
            match one.take_steps(tp, from, own) {
                Next::From(next) => open.push((tp, next, one)),
                Next::Differs(text) => differing.push((tp, from, one, text)),
                Next::Ends => {}
            }
        }
    }

    let mut statuses = Statuses::default();
    for (tp, from, one, text) in differing {
        match statuses.of(admin, tp, &one.replicas).await.is_empty() {
            true => one.problems.push(Problem::Lasting(text)),
            false => one.compare_compacted(admin, tp, from, &mut statuses).await,
        }
    }
}

impl Comparison {
    /// `steps` has one for each replica.
    fn take_steps(
        &mut self,
        tp: &TopicPartition,
        from: Offset,
        steps: Vec<Result<ReplicaChecksum, ClientError>>,
    ) -> Next {
        let mut groups: BTreeMap<_, Vec<NodeId>> = BTreeMap::new();
        for (node, step) in std::mem::take(&mut self.replicas).into_iter().zip(steps) {
            match step.map(|step| (step.damage, (step.from, step.next_offset, step.bytes, step.checksum))) {
                Err(error) => self.problems.push(error.into()),
                Ok((Some(damage), _)) => self.problems.push(Problem::damage(node, &damage)),
                Ok((None, key)) => {
                    groups.entry(key).or_default().push(node);
                    self.replicas.push(node);
                }
            }
        }
        let Some(&(start, next, size, _)) = groups.keys().next_back() else { return Next::Ends };
        if start > from.0 {
            // Retention has moved a log start, or a replica has these records only in the bucket.
            if self.bytes == 0 {
                self.offsets.start = Offset(start).min(self.offsets.end);
            }
            Next::From(Offset(start))
        } else if groups.len() > 1 {
            let sides: Vec<String> = groups.values().map(list).collect();
            Next::Differs(format!(
                "brokers {} differ within offsets {}; replace a copy with `thalweg partition rebuild {}:{} --broker ID`",
                sides.join(" and "),
                offset_range(start, next),
                tp.topic,
                tp.partition
            ))
        } else if next <= from.0 {
            self.problems.push(Problem::Passing(format!("the log was truncated to offset {from} during the check")));
            Next::Ends
        } else {
            self.bytes += size;
            Next::From(Offset(next))
        }
    }
}
