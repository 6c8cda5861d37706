//! Producer ids, given to brokers in blocks and never twice (REPLICATION P1).

use sha2::{Digest, Sha256};
use thalweg_model::{ErrorCode, NodeId};
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{AllocateProducerIds, AllocateProducerIdsResponse, KafkaError, ProducerIdsRecord, Record};
use thalweg_proto::{LEVEL_OF_OWN_PRODUCER_IDS, OWN_PRODUCER_ID_MIN};

use super::outcome::Outcome;
use super::state::State;
use super::{error, ok};

/// Allocates the next block of ids, if the broker's epoch is current.
pub(crate) fn allocate_producer_ids(state: &State, request: &AllocateProducerIds) -> (Outcome, Vec<Record>) {
    match next(state, request) {
        Ok((first, next)) => {
            let record = ProducerIdsRecord { next_producer_id: next };
            let answer = AllocateProducerIdsResponse { error: Some(ok()), first, count: request.count };
            (Outcome::ProducerIds(answer), vec![Record { kind: Some(Kind::ProducerIds(record)) }])
        }
        Err(refused) => {
            let answer = AllocateProducerIdsResponse { error: Some(refused), first: -1, count: 0 };
            (Outcome::ProducerIds(answer), Vec::new())
        }
    }
}

/// Moves the counter to the cluster's own range when the cluster begins at `level` or reaches it. A log from another cluster then has
/// no producer id in common with this one, and its sequences, epochs and transactions concern no producer here (REPLICATION P4).
pub(super) fn enter_own_range(state: &State, cluster_id: &str, level: u32) -> Option<Record> {
    let hash = Sha256::digest(cluster_id).iter().take(8).fold(0, |hash, byte| (hash << 8) | i64::from(*byte));
    let record = ProducerIdsRecord { next_producer_id: OWN_PRODUCER_ID_MIN + hash.rem_euclid(RANGE_START_COUNT) };
    (level >= LEVEL_OF_OWN_PRODUCER_IDS && state.next_producer_id() < OWN_PRODUCER_ID_MIN)
        .then_some(Record { kind: Some(Kind::ProducerIds(record)) })
}

/// Whether the id dates from before the cluster's own range, so that an imported log may have it too.
pub(super) fn is_outdated(state: &State, producer_id: i64) -> bool {
    producer_id < OWN_PRODUCER_ID_MIN
        && state.next_producer_id() >= OWN_PRODUCER_ID_MIN
        && state.feature_level(super::features::VERSION) >= LEVEL_OF_OWN_PRODUCER_IDS
}

fn next(state: &State, request: &AllocateProducerIds) -> Result<(i64, i64), KafkaError> {
    let id = NodeId(request.broker_id);
    let Some(broker) = state.broker(id) else {
        return Err(error(ErrorCode::BrokerIdNotRegistered, format!("broker {id} is not registered")));
    };
    if broker.epoch != request.broker_epoch {
        let message = format!("broker {id} is at epoch {}, not {}", broker.epoch, request.broker_epoch);
        return Err(error(ErrorCode::StaleBrokerEpoch, message));
    }
    let first = state.next_producer_id();
    let next = first.checked_add(i64::from(request.count.max(1)));
    next.map(|next| (first, next)).ok_or_else(|| error(ErrorCode::UnknownServerError, "producer ids are used up"))
}

/// Keeps the ranges below the Unix time in microseconds, to which a recovery moves the counter.
const RANGE_START_COUNT: i64 = 1 << 50;
