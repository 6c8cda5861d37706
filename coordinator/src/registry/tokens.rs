//! Join tokens, and the ids that they give to new nodes.
//!
//! An id is never assigned twice, because other nodes may rely on a broker's storage and on a coordinator's vote
//! (REPLICATION R5).

use std::collections::BTreeSet;

use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, Timestamp};
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{AdmitNode, CreateToken, NodeIdsRecord, Record, RevokeToken, TokenRecord, TokenRemoved};

use super::context::Context;
use super::error;
use super::outcome::Outcome;
use super::state::State;

/// The ids of an admitted node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Admitted {
    /// -1 without the role.
    pub broker_id: i32,
    /// 0 without the role.
    pub coordinator_id: u64,
}

/// Stores a token, and removes those that expired long ago.
pub(crate) fn create_token(state: &State, context: &Context, command: &CreateToken) -> (Outcome, Vec<Record>) {
    let refuse = |message: String| (Outcome::Refused(error(ErrorCode::InvalidRequest, message)), Vec::new());
    if !(TTL_MS_MIN..=TTL_MS_MAX).contains(&command.ttl_ms) {
        return refuse("a token is good for at least a second and at most 30 days".to_owned());
    }
    if command.secret_hash.len() != HASH_LENGTH || command.id.is_empty() || state.token(&command.id).is_some() {
        return refuse("the token's id or hash cannot be; ask again".to_owned());
    }
    let now = context.time.0;
    let forgotten = |token: &&TokenRecord| token.expires_at_ms.saturating_add(EXPIRED_KEPT_MS) <= now;
    let old: BTreeSet<&str> = state.tokens().filter(forgotten).map(|token| token.id.as_str()).collect_tree();
    if state.tokens().count() - old.len() >= TOKENS_MAX {
        return refuse(format!("there are {TOKENS_MAX} tokens already; revoke some from `thalweg cluster token list`"));
    }
    let token = TokenRecord {
        id: command.id.clone(),
        secret_hash: command.secret_hash.clone(),
        created_at_ms: now,
        expires_at_ms: now.saturating_add(command.ttl_ms),
        joined_count: 0,
    };
    let removed = old.into_iter().map(|id| Kind::TokenRemoved(TokenRemoved { id: id.to_owned() }));
    let kinds = removed.chain([Kind::Token(token)]);
    (Outcome::Done, kinds.map(|kind| Record { kind: Some(kind) }).collect())
}

/// Stops the token from admitting nodes. Nodes that have already joined stay.
pub(crate) fn revoke_token(state: &State, command: &RevokeToken) -> (Outcome, Vec<Record>) {
    if state.token(&command.id).is_none() {
        let message = format!("there is no token {}; see `thalweg cluster token list`", command.id);
        return (Outcome::Refused(error(ErrorCode::GroupIdNotFound, message)), Vec::new());
    }
    (Outcome::Done, vec![Record { kind: Some(Kind::TokenRemoved(TokenRemoved { id: command.id.clone() })) }])
}

/// Assigns ids to a node that presents a token.
pub(crate) fn admit_node(state: &State, context: &Context, command: &AdmitNode) -> (Outcome, Vec<Record>) {
    let refuse =
        |message: String| (Outcome::Refused(error(ErrorCode::ClusterAuthorizationFailed, message)), Vec::new());
    if !command.broker && !command.coordinator {
        return refuse("a node is a broker, a coordinator or both".to_owned());
    }
    let token = match state.token(&command.token_id) {
        Some(token) if token.secret_hash == command.secret_hash => token,
        Some(_) => return refuse(format!("the secret of token {} is another one; {MAKE}", command.token_id)),
        None => {
            let id = &command.token_id;
            return refuse(format!("token {id} was revoked, or expired long ago; {MAKE}"));
        }
    };
    if token.expires_at_ms <= context.time.0 {
        let ago = ago(token.expires_at_ms, context.time);
        return refuse(format!("token {} expired {ago}; {MAKE}", token.id));
    }
    let ids = next_ids(state);
    let broker_id = if command.broker { ids.next_broker_id } else { -1 };
    let coordinator_id = if command.coordinator { ids.next_coordinator_id } else { 0 };
    let (Some(after_broker), Some(after_coordinator)) = (
        ids.next_broker_id.checked_add(i32::from(command.broker)),
        ids.next_coordinator_id.checked_add(u64::from(command.coordinator)),
    ) else {
        return refuse("every number of a node is given out".to_owned());
    };
    let used = TokenRecord { joined_count: token.joined_count.saturating_add(1), ..token.clone() };
    let given = NodeIdsRecord { next_broker_id: after_broker, next_coordinator_id: after_coordinator };
    let records = [Kind::Token(used), Kind::NodeIds(given)].map(|kind| Record { kind: Some(kind) });
    (Outcome::Admitted(Admitted { broker_id, coordinator_id }), records.to_vec())
}

/// Unused ids: above those of all existing nodes, and above all that were assigned through a token.
pub fn next_ids(state: &State) -> NodeIdsRecord {
    let stored = state.node_ids();
    let brokers = state.brokers().map(|(id, _)| id.0.saturating_add(1)).max().unwrap_or(0);
    let coordinators = state.coordinators().map(|node| node.id.saturating_add(1)).max().unwrap_or(0);
    NodeIdsRecord {
        next_broker_id: stored.next_broker_id.max(brokers).max(1),
        next_coordinator_id: stored.next_coordinator_id.max(coordinators).max(1),
    }
}

/// For people.
fn ago(then_ms: i64, now: Timestamp) -> String {
    let seconds = now.0.saturating_sub(then_ms).max(0) / 1_000;
    match seconds {
        0..=119 => format!("{seconds} seconds ago"),
        120..=7_199 => format!("{} minutes ago", seconds / 60),
        7_200..=172_799 => format!("{} hours ago", seconds / 3_600),
        _ => format!("{} days ago", seconds / 86_400),
    }
}

const MAKE: &str = "make another on a node of the cluster: thalweg cluster token create";
const HASH_LENGTH: usize = 32;
const TOKENS_MAX: usize = 1_000;
const TTL_MS_MIN: i64 = 1_000;
const TTL_MS_MAX: i64 = 30 * 24 * 3_600_000;
/// How long an expired token is remembered, so that a node which presents it learns that it has expired.
const EXPIRED_KEPT_MS: i64 = 7 * 24 * 3_600_000;
