//! Shares a log directory's [`SyncBudget`] between the connections that reserve bytes and the logs that write and sync them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use thalweg_model::{Durability, MonoTime, TopicConfig};
use tokio::sync::oneshot;

use crate::machine::partition::sync_budget::{Counts, RecentBytes, SyncBudget, Turn};
use crate::partition::replication::budget::IsrBudgets;

/// Logs only change the counters. The lock is taken for each request and each commit, never for each small batch.
#[derive(Debug)]
pub(crate) struct DirBudget {
    unsynced_bytes: AtomicU64,
    synced_bytes: AtomicU64,
    /// All appended bytes, also those outside the budget.
    stored_bytes: AtomicU64,
    /// See [`Counts::wanted_bytes`].
    wanted_bytes: AtomicU64,
    has_delayed: AtomicBool,
    machine: Mutex<Machine>,
    created: Instant,
    /// Kept for each directory, because a commit also waits for the local disk.
    pub uncommitted: IsrBudgets,
}

type Machine = SyncBudget<oneshot::Sender<()>>;

/// Counts bytes on their way to a log, until it is dropped.
#[derive(Debug)]
pub(crate) struct Reservation {
    budget: Arc<DirBudget>,
    bytes: u64,
    turn: Option<Turn>,
}

/// One log's part of the budget, until it is dropped.
///
/// Invariant: it is empty unless a flush of the log is under way or about to begin.
#[derive(Debug)]
pub(crate) struct UnsyncedBytes {
    budget: Arc<DirBudget>,
    bytes: u64,
    /// The part of `bytes` that the flush under way covers.
    flushing_bytes: u64,
}

/// Which of a directory's two budgets a topic uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Syncs {
    Prompt,
    /// Also for a topic that counts in no budget.
    Late,
}

impl Syncs {
    pub(crate) fn of(config: &TopicConfig) -> Syncs {
        if flush_delay(config) <= PROMPT_DELAY_MAX { Syncs::Prompt } else { Syncs::Late }
    }

    /// The longest `flush.ms` in this budget.
    pub(crate) fn delay_max(self) -> Duration {
        match self {
            Syncs::Prompt => PROMPT_DELAY_MAX,
            Syncs::Late => LATE_DELAY_MAX,
        }
    }
}

impl DirBudget {
    pub(crate) fn new(syncs: Syncs) -> Arc<DirBudget> {
        Arc::new(DirBudget {
            unsynced_bytes: AtomicU64::new(0),
            synced_bytes: AtomicU64::new(0),
            stored_bytes: AtomicU64::new(0),
            wanted_bytes: AtomicU64::new(0),
            has_delayed: AtomicBool::new(false),
            machine: Mutex::new(if syncs == Syncs::Late { SyncBudget::for_late_syncs() } else { SyncBudget::new() }),
            created: Instant::now(),
            uncommitted: IsrBudgets::default(),
        })
    }

    pub(crate) fn try_reserve(self: &Arc<Self>, bytes: u64, recent: &RecentBytes) -> Option<Reservation> {
        let is_reserved = self.with(|machine| machine.try_reserve(bytes, recent));
        is_reserved.then(|| Reservation { budget: Arc::clone(self), bytes, turn: None })
    }

    /// Waits for a turn. Cancellation gives it up.
    pub(crate) async fn reserve(self: &Arc<Self>, bytes: u64) -> Reservation {
        let (sender, mut admitted) = oneshot::channel();
        let turn = Some(self.with(|machine| machine.enqueue(bytes, sender)));
        let reservation = Reservation { budget: Arc::clone(self), bytes, turn };
        if admitted.try_recv().is_err() {
            self.has_delayed.store(true, Ordering::Relaxed);
            // The queue keeps the sender while `reservation` lives.
            let _ = admitted.await;
        }
        reservation
    }

    /// Takes in what the logs have written and synced, and admits those that now have room.
    pub(crate) fn update(&self) {
        self.with(|_| ());
    }

