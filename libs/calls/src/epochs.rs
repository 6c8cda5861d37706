//! Where leader epochs end, which shows a reader whether the log has lost records that it read (KIP-320).

use std::collections::BTreeMap;

use thalweg_client::{Client, ClientError, Result};
use thalweg_model::{LeaderEpoch, NodeId, Offset};
use thalweg_wire::messages::OffsetForLeaderEpochRequest;
use thalweg_wire::messages::offset_for_leader_epoch::{OffsetForLeaderPartition, OffsetForLeaderTopic};

/// For each partition, the log's last epoch up to the given one, and its exclusive end. Both are -1 if the leader
/// knows no such epoch.
///
/// # Errors
/// A leader does not answer. This makes one attempt, with the metadata at hand.
pub async fn epoch_ends(
    client: &Client,
    topic: &str,
    epochs: &BTreeMap<i32, LeaderEpoch>,
) -> Result<BTreeMap<i32, (LeaderEpoch, Offset)>> {
    let mut by_leader: BTreeMap<NodeId, Vec<OffsetForLeaderPartition>> = BTreeMap::new();
    for (&partition, epoch) in epochs {
        let no_leader = || ClientError::NoLeader { topic: topic.to_owned(), partition };
        let (leader, current) = client.metadata().leader(topic, partition).ok_or_else(no_leader)?;
        let asked = OffsetForLeaderPartition { partition, current_leader_epoch: current.0, leader_epoch: epoch.0 };
        by_leader.entry(leader).or_default().push(asked);
    }
    let mut ends = BTreeMap::new();
    for (leader, partitions) in by_leader {
        let topics = vec![OffsetForLeaderTopic { topic: topic.to_owned(), partitions }];
        let request = OffsetForLeaderEpochRequest { replica_id: -1, topics };
        let answer = client.call_broker(leader, &request).await?;
        for end in answer.topics.iter().flat_map(|topic| &topic.partitions) {
            ClientError::check(end.error_code, || format!("{topic}-{}", end.partition), None)?;
            ends.insert(end.partition, (LeaderEpoch(end.leader_epoch), Offset(end.end_offset)));
        }
    }
    Ok(ends)
}
