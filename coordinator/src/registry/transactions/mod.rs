//! The transaction registry (REPLICATION T2, T5, T7; KIP-98, 360, 447, 588, 890).
//!
//! ```text
//! Empty, Complete* --add, stage--------------------> Ongoing
//! Ongoing ----------end---------------------------> PrepareCommit, PrepareAbort
//! Ongoing ----------init, timeout, operator's abort-> PrepareAbort
//! Prepare* ---------all markers committed----------> Complete*
//! Empty, Complete* --init--------------------------> Empty
//! Empty, Complete* --expiry------------------------> removed
//! ```

mod change;
pub mod queries;
mod staged;
mod table;

use std::collections::BTreeSet;

use thalweg_model::{ErrorCode, Timestamp, mutant};
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::transaction_command::Action;
use thalweg_proto::v1::transactional_id_record::Phase;
use thalweg_proto::v1::{
    AddToTransactionRequest, AddToTransactionResponse, EndTransactionRequest, GroupCommit, InitTransactionsRequest,
    KafkaError, Record, StageOffsetsRequest, TransactionKey, TransactionMarker, TransactionPartition,
    TransactionalIdRecord, TransactionalIdRemoved, TransactionalProducer,
};

use super::context::Context;
use super::outcome::Outcome;
use super::state::{State, topic_id};
use super::{error, offsets, ok, producer_ids};
use change::Change;
use staged::Staged;
pub(crate) use table::PartitionKey;
pub use table::Transactions;

type Decision = (Outcome, Vec<Record>);

pub(crate) fn decide(state: &State, context: &Context, action: &Action) -> Decision {
    let (absent, time) = (TransactionalProducer::default(), context.time);
    let producer = producer_of(action).unwrap_or(&absent);
    let decided = match action {
        Action::Init(request) => init(state, time, producer, request),
        Action::Add(request) => add(state, time, producer, request),
        Action::Stage(request) => stage(state, context, producer, request),
        Action::End(request) => end(state, time, producer, request),
        Action::Abort(_) => abort(state, time, producer),
        Action::TimeOut(key) => Ok(advance(state, time, *key, is_open, Change::time_out)),
        Action::Complete(key) => Ok(advance(state, time, *key, is_ending, Change::complete)),
        Action::Expire(command) => Ok(expire(state, time, &command.producer_ids)),
    };
    decided.unwrap_or_else(|refused| (Outcome::Refused(refused), Vec::new()))
}

/// `None` for the leader's own commands.
pub(crate) fn producer_of(action: &Action) -> Option<&TransactionalProducer> {
    match action {
        Action::Init(request) => request.producer.as_ref(),
        Action::Add(request) => request.producer.as_ref(),
        Action::Stage(request) => request.producer.as_ref(),
        Action::End(request) => request.producer.as_ref(),
        Action::Abort(request) => request.producer.as_ref(),
        Action::TimeOut(_) | Action::Complete(_) | Action::Expire(_) => None,
    }
}

fn init(
    state: &State,
    time: Timestamp,
    producer: &TransactionalProducer,
    request: &InitTransactionsRequest,
) -> Result<Decision, KafkaError> {
    let (name, timeout_ms, max) = (&producer.transactional_id, request.timeout_ms, request.timeout_ms_max);
    check_name(name)?;
    if !(1..=max).contains(&timeout_ms) {
        let message =
            format!("transaction.timeout.ms is {timeout_ms}; use 1 to {max}, or raise transaction.max.timeout.ms");
        return Err(error(ErrorCode::InvalidTransactionTimeout, message));
    }
    let continues = producer.producer_id >= 0;
    let mut change = match state.transactions().by_id(name) {
        Some(stored) if !stored.retired => {
            let is_retry = is_previous(stored, producer);
            if continues && !is_retry && !is_current(stored, producer) {
                return Err(fenced(stored, producer));
            }
            if is_ending(stored) {
                return Err(concurrent());
            }
            let mut change = Change::new(state, time, stored.clone());
            if is_open(stored) {
                change.abort();
            }
            if !is_retry && !mutant!("txn-init-bump") {
                change.bump_epoch();
                if !continues && producer_ids::is_outdated(state, change.id.producer_id) {
                    change.take_new_producer_id();
                }
            }
            change
        }
        Some(stored) if is_ending(stored) => return Err(concurrent()),
        stored => {
            if stored.is_none() {
                check_room_for_id(state.transactions(), name)?;
            }
            let new = TransactionalIdRecord { transactional_id: name.clone(), ..TransactionalIdRecord::default() };
            let mut change = Change::new(state, time, new);
            (change.id.producer_id, change.id.producer_epoch) = (producer.producer_id, producer.producer_epoch);
            change.remember_producer();
            change.take_new_producer_id();
            change
        }
    };
    if !continues {
        change.id.previous = None;
    }
    // The request is repeated once the markers have fenced the old producer on its partitions.
    if is_ending(&change.id) {
        return Ok(change.finish(Outcome::Refused(concurrent())));
    }
    change.id.set_phase(Phase::Empty);
    (change.id.timeout_ms, change.id.expiration_ms) = (timeout_ms, request.expiration_ms);
    Ok(change.finish_with_producer())
}

