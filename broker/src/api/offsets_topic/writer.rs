//! Copies the coordinators' groups and offsets into `__consumer_offsets`, while this broker leads it and it has readers.
//!
//! Every start compares the whole log with the coordinator's state and writes the differences, so nothing is missed after a pause,
//! a restart or a failover.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{LeaderEpoch, PartitionIndex};
use thalweg_world::lasting::{LEADER_CHANGE, Lasting};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::log::{Log, WriteError, batch_of, off_thread};
use crate::api::services::Services;
use crate::cluster::group_changes_client::GroupChanges;
use crate::config::keys;
use crate::machine::api::offsets_topic::{NAME, Unconfirmed, format};
use crate::partition::partitions::Partition;

/// Never returns. Without readers it waits and holds nothing.
pub(crate) async fn run(services: Arc<Services>) {
    let idle_time = services.config.properties.read(keys::OFFSETS_READER_IDLE_MS);
    let mut demand = services.offsets_readers.demand();
    loop {
        demand.changed().await;
        tokio::select! {
            biased;
            () = demand.absent_for(idle_time) => info!("{NAME} has no readers, so it is no longer updated"),
            () = write_while_leading(&services) => {}
        }
        services.offsets_readers.set_written_until(None);
    }
}

async fn write_while_leading(services: &Services) {
    let failures = Lasting::new();
    while let Some((partition, epoch)) = led_partition(services) {
        let Err(error) = write(services, partition, epoch, &failures).await;
        services.offsets_readers.set_written_until(None);
        if !matches!(error, WriteError::Changed)
            && let Some(lasted_seconds) = failures.failed_for(LEADER_CHANGE)
        {
            warn!(%error, lasted_seconds, "{NAME} cannot be updated, so its readers wait");
        }
        sleep(RETRY_PAUSE).await;
    }
}

fn led_partition(services: &Services) -> Option<(Arc<Partition>, LeaderEpoch)> {
    let partition = services.partitions.partition(NAME, PartitionIndex(0))?;
    let epoch = partition.check_leader(LeaderEpoch::NONE).ok()?;
    super::is_managed(services, NAME).then_some((partition, epoch))
}

async fn write(
    services: &Services,
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    failures: &Lasting,
) -> Result<Infallible, WriteError> {
    let mut changes = GroupChanges::open(services).await?;
    let mut log = Log::open(services, partition, epoch).await?;
    let (unconfirmed, mut started) = (log.read_keys().await?, Instant::now());
    let deleted = copy_round(&mut changes, &mut log, unconfirmed).await?;
    log.append_tombstones(deleted).await?;
    let lasted_seconds = failures.ended();
    info!(lasted_seconds, "{NAME} has readers and follows the coordinators");
    let mut pause = PAUSE_MIN;
    loop {
        log.check()?;
        services.offsets_readers.set_written_until(Some(started));
        sleep(pause).await;
        started = Instant::now();
        copy_round(&mut changes, &mut log, Unconfirmed::default()).await?;
        pause = (started.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
    }
}

/// Appends the round's records that the log lacks. Returns the keys that the round did not name.
async fn copy_round(
    changes: &mut GroupChanges,
    log: &mut Log<'_>,
    mut unconfirmed: Unconfirmed,
) -> Result<Unconfirmed, WriteError> {
    changes.request_round();
    loop {
        let page = changes.page().await?;
        let (records, ends_round) = (page.records, page.ends_round);
        if !records.is_empty() {
            let now = log.now();
            let batch;
            (batch, unconfirmed) = off_thread(move || {
                let entries = records.iter().filter_map(format::entry).filter(|entry| !unconfirmed.confirm(entry));
                (batch_of(entries, now), unconfirmed)
            })
            .await?;
            log.append(batch).await?;
        }
        if ends_round {
            return Ok(unconfirmed);
        }
    }
}

const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// Long rounds are rarer, which bounds their share of the coordinator's time.
const PAUSE_FACTOR: u32 = 4;
const RETRY_PAUSE: Duration = Duration::from_millis(250);
