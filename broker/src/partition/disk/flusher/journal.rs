//! The journal thread of a log directory: it takes all small flushes that wait and commits them with one sync.

use std::cell::RefCell;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use thalweg_model::TopicId;
use thalweg_storage::{FlushOutcome, FlushTicket};

use super::{Done, Job, Pool};
use crate::machine::partition::flush_route::{Commit, FlushRoute, Pending, QUEUED_COMMIT_BYTES, Route};
use crate::machine::partition::journal_pace::JournalPace;
use crate::metrics::observe;
use crate::partition::disk::budget::Syncs;
use crate::partition::mailbox::Mailbox;
use crate::partition::wakeups;

/// Receives the outcomes of flushes, by partition number.
pub(crate) trait FlushOwner: Send + Sync {
    fn flushed(self: Arc<Self>, outcomes: Vec<(u64, FlushOutcome)>);
}

pub(crate) struct Flush {
    pub number: u64,
    pub topic_id: TopicId,
    pub syncs: Syncs,
    /// See [`Pending::is_awaited`].
    pub is_awaited: bool,
    pub ticket: FlushTicket,
    pub owner: Arc<dyn FlushOwner>,
}

impl Flush {
    fn into_job(self) -> Job {
        Job { flushes: vec![self.into_parts()], backlog_bytes: None, is_urgent: false }
    }

    fn into_parts(self) -> (FlushTicket, Done) {
        let Flush { number, ticket, owner, .. } = self;
        (ticket, Box::new(move |outcome| owner.flushed(vec![(number, outcome)])))
    }
}

impl Pending for Flush {
    fn bytes(&self) -> usize {
        self.ticket.extended_bytes()
    }

    fn topic(&self) -> TopicId {
        self.topic_id
    }

    fn is_late(&self) -> bool {
        self.syncs == Syncs::Late
    }

    fn is_awaited(&self) -> bool {
        self.is_awaited
    }
}

impl std::fmt::Debug for Flush {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Flush").field("number", &self.number).finish_non_exhaustive()
    }
}

pub(super) struct JournalQueue {
    /// `None` stops the thread.
    mailbox: Mailbox<Option<Vec<Flush>>>,
    /// Flushes in the mailbox and in the commit in flight.
    flush_count: AtomicUsize,
    has_thread: OnceLock<bool>,
    running_since: Mutex<Option<Instant>>,
}

type Collected = Vec<(Arc<Pool>, Vec<Flush>)>;

thread_local! {
    /// `Some` within [`grouped`].
    static COLLECTED: RefCell<Option<Collected>> = const { RefCell::new(None) };
}

/// Runs `work`, then submits the small flushes that it started as one group. Otherwise a request's first flush would get
/// a sync of its own.
pub(crate) fn grouped<T>(work: impl FnOnce() -> T) -> T {
    struct Submit;
    impl Drop for Submit {
        fn drop(&mut self) {
            for (pool, flushes) in COLLECTED.take().into_iter().flatten() {
                pool.route(flushes);
            }
        }
    }

    if COLLECTED.with_borrow(Option::is_some) {
        return work();
    }

    COLLECTED.set(Some(Vec::new()));
    let _submit = Submit;
    work()
}

impl JournalQueue {
    pub(super) fn new() -> JournalQueue {
        JournalQueue {
            mailbox: Mailbox::new(1),
            flush_count: AtomicUsize::new(0),
            has_thread: OnceLock::new(),
            running_since: Mutex::new(None),
        }
    }

    pub(super) fn stop(&self) {
        self.mailbox.send(None);
    }

    /// When the commit in flight began.
    pub(super) fn running_since(&self) -> Option<Instant> {
        *self.running_since.lock()
    }

    fn set_running_since(&self, since: Option<Instant>) {
        *self.running_since.lock() = since;
    }
}

impl std::fmt::Debug for JournalQueue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JournalQueue").field("running_since", &self.running_since).finish()
    }
}

