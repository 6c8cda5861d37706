//! Reads the positions of groups in the partitions that this broker leads.

use std::time::Duration;

use thalweg_proto::v1::lags_client::LagsClient;
use thalweg_proto::v1::{self, GroupPositions, PositionsPage};

use super::context::ClusterContext;
use super::coordinator_client::Lane;
use super::group_client::{ANSWER_BYTES_MAX, GroupCalls};

/// All pages as one; `None` if no coordinator answers. The caller sets the deadline.
pub(crate) async fn positions(cluster: &ClusterContext, groups: &GroupCalls) -> Option<PositionsPage> {
    if cluster.image().level() < thalweg_proto::LEVEL_OF_LAGS {
        return all_positions(groups).await;
    }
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

/// The positions in every partition, which is all that an older coordinator offers.
async fn all_positions(calls: &GroupCalls) -> Option<PositionsPage> {
    let listed = calls.list(v1::ListRequest::default()).await.ok()?.groups;
    let (shares, groups): (Vec<_>, Vec<_>) = listed.into_iter().partition(|group| group.group_type == "share");
    let mut all =
        PositionsPage { groups: Vec::new(), share_group_ids: shares.into_iter().map(|one| one.group_id).collect() };
    let whole = |group: &v1::ListedGroup| v1::FetchGroupOffsets {
        group_id: group.group_id.clone(),
        all: true,
        ..Default::default()
    };
    for groups in groups.chunks(GROUPS_AT_ONCE) {
        let request = v1::FetchOffsetsRequest { groups: groups.iter().map(whole).collect(), require_stable: false };
        for group in calls.fetch_offsets(request).await.ok()?.groups {
            all.groups.extend(group.offsets.chunk_by(|a, b| a.topic == b.topic).map(|offsets| GroupPositions {
                group_id: group.group_id.clone(),
                topic: offsets[0].topic.clone(),
                partitions: offsets.iter().map(|one| one.partition).collect(),
                offsets: offsets.iter().map(|one| one.offset).collect(),
            }));
        }
    }
    Some(all)
}

const ELECTION_WAIT: Duration = Duration::from_secs(3);
/// An older coordinator builds each response on its only thread.
const GROUPS_AT_ONCE: usize = 500;
