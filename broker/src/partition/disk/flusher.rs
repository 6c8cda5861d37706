//! The threads that sync logs. They are mostly blocked on the disk, so each log directory has a pool of its own.
//!
//! A log has at most one flush in flight. When it ends, the log's worker starts the next one, which covers everything
//! written meanwhile. Small flushes of all logs share one sync of the journal. [`FlushRoute`] says which those are.

mod journal;

use std::collections::{HashMap, VecDeque};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, OnceLock};
use std::time::Instant;

use thalweg_model::{MonoTime, TopicId};
use thalweg_storage::{FlushOutcome, FlushTicket};
use thalweg_world::disk::Watch;

use self::journal::JournalQueue;
pub(crate) use self::journal::{Flush, FlushOwner, grouped};
use super::budget::{DirBudget, Syncs};
use crate::machine::partition::flush_route::{FlushRoute, SegmentSyncs, THREAD_COUNT};
use crate::metrics::{Metrics, observe};

/// The flush threads of every log directory.
#[derive(Debug)]
pub struct Flushers {
    pools: Vec<Arc<Pool>>,
}

/// The callback that receives a flush's outcome.
pub(crate) type Done = Box<dyn FnOnce(FlushOutcome) + Send>;

#[derive(Debug)]
struct Pool {
    dir: PathBuf,
    metrics: Arc<Metrics>,
    state: Mutex<State>,
    work: Condvar,
    journal: JournalQueue,
    /// Locked before `state`.
    route: parking_lot::Mutex<FlushRoute<Flush>>,
    /// By [`Syncs`].
    budgets: [Arc<DirBudget>; 2],
    watch: OnceLock<Arc<Watch>>,
    created: Instant,
}

/// The flushes that one thread syncs in their segments.
struct Job {
    flushes: Vec<(FlushTicket, Done)>,
    /// See [`SegmentSyncs::backlog_bytes`].
    backlog_bytes: Option<usize>,
    /// It goes before the jobs that are not.
    is_urgent: bool,
}

#[derive(Default)]
struct State {
    jobs: VecDeque<Job>,
    idle: usize,
    started: usize,
    stopping: bool,
    /// When each running flush began, by thread number.
    running: HashMap<usize, Instant>,
}

impl std::fmt::Debug for State {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("State").field("jobs", &self.jobs.len()).field("started", &self.started).finish()
    }
}

impl Flushers {
    pub fn new(dirs: impl IntoIterator<Item = PathBuf>, metrics: &Arc<Metrics>) -> Flushers {
        let pool = |dir: PathBuf| {
            Arc::new(Pool {
                dir,
                metrics: Arc::clone(metrics),
                state: Mutex::default(),
                work: Condvar::new(),
                journal: JournalQueue::new(),
                route: parking_lot::Mutex::new(FlushRoute::new()),
                budgets: [Syncs::Prompt, Syncs::Late].map(DirBudget::new),
                watch: OnceLock::new(),
                created: Instant::now(),
            })
        };
        Flushers { pools: dirs.into_iter().map(pool).collect() }
    }

    /// Syncs on a thread of `dir`; `done` is called there.
    pub fn flush(&self, dir: &Path, ticket: FlushTicket, done: Done) {
        match self.pool(dir) {
            Some(pool) => pool.push(Job { flushes: vec![(ticket, done)], backlog_bytes: None, is_urgent: false }),
            // An unknown directory is a bug, but the log must not wait for ever.
            None => done(ticket.sync()),
        }
    }

    /// As [`Flushers::flush`], through the journal if that costs less.
    pub(crate) fn submit(&self, dir: &Path, flush: Flush) {
        match self.pool(dir) {
            Some(pool) => pool.submit(flush),
            None => flush.owner.flushed(vec![(flush.number, flush.ticket.sync())]),
        }
    }

    /// Begins the flush of a partition now, if it waits in a backlog.
    pub(crate) fn hurry(&self, dir: &Path, partition_number: u64) {
        if let Some(pool) = self.pool(dir) {
            pool.hurry(partition_number);
        }
    }

    /// The connection from `peer` appends so many bytes to each topic in `dir`.
    pub(crate) fn count_writes(&self, dir: &Path, peer: SocketAddr, writes: impl Iterator<Item = (TopicId, u64)>) {
        if let Some(pool) = self.pool(dir) {
            pool.route.lock().produced(pool.now(), peer, writes);
        }
    }

    /// Lets the directory of `watch` choose its routes by the bytes that its disk takes.
    pub(crate) fn measure_with(&self, watch: &Arc<Watch>) {
        if let Some(pool) = self.pool(watch.root()) {
            pool.watch.get_or_init(|| Arc::clone(watch));
        }
    }

    /// Whether flushes of `dir` wait for its disk.
    pub(crate) fn is_queueing(&self, dir: &Path) -> bool {
        self.pool(dir).is_some_and(|pool| pool.route.lock().is_queueing(pool.now()))
    }