fn add(
    state: &State,
    time: Timestamp,
    producer: &TransactionalProducer,
    request: &AddToTransactionRequest,
) -> Result<Decision, KafkaError> {
    let stored = current(state, producer)?;
    let (mut new, mut missing) = (BTreeSet::new(), Vec::new());
    for partition in &request.partitions {
        // In a restored topic, the batches would otherwise join the transaction that still waits for its marker there.
        let is_ready = |key: &PartitionKey| state.restorable.marker(key.0, stored.producer_id).is_none();
        match partition_key(partition).filter(|key| state.partition(key.0, key.1).is_some() && is_ready(key)) {
            Some(key) if is_open(stored) && state.transactions().has_partition(stored.producer_id, key) => {}
            Some(key) if !request.verify_only => {
                new.insert(key);
            }
            Some(_) if mutant!("txn-verify") => {}
            Some(_) | None => missing.push(partition.clone()),
        }
    }
    let mut change = Change::new(state, time, stored.clone());
    if !request.verify_only && (!new.is_empty() || request.group_id.is_some()) {
        change.open()?.accepts_offsets |= request.group_id.is_some();
        check_room_for_items(state.transactions(), new.len(), 0)?;
    }
    for key in new {
        change.push(table::partition_record(stored.producer_id, key, false));
    }
    let transaction_number = change.id.latest.unwrap_or_default().number;
    let response = AddToTransactionResponse { error: Some(ok()), transaction_number, missing };
    Ok(change.finish(Outcome::AddedToTransaction(response)))
}

fn stage(
    state: &State,
    context: &Context,
    producer: &TransactionalProducer,
    request: &StageOffsetsRequest,
) -> Result<Decision, KafkaError> {
    let stored = current(state, producer).map_err(|refused| match has_code(&refused, ErrorCode::ProducerFenced) {
        true => error(ErrorCode::InvalidProducerEpoch, refused.message),
        false => refused,
    })?;
    let is_announced = is_open(stored) && stored.latest.is_some_and(|latest| latest.accepts_offsets);
    if !request.adds_group && !is_announced {
        return Err(error(
            ErrorCode::TransactionAbortable,
            "the producer has not sent AddOffsetsToTxn in this transaction",
        ));
    }
    let Some(commit) = request.commit.as_ref().filter(|commit| !commit.group_id.is_empty()) else {
        return Err(error(ErrorCode::InvalidGroupId, "a group id cannot be empty; set group.id"));
    };
    let mut change = Change::new(state, context.time, stored.clone());
    change.open()?.accepts_offsets = true;
    if names_member(commit) || state.has_share_group(&commit.group_id) {
        offsets::check_committer(state, commit)?;
    }
    super::pauses::check_staging(state, commit)?;
    let texts = commit.offsets.iter().map(|offset| commit.group_id.len() + offset.topic.len() + offset.metadata.len());
    check_room_for_items(state.transactions(), commit.offsets.len(), texts.sum())?;
    let (result, mut records) = offsets::commit_records(state, context, commit);
    records.extend(super::pauses::after_commit(state, &commit.group_id, false, &records));
    // Of a repeated partition only the last offset counts.
    let mut seen = BTreeSet::new();
    for kind in records.into_iter().rev().filter_map(|record| record.kind) {
        if let Kind::Offset(offset) = kind {
            if !seen.insert((offset.topic.clone(), offset.partition)) {
                continue;
            }
            let earlier = state.transactions().staged().at(&offset.group_id, &offset.topic, offset.partition);
            let order = earlier.map(|(_, staged)| staged.order + 1).max().unwrap_or(0);
            change.push(Staged { offset, order }.into_record(stored.producer_id));
        } else {
            change.push(kind);
        }
    }
    Ok(change.finish(Outcome::Committed(result)))
}

