//! Samples the file operations and the budget of each log directory, on a thread that never touches a disk.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use thalweg_inspect::obstacles::{DirWrites, DiskDelay, Resource};
use thalweg_world::disk::Watch;
use thalweg_world::lasting::Lasting;
use tokio::runtime::Handle;
use tracing::{error, info};

use crate::api::services::Services;
use crate::cluster::saturation::Saturation;
use crate::config::keys;
use crate::machine::node::stuck_disk::{Delay, DiskHistory, SAMPLE_INTERVAL};
use crate::metrics::{DirLabel, Metrics};
use crate::partition::disk::budget::{DirBudget, Syncs};
use crate::partition::disk::flusher::Flushers;

/// The thread ends once `services` is dropped.
pub(super) fn start(services: &Services, watches: &[Arc<Watch>]) -> io::Result<()> {
    let (status, metrics, runtime) =
        (Arc::downgrade(&services.disks), Arc::clone(&services.metrics), Handle::current());
    let stuck_after = services.config.properties.read(keys::REPLICA_LAG_TIME_MAX_MS);
    let mut dirs: Vec<Directory> = watches.iter().map(|watch| Directory::new(watch, services)).collect();
    let (saturation, flushers) = (Arc::clone(&services.saturation), Arc::downgrade(&services.flushers));
    let run = move || {
        while let Some((status, flushers)) = status.upgrade().zip(flushers.upgrade()) {
            status.set_delays(dirs.iter_mut().filter_map(|dir| dir.sample(stuck_after, &metrics, &runtime)).collect());
            dirs.iter().for_each(|dir| dir.sample_budget(&flushers, &saturation, &metrics));
            let writes = dirs.iter_mut().filter_map(|dir| dir.sample_writes(&metrics)).collect();
            *status.writes.lock() = writes;
            drop(flushers);
            std::thread::sleep(SAMPLE_INTERVAL);
        }
    };
    std::thread::Builder::new().name("disk-monitor".to_owned()).spawn(run).map(drop)
}

struct Directory {
    watch: Arc<Watch>,
    budgets: [Arc<DirBudget>; 2],
    label: DirLabel,
    history: DiskHistory,
    stuck: Lasting,
    /// The stored bytes, written bytes and syncs at each recent sample, the oldest first.
    counts: VecDeque<(Instant, [u64; 3])>,
}

impl Directory {
    fn new(watch: &Arc<Watch>, services: &Services) -> Directory {
        let budgets = [Syncs::Prompt, Syncs::Late].map(|syncs| services.flushers.budget(watch.root(), syncs));
        let label = DirLabel { dir: watch.root().display().to_string() };
        services.flushers.measure_with(watch);
        let counts = VecDeque::from([(Instant::now(), [0; 3])]);
        Directory {
            watch: Arc::clone(watch),
            budgets,
            label,
            history: DiskHistory::default(),
            stuck: Lasting::new(),
            counts,
        }
    }

    fn sample_budget(&self, flushers: &Flushers, saturation: &Saturation, metrics: &Metrics) {
        let [prompt, late] = &self.budgets;
        let unsynced_bytes = prompt.unsynced_bytes() + late.unsynced_bytes();
        metrics.log_dir_unsynced_bytes.get_or_create(&self.label).set(unsynced_bytes.cast_signed());
        if (prompt.take_has_delayed() | late.take_has_delayed()) || flushers.is_queueing(self.watch.root()) {
            saturation.waited(Resource::Disk, &self.label.dir, Duration::ZERO);
        }
    }

    /// `None` if nothing was stored lately.
    fn sample_writes(&mut self, metrics: &Metrics) -> Option<DirWrites> {
        let counts = [
            self.budgets.iter().map(|budget| budget.stored_bytes()).sum(),
            self.watch.written_bytes(),
            self.watch.sync_count(),
        ];
        let ((since, oldest), (_, latest)) = (*self.counts.front()?, *self.counts.back()?);
        let families = [&metrics.log_dir_stored_bytes, &metrics.log_dir_written_bytes, &metrics.log_dir_syncs];
        for (index, family) in families.iter().enumerate() {
            family.get_or_create(&self.label).inc_by(counts[index] - latest[index]);
        }
        self.counts.push_back((Instant::now(), counts));
        if self.counts.len() > RATE_SAMPLE_COUNT {
            self.counts.pop_front();
        }

        let rate = |index: usize| ((counts[index] - oldest[index]) as f64 / since.elapsed().as_secs_f64()) as u64;
        (rate(0) > 0).then(|| DirWrites {
            path: self.label.dir.clone(),
            stored_bytes_per_second: rate(0),
            written_bytes_per_second: rate(1),
            syncs_per_second: rate(2),
        })
    }

    fn sample(&mut self, stuck_after: Duration, metrics: &Metrics, runtime: &Handle) -> Option<DiskDelay> {
        let oldest = self.watch.advance(SAMPLE_INTERVAL);
        let waited = oldest.map_or(Duration::ZERO, |(_, waited)| waited);
        if !waited.is_zero() {
            // If the network thread that last polled sockets and timers is the one that waits, the others sleep until a task
            // wakes one.
            drop(runtime.spawn(async {}));
        }
        metrics.log_dir_wait_seconds.get_or_create(&self.label).set(waited.as_secs_f64());
        let delay = self.history.sample(oldest, stuck_after);
        let (stuck, dir) = (delay.filter(|delay| delay.is_stuck), &self.label.dir);
        if let Some(Delay { operation, .. }) = stuck {
            if let Some(lasted_seconds) = self.stuck.failed() {
                error!(%dir, operation, lasted_seconds, "a file operation has not ended for replica.lag.time.max.ms; check the disk");
            }
        } else if let Some(lasted_seconds) = self.stuck.ended() {
            info!(%dir, lasted_seconds, "the disk responds again");
        }

        delay.map(|delay| DiskDelay {
            path: dir.clone(),
            operation: delay.operation.to_owned(),
            waited_ms: u64::try_from(delay.waited.as_millis()).unwrap_or(u64::MAX),
            is_stuck: delay.is_stuck,
        })
    }
}

/// Thirty seconds, which include at least one checkpoint of the journal.
const RATE_SAMPLE_COUNT: usize = 120;
