//! Ends transactions that are open in a log but not in the registry: after a restore, an unclean election, or in a log from Kafka.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_model::{ErrorCode, Offset};
use thalweg_proto::v1;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use super::txn_markers::{WRITE_TIMEOUT, decode};
use crate::cluster::txn_client;
use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::Partition;
use crate::partition::txn_write::{OpenTransaction, TxnMarker};

/// Periodically asks the coordinator about the transactions that were already open in the previous round. Never returns.
pub(super) async fn run(manager: Arc<ReplicaManager>) {
    let mut first_seen: HashMap<(u64, Offset), Instant> = HashMap::new();
    loop {
        sleep(INTERVAL).await;
        let mut open = open_transactions(&manager).await;
        let (previous, now) = (std::mem::take(&mut first_seen), Instant::now());
        open.retain(|(partition, transaction)| {
            let key = (partition.number, transaction.first_offset);
            first_seen.insert(key, previous.get(&key).copied().unwrap_or(now));
            previous.contains_key(&key)
        });
        let oldest = first_seen.values().min().map_or(Duration::ZERO, |since| now - *since);
        manager.metrics.oldest_open_transaction_seconds.set(oldest.as_secs().cast_signed());
        for chunk in open.chunks(TRANSACTIONS_PER_CALL_MAX) {
            if resolve(&manager, chunk).await.is_err() {
                break;
            }
        }
    }
}

async fn open_transactions(manager: &ReplicaManager) -> Vec<(Arc<Partition>, OpenTransaction)> {
    let mut partitions = manager.partitions.all();
    partitions.retain(|partition| {
        partition.leader_epoch().is_some() && partition.view().last_stable_offset() < partition.view().log_end_offset()
    });
    let ask = |partition| timeout(INTERVAL, manager.workers().ask(partition, |writer| writer.open_transactions()));
    let answers = join_all(partitions.iter().map(ask)).await;
    let mut all = Vec::new();
    for (partition, answer) in partitions.iter().zip(answers) {
        if let Ok(Ok(open)) = answer {
            all.extend(open.into_iter().map(|transaction| (Arc::clone(partition), transaction)));
        }
    }
    all
}

/// Appends a marker for each transaction that the coordinator would send none for. Returns the markers that are now committed.
pub(crate) async fn resolve(
    manager: &ReplicaManager,
    open: &[(Arc<Partition>, OpenTransaction)],
) -> Result<Vec<TxnMarker>, ErrorCode> {
    let transactions = open.iter().map(|(partition, transaction)| v1::OpenTransaction {
        partition: Some(txn_client::partition(partition.topic_id, partition.index)),
        producer_id: transaction.producer_id.0,
        producer_epoch: i32::from(transaction.gate.epoch.0),
        last_marker_number: transaction.gate.last_marker_number,
    });
    let request = v1::ResolveTransactionsRequest { transactions: transactions.collect() };
    let response = txn_client::resolve_transactions(manager, request).await?;
    let mut writes = Vec::new();
    for ((partition, transaction), resolved) in open.iter().zip(response.transactions) {
        if let Some(marker) = &resolved.marker {
            writes.push(timeout(WRITE_TIMEOUT, end(manager, partition, transaction, decode(marker))));
        }
    }
    Ok(join_all(writes).await.into_iter().flatten().flatten().collect())
}

async fn end(
    manager: &ReplicaManager,
    partition: &Arc<Partition>,
    transaction: &OpenTransaction,
    marker: TxnMarker,
) -> Option<TxnMarker> {
    let (append, outcome) = TxnMarker { resolves: Some(*transaction), ..marker }.append_to(Arc::clone(partition));
    manager.workers().append(vec![append]).await;
    if outcome.await.error.is_error() {
        return None;
    }
    let OpenTransaction { producer_id, first_offset, .. } = transaction;
    warn!(tp = %partition.tp(), %producer_id, %first_offset, commit = marker.commit, "ended a hanging transaction");
    manager.metrics.hanging_transactions_ended.inc();
    Some(marker)
}

const INTERVAL: Duration = Duration::from_secs(2);
const TRANSACTIONS_PER_CALL_MAX: usize = 10_000;