fn end(
    state: &State,
    time: Timestamp,
    producer: &TransactionalProducer,
    request: &EndTransactionRequest,
) -> Result<Decision, KafkaError> {
    let stored = find(state, producer)?;
    let mut change = Change::new(state, time, stored.clone());
    let decision = match stored.phase() {
        Phase::PrepareCommit | Phase::CompleteCommit => Some(true),
        Phase::PrepareAbort | Phase::CompleteAbort => Some(false),
        Phase::Empty | Phase::Ongoing => None,
    };
    if request.bumps_epoch && decision.is_some() && is_previous(stored, producer) {
        return match decision == Some(request.commit) {
            true => Ok(change.finish_with_producer()),
            false if has_timed_out(stored, producer) => Err(fenced(stored, producer)),
            false => Err(wrong_phase(stored, request.commit)),
        };
    }
    current(state, producer)?;
    match (is_open(stored), request.bumps_epoch, request.commit) {
        (true, _, true) => change.commit(),
        (true, _, false) => change.abort(),
        (false, false, commit) if decision == Some(commit) => {}
        (false, true, false) if is_ending(stored) => return Err(concurrent()),
        // The producer cannot know whether its first write started a transaction. The bump fences that write.
        (false, true, false) => change.id.set_phase(Phase::CompleteAbort),
        (false, _, commit) => return Err(wrong_phase(stored, commit)),
    }
    if request.bumps_epoch && !mutant!("txn-end-bump") {
        change.bump_epoch();
    }
    Ok(change.finish_with_producer())
}

fn abort(state: &State, time: Timestamp, wanted: &TransactionalProducer) -> Result<Decision, KafkaError> {
    let Some(stored) = select(state, wanted).filter(|stored| [-1, stored.producer_id].contains(&wanted.producer_id))
    else {
        return Err(error(
            ErrorCode::TransactionalIdNotFound,
            "there is no such transactional producer; see `thalweg txn list`",
        ));
    };
    if ![-1, stored.producer_epoch].contains(&wanted.producer_epoch) {
        let message = format!("the producer is at epoch {}, not {}", stored.producer_epoch, wanted.producer_epoch);
        return Err(error(ErrorCode::InvalidProducerEpoch, message));
    }
    let mut change = Change::new(state, time, stored.clone());
    if is_open(stored) {
        change.time_out();
    } else if stored.phase() != Phase::PrepareAbort {
        return Err(wrong_phase(stored, false));
    }
    Ok(change.finish_with_producer())
}

/// Applies `step` if the transaction is still the latest and `applies` to it.
fn advance<'a>(
    state: &'a State,
    time: Timestamp,
    key: TransactionKey,
    applies: fn(&TransactionalIdRecord) -> bool,
    step: fn(&mut Change<'a>),
) -> Decision {
    let stored = state.transactions().by_producer(key.producer_id);
    let Some(stored) = stored.filter(|stored| key_of(stored) == key && applies(stored)) else {
        return (Outcome::Done, Vec::new());
    };
    let mut change = Change::new(state, time, stored.clone());
    step(&mut change);
    change.finish(Outcome::Done)
}

