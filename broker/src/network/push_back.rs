//! Appends a connection's batches as fast as their disks sync them and their followers copy them. Nothing more is read from the
//! connection meanwhile.
//!
//! A batch waits for the followers first. If it kept a part of the disk's budget meanwhile, two brokers that follow each other could
//! pause each other's fetches.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use thalweg_inspect::obstacles::Resource;
use thalweg_model::collect::CollectTree;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::machine::partition::commit_budget::{CHECK_INTERVAL, Write};
use crate::machine::partition::sync_budget::RecentBytes;
use crate::partition::disk::budget::{DirBudget, Reservation, Syncs, is_budgeted};
use crate::partition::worker::{Append, RequiredAcks, extract};

/// Batches of one directory for which a budget has no room yet.
pub(super) struct Delayed {
    budget: Arc<DirBudget>,
    admitted: Arc<Notify>,
    pub appends: Vec<Append>,
}

/// Appends the batches that need not wait, and returns the others.
pub(super) async fn append_admitted(
    services: &Services,
    cx: &RequestContext,
    recent: &mut RecentBytes,
    mut left: Vec<Append>,
) -> Vec<Delayed> {
    let mut delayed = Vec::new();
    while let Some(first) = left.first().map(|append| Arc::clone(&append.partition)) {
        let syncs = Syncs::of(&first.config());
        // Decided once for each partition, or one that moves meanwhile could have a later batch taken before an earlier one.
        let in_dir = (services.config.log_dirs.len() > 1).then(|| {
            let same = left.iter().filter(|one| first.with_dir(|dir| one.partition.is_in(dir)));
            BTreeSet::from_iter(same.map(|one| one.partition.number).chain([first.number]))
        });
        let mut appends = extract(&mut left, |Append { partition, .. }| {
            in_dir.as_ref().is_none_or(|numbers| numbers.contains(&partition.number))
                && (partition.topic_id == first.topic_id || Syncs::of(&partition.config()) == syncs)
        });
        let bytes = bytes_of(&appends);
        recent.add(services.clock.mono(), bytes);
        let budget = first.with_dir(|dir| {
            services.saturation.used(Resource::Disk, &dir.to_string_lossy(), bytes, || cx.client_name());
            services.flushers.budget(dir, syncs)
        });

        let admitted = request_commit_shares(services, &budget, recent, &mut appends);
        if admitted.is_some() {
            services.saturation.used(Resource::Replication, WAITS_FOR_REPLICAS, bytes, || cx.client_name());
        }

        let mut waiting = take_waiting(&mut appends);
        let reservation = budget.try_reserve(bytes_of(&appends), recent);
        if reservation.is_none() && has_budgeted(&appends) {
            waiting.append(&mut appends);
        } else {
            attach(reservation, &mut appends);
            append(services, cx.connection.peer, appends).await;
        }
        if !waiting.is_empty() {
            delayed.push(Delayed { budget, admitted: admitted.unwrap_or_default(), appends: waiting });
        }
    }
    delayed
}

/// Appends each partition's batches when their turn comes, so that none keeps its share while another waits for followers.
pub(super) async fn append_delayed(services: &Services, peer: SocketAddr, delayed: Vec<Delayed>) {
    let directories = delayed.into_iter().map(|Delayed { budget, admitted, mut appends }| async move {
        let began = Instant::now();
        loop {
            let waiting = take_waiting(&mut appends);
            append_in_turns(services, peer, &budget, std::mem::replace(&mut appends, waiting)).await;
            if appends.is_empty() {
                return;
            }
            // No event reports that a partition has stalled.
            let _ = tokio::time::timeout(CHECK_INTERVAL, admitted.notified()).await;
            // A burst waits for less, while the budget grows.
            if began.elapsed() >= CHECK_INTERVAL {
                services.saturation.waited(Resource::Replication, WAITS_FOR_REPLICAS, CHECK_INTERVAL);
            }
        }
    });
    futures_util::future::join_all(directories).await;
}

