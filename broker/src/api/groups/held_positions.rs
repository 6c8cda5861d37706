//! Gives a group of `retention.groups` a position inside each log that it asks for, so that its client never resets its offset.
//!
//! The position is computed for each request from the stored offset and the leader's log. Nothing is stored, so it does not matter
//! how the offset came to be missing or outside the log. A listing of all offsets shows the stored ones, and so any loss.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use futures_util::future::{join, join_all};
use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, LeaderEpoch, NodeId, Offset, PartitionIndex};
use thalweg_proto::v1;
use thalweg_wire::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use thalweg_wire::messages::offset_for_leader_epoch::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use thalweg_wire::messages::{ListOffsetsRequest, OffsetForLeaderEpochRequest};
use tokio::time::{Instant, timeout_at};

use crate::api::services::Services;
use crate::cluster::rpc::kafka_code;
use crate::machine::image::Image;
use crate::machine::partition::hold;
use crate::machine::replication::loss_guard::AcceptedLoss;

/// Replaces the stored offsets by positions. Where a leader does not answer, the client gets an error that it retries.
pub(super) async fn apply(services: &Services, groups: Vec<&mut v1::FetchedGroup>, version: i16) {
    // A consumer may have learned of a new topic or partition from another broker.
    if groups.iter().flat_map(|group| &group.offsets).any(|row| row.offset < 0) {
        services.catch_up.prefer().await;
    }

    let deadline = Instant::now() + LEADER_WAIT;
    for group in groups {
        let lookups = lookups(&services.next_image(), group);
        if lookups.is_empty() {
            continue;
        }
        let logs = logs(services, &lookups, deadline).await;
        for row in &mut group.offsets {
            let key = (row.topic.clone(), row.partition);
            let Some(lookup) = lookups.get(&key) else { continue };
            match logs.get(&key) {
                Some(log) => {
                    let position = hold::position(Offset(row.offset), lookup.lost_epoch.is_some(), log.clone());
                    if position.0 != row.offset {
                        (row.offset, row.leader_epoch) = (position.0, LeaderEpoch::NONE.0);
                    }
                }
                // librdkafka retries this error without end, but gives up on an error of the group and never reads.
                None if version >= UNSTABLE_VERSION_MIN => row.error = Some(error(ErrorCode::UnstableOffsetCommit)),
                None => group.error = Some(error(ErrorCode::CoordinatorLoadInProgress)),
            }
        }
    }
}

/// A topic's name and a partition's index.
type Key = (String, i32);
/// See [`hold::position`].
type Logs = BTreeMap<Key, Range<Offset>>;

struct Lookup {
    leader: Option<NodeId>,
    leader_epoch: LeaderEpoch,
    /// The epoch of the stored offset, if records were lost since.
    lost_epoch: Option<LeaderEpoch>,
}

/// The partitions that hold records for the group.
fn lookups(image: &Image, group: &v1::FetchedGroup) -> BTreeMap<Key, Lookup> {
    let topics = group.offsets.chunk_by(|a, b| a.topic == b.topic);
    let held = topics.filter(|rows| image.holds_for(&rows[0].topic, &group.group_id)).flatten();
    let lookup = |row: &v1::FetchedOffset| {
        let (topic, index) = (image.topic(&row.topic)?, PartitionIndex(row.partition));
        let (partition, epoch) = (topic.partitions.get(&index)?, LeaderEpoch(row.leader_epoch));
        let precedes_loss = matches!(image.accepted_loss(topic.id, index), AcceptedLoss::At(loss) if epoch < loss);
        let lost_epoch = (precedes_loss && epoch.0 >= 0).then_some(epoch);
        let lookup = Lookup { leader: partition.leader, leader_epoch: partition.leader_epoch, lost_epoch };
        Some(((row.topic.clone(), row.partition), lookup))
    };
    held.filter(|row| !kafka_code(row.error.as_ref()).is_error()).filter_map(lookup).collect_tree()
}

