//! The released paths and methods of `shell`. Only programs outside this crate use them.

pub use crate::shell::grpc::connections;
pub use crate::shell::grpc::services;
pub use crate::shell::membership::formation;
pub use crate::shell::membership::members;
pub use crate::shell::raft::codec;
pub use crate::shell::raft::feed;
pub use crate::shell::raft::identity;
pub use crate::shell::raft::log_store;
pub use crate::shell::raft::network;
pub use crate::shell::raft::snapshot;

pub mod raft_codec {
    use std::io;

    use openraft::raft::AppendResult;
    use thalweg_proto::v1;

    pub use crate::shell::raft::rpc_codec::*;
    use crate::shell::raft::types::{LogId, TypeConfig};

    /// The answer to a request that followed `previous`. A success names `previous`, since the request's entries are not known.
    ///
    /// # Errors
    /// An answer that cannot be one to this request.
    pub fn appended_from(
        response: &v1::RaftAppendResponse,
        previous: Option<&LogId>,
    ) -> io::Result<AppendResult<TypeConfig>> {
        append_result_from(response, previous.copied(), previous.copied())
    }
}

pub mod batcher {
    use std::sync::Arc;

    use thalweg_proto::v1::Command;
    use thalweg_world::Clock;

    use super::types::Answers;
    use crate::error::ProposeError;
    use crate::metrics::CoordinatorMetrics;
    use crate::registry::Outcome;
    pub use crate::shell::raft::proposer::{Batcher, LEASE, Raft, confirm_lead, confirm_lease, may_be_asked};

    #[derive(Clone, Debug, PartialEq)]
    pub struct Settled {
        pub outcome: Outcome,
        pub feed_index: u64,
    }

    impl Batcher {
        pub fn new(
            raft: Raft,
            clock: Clock,
            default_min_isr: i32,
            metrics: Arc<CoordinatorMetrics>,
        ) -> (Batcher, impl Future<Output = ()> + Send) {
            let asked = raft.clone();
            let shared = async move {
                asked.with_state_machine(|machine| Box::pin(std::future::ready(machine.shared()))).await.ok()
            };
            Batcher::start(raft, shared, clock, default_min_isr, metrics)
        }

        pub async fn propose(&self, command: Command) -> Result<Settled, ProposeError> {
            let settled = self.submit(command.into()).await?;
            Ok(Settled { outcome: settled.outcome.into(), feed_index: settled.feed_index })
        }

        pub async fn propose_all(&self, commands: Vec<Command>) -> Result<Answers, ProposeError> {
            let commands = commands.into_iter().map(Into::into).collect();
            let answers = self.submit_all(commands).await?;
            let outcomes = answers.outcomes.into_iter().map(Outcome::from).collect();
            Ok(Answers { outcomes, feed_index: answers.feed_index })
        }
    }
}

pub mod state_machine {
    use thalweg_proto::v1::CommandBatch;

    use crate::registry::context::Context;
    pub use crate::shell::raft::state_machine::{Shared, SnapshotBuilder, StateMachine, read_applied};

    pub fn contexts(index: u64, batch: &CommandBatch) -> impl Iterator<Item = Context> {
        crate::shell::raft::state_machine::contexts(index, &super::types::own(batch.clone()))
    }
}

pub mod types {
    use std::sync::Arc;

    use thalweg_proto::{metadata, v1};

    use crate::registry::Outcome;
    pub use crate::shell::raft::types::{
        Commands, CoordinatorNode, Entry, LogId, Membership, SnapshotMeta, StoredMembership, TypeConfig, Vote,
    };

    #[derive(Clone, Debug, Default, PartialEq)]
    pub struct Answers {
        pub outcomes: Vec<Outcome>,
        pub feed_index: u64,
    }

    impl Commands {
        /// In the oldest form, which every level reads.
        pub fn new(batch: v1::CommandBatch) -> Commands {
            Commands::encode(own(batch), 0)
        }

        pub fn batch(&self) -> &v1::CommandBatch {
            self.released.get_or_init(|| Arc::new(released(self.decoded().clone()))).as_ref()
        }
    }

    pub(super) fn own(batch: v1::CommandBatch) -> metadata::CommandBatch {
        let v1::CommandBatch { time_ms, seed_high, seed_low, default_min_isr, commands } = batch;
        let commands = commands.into_iter().map(Into::into).collect();
        metadata::CommandBatch { time_ms, seed_high, seed_low, default_min_isr, commands }
    }

    fn released(batch: metadata::CommandBatch) -> v1::CommandBatch {
        let metadata::CommandBatch { time_ms, seed_high, seed_low, default_min_isr, commands } = batch;
        let commands = commands.into_iter().map(Into::into).collect();
        v1::CommandBatch { time_ms, seed_high, seed_low, default_min_isr, commands }
    }
}

impl feed::Feed {
    pub fn publish(&self, index: u64, records: &[thalweg_proto::v1::Record]) {
        self.append(index, records.iter().cloned().map(Into::into).collect());
    }
}

mod sessions_methods {
    use crate::error::ProposeError;
    use crate::session::{Call, Event, Reply};
    use crate::shell::leader::Sessions;

    impl Sessions {
        /// Sends a call to the leader's session. Dropping the future withdraws the call.
        ///
        /// # Errors
        /// This node does not lead, or ceased to while the call waited; then its outcome is not known.
        pub async fn ask(&self, call: Call) -> Result<Reply, ProposeError> {
            self.call(call.into()).await.map(Reply::from)
        }

        /// Sends an event that needs no reply. Nothing happens if this node does not lead.
        pub fn notice(&self, event: Event) {
            self.notify(event.into());
        }
    }
}
