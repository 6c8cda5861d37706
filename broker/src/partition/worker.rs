//! The worker threads. Each owns the logs of the partitions that hash to it, and is their only writer.
//!
//! A worker drains its mailbox and then writes once per log, so writes grow with the load. Syncs run on the flush threads.
//! While a worker sleeps, another thread may run a short task on its state instead of waking it.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use arc_swap::ArcSwap;
use thalweg_model::{PartitionIndex, TopicId};
use thalweg_world::Clock;
use tokio::sync::oneshot;
use tracing::error;

use super::disk::flusher::{Flushers, grouped};
use super::partitions::Partition;
use super::replication::isr_queue::ProposalSender;
use super::wakeups;
use super::worker_state::{Message, WorkerHandle, WorkerState};
use super::writer::{Fetched, PartitionWriter};
use crate::cluster::lease::LeaseCell;
use crate::machine::image::Image;
use crate::metrics::Metrics;

pub(crate) use super::writer::{Append, RequiredAcks};

/// Every worker thread of a broker.
pub struct Workers {
    handles: Vec<Arc<WorkerHandle>>,
    inline_permits: InlinePermits,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

/// The services that all workers share.
#[derive(Clone)]
pub struct WorkerEnv {
    pub clock: Clock,
    pub flushers: Arc<Flushers>,
    pub metrics: Arc<Metrics>,
    pub lease: Arc<LeaseCell>,
    pub image: Arc<ArcSwap<Image>>,
    pub proposals: ProposalSender,
}

/// The worker has stopped, or does not own the partition any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gone;

/// Counts the network threads that may still write to logs inline. It starts at one less than their number, so that a
/// stalled disk never blocks all of them.
struct InlinePermits(AtomicUsize);

impl InlinePermits {
    /// Runs `act` under a permit. Returns `work` if there is no permit, or if `act` returns it.
    fn try_run<T>(&self, work: T, act: impl FnOnce(T) -> Result<(), T>) -> Result<(), T> {
        if self.0.try_update(Ordering::AcqRel, Ordering::Acquire, |free| free.checked_sub(1)).is_err() {
            return Err(work);
        }

        let result = act(work);
        self.0.fetch_add(1, Ordering::AcqRel);
        result
    }
}

impl Workers {
    /// `mailbox_bound`: groups of appends that may wait for one worker.
    ///
    /// # Errors
    /// A thread cannot be started.
    pub fn start(count: usize, mailbox_bound: usize, env: &WorkerEnv) -> io::Result<Workers> {
        let handles: Vec<Arc<WorkerHandle>> =
            (0..count.max(1)).map(|_| Arc::new(WorkerHandle::new(mailbox_bound, env.clone()))).collect();
        let mut threads = Vec::with_capacity(handles.len());
        for (number, handle) in handles.iter().enumerate() {
            let worker = Worker { handle: Arc::clone(handle) };
            threads.push(std::thread::Builder::new().name(format!("worker-{number}")).spawn(move || worker.run())?);
        }

        let net_threads = tokio::runtime::Handle::try_current().map_or(1, |net| net.metrics().num_workers());
        Ok(Workers {
            handles,
            inline_permits: InlinePermits(AtomicUsize::new(net_threads - 1)),
            threads: Mutex::new(threads),
        })
    }

    /// Which worker owns a partition.
    pub fn owner_of(&self, topic: TopicId, partition: PartitionIndex) -> usize {
        let low = u64::from_le_bytes(topic.0[8..].try_into().expect("eight of sixteen bytes"));
        let spread = low.wrapping_add(u64::from(partition.0.unsigned_abs())).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        // Neighbouring partitions of one topic go to different workers.
        ((spread >> 32) as usize).wrapping_add(partition.0.unsigned_abs() as usize) % self.handles.len()
    }

    /// Passes batches to the workers that own their logs, in order. Waits while a worker's mailbox is full.
    ///
    /// If a worker sleeps, the calling thread writes its batches, which is faster than two wake-ups.
    pub async fn append(&self, appends: Vec<Append>) {
        for (handle, appends) in wakeups::deferred(|| grouped(|| self.append_inline(appends))) {
            handle.mailbox.send_bounded(Message::Append(appends)).await;
        }
    }

    /// Returns the batches that were not written, by worker.
    fn append_inline(&self, mut left: Vec<Append>) -> Vec<(&Arc<WorkerHandle>, Vec<Append>)> {
        let mut queued = Vec::new();
        while let Some(worker) = left.first().map(|append| append.partition.worker) {
            let appends = extract(&mut left, |append| append.partition.worker == worker);
            let handle = &self.handles[worker];
            let bytes: usize = appends.iter().map(|append| append.batch.len()).sum();
            let written = match bytes <= INLINE_BYTES_MAX {
                true => {
                    self.inline_permits.try_run(appends, |appends| handle.try_run_inline(appends, WorkerState::append))
                }
                false => Err(appends),
            };
            queued.extend(written.err().map(|appends| (handle, appends)));
        }
        queued
    }

