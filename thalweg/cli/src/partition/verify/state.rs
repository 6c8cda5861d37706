//! Compares what replicas derive from their records: the log start and the producer state.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use thalweg_client::admin::Admin;
use thalweg_model::{NodeId, Offset, TopicPartition};

use super::{Comparison, Problem};

impl Comparison {
    pub(super) async fn compare_producers(&mut self, admin: &Admin, tp: &TopicPartition) {
        if self.replicas.len() < 2 || !self.problems.is_empty() {
            return;
        }
        let answers = join_all(self.replicas.iter().map(|node| admin.replica_producers(*node, tp))).await;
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

    /// Reads again the log starts that were below `start`. One that has passed it counts as equal.
    async fn poll_log_starts(&mut self, admin: &Admin, tp: &TopicPartition, start: Offset) {
        for (node, known) in self.log_starts.iter_mut().filter(|(_, known)| *known < start) {
            match admin.replica_extent(*node, tp, false).await {
                Ok(extent) => *known = start.min(Offset(extent.log_start_offset)),
                Err(error) => {
                    self.log_starts.clear();
                    return self.problems.push(error.into());
                }
            }
        }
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
        for (tp, result) in &mut pending {
            if let Some(start) = result.unreached_start() {
                result.poll_log_starts(admin, tp, start).await;
            }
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
