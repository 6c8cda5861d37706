//! Keeps a store usable through a lack of space or file descriptors (REPLICATION G8).
//!
//! RocksDB refuses all writes once one has failed. Here the call waits instead: the store is closed and opened again until that
//! succeeds, and the call is repeated. A batch can safely be written twice, as long as writes come from one thread at a time.
//! Any other error of a write, and every failed fsync, is final.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use self_cell::self_cell;
use thalweg_model::Backoff;
use thalweg_world::lasting::Lasting;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::rocks_error::{follows_earlier_error, shortage_of};
use super::{Batch, KvStore, Snapshots, Space, View, Visit};

/// A [`KvStore`] whose calls block during a shortage.
pub struct ReopeningStore {
    /// `None` once reopening has failed for good. Locked while the store is reopened.
    store: Mutex<Option<Arc<dyn KvStore>>>,
    condition: Mutex<Condition>,
    /// [`KvStore::write_sequence`] after the last successful write.
    written: AtomicU64,
    open: Box<Open>,
    snapshots: Snapshots,
    memory_bytes: Option<usize>,
    shortage: Lasting,
    stop: CancellationToken,
}

type Open = dyn Fn() -> io::Result<Arc<dyn KvStore>> + Send + Sync;

/// What has happened to the store since it was opened.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Condition {
    Working,
    /// RocksDB has referred to an earlier error, which the call that met it may yet report.
    Unexplained,
    Interrupted(String),
    Failed(String),
}

impl ReopeningStore {
    /// The store fails for good if `open` loses a written batch. After `stop`, calls fail instead of waiting.
    pub fn new(
        store: Arc<dyn KvStore>,
        open: impl Fn() -> io::Result<Arc<dyn KvStore>> + Send + Sync + 'static,
        stop: CancellationToken,
    ) -> ReopeningStore {
        ReopeningStore {
            snapshots: store.snapshots().same_dir(),
            memory_bytes: store.memory_bytes(),
            store: Mutex::new(Some(store)),
            condition: Mutex::new(Condition::Working),
            written: AtomicU64::new(0),
            open: Box::new(open),
            shortage: Lasting::new(),
            stop,
        }
    }

    fn current(&self) -> io::Result<Arc<dyn KvStore>> {
        self.store.lock().clone().ok_or_else(|| io::Error::other("the store could not be opened again"))
    }

    fn change(&self, change: impl Fn(&dyn KvStore) -> io::Result<()>) -> io::Result<()> {
        loop {
            self.reopen_if_interrupted()?;
            let store = self.current()?;
            let Err(error) = change(&*store) else { return Ok(()) };
            let found = match error.to_string() {
                text if shortage_of(&error).is_some() => Condition::Interrupted(text),
                _ if follows_earlier_error(&error) => Condition::Unexplained,
                text => Condition::Failed(text),
            };
            let is_final = matches!(found, Condition::Failed(_));
            // Before `store` is released, so that reopening sees the outcome of every call.
            let mut condition = self.condition.lock();
            *condition = found.max(condition.clone());
            if is_final {
                return Err(error);
            }
        }
    }

    fn reopen_if_interrupted(&self) -> io::Result<()> {
        let mut store = self.store.lock();
        if *self.condition.lock() == Condition::Working {
            return Ok(());
        }
        self.pause()?;
        while store.as_ref().is_some_and(|store| Arc::strong_count(store) > 1) {
            self.pause()?;
        }
        match &*self.condition.lock() {
            Condition::Interrupted(cause) => self.log_shortage(cause),
            Condition::Failed(cause) => return Err(io::Error::other(cause.clone())),
            Condition::Working | Condition::Unexplained => {
                return Err(io::Error::other("a background write or sync of the store has failed"));
            }
        }
        *store = None;
        let opened = self.reopen().inspect_err(|error| *self.condition.lock() = Condition::Failed(error.to_string()));
        *store = Some(opened?);
        *self.condition.lock() = Condition::Working;
        if let Some(lasted_seconds) = self.shortage.ended() {
            info!(lasted_seconds, "the coordinator's store accepts writes again");
        }
        Ok(())
    }

    fn log_shortage(&self, cause: &str) {
        if let Some(lasted_seconds) = self.shortage.failed() {
            warn!(cause, lasted_seconds, "the coordinator's store waits for free space or file descriptors");
        }
    }

