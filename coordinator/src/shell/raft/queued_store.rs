//! Moves the store's writes off the runtime.
//!
//! A write can block for seconds, for example while RocksDB flushes a full memtable to a slow disk. On the runtime, that would
//! stop heartbeats and cause an election. Here a write is queued, and a thread applies the queue in order. Reads and syncs
//! first wait for earlier writes, so the ordering guarantees of [`KvStore`] hold (REPLICATION R1). A failed write is reported
//! by every later call, and no later batch is written.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::blocking::blocking;
use crate::store::{Batch, KvStore, Op, Snapshots, Space, View, Visit};

pub(crate) struct QueuedStore {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
    /// Above this, a write waits for the queue.
    queued_bytes_max: usize,
}

struct Shared {
    store: Arc<dyn KvStore>,
    state: Mutex<State>,
    /// Signals a new batch, or `is_closed`.
    work: Condvar,
    /// Signals a change of `written_count` or `failure`.
    progress: Condvar,
}

#[derive(Default)]
struct State {
    /// Each batch with its size in bytes.
    queue: VecDeque<(Batch, usize)>,
    queued_bytes: usize,
    submitted_count: u64,
    written_count: u64,
    log_bytes: u64,
    /// Start times of the syncs in progress, oldest first.
    syncs: Vec<Instant>,
    is_writing: bool,
    failure: Option<io::Error>,
    is_closed: bool,
}

impl QueuedStore {
    /// # Errors
    /// The thread cannot be started.
    pub(crate) fn start(store: Arc<dyn KvStore>) -> io::Result<QueuedStore> {
        let memory_bytes = store.memory_bytes().unwrap_or(usize::MAX);
        let queued_bytes_max = (memory_bytes / 2).saturating_mul(5).min(QUEUED_BYTES_MAX);
        let shared =
            Arc::new(Shared { store, state: Mutex::default(), work: Condvar::new(), progress: Condvar::new() });
        let writer = Arc::clone(&shared);
        let thread =
            std::thread::Builder::new().name("raft-write".to_owned()).spawn(move || writer.write_until_closed())?;
        Ok(QueuedStore { shared, thread: Some(thread), queued_bytes_max })
    }

    /// How long the oldest sync in progress has taken so far, including the writes before it.
    pub(crate) fn sync_age(&self) -> Duration {
        self.shared.state().syncs.first().map_or(Duration::ZERO, Instant::elapsed)
    }

    /// Bytes appended to the Raft log since the start.
    pub(crate) fn log_bytes(&self) -> u64 {
        self.shared.state().log_bytes
    }

    /// Wakes no thread.
    fn enqueue(&self, batch: Batch) -> io::Result<MutexGuard<'_, State>> {
        let is_full = self.shared.state().queued_bytes > self.queued_bytes_max;
        if is_full {
            self.drained()?;
        }
        let bytes = batch.ops.iter().map(|(_, op)| size(op)).sum();
        let log_bytes: usize = batch.ops.iter().filter(|(space, _)| *space == Space::Log).map(|(_, op)| size(op)).sum();
        let mut state = self.shared.state();
        state.check()?;
        state.queue.push_back((batch, bytes));
        state.queued_bytes += bytes;
        state.submitted_count += 1;
        state.log_bytes += log_bytes as u64;
        Ok(state)
    }

    /// The inner store, once it has every batch submitted so far.
    fn drained(&self) -> io::Result<&dyn KvStore> {
        let target = {
            let state = self.shared.state();
            (state.written_count < state.submitted_count).then_some(state.submitted_count)
        };
        if let Some(target) = target {
            blocking(|| self.shared.write_up_to(target))?;
        }
        Ok(&*self.shared.store)
    }
}

/// A read of the inner store can wait for as long as a shortage lasts.
impl View for QueuedStore {
    fn value(&self, space: Space, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        blocking(|| self.drained()?.value(space, key))
    }

    fn scan(&self, space: Space, from: &[u8], visit: Visit<'_>) -> io::Result<()> {
        blocking(|| self.drained()?.scan(space, from, visit))
    }

    fn last(&self, space: Space) -> io::Result<Option<(Vec<u8>, Vec<u8>)>> {
        blocking(|| self.drained()?.last(space))
    }
}

impl KvStore for QueuedStore {
    fn write(&self, batch: Batch) -> io::Result<()> {
        drop(self.enqueue(batch)?);
        self.shared.work.notify_one();
        Ok(())
    }

    /// The thread that syncs writes the batch, unless it is busy with an earlier sync.
    fn write_before_sync(&self, batch: Batch) -> io::Result<()> {
        let is_syncing = !self.enqueue(batch)?.syncs.is_empty();
        if is_syncing {
            self.shared.work.notify_one();
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let started = Instant::now();
        self.shared.state().syncs.push(started);
        let result = blocking(|| self.drained()?.sync());
        self.shared.state().syncs.retain(|other| *other != started);
        result
    }

    fn view(&self) -> io::Result<Box<dyn View + '_>> {
        blocking(|| self.drained()?.view())
    }

    fn snapshots(&self) -> &Snapshots {
        self.shared.store.snapshots()
    }
}

