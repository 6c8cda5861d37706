//! The commands that coordinators replicate and the records that they derive, with one variant for each kind.
//!
//! The structs do not implement `prost::Message`, because their bytes depend on the feature level. `codec` reads and writes them.

mod codec;

// The three structs below take the place of the generated ones of their names.
pub use self::generated::*;
// The generated code names it as `super::v1`.
use crate::v1;

mod generated {
    tonic::include_proto!("thalweg.metadata");
}

/// One Raft entry: the commands that were waiting when the leader wrote it, in order.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CommandBatch {
    /// The leader's time (REPLICATION W4). Applying reads no other clock.
    pub time_ms: i64,
    /// With `seed_low`, the only randomness that applying uses.
    pub seed_high: u64,
    pub seed_low: u64,
    /// For topics that do not set `min.insync.replicas`.
    pub default_min_isr: i32,
    pub commands: Vec<Command>,
}

/// A request to change the metadata.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Command {
    /// The least level of `thalweg.version` at which it may be applied (REPLICATION R4).
    pub level: u32,
    /// `None` for a kind of a newer version.
    pub kind: Option<command::Kind>,
}

/// One upsert or removal in the metadata.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Record {
    /// `None` for a kind of a newer version.
    pub kind: Option<record::Kind>,
}