/// Leaves out the partitions whose leader does not answer.
async fn logs(services: &Services, lookups: &BTreeMap<Key, Lookup>, deadline: Instant) -> Logs {
    let (mut logs, mut by_leader) = (Logs::new(), BTreeMap::<NodeId, Vec<_>>::new());
    for (key, lookup) in lookups {
        match lookup.leader {
            None => {}
            Some(leader) if leader == services.node_id() => {
                logs.extend(led_here(services, key, lookup).map(|log| (key.clone(), log)));
            }
            Some(leader) => by_leader.entry(leader).or_default().push((key, lookup)),
        }
    }

    let mut calls = Vec::new();
    for (leader, lookups) in &by_leader {
        calls.push(timeout_at(deadline, ask(services, *leader, lookups)));
    }
    logs.extend(join_all(calls).await.into_iter().flatten().flatten());
    logs
}

fn led_here(services: &Services, (topic, index): &Key, lookup: &Lookup) -> Option<Range<Offset>> {
    let partition = services.led_partition(topic, *index, lookup.leader_epoch).ok()?;
    let (start, view) = (partition.log_start_offset(), partition.view());
    let epoch_end = lookup.lost_epoch.and_then(|epoch| view.epoch_end_offset(epoch));
    Some(start..epoch_end.map_or_else(|| view.log_end_offset(), |(_, end)| end))
}

async fn ask(services: &Services, leader: NodeId, lookups: &[(&Key, &Lookup)]) -> Logs {
    let (starts, ends) = requests(lookups);
    let peers = &services.retention_peers;
    let starts = peers.call(services, leader, LIST_OFFSETS_VERSION, &starts);
    let (Ok(starts), Ok(ends)) = join(starts, peers.call(services, leader, EPOCH_END_VERSION, &ends)).await else {
        return Logs::new();
    };

    let mut known_ends = BTreeMap::new();
    for topic in &ends.topics {
        for found in topic.partitions.iter().filter(|found| found.error_code == 0) {
            // A log without epochs does not report its end.
            let end = if found.end_offset < 0 { Offset::MAX } else { Offset(found.end_offset) };
            known_ends.insert((topic.topic.as_str(), found.partition), end);
        }
    }

    let mut logs = Logs::new();
    for topic in &starts.topics {
        for found in &topic.partitions {
            let end = known_ends.get(&(topic.name.as_str(), found.partition_index)).copied();
            let log = end.filter(|_| found.error_code == ErrorCode::None.code()).map(|end| Offset(found.offset)..end);
            logs.extend(log.map(|log| ((topic.name.clone(), found.partition_index), log)));
        }
    }
    logs
}

/// For the start and for the end of each log. The current leader epoch ends at the log's end.
fn requests(lookups: &[(&Key, &Lookup)]) -> (ListOffsetsRequest, OffsetForLeaderEpochRequest) {
    let mut starts = ListOffsetsRequest { replica_id: -1, ..Default::default() };
    let mut ends = OffsetForLeaderEpochRequest::default();
    for of_topic in lookups.chunk_by(|(a, _), (b, _)| a.0 == b.0) {
        let ((name, _), _) = of_topic[0];
        let start = of_topic.iter().map(|((_, index), lookup)| ListOffsetsPartition {
            partition_index: *index,
            current_leader_epoch: lookup.leader_epoch.0,
            timestamp: EARLIEST,
        });
        starts.topics.push(ListOffsetsTopic { name: name.clone(), partitions: start.collect() });
        let end = of_topic.iter().map(|((_, index), lookup)| OffsetForLeaderPartition {
            partition: *index,
            current_leader_epoch: lookup.leader_epoch.0,
            leader_epoch: lookup.lost_epoch.unwrap_or(lookup.leader_epoch).0,
        });
        ends.topics.push(OffsetForLeaderTopic { topic: name.clone(), partitions: end.collect() });
    }
    (starts, ends)
}

fn error(code: ErrorCode) -> v1::KafkaError {
    v1::KafkaError { code: code.code().into(), message: String::new() }
}

/// For all groups of a request.
const LEADER_WAIT: Duration = Duration::from_secs(2);
/// Earlier versions of OffsetFetch have no error of one partition that clients retry (KIP-447).
const UNSTABLE_VERSION_MIN: i16 = 7;
const LIST_OFFSETS_VERSION: i16 = 6;
const EPOCH_END_VERSION: i16 = 4;
const EARLIEST: i64 = -2;
