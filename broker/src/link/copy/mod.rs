//! Copies the records of the linked partitions that this broker leads.

use std::sync::Arc;

use thalweg_wire::link::LinkedPartitionStatus;

use super::Links;

#[derive(Default)]
pub(crate) struct Progress {}

impl Progress {
    pub fn partitions(&self, _link_id: &[u8]) -> Vec<LinkedPartitionStatus> {
        Vec::new()
    }
}

pub(super) async fn run(_links: Arc<Links>) {
    std::future::pending::<()>().await;
}