/// Requests a share of the commit budget for each partition with `acks=all` batches and followers in its ISR.
///
/// Returns the signal that one of the shares is admitted; `None` if no batch needs followers.
fn request_commit_shares(
    services: &Services,
    budget: &DirBudget,
    recent: &RecentBytes,
    appends: &mut [Append],
) -> Option<Arc<Notify>> {
    let image = services.next_image();
    let (mut topic_id, mut topic, mut replicated) = (None, None, Vec::new());
    for (index, append) in appends.iter().enumerate().filter(|(_, append)| append.required == RequiredAcks::All) {
        let partition = &append.partition;
        // A request lists the partitions of a topic together.
        if topic_id.replace(partition.topic_id) != Some(partition.topic_id) {
            topic = image.topic(partition.topic.as_str());
        }
        if let Some(found) = topic.and_then(|topic| topic.partitions.get(&partition.index))
            && found.isr.len() > 1
        {
            replicated.push((partition.number, index, &found.isr));
        }
    }
    replicated.sort_unstable();

    let (request_bytes, mut admitted) = (bytes_of(appends), None);
    for batches in replicated.chunk_by(|a, b| a.0 == b.0) {
        let (partition_number, last_index, isr) = batches[batches.len() - 1];
        let bytes = batches.iter().map(|(_, index, _)| appends[*index].batch.len() as u64).sum();
        let write = Write { partition_number, bytes, request_bytes };
        let waiter = Arc::clone(admitted.get_or_insert_default());
        appends[last_index].ack.commit_share = Some(Box::new(budget.uncommitted.request(isr, write, recent, waiter)));
    }
    admitted
}

/// Takes out all batches of the partitions that wait for followers, so that each partition keeps its order.
fn take_waiting(appends: &mut Vec<Append>) -> Vec<Append> {
    let waiting: BTreeSet<u64> = appends
        .iter_mut()
        .filter_map(|append| append.ack.commit_share.as_mut()?.must_wait().then_some(append.partition.number))
        .collect_tree();
    appends.extract_if(.., |append| waiting.contains(&append.partition.number)).collect()
}

/// Reserves the disk's budget piece by piece, so that a request of any size exceeds the budget by little.
async fn append_in_turns(services: &Services, peer: SocketAddr, budget: &Arc<DirBudget>, mut appends: Vec<Append>) {
    while !appends.is_empty() {
        let mut bytes = 0;
        let fitting = appends.iter().take_while(|append| {
            bytes += append.batch.len();
            bytes <= PIECE_BYTES_MAX
        });
        let count = fitting.count().max(1);
        let mut piece = Vec::from_iter(appends.drain(..count));

        if has_budgeted(&piece) {
            let reservation = budget.reserve(bytes_of(&piece)).await;
            attach(Some(reservation), &mut piece);
        }
        append(services, peer, piece).await;
    }
}

/// `appends` are for one directory.
async fn append(services: &Services, peer: SocketAddr, appends: Vec<Append>) {
    if let Some(first) = appends.first() {
        let by_topic = appends.chunk_by(|a, b| a.partition.topic_id == b.partition.topic_id);
        let writes = by_topic.map(|batches| (batches[0].partition.topic_id, bytes_of(batches)));
        first.partition.with_dir(|dir| services.flushers.count_writes(dir, peer, writes));
    }
    services.workers().append(appends).await;
}

fn has_budgeted(appends: &[Append]) -> bool {
    appends.iter().any(|append| is_budgeted(&append.partition.config()))
}

fn attach(reservation: Option<Reservation>, appends: &mut [Append]) {
    if let Some(last) = appends.last_mut() {
        last.ack.reservation = reservation.map(Box::new);
    }
}

fn bytes_of(appends: &[Append]) -> u64 {
    appends.iter().map(|append| append.batch.len() as u64).sum()
}

const WAITS_FOR_REPLICAS: &str = "writes wait for their replicas";
const PIECE_BYTES_MAX: usize = 1 << 20;