    /// Transfers a partition's writer to its worker.
    pub fn give(&self, writer: PartitionWriter) {
        let worker = writer.partition().worker;
        self.handles[worker].mailbox.send(Message::Take(Box::new(writer)));
    }

    /// Runs `question` on the thread that owns the partition.
    ///
    /// # Errors
    /// The worker has stopped, or no longer owns the partition.
    pub async fn ask<T: Send + 'static>(
        &self,
        partition: &Arc<Partition>,
        question: impl FnOnce(&mut PartitionWriter) -> T + Send + 'static,
    ) -> Result<T, Gone> {
        let (sender, receiver) = oneshot::channel();
        self.send(partition, move |writer| {
            // The caller may have stopped waiting.
            let _ = sender.send(question(writer));
        });
        receiver.await.map_err(|_| Gone)
    }

    /// As [`Workers::ask`], but on the calling thread if the worker sleeps. `question` must do no I/O.
    pub(crate) async fn ask_inline<T: Send + 'static>(
        &self,
        partition: &Arc<Partition>,
        question: impl FnOnce(&mut PartitionWriter) -> T + Send + 'static,
    ) -> Result<T, Gone> {
        let mut answer = None;
        let ran = self.handles[partition.worker]
            .try_run_inline(question, |state, question| answer = state.writer(partition).map(question));
        match ran {
            Ok(()) => answer.ok_or(Gone),
            Err(question) => self.ask(partition, question).await,
        }
    }

    /// As [`Workers::ask`], without waiting for it.
    pub fn send(&self, partition: &Arc<Partition>, order: impl FnOnce(&mut PartitionWriter) + Send + 'static) {
        self.handles[partition.worker].mailbox.send(Message::Ask(partition.number, Box::new(order)));
    }

    /// Passes a leader's response to the writers, with one message per worker. If the work `is_short`, that of a sleeping
    /// worker runs on the calling thread.
    pub(crate) fn apply_fetched(&self, mut left: Vec<(Arc<Partition>, Fetched)>, is_short: bool) {
        grouped(|| {
            while let Some(worker) = left.first().map(|(partition, _)| partition.worker) {
                let message = Message::Fetched(extract(&mut left, |(partition, _)| partition.worker == worker));
                let handle = &self.handles[worker];
                let done = match is_short {
                    true => self.inline_permits.try_run(message, |message| handle.try_control(message)),
                    false => Err(message),
                };
                if let Err(message) = done {
                    handle.mailbox.send(message);
                }
            }
        });
    }

    /// Runs `question` for many partitions, with one message per worker. Returns the results in the order of `asked`.
    /// `question` must not write to logs.
    pub async fn ask_each<Q: Send + 'static, T: Send + 'static>(
        &self,
        asked: Vec<(Arc<Partition>, Q)>,
        question: impl Fn(&mut PartitionWriter, Q) -> T + Send + Sync + Clone + 'static,
    ) -> Vec<Result<T, Gone>> {
        self.ask_many(asked, false, question).await
    }

    /// As [`Workers::ask_each`]. A `question` that `is_short` does no I/O, and runs on the calling thread if the worker sleeps.
    pub(crate) async fn ask_many<Q: Send + 'static, T: Send + 'static>(
        &self,
        asked: Vec<(Arc<Partition>, Q)>,
        is_short: bool,
        question: impl Fn(&mut PartitionWriter, Q) -> T + Send + Sync + Clone + 'static,
    ) -> Vec<Result<T, Gone>> {
        let mut answers: Vec<Result<T, Gone>> = asked.iter().map(|_| Err(Gone)).collect();
        let mut left = Vec::from_iter(asked.into_iter().enumerate());
        let mut receivers = Vec::new();

        wakeups::deferred(|| {
            while let Some(worker) = left.first().map(|(_, (partition, _))| partition.worker) {
                let share = extract(&mut left, |(_, (partition, _))| partition.worker == worker);
                let handle = &self.handles[worker];
                let answer_inline = |state: &mut WorkerState, share: Vec<(usize, (Arc<Partition>, Q))>| {
                    for (index, (partition, asked)) in share {
                        answers[index] = state.writer(&partition).map(|writer| question(writer, asked)).ok_or(Gone);
                    }
                };
                let answered = if is_short { handle.try_run_inline(share, answer_inline) } else { Err(share) };
                let Err(share) = answered else { continue };

                let (sender, receiver) = oneshot::channel();
                let question = question.clone();
                handle.mailbox.send(Message::WithWriters(Box::new(move |writers| {
                    let answer = |(index, (partition, asked)): (usize, (Arc<Partition>, Q))| {
                        Some((index, question(writers.get_mut(&partition.number)?, asked)))
                    };
                    let answers: Vec<(usize, T)> = wakeups::deferred(|| share.into_iter().filter_map(answer).collect());
                    // The caller may have stopped waiting.
                    let _ = sender.send(answers);
                })));
                receivers.push(receiver);
            }
        });

        for receiver in receivers {
            for (index, answer) in receiver.await.unwrap_or_default() {
                answers[index] = Ok(answer);
            }
        }
        answers
    }

    /// Runs `order` for every writer, without waiting for it. `order` must not write to logs.
    pub fn send_all(&self, order: impl Fn(&mut PartitionWriter) + Send + Sync + Clone + 'static) {
        for handle in &self.handles {
            let order = order.clone();
            handle.mailbox.send(Message::WithWriters(Box::new(move |writers| {
                writers.values_mut().for_each(|writer| order(writer))
            })));
        }
    }

    /// Takes a partition's writer back from its worker.
    ///
    /// # Errors
    /// The worker has stopped, or no longer owns the partition.
    pub async fn release(&self, partition: &Arc<Partition>) -> Result<Box<PartitionWriter>, Gone> {
        self.release_all(std::slice::from_ref(partition)).await.pop().map(Box::new).ok_or(Gone)
    }

    /// As [`Workers::release`], with one message per worker. Omits the partitions that no worker owns.
    pub(crate) async fn release_all(&self, partitions: &[Arc<Partition>]) -> Vec<PartitionWriter> {
        let mut by_worker: Vec<Vec<u64>> = vec![Vec::new(); self.handles.len()];
        partitions.iter().for_each(|partition| by_worker[partition.worker].push(partition.number));

        let mut receivers = Vec::new();
        for (handle, numbers) in self.handles.iter().zip(by_worker).filter(|(_, numbers)| !numbers.is_empty()) {
            let (sender, receiver) = oneshot::channel();
            handle.mailbox.send(Message::Release(numbers, sender));
            receivers.push(receiver);
        }

        let mut released = Vec::with_capacity(partitions.len());
        for receiver in receivers {
            released.extend(receiver.await.unwrap_or_default());
        }
        released
    }

    /// Stops every worker after its queued messages, and blocks until then. Unreleased logs are dropped as they are.
    pub fn stop(&self) {
        for handle in &self.handles {
            handle.mailbox.send(Message::Stop);
        }

        let threads = std::mem::take(&mut *self.threads.lock().expect("no code panics while it holds this lock"));
        for thread in threads {
            if thread.join().is_err() {
                error!("a worker thread ended with a panic");
            }
        }
    }
}

