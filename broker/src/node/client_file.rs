//! Keeps the record of clients current, and carries it over a restart in the file `thalweg.clients` of its log directories.
//!
//! The file is a JSON array: the broker's incarnation, whether it had stopped serving, and a
//! [`ClientsReport`]. After a crash, or a run that wrote no file, the record keeps its entries but says that it is incomplete.

use std::collections::BTreeSet;
use std::mem::replace;
use std::sync::Arc;
use std::time::Duration;

use thalweg_inspect::clients::{ClientQuery, ClientsReport};
use thalweg_storage::checkpoint;
use thalweg_world::lasting::Lasting;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::api::services::Services;
use crate::partition::disk::log_dirs::LogDirs;

type Stored = (u64, bool, ClientsReport);

pub(super) async fn restore(services: &Services, dirs: &Arc<LogDirs>) {
    let known = Arc::clone(dirs);
    let newest = tokio::task::spawn_blocking(move || {
        let files = known.all().iter().filter(|dir| !dir.is_offline()).filter_map(|dir| {
            let bytes = checkpoint::read_small(known.disk(), &dir.path().join(FILE)).ok()??;
            let (incarnation, is_final, report) = serde_json::from_slice::<Stored>(&bytes).ok()?;
            Some((is_final && incarnation.checked_add(1) == Some(dir.incarnation()), report))
        });
        let (finals, reports): (Vec<bool>, Vec<_>) = files.unzip();
        Some((!finals.contains(&false), reports.into_iter().max_by_key(|report| report.now_ms)?))
    });
    if let Ok(Some((is_final, report))) = newest.await {
        services.activity.collect(|record, _| record.restore(report, is_final));
    }
}

/// Runs until it is dropped.
pub(super) async fn collect(services: Arc<Services>) {
    let mut brokers = BTreeSet::new();
    for turn in 1..u64::MAX {
        let earlier = replace(&mut brokers, services.next_image().brokers.keys().copied().collect());
        let is_window_over = turn.is_multiple_of(COLLECTIONS_IN_WINDOW);
        services.activity.collect(|record, now| {
            // A removed broker takes its record with it.
            if !earlier.is_subset(&brokers) {
                record.lose(now.running_ms);
            }
            if is_window_over {
                record.begin_window(now);
            }
        });
        if is_window_over {
            services.activity.ask_for_all_partitions();
        }
        sleep(COLLECTION_INTERVAL).await;
    }
}

/// Runs until `stop`, and finishes its write. An idle broker writes nothing.
pub(super) async fn keep(services: Arc<Services>, dirs: Arc<LogDirs>, stop: CancellationToken) {
    let failures = Lasting::new();
    let mut stored_ms = 0;
    while timeout(STORE_INTERVAL, stop.cancelled()).await.is_err() {
        if services.activity.collect(|record, now| record.has_seen_since(replace(&mut stored_ms, now.running_ms))) {
            store(&services, &dirs, false, &failures).await;
        }
    }
}

/// Call it after the logs are closed, which matter more if time or space runs out.
pub(super) async fn store_final(services: &Arc<Services>, dirs: &Arc<LogDirs>) {
    store(services, dirs, true, &Lasting::new()).await;
}

async fn store(services: &Arc<Services>, dirs: &Arc<LogDirs>, is_final: bool, failures: &Lasting) {
    let (services, dirs) = (Arc::clone(services), Arc::clone(dirs));
    let stored = tokio::task::spawn_blocking(move || {
        let report = services.activity.collect(|record, now| record.report(now, &ClientQuery::default(), None));
        // Any directory may be gone at the next start, so each gets the final record.
        let usable = dirs.all().iter().filter(|dir| !dir.is_offline() && !services.resources.lacks_space(dir.path()));
        let written = usable.take(if is_final { usize::MAX } else { 1 }).map(|dir| {
            let bytes = serde_json::to_vec(&(dirs.incarnation(), is_final, &report))?;
            checkpoint::replace(dirs.disk(), &dir.path().join(FILE), &bytes)
        });
        Vec::from_iter(written).into_iter().collect::<std::io::Result<()>>()
    });
    match stored.await {
        Ok(Err(error)) if failures.failed().is_some() => warn!(%error, "the record of clients cannot be written"),
        Ok(Ok(())) => drop(failures.ended()),
        Ok(Err(_)) | Err(_) => {}
    }
}

const FILE: &str = "thalweg.clients";
const COLLECTION_INTERVAL: Duration = Duration::from_secs(5);
const COLLECTIONS_IN_WINDOW: u64 = 6;
const STORE_INTERVAL: Duration = Duration::from_secs(60);
