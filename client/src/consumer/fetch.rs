//! One Fetch request, with a result for each partition.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::seq::SliceRandom;
use thalweg_model::{ErrorCode, LeaderEpoch, NodeId, Offset, ProducerId, TopicId, TopicPartition};
use thalweg_wire::messages::fetch::PartitionData;
use thalweg_wire::messages::{FetchRequest, FetchResponse};

use super::partition::PositionVersion;
use super::records::Fetched;
use super::route::RouteEvent;
use crate::client::{Client, Lane};
use crate::error::{ClientError, Result};

/// A partition to fetch now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ToFetch {
    pub(super) tp: TopicPartition,
    pub(super) topic_id: TopicId,
    pub(super) position_version: PositionVersion,
    pub(super) offset: Offset,
    pub(super) leader_epoch: LeaderEpoch,
    /// No response has given its high watermark yet.
    pub(super) is_first: bool,
    pub(super) is_from_follower: bool,
    pub(super) hides_rack: bool,
    /// The application wants to hear of deleted records, also from a broker that passes over them.
    pub(super) reports_deleted: bool,
}

#[derive(Debug)]
pub(super) struct FetchDone {
    pub(super) node: NodeId,
    /// `None` if the request failed as a whole.
    pub(super) session_id: Option<i32>,
    pub(super) record_bytes: usize,
    pub(super) results: Vec<(ToFetch, FetchResult)>,
}

/// What became of one partition's fetch.
#[derive(Debug)]
pub(super) enum FetchResult {
    /// Possibly no records.
    Data(Fetched),
    /// The session has nothing new.
    Unchanged,
    /// The leader names the replica to read from.
    Redirected(NodeId),
    /// Only the leader's errors count: a follower's log may start later or end earlier.
    FollowerFailed(RouteEvent),
    OutOfRange,
    Retry(ClientError),
    Failed(ClientError),
}

pub(super) async fn fetch(
    client: &Client,
    lane: Lane,
    node: NodeId,
    mut request: FetchRequest,
    wanted: Vec<ToFetch>,
) -> FetchDone {
    // A broker without a session fills a response in the request's order. A fixed order would starve the last (KIP-74).
    request.topics.shuffle(&mut rand::rng());
    request.topics.iter_mut().for_each(|topic| topic.partitions.shuffle(&mut rand::rng()));

    let version_max =
        if wanted.iter().any(|want| want.topic_id.is_zero()) { LAST_VERSION_WITH_NAMES } else { i16::MAX };
    match send(client, lane, node, &request, version_max).await {
        Ok(response) => read(node, wanted, &response, request.session_epoch > 0),
        Err(error) => {
            let result = |want: &ToFetch| match error.is_retriable() {
                // An error code here is about the session.
                true if error.code().is_some() || !want.is_from_follower => FetchResult::Retry(error.clone()),
                _ if want.is_from_follower => FetchResult::FollowerFailed(RouteEvent::FollowerUnreachable),
                _ => FetchResult::Failed(error.clone()),
            };
            let results = wanted.iter().map(|want| (want.clone(), result(want))).collect();
            FetchDone { node, session_id: None, record_bytes: 0, results }
        }
    }
}

async fn send(
    client: &Client,
    lane: Lane,
    node: NodeId,
    request: &FetchRequest,
    version_max: i16,
) -> Result<FetchResponse> {
    let wait = Duration::from_millis(request.max_wait_ms.unsigned_abs().into());
    let call = async { client.connection(node, lane).await?.call_at_most(request, version_max, wait).await };
    let mut call = std::pin::pin!(call);
    let response = loop {
        match tokio::time::timeout(wait + OVERDUE_AFTER, &mut call).await {
            Ok(response) => break response?,
            // The cluster may replace a frozen leader long before the request times out.
            Err(_) => client.request_refresh_avoiding(node),
        }
    };
    ClientError::check(response.error_code, || format!("fetch from broker {node}"), None)?;
    Ok(response)
}

fn read(node: NodeId, wanted: Vec<ToFetch>, response: &FetchResponse, is_incremental: bool) -> FetchDone {
    // A response has either the ids of its topics or their names.
    let mut found = BTreeMap::new();
    for topic in &response.responses {
        let key = |data: &PartitionData| (topic.topic_id, topic.topic.as_str(), data.partition_index);
        found.extend(topic.partitions.iter().map(|data| (key(data), data)));
    }
    let record_bytes = found.values().filter_map(|data| data.records.as_ref()).map(|records| records.len()).sum();

    let result_of = |want: &ToFetch| {
        let (name, index) = (want.tp.topic.as_str(), want.tp.partition.0);
        match found.get(&(want.topic_id, "", index)).or_else(|| found.get(&(TopicId::ZERO, name, index))) {
            Some(data) => result(node, want, data),
            None if is_incremental => FetchResult::Unchanged,
            None => {
                let error_code = ErrorCode::UnknownTopicOrPartition.code();
                result(node, want, &PartitionData { error_code, ..PartitionData::default() })
            }
        }
    };
    let results: Vec<_> = wanted.iter().map(result_of).collect();
    let results = wanted.into_iter().zip(results).collect();
    FetchDone { node, session_id: Some(response.session_id), record_bytes, results }
}

fn result(node: NodeId, want: &ToFetch, partition: &PartitionData) -> FetchResult {
    let error = || ClientError::from_code(partition.error_code, want.tp.to_string(), None);
    let is_deleted = want.reports_deleted && want.offset.0 < partition.log_start_offset;
    match ErrorCode::from_code(partition.error_code) {
        Some(ErrorCode::None) if !is_deleted || partition.preferred_read_replica >= 0 => {}
        _ if want.is_from_follower => return FetchResult::FollowerFailed(RouteEvent::FollowerRefused),
        Some(ErrorCode::None | ErrorCode::OffsetOutOfRange) => return FetchResult::OutOfRange,
        // Bytes on the broker's disk: another try reads the same, so the application must know.
        Some(ErrorCode::CorruptMessage) => return FetchResult::Failed(error()),
        Some(code) if code.is_retriable() => return FetchResult::Retry(error()),
        Some(ErrorCode::UnknownServerError) => return FetchResult::Retry(error()),
        Some(_) | None => return FetchResult::Failed(error()),
    }

    let data = partition.records.clone().unwrap_or_default();
    if data.is_empty() && partition.preferred_read_replica >= 0 {
        let preferred = NodeId(partition.preferred_read_replica);
        // A follower that is out of sync sends us back, and its leader may not know that yet.
        return match want.is_from_follower || preferred == node {
            true => FetchResult::FollowerFailed(RouteEvent::FollowerRefused),
            false => FetchResult::Redirected(preferred),
        };
    }
    let aborted = partition.aborted_transactions.iter().flatten();
    FetchResult::Data(Fetched {
        tp: want.tp.clone(),
        from: want.offset,
        high_watermark: Offset(partition.high_watermark),
        data,
        aborted: aborted.map(|txn| (ProducerId(txn.producer_id), Offset(txn.first_offset))).collect(),
    })
}

const LAST_VERSION_WITH_NAMES: i16 = 12;
const OVERDUE_AFTER: Duration = Duration::from_secs(2);
