//! Combines the fetches of partitions that are read at the same time into one request for each leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use thalweg_calls::link::fetch::LinkSource;
use thalweg_client::raw::Connection;
use thalweg_client::{Client, ClientError, TopicInfo};
use thalweg_model::{ErrorCode, LeaderEpoch, NodeId, Offset, ProducerId};
use thalweg_wire::batch::{BatchError, BatchHeader};
use thalweg_wire::messages::fetch::{FetchPartition, FetchTopic, PartitionData};
use thalweg_wire::messages::{FetchRequest, FetchResponse};
use tokio::sync::{Mutex, oneshot};

/// Of one cluster. The caller that gets `connections` sends all that is `waiting`.
pub(super) struct Fetches {
    brokers: LinkSource,
    waiting: Mutex<BTreeMap<Route, Vec<Waiting>>>,
    connections: Mutex<Connections>,
}

struct Connections {
    by_broker: BTreeMap<NodeId, Connection>,
    /// The most that the next response may have.
    response_bytes: i32,
}

#[derive(Default)]
pub(super) struct Fetched {
    pub records: Bytes,
    /// The first offsets of the aborted transactions that began before the fetched offset.
    pub aborted: BTreeMap<ProducerId, Offset>,
}

/// What the partitions of one request have in common.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Route {
    leader: NodeId,
    is_committed: bool,
}

struct Waiting {
    topic: Arc<TopicInfo>,
    index: i32,
    leader_epoch: LeaderEpoch,
    offset: Offset,
    answer: oneshot::Sender<Result<Fetched, ClientError>>,
}

impl Fetches {
    pub(super) fn new(client: &Client) -> Fetches {
        let brokers = LinkSource::new(client, client.metadata().cluster_id.as_deref().unwrap_or_default());
        let connections = Connections { by_broker: BTreeMap::new(), response_bytes: PARTITION_BYTES };
        Fetches { brokers, waiting: Mutex::default(), connections: Mutex::new(connections) }
    }

    /// One attempt. The records begin with a whole batch, unless `offset` is not stable yet for a committed read.
    pub(super) async fn fetch(
        &self,
        topic: &Arc<TopicInfo>,
        index: i32,
        offset: Offset,
        is_committed: bool,
    ) -> Result<Fetched, ClientError> {
        let led = topic.partition(index).and_then(|one| Some((one.leader?, one.leader_epoch)));
        let (leader, leader_epoch) = led.ok_or_else(|| refused(ErrorCode::LeaderNotAvailable))?;
        let (answer, mut answered) = oneshot::channel();
        let waiting = Waiting { topic: Arc::clone(topic), index, leader_epoch, offset, answer };
        self.waiting.lock().await.entry(Route { leader, is_committed }).or_default().push(waiting);
        // The other partitions get to their next fetch meanwhile.
        tokio::task::yield_now().await;

        let mut connections = tokio::select! {
            biased;
            result = &mut answered => return result.unwrap_or(Err(ClientError::Closed)),
            connections = self.connections.lock() => connections,
        };
        let all = std::mem::take(&mut *self.waiting.lock().await);
        for (route, mut left) in all {
            while !left.is_empty() {
                let (asked, began) = (request(route, &left, connections.response_bytes), Instant::now());
                let result = self.call(&mut connections.by_broker, route.leader, &asked).await;
                let received =
                    result.iter().flat_map(|response| &response.responses).flat_map(|topic| &topic.partitions);
                let received_bytes = received.filter_map(|one| one.records.as_ref()).map(Bytes::len).sum();
                connections.response_bytes = next_response_bytes(received_bytes, began.elapsed());
                match result {
                    Ok(response) => left = deliver(route, left, &response),
                    Err(error) => {
                        // The leader may be a broker that was down before. If this fails, so does the next fetch.
                        let _ = self.brokers.look_up(&[]).await;
                        left.drain(..).for_each(|one| one.finish(Err(error.clone())));
                    }
                }
            }
        }
        answered.try_recv().unwrap_or(Err(ClientError::Closed))
    }

    async fn call(
        &self,
        connections: &mut BTreeMap<NodeId, Connection>,
        leader: NodeId,
        request: &FetchRequest,
    ) -> Result<FetchResponse, ClientError> {
        let broker = match connections.remove(&leader) {
            Some(broker) => broker,
            None => self.brokers.connect(leader).await?,
        };
        let has_ids = request.topics.iter().all(|topic| !topic.topic_id.is_zero());
        let version_max = if has_ids { i16::MAX } else { VERSION_WITH_NAMES };
        let response = broker.call_at_most(request, version_max, Duration::from_millis(WAIT_MS.into())).await?;
        connections.insert(leader, broker);
        Ok(response)
    }
}