impl Drop for QueuedStore {
    fn drop(&mut self) {
        self.shared.state().is_closed = true;
        self.shared.work.notify_one();
        if let Some(thread) = self.thread.take() {
            // The inner store must be released before it can be opened again. The panic hook has reported any panic.
            drop(thread.join());
        }
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn write_until_closed(&self) {
        loop {
            let is_idle = |state: &mut State| state.queue.is_empty() && !state.is_closed;
            let mut state = self.state();
            self.work.wait_while(&mut state, is_idle);
            let (target, is_closed) = (state.submitted_count, state.is_closed);
            drop(state);
            if self.write_up_to(target).is_err() || is_closed {
                return;
            }
        }
    }

    /// Returns once `target` batches are written. The caller writes them itself unless another thread does, which saves a
    /// thread switch before each sync.
    fn write_up_to(&self, target: u64) -> io::Result<()> {
        let mut state = self.state();
        while state.written_count < target {
            state.check()?;
            if state.is_writing {
                self.progress.wait(&mut state);
                continue;
            }
            let (batch, bytes) = state.queue.pop_front().expect("an unwritten batch is queued or being written");
            state.is_writing = true;
            drop(state);
            let result = self.store.write(batch);
            state = self.state();
            state.is_writing = false;
            state.queued_bytes -= bytes;
            match result {
                Ok(()) => state.written_count += 1,
                Err(cause) => state.failure = Some(cause),
            }
            self.progress.notify_all();
        }
        Ok(())
    }
}

impl State {
    fn check(&self) -> io::Result<()> {
        self.failure.as_ref().map_or(Ok(()), |cause| Err(io::Error::new(cause.kind(), cause.to_string())))
    }
}

fn size(op: &Op) -> usize {
    match op {
        Op::Put { key, value } => key.len() + value.len(),
        Op::Delete { key } => key.len(),
        Op::DeleteRange { from, to } => from.len() + to.len(),
    }
}

/// Room for the largest entry and the record that the entry produces. A store with less than its default memory gets less in
/// proportion.
const QUEUED_BYTES_MAX: usize = 160 << 20;

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, Sender, channel};

    use super::*;
    use crate::store::MemStore;

    /// Each write waits until the test sends its result.
    struct Gated {
        store: MemStore,
        results: Mutex<Receiver<io::Result<()>>>,
    }

    impl View for Gated {
        fn value(&self, space: Space, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
            self.store.value(space, key)
        }
        fn scan(&self, space: Space, from: &[u8], visit: Visit<'_>) -> io::Result<()> {
            self.store.scan(space, from, visit)
        }
        fn last(&self, space: Space) -> io::Result<Option<(Vec<u8>, Vec<u8>)>> {
            self.store.last(space)
        }
    }

    impl KvStore for Gated {
        fn write(&self, batch: Batch) -> io::Result<()> {
            self.results.lock().recv_timeout(Duration::from_secs(60)).map_err(io::Error::other)??;
            self.store.write(batch)
        }
        fn sync(&self) -> io::Result<()> {
            self.store.sync()
        }
        fn memory_bytes(&self) -> Option<usize> {
            Some(40)
        }
        fn view(&self) -> io::Result<Box<dyn View + '_>> {
            self.store.view()
        }
        fn snapshots(&self) -> &Snapshots {
            self.store.snapshots()
        }
    }

    /// A store that has accepted the values 1, 2 and 3 for one key while its disk is blocked.
    fn blocked() -> (QueuedStore, Arc<Gated>, Sender<io::Result<()>>) {
        let (gate, results) = channel();
        let inner = Arc::new(Gated { store: MemStore::new(), results: Mutex::new(results) });
        let store = QueuedStore::start(inner.clone()).unwrap();
        for value in 1..=3 {
            let mut batch = Batch::default();
            batch.put(Space::Log, *b"k", [value]);
            store.write(batch).unwrap();
        }
        (store, inner, gate)
    }

    #[test]
    fn writes_do_not_wait_for_the_disk_but_reads_and_syncs_do() {
        let (store, inner, gate) = blocked();
        assert_eq!(store.log_bytes(), 6);
        std::thread::scope(|scope| {
            scope.spawn(|| assert_eq!(store.value(Space::Log, b"k").unwrap(), Some(vec![3])));
            let sync = scope.spawn(|| store.sync().unwrap());
            while store.sync_age().is_zero() && !sync.is_finished() {
                std::thread::yield_now();
            }
            (0..3).for_each(|_| gate.send(Ok(())).unwrap());
        });
        assert_eq!(inner.store.power_cut().value(Space::Log, b"k").unwrap(), Some(vec![3]));
        assert_eq!(store.sync_age(), Duration::ZERO);
    }

    /// Method: the first write fails, which a later write reports only if it has waited.
    #[test]
    fn a_write_waits_once_the_queue_exceeds_its_share_of_the_memory() {
        let (store, _inner, gate) = blocked();
        let write = |bytes| {
            let mut batch = Batch::default();
            batch.put(Space::Log, [], vec![0; bytes]);
            store.write(batch)
        };
        assert_eq!(store.queued_bytes_max, 100);
        write(95).unwrap();
        std::thread::scope(|scope| {
            let late = scope.spawn(|| write(1));
            gate.send(Err(io::Error::other("disk failed"))).unwrap();
            assert!(late.join().unwrap().is_err());
        });
    }

    #[test]
    fn after_a_failed_write_nothing_is_written_and_every_call_fails() {
        let (store, inner, gate) = blocked();
        for result in [Ok(()), Err(io::Error::other("disk failed")), Ok(())] {
            gate.send(result).unwrap();
        }
        assert_eq!(store.sync().unwrap_err().to_string(), "disk failed");
        assert!(store.sync().is_err() && store.write(Batch::default()).is_err() && store.last(Space::Log).is_err());
        drop(store);
        assert_eq!(inner.value(Space::Log, b"k").unwrap(), Some(vec![1]));
    }
}
