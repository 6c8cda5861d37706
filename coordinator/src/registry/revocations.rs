//! Revoked certificates, by role and time of enrollment. A certificate that is issued anew is valid again.

use thalweg_model::ErrorCode;
use thalweg_proto::LEVEL_OF_NODE_IDENTITY;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::revoke_certificates::Holder;
use thalweg_proto::v1::{Record, RevocationRecord, RevokeCertificates, UnregisterBroker};
use thalweg_security::subject::{ADMIN_NAME_RULE, Role, is_admin_name};

use super::context::Context;
use super::outcome::Outcome;
use super::state::State;
use super::{error, features, marks};

pub(crate) fn revoke(state: &State, context: &Context, command: &RevokeCertificates) -> (Outcome, Vec<Record>) {
    let refuse = |message: &str| (Outcome::Refused(error(ErrorCode::InvalidRequest, message)), Vec::new());
    let (role, until_ms) = match &command.holder {
        Some(Holder::BrokerId(id @ 0..)) => (Role::Broker(*id), context.time.0),
        // A coordinator id is never used again.
        Some(Holder::CoordinatorId(id)) => (Role::Coordinator(*id), i64::MAX),
        Some(Holder::Admin(name)) if is_admin_name(name) => (Role::Admin(name.clone()), context.time.0),
        Some(Holder::Admin(_)) => return refuse(ADMIN_NAME_RULE),
        Some(Holder::BrokerId(_)) | None => return refuse("name a broker or an admin"),
    };
    (Outcome::Done, vec![record(state, &role, until_ms)])
}

/// Removes a broker and revokes its certificates.
pub(crate) fn unregister(state: &State, context: &Context, command: &UnregisterBroker) -> (Outcome, Vec<Record>) {
    let (outcome, mut records) = marks::unregister_broker(state, command);
    if outcome == Outcome::Done && is_supported(state) {
        records.push(record(state, &Role::Broker(command.broker_id), context.time.0));
    }
    (outcome, records)
}

/// The removed coordinators whose certificates are still valid.
pub(crate) fn pending(state: &State) -> impl Iterator<Item = u64> {
    let removed = state.coordinators().filter(|node| node.removed && is_supported(state)).map(|node| node.id);
    removed.filter(|id| !state.revocations().contains_key(&Role::Coordinator(*id).to_string()))
}

/// Whether a holder of `role` that enrolled at this time has lost it.
pub(crate) fn covers(state: &State, role: &Role, enrolled_at_ms: i64) -> bool {
    state.revocations().get(&role.to_string()).is_some_and(|until_ms| enrolled_at_ms <= *until_ms)
}

/// Whether `record` revokes this coordinator.
pub(crate) fn is_of_coordinator(record: &Record, id: u64) -> bool {
    matches!(&record.kind, Some(Kind::Revocation(revoked)) if revoked.role == Role::Coordinator(id).to_string())
}

fn is_supported(state: &State) -> bool {
    state.feature_level(features::VERSION) >= LEVEL_OF_NODE_IDENTITY
}

fn record(state: &State, role: &Role, until_ms: i64) -> Record {
    let role = role.to_string();
    // A leader with a slow clock must not shorten an earlier revocation.
    let enrolled_until_ms = state.revocations().get(&role).map_or(until_ms, |known| until_ms.max(*known));
    Record { kind: Some(Kind::Revocation(RevocationRecord { role, enrolled_until_ms })) }
}
