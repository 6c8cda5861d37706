//! Periodic work: retention, segment rolls, checkpoints and gauges.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::Offset;
use thalweg_model::collect::CollectTree;
use thalweg_world::lasting::Lasting;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use crate::Readiness;
use crate::api::services::Services;
use crate::config::key::Key;
use crate::config::keys;
use crate::machine::replication::client_strain::ClientStrain;
use crate::machine::replication::move_pace::JUDGE_INTERVAL;
use crate::metrics::DirLabel;
use crate::partition::disk::log_dirs::LogDirs;
use crate::partition::retention::{self, CAPPED_INTERVAL, CappedLogs};
use crate::partition::writer::PartitionWriter;
use crate::transport::open_files;

/// Runs until `stop`.
pub(crate) async fn run(
    services: Arc<Services>,
    dirs: Arc<LogDirs>,
    ready: watch::Sender<Readiness>,
    stop: CancellationToken,
) {
    let every = |key| every(&services, key);
    let mut high_watermarks = every(keys::REPLICA_HIGH_WATERMARK_CHECKPOINT_INTERVAL_MS);
    let mut recovery_points = every(keys::LOG_FLUSH_OFFSET_CHECKPOINT_INTERVAL_MS);
    // At once, too: recovery may have replayed many records for producers, and left no snapshot of them.
    recovery_points.reset_immediately();
    let mut log_starts = every(keys::LOG_FLUSH_START_OFFSET_CHECKPOINT_INTERVAL_MS);
    let lag_max = services.config.properties.read(keys::REPLICA_LAG_TIME_MAX_MS);
    let mut in_sync = tokio::time::interval((lag_max / 4).clamp(TICK_MIN, TICK_MAX));
    let expiration = services.config.properties.read(keys::PRODUCER_ID_EXPIRATION_MS);
    let mut producers = tokio::time::interval((expiration / 4).clamp(TICK_MIN, PRODUCERS_PERIOD_MAX));
    producers.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut gauges = tokio::time::interval(GAUGES_PERIOD);
    let mut latencies = tokio::time::interval(JUDGE_INTERVAL);
    latencies.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut strain = ClientStrain::default();
    let mut moved_bytes = 0;
    let mut checkpointed_bytes = 0;
    let mut flushed_sum = 0;
    let unreported = Lasting::new();
    loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            _ = high_watermarks.tick() => {
                write_high_watermarks(&services, &dirs).await;
                write_metadata_index(&services, &dirs).await;
                // A log that ends below its recovery point is known to have lost records, so the points are kept recent.
                let flushed = services.partitions.all().into_iter().map(|partition| partition.view().flushed_offset().0);
                let sum = flushed.fold(0, i64::wrapping_add);
                if std::mem::replace(&mut flushed_sum, sum) != sum {
                    write_recovery_points(&dirs).await;
                }
            }
            _ = recovery_points.tick() => write_checkpoints(&services, &dirs).await,
            _ = log_starts.tick() => write_checkpoints(&services, &dirs).await,
            _ = producers.tick() => {
                let clock = services.clock.clone();
                services.workers().send_all(move |writer| writer.log_mut().expire_producers(clock.mono()));
            }
            _ = in_sync.tick() => {
                let now = services.clock.mono();
                services.workers().send_all(move |writer| writer.tick(now));
                if open_files::are_scarce() {
                    services.workers().send_all(|writer| writer.log_mut().close_sealed());
                }
                let written_bytes = services.metrics.produced_bytes.get() + services.metrics.replicated_bytes.get();
                if written_bytes - checkpointed_bytes >= CHECKPOINT_BYTES {
                    checkpointed_bytes = written_bytes;
                    write_recovery_points(&dirs).await;
                }
            }
            _ = latencies.tick() => {
                let moved_before = std::mem::replace(&mut moved_bytes, services.metrics.moved_bytes.get());
                let is_moving = moved_bytes > moved_before || services.metrics.partitions_moving.get() > 0;
                services.produce_latency.end_period(services.clock.mono(), &mut strain, is_moving);
            }
            _ = gauges.tick() => {
                measure(&services, &dirs);
                measure_free_space(&services, &dirs).await;
                let is_noted = note_failures(&dirs).await;
                if dirs.all().iter().all(|dir| dir.is_offline()) {
                    if !is_noted && is_counted_on(&services) {
                        // A restart would forget the failure, and claim records that the disk does not have (B2).
                        if let Some(lasted_seconds) = unreported.failed() {
                            error!(lasted_seconds, "no log directory works, and the failure is recorded neither on a disk nor by the coordinator; the node stops when it is");
                        }
                        continue;
                    }
                    // No directory is left to serve from (REPLICATION G2). The code that started the broker ends the
                    // process.
                    error!("every log directory is offline");
                    ready.send_replace(Readiness::Failed("every log directory is offline".to_owned()));
                    return;
                }
            }
        }
    }
}

