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
pub use crate::shell::raft::proposer as batcher;
pub use crate::shell::raft::rpc_codec as raft_codec;
pub use crate::shell::raft::snapshot;
pub use crate::shell::raft::state_machine;
pub use crate::shell::raft::types;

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
