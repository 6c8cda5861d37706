//! The supervisor, which follows the source's topics, offsets, ACLs and quotas.

use std::sync::Arc;

use thalweg_client::Client;
use thalweg_proto::v1;
use thalweg_wire::link::{LinkPlan, SupervisorStatus};

use super::Links;

#[derive(Default)]
pub(crate) struct Progress {}

impl Progress {
    pub fn status(&self, _link_id: &[u8]) -> Option<SupervisorStatus> {
        None
    }
}

pub(super) async fn run(_links: Arc<Links>) {
    std::future::pending::<()>().await;
}

pub(crate) async fn plan(_links: &Links, _source: &Client, _link: &v1::LinkRecord) -> Result<LinkPlan, String> {
    std::future::ready(Ok(LinkPlan::default())).await
}
