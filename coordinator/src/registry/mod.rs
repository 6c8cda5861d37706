//! The registries: a pure, replicated state machine.
//!
//! A *command* is what coordinators agree on. Applying it decides, and derives *records*; only records change the
//! state. The same commands give the same records and the same state on every node, whatever its clock, memory layout
//! or random numbers.

pub(crate) mod admission;
pub(crate) mod adoption;
pub mod brokers;
pub mod configs;
pub(crate) mod consumers;
pub mod context;
pub(crate) mod coordinators;
mod deleted_topics;
mod dispatch;
pub(crate) mod dormancy;
pub mod durability;
pub mod election;
pub mod features;
pub(crate) mod file_defaults;
pub(crate) mod groups;
mod handover;
pub mod hash;
pub(crate) mod isr;
pub(crate) mod joins;
pub mod keys;
pub(crate) mod leaders;
pub mod lifecycle;
pub(crate) mod limits;
pub(crate) mod links;
pub(crate) mod losses;
pub(crate) mod marks;
pub mod migration;
pub mod min_isr;
pub(crate) mod offline;
pub mod offsets;
pub mod outcome;
pub(crate) mod pauses;
mod persistent;
pub(crate) mod placement;
pub(crate) mod plans;
pub(crate) mod positions;
pub(crate) mod prefix_limits;
pub(crate) mod producer_ids;
mod protection;
mod quotas;
pub(crate) mod reassignment;
pub(crate) mod recovery;
pub(crate) mod refusals;
mod replicas;
pub(crate) mod resets;
pub(crate) mod resources;
pub(crate) mod restorable;
pub mod retention_groups;
pub(crate) mod revocations;
pub(crate) mod safe_defaults;
pub(crate) mod schemas;
mod security;
pub(crate) mod shares;
pub(crate) mod slow;
pub(crate) mod stamps;
pub(crate) mod starts;
pub mod state;
pub(crate) mod streams;
mod tiering;
pub mod tokens;
mod topic_values;
pub(crate) mod topics;
pub mod transactions;
pub(crate) mod usage;

use thalweg_model::invariant::InvariantId;
use thalweg_model::{ErrorCode, check};
pub(crate) use thalweg_proto::subscription;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{Command, KafkaError, Record};

pub use self::dispatch::decide_command;
use context::Context;
use hash::StateHash;
use state::{ReplayError, State};

/// The state, and the hash by which nodes compare theirs. A clone is cheap, and shares memory with the original.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Machine {
    state: State,
    progress: Progress,
    feed_index: u64,
}

/// A machine's position in the Raft log. Stored in one batch with the records (REPLICATION R2).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// One past the last entry applied. Raft counts entries from 0.
    pub next_index: u64,
    /// Over every record in order.
    pub hash: StateHash,
    /// The last index that is a multiple of [`HASH_INTERVAL`], and the hash after it; 0 for none.
    pub checked_index: u64,
    pub checked_hash: StateHash,
}

/// Why a node cannot go on applying. It must stop: going on would make its copy differ from the others'.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    #[error(
        "entry {index} holds a command for level {level} of thalweg.version that this program does not know; \
         it is older than the cluster, start the newer version"
    )]
    UnknownCommand { index: u64, level: u32 },
    #[error(
        "this node's state differs from the leader's at entry {index} (hash {ours:016x}, the leader has {leaders:016x}); \
         remove its data directory and let it join again"
    )]
    Diverged { index: u64, ours: u64, leaders: u64 },
    #[error(transparent)]
    Replay(#[from] ReplayError),
}

impl Machine {
    /// A machine that goes on from stored records and the progress stored with them.
    pub fn restored(state: State, progress: Progress) -> Machine {
        Machine { state, progress, feed_index: progress.next_index.saturating_sub(1) }
    }

    pub fn state(&self) -> &State {
        &self.state
    }

    /// A broker that has the feed up to here has the whole state: the last entry with records for brokers, or, before the
    /// first since the start, the last entry.
    pub fn feed_index(&self) -> u64 {
        self.feed_index
    }

    pub fn progress(&self) -> Progress {
        self.progress
    }

    /// Applies one command of the entry at `context.index`.
    ///
    /// Returns the response, and the records that have changed the state.
    ///
    /// # Errors
    /// The node must stop; see [`ApplyError`].
    pub fn execute(
        &mut self,
        context: &Context,
        command: &Command,
    ) -> Result<(outcome::Outcome, Vec<Record>), ApplyError> {
        let mut records = Vec::new();
        let outcome = self.execute_each(context, command, |record, _| records.push(record))?;
        Ok((outcome, records))
    }

    /// As [`Machine::execute`], but gives each record to `changed` as soon as it has changed the state, with its stored form.
    ///
    /// # Errors
    /// As [`Machine::execute`].
    pub(crate) fn execute_each(
        &mut self,
        context: &Context,
        command: &Command,
        mut changed: impl FnMut(Record, &[u8]),
    ) -> Result<outcome::Outcome, ApplyError> {
        check!(InvariantId::Raft1, context.index >= self.progress.next_index);
        let level = self.state.feature_level(features::VERSION);
        let Some(kind) = &command.kind else {
            if command.level > level {
                return Ok(above_level(command.level, level));
            }
            return Err(ApplyError::UnknownCommand { index: context.index, level: command.level });
        };
        if command.level.max(features::required_level(kind)) > level && !features::is_founding(kind) {
            return Ok(above_level(command.level, level));
        }
        if let Kind::VerifyHash(verify) = kind {
            self.verify(verify.index, StateHash(verify.hash))?;
        }
        let (outcome, records) = decide_command(&self.state, context, kind);
        let mut bytes = Vec::new();
        for record in records {
            self.state.replay_record(&record)?;
            bytes.clear();
            // The hash covers these bytes, so their form may depend only on the replicated level.
            record.encode_into(level, &mut bytes);
            self.progress.hash.feed(&bytes);
            if state::is_for_brokers(&record) {
                self.feed_index = context.index;
            }
            changed(record, &bytes);
        }
        Ok(outcome)
    }

    /// Ends the entry at `index`: each entry ends once, in order, also one without commands.
    pub fn end_entry(&mut self, index: u64) {
        let next = self.progress.next_index;
        check!(InvariantId::Raft1, index >= next, "entry {index} came where {next} was next");
        self.progress.next_index = index + 1;
        if index > 0 && index.is_multiple_of(HASH_INTERVAL) {
            self.progress.checked_index = index;
            self.progress.checked_hash = self.progress.hash;
        }
    }

    fn verify(&self, index: u64, leaders: StateHash) -> Result<(), ApplyError> {
        let ours = self.progress.checked_hash;
        if index > 0 && self.progress.checked_index == index && ours != leaders {
            return Err(ApplyError::Diverged { index, ours: ours.0, leaders: leaders.0 });
        }
        Ok(())
    }
}

/// Success in the form of the gRPC contracts.
pub fn ok() -> KafkaError {
    KafkaError::default()
}

/// An error in the form of the gRPC contracts.
pub fn error(code: ErrorCode, message: impl Into<String>) -> KafkaError {
    KafkaError { code: i32::from(code.code()), message: message.into() }
}

fn above_level(wanted: u32, level: u32) -> outcome::Outcome {
    let message = format!(
        "this needs level {wanted} of thalweg.version, and the cluster is at {level}; upgrade it first: thalweg cluster upgrade status"
    );
    outcome::Outcome::Refused(error(ErrorCode::UnsupportedVersion, message))
}

/// The number of entries between two comparisons of the nodes' states (REPLICATION R8).
pub const HASH_INTERVAL: u64 = 1_000;