/// Checks retention log by log, until `stop`. It may wait for the coordinator, so it is a task of its own.
pub(super) async fn retain(services: Arc<Services>, dirs: Arc<LogDirs>, stop: CancellationToken) {
    let mut checks = every(&services, keys::LOG_RETENTION_CHECK_INTERVAL_MS);
    // By then the files of the next check are due.
    dirs.limit_removal_lag(checks.period());
    let mut capped = CappedLogs::default();
    while let Some(tick) = stop.run_until_cancelled(tokio::time::timeout(CAPPED_INTERVAL, checks.tick())).await {
        if tick.is_err() {
            capped.check(&services).await;
            continue;
        }
        let (began, mut deleted) = (services.clock.mono(), 0);
        for partition in services.partitions.all() {
            deleted += retention::check(&services, &partition, began, Offset::ZERO).await;
        }
        if deleted > 0 {
            info!(deleted, "segments deleted by retention");
            write_checkpoints(&services, &dirs).await;
        }
    }
}

fn every(services: &Services, key: Key<Duration>) -> tokio::time::Interval {
    let period = services.config.properties.read(key).max(Duration::from_millis(1));
    let mut interval = tokio::time::interval_at(tokio::time::Instant::now() + period, period);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    interval
}

/// Recovery begins at these after an unclean stop.
async fn write_checkpoints(services: &Arc<Services>, dirs: &Arc<LogDirs>) {
    for partition in services.partitions.all() {
        let prepared =
            services.workers().ask(&partition, |writer: &mut PartitionWriter| writer.log_mut().prepare_checkpoint());
        if let Ok(Err(error)) = prepared.await
            && error.shortage().is_none()
        {
            warn!(tp = %partition.tp(), %error, "a log is left out of the checkpoint");
        }
    }
    write_recovery_points(dirs).await;
}

async fn write_recovery_points(dirs: &Arc<LogDirs>) {
    let dirs = Arc::clone(dirs);
    // Cancelled only at shutdown, which writes them itself.
    let _ = tokio::task::spawn_blocking(move || dirs.write_checkpoints()).await;
}

async fn write_high_watermarks(services: &Arc<Services>, dirs: &Arc<LogDirs>) {
    let (services, dirs) = (Arc::clone(services), Arc::clone(dirs));
    let written = tokio::task::spawn_blocking(move || {
        let used: BTreeSet<PathBuf> = services.partitions.all().iter().map(|partition| partition.dir()).collect_tree();
        for dir in dirs.all().iter().filter(|dir| !dir.is_offline() && used.contains(dir.path())) {
            let current = || {
                let own = services.partitions.all().into_iter().filter(|partition| partition.is_in(dir.path()));
                own.map(|partition| (partition.tp(), partition.high_watermark())).collect()
            };
            if let Err(error) = dir.write_current_high_watermarks(current)
                && error.shortage().is_none()
            {
                error!(%error, dir = %dir.path().display(), "high watermarks cannot be written");
            }
        }
    });
    let _ = written.await;
}

/// Stores the metadata index, by which an outdated copy of the registries can be recognized.
async fn write_metadata_index(services: &Arc<Services>, dirs: &Arc<LogDirs>) {
    let index = *services.cleared.borrow();
    let dirs = Arc::clone(dirs);
    // Cancelled only at shutdown.
    let _ = tokio::task::spawn_blocking(move || dirs.raise_metadata_index(index)).await;
}