fn expire(state: &State, time: Timestamp, producer_ids: &[i64]) -> Decision {
    let named = producer_ids.iter().filter_map(|producer_id| state.transactions().by_producer(*producer_id));
    let removals = named.filter(|stored| is_expired(state.transactions(), stored, time)).map(|stored| {
        let removed = TransactionalIdRemoved { transactional_id: stored.transactional_id.clone() };
        Record { kind: Some(Kind::TransactionalIdRemoved(removed)) }
    });
    (Outcome::CheckedExpiry(time), removals.collect())
}

/// The record after a recovery of the registries: a decision stands, an open transaction aborts (REPLICATION T8).
pub(super) fn retired(mut record: TransactionalIdRecord, now: Timestamp) -> TransactionalIdRecord {
    if is_open(&record) {
        record.set_phase(Phase::PrepareAbort);
    }
    TransactionalIdRecord { retired: true, previous: None, updated_at_ms: now.0, ..record }
}

pub fn is_open(record: &TransactionalIdRecord) -> bool {
    record.phase() == Phase::Ongoing
}

/// Whether the transaction is decided and waits for its markers.
pub fn is_ending(record: &TransactionalIdRecord) -> bool {
    matches!(record.phase(), Phase::PrepareCommit | Phase::PrepareAbort)
}

/// Ids expire sooner in a nearly full registry, so that an application that keeps taking new ones does not lock out the others.
pub(crate) fn is_expired(all: &Transactions, record: &TransactionalIdRecord, now: Timestamp) -> bool {
    let is_nearly_full = all.id_count() > ID_COUNT_MAX / 10 * 9 || all.id_bytes() > TEXT_BYTES_MAX / 10 * 9;
    let expiration_ms = record.expiration_ms.min(if is_nearly_full { EARLY_EXPIRATION_MS } else { i64::MAX });
    !is_open(record) && !is_ending(record) && now.0.saturating_sub(record.updated_at_ms) >= expiration_ms
}

pub(crate) fn key_of(record: &TransactionalIdRecord) -> TransactionKey {
    let latest = record.latest.unwrap_or_default();
    TransactionKey { producer_id: latest.producer_id, number: latest.number }
}

/// Of a decided transaction, without partitions.
pub(crate) fn marker_of(record: &TransactionalIdRecord) -> TransactionMarker {
    let latest = record.latest.unwrap_or_default();
    TransactionMarker {
        producer_id: latest.producer_id,
        producer_epoch: latest.marker_epoch,
        transaction_number: latest.number,
        commit: record.phase() == Phase::PrepareCommit,
        partitions: Vec::new(),
    }
}

pub(crate) fn partition_key(partition: &TransactionPartition) -> Option<PartitionKey> {
    Some((topic_id(&partition.topic_id).ok()?, partition.partition))
}

/// Producers from before KIP-447 name no member, and may commit for a group that has members.
pub(crate) fn names_member(commit: &GroupCommit) -> bool {
    commit.generation_id >= 0 || !commit.member_id.is_empty() || commit.instance_id.is_some()
}

/// Whether the request can succeed once the previous transaction is complete.
pub(crate) fn must_wait(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Refused(refused) if has_code(refused, ErrorCode::ConcurrentTransactions))
}

/// By transactional id, or by producer id if that is empty.
pub(crate) fn select<'a>(state: &'a State, producer: &TransactionalProducer) -> Option<&'a TransactionalIdRecord> {
    match producer.transactional_id.as_str() {
        "" => state.transactions().by_producer(producer.producer_id),
        name => state.transactions().by_id(name),
    }
}

fn find<'a>(state: &'a State, producer: &TransactionalProducer) -> Result<&'a TransactionalIdRecord, KafkaError> {
    check_name(&producer.transactional_id)?;
    state.transactions().by_id(&producer.transactional_id).filter(|stored| !stored.retired).ok_or_else(|| {
        let message =
            "the transactional id is unknown, expired, or from before a restore; initialize the producer again";
        error(ErrorCode::InvalidProducerIdMapping, message)
    })
}

