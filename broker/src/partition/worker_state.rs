//! The logs of one worker. Only the thread that holds the state's lock touches them.

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasherDefault, Hasher};
use std::sync::{Arc, Mutex, MutexGuard, TryLockError};
use std::time::Duration;

use thalweg_model::{ErrorCode, MonoTime};
use thalweg_storage::FlushOutcome;
use tokio::sync::oneshot;

use super::ack::AppendOutcome;
use super::disk::flusher::{Flush, FlushOwner};
use super::mailbox::Mailbox;
use super::partitions::Partition;
use super::wakeups;
use super::worker::WorkerEnv;
use super::writer::{Append, Fetched, Moment, PartitionWriter};

/// A worker's state and its mailbox.
///
/// While the worker sleeps, another thread may run a small task on the state instead of waking it: see
/// [`WorkerHandle::try_run_inline`].
pub(super) struct WorkerHandle {
    pub mailbox: Mailbox<Message>,
    state: Mutex<WorkerState>,
}

pub(super) struct WorkerState {
    env: WorkerEnv,
    /// By partition number. Boxed, because a table has up to twice as many slots as entries, and a writer is about 1 KiB.
    writers: Writers,
    /// Partitions with batches to be written.
    touched: Vec<u64>,
    /// The deadlines of postponed flushes and held batches, with their partition numbers.
    due: BTreeSet<(MonoTime, u64)>,
}

pub(super) type Question = Box<dyn FnOnce(&mut PartitionWriter) + Send>;
pub(super) type WithWriters = Box<dyn FnOnce(&mut Writers) + Send>;
pub(super) type Writers = HashMap<u64, Box<PartitionWriter>, BuildHasherDefault<NumberHasher>>;

/// Partition numbers come from a counter, not from clients, so one multiplication spreads them well enough.
#[derive(Default)]
pub(super) struct NumberHasher(u64);

impl Hasher for NumberHasher {
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u64(u64::from(*byte)));
    }

    fn write_u64(&mut self, number: u64) {
        self.0 = (self.0 ^ number).wrapping_mul(0x9E37_79B9_7F4A_7C15).rotate_left(26);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

pub(super) enum Message {
    /// Batches that one connection received together.
    Append(Vec<Append>),
    Flushed(Vec<(u64, FlushOutcome)>),
    Take(Box<PartitionWriter>),
    /// By partition number.
    Ask(u64, Question),
    /// This worker's part of a leader's response.
    Fetched(Vec<(Arc<Partition>, Fetched)>),
    /// A task that may use any of the worker's writers, but does not write to their logs.
    WithWriters(WithWriters),
    /// By partition number.
    Release(Vec<u64>, oneshot::Sender<Vec<PartitionWriter>>),
    Stop,
}

impl WorkerHandle {
    pub(super) fn new(mailbox_bound: usize, env: WorkerEnv) -> WorkerHandle {
        let state = WorkerState { env, writers: Writers::default(), touched: Vec::new(), due: BTreeSet::new() };
        WorkerHandle { mailbox: Mailbox::new(mailbox_bound), state: Mutex::new(state) }
    }

    /// Locks the state for the worker thread.
    pub(super) fn state(&self) -> MutexGuard<'_, WorkerState> {
        self.state.lock().expect("a worker ends when a log of its own has panicked")
    }

    /// As [`WorkerHandle::state`], after a panic too.
    pub(super) fn state_after_panic(&self) -> MutexGuard<'_, WorkerState> {
        self.state.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    /// Handles a message as [`WorkerHandle::try_run_inline`] does.
    pub(super) fn try_control(self: &Arc<Self>, message: Message) -> Result<(), Message> {
        self.try_run_inline(message, |state, message| {
            state.control(message, self);
        })
    }

    /// Runs `act` on the calling thread if the worker sleeps and its state is not locked. Otherwise returns `work`.
    ///
    /// The worker sleeps only after it has handled every message, so inline work never overtakes a thread's own messages.
    pub(super) fn try_run_inline<T>(self: &Arc<Self>, work: T, act: impl FnOnce(&mut WorkerState, T)) -> Result<(), T> {
        let mut state = match self.state.try_lock() {
            Ok(state) if self.mailbox.is_asleep() => state,
            Ok(_) | Err(TryLockError::WouldBlock | TryLockError::Poisoned(_)) => return Err(work),
        };

        let due = state.due.first().map(|(due, _)| *due);
        // The lock is released before the wake-ups, so that the woken tasks can work inline too.
        let sooner = wakeups::deferred(move || {
            act(&mut state, work);
            state.settle(self);
            state.due.first().is_some_and(|(now, _)| due.is_none_or(|due| *now < due))
        });

        if sooner {
            // The worker's sleep would end after the new flush deadline.
            self.mailbox.nudge();
        }
        Ok(())
    }
}

impl WorkerState {
    pub(super) fn writer(&mut self, partition: &Partition) -> Option<&mut PartitionWriter> {
        self.writers.get_mut(&partition.number).map(Box::as_mut)
    }

    pub(super) fn append(&mut self, appends: Vec<Append>) {
        for append in appends {
            let number = append.partition.number;
            match self.writers.get_mut(&number) {
                Some(writer) => {
                    if writer.enqueue(append) {
                        self.touched.push(number);
                    }
                }
                // The partition was released after the request looked it up.
                None => append.ack.answer(AppendOutcome::failed(ErrorCode::NotLeaderOrFollower)),
            }
        }
    }