impl Pool {
    pub(super) fn submit(self: &Arc<Self>, flush: Flush) {
        if flush.ticket.journal_bytes().is_none() || !self.has_journal_thread() {
            let is_urgent = self.route.lock().choose_turn(&flush);
            return self.push(Job { is_urgent, ..flush.into_job() });
        }

        if COLLECTED.with_borrow(Option::is_none) {
            return self.route(vec![flush]);
        }
        COLLECTED.with_borrow_mut(|collected| {
            let collected = collected.get_or_insert_default();
            match collected.iter_mut().find(|(pool, _)| Arc::ptr_eq(pool, self)) {
                Some((_, flushes)) => flushes.push(flush),
                None => collected.push((Arc::clone(self), vec![flush])),
            }
        });
    }

    /// Sends each flush to the journal, to a sync of its segment or to the backlog.
    fn route(self: &Arc<Self>, flushes: Vec<Flush>) {
        let flush_count = flushes.len() + self.journal.flush_count.load(Ordering::Relaxed) + self.sync_count();
        let (mut small, mut large) = (Vec::with_capacity(flushes.len()), Vec::new());
        self.serve_backlog(|route| {
            for flush in flushes {
                let bytes = flush.ticket.journal_bytes().unwrap_or(0);
                match route.choose(&flush, bytes, flush_count) {
                    Route::Journal => small.push(flush),
                    Route::Segment => large.push(flush),
                    Route::Backlog => route.join_backlog(flush, bytes),
                }
            }
        });

        large.into_iter().for_each(|flush| self.sync_segment(flush));
        if !small.is_empty() {
            self.journal.flush_count.fetch_add(small.len(), Ordering::Relaxed);
            self.journal.mailbox.send(Some(small));
        }
    }

    /// Applies `change`, then starts the syncs that are due, and wakes the journal thread for the rest of the backlog.
    pub(super) fn serve_backlog(self: &Arc<Self>, change: impl FnOnce(&mut FlushRoute<Flush>)) {
        let mut route = self.route.lock();
        change(&mut route);
        // Asked first, because flushes grow meanwhile: one that was too small for a sync could then be too large for a commit.
        let has_commit = route.has_commit();
        let due = Vec::from_iter(std::iter::from_fn(|| route.next_syncs()));
        let has_commit = has_commit && route.has_backlog();
        self.budgets[Syncs::Prompt as usize].set_wanted_bytes(route.wanted_bytes());
        drop(route);

        for (group, bytes) in due {
            self.push(Job {
                flushes: group.into_iter().map(Flush::into_parts).collect(),
                backlog_bytes: Some(bytes),
                is_urgent: false,
            });
        }
        if has_commit {
            self.journal.mailbox.nudge();
        }
    }

    pub(super) fn hurry(self: &Arc<Self>, partition_number: u64) {
        let mut waiting = None;
        self.serve_backlog(|route| waiting = route.leave_backlog(|flush| flush.number == partition_number));
        if let Some(flush) = waiting {
            self.push(Job { is_urgent: true, ..flush.into_job() });
        }
    }

    fn sync_segment(self: &Arc<Self>, flush: Flush) {
        self.push(flush.into_job());
    }

    fn has_journal_thread(self: &Arc<Self>) -> bool {
        *self.journal.has_thread.get_or_init(|| {
            let pool = Arc::clone(self);
            let thread = std::thread::Builder::new().name("journal".to_owned()).spawn(move || pool.run_journal());
            thread
                .inspect_err(|error| tracing::warn!(%error, "no journal thread; each log syncs its own segment"))
                .is_ok()
        })
    }

