//! Tells the node's broker which ids a subject has. Soft-deleted versions count, because consumers can still read them.

use thalweg_schema::naming::Guid;

use super::Registry;
use super::state::Catalog;

impl Registry {
    /// By this node's copy, which may lag.
    pub fn has_id(&self, subject: &str, id: i32) -> bool {
        self.0.server().is_some_and(|server| server.replica.read(|catalog| catalog.has_id(subject, id)))
    }

    /// As [`Registry::has_id`].
    pub fn has_guid(&self, subject: &str, guid: [u8; 16]) -> bool {
        let read = |catalog: &Catalog| catalog.ids_with_guid(Guid(guid)).iter().any(|id| catalog.has_id(subject, *id));
        self.0.server().is_some_and(|server| server.replica.read(read))
    }

    /// Returns whether the copy now has every change that any node acknowledged before the call.
    pub async fn catch_up(&self) -> bool {
        let Some(server) = self.0.server() else { return false };
        server.replica.catch_up().await.is_ok()
    }
}
