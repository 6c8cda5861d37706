//! Produce (key 0, versions 0-13): appends record batches.
//!
//! - [`start`] decodes and validates requests in the order of the connection. The response follows when every batch has
//!   an outcome, or when `timeout_ms` has passed (error 7; the records may still be in the log).
//! - With acks 0 there is no response, and an error closes the connection. Acks 1 waits for the leader's counted offset,
//!   and acks -1 for the high watermark. Any other value is error 21.
//! - Each partition has exactly one batch, which stays in the receive buffer. Only its header is copied, to stamp the
//!   offset and epoch. The records are copied only to correct the largest timestamp or to change the codec.
//! - Versions 0-2 may have a message set instead. It becomes one batch first, and then passes the same checks.
//! - A partition named twice is refused (42): Kafka loses one of the batches.
//! - From version 10 on, error 6 names the current leader (KIP-951).
//! - A transactional batch is verified first, and acks 1 counts as -1. From version 12 on it adds its partition to the transaction.
//! - A topic under a full limit gets error 56, as on a full disk. With acks 0 that closes no connection.
//! - Version 13 names topics by id; an unknown id is error 100.

mod checker;
mod response;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use thalweg_inspect::clients::Role;
use thalweg_inspect::obstacles::{RefusalCause, Resource};
use thalweg_model::{ErrorCode, PartitionIndex, ProducerEpoch, ProducerId, TopicId};
use thalweg_wire::Api;
use thalweg_wire::batch::BatchHeader;
use thalweg_wire::header;
use thalweg_wire::message_set::Format;
use thalweg_wire::messages::ProduceRequest;
use thalweg_wire::messages::produce::TopicProduceData;
use tokio::time::Instant;

pub(crate) use self::checker::Checker;
pub(super) use self::checker::codec_of;
use self::checker::full;
use self::response::respond;
use super::schema_ids;
use crate::api::access::Access;
use crate::api::offsets_topic;
use crate::api::quotas;
use crate::api::request::{CloseReason, RequestContext};
use crate::api::services::Services;
use crate::api::state::codec_pool::CodecHistory;
use crate::api::tally::Tally;
use crate::api::transactions::verification;
use crate::machine::api::error_codes;
use crate::machine::api::offsets_topic::READ_ONLY;
use crate::machine::api::refusals::is_producer_fault;
use crate::machine::image::Image;
use crate::machine::partition::sync_budget::admission_time;
use crate::partition::ack::{Acks, AppendOutcome};
use crate::partition::partitions::LocalTopic;
use crate::partition::txn_write::{TxnBatch, TxnWrite};
use crate::partition::worker::{Append, RequiredAcks};
use crate::partition::writer::linked_refusal;
use crate::share::peers;
use crate::transport::request_budget::BudgetShare;

/// A produce request in its second phase.
#[derive(Debug)]
pub(crate) struct PendingProduce {
    pub(crate) cx: RequestContext,
    /// `None` for an invalid `acks`, which fails every partition.
    required: Option<RequiredAcks>,
    topics: Vec<Topic>,
    acks: Arc<Acks>,
    deadline: Instant,
    /// Batches that still wait for room are dropped then. If they could use up the timeout, a long queue would store each request
    /// just before it fails.
    pub(crate) admission_deadline: Instant,
    expired: bool,
    /// What the batches were checked against, if a limit was full.
    limited_by: Option<Arc<Image>>,
    /// The end of the pause that a quota imposes for this request.
    pub(crate) muted_until: Option<Instant>,
    pub(crate) body_bytes: usize,
}

/// A topic and its partitions as the response lists them, in the request's order.
#[derive(Debug)]
struct Topic {
    name: String,
    id: TopicId,
    partitions: Vec<i32>,
}

