//! Reads the positions of groups in the partitions that this broker leads.

use std::time::Duration;

use thalweg_proto::v1::lags_client::LagsClient;
use thalweg_proto::v1::{self, PositionsPage};

use super::context::ClusterContext;
use super::coordinator_client::Lane;
use super::group_client::ANSWER_BYTES_MAX;

/// All pages as one; `None` if no coordinator answers. The caller sets the deadline.
pub(crate) async fn positions(cluster: &ClusterContext) -> Option<PositionsPage> {
    let request = v1::PositionsRequest { broker_id: cluster.node_id().0 };
    let call = |channel| async move {
        LagsClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX).fetch_positions(request).await
    };
    let mut pages = cluster.coordinators.call_on(Lane::Groups, ELECTION_WAIT, call).await.ok()?;
    let mut all = PositionsPage::default();
    while let Some(page) = pages.message().await.ok()? {
        all.groups.extend(page.groups);
        all.share_group_ids.extend(page.share_group_ids);
    }
    Some(all)
}

const ELECTION_WAIT: Duration = Duration::from_secs(3);