impl Waiting {
    fn finish(self, result: Result<Fetched, ClientError>) {
        let _ = self.answer.send(result);
    }

    /// `None` if the broker has kept records back.
    fn read(&self, route: Route, response: &FetchResponse) -> Option<Result<Fetched, ClientError>> {
        let TopicInfo { name, id, .. } = &*self.topic;
        let topics =
            response.responses.iter().filter(|one| one.topic == *name || (one.topic_id == *id && !id.is_zero()));
        let data = topics.flat_map(|topic| &topic.partitions).find(|one| one.partition_index == self.index)?;
        if data.error_code != 0 {
            return Some(Err(refused(ErrorCode::from_code(data.error_code).unwrap_or(ErrorCode::UnknownServerError))));
        }
        if !has_batch(data) && (!route.is_committed || self.offset.0 < data.last_stable_offset) {
            return None;
        }
        let earlier = data.aborted_transactions.iter().flatten().filter(|one| one.first_offset < self.offset.0);
        let aborted = earlier.map(|one| (ProducerId(one.producer_id), Offset(one.first_offset))).collect();
        Some(Ok(Fetched { records: data.records.clone().unwrap_or_default(), aborted }))
    }
}

/// What the network has shown that it carries in a second. A response that misses the request's timeout is lost whole.
fn next_response_bytes(received_bytes: usize, took: Duration) -> i32 {
    let each_second = received_bytes as f64 / took.as_secs_f64();
    (each_second as i32).clamp(PARTITION_BYTES, RESPONSE_BYTES_MAX)
}

fn request(route: Route, waiting: &[Waiting], max_bytes: i32) -> FetchRequest {
    let mut topics = BTreeMap::new();
    for Waiting { topic, index, leader_epoch, offset, .. } in waiting {
        let new = || FetchTopic { topic: topic.name.clone(), topic_id: topic.id, partitions: Vec::new() };
        topics.entry(&topic.name).or_insert_with(new).partitions.push(FetchPartition {
            partition: *index,
            current_leader_epoch: leader_epoch.0,
            fetch_offset: offset.0,
            partition_max_bytes: PARTITION_BYTES,
            ..Default::default()
        });
    }
    FetchRequest {
        max_wait_ms: WAIT_MS.into(),
        min_bytes: 1,
        max_bytes,
        isolation_level: route.is_committed.into(),
        topics: topics.into_values().collect(),
        ..Default::default()
    }
}

/// Returns the fetches to repeat at once, which are fewer than before: those for which the response had no room.
fn deliver(route: Route, waiting: Vec<Waiting>, response: &FetchResponse) -> Vec<Waiting> {
    let (count, mut left) = (waiting.len(), Vec::new());
    for one in waiting {
        match one.read(route, response) {
            Some(result) => one.finish(result),
            None => left.push(one),
        }
    }
    if left.len() == count {
        // A quota or a slow bucket keeps records back, which says nothing about the log.
        left.drain(..).for_each(|one| one.finish(Err(refused(ErrorCode::RequestTimedOut))));
    }
    left
}

fn has_batch(data: &PartitionData) -> bool {
    !matches!(BatchHeader::read(data.records.as_deref().unwrap_or_default()), Err(BatchError::Truncated { .. }))
}

fn refused(code: ErrorCode) -> ClientError {
    ClientError::Broker { code, subject: "Fetch".to_owned(), detail: None }
}

const RESPONSE_BYTES_MAX: i32 = 16 << 20;
const PARTITION_BYTES: i32 = 1 << 20;
const WAIT_MS: u16 = 500;
/// Later versions of Fetch name topics by id.
const VERSION_WITH_NAMES: i16 = 12;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_grows_only_on_a_network_that_carried_the_last_one_quickly() {
        let next = |(bytes, took_ms)| next_response_bytes(bytes, Duration::from_millis(took_ms)) >> 20;
        assert_eq!([(1 << 20, 5), (1 << 20, 250), (16 << 20, 20_000), (0, 30_000), (0, 0)].map(next), [16, 4, 1, 1, 1]);
    }
}
