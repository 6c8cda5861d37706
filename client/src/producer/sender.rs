//! The producer's background task: carries out the accumulator's plans.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{NodeId, ProducerEpoch, ProducerId};
use thalweg_wire::messages::InitProducerIdRequest;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;
use tracing::{debug, warn};

use super::accumulator::Plan;
use super::batch::Identity;
use super::lane::{self, Done, Failure, Request};
use super::{Shared, State};
use crate::client::Client;
use crate::error::{ClientError, Result};
use crate::metadata::{Metadata, TopicInfo};

/// One per producer. Each broker has a lane task that encodes and sends its requests in order.
///
/// The channels hold at most `in_flight_max` requests of each broker, because a plan makes no more.
pub(super) struct Sender {
    shared: Arc<Shared>,
    lanes: BTreeMap<NodeId, LaneHandle>,
    done: mpsc::UnboundedReceiver<Done>,
    done_sender: mpsc::UnboundedSender<Done>,
    /// Each has at most one task.
    creating_topics: JoinSet<()>,
    asking_identity: JoinSet<()>,
}

struct LaneHandle {
    requests: mpsc::UnboundedSender<Request>,
    in_flight: usize,
    _task: AbortOnDropHandle<()>,
}

impl Sender {
    pub(super) fn new(shared: Arc<Shared>) -> Sender {
        let (done_sender, done) = mpsc::unbounded_channel();
        let (creating_topics, asking_identity) = (JoinSet::new(), JoinSet::new());
        Sender { shared, lanes: BTreeMap::new(), done, done_sender, creating_topics, asking_identity }
    }

    /// Runs until the producer is dropped.
    pub(super) async fn run(mut self) {
        let mut watch = self.shared.client.watch_metadata();
        loop {
            let (plan, metadata) = self.plan();
            let wait = plan.next_at.map_or(Duration::MAX, |at| at.since(self.shared.client.clock().mono()));
            self.carry_out(plan, &metadata);

            // The branches commute: each only brings the next plan forward.
            tokio::select! {
                () = self.shared.changed.notified() => {}
                _ = watch.changed() => {}
                Some(done) = self.done.recv() => self.finish(done),
                Some(_) = self.creating_topics.join_next() => {}
                Some(_) = self.asking_identity.join_next() => {}
                () = tokio::time::sleep(wait) => {}
            }
            while let Ok(done) = self.done.try_recv() {
                self.finish(done);
            }
        }
    }

    /// Also returns the snapshot on which the plan rests.
    fn plan(&self) -> (Plan, Arc<Metadata>) {
        let client = &self.shared.client;
        let mut state = self.shared.state();
        let State { accumulator, topics, watch } = &mut *state;
        let now = client.clock().mono();
        for (topic, error) in topics.expired(now) {
            accumulator.fail_waiting(|tp| tp.topic.as_str() == topic, &error);
            if accumulator.forget_topic(&topic) {
                topics.remove(&topic);
                watch.set_topics(topics.names());
            }
        }

        let metadata = Arc::clone(topics.metadata());
        let in_flight_max = self.shared.config.in_flight_max;
        let mut plan = accumulator.plan(
            now,
            |tp| metadata.leader(tp.topic.as_str(), tp.partition.0).map(|(node, _)| node),
            |node| in_flight_max.saturating_sub(self.lanes.get(&node).map_or(0, |lane| lane.in_flight)),
        );

        // A partition leaves a snapshot only when its topic is created anew with fewer.
        for tp in &plan.leaderless {
            let topic = metadata.topic(tp.topic.as_str()).filter(|topic| topic.error.is_none());
            if let Some(partition_count) =
                topic.map(TopicInfo::partition_count).filter(|count| tp.partition.0 >= *count)
            {
                let (topic, partition) = (tp.topic.to_string(), tp.partition.0);
                accumulator.fail_waiting(
                    |other| other == tp,
                    &ClientError::UnknownPartition { topic, partition, partition_count },
                );
            }
        }
        let soon = now.plus(client.config().backoff);
        if !plan.leaderless.is_empty() {
            plan.wake_at(soon);
        }
        if let Some(at) = topics.expires_at() {
            plan.wake_at(at.max(soon));
        }

        let freed_bytes = accumulator.take_freed_bytes();
        drop(state);
        self.shared.room.add_permits(freed_bytes);
        (plan, metadata)
    }