    /// Writes the enqueued batches, once per log, and starts the flushes that they need.
    pub(super) fn settle(&mut self, handle: &Arc<WorkerHandle>) {
        if self.touched.is_empty() {
            return;
        }

        let mono = self.env.clock.mono();
        let moment = Moment { mono, wall: self.env.clock.bounds().latest, may_lead: self.env.lease.may_lead(mono) };

        let mut touched = std::mem::take(&mut self.touched);
        for number in touched.drain(..) {
            if let Some(writer) = self.writers.get_mut(&number)
                && writer.pass_handover(moment)
            {
                let written = writer.write(moment);
                let metrics = &self.env.metrics;
                writer.partition().count_in(written.bytes);
                metrics.write_batches.inc();
                metrics.produced_bytes.inc_by(written.bytes);
                metrics.produced_records.inc_by(written.records);
            }
            self.after(number, mono, handle);
        }
        self.touched = touched;
    }

    pub(super) fn flushed(&mut self, outcomes: Vec<(u64, FlushOutcome)>, handle: &Arc<WorkerHandle>) {
        if outcomes.is_empty() {
            return;
        }

        let now = self.now();
        for (number, outcome) in outcomes {
            if let Some(writer) = self.writers.get_mut(&number) {
                writer.flushed(outcome, now);
            }
            self.after(number, now, handle);
        }

        self.env.flushers.update_budgets();
    }

    fn apply_fetched(&mut self, response: Vec<(Arc<Partition>, Fetched)>, handle: &Arc<WorkerHandle>) {
        let now = self.now();
        for (partition, fetched) in response {
            if let Some(writer) = self.writer(&partition) {
                writer.apply_fetched(fetched);
            }
            self.after(partition.number, now, handle);
        }

        self.env.flushers.update_budgets();
    }

    /// Returns whether to stop.
    pub(super) fn control(&mut self, message: Message, handle: &Arc<WorkerHandle>) -> bool {
        match message {
            Message::Take(writer) => {
                self.writers.insert(writer.partition().number, writer);
            }
            Message::Ask(number, question) => {
                let now = self.now();
                if let Some(writer) = self.writers.get_mut(&number) {
                    question(writer);
                }
                self.after(number, now, handle);
            }
            Message::Fetched(response) => wakeups::deferred(|| self.apply_fetched(response, handle)),
            Message::WithWriters(task) => task(&mut self.writers),
            Message::Release(numbers, sender) => {
                let released =
                    numbers.iter().filter_map(|number| self.writers.remove(number)).map(|writer| *writer).collect();
                self.due.retain(|(_, number)| self.writers.contains_key(number));
                // If the caller has stopped waiting, the logs close here.
                let _ = sender.send(released);
            }
            Message::Stop => return true,
            Message::Append(_) | Message::Flushed(..) => {}
        }
        false
    }

    pub(super) fn now(&self) -> MonoTime {
        self.env.clock.mono()
    }

    /// The time until the next flush deadline; `None` if there is none.
    pub(super) fn patience(&self) -> Option<Duration> {
        self.due.first().map(|(due, _)| due.since(self.now()))
    }

    pub(super) fn flush_due(&mut self, now: MonoTime, handle: &Arc<WorkerHandle>) {
        if self.due.first().is_none_or(|(due, _)| *due > now) {
            return;
        }

        // Each partition is handled once, so that one that is due again at once cannot starve the mailbox.
        let later = self.due.split_off(&(now.plus(Duration::from_nanos(1)), 0));
        for (_, number) in std::mem::replace(&mut self.due, later) {
            match self.writers.get(&number).and_then(|writer| writer.held_due(now)) {
                Some(_) => self.touched.push(number),
                None => self.after(number, now, handle),
            }
        }
        self.settle(handle);
    }

    /// Takes all of the worker's partitions offline, after a panic.
    pub(super) fn fail(&mut self) {
        self.writers.values_mut().for_each(|writer| writer.fail());
    }

    /// Drops the remaining writers when the worker ends.
    pub(super) fn close(&mut self) {
        self.writers.clear();
    }

    /// Starts the flush that a partition needs now, and records its deadlines.
    fn after(&mut self, number: u64, now: MonoTime, handle: &Arc<WorkerHandle>) {
        let Some(writer) = self.writers.get_mut(&number) else { return };
        if let Some(ticket) = writer.wanted_flush(now) {
            let owner = Arc::clone(handle) as Arc<dyn FlushOwner>;
            let (partition, is_awaited) = (writer.partition(), writer.replica().is_move_planned());
            self.env.flushers.submit(
                writer.log().dir_path(),
                Flush { number, topic_id: partition.topic_id, syncs: writer.syncs, is_awaited, ticket, owner },
            );
        } else if let Some(due) = writer.flush_due() {
            self.due.insert((due, number));
        }
        if let Some(due) = writer.held_due(now) {
            self.due.insert((due, number));
        }
        writer.leave_budget_unless_flushing(now);
    }
}

impl FlushOwner for WorkerHandle {
    fn flushed(self: Arc<Self>, outcomes: Vec<(u64, FlushOutcome)>) {
        if let Err(outcomes) = self.try_run_inline(outcomes, |state, outcomes| state.flushed(outcomes, &self)) {
            self.mailbox.send(Message::Flushed(outcomes));
        }
    }
}
