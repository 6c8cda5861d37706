//! ShareFetch (key 78, versions 1-2): applies acknowledgements, then acquires records from the session's partitions.
//!
//! - The log is read while the acknowledgements are being stored, and the response waits for both.
//! - A request that closes the session or renews locks acquires nothing.
//! - After another broker has died in silence, readers of its topics get error 6 once; see [`crate::machine::cluster::failovers`].

use std::sync::Arc;
use std::time::Duration;

use thalweg_inspect::clients::Role;
use thalweg_model::{ErrorCode, PartitionIndex, Refusal};
use thalweg_wire::messages::{ShareFetchRequest, ShareFetchResponse};
use tokio::time::Instant;

use super::acknowledgements::{Exchange, SESSION_PARTITIONS_MAX, WRITE_TIMEOUT, check_acknowledged};
use super::acquisition::{self, Budget, Delivery};
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::api::tally::Tally;
use crate::api::{offsets_topic, quotas};
use crate::config::keys;
use crate::machine::share::partition::{Demand, SharePartition};
use crate::machine::share::sessions::{FINAL_EPOCH, INITIAL_EPOCH, PartitionId};
use crate::partition::fetch::delayed::DelayedFetch;
use crate::share::queue::Queue;

pub(crate) async fn handle(
    services: &Services,
    cx: &RequestContext,
    mut request: ShareFetchRequest,
) -> ShareFetchResponse {
    request.max_bytes = request.max_bytes.min(quotas::fetch_allowance(services, cx).try_into().unwrap_or(i32::MAX));
    fetch(services, cx, &request).await.unwrap_or_else(|Refusal { code, message }| ShareFetchResponse {
        error_code: code.code(),
        error_message: Some(message),
        ..Default::default()
    })
}

async fn fetch(
    services: &Services,
    cx: &RequestContext,
    request: &ShareFetchRequest,
) -> Result<ShareFetchResponse, Refusal> {
    let mut exchange = Exchange::new(services, cx, request.group_id.as_deref(), request.member_id.as_deref())?;
    check(request).map_err(|message| Refusal::new(ErrorCode::InvalidRequest, message))?;
    let deadline = Instant::now() + Duration::from_millis(request.max_wait_ms.try_into().unwrap_or(0));
    let order = match begin(&mut exchange, request) {
        Ok(order) => order,
        Err(failure) => {
            // Clients retry at once.
            if failure.code == ErrorCode::ShareSessionLimitReached {
                tokio::time::sleep_until(deadline).await;
            }
            return Err(failure);
        }
    };
    if request.share_session_epoch == FINAL_EPOCH {
        services.queues.end_session(&exchange.member);
    } else if request.max_records > 0 && !order.is_empty() {
        poll(&mut exchange, request, order, deadline).await;
    }
    Ok(exchange.respond().await)
}

fn check(request: &ShareFetchRequest) -> Result<(), &'static str> {
    let mut partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
    if request.share_session_epoch == INITIAL_EPOCH && partitions.any(|one| !one.acknowledgement_batches.is_empty()) {
        return Err("the request that opens a share session cannot acknowledge records");
    }
    if request.is_renew_ack
        && [request.max_wait_ms, request.min_bytes, request.max_bytes, request.max_records] != [0; 4]
    {
        return Err("with IsRenewAck, MaxWaitMs, MinBytes, MaxBytes and MaxRecords must be 0");
    }
    if !(0..=RECORD_LIMIT).contains(&request.share_acquire_mode) {
        return Err("ShareAcquireMode must be 0 or 1");
    }
    Ok(())
}

/// Updates the session and applies the acknowledgements. Returns the partitions to acquire records from.
fn begin(exchange: &mut Exchange<'_>, request: &ShareFetchRequest) -> Result<Vec<PartitionId>, Refusal> {
    let queues = &exchange.services.queues;
    let named = request.topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|partition| ((topic.topic_id, PartitionIndex(partition.partition_index)), partition))
    });
    check_acknowledged(named.clone().filter(|(_, one)| !one.acknowledgement_batches.is_empty()).map(|(id, _)| id))?;
    let (added, order, prompted) = exchange.advance_session(request.share_session_epoch, |session| {
        let added = named.clone().map(|(id, _)| id).filter(|id| session.partitions.insert(*id));
        let added: Vec<PartitionId> = added.take(SESSION_PARTITIONS_MAX + 1).collect();
        for topic in &request.forgotten_topics_data {
            for index in &topic.partitions {
                session.partitions.remove(&(topic.topic_id, PartitionIndex(*index)));
            }
        }
        session.prompts.set_library(*exchange.cx.caller().library.lock());
        exchange.services.advance_prompts(&mut session.prompts);
        (added, session.fetch_order(), session.prompts.take(session.partitions.iter().copied()))
    })?;
    if order.len().max(added.len()) > SESSION_PARTITIONS_MAX {
        queues.end_session(&exchange.member);
        let message = format!("a share session has at most {SESSION_PARTITIONS_MAX} partitions; add consumers");
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    // An operator may have reset the offsets while the group was empty, or the partition paused.
    for queue in added.into_iter().filter_map(|id| queues.find(&exchange.member.group, id)) {
        queue.update(SharePartition::verify_claim);
    }
    for (id, partition) in named {
        exchange.acknowledge(id, &partition.acknowledgement_batches, request.is_renew_ack);
    }

    for id in &prompted {
        exchange.partition(*id).error_code = exchange.open(*id).err().unwrap_or(ErrorCode::NotLeaderOrFollower).code();
    }
    // A prompt does not wait for records.
    Ok(if prompted.is_empty() { order } else { Vec::new() })
}