/// Takes the matching items out of `items` with at most one allocation.
pub(crate) fn extract<T>(items: &mut Vec<T>, matches: impl Fn(&T) -> bool) -> Vec<T> {
    let count = items.iter().filter(|item| matches(item)).count();
    if count == items.len() {
        return std::mem::take(items);
    }
    let mut taken = Vec::with_capacity(count);
    taken.extend(items.extract_if(.., |item| matches(item)));
    taken
}

struct Worker {
    handle: Arc<WorkerHandle>,
}

impl Worker {
    fn run(self) {
        let mut messages = Vec::new();
        loop {
            let patience = self.handle.state().patience();
            self.handle.mailbox.take(&mut messages, patience);
            if grouped(|| self.process(&mut messages)) {
                return;
            }
        }
    }

    /// Returns whether to stop.
    fn process(&self, messages: &mut Vec<Message>) -> bool {
        let handle = &self.handle;
        let mut state = handle.state();
        let mut flushed = Vec::new();
        let mut appends = 0;
        let mut stop = false;

        for message in messages.drain(..) {
            match message {
                Message::Append(group) => {
                    appends += 1;
                    state.append(group);
                }
                Message::Flushed(outcomes) => flushed.extend(outcomes),
                other => {
                    // Earlier appends are written first, so that this message sees them.
                    state.settle(handle);
                    stop |= state.control(other, handle);
                }
            }
        }

        handle.mailbox.made_room(appends);
        state.settle(handle);
        wakeups::deferred(|| state.flushed(flushed, handle));
        let now = state.now();
        state.flush_due(now, handle);
        stop
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.handle.mailbox.close();
        let mut state = self.handle.state_after_panic();
        if std::thread::panicking() {
            // The other workers go on.
            state.fail();
        }
        state.close();
    }
}

/// The most bytes that a network thread writes inline for one worker. Its other connections wait meanwhile.
const INLINE_BYTES_MAX: usize = 2 << 20;