/// The first phase: decodes, authorizes and validates the request, and adds the accepted batches to `appends`.
///
/// `memory` is the share of the request budget that `body` holds.
///
/// # Errors
/// The body is not a Produce request.
pub(crate) async fn start(
    services: &Services,
    cx: RequestContext,
    body: &Bytes,
    memory: BudgetShare,
    appends: &mut Vec<Append>,
    history: &mut CodecHistory,
    tally: &Tally,
) -> Result<PendingProduce, CloseReason> {
    services.metrics.count_api(Api::Produce);
    let request: ProduceRequest = cx.decode(body)?;
    let required = match request.acks {
        0 => Some(RequiredAcks::None),
        1 => Some(RequiredAcks::Leader),
        -1 => Some(RequiredAcks::All),
        _ => None,
    };

    let count: usize = request.topic_data.iter().map(|topic| topic.partition_data.len()).sum();
    let (acks, mut ack_handles) = Acks::new(count);
    let memory = Arc::new(memory);
    appends.reserve(count.min(RESERVED_APPENDS_MAX));
    let mut checker = Checker::new(services, cx.version(), history);
    let mut topics = Vec::with_capacity(request.topic_data.len());
    let mut seen: BTreeMap<String, BTreeSet<i32>> = BTreeMap::new();

    let access = Access::of(services, &cx);
    let transaction_denial = access.as_ref().and_then(|access| access.transaction_denial(&request));
    checker.has_dead_letters = checker.image.is_some()
        && cx.client_id() == peers::CLIENT_ID
        && access.as_ref().is_none_or(|access| access.follower_denial().is_none());
    let mut transaction = Transaction { id: request.transactional_id.map(Arc::from), producer: None };
    for mut topic in request.topic_data.into_iter().filter(|topic| !topic.partition_data.is_empty()) {
        let local = find_topic(services, cx.version(), &mut topic);
        let is_unknown_id = cx.version() >= TOPIC_ID_VERSION_MIN && topic.name.is_empty();
        let refusal = transaction_denial
            .or(is_unknown_id.then_some(ErrorCode::UnknownTopicId))
            .or_else(|| access.as_ref()?.produce_denial(&topic.name));
        let is_managed = offsets_topic::is_managed(services, &topic.name);

        let partitions = topic.partition_data.iter().map(|data| data.index).collect();
        let mut seen = (count > 1).then(|| seen.entry(topic.name.clone()).or_default());
        for data in topic.partition_data {
            let Some(mut ack) = ack_handles.next() else { break };
            if let Some(code) = refusal {
                ack.answer(AppendOutcome::failed(code));
                continue;
            }
            if is_managed {
                ack.answer(AppendOutcome::failed_because(ErrorCode::InvalidTopicException, READ_ONLY.to_owned()));
                continue;
            }

            let repeated = seen.as_mut().is_some_and(|seen| !seen.insert(data.index));
            let partition = local.as_ref().and_then(|local| local.partition(PartitionIndex(data.index)));
            let checked = match (required, partition) {
                _ if repeated => Err(AppendOutcome::failed(ErrorCode::InvalidRequest)),
                (None, _) => Err(AppendOutcome::failed(ErrorCode::InvalidRequiredAcks)),
                (Some(_), None) => Err(AppendOutcome::failed(services.absent(&topic.name, PartitionIndex(data.index)))),
                (Some(required), Some(partition)) => {
                    let batch = data.records.unwrap_or_default();
                    if let Some(format) = Format::of_produce(cx.version(), &batch) {
                        services.note_conversion(&cx, &topic.name, format);
                    }
                    // With acks 0 a producer retries nothing.
                    if required != RequiredAcks::None {
                        ack.keep_in_order(partition, &batch, cx.connection.peer.port());
                    }

                    let checked = checker.check(partition, batch).await;
                    let bytes = checked.as_ref().map_or(0, |(batch, _)| batch.len() as u64);
                    tally.add(&partition.topic, Role::Writer, bytes);
                    checked.and_then(|(batch, header)| {
                        ack.transactional = transaction.write_of(&header, cx.version())?;
                        // A commit must not include records that a new leader lacks.
                        let is_raised = header.is_transactional() && required == RequiredAcks::Leader;
                        let required = if is_raised { RequiredAcks::All } else { required };
                        Ok((Arc::clone(partition), required, batch, header.record_count))
                    })
                }
            };
            match checked {
                Err(outcome) => ack.answer(outcome),
                Ok((partition, required, batch, record_count)) => {
                    let memory = Arc::clone(&memory);
                    appends.push(Append { partition, batch, record_count, required, ack, memory });
                }
            }
        }
        topics.push(Topic { name: topic.name, id: topic.topic_id, partitions });
    }
    drop((ack_handles, access));

    if !checker.codec_time.is_zero() {
        services.saturation.used(Resource::Cpu, "", checker.codec_time.as_micros() as u64, || cx.client_name());
    }
    let timeout =
        u64::try_from(request.timeout_ms).ok().filter(|ms| *ms > 0).map_or(DEFAULT_TIMEOUT, Duration::from_millis);
    Ok(PendingProduce {
        cx,
        required,
        topics,
        acks,
        deadline: Instant::now() + timeout,
        admission_deadline: memory.requested_at + admission_time(timeout),
        expired: false,
        limited_by: checker.image,
        muted_until: None,
        body_bytes: body.len(),
    })
}

