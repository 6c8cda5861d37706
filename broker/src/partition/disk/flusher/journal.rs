//! The journal thread of a log directory: it takes all small flushes that wait and commits them with one sync.

use std::cell::RefCell;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use thalweg_storage::{FlushOutcome, FlushTicket};
use thalweg_world::sync::Mutex;

use super::{Pool, THREADS_MAX};
use crate::machine::partition::flush_route;
use crate::machine::partition::journal_pace::JournalPace;
use crate::metrics::observe;
use crate::partition::mailbox::Mailbox;
use crate::partition::wakeups;

/// Receives the outcomes of flushes, by partition number.
pub(crate) trait FlushOwner: Send + Sync {
    fn flushed(self: Arc<Self>, outcomes: Vec<(u64, FlushOutcome)>);
}

pub(crate) struct Flush {
    pub number: u64,
    pub ticket: FlushTicket,
    pub owner: Arc<dyn FlushOwner>,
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
    pub fn new() -> JournalQueue {
        JournalQueue {
            mailbox: Mailbox::new(1),
            flush_count: AtomicUsize::new(0),
            has_thread: OnceLock::new(),
            running_since: Mutex::new(None),
        }
    }

    pub fn stop(&self) {
        self.mailbox.send(None);
    }

    /// When the commit in flight began.
    pub fn running_since(&self) -> Option<Instant> {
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
            return self.sync_segment(flush);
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

    /// Sends each flush to the journal or to a sync of its segment.
    fn route(self: &Arc<Self>, mut flushes: Vec<Flush>) {
        let exceeds = |flush: &Flush, bytes| flush.ticket.journal_bytes() > Some(bytes);
        if flushes.iter().any(|flush| exceeds(flush, flush_route::SMALL_BYTES)) {
            let flush_count = flushes.len() + self.journal.flush_count.load(Ordering::Relaxed) + self.sync_count();
            let bytes_max = flush_route::journal_bytes_max(flush_count, THREADS_MAX);
            flushes.extract_if(.., |flush| exceeds(flush, bytes_max)).for_each(|flush| self.sync_segment(flush));
        }

        if !flushes.is_empty() {
            self.journal.flush_count.fetch_add(flushes.len(), Ordering::Relaxed);
            self.journal.mailbox.send(Some(flushes));
        }
    }

    fn sync_segment(self: &Arc<Self>, Flush { number, ticket, owner }: Flush) {
        self.push(ticket, Box::new(move |outcome| owner.flushed(vec![(number, outcome)])));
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
            self.commit(&mut flushes);

            // Checked before any acknowledgement, so that a producer's next request does not count as load.
            self.journal.mailbox.take(&mut early, Some(Duration::ZERO));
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

    /// Commits `flushes` to the journal. Those that it does not take are removed, and sync their segments instead.
    fn commit(self: &Arc<Self>, flushes: &mut Vec<Flush>) {
        let started = Instant::now();
        let bytes: usize = flushes.iter().filter_map(|flush| flush.ticket.journal_bytes()).sum();
        self.journal.set_running_since(Some(started));
        FlushTicket::write_to_journal(flushes.iter_mut().map(|flush| &mut flush.ticket));
        self.journal.set_running_since(None);

        let mut left_bytes = 0;
        for flush in flushes.extract_if(.., |flush| flush.ticket.journal_bytes().is_some()) {
            left_bytes += flush.ticket.journal_bytes().unwrap_or(0);
            self.sync_segment(flush);
        }

        if !flushes.is_empty() {
            observe(&self.metrics.flush_seconds, started.elapsed());
            self.metrics.flushes.inc();
            self.metrics.journal_bytes.inc_by((bytes - left_bytes) as u64);
        }
    }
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
