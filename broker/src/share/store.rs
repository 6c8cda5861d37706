//! Loads queues from the coordinators and stores their changes. One call carries all queues that are waiting.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use prost::Message;
use thalweg_model::{ErrorCode, LeaderEpoch, Offset, Timestamp};
use thalweg_proto::v1;
use tokio::time::Instant;

use super::log_reader::readable_end;
use super::queue::{Queue, moment, rules, with_config};
use super::queues::Queues;
use crate::cluster::rpc::kafka_code;
use crate::cluster::share_client;
use crate::config::group_keys;
use crate::machine::api::group_config::reset_duration_ms;
use crate::machine::share::partition::{SharePartition, Version};
use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::Partition;
use crate::partition::tier::read::{Goal, TierReader, client_id};

/// Never returns.
pub(crate) async fn run_claims(manager: &ReplicaManager, queues: &Queues) {
    let batches = futures_util::stream::repeat(()).then(|()| queues.claims.take());
    let claim_all = |batch: Vec<Arc<Queue>>| async move {
        for chunk in batch.chunks(CLAIMS_PER_CALL_MAX) {
            claim(manager, chunk).await;
        }
    };
    batches.for_each_concurrent(CLAIM_CALLS_MAX, claim_all).await;
}

async fn claim(manager: &ReplicaManager, batch: &[Arc<Queue>]) {
    let claims = batch.iter().map(|queue| {
        let (topic_id, partition) = (queue.partition.topic_id.0.to_vec().into(), queue.partition.index.0);
        let key = Some(v1::ShareKey { group_id: queue.group.to_string(), topic_id, partition });
        v1::ShareClaim { key, leader_epoch: queue.leader_epoch.0 }
    });
    let request = v1::ShareClaims { claims: claims.collect() };
    let mut results = share_client::claim(manager, request).await.unwrap_or_default().results.into_iter();
    let mut loads = Vec::new();
    for queue in batch {
        let result = results.next();
        loads.push(async move {
            match load(manager, queue, result).await {
                Ok(machine) => queue.activate(machine),
                Err(code) => queue.close(code),
            }
        });
    }
    join_all(loads).await;
}

async fn load(
    manager: &ReplicaManager,
    queue: &Queue,
    result: Option<v1::ShareResult>,
) -> Result<SharePartition, ErrorCode> {
    // Clients treat a coordinator's error code for a partition as fatal.
    let result = result.ok_or(ErrorCode::NotLeaderOrFollower)?;
    let claimed = result.partition.ok_or_else(|| kafka_code(result.error.as_ref()))?;
    let rules = rules(manager, &queue.group);
    let is_held = manager.image().holds_for(queue.partition.topic.as_str(), &queue.group);
    let valid_end = match &claimed.state {
        None if is_held => queue.partition.log_start_offset(),
        Some(state) if is_held && is_beyond_end(&queue.partition, state) => queue.partition.log_start_offset(),
        Some(state) if state.leader_epoch < 0 => valid_end(&queue.partition, state),
        Some(state) => {
            let tier_reader = TierReader::new(manager, &queue.partition, client_id(&queue.group));
            let end = tier_reader
                .wait(Instant::now() + BUCKET_WAIT, || tier_reader.epoch_end(LeaderEpoch(state.leader_epoch)));
            end.await?.map_or_else(|| queue.partition.view().log_end_offset(), |(_, end)| end)
        }
        None => first_offset(manager, queue, rules.committed_only).await?,
    };
    tokio::time::sleep(Duration::from_millis(SharePartition::takeover_delay_ms(&claimed, manager.node_id()))).await;
    Ok(SharePartition::new(claimed, manager.node_id(), queue.leader_epoch, valid_end, rules, moment(manager)))
}

/// The end of the records that this log has in common with the log that `state` describes. Below the local start, it is an
/// upper bound.
pub(crate) fn valid_end(partition: &Partition, state: &v1::ShareState) -> Offset {
    let epoch = (state.leader_epoch >= 0).then_some(LeaderEpoch(state.leader_epoch));
    let end = epoch.and_then(|epoch| partition.view().epoch_end_offset(epoch));
    end.map_or_else(|| partition.view().log_end_offset(), |(_, end)| end)
}

/// Whether a seek, a restore or a link has set a position that the log does not reach. No epoch tells which records were read.
fn is_beyond_end(partition: &Partition, state: &v1::ShareState) -> bool {
    state.leader_epoch < 0 && Offset(state.start_offset()) > partition.view().log_end_offset()
}

async fn first_offset(manager: &ReplicaManager, queue: &Queue, committed_only: bool) -> Result<Offset, ErrorCode> {
    let reset =
        with_config(manager, &queue.group, |config| config.read(group_keys::SHARE_AUTO_OFFSET_RESET).to_owned());
    let partition = &queue.partition;
    if reset == "earliest" {
        return Ok(partition.log_start_offset());
    }
    if !partition.knows_latest() {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    let end = readable_end(partition, committed_only);
    let Some(age_ms) = reset_duration_ms(&reset) else { return Ok(end) };
    let timestamp = Timestamp(manager.clock.bounds().earliest.0.saturating_sub(age_ms).max(0));
    let tier_reader = TierReader::new(manager, partition, client_id(&queue.group));
    let found = tier_reader.search(Goal::AtLeast(timestamp), end, Instant::now() + BUCKET_WAIT).await?;
    Ok(found.map_or(end, |found| found.offset))
}

/// Never returns. One call is in flight at a time, so batches grow with the load.
pub(crate) async fn run_writes(manager: &ReplicaManager, queues: &Queues) {
    loop {
        let waiting = queues.writes.take().await;
        let taken_at = moment(manager);
        let (mut sent, mut partitions, mut bytes) = (Vec::new(), Vec::new(), 0);
        for queue in waiting {
            if bytes > WRITE_BYTES_MAX {
                queues.writes.push(queue);
            } else if let Some(snapshot) = queue.read(|machine| machine.snapshot(taken_at)) {
                bytes += snapshot.encoded_len();
                sent.push((queue, Version(snapshot.version)));
                partitions.push(snapshot);
            }
        }
        if sent.is_empty() {
            continue;
        }
        let response = share_client::write(manager, v1::ShareWrites { partitions }).await;
        if response.is_ok() {
            manager.metrics.shares.state_writes.inc();
        } else {
            tokio::time::sleep(thalweg_model::jittered(RETRY_DELAY, rand::random())).await;
        }
        let mut results = response.unwrap_or_default().results.into_iter();
        for (queue, version) in sent {
            match results.next() {
                None => queues.writes.push(queue),
                Some(result) if result.error.is_some() => queue.close(ErrorCode::FencedStateEpoch),
                Some(_) => {
                    queue.update(|machine| {
                        machine.written(version, taken_at.mono);
                        queue.is_write_scheduled.store(false, Ordering::SeqCst);
                    });
                }
            }
        }
    }
}

const CLAIMS_PER_CALL_MAX: usize = 500;
/// Other claims wait meanwhile. The downloads continue, and the group's next fetch loads the queue again.
const BUCKET_WAIT: Duration = Duration::from_secs(1);
const CLAIM_CALLS_MAX: usize = 16;
const WRITE_BYTES_MAX: usize = 512 << 10;
const RETRY_DELAY: Duration = Duration::from_millis(50);
