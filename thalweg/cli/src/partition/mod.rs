//! `thalweg partition`: replicas and leaders.

mod elect;
mod list;
mod reassign;
mod rebuild;
mod transfer_leader;
mod verify;

use std::time::Duration;

use clap::Subcommand;
use thalweg_admin::failure::Failure;
use thalweg_client::consumer::topic_partition;
use thalweg_client::{Metadata, PartitionInfo};
use thalweg_model::TopicPartition;

#[derive(Debug, Subcommand)]
pub(crate) enum PartitionCommand {
    /// List partitions with their replicas and moves in progress
    List(list::List),
    /// Move partitions to other brokers, change their replica count, or cancel moves
    Move(reassign::Move),
    /// Transfer leadership to another in-sync replica
    TransferLeader(transfer_leader::TransferLeader),
    /// Read every replica, verify its checksums and compare it with the others
    Verify(verify::Verify),
    /// Give a leader to partitions that have no complete replica; shows what is lost and asks first
    Elect(elect::Elect),
    /// Replace one replica by a copy of the leader's log; asks first
    Rebuild(rebuild::Rebuild),
}

pub(crate) async fn run(command: PartitionCommand) -> Result<(), Failure> {
    match command {
        PartitionCommand::List(verb) => verb.run().await,
        PartitionCommand::Move(verb) => verb.run().await,
        PartitionCommand::TransferLeader(verb) => verb.run().await,
        PartitionCommand::Verify(verb) => verb.run().await,
        PartitionCommand::Elect(verb) => verb.run().await,
        PartitionCommand::Rebuild(verb) => verb.run().await,
    }
}

/// Every partition of the cluster.
fn partitions(cluster: &Metadata) -> Result<Vec<(TopicPartition, &PartitionInfo)>, Failure> {
    let mut all = Vec::new();
    for topic in cluster.topics.values() {
        for partition in &topic.partitions {
            all.push((topic_partition(&topic.name, partition.index)?, partition));
        }
    }
    Ok(all)
}

/// The offsets from `start` to the exclusive `end`, as `5-9` with both ends included.
fn offset_range(start: i64, end: i64) -> String {
    match end.saturating_sub(start) {
        ..=0 => "none".to_owned(),
        1 => start.to_string(),
        _ => format!("{start}-{}", end - 1),
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(200);