pub(crate) fn current<'a>(
    state: &'a State,
    producer: &TransactionalProducer,
) -> Result<&'a TransactionalIdRecord, KafkaError> {
    let stored = find(state, producer)?;
    if is_current(stored, producer) {
        return Ok(stored);
    }
    let owner = state.transactions().by_producer(producer.producer_id);
    if owner.is_some_and(|owner| owner.producer_id == stored.producer_id) {
        return Err(fenced(stored, producer));
    }
    let message = format!("the transactional id has producer id {}, not {}", stored.producer_id, producer.producer_id);
    Err(error(ErrorCode::InvalidProducerIdMapping, message))
}

fn is_current(stored: &TransactionalIdRecord, producer: &TransactionalProducer) -> bool {
    (stored.producer_id, stored.producer_epoch) == (producer.producer_id, producer.producer_epoch)
}

fn is_previous(stored: &TransactionalIdRecord, producer: &TransactionalProducer) -> bool {
    stored
        .previous
        .is_some_and(|old| (old.producer_id, old.producer_epoch) == (producer.producer_id, producer.producer_epoch))
}

fn has_timed_out(stored: &TransactionalIdRecord, producer: &TransactionalProducer) -> bool {
    is_previous(stored, producer) && stored.previous.is_some_and(|previous| previous.timed_out)
}

fn check_name(name: &str) -> Result<(), KafkaError> {
    if (1..=NAME_BYTES_MAX).contains(&name.len()) {
        return Ok(());
    }
    Err(error(
        ErrorCode::InvalidRequest,
        format!("transactional.id has {} bytes; use 1 to {NAME_BYTES_MAX}", name.len()),
    ))
}

fn check_room_for_id(all: &Transactions, name: &str) -> Result<(), KafkaError> {
    if all.id_count() < ID_COUNT_MAX && all.id_bytes() + name.len() <= TEXT_BYTES_MAX {
        return Ok(());
    }
    let message = format!(
        "the cluster keeps at most {ID_COUNT_MAX} transactional ids of {TEXT_BYTES_MAX} bytes in all; reuse ids, or wait \
         until some have been idle for an hour"
    );
    Err(error(ErrorCode::PolicyViolation, message))
}

fn check_room_for_items(all: &Transactions, count: usize, text_bytes: usize) -> Result<(), KafkaError> {
    if all.item_count() + count <= ITEM_COUNT_MAX && all.staged().text_bytes() + text_bytes <= TEXT_BYTES_MAX {
        return Ok(());
    }
    let message = format!(
        "open transactions hold at most {ITEM_COUNT_MAX} partitions and offsets, with {TEXT_BYTES_MAX} bytes of names and \
         metadata; end some of them: thalweg txn list"
    );
    Err(error(ErrorCode::PolicyViolation, message))
}

fn fenced(stored: &TransactionalIdRecord, producer: &TransactionalProducer) -> KafkaError {
    let message = if has_timed_out(stored, producer) {
        format!("the transaction was aborted after {} ms (transaction.timeout.ms) or by an operator", stored.timeout_ms)
    } else {
        format!(
            "producer {} at epoch {} is fenced: its transactional id now has producer {} at epoch {}",
            producer.producer_id, producer.producer_epoch, stored.producer_id, stored.producer_epoch
        )
    };
    error(ErrorCode::ProducerFenced, message)
}

fn wrong_phase(stored: &TransactionalIdRecord, commit: bool) -> KafkaError {
    let (verb, phase) = (if commit { "commit" } else { "abort" }, queries::phase_name(stored.phase()));
    error(ErrorCode::InvalidTxnState, format!("there is no open transaction to {verb}; the state is {phase}"))
}

fn concurrent() -> KafkaError {
    error(ErrorCode::ConcurrentTransactions, "the previous transaction is still ending; retry")
}

fn has_code(refused: &KafkaError, code: ErrorCode) -> bool {
    refused.code == i32::from(code.code())
}

// `apply` decides by these limits, so changing one needs a new feature level.
const NAME_BYTES_MAX: usize = 32_767;
const ID_COUNT_MAX: usize = 1_000_000;
const EARLY_EXPIRATION_MS: i64 = 3_600_000;
const ITEM_COUNT_MAX: usize = 1_000_000;
/// For all transactional ids, and again for all staged offsets.
const TEXT_BYTES_MAX: usize = 128 << 20;
