//! Looks for damage in the open logs (REPLICATION G7): offsets that a reader could not get past, files that were removed or
//! shortened, and a throttled pass over every batch.

use std::io::ErrorKind;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use rand::seq::SliceRandom;
use thalweg_model::Offset;
use thalweg_storage::{LogSnapshot, ScrubError, Verified};
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{debug, warn};

use super::integrity::Cause;
use crate::config::keys;
use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::Partition;
use crate::partition::worker::Workers;

/// Why a check has no result.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CheckError {
    /// The replica has been taken out of service.
    #[error("{0}")]
    Damaged(String),
    #[error("the replica is not in service")]
    Gone,
    #[error("the log cannot be read now: {0}")]
    Unreadable(String),
}

/// Runs until it is dropped.
pub(crate) async fn run(manager: Arc<ReplicaManager>) {
    tokio::join!(check_suspects(&manager), check_files(&manager), scrub(&manager));
}

/// Verifies the first `bytes_max` of `offsets`. Also returns the log start, from which it began if that is higher.
pub(crate) async fn verify(
    workers: &Workers,
    partition: &Arc<Partition>,
    offsets: Range<Offset>,
    bytes_max: u64,
) -> Result<(Offset, Verified), CheckError> {
    check(workers, partition, move |log| Ok((log.offsets().start, log.verify(offsets.clone(), bytes_max)?))).await
}

/// Runs `check` on a blocking thread. A finding that truncation or retention may have caused is checked again.
async fn check<T: Send + 'static>(
    workers: &Workers,
    partition: &Arc<Partition>,
    check: impl Fn(&LogSnapshot) -> Result<T, ScrubError> + Clone + Send + 'static,
) -> Result<T, CheckError> {
    let mut retries = 0;
    while !partition.is_offline() {
        let snapshot = workers.ask(partition, |writer| writer.log().snapshot()).await.map_err(|_| CheckError::Gone)?;
        let check = check.clone();
        let damage = match tokio::task::spawn_blocking(move || check(&snapshot)).await.map_err(|_| CheckError::Gone)? {
            Ok(result) => return Ok(result),
            // The cleaner has replaced a segment of the snapshot.
            Err(ScrubError::Io(error)) if error.kind() == ErrorKind::Interrupted && retries < ATTEMPTS_MAX => {
                retries += 1;
                continue;
            }
            Err(ScrubError::Io(error)) => return Err(CheckError::Unreadable(error.to_string())),
            Err(ScrubError::Damaged(damage)) => damage,
        };
        let reason = damage.to_string();
        let confirmed = workers.ask(partition, move |writer| {
            writer.log().confirms(&damage).then(|| writer.take_out_of_service(Cause::Damage(damage.to_string())))
        });
        if confirmed.await.map_err(|_| CheckError::Gone)?.is_some() {
            return Err(CheckError::Damaged(reason));
        }
    }
    Err(CheckError::Gone)
}

async fn check_suspects(manager: &ReplicaManager) {
    let integrity = &manager.partitions.integrity;
    // A follower rejects a whole response for one bad batch in it.
    let bytes_max = manager.config.properties.read(keys::REPLICA_FETCH_MAX_BYTES) as u64;
    loop {
        integrity.scrub_wanted.notified().await;
        let suspects = std::mem::take(&mut integrity.state().suspects);
        for (tp, offset) in suspects {
            let Some(partition) = manager.partitions.partition(tp.topic.as_str(), tp.partition) else { continue };
            let result = verify(manager.workers(), &partition, offset..Offset::MAX, bytes_max).await;
            debug!(%tp, %offset, ?result, "checked a suspect offset");
            check_files_of(manager.workers(), &partition).await;
        }
        sleep(SUSPECTS_PAUSE).await;
    }
}

async fn check_files(manager: &ReplicaManager) {
    loop {
        sleep(FILES_PAUSE).await;
        let mut segment_count = 0;
        // Weak, so that the files of a partition that is deleted meanwhile are closed.
        let partitions: Vec<_> = manager.partitions.all().iter().map(Arc::downgrade).collect();
        for partition in partitions {
            if let Some(partition) = partition.upgrade() {
                check_files_of(manager.workers(), &partition).await;
                segment_count += partition.view().segment_count();
            }
            while segment_count >= SEGMENTS_PER_PAUSE {
                segment_count -= SEGMENTS_PER_PAUSE;
                sleep(FILES_PAUSE).await;
            }
        }
    }
}

async fn check_files_of(workers: &Workers, partition: &Arc<Partition>) {
    if let Ok(true) = check(workers, partition, LogSnapshot::check_files).await
        && let Ok(Err(error)) = workers.ask(partition, |writer| writer.log_mut().prepare_checkpoint()).await
    {
        warn!(tp = %partition.tp(), %error, "an index cannot be rebuilt");
    }
}

async fn scrub(manager: &ReplicaManager) {
    let interval = manager.config.properties.read(keys::LOG_SCRUB_INTERVAL_MS).min(INTERVAL_MAX);
    let rate = manager.config.properties.read(keys::LOG_SCRUB_BYTES_PER_SECOND);
    let mut next_pass = Instant::now() + interval.min(FIRST_PASS_DELAY);
    if rate == 0 {
        return;
    }
    loop {
        sleep_until(next_pass).await;
        next_pass = Instant::now() + interval;
        let mut partitions: Vec<_> = manager.partitions.all().iter().map(Arc::downgrade).collect();
        // Progress is not stored: in random order a broker that restarts often still reaches every partition.
        partitions.shuffle(&mut rand::rng());
        for partition in partitions {
            if let Some(partition) = partition.upgrade() {
                scrub_partition(manager, &partition, rate).await;
            }
        }
        manager.metrics.scrub_passes.inc();
    }
}

async fn scrub_partition(manager: &ReplicaManager, partition: &Arc<Partition>, rate: u64) {
    let (mut from, to) = (partition.view().log_start_offset(), partition.view().log_end_offset());
    let mut attempts = 0;
    while from < to.min(partition.view().log_end_offset()) {
        match verify(manager.workers(), partition, from..to, STEP_BYTES.min(rate)).await {
            Ok((_, verified)) => {
                (from, attempts) = (verified.next_offset, 0);
                manager.metrics.scrubbed_bytes.inc_by(verified.bytes);
                sleep(Duration::from_secs_f64(verified.bytes as f64 / rate as f64)).await;
            }
            Err(CheckError::Unreadable(_)) if attempts < ATTEMPTS_MAX => {
                attempts += 1;
                sleep(FILES_PAUSE).await;
            }
            Err(CheckError::Unreadable(error)) => return warn!(tp = %partition.tp(), error, "the scrub skips this log"),
            Err(CheckError::Damaged(_) | CheckError::Gone) => return,
        }
    }
}

const STEP_BYTES: u64 = 1 << 20;
const ATTEMPTS_MAX: u32 = 5;
const FIRST_PASS_DELAY: Duration = Duration::from_secs(600);
/// Keeps the sum with an `Instant` in range.
const INTERVAL_MAX: Duration = Duration::from_secs(100 * 365 * 24 * 3600);
const SUSPECTS_PAUSE: Duration = Duration::from_millis(200);
const FILES_PAUSE: Duration = Duration::from_secs(2);
const SEGMENTS_PER_PAUSE: usize = 100;
