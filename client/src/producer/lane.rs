//! The Produce requests to one broker: encodes them, sends them in order and reads their responses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use thalweg_model::{ErrorCode, NodeId, Offset, Timestamp, TopicId, TopicPartition};
use thalweg_wire::messages::produce::{PartitionProduceData, PartitionProduceResponse, TopicProduceData};
use thalweg_wire::messages::{ProduceRequest, ProduceResponse};
use tokio::sync::mpsc;

use super::accumulator::Outbound;
use super::{Acks, Shared};
use crate::client::Lane;
use crate::config::Compression;
use crate::error::{ClientError, Result};
use crate::metadata::Metadata;
use crate::net::{Answer, Connection};

pub(super) struct Request {
    pub(super) batches: Vec<Outbound>,
    /// The snapshot of the plan. With a later topic id, a batch could pass an earlier one that the old id got refused.
    pub(super) metadata: Arc<Metadata>,
}

/// A request's end, one result per batch.
pub(super) struct Done {
    pub(super) node: NodeId,
    pub(super) results: Vec<(Outbound, Result<Written, Failure>)>,
}

pub(super) struct Written {
    pub(super) base_offset: Offset,
    pub(super) append_time: Timestamp,
}

#[derive(Clone)]
pub(super) struct Failure {
    pub(super) error: ClientError,
    /// Whether any of the request may have left.
    pub(super) sent: bool,
}

impl Request {
    pub(super) fn failed(&self, node: NodeId, failure: &Failure) -> Done {
        self.done(node, |_| Err(failure.clone()))
    }

    fn answered(&self, node: NodeId, response: &ProduceResponse) -> Done {
        // A response has either names or ids, depending on its version.
        let mut found = BTreeMap::new();
        for topic in &response.responses {
            for partition in &topic.partition_responses {
                found.insert((topic.name.as_str(), topic.topic_id, partition.index), partition);
            }
        }
        self.done(node, |tp| {
            let (name, index) = (tp.topic.as_str(), tp.partition.0);
            let by_id = self.metadata.topic_id(name).and_then(|id| found.get(&("", id, index)));
            let result = match by_id.or_else(|| found.get(&(name, TopicId::ZERO, index))) {
                Some(partition) => result(tp, partition),
                None => Err(ClientError::Malformed {
                    what: "Produce",
                    address: format!("broker {node}"),
                    detail: format!("nothing is said of {tp}"),
                }),
            };
            result.map_err(|error| Failure { error, sent: true })
        })
    }

    fn done(&self, node: NodeId, result_of: impl Fn(&TopicPartition) -> Result<Written, Failure>) -> Done {
        Done { node, results: self.batches.iter().map(|batch| (batch.clone(), result_of(&batch.tp))).collect() }
    }
}

/// Reports the requests' ends in the order of the requests. Runs until it is aborted.
pub(super) async fn run(
    shared: Arc<Shared>,
    node: NodeId,
    mut requests: mpsc::UnboundedReceiver<Request>,
    done: mpsc::UnboundedSender<Done>,
) {
    // A send fails only when the producer is gone.
    let (submitted, mut in_flight) = mpsc::unbounded_channel();
    let sending = async {
        while let Some(request) = requests.recv().await {
            let answer = submit(&shared, node, &request).await;
            let _ = submitted.send((request, answer));
        }
    };
    let receiving = async {
        while let Some((request, answer)) = in_flight.recv().await {
            let _ = done.send(receive(&shared, node, request, answer).await);
        }
    };
    tokio::join!(biased; sending, receiving);
}

/// `None` with acks=0, once the request is written to the socket.
async fn submit(shared: &Shared, node: NodeId, request: &Request) -> Result<Option<Answer<ProduceRequest>>, Failure> {
    let unsent = |error| Failure { error, sent: false };
    let connection = connect(shared, node).await.map_err(unsent)?;
    let has_ids = request.batches.iter().all(|batch| request.metadata.topic_id(batch.tp.topic.as_str()).is_some());
    let version = version(shared, &connection, has_ids).map_err(unsent)?;
    if let Some(session) = &shared.session
        && version <= LAST_VERSION_OF_TRANSACTIONS_V1
    {
        session.add_partitions().await.map_err(unsent)?;
    }

    let encoded =
        encode_all(&request.batches, shared.config.compression, shared.session.is_some()).await.map_err(unsent)?;
    let batch_bytes: usize = encoded.iter().map(Bytes::len).sum();
    let size_hint = batch_bytes + (encoded.len() + 1) * FRAMING_BYTES;
    shared.sent_bytes.fetch_add(batch_bytes as u64, Ordering::Relaxed);
    let produce = ProduceRequest {
        transactional_id: shared.session.as_ref().map(|session| session.transactional_id().to_owned()),
        acks: shared.config.acks.code(),
        timeout_ms: millis(shared.client.config().request_timeout),
        topic_data: topic_data(request, encoded),
    };

    if shared.config.acks == Acks::None {
        let written = connection.write_unanswered(&produce, version, size_hint).await;
        return written.map(|()| None).map_err(|error| Failure { error, sent: true });
    }
    connection.submit_sized(&produce, version, Duration::ZERO, size_hint).await.map(Some).map_err(unsent)
}

