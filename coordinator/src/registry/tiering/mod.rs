//! What the registries know of the bucket: its owner, each partition's head, and the deleted topics that may still have objects
//! (REPLICATION 3.13). Coordinators never call the bucket.

pub(super) mod heads;
pub(super) mod ownership;
pub(super) mod recovery;
pub(super) mod removals;
pub(super) mod settings;
pub(super) mod table;

use thalweg_proto::LEVEL_OF_TIERING;
use thalweg_proto::v1::Record;
use thalweg_proto::v1::record::Kind;

use super::features;
use super::state::State;

/// Whether the cluster's level allows the rules and records of this module.
pub(super) fn is_available(state: &State) -> bool {
    state.feature_level(features::VERSION) >= LEVEL_OF_TIERING
}

fn record(kind: Kind) -> Record {
    Record { kind: Some(kind) }
}