    pub(crate) fn budget(&self, dir: &Path, syncs: Syncs) -> Arc<DirBudget> {
        self.pool(dir).map_or_else(|| DirBudget::new(syncs), |pool| Arc::clone(&pool.budgets[syncs as usize]))
    }

    /// Call it after a group of flushes has ended, or a leader's response is written.
    pub(crate) fn update_budgets(&self) {
        self.pools.iter().flat_map(|pool| &pool.budgets).for_each(|budget| budget.update());
    }

    fn pool(&self, dir: &Path) -> Option<&Arc<Pool>> {
        self.pools.iter().find(|pool| pool.dir == dir)
    }

    /// How long the oldest flush under way has been running, in seconds; 0 if there is none.
    pub fn oldest_seconds(&self) -> f64 {
        let ages = self.pools.iter().filter_map(|pool| {
            let state = pool.state.lock().expect("no code panics while it holds this lock");
            state
                .running
                .values()
                .copied()
                .chain(pool.journal.running_since())
                .map(|started| started.elapsed().as_secs_f64())
                .reduce(f64::max)
        });
        ages.fold(0.0, f64::max)
    }
}

impl Drop for Flushers {
    fn drop(&mut self) {
        for pool in &self.pools {
            pool.state.lock().expect("no code panics while it holds this lock").stopping = true;
            pool.work.notify_all();
            pool.journal.stop();
        }
    }
}

impl Pool {
    /// The number of segment syncs that are queued or running.
    fn sync_count(&self) -> usize {
        let state = self.state.lock().expect("no code panics while it holds this lock");
        state.jobs.len() + state.running.len()
    }

    fn now(&self) -> MonoTime {
        MonoTime::ZERO.plus(self.created.elapsed())
    }

    fn written_bytes(&self) -> u64 {
        self.watch.get().map_or(0, |watch| watch.written_bytes())
    }

    fn push(self: &Arc<Self>, job: Job) {
        let mut state = self.state.lock().expect("no code panics while it holds this lock");
        let place = if job.is_urgent { state.jobs.partition_point(|job| job.is_urgent) } else { state.jobs.len() };
        state.jobs.insert(place, job);
        if state.idle >= state.jobs.len() {
            // Unlocks first, because the woken thread needs the lock at once.
            drop(state);
            self.work.notify_one();
            return;
        }

        if state.started < THREAD_COUNT {
            let number = state.started;
            let pool = Arc::clone(self);
            let spawned = std::thread::Builder::new()
                .name(format!("flush-{number}"))
                .stack_size(STACK_BYTES)
                .spawn(move || pool.run(number));
            match spawned {
                Ok(_) => state.started += 1,
                Err(error) if state.started > 0 => {
                    tracing::warn!(%error, dir = %self.dir.display(), "no more flush threads can be started");
                }
                Err(error) => {
                    tracing::error!(%error, dir = %self.dir.display(), "no flush thread can be started, flushing inline");
                    let jobs = std::mem::take(&mut state.jobs);
                    drop(state);
                    jobs.into_iter().for_each(|job| self.sync(job));
                }
            }
        }
    }

    fn run(self: &Arc<Self>, number: usize) {
        let mut state = self.state.lock().expect("no code panics while it holds this lock");
        loop {
            if let Some(job) = state.jobs.pop_front() {
                state.running.insert(number, Instant::now());
                drop(state);
                self.sync(job);
                state = self.state.lock().expect("no code panics while it holds this lock");
                state.running.remove(&number);
            } else if state.stopping {
                return;
            } else {
                state.idle += 1;
                state = self.work.wait(state).expect("no code panics while it holds this lock");
                state.idle -= 1;
            }
        }
    }

    fn sync(self: &Arc<Self>, Job { mut flushes, backlog_bytes, .. }: Job) {
        let (count, started) = (flushes.len(), Instant::now());
        let bytes = flushes.iter().map(|(ticket, _)| ticket.extended_bytes()).sum();
        flushes.iter_mut().for_each(|(ticket, _)| ticket.extend());
        // The disk writes the others while this thread waits for the last.
        flushes.iter().take(count - 1).for_each(|(ticket, _)| ticket.write_out());
        let outcomes = Vec::from_iter(flushes.into_iter().rev().map(|(ticket, done)| (ticket.sync(), done)));

        let syncs = SegmentSyncs { count, bytes, took: started.elapsed(), backlog_bytes };
        observe(&self.metrics.flush_seconds, syncs.took);
        self.metrics.flushes.inc_by(count as u64);
        self.serve_backlog(|route| route.synced(self.now(), syncs, self.written_bytes()));
        outcomes.into_iter().for_each(|(outcome, done)| done(outcome));
    }
}

const STACK_BYTES: usize = 128 << 10;