    fn carry_out(&mut self, plan: Plan, metadata: &Arc<Metadata>) {
        for (node, batches) in plan.requests {
            let lane = self.lanes.entry(node).or_insert_with(|| {
                let (requests, queue) = mpsc::unbounded_channel();
                let task = tokio::spawn(lane::run(Arc::clone(&self.shared), node, queue, self.done_sender.clone()));
                LaneHandle { requests, in_flight: 0, _task: AbortOnDropHandle::new(task) }
            });
            lane.in_flight += 1;
            if let Err(refused) = lane.requests.send(Request { batches, metadata: Arc::clone(metadata) }) {
                // We hold the receiver.
                let _ =
                    self.done_sender.send(refused.0.failed(node, &Failure { error: ClientError::Closed, sent: false }));
            }
        }

        if !plan.leaderless.is_empty() {
            self.shared.client.request_refresh();
            let topics = plan.leaderless.iter().filter_map(|tp| metadata.topic(tp.topic.as_str()));
            let missing: BTreeSet<_> =
                topics.filter(|topic| topic.is_missing()).map(|topic| topic.name.clone()).collect();
            if self.shared.config.create_topics && !missing.is_empty() && self.creating_topics.is_empty() {
                self.creating_topics.spawn(create_topics(self.shared.client.clone(), missing));
            }
        }
        if plan.identity_wanted && self.asking_identity.is_empty() {
            self.asking_identity.spawn(ask_identity(Arc::clone(&self.shared)));
        }
    }

    fn finish(&mut self, done: Done) {
        if let Some(lane) = self.lanes.get_mut(&done.node) {
            lane.in_flight = lane.in_flight.saturating_sub(1);
        }
        let now = self.shared.client.clock().mono();
        // The batches are borrowed, so that their memory is freed outside the lock.
        let mut state = self.shared.state();
        for (batch, result) in &done.results {
            match result {
                Ok(written) => {
                    state.accumulator.on_written(&batch.tp, batch.id, written.base_offset, written.append_time)
                }
                Err(Failure { error, sent }) => {
                    debug!(tp = %batch.tp, %error, "batch not acknowledged");
                    if error.is_stale_metadata() {
                        self.shared.client.request_refresh();
                    }
                    state.accumulator.on_failed(&batch.tp, batch.id, error.clone(), *sent, now);
                }
            }
        }
    }
}

/// Ends with a pause, which spaces the attempts.
async fn create_topics(client: Client, names: BTreeSet<String>) {
    for topic in names {
        if let Err(error) = client.fetch_topic(&topic, true).await {
            debug!(%topic, %error, "topic not created");
        }
    }
    tokio::time::sleep(client.config().backoff).await;
}

/// A failure ends with a pause, which spaces the attempts.
async fn ask_identity(shared: Arc<Shared>) {
    match new_identity(&shared.client).await {
        Ok(identity) => return shared.state().accumulator.set_identity(identity),
        Err(error) if error.is_retriable() => warn!(%error, "no producer id"),
        Err(error) => shared.state().accumulator.fail_waiting(|_| true, &error),
    }
    tokio::time::sleep(shared.client.config().backoff).await;
}

async fn new_identity(client: &Client) -> Result<Identity> {
    let request =
        InitProducerIdRequest { transactional_id: None, transaction_timeout_ms: i32::MAX, ..Default::default() };
    let answer = client
        .retrying(|| async {
            let answer = client.call_any(&request).await?;
            ClientError::check(answer.error_code, || "producer id".to_owned(), None)?;
            Ok(answer)
        })
        .await?;
    Ok(Identity { producer_id: ProducerId(answer.producer_id), epoch: ProducerEpoch(answer.producer_epoch) })
}