    /// Opening discards an unreadable tail that was not synced. The next sync would report those batches as durable.
    fn reopen(&self) -> io::Result<Arc<dyn KvStore>> {
        let store = self.retry(|| {
            (self.open)().inspect_err(|error| {
                if shortage_of(error).is_some() {
                    self.log_shortage(&error.to_string());
                }
            })
        })?;
        if store.write_sequence() < self.written.load(Ordering::SeqCst) {
            return Err(io::Error::other("the store lost unsynced writes when it was reopened; restart the node"));
        }
        Ok(store)
    }

    fn retry<T>(&self, mut step: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        loop {
            match step() {
                Err(error) if shortage_of(&error).is_some() => self.pause()?,
                other => return other,
            }
        }
    }

    fn pause(&self) -> io::Result<()> {
        if self.stop.is_cancelled() {
            return Err(io::Error::other("the node was stopped while its store could not be written"));
        }
        std::thread::sleep(RETRY_INTERVAL);
        Ok(())
    }
}

impl View for ReopeningStore {
    fn value(&self, space: Space, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.retry(|| self.current()?.value(space, key))
    }

    fn scan(&self, space: Space, from: &[u8], visit: Visit<'_>) -> io::Result<()> {
        let mut next = from.to_vec();
        let mut visited = Ok(true);
        self.retry(|| {
            self.current()?.scan(space, &next.clone(), &mut |key, value| {
                next.clear();
                next.extend(key.iter().chain(&[0]));
                visited = visit(key, value);
                Ok(matches!(visited, Ok(true)))
            })
        })?;
        visited.map(drop)
    }

    fn last(&self, space: Space) -> io::Result<Option<(Vec<u8>, Vec<u8>)>> {
        self.retry(|| self.current()?.last(space))
    }
}

impl KvStore for ReopeningStore {
    fn write(&self, batch: Batch) -> io::Result<()> {
        self.change(|store| {
            store.write(batch.clone())?;
            self.written.fetch_max(store.write_sequence(), Ordering::SeqCst);
            Ok(())
        })
    }

    fn sync(&self) -> io::Result<()> {
        self.change(|store| store.sync())
    }

    fn memory_bytes(&self) -> Option<usize> {
        self.memory_bytes
    }

    /// The view's reads fail during a shortage: waiting would keep the store from being reopened.
    fn view(&self) -> io::Result<Box<dyn View + '_>> {
        Ok(Box::new(OwnedView::try_new(self.current()?, |store| store.view())?))
    }

    fn snapshots(&self) -> &Snapshots {
        &self.snapshots
    }
}

type BoxedView<'a> = Box<dyn View + 'a>;

self_cell!(
    struct OwnedView {
        owner: Arc<dyn KvStore>,
        #[covariant]
        dependent: BoxedView,
    }
);

impl View for OwnedView {
    fn value(&self, space: Space, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.borrow_dependent().value(space, key)
    }

    fn scan(&self, space: Space, from: &[u8], visit: Visit<'_>) -> io::Result<()> {
        self.borrow_dependent().scan(space, from, visit)
    }

    fn last(&self, space: Space) -> io::Result<Option<(Vec<u8>, Vec<u8>)>> {
        self.borrow_dependent().last(space)
    }
}

/// Runs `step` on a blocking thread, and again from its start while it fails for a shortage.
pub(crate) async fn retry_blocking<T: Send + 'static>(
    mut step: impl FnMut() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (mut backoff, shortage) = (Backoff::new(RETRY_INTERVAL, SNAPSHOT_RETRY_MAX), Lasting::new());
    loop {
        let result;
        (result, step) = tokio::task::spawn_blocking(move || (step(), step)).await.map_err(io::Error::other)?;
        match result {
            Err(cause) if shortage_of(&cause).is_some() => {
                if let Some(lasted_seconds) = shortage.failed() {
                    warn!(%cause, lasted_seconds, "a snapshot waits for free space or file descriptors");
                }
            }
            other => {
                if let Some(lasted_seconds) = shortage.ended() {
                    info!(lasted_seconds, "the snapshot no longer waits");
                }
                return other;
            }
        }
        tokio::time::sleep(backoff.next(rand::random())).await;
    }
}

const RETRY_INTERVAL: Duration = Duration::from_millis(500);
const SNAPSHOT_RETRY_MAX: Duration = Duration::from_secs(8);
