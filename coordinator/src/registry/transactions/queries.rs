//! Reads of the transaction registry. The caller makes sure that the state is current.

use std::collections::BTreeSet;

use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, Timestamp, mutant};
use thalweg_proto::v1::transactional_id_record::Phase;
use thalweg_proto::v1::{
    DescribedTransaction, ListTransactionsRequest, ListTransactionsResponse, OpenTransaction, ResolvedTransaction,
    TopicPartitions, TransactionMarker, TransactionalIdRecord,
};

use super::{check_name, is_ending, is_open, partition_key};
use crate::registry::state::{State, id_bytes};
use crate::registry::{error, ok};

/// The marker for a transaction that is open in a log, unless the registry will send one anyway (REPLICATION T7).
pub fn resolve(state: &State, open: &OpenTransaction) -> ResolvedTransaction {
    let stored = state.transactions().by_producer(open.producer_id);
    let transactional_id = stored.map(|stored| stored.transactional_id.clone()).unwrap_or_default();
    let key = open.partition.as_ref().and_then(partition_key);
    let is_added = key.is_some_and(|key| state.transactions().has_partition(open.producer_id, key));
    // Batches of an older epoch are not part of the open transaction, and they block its writes.
    let is_older = stored.is_some_and(|stored| is_open(stored) && open.producer_epoch < stored.producer_epoch);
    let is_kept = key.is_some_and(|key| state.restorable.marker(key.0, open.producer_id).is_some());
    if is_kept || (is_added && !is_older && !mutant!("txn-resolve-open")) {
        return ResolvedTransaction { marker: None, transactional_id };
    }
    let mut marker = TransactionMarker {
        producer_id: open.producer_id,
        producer_epoch: open.producer_epoch,
        transaction_number: open.last_marker_number.max(0),
        commit: false,
        partitions: open.partition.iter().cloned().collect(),
    };
    if let Some(stored) = stored.filter(|stored| !stored.retired)
        && let Some(latest) = stored.latest.filter(|latest| latest.producer_id == open.producer_id)
    {
        // The batches belong to a complete transaction after the log's last marker. Commit if all candidates committed.
        let complete_number = latest.number - i32::from(is_open(stored) || is_ending(stored));
        let has_candidate = complete_number > marker.transaction_number && open.producer_epoch <= latest.marker_epoch;
        let is_after_aborts =
            latest.aborted_number <= marker.transaction_number || latest.aborted_epoch < open.producer_epoch;
        marker.commit = has_candidate && (is_after_aborts || mutant!("txn-resolve-aborted"));
        marker.transaction_number = marker.transaction_number.max(complete_number);
    }
    ResolvedTransaction { marker: Some(marker), transactional_id }
}

pub(crate) fn describe(state: &State, transactional_id: &str) -> DescribedTransaction {
    let Some(stored) = state.transactions().by_id(transactional_id) else {
        let unknown = || error(ErrorCode::TransactionalIdNotFound, "there is no such transactional id");
        return DescribedTransaction {
            error: Some(check_name(transactional_id).err().unwrap_or_else(unknown)),
            transactional_id: transactional_id.to_owned(),
            ..DescribedTransaction::default()
        };
    };
    let keys: Vec<_> =
        stored.latest.iter().flat_map(|latest| state.transactions().partitions_of(latest.producer_id)).collect();
    let topics = keys.chunk_by(|a, b| a.0 == b.0).filter_map(|keys| {
        let topic = keys.first()?.0;
        let partitions = keys.iter().map(|key| key.1).collect();
        Some(TopicPartitions { topic: state.topic_name(topic)?.to_owned(), topic_id: id_bytes(topic), partitions })
    });
    DescribedTransaction { topics: topics.collect(), ..summary(stored) }
}

pub(crate) fn list(state: &State, request: &ListTransactionsRequest, now: Timestamp) -> ListTransactionsResponse {
    let states: BTreeSet<&str> = request.states.iter().map(String::as_str).collect_tree();
    let producer_ids: BTreeSet<i64> = request.producer_ids.iter().copied().collect_tree();
    let unknown_states =
        states.iter().filter(|name| !STATE_NAMES.contains(name)).map(|name| (*name).to_owned()).collect();
    let mut response = ListTransactionsResponse { unknown_states, ..ListTransactionsResponse::default() };
    let matching = state.transactions().after(&request.after).filter(|stored| {
        (states.is_empty() || states.contains(phase_name(stored.phase())))
            && (producer_ids.is_empty() || producer_ids.contains(&stored.producer_id))
            && request.duration_ms_min.is_none_or(|min| now.0.saturating_sub(started_at_ms(stored)) > min)
    });
    let mut bytes = 0;
    for stored in matching {
        if bytes >= PAGE_BYTES {
            response.has_more = true;
            break;
        }
        bytes += stored.transactional_id.len() + ROW_BYTES;
        response.transactions.push(summary(stored));
    }
    response
}

pub(super) fn phase_name(phase: Phase) -> &'static str {
    STATE_NAMES[phase as usize]
}

fn summary(stored: &TransactionalIdRecord) -> DescribedTransaction {
    DescribedTransaction {
        error: Some(ok()),
        transactional_id: stored.transactional_id.clone(),
        state: phase_name(stored.phase()).to_owned(),
        producer_id: stored.producer_id,
        producer_epoch: stored.producer_epoch,
        timeout_ms: stored.timeout_ms,
        started_at_ms: started_at_ms(stored),
        topics: Vec::new(),
    }
}

fn started_at_ms(stored: &TransactionalIdRecord) -> i64 {
    stored.latest.filter(|_| stored.phase() != Phase::Empty).map_or(-1, |latest| latest.started_at_ms)
}

/// Kafka's names, in the order of [`Phase`]. The last two are valid filters that match nothing.
const STATE_NAMES: [&str; 8] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "Dead",
    "PrepareEpochFence",
];
const PAGE_BYTES: usize = 1 << 20;
/// Of a listed transaction, without its id.
const ROW_BYTES: usize = 64;
