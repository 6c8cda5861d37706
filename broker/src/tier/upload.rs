//! The task that uploads, expires and sweeps the tiered partitions that this broker leads.
//!
//! It polls, so appends do no work for tiering. [`crate::machine::tier::upload`] decides; each decision runs as a job of its own.

mod backlog;
mod copy;
mod expire;
mod leadership;
mod previous;
mod repair;
mod rewind;
pub(super) mod source;
mod sweep;
mod term;
mod verify;

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use thalweg_bucket::BucketError;
use thalweg_world::lasting::Lasting;
use tokio::time::Instant;
use tracing::{info, warn};

use self::leadership::{Leadership, Settings};
use self::term::{Slots, Term};
use crate::cluster::tier::bucket::Duty;
use crate::cluster::tier::head_client;
use crate::config::keys;
use crate::partition::manager::ReplicaManager;

/// Never returns. Dropping the future ends all jobs.
pub(crate) async fn run(manager: Arc<ReplicaManager>) {
    tokio::join!(head_client::run(&manager), poll(&manager));
}

async fn poll(manager: &Arc<ReplicaManager>) {
    let (slots, mut led) = (Arc::new(Slots::default()), HashMap::new());
    let (mut location, failures) = (None, Lasting::new());
    loop {
        let began = Instant::now();
        // A bucket that is new, or has lost its owner object, may lack any other.
        let lacks_owner =
            matches!(manager.bucket_status().problems.get(&Duty::Ownership), Some(BucketError::Missing { .. }));
        let before =
            std::mem::replace(&mut location, manager.image().bucket_url().map(|url| (url.to_owned(), lacks_owner)));
        if before.is_some() && before != location && !lacks_owner {
            suspect_all(manager);
        }
        let pause = if manager.image().bucket_url().is_some() {
            led = visit(manager, &slots, led);
            (began.elapsed() * IDLE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX)
        } else {
            led = HashMap::new();
            PAUSE_MAX
        };
        log_problems(&led, &failures);
        tokio::time::sleep(pause).await;
    }
}

/// Logs all partitions as one cause, because an outage of the bucket affects them all.
fn log_problems(led: &HashMap<u64, Box<Leadership>>, failures: &Lasting) {
    let mut problems = led.values().filter_map(|leadership| Some((&leadership.term.partition, leadership.problem()?)));
    if let Some((partition, error)) = problems.next() {
        if let Some(lasted_seconds) = failures.failed() {
            let partition_count = 1 + problems.count();
            warn!(tp = %partition.tp(), error, partition_count, lasted_seconds, "tiered storage is failing; trying again");
        }
    } else if let Some(lasted_seconds) = failures.ended() {
        info!(lasted_seconds, "tiered storage no longer fails on this broker");
    }
}

/// Takes and returns the leaderships by partition number. Those that have ended are dropped with their jobs.
fn visit(
    manager: &Arc<ReplicaManager>,
    slots: &Arc<Slots>,
    mut before: HashMap<u64, Box<Leadership>>,
) -> HashMap<u64, Box<Leadership>> {
    // First: the image that is read afterwards then shows the outcome of every finished job.
    before.values_mut().for_each(|leadership| leadership.collect_jobs());
    let (image, settings) = (manager.image.load_full(), Settings::of(manager));
    let mut led = HashMap::with_capacity(before.len());
    for partition in manager.partitions.all() {
        let Some(tier) = partition.tier.load().filter(|_| !partition.is_offline()) else { continue };
        let Some(registration) = term::registration(&image, &partition, manager.node_id()) else { continue };
        let (number, epoch, owner) = (partition.number, registration.leader_epoch, image.bucket.owner);
        let known = before.remove(&number).filter(|known| (known.term.epoch, known.term.owner) == (epoch, owner));
        let mut leadership = known.unwrap_or_else(|| {
            let (manager, slots) = (Arc::clone(manager), Arc::clone(slots));
            Box::new(Leadership::new(Term { manager, slots, partition, epoch, owner, previous: Mutex::default() }))
        });
        leadership.start_jobs(&image, registration, &tier, &settings);
        led.insert(number, leadership);
    }
    led
}

pub(super) fn suspect_all(manager: &ReplicaManager) {
    manager.partitions.all().iter().for_each(|partition| partition.tier.suspect());
}

pub(super) fn object_bytes(manager: &ReplicaManager) -> u64 {
    manager.running_value(manager.node_id(), keys::REMOTE_OBJECT_BYTES).clamp(1, OBJECT_BYTES_MAX).unsigned_abs()
}

pub(super) fn delete_delay(manager: &ReplicaManager) -> Duration {
    manager.running_value(manager.node_id(), keys::REMOTE_DELETE_DELAY_MS)
}

/// An object may be half as large again, and must stay within the time limit of one request.
const OBJECT_BYTES_MAX: i64 = 64 << 20;
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Polling takes about one per cent of a core, until the pause reaches its maximum.
const IDLE_FACTOR: u32 = 100;