    /// Takes effect with the next update.
    pub(super) fn set_wanted_bytes(&self, bytes: u64) {
        self.wanted_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Whether a client or a follower has had to wait since the last call.
    pub(crate) fn take_has_delayed(&self) -> bool {
        self.has_delayed.swap(false, Ordering::Relaxed) | self.with(|machine| machine.has_waiters())
    }

    pub(crate) fn unsynced_bytes(&self) -> u64 {
        self.unsynced_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn stored_bytes(&self) -> u64 {
        self.stored_bytes.load(Ordering::Relaxed)
    }

    fn with<T>(&self, act: impl FnOnce(&mut Machine) -> T) -> T {
        let mut machine = self.machine.lock();
        let synced_bytes = self.synced_bytes.load(Ordering::Relaxed);
        let wanted_bytes = self.wanted_bytes.load(Ordering::Relaxed);
        let counts = Counts { synced_bytes, unsynced_bytes: self.unsynced_bytes(), wanted_bytes };
        machine.observe(MonoTime::ZERO.plus(self.created.elapsed()), counts);

        let result = act(&mut machine);
        while let Some(waiter) = machine.next_admitted() {
            // If it was cancelled just now, its reservation gives the bytes back.
            let _ = waiter.send(());
        }
        result
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.budget.with(|machine| machine.release(self.bytes, self.turn));
    }
}

impl UnsyncedBytes {
    pub(crate) fn new(budget: Arc<DirBudget>) -> UnsyncedBytes {
        UnsyncedBytes { budget, bytes: 0, flushing_bytes: 0 }
    }

    pub(crate) fn written(&mut self, bytes: u64, is_budgeted: bool) {
        self.budget.stored_bytes.fetch_add(bytes, Ordering::Relaxed);
        if is_budgeted {
            self.bytes += bytes;
            self.budget.unsynced_bytes.fetch_add(bytes, Ordering::Relaxed);
        }
    }

    pub(crate) fn flush_began(&mut self) {
        self.flushing_bytes = self.bytes;
    }

    /// `extra_bytes`: what the flush took in while it waited.
    pub(crate) fn flush_ended(&mut self, extra_bytes: u64) {
        let bytes = (std::mem::take(&mut self.flushing_bytes) + extra_bytes).min(self.bytes);
        self.bytes -= bytes;
        self.budget.unsynced_bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.budget.synced_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// No flush is going to release the bytes.
    pub(crate) fn forget(&mut self) {
        if self.bytes > 0 {
            self.budget.unsynced_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
            (self.bytes, self.flushing_bytes) = (0, 0);
            self.budget.update();
        }
    }

    /// Whether a follower must fetch no more of this log until a flush of it ends.
    pub(crate) fn pauses_follower(&self, is_behind: bool) -> bool {
        let pauses =
            self.bytes > LIGHT_LOG_BYTES_MAX && !self.budget.with(|machine| machine.has_room_for_follower(is_behind));
        if pauses {
            self.budget.has_delayed.store(true, Ordering::Relaxed);
        }
        pauses
    }
}

impl Drop for UnsyncedBytes {
    fn drop(&mut self) {
        self.forget();
    }
}

/// A topic that postpones its syncs for long neither counts nor waits. The kernel's limit of dirty pages bounds it.
pub(crate) fn is_budgeted(config: &TopicConfig) -> bool {
    flush_delay(config) <= LATE_DELAY_MAX
}

fn flush_delay(config: &TopicConfig) -> Duration {
    match config.durability {
        Durability::Flushed => Duration::ZERO,
        Durability::Replicated => Duration::from_millis(config.flush_ms.unsigned_abs()),
    }
}

const PROMPT_DELAY_MAX: Duration = Duration::from_millis(50);
const LATE_DELAY_MAX: Duration = Duration::from_millis(500);
const LIGHT_LOG_BYTES_MAX: u64 = 128 << 10;