    fn run_journal(self: Arc<Self>) {
        let (mut messages, mut early) = (Vec::new(), Vec::new());
        let mut pace = JournalPace::default();
        loop {
            self.journal.mailbox.take(&mut messages, (!early.is_empty()).then_some(Duration::ZERO));
            let is_stopping = early.iter().chain(&messages).any(Option::is_none);
            let mut flushes: Vec<Flush> = early.drain(..).chain(messages.drain(..)).flatten().flatten().collect();

            let (count, started) = (flushes.len(), Instant::now());
            let left_backlog = self.add_from_backlog(&mut flushes, is_stopping);
            self.commit(&mut flushes, left_backlog);

            // Checked before any acknowledgement, so that a producer's next request does not count as load.
            self.journal.mailbox.take(&mut early, Some(Duration::ZERO));
            // That call has used up any nudge, and the backlog may have grown too large for the journal.
            self.serve_backlog(|_| ());
            let is_overlapped = wakeups::deferred(|| deliver(flushes)) || !early.is_empty();
            // Lowered only now, so that the same logs' next flushes are routed by the load that they were part of.
            self.journal.flush_count.fetch_sub(count, Ordering::Relaxed);
            if is_stopping {
                return;
            }

            // Flushes that arrive during a pause wake no thread.
            let pause = pace.committed(started.elapsed(), is_overlapped);
            if !pause.is_zero() {
                std::thread::sleep(pause);
            }
        }
    }

    /// Adds the backlog's share of the next commit. Returns whether a backlog remains.
    fn add_from_backlog(self: &Arc<Self>, flushes: &mut Vec<Flush>, is_stopping: bool) -> bool {
        let mut route = self.route.lock();
        if is_stopping {
            route.end_backlog();
        }
        let (taken, has_backlog) = (route.next_commit(), route.has_backlog());
        drop(route);

        for mut flush in taken {
            flush.ticket.extend();
            match flush.ticket.journal_bytes() {
                Some(_) => flushes.push(flush),
                None => self.sync_segment(flush),
            }
        }
        has_backlog
    }

    /// Commits `flushes` to the journal. Those that it does not take are removed, and sync their segments instead.
    fn commit(self: &Arc<Self>, flushes: &mut Vec<Flush>, left_backlog: bool) {
        let started = Instant::now();
        let bytes: usize = flushes.iter().filter_map(|flush| flush.ticket.journal_bytes()).sum();
        let cpu_before = if bytes >= QUEUED_COMMIT_BYTES { thread_cpu_time() } else { None };
        let should_compress = self.route.lock().should_compress(self.now());
        self.journal.set_running_since(Some(started));
        let saved_bytes =
            FlushTicket::write_to_journal(flushes.iter_mut().map(|flush| &mut flush.ticket), should_compress);
        self.journal.set_running_since(None);

        let mut left_bytes = 0;
        for flush in flushes.extract_if(.., |flush| flush.ticket.journal_bytes().is_some()) {
            left_bytes += flush.ticket.journal_bytes().unwrap_or(0);
            self.sync_segment(flush);
        }

        if !flushes.is_empty() {
            let cpu_time = cpu_before.and_then(|before| thread_cpu_time()?.checked_sub(before)).unwrap_or_default();
            let commit =
                Commit { bytes: bytes - left_bytes, saved_bytes, took: started.elapsed(), cpu_time, left_backlog };
            observe(&self.metrics.flush_seconds, commit.took);
            self.metrics.flushes.inc();
            self.metrics.journal_bytes.inc_by(commit.bytes as u64);
            self.route.lock().committed(self.now(), commit, self.written_bytes());
        }
    }
}

/// How long this thread has run or waited for a processor. Source: Linux, Documentation/scheduler/sched-stats.rst.
fn thread_cpu_time() -> Option<Duration> {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    text.split(' ').take(2).map(|field| field.parse().ok().map(Duration::from_nanos)).sum()
}

/// Gives the outcomes to their owners. Returns whether one of them began another flush on this thread.
fn deliver(mut flushes: Vec<Flush>) -> bool {
    grouped(|| {
        while let Some(owner) = flushes.first().map(|flush| Arc::clone(&flush.owner)) {
            let own = flushes.extract_if(.., |flush| Arc::ptr_eq(&flush.owner, &owner));
            let outcomes = own.map(|flush| (flush.number, flush.ticket.sync())).collect();
            // A panic ends that worker. The other workers still need this thread.
            let _ = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| owner.flushed(outcomes)));
        }
        COLLECTED.with_borrow(|collected| collected.as_ref().is_some_and(|collected| !collected.is_empty()))
    })
}
