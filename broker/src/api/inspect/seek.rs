//! Runs a `SeekOrder` as the OffsetCommit that it stands for, with that request's authorization and audit.

use std::ops::ControlFlow::{Break, Continue};

use thalweg_inspect::reset::{RefusedOffset, SEEK_GENERATION, SeekOrder};
use thalweg_model::{LeaderEpoch, Refusal};
use thalweg_wire::Api;
use thalweg_wire::messages::OffsetCommitRequest;
use thalweg_wire::messages::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};

use super::INVALID;
use crate::api::access::guard;
use crate::api::groups::offset_commit;
use crate::api::request::RequestContext;
use crate::api::services::Services;

pub(super) async fn handle(
    services: &Services,
    cx: &RequestContext,
    subject: &str,
) -> Result<Option<RefusedOffset>, Refusal> {
    let mut request = commit_request(serde_json::from_str(subject).map_err(|_| INVALID)?);
    let mut cx = cx.clone();
    (cx.header.api, cx.header.api_version) = (Api::OffsetCommit, VERSION_WITH_NAMES);

    let response = match guard::begin(services, &cx, &mut request) {
        Continue(admitted) => {
            let mut response = offset_commit::handle(services, &cx, request).await;
            guard::finish(services, &cx, admitted, &mut response);
            response
        }
        Break(denial) => denial,
    };
    Ok(response.topics.into_iter().find_map(|topic| {
        let refused = topic.partitions.iter().find(|one| one.error_code != 0)?;
        Some(RefusedOffset { topic: topic.name, partition: refused.partition_index, error_code: refused.error_code })
    }))
}

fn commit_request(order: SeekOrder) -> OffsetCommitRequest {
    let topics = order.offsets.into_iter().map(|(name, offsets)| {
        let partitions = offsets.into_iter().map(|(partition, offset, metadata)| OffsetCommitRequestPartition {
            partition_index: partition,
            committed_offset: offset,
            committed_leader_epoch: LeaderEpoch::NONE.0,
            committed_metadata: Some(metadata),
        });
        OffsetCommitRequestTopic { name, partitions: partitions.collect(), ..Default::default() }
    });
    OffsetCommitRequest {
        group_id: order.group,
        generation_id_or_member_epoch: SEEK_GENERATION,
        topics: topics.collect(),
        ..Default::default()
    }
}

const VERSION_WITH_NAMES: i16 = 9;
