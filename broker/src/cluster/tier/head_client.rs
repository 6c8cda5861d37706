//! Proposes changes of heads to the coordinators, with one call for all that are waiting (REPLICATION S1, S3).

use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use thalweg_model::{Backoff, ErrorCode, LeaderEpoch, PartitionIndex, TopicId};
use thalweg_proto::v1::head_change::Kind;
use thalweg_proto::v1::tiering_client::TieringClient;
use thalweg_proto::v1::{HeadChange, HeadChanges, HeadResults, KafkaError};
use thalweg_world::lasting::Lasting;
use tokio::sync::{Notify, oneshot};
use tracing::{debug, info, warn};

use crate::cluster::context::ClusterContext;
use crate::cluster::coordinator_client::CoordinatorError;
use crate::cluster::rpc::{in_time, kafka_code};

/// The changes that are not decided yet.
#[derive(Default)]
pub(crate) struct HeadQueue {
    waiting: Mutex<Vec<Waiting>>,
    arrived: Notify,
}

struct Waiting {
    change: HeadChange,
    /// Takes the index of the commit, or the reason for the refusal.
    decision: oneshot::Sender<Result<u64, String>>,
}

impl ClusterContext {
    /// Repeats the change until it is decided, and returns when this broker's image shows the outcome. After a cancellation, the
    /// change may still be committed for as long as `leader_epoch` lasts.
    ///
    /// # Errors
    /// The coordinators' reason for a refusal.
    pub(crate) async fn change_head(
        &self,
        topic_id: TopicId,
        index: PartitionIndex,
        leader_epoch: LeaderEpoch,
        kind: Kind,
    ) -> Result<(), String> {
        let topic_id = topic_id.0.to_vec().into();
        let change = HeadChange { topic_id, partition: index.0, leader_epoch: leader_epoch.0, kind: Some(kind) };
        match self.head_queue.push(change).await.unwrap_or_else(|_| Err("the broker is stopping".to_owned())) {
            Ok(index) => self.reached(index).await,
            Err(reason) => {
                // An earlier try may have been committed, and a refusal need not have an index.
                while self.catch_up.require().await.is_err() {}
                return Err(reason);
            }
        }
        Ok(())
    }
}

impl HeadQueue {
    fn push(&self, change: HeadChange) -> oneshot::Receiver<Result<u64, String>> {
        let (decision, receiver) = oneshot::channel();
        self.waiting().push(Waiting { change, decision });
        self.arrived.notify_one();
        receiver
    }

    fn waiting(&self) -> MutexGuard<'_, Vec<Waiting>> {
        self.waiting.lock().expect("no code panics while it holds this lock")
    }

    /// `send` gives `None` for an unknown outcome. Never returns.
    async fn serve<F: Future<Output = Option<HeadResults>>>(&self, mut send: impl FnMut(Vec<HeadChange>) -> F) {
        let (mut call, mut backoff) = (Vec::<Waiting>::new(), Backoff::from_millis(20, 1_000));
        loop {
            {
                let mut waiting = self.waiting();
                waiting.retain(|one| !one.decision.is_closed());
                call.retain(|one| !one.decision.is_closed());
                let count = waiting.len().min(CHANGES_MAX - call.len());
                call.extend(waiting.drain(..count));
            }
            if call.is_empty() {
                self.arrived.notified().await;
                continue;
            }
            let results = send(call.iter().map(|one| one.change.clone()).collect()).await;
            for (position, one) in std::mem::take(&mut call).into_iter().enumerate() {
                match results.as_ref().and_then(|results| decision(results, position)) {
                    // The caller may have given up.
                    Some(decided) => drop(one.decision.send(decided)),
                    None => call.push(one),
                }
            }
            if call.is_empty() {
                backoff.reset();
            } else {
                tokio::time::sleep(backoff.next(rand::random())).await;
            }
        }
    }
}

/// Serves the broker's [`HeadQueue`]. Never returns.
pub(crate) async fn run(cluster: &ClusterContext) {
    cluster.head_queue.serve(|changes| send(cluster, changes)).await;
}

async fn send(cluster: &ClusterContext, changes: Vec<HeadChange>) -> Option<HeadResults> {
    let node = cluster.node_id();
    let broker_epoch = cluster.image().brokers.get(&node)?.epoch.0;
    let request = HeadChanges { broker_id: node.0, broker_epoch, changes };
    let results = cluster.coordinators.call(PATIENCE, |channel| {
        let request = request.clone();
        async move { in_time(CALL_TIMEOUT, TieringClient::new(channel).commit_heads(request)).await }
    });
    static REFUSALS: Lasting = Lasting::new();
    match results.await {
        Ok(results) => {
            if let Some(lasted_seconds) = REFUSALS.ended() {
                info!(lasted_seconds, "heads can be committed again");
            }
            return Some(results);
        }
        Err(error @ (CoordinatorError::Unavailable { .. } | CoordinatorError::Unknown { .. })) => {
            debug!(%error, "heads cannot be committed now, trying again");
        }
        Err(error) => {
            if let Some(lasted_seconds) = REFUSALS.failed() {
                warn!(%error, lasted_seconds, "heads cannot be committed, trying again");
            }
        }
    }
    None
}

/// `None` if `results` decide nothing about the change at `position`.
fn decision(results: &HeadResults, position: usize) -> Option<Result<u64, String>> {
    let is_error = |error: &&KafkaError| kafka_code(Some(error)).is_error();
    let result = results.error.as_ref().filter(is_error).or_else(|| results.results.get(position))?;
    match kafka_code(Some(result)) {
        ErrorCode::None => Some(Ok(results.index)),
        ErrorCode::NotController | ErrorCode::RequestTimedOut => None,
        _ => Some(Err(result.message.clone())),
    }
}

const CHANGES_MAX: usize = 1_000;
const PATIENCE: Duration = Duration::from_secs(5);
const CALL_TIMEOUT: Duration = Duration::from_secs(4);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn changes_share_a_call_and_are_repeated_until_they_are_decided() {
        let error = |code: ErrorCode| KafkaError { code: code.code().into(), message: "no".to_owned() };
        let (ok, refused) = (error(ErrorCode::None), error(ErrorCode::FencedLeaderEpoch));
        let mut answers = vec![
            None,
            Some(HeadResults { error: Some(error(ErrorCode::NotController)), index: 0, results: Vec::new() }),
            Some(HeadResults { error: None, index: 7, results: vec![ok.clone(), refused] }),
            Some(HeadResults { error: Some(ok.clone()), index: 8, results: vec![ok] }),
        ];
        let (queue, mut calls) = (HeadQueue::default(), Vec::new());
        let [a, cancelled, b, c] =
            [0, 1, 2, 3].map(|partition| queue.push(HeadChange { partition, ..Default::default() }));
        drop(cancelled);
        let server = queue.serve(|changes| {
            calls.push(changes.iter().map(|change| change.partition).collect::<Vec<_>>());
            std::future::ready(answers.remove(0))
        });
        let decided = tokio::select! {
            () = server => unreachable!(),
            decided = async { [a.await.unwrap(), b.await.unwrap(), c.await.unwrap()] } => decided,
        };
        assert_eq!(decided, [Ok(7), Err("no".to_owned()), Ok(8)]);
        assert_eq!(calls, [vec![0, 2, 3], vec![0, 2, 3], vec![0, 2, 3], vec![3]]);
    }
}
