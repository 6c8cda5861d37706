//! openraft's type configuration, and the types that it names.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use openraft::declare_raft_types;
use prost::DecodeError;
use thalweg_proto::v1;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{Command, CommandBatch};

use crate::registry::outcome::Outcome;

declare_raft_types!(
    /// How openraft sees this cluster.
    pub TypeConfig:
        D = Commands,
        R = Answers,
        NodeId = u64,
        Node = CoordinatorNode,
        Term = u64,
);

/// A member as all members know it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CoordinatorNode {
    /// host:port of its gRPC service.
    pub address: String,
    /// 16 bytes, of the data that it was admitted with; empty in stores from before there was one.
    pub identity: Bytes,
}

pub type LogId = openraft::type_config::alias::LogIdOf<TypeConfig>;
pub type Vote = openraft::type_config::alias::VoteOf<TypeConfig>;
pub type Entry = openraft::type_config::alias::EntryOf<TypeConfig>;
pub type StoredMembership = openraft::type_config::alias::StoredMembershipOf<TypeConfig>;
pub type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<TypeConfig>;
pub type Membership = openraft::Membership<u64, CoordinatorNode>;

/// The payload of one Raft entry. It is encoded once, by the proposer: logs and followers get these bytes. Cheap to
/// clone.
#[derive(Clone, Debug)]
pub struct Commands {
    bytes: Bytes,
    batch: Arc<CommandBatch>,
}

impl Commands {
    /// `level`: one of `thalweg.version` that the cluster has reached.
    pub(crate) fn encode(batch: CommandBatch, level: u32) -> Commands {
        let bytes = Bytes::from(batch.encode_at(level));
        // The state keeps byte fields for as long as a group exists. Decoded ones do not hold on to the request that
        // they came in.
        let batch = if batch.commands.iter().all(has_no_bytes) {
            batch
        } else {
            CommandBatch::decode(&bytes).expect("what was just encoded can be decoded")
        };
        Commands { bytes, batch: Arc::new(batch) }
    }

    /// # Errors
    /// The bytes are damaged or not ours.
    pub fn decode(bytes: Bytes) -> Result<Commands, DecodeError> {
        let batch = Arc::new(CommandBatch::decode(&bytes)?);
        Ok(Commands { bytes, batch })
    }

    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Whether applying may take long. Except for an offset commit, a small command can rewrite a large part of the state.
    pub(super) fn may_take_long(&self) -> bool {
        let is_quick = |command: &Command| match &command.kind {
            Some(Kind::Share(share)) => {
                matches!(share.action, Some(v1::share_command::Action::Write(_)))
            }
            kind => matches!(kind, Some(Kind::CommitOffsets(_) | Kind::Transaction(_))),
        };
        self.bytes.len() > QUICK_BYTES_MAX || !self.batch.commands.iter().all(is_quick)
    }

    pub(crate) fn decoded(&self) -> &CommandBatch {
        &self.batch
    }
}

impl fmt::Display for Commands {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} commands", self.batch.commands.len())
    }
}

impl PartialEq for Commands {
    fn eq(&self, other: &Commands) -> bool {
        self.bytes == other.bytes
    }
}

fn has_no_bytes(command: &Command) -> bool {
    matches!(command.kind, Some(Kind::CommitOffsets(_)))
}

/// One outcome for each command of an entry, in order.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Answers {
    pub outcomes: Vec<Outcome>,
    /// Brokers that have the feed up to here know what these outcomes changed.
    pub feed_index: u64,
}

/// Offset commits up to this size are applied within milliseconds.
const QUICK_BYTES_MAX: usize = 256 << 10;