/// Whether the next run will know of every failed directory.
async fn note_failures(dirs: &Arc<LogDirs>) -> bool {
    if dirs.offline_ids().is_empty() {
        return true;
    }
    let dirs = Arc::clone(dirs);
    tokio::task::spawn_blocking(move || dirs.note_failures()).await.unwrap_or(false)
}

/// Whether the image shows that a local replica may still be elected.
fn is_counted_on(services: &Services) -> bool {
    let (image, node) = (services.image(), services.node_id());
    let partitions = image.topics.values().flat_map(|topic| topic.partitions.values());
    partitions.into_iter().any(|partition| partition.isr.contains(&node) || partition.elr.contains(&node))
}

fn measure(services: &Arc<Services>, dirs: &Arc<LogDirs>) {
    let metrics = &services.metrics;
    let all = services.partitions.all();
    let now = services.clock.mono();
    all.iter().for_each(|partition| partition.look_at_traffic(now));
    let count = |holds: &dyn Fn(&crate::partition::partitions::Partition) -> bool| {
        i64::try_from(all.iter().filter(|partition| holds(partition)).count()).unwrap_or(i64::MAX)
    };
    metrics.partitions.set(count(&|_| true));
    metrics.partitions_leading.set(count(&|partition| partition.leader_epoch().is_some()));
    let damaged = services.partitions.integrity.state().damaged.len();
    let unopened = i64::try_from(services.partitions.unopened().len() + damaged).unwrap_or(i64::MAX);
    metrics.partitions_offline.set(count(&|partition| partition.is_offline()) + unopened);
    let image = services.image();
    metrics.partitions_under_replicated.set(count(&|partition| {
        let registered = image.partition(partition.topic.as_str(), partition.index);
        partition.leader_epoch().is_some()
            && registered.is_some_and(|found| found.isr.len() < found.replicas.len() - found.adding.len())
    }));
    metrics.partitions_moving.set(count(&|partition| {
        let registered = image.partition(partition.topic.as_str(), partition.index);
        partition.leader_epoch().is_some() && registered.is_some_and(|found| found.is_moving())
    }));
    drop(image);
    metrics
        .partitions_under_min_isr
        .set(count(&|partition| partition.leader_epoch().is_some() && !partition.has_min_isr()));
    let bytes: u64 = all.iter().map(|partition| partition.view().size_bytes()).sum();
    metrics.log_bytes.set(i64::try_from(bytes).unwrap_or(i64::MAX));
    let leading = all.iter().filter(|partition| partition.leader_epoch().is_some());
    let lag = leading.map(|partition| partition.view().log_end_offset().since(partition.high_watermark()));
    metrics.high_watermark_lag_records.set(lag.sum());
    metrics.replica_lag_records.set(all.iter().map(|partition| partition.replica_lag()).max().unwrap_or(0));
    metrics.metadata_index.set(i64::try_from(services.applied_index()).unwrap_or(i64::MAX));
    for dir in dirs.all() {
        if dir.is_offline() {
            // This includes the partitions that have had no write since the failure.
            for partition in all.iter().filter(|partition| partition.is_in(dir.path()) && !partition.is_offline()) {
                services.workers().send(partition, PartitionWriter::fail);
            }
        }
    }
}

async fn measure_free_space(services: &Services, dirs: &Arc<LogDirs>) {
    let (metrics, dirs) = (Arc::clone(&services.metrics), Arc::clone(dirs));
    let measured = tokio::task::spawn_blocking(move || {
        for dir in dirs.all() {
            let label = DirLabel { dir: dir.path().display().to_string() };
            if let Some(free) = dirs.free_bytes(dir.path()) {
                metrics.log_dir_free_bytes.get_or_create(&label).set(i64::try_from(free).unwrap_or(i64::MAX));
            }
        }
    });
    let _ = measured.await;
}

/// The shortest interval at which leaders check their followers' lag.
const TICK_MIN: Duration = Duration::from_millis(10);
const TICK_MAX: Duration = Duration::from_secs(1);
const PRODUCERS_PERIOD_MAX: Duration = Duration::from_secs(600);
const GAUGES_PERIOD: Duration = Duration::from_secs(5);
/// Recovery points are written after this many bytes even before their interval ends, because a restart reads
/// everything after them.
const CHECKPOINT_BYTES: u64 = 256 << 20;