/// False for acks 0, whose client may leave before its records are written.
pub(crate) fn expects_response(cx: &RequestContext, body: &Bytes) -> bool {
    cx.decode::<ProduceRequest>(body).is_ok_and(|request| request.acks != 0)
}

/// Passes the broker's own batches to their logs, in order.
pub(crate) async fn append(services: &Services, appends: Vec<Append>) {
    let appends = verify(services, appends).await;
    services.workers().append(appends).await;
}

/// Refuses the batches that fail the checks of schemas and transactions, and returns the others.
pub(crate) async fn verify(services: &Services, mut appends: Vec<Append>) -> Vec<Append> {
    if appends.iter().any(|append| append.partition.schema_validation().is_on()) {
        appends = Box::pin(schema_ids::validate(services, appends)).await;
    }
    if appends.iter().any(|append| append.ack.transactional.is_some()) {
        // Boxed, so that other connections do not carry its state.
        appends = Box::pin(verification::verify(services, appends)).await;
    }
    appends
}

/// Also fills in the name of a topic that is given by id. It stays empty if the id is unknown.
fn find_topic(services: &Services, version: i16, topic: &mut TopicProduceData) -> Option<Arc<LocalTopic>> {
    if version < TOPIC_ID_VERSION_MIN {
        return services.partitions.topic(&topic.name);
    }
    topic.name = services.next_image().topic_by_id(topic.topic_id)?.name.as_str().to_owned();
    services.partitions.topic(&topic.name).filter(|local| local.id == topic.topic_id)
}

/// The transaction of one request.
struct Transaction {
    id: Option<Arc<str>>,
    /// The producer of the first transactional batch.
    producer: Option<(ProducerId, ProducerEpoch)>,
}

impl Transaction {
    /// `None` for a batch that is not transactional.
    fn write_of(&mut self, header: &BatchHeader, produce_version: i16) -> Result<Option<Box<TxnWrite>>, AppendOutcome> {
        if !header.is_transactional() {
            return Ok(None);
        }
        let BatchHeader { producer_id, producer_epoch: epoch, base_sequence, .. } = *header;
        let Some(transactional_id) = self.id.clone() else {
            let message = "the batch is transactional, but the request has no transactional id".to_owned();
            return Err(AppendOutcome::failed_because(ErrorCode::TransactionalIdAuthorizationFailed, message));
        };
        if *self.producer.get_or_insert((producer_id, epoch)) != (producer_id, epoch) {
            let message = "the transactional batches of a request must have one producer id and epoch".to_owned();
            return Err(AppendOutcome::failed_because(ErrorCode::InvalidProducerIdMapping, message));
        }
        let batch =
            TxnBatch { transactional_id, producer_id, epoch, base_sequence, produce_version, verified_number: None };
        Ok(Some(Box::new(TxnWrite::Batch(batch))))
    }
}

impl PendingProduce {
    /// When the request times out, even if batches still lack an outcome.
    pub(crate) fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Marks the request as timed out.
    pub(crate) fn expire(&mut self) {
        self.expired = true;
    }

    pub(crate) fn is_done(&self) -> bool {
        self.expired || self.acks.is_done()
    }

