//! The number under which the cluster owns its bucket (REPLICATION S9).

use thalweg_model::ErrorCode;
use thalweg_proto::BUCKET_URL_KEY;
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{BucketClaim, BucketRecord, Record};

use super::{is_available, record, settings};
use crate::registry::configs::Changed;
use crate::registry::error;
use crate::registry::outcome::Outcome;
use crate::registry::state::State;

/// Stores the number of the owner object that a broker has written.
pub(crate) fn claim(state: &State, claim: &BucketClaim) -> (Outcome, Vec<Record>) {
    let stored = state.tiering.bucket;
    let cause = if stored.is_read_only {
        "the cluster only reads its bucket".to_owned()
    } else if settings::url(state) != Some(claim.url.as_str()) {
        format!("the claim is not for the present {BUCKET_URL_KEY}")
    } else if claim.recovery_index != stored.recovery_index {
        format!("the claim is for recovery {}, and the last one is {}", claim.recovery_index, stored.recovery_index)
    } else if claim.owner < stored.owner.max(1) {
        format!("owner number {} is below {}", claim.owner, stored.owner.max(1))
    } else {
        return (Outcome::Done, change(state, BucketRecord { owner: claim.owner, ..stored }).into_iter().collect());
    };
    (Outcome::Refused(error(ErrorCode::InvalidUpdateVersion, cause)), Vec::new())
}

/// What follows for the owner from these configuration records. A changed URL names the same objects, so the owner stays.
pub(crate) fn consequences(state: &State, configs: &[Record]) -> Vec<Record> {
    let changed = Changed::by(state, configs);
    if !is_available(state) || !changed.concerns(BUCKET_URL_KEY) {
        return Vec::new();
    }
    let record = match changed.value(Resource::Broker, "", BUCKET_URL_KEY).filter(|url| !url.is_empty()) {
        Some(_) => enter_last_recovery(state),
        None => change(state, BucketRecord { owner: 0, ..state.tiering.bucket }),
    };
    record.into_iter().collect()
}

/// Registries that had no bucket at their last recovery got no record of it.
pub(super) fn enter_last_recovery(state: &State) -> Option<Record> {
    let (stored, recovery_index) = (state.tiering.bucket, state.recovery_index());
    (stored.recovery_index < recovery_index)
        .then(|| record(Kind::Bucket(BucketRecord { owner: 0, recovery_index, ..stored })))
}

fn change(state: &State, next: BucketRecord) -> Option<Record> {
    (next != state.tiering.bucket).then(|| record(Kind::Bucket(next)))
}
