//! Holds back the batches of topics that validate schemas until each has a [`Verdict`].
//!
//! The connection reads no further request while the registry catches up, which keeps its batches in order.

use std::sync::Weak;
use std::time::Duration;

use thalweg_model::ErrorCode;
use thalweg_wire::batch::BatchError;
use thalweg_wire::compression::Compression;
use thalweg_wire::error::ToErrorCode;
use thalweg_wire::records::UnpackedBatch;
use tokio::time::timeout;

use super::produce::codec_of;
use crate::api::services::Services;
use crate::api::state::codec_pool::CodecHistory;
use crate::api::state::registered_ids::RegisteredIds;
use crate::machine::api::schema_ids::{Freshness, Produced, Verdict};
use crate::partition::ack::AppendOutcome;
use crate::partition::worker::Append;

impl Services {
    /// Weak, because the registry holds these services.
    pub fn validate_schemas_with(&self, registry: Weak<dyn RegisteredIds>) {
        self.registered_ids.get_or_init(|| registry);
    }
}

/// Returns the appends that may proceed, in order, and answers the others.
pub(super) async fn validate(services: &Services, appends: Vec<Append>) -> Vec<Append> {
    let registry = services.registered_ids.get().and_then(Weak::upgrade);
    let (mut freshness, mut accepted) = (Freshness::Unchecked, Vec::with_capacity(appends.len()));
    for append in appends {
        let mut verdict = decide(services, &append, freshness, registry.as_deref()).await;
        if matches!(verdict, Ok(Verdict::CatchUp)) {
            freshness = catch_up(registry.as_deref()).await;
            verdict = decide(services, &append, freshness, registry.as_deref()).await;
        }
        match verdict {
            Ok(Verdict::Accept) => accepted.push(append),
            Ok(Verdict::Refuse { record_index, message }) => {
                services.metrics.schema_refused_batches.inc();
                let outcome = AppendOutcome::failed_because(ErrorCode::InvalidRecord, message);
                append.ack.answer(AppendOutcome { record_indexes: vec![record_index], ..outcome });
            }
            // Every client retries this code, and knows that the batch was not appended.
            Ok(Verdict::CatchUp | Verdict::Postpone) => {
                append.ack.answer(AppendOutcome::failed_because(ErrorCode::NotEnoughReplicas, POSTPONED.to_owned()));
            }
            Err(error) => append.ack.answer(AppendOutcome::failed_because(error.error_code(), error.to_string())),
        }
    }
    accepted
}

/// Unpacks the batch each time, so that a waiting connection holds no memory beyond its request.
async fn decide(
    services: &Services,
    Append { partition, batch, .. }: &Append,
    freshness: Freshness,
    registry: Option<&dyn RegisteredIds>,
) -> Result<Verdict, BatchError> {
    let validation = partition.schema_validation();
    if !validation.is_on() {
        return Ok(Verdict::Accept);
    }
    let job = || -> Result<Verdict, BatchError> {
        let produced = Produced { topic: partition.topic.as_str(), validation, records: &UnpackedBatch::open(batch)? };
        let lookup = |subject: &str, id| registry.is_some_and(|registry| registry.contains(subject, id));
        Ok(produced.decide(freshness, &lookup))
    };
    if codec_of(batch) == Compression::None {
        return job();
    }
    // The batch has waited for one turn already, so this one is due at once.
    services.codec_pool.run(&mut CodecHistory::default(), 0, job).await
}

async fn catch_up(registry: Option<&dyn RegisteredIds>) -> Freshness {
    let Some(registry) = registry else { return Freshness::Unreachable };
    if timeout(TIMEOUT, registry.catch_up()).await == Ok(true) { Freshness::Current } else { Freshness::Unreachable }
}

const POSTPONED: &str = "a schema id cannot be checked, because this broker's schema registry has not caught up with the coordinators; retry";
/// Five requests that wait in turn stay well below a client's request timeout.
const TIMEOUT: Duration = Duration::from_secs(2);