    pub(crate) fn poll_done(&mut self, context: &Context<'_>) -> Poll<()> {
        if self.expired { Poll::Ready(()) } else { self.acks.poll_done(context) }
    }

    /// Appends the response frame to `out`, or nothing for acks 0.
    ///
    /// # Errors
    /// A partition failed with acks 0. Closing the connection is the only way to tell the client.
    pub(crate) fn write_answer(self, services: &Services, out: &mut BytesMut) -> Result<(), CloseReason> {
        let outcomes = self.acks.take(ErrorCode::RequestTimedOut);
        let has_errors = outcomes.iter().any(|outcome| outcome.error.is_error());
        if has_errors {
            self.note_refusals(services, &outcomes);
        }

        if self.required == Some(RequiredAcks::None) {
            return if has_errors { self.check_unacknowledged(&outcomes) } else { Ok(()) };
        }
        out.reserve((1 + self.topics.len() + outcomes.len()) * RESPONSE_ENTRY_BYTES);
        let response = quotas::throttled(respond(services, &self.cx, self.topics, outcomes), self.muted_until);
        header::encode_response(out, self.cx.version(), self.cx.header.correlation_id, &response)
            .map_err(|source| CloseReason::Unwritable { api: Api::Produce, source })
    }

    /// A close makes the client look for another leader, and discards what it has sent for its other topics. No other leader would take
    /// the records of a full limit or of a linked topic.
    fn check_unacknowledged(&self, outcomes: &[AppendOutcome]) -> Result<(), CloseReason> {
        let mut failed = self.by_topic(outcomes).flat_map(|(topic, of_topic)| {
            of_topic.iter().filter(move |one| one.error.is_error() && self.lasting_cause(topic, one).is_none())
        });
        failed.next().map_or(Ok(()), |outcome| {
            let reason = outcome.message.clone().unwrap_or_else(|| outcome.error.to_string());
            Err(CloseReason::Unacknowledged { reason })
        })
    }

    fn by_topic<'a>(
        &'a self,
        mut outcomes: &'a [AppendOutcome],
    ) -> impl Iterator<Item = (&'a Topic, &'a [AppendOutcome])> {
        self.topics.iter().map(move |topic| (topic, outcomes.split_off(..topic.partitions.len()).unwrap_or_default()))
    }

    /// The cause of an error that neither the records nor a change of leader explain.
    fn lasting_cause(&self, topic: &Topic, outcome: &AppendOutcome) -> Option<RefusalCause> {
        let limit = self.limited_by.as_ref().and_then(|image| image.full_limit(&topic.name));
        if limit.is_some_and(|limit| *outcome == full(&limit.name)) {
            return Some(RefusalCause::FullLimit);
        }
        (*outcome == linked_refusal()).then_some(RefusalCause::LinkedTopic)
    }

    /// Notes one refusal for each topic.
    fn note_refusals(&self, services: &Services, outcomes: &[AppendOutcome]) {
        for (topic, of_topic) in self.by_topic(outcomes) {
            let cause_of = |outcome: &AppendOutcome| {
                let of_records = is_producer_fault(outcome.error).then_some(RefusalCause::Records);
                self.lasting_cause(topic, outcome).or(of_records)
            };
            let mut failed = of_topic.iter().filter(|one| one.error.is_error());
            let Some((outcome, cause)) = failed.find_map(|one| Some((one, cause_of(one)?))) else { continue };

            let error = error_codes::for_version(Api::Produce, self.cx.version(), outcome.error);
            let reason = format!("{}: {}", error.name(), outcome.message.as_deref().unwrap_or(error.message()));
            services.note_refusal(cause, &topic.name, &self.cx.client_name(), &reason);
        }
    }
}

/// Enough for the header, for a topic with an id, or for a partition without an error.
const RESPONSE_ENTRY_BYTES: usize = 40;
/// A larger request may consist of partitions that are refused.
const RESERVED_APPENDS_MAX: usize = 1_024;
/// For a request without a timeout. Kafka answers such a request after its local append, which here includes a sync.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
const TOPIC_ID_VERSION_MIN: i16 = 13;
