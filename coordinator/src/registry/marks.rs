//! Cordons, drains and unregisters brokers, and names the combinations of marks that several decisions use.

use thalweg_model::{ErrorCode, NodeId};
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{BrokerRecord, BrokerRemoved, MarkBroker, Record, UnregisterBroker};

use super::outcome::Outcome;
use super::state::State;
use super::{error, features, resources, slow, tokens};

/// Whether an operator has closed the broker to new replicas: it is cordoned or draining.
pub(crate) fn is_closed(broker: &BrokerRecord) -> bool {
    broker.cordoned || broker.draining
}

/// Whether the broker has a shortage or is excluded as slow. A preferred election does not choose it.
pub(crate) fn is_impaired(state: &State, id: NodeId) -> bool {
    resources::has_shortage(state, id) || slow::is_excluded(state, id)
}

/// Whether the planner may move replicas to the broker: [`State::takes_replicas`] holds, and it has no shortage.
pub(crate) fn takes_moves(state: &State, id: NodeId) -> bool {
    state.takes_replicas(id) && !resources::has_shortage(state, id)
}

/// Sets or lifts a broker's cordon and its draining mark.
pub(crate) fn mark_broker(state: &State, command: &MarkBroker) -> (Outcome, Vec<Record>) {
    let id = NodeId(command.broker_id);
    let Some(stored) = state.broker(id) else { return (unknown(id), Vec::new()) };
    let is_last = || !state.brokers().any(|(other, _)| other != id && state.takes_replicas(other));
    let is_closing = command.draining == Some(true) && !stored.draining;
    if is_closing && is_last() {
        let message = format!(
            "broker {id} is the last that takes replicas; nothing could leave it. Start another broker, or uncordon one, first"
        );
        return refused(message);
    }
    let marked = BrokerRecord {
        cordoned: command.cordoned.unwrap_or(stored.cordoned),
        draining: command.draining.unwrap_or(stored.draining),
        ..stored.clone()
    };
    let record = (marked != *stored).then(|| Record { kind: Some(Kind::Broker(marked)) });
    (Outcome::Done, record.into_iter().collect())
}

/// Removes a broker that is permanently gone (KIP-500, API 64).
pub(crate) fn unregister_broker(state: &State, command: &UnregisterBroker) -> (Outcome, Vec<Record>) {
    let id = NodeId(command.broker_id);
    let Some(stored) = state.broker(id) else { return (unknown(id), Vec::new()) };
    let held = state.replica_count(id);
    if held > 0 {
        return refused(format!("broker {id} holds {held} replicas; `thalweg broker drain {id}` moves them away"));
    }
    if !stored.fenced {
        return refused(format!("broker {id} is alive and would register anew; stop it first"));
    }
    let removed = Kind::BrokerRemoved(BrokerRemoved { id: id.0 });
    // Without this record, the id could be assigned again.
    let is_kept = state.feature_level(features::VERSION) >= thalweg_proto::LEVEL_OF_NODE_IDS;
    let ids = is_kept.then(|| Kind::NodeIds(tokens::next_ids(state)));
    let mut records = std::iter::once(removed).chain(ids).map(|kind| Record { kind: Some(kind) }).collect();
    super::file_defaults::add_consequences(state, None, &mut records);
    (Outcome::Done, records)
}

fn unknown(id: NodeId) -> Outcome {
    Outcome::Refused(error(ErrorCode::BrokerIdNotRegistered, format!("there is no broker {id}")))
}

fn refused(message: String) -> (Outcome, Vec<Record>) {
    (Outcome::Refused(error(ErrorCode::InvalidRequest, message)), Vec::new())
}
