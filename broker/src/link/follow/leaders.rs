//! Asks this cluster's leaders for their log starts and high watermarks.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use thalweg_model::{LeaderEpoch, NodeId, PartitionIndex};
use thalweg_wire::messages::ListOffsetsRequest;
use thalweg_wire::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};

use crate::cluster::peers::PeerPool;
use crate::machine::image::{Image, TopicImage};
use crate::machine::link::follow::Ends;
use crate::partition::manager::ReplicaManager;

/// Partitions whose leader does not respond are left out. `timestamp` is [`EARLIEST`] or [`LATEST`].
pub(super) async fn log_offsets(
    manager: &ReplicaManager,
    peers: &PeerPool,
    image: &Image,
    names: &BTreeSet<&str>,
    timestamp: i64,
) -> Ends {
    let mut ends = Ends::new();
    let mut by_leader: BTreeMap<NodeId, BTreeMap<&str, Vec<ListOffsetsPartition>>> = BTreeMap::new();
    for topic in names.iter().filter_map(|name| image.topic(name)) {
        let of_topic = ends.entry(topic.name.as_str().to_owned()).or_default();
        for (index, partition) in &topic.partitions {
            match partition.leader {
                None => {}
                Some(leader) if leader == manager.node_id() => {
                    let offset = led_here(manager, topic, *index, partition.leader_epoch, timestamp);
                    of_topic.extend(offset.map(|offset| (index.0, offset)));
                }
                Some(leader) => {
                    by_leader.entry(leader).or_default().entry(topic.name.as_str()).or_default().push(
                        ListOffsetsPartition {
                            partition_index: index.0,
                            current_leader_epoch: partition.leader_epoch.0,
                            timestamp,
                        },
                    );
                }
            }
        }
    }
    let mut calls = Vec::new();
    for (leader, topics) in by_leader {
        let topics =
            topics.into_iter().map(|(name, partitions)| ListOffsetsTopic { name: name.to_owned(), partitions });
        let request = ListOffsetsRequest { replica_id: -1, topics: topics.collect(), ..Default::default() };
        calls.push(async move { peers.call(manager, leader, VERSION, &request).await });
    }
    for topic in join_all(calls).await.into_iter().flatten().flat_map(|response| response.topics) {
        let found = topic.partitions.iter().filter(|partition| partition.error_code == 0 && partition.offset >= 0);
        ends.entry(topic.name).or_default().extend(found.map(|found| (found.partition_index, found.offset)));
    }
    ends
}

fn led_here(
    manager: &ReplicaManager,
    topic: &TopicImage,
    index: PartitionIndex,
    epoch: LeaderEpoch,
    timestamp: i64,
) -> Option<i64> {
    let local = manager.partitions.topic_by_id(topic.id).filter(|local| local.id == topic.id)?;
    let partition = local.partition(index)?;
    let is_known = manager.may_lead() && partition.check_leader(epoch).is_ok() && partition.knows_latest();
    is_known.then(|| {
        if timestamp == EARLIEST { partition.log_start_offset().0 } else { partition.visible().high_watermark.0 }
    })
}

/// With it, a broker needs a follower's permission for a linked topic's offsets, and no ACL.
pub(crate) const CLIENT_ID: &str = "thalweg-link-supervisor";
const VERSION: i16 = 6;
pub(super) const EARLIEST: i64 = -2;
pub(super) const LATEST: i64 = -1;
