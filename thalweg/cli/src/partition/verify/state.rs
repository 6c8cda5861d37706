//! Compares what replicas derive from their records: the log start and the producer state.

use std::time::{Duration, Instant};

use thalweg_client::ClientError;
use thalweg_client::admin::Admin;
use thalweg_inspect::replicas::{ReplicaExtent, ReplicaProducers};
use thalweg_model::{NodeId, Offset, TopicPartition};

use super::{Comparison, Problem};

pub(super) async fn compare_producers(admin: &Admin, results: &mut [(TopicPartition, Comparison)]) {
    let is_compared = |one: &Comparison| one.replicas.len() >= 2 && one.problems.is_empty();
    let mut asked = Vec::new();
    for (tp, one) in results.iter().filter(|(_, one)| is_compared(one)) {
        asked.extend(one.replicas.iter().map(|node| (*node, tp)));
    }
    let mut answers = admin.producers_of_replicas(&asked).await.into_iter();
    for (tp, one) in results.iter_mut().filter(|(_, one)| is_compared(one)) {
        let own = Vec::from_iter(answers.by_ref().take(one.replicas.len()));
        one.compare_producers(tp, own);
    }
}

impl Comparison {
    /// `answers` has one for each replica.
    fn compare_producers(&mut self, tp: &TopicPartition, answers: Vec<Result<ReplicaProducers, ClientError>>) {
        let mut states = Vec::new();
        for (node, answer) in self.replicas.iter().zip(answers) {
            match answer {
                Ok(state) => states.push((*node, state)),
                Err(error) => self.problems.push(error.into()),
            }
        }
        let offsets = self.offsets.start.0..self.offsets.end.0;
        let mut pairs = states.iter().flat_map(|ours| states.iter().map(move |theirs| (ours, theirs)));
        self.problems.extend(pairs.find_map(|((node, ours), (other, theirs))| {
            let producer = ours.contradicted_by(theirs, &offsets)?;
            Some(Problem::Lasting(format!(
                "brokers {node} and {other} differ in the state of producer {}, which wrote offset {}; replace a copy with \
                 `thalweg partition rebuild {}:{} --broker ID`",
                producer.id, producer.last_offset, tp.topic, tp.partition
            )))
        }));
    }

    /// `extents` has one for each of [`Comparison::behind`]. A log start that has passed the highest counts as equal.
    fn update_log_starts(&mut self, extents: Vec<Result<ReplicaExtent, ClientError>>) {
        let Some(start) = self.unreached_start() else { return };
        for ((_, known), extent) in self.log_starts.iter_mut().filter(|(_, known)| *known < start).zip(extents) {
            match extent {
                Ok(extent) => *known = start.min(Offset(extent.log_start_offset)),
                Err(error) => {
                    self.log_starts.clear();
                    return self.problems.push(error.into());
                }
            }
        }
    }

    /// The replicas that have not reached the highest log start.
    fn behind(&self) -> impl Iterator<Item = NodeId> {
        let highest = self.unreached_start();
        self.log_starts.iter().filter(move |(_, known)| Some(*known) < highest).map(|(node, _)| *node)
    }

    /// The highest log start, if a replica has not reached it.
    fn unreached_start(&self) -> Option<Offset> {
        let highest = self.log_starts.iter().map(|(_, start)| *start).max()?;
        self.log_starts.iter().any(|(_, start)| *start < highest).then_some(highest)
    }
}

/// A trim or retention reaches the replicas one by one. So each gets time to reach the highest log start that was seen at first.
pub(super) async fn compare_log_starts(admin: &Admin, results: &mut [(TopicPartition, Comparison)]) {
    let deadline = Instant::now() + LOG_START_PATIENCE;
    let mut pending: Vec<_> = results.iter_mut().filter(|(_, result)| result.unreached_start().is_some()).collect();
    while !pending.is_empty() {
        let is_last = Instant::now() >= deadline;
        tokio::time::sleep(POLL_INTERVAL).await;
        let mut asked = Vec::new();
        for (tp, result) in &pending {
            asked.extend(result.behind().map(|node| (node, tp)));
        }
        let mut extents = admin.extents_of_replicas(&asked, false).await.into_iter();
        for (_, result) in &mut pending {
            let own = Vec::from_iter(extents.by_ref().take(result.behind().count()));
            result.update_log_starts(own);
        }
        pending.retain(|(_, result)| result.unreached_start().is_some());
        if is_last {
            break;
        }
    }
    for (_, result) in pending {
        let describe = |(node, start): &(NodeId, Offset)| format!("{start} on broker {node}");
        let starts: Vec<String> = result.log_starts.iter().map(describe).collect();
        result.problems.push(Problem::Lasting(format!("the log starts differ: {}", starts.join(", "))));
    }
}

const LOG_START_PATIENCE: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
