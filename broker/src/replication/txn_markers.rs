//! Appends the markers that the coordinator sends to this broker, and reports each one when it is committed (REPLICATION T3).
//!
//! The coordinator resends a marker until it is reported, so any step here may drop one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use thalweg_model::{Backoff, PartitionIndex, ProducerEpoch, ProducerId, TopicId};
use thalweg_proto::v1;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;

use super::hanging_txns;
use crate::cluster::txn_client;
use crate::machine::transactions::gate::MarkerStamp;
use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::Partition;
use crate::partition::txn_write::TxnMarker;

/// The result of one marker on one partition.
struct Report {
    marker: v1::TransactionMarker,
    is_written: bool,
}

/// Runs until `stop`.
pub(crate) async fn run(manager: Arc<ReplicaManager>, stop: CancellationToken) {
    let (reports, queue) = mpsc::channel(QUEUED_REPORTS_MAX);
    let chunks = ReceiverStream::new(queue).ready_chunks(REPORTS_PER_CALL_MAX);
    tokio::select! {
        biased;
        () = stop.cancelled() => {}
        () = watch(&manager, reports) => {}
        () = chunks.for_each_concurrent(CALLS_MAX, |chunk| report(&manager, chunk)) => {}
    }
}

async fn watch(manager: &Arc<ReplicaManager>, reports: mpsc::Sender<Report>) {
    let mut tasks = JoinSet::new();
    tasks.spawn(hanging_txns::run(Arc::clone(manager)));
    let mut backoff = Backoff::from_millis(20, 1_000);
    loop {
        let request = v1::WatchMarkersRequest { broker_id: manager.node_id().0 };
        if let Ok(mut stream) = txn_client::watch_markers(manager, request).await {
            while let Ok(Ok(Some(batch))) = timeout(SILENCE_MAX, stream.message()).await {
                backoff.reset();
                while tasks.try_join_next().is_some() {}
                // One task for each worker, so that a stalled worker delays no other.
                for markers in by_worker(manager, batch, &reports).into_values() {
                    let writing = write(Arc::clone(manager), markers, reports.clone());
                    tasks.spawn(async { timeout(WRITE_TIMEOUT, writing).await.unwrap_or_default() });
                }
            }
        }
        sleep(backoff.next(rand::random())).await;
    }
}

type Markers = Vec<(Arc<Partition>, v1::TransactionMarker)>;

/// Splits a batch into markers of one partition each. Reports those without a local replica as failed.
fn by_worker(
    manager: &ReplicaManager,
    batch: v1::MarkerBatch,
    reports: &mpsc::Sender<Report>,
) -> BTreeMap<usize, Markers> {
    let mut groups = BTreeMap::<usize, Markers>::new();
    for mut sent in batch.markers {
        for target in std::mem::take(&mut sent.partitions) {
            let local = local_partition(manager, &target);
            let marker = v1::TransactionMarker { partitions: vec![target], ..sent };
            match local {
                Some(partition) => groups.entry(partition.worker).or_default().push((partition, marker)),
                None => drop(reports.try_send(Report { marker, is_written: false })),
            }
        }
    }
    groups
}

fn local_partition(manager: &ReplicaManager, target: &v1::TransactionPartition) -> Option<Arc<Partition>> {
    let id = TopicId(target.topic_id[..].try_into().ok()?);
    let topic = manager.partitions.topic_by_id(id)?;
    topic.partition(PartitionIndex(target.partition)).filter(|partition| partition.topic_id == id).cloned()
}

async fn write(manager: Arc<ReplicaManager>, markers: Markers, reports: mpsc::Sender<Report>) {
    let mut appends = Vec::with_capacity(markers.len());
    let mut outcomes = FuturesUnordered::new();
    for (partition, marker) in markers {
        let (append, outcome) = decode(&marker).append_to(partition);
        appends.push(append);
        outcomes.push(async move { Report { is_written: !outcome.await.error.is_error(), marker } });
    }
    manager.workers().append(appends).await;
    while let Some(report) = outcomes.next().await {
        // Fails only during shutdown.
        let _ = reports.send(report).await;
    }
}

pub(super) fn decode(marker: &v1::TransactionMarker) -> TxnMarker {
    let epoch = ProducerEpoch(i16::try_from(marker.producer_epoch).unwrap_or(i16::MAX));
    let stamp = MarkerStamp { epoch, number: marker.transaction_number };
    TxnMarker { producer_id: ProducerId(marker.producer_id), stamp, commit: marker.commit, resolves: None }
}

async fn report(manager: &ReplicaManager, reports: Vec<Report>) {
    let mut request = v1::ReportMarkersRequest::default();
    for Report { marker, is_written } in reports {
        let list = if is_written { &mut request.written } else { &mut request.failed };
        list.push(marker);
    }
    // After a failure the coordinator sends these markers again.
    let _ = txn_client::report_markers(manager, request).await;
}

/// The coordinator sends a message every second.
const SILENCE_MAX: Duration = Duration::from_secs(3);
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(15);
const QUEUED_REPORTS_MAX: usize = 16_384;
const REPORTS_PER_CALL_MAX: usize = 1_024;
const CALLS_MAX: usize = 2;
