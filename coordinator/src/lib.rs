//! The coordinators: one Raft group that stores brokers, topics, partitions, configurations, groups and offsets.
//!
//! `registry` is the replicated state. `session` is the state that only the leader holds, such as leases and group timers.
//! `planner` computes replica moves. These three do no I/O; `shell` connects them to Raft, gRPC and the `store`.

mod assignor;
mod error;
pub mod metrics;
pub mod planner;
pub mod registry;
pub mod session;
mod settings;
pub mod shell;
pub mod store;
mod timing;
mod token;

pub use error::CoordinatorError;
pub use metrics::CoordinatorMetrics;
pub use settings::CoordinatorSettings;
pub use shell::coordinator::{Coordinator, CoordinatorConfig, Joined, MetricsSource};
pub use shell::membership::formation::CoordinatorPeer;
pub use shell::raft::callers::Recall;
pub use shell::raft::feed::FeedLimits;
pub use shell::raft::identity::stored_node_id;
pub use shell::raft::state_machine::Shared;
pub use store::{KvStore, MemStore};
pub use timing::{RaftTiming, TimingError};
pub use token::JoinToken;