async fn connect(shared: &Shared, node: NodeId) -> Result<Connection> {
    let lane = Lane::Produce(shared.owner);
    let connection = shared.client.connection(node, lane).await?;
    if shared.on_pause.get().is_none() || connection.pause() <= RECONNECT_TIME {
        return Ok(connection);
    }
    shared.client.release(shared.owner);
    shared.client.connection(node, lane).await
}

async fn receive(
    shared: &Shared,
    node: NodeId,
    request: Request,
    answer: Result<Option<Answer<ProduceRequest>>, Failure>,
) -> Done {
    match answer {
        Ok(Some(answer)) => match answer.wait().await {
            Ok(response) => {
                if let (Some(observer), Ok(ms @ 1..)) =
                    (shared.on_pause.get(), u64::try_from(response.throttle_time_ms))
                {
                    observer.0(node, Duration::from_millis(ms));
                }
                request.answered(node, &response)
            }
            Err(error) => request.failed(node, &Failure { error, sent: true }),
        },
        Ok(None) => request.done(node, |_| Ok(Written { base_offset: Offset::NONE, append_time: Timestamp::NONE })),
        Err(failure) => request.failed(node, &failure),
    }
}

/// Versions from 13 on name topics by id.
fn version(shared: &Shared, connection: &Connection, ids_known: bool) -> Result<i16> {
    connection.version_of::<ProduceRequest>(match &shared.session {
        Some(session) if !session.is_v2() => LAST_VERSION_OF_TRANSACTIONS_V1,
        // With acks=0 no response would tell us that a recreated topic has a new id.
        _ if !ids_known || shared.config.acks == Acks::None => LAST_VERSION_WITH_NAMES,
        _ => i16::MAX,
    })
}

fn topic_data(request: &Request, encoded: Vec<Bytes>) -> Vec<TopicProduceData> {
    let mut topics: BTreeMap<&str, Vec<PartitionProduceData>> = BTreeMap::new();
    for (batch, records) in request.batches.iter().zip(encoded) {
        let data = PartitionProduceData { index: batch.tp.partition.0, records: Some(records) };
        topics.entry(batch.tp.topic.as_str()).or_default().push(data);
    }
    let topic = |(name, partition_data): (&str, _)| TopicProduceData {
        name: name.to_owned(),
        topic_id: request.metadata.topic_id(name).unwrap_or(TopicId::ZERO),
        partition_data,
    };
    topics.into_iter().map(topic).collect()
}

async fn encode_all(batches: &[Outbound], compression: Compression, is_transactional: bool) -> Result<Vec<Bytes>> {
    let batches = batches.to_vec();
    let encode = move || {
        batches.iter().map(|batch| batch.records.to_batch(compression, batch.sequence, is_transactional)).collect()
    };
    if compression == Compression::None {
        return encode();
    }
    // Compressing a full request takes milliseconds.
    tokio::task::spawn_blocking(encode).await.unwrap_or(Err(ClientError::Closed))
}

fn result(tp: &TopicPartition, partition: &PartitionProduceResponse) -> Result<Written> {
    if partition.error_code == 0 {
        let append_time = Timestamp(partition.log_append_time_ms);
        return Ok(Written { base_offset: Offset(partition.base_offset), append_time });
    }
    let mut detail = partition.error_message.clone().unwrap_or_default();
    if let Some(first) = partition.record_errors.first() {
        let message = first.batch_index_error_message.as_deref().unwrap_or("refused");
        detail = format!("{detail} (record {} of the batch: {message})", first.batch_index);
    }
    if partition.error_code == ErrorCode::MessageTooLarge as i16 {
        detail.push_str("; raise max.message.bytes of the topic, or send smaller records");
    }
    let detail = detail.trim_start_matches("; ").trim().to_owned();
    Err(ClientError::from_code(partition.error_code, tp.to_string(), Some(detail)))
}

pub(super) fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

/// A shorter pause costs less than a new connection with its login.
const RECONNECT_TIME: Duration = Duration::from_millis(20);
const LAST_VERSION_WITH_NAMES: i16 = 12;
/// Later versions add their partitions to the transaction (KIP-890).
const LAST_VERSION_OF_TRANSACTIONS_V1: i16 = 11;
/// Usually more than a request adds for its header, and for each batch.
const FRAMING_BYTES: usize = 256;