/// Returns when the response has records, or at the deadline.
async fn poll(
    exchange: &mut Exchange<'_>,
    request: &ShareFetchRequest,
    mut order: Vec<PartitionId>,
    mut deadline: Instant,
) {
    let (services, caller) = (exchange.services, exchange.cx.caller());
    let bytes_max = services.config.properties.read(keys::FETCH_MAX_BYTES).min(RESPONSE_BYTES_MAX);
    let bytes_max = usize::try_from(request.max_bytes).unwrap_or(0).min(bytes_max);
    let bytes_min = usize::try_from(request.min_bytes).unwrap_or(0).min(bytes_max);
    let is_strict = request.share_acquire_mode == RECORD_LIMIT;
    let demand = Demand { record_count: request.max_records.into(), is_strict, is_first: true };
    loop {
        let is_last = Instant::now() >= deadline;
        let (parked, mut queues, mut failed) = (DelayedFetch::new(), Vec::new(), Vec::new());
        for id in order {
            match exchange.open(id) {
                Ok(queue) => {
                    caller.tally.add(&queue.partition.topic, Role::Reader, 0);
                    queue.waiters.park(0, parked.wait());
                    queue.partition.waiters.park(0, parked.wait());
                    queues.push((id, queue));
                }
                Err(code) => failed.push((id, code)),
            }
        }
        let _reading = queues.iter().find_map(|(_, queue)| offsets_topic::enter(services, &queue.partition));
        let mut budget = Budget {
            demand,
            bytes: bytes_max,
            is_interrupted: false,
            empty_ordered: Vec::new(),
            wait_max: Duration::MAX,
        };
        let mut deliveries = Vec::new();
        if is_last || acquisition::has_bytes(services, &queues, bytes_min) {
            for (id, queue) in &queues {
                match acquisition::acquire(services, queue, &exchange.member.id, &mut budget).await {
                    Ok(delivery) => deliveries.extend(delivery.map(|delivery| (*id, Arc::clone(queue), delivery))),
                    Err(code) => failed.push((*id, code)),
                }
            }
        }
        deadline = Instant::now().checked_add(budget.wait_max).map_or(deadline, |end| end.min(deadline));
        for (id, code) in &failed {
            exchange.partition(*id).error_code = code.code();
            deadline = deadline.min(Instant::now() + ERROR_DELAY);
        }
        for queue in budget.empty_ordered.iter().filter(|_| deliveries.is_empty()) {
            queue.update(|machine| machine.note_empty_fetch(&exchange.member.id));
        }
        if deliver(exchange, &caller.tally, deliveries).await || is_last {
            return;
        }
        failed.sort_unstable_by_key(|(id, _)| *id);
        order = queues
            .iter()
            .map(|(id, _)| *id)
            .filter(|id| failed.binary_search_by_key(id, |(id, _)| *id).is_err())
            .collect();
        if budget.is_interrupted || queues.iter().any(|(_, queue)| queue.closed().is_some()) {
            tokio::task::yield_now().await;
        } else {
            drop(tokio::time::timeout_at(deadline, parked.signalled()).await);
        }
    }
}

/// Adds the records of the queues that this broker still owns to the response. Returns whether there are any.
async fn deliver(
    exchange: &mut Exchange<'_>,
    tally: &Tally,
    deliveries: Vec<(PartitionId, Arc<Queue>, Delivery)>,
) -> bool {
    let (metrics, deadline) = (&exchange.services.metrics, Instant::now() + WRITE_TIMEOUT);
    if let Some((id, ..)) = deliveries.first() {
        exchange.services.queues.served(&exchange.member, *id);
    }
    let mut has_records = false;
    for (id, queue, delivery) in deliveries {
        if queue.wait_durable(delivery.barrier, deadline).await {
            let count: i64 = delivery.acquired.iter().map(|range| range.last_offset - range.first_offset + 1).sum();
            metrics.shares.delivered.inc_by(count.unsigned_abs());
            metrics.fetched_bytes.inc_by(delivery.records.len() as u64);
            queue.partition.count_out(delivery.records.len() as u64);
            tally.add(&queue.partition.topic, Role::Reader, delivery.records.len() as u64);
            let partition = exchange.partition(id);
            (partition.records, partition.acquired_records) = (delivery.records, delivery.acquired);
            has_records = true;
        }
    }
    has_records
}

const RECORD_LIMIT: i8 = 1;
/// A response is built in memory.
const RESPONSE_BYTES_MAX: usize = 4 << 20;
/// A response with errors and no records waits this long, because clients fetch again at once.
const ERROR_DELAY: Duration = Duration::from_millis(20);
