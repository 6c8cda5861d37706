//! Deleted topics that can still be restored (level 17, REPLICATION U1 to U6).
//!
//! ```text
//! live -------deletion----------------------> restorable
//! restorable -undeletion--------------------> live, with its former id
//! restorable -expiry, displacement, purge---> gone
//! ```
//!
//! A deletion moves the topic's records here, and the brokers set its logs aside. Only when the topic is gone do they delete its
//! logs and its objects.

mod deletion;
mod displacement;
mod election;
mod markers;
mod positions;
mod table;
mod undeletion;

use std::collections::BTreeSet;

use thalweg_model::{ErrorCode, TopicId};
use thalweg_proto::undeletion::{GRACE_KEY, grace_ms};
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::restorable_change::Kind;
use thalweg_proto::v1::{Record, RestorableChange, RestorableTopic};

pub(super) use self::deletion::{delete, of_recovery};
pub(super) use self::markers::add_consequences;
pub(crate) use self::table::RestorableTable;
use super::context::Context;
use super::outcome::Outcome;
use super::state::State;
use super::{deleted_topics, error, features, tiering};

pub(super) fn decide(state: &State, context: &Context, change: &RestorableChange) -> (Outcome, Vec<Record>) {
    match &change.kind {
        Some(Kind::Undelete(command)) => undeletion::undelete(state, context, command)
            .unwrap_or_else(|refused| (Outcome::Refused(refused), Vec::new())),
        Some(Kind::Purge(command)) => {
            let names = BTreeSet::from_iter(&command.names);
            (Outcome::Done, end_all(state, context, |topic| names.contains(&topic.name)))
        }
        Some(Kind::Expire(_)) => {
            let grace_ms = grace(state);
            let is_due = |topic: &RestorableTopic| grace_ms == 0 || topic.expires_at_ms(grace_ms) <= context.time.0;
            (Outcome::CheckedExpiry(context.time), end_all(state, context, is_due))
        }
        Some(Kind::Delivered(command)) => (Outcome::Done, markers::delivered(state, command)),
        None => (Outcome::Refused(error(ErrorCode::InvalidRequest, "no request")), Vec::new()),
    }
}

/// The time at which the first grace period ends.
pub(crate) fn next_expiry_ms(state: &State) -> Option<i64> {
    let grace_ms = grace(state);
    state.restorable.topics().map(|(_, topic)| topic.expires_at_ms(grace_ms)).min()
}

/// For a recovery that finds the topic alive: it was undeleted after the backup.
pub(super) fn forget(state: &State, id: TopicId) -> Vec<Record> {
    state.restorable.removals(id).collect()
}

/// In milliseconds; 0 if deletions are final.
fn grace(state: &State) -> i64 {
    let has_level = state.feature_level(features::VERSION) >= thalweg_proto::LEVEL_OF_UNDELETION;
    if has_level { grace_ms(state.config(Resource::Broker, "").and_then(|set| set.get(GRACE_KEY))) } else { 0 }
}

fn end_all(state: &State, context: &Context, is_ended: impl Fn(&RestorableTopic) -> bool) -> Vec<Record> {
    let ended = Vec::from_iter(state.restorable.topics().filter(|(_, topic)| is_ended(topic)));
    let records = ended.iter().flat_map(|(id, topic)| end(state, context, *id, topic)).collect();
    deleted_topics::remember(state, context.index, records, &ended)
}

/// Ends a grace period. The caller also renews the topic's entry among the deleted ids, by which the brokers delete its logs.
fn end(state: &State, context: &Context, id: TopicId, topic: &RestorableTopic) -> Vec<Record> {
    let objects = topic.has_objects.then(|| tiering::removals::request(state, context.index, &topic.name, id));
    state.restorable.removals(id).chain(state.restorable.marker_removals(id)).chain(objects.flatten()).collect()
}
