//! Chooses between the journal and a sync of the segment for each flush of a log directory (REPLICATION J1, J6).
//!
//! The journal writes the bytes twice and saves a sync. While its commits are quick, it takes all small flushes. While they queue, the
//! disk's bandwidth is the limit. The flushes of busy topics then wait in a backlog, where they grow with their logs. Segment syncs take
//! the large ones, and each commit takes a few of the others. [`Balance`] sets the two shares by what the disk writes.
//!
//! A backlog of many logs asks the directory's budget for room to grow, unless a light producer waits in it (J7). On a slow disk, commits are
//! compressed while flushes queue (J8).

mod balance;
#[cfg(test)]
mod tests;
mod traffic;

use core::net::SocketAddr;
use std::collections::VecDeque;
use std::time::Duration;

use thalweg_model::{MonoTime, TopicId};

use self::balance::{Balance, Measurement, Split};
use self::traffic::Traffic;

/// A flush that has not begun.
pub(crate) trait Pending {
    /// Its size if it began now.
    fn bytes(&self) -> usize;
    fn topic(&self) -> TopicId;
    /// Its topic postpones syncs, so no producer waits for it.
    fn is_late(&self) -> bool;
    /// A planned change of leader holds its partition's producers until it ends.
    fn is_awaited(&self) -> bool;
}

/// Invariant: while the backlog is not empty, the journal thread commits, or a sync from the backlog is under way.
#[derive(Debug)]
pub(crate) struct FlushRoute<T> {
    /// With the journal alone, no flush joins the backlog.
    split: Split,
    balance: Balance,
    /// The oldest first, each with its size when it joined.
    backlog: VecDeque<(T, usize)>,
    /// Its greatest length in the last seconds. A producer's large request fills it, and its next one may come only when it is empty.
    backlog_peak_count: usize,
    /// The segment syncs from the backlog that have not ended.
    sync_count: usize,
    /// Their size when they were chosen.
    sync_bytes: usize,
    /// As of the last measurement.
    may_grow: bool,
    /// From before flushes began to queue. Later commits also wait behind the syncs.
    idle_commit_time: Duration,
    queue: Queue,
    /// When a backlog last ended.
    ended_at: Option<MonoTime>,
    window: Option<Window>,
    traffic: Traffic,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    Journal,
    Segment,
    Backlog,
}

/// Finds out whether flushes queue.
#[derive(Debug, Default)]
struct Queue {
    /// How long a commit takes on an idle disk.
    base_time: Option<Duration>,
    /// When a commit was last quick and left no backlog.
    absent_at: MonoTime,
    /// When one last was not.
    present_at: MonoTime,
    active_at: MonoTime,
}

/// One measurement of the current split.
#[derive(Debug, Default)]
struct Window {
    began: MonoTime,
    /// The directory's count of written bytes at that time.
    written_bytes: u64,
    journaled_bytes: u64,
    /// The part of `journaled_bytes` that compression saved.
    saved_bytes: u64,
    direct_bytes: u64,
    sync_count: usize,
    /// The flushes that have left the backlog.
    served_count: usize,
}

impl<T: Pending> FlushRoute<T> {
    pub(crate) fn new() -> FlushRoute<T> {
        FlushRoute {
            split: Split::JOURNAL_ONLY,
            balance: Balance::new(),
            backlog: VecDeque::new(),
            backlog_peak_count: 0,
            sync_count: 0,
            sync_bytes: 0,
            may_grow: false,
            idle_commit_time: Duration::ZERO,
            queue: Queue::default(),
            ended_at: None,
            window: None,
            traffic: Traffic::default(),
        }
    }

    /// The route of a flush that the journal can take, while `flush_count` flushes are under way. For [`Route::Backlog`], the caller
    /// passes the flush to [`FlushRoute::join_backlog`].
    pub(crate) fn choose(&mut self, flush: &T, bytes: usize, flush_count: usize) -> Route {
        if flush.is_late() && bytes >= SYNC_BYTES_MIN {
            return Route::Segment;
        }
        if !self.is_journal_only() {
            return if self.passes_backlog(flush, bytes) { Route::Journal } else { Route::Backlog };
        }
        // While few logs are flushing, their syncs run in parallel and none waits, so only small flushes gain from the journal.
        let bytes_max = SMALL_BYTES.saturating_mul(flush_count / THREAD_COUNT).clamp(SMALL_BYTES, LARGE_BYTES);
        if bytes <= bytes_max { Route::Journal } else { Route::Segment }
    }

    /// Counts a flush that the journal cannot take. Returns whether its sync goes before those that wait for a thread.
    pub(crate) fn choose_turn(&mut self, flush: &T) -> bool {
        if self.is_journal_only() || flush.is_late() {
            flush.is_awaited()
        } else {
            self.passes_backlog(flush, flush.bytes())
        }
    }

    pub(crate) fn join_backlog(&mut self, flush: T, bytes: usize) {
        self.backlog.push_back((flush, bytes));
        self.backlog_peak_count = self.backlog_peak_count.max(self.backlog.len());
    }

    /// Takes out a flush that has become awaited. The caller syncs its segment.
    pub(crate) fn leave_backlog(&mut self, is_wanted: impl Fn(&T) -> bool) -> Option<T> {
        let index = self.backlog.iter().position(|(flush, _)| is_wanted(flush))?;
        self.backlog.remove(index).map(|(flush, _)| flush)
    }

    /// The connection from `peer` appends so many bytes to each topic.
    pub(crate) fn produced(&mut self, now: MonoTime, peer: SocketAddr, writes: impl Iterator<Item = (TopicId, u64)>) {
        if self.window.is_some() {
            writes.for_each(|(topic, bytes)| self.traffic.count_write(now, peer, topic, bytes));
        }
    }

    /// The unsynced bytes with which the flushes of the backlog are too large for the journal.
    pub(crate) fn wanted_bytes(&self) -> u64 {
        if self.may_grow { (self.backlog_peak_count * LARGE_BYTES) as u64 } else { 0 }
    }

    pub(crate) fn has_backlog(&self) -> bool {
        !self.backlog.is_empty()
    }

    /// Whether the disk limits the rate of flushes.
    pub(crate) fn is_queueing(&self, now: MonoTime) -> bool {
        self.queue.is_present(self.queue.active_at) && now.since(self.queue.active_at) < WINDOW_TIME
    }

    /// Whether the next commit should be compressed. That can end the queue, so it goes on for a while without one.
    pub(crate) fn should_compress(&self, now: MonoTime) -> bool {
        let has_queued = self.window.is_some() || self.ended_at.is_some_and(|at| now.since(at) < COMPRESSION_TIME);
        has_queued && self.balance.gains_by_compression(now)
    }

    /// The oldest flushes that are worth a sync of their segments, if more syncs may begin. One thread writes them out together, so
    /// that they share a write of the file system's log. Their size must come back in [`SegmentSyncs::backlog_bytes`].
    pub(crate) fn next_syncs(&mut self) -> Option<(Vec<T>, usize)> {
        if self.sync_bytes >= self.in_flight_bytes_max() {
            return None;
        }
        let count_max = self.split.sync_count_max.saturating_sub(self.sync_count).min(GROUP_COUNT_MAX);
        let (taken, bytes) = self.take(count_max, GROUP_BYTES, |bytes| bytes >= SYNC_BYTES_MIN);
        self.sync_count += taken.len();
        self.sync_bytes += bytes;
        (!taken.is_empty()).then_some((taken, bytes))
    }

    /// Whether [`FlushRoute::next_commit`] would return a flush.
    pub(crate) fn has_commit(&self) -> bool {
        self.backlog.iter().take(SCAN_COUNT).any(|(flush, _)| self.is_journal_only() || flush.bytes() <= LARGE_BYTES)
    }

    /// Gives the whole backlog to the next commit.
    pub(crate) fn end_backlog(&mut self) {
        (self.split, self.window, self.traffic) = (Split::JOURNAL_ONLY, None, Traffic::default());
        (self.may_grow, self.backlog_peak_count) = (false, 0);
    }

    /// The flushes of the backlog for the next commit. With the journal alone they include those that are too large for it.
    pub(crate) fn next_commit(&mut self) -> Vec<T> {
        let takes_all = self.is_journal_only();
        let bytes_max = match self.window {
            Some(_) => self.split.commit_bytes.min(2 * self.in_flight_bytes_max()),
            None => usize::MAX,
        };
        self.take(usize::MAX, bytes_max, |bytes| takes_all || bytes <= LARGE_BYTES).0
    }

    /// A commit has ended. `written_bytes`: all that the directory's files have brought to the disk so far.
    pub(crate) fn committed(&mut self, now: MonoTime, commit: Commit, written_bytes: u64) {
        let Commit { bytes, saved_bytes, took, cpu_time, left_backlog } = commit;
        let is_small = bytes < QUEUED_COMMIT_BYTES;
        // Small commits that are slow show a slow disk, which more syncs would not help. They can only prolong a queue.
        let is_slow = self.queue.is_slow(took, is_small) && !(is_small && self.window.is_none());
        // Where the processor is the limit, syncs of segments would cost more than the journal.
        let is_slow = is_slow && cpu_time < took / 2;
        self.queue.note(now, took, is_slow || left_backlog);
        if let Some(window) = &mut self.window {
            window.journaled_bytes += bytes as u64;
            window.saved_bytes += saved_bytes;
        }
        self.review(now, written_bytes);
    }

    /// Syncs of segments have ended, by whichever route they came.
    pub(crate) fn synced(&mut self, now: MonoTime, syncs: SegmentSyncs, written_bytes: u64) {
        if let Some(window) = &mut self.window {
            window.direct_bytes += syncs.bytes as u64;
            window.sync_count += syncs.count;
        }
        if let Some(bytes) = syncs.backlog_bytes {
            self.sync_count -= syncs.count;
            self.sync_bytes -= bytes;
            if self.has_backlog() {
                self.queue.note(now, syncs.took, true);
            }
            self.review(now, written_bytes);
        }
    }

    fn passes_backlog(&mut self, flush: &T, bytes: usize) -> bool {
        self.traffic.count_flush(flush.topic(), bytes as u64) || flush.is_awaited()
    }

    /// Takes the oldest flushes of a fitting size, until they reach `count_max` or `bytes_max`. Also returns their size.
    fn take(&mut self, count_max: usize, bytes_max: usize, fits: impl Fn(usize) -> bool) -> (Vec<T>, usize) {
        let (mut taken, mut taken_bytes, mut index) = (Vec::new(), 0, 0);
        while taken.len() < count_max && taken_bytes < bytes_max && index < SCAN_COUNT.min(self.backlog.len()) {
            let bytes = self.backlog[index].0.bytes();
            if !fits(bytes) {
                index += 1;
            } else if let Some((flush, first_bytes)) = self.backlog.remove(index) {
                self.traffic.add(flush.topic(), bytes.saturating_sub(first_bytes) as u64);
                taken_bytes += bytes;
                taken.push(flush);
            }
        }
        if let Some(window) = &mut self.window {
            window.served_count += taken.len();
        }
        (taken, taken_bytes)
    }

    /// Enough to keep the disk busy. Every other sync on it, such as that of an offset commit, waits behind these bytes.
    fn in_flight_bytes_max(&self) -> usize {
        let time = IN_FLIGHT_TIME + 4 * self.idle_commit_time;
        self.balance.bytes_in(time).max(GROUP_BYTES)
    }

    fn is_journal_only(&self) -> bool {
        self.split == Split::JOURNAL_ONLY
    }

    /// Ends the measurement if it is due, and sets the split for the next.
    fn review(&mut self, now: MonoTime, written_bytes: u64) {
        match &self.window {
            None if self.queue.is_present(now) => self.idle_commit_time = self.queue.base_time.unwrap_or_default(),
            None => return,
            Some(_) if self.queue.is_gone(now) => {
                self.ended_at = Some(now);
                return self.end_backlog();
            }
            Some(window) if now.since(window.began) < WINDOW_TIME => return,
            Some(window) => {
                let seconds = now.since(window.began).as_secs_f64();
                let found = Measurement {
                    split: self.split,
                    written_rate: written_bytes.saturating_sub(window.written_bytes) as f64 / seconds,
                    sync_rate: window.sync_count as f64 / seconds,
                    direct_share: window.direct_bytes as f64
                        / (window.direct_bytes + window.journaled_bytes).max(1) as f64,
                    saved_share: (window.saved_bytes as f64 / window.journaled_bytes.max(1) as f64).min(1.0),
                    backlog_seconds: seconds * self.backlog.len() as f64 / window.served_count.max(1) as f64,
                    was_queueing: self.queue.absent_at <= window.began,
                };
                self.balance.measured(now, found);
            }
        }
        self.split = self.balance.split(now);
        self.may_grow = !self.traffic.find_light_producer_in_backlog(now) && !self.is_journal_only();
        self.backlog_peak_count = self.backlog.len().max(self.backlog_peak_count * 7 / 8);
        self.traffic.decay(now);
        self.window = Some(Window { began: now, written_bytes, ..Window::default() });
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Commit {
    pub bytes: usize,
    /// By compression.
    pub saved_bytes: u64,
    pub took: Duration,
    /// The part of `took` in which its thread ran or waited for a processor. Only needed from [`QUEUED_COMMIT_BYTES`] on.
    pub cpu_time: Duration,
    /// Flushes stayed in the backlog when it began.
    pub left_backlog: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentSyncs {
    pub count: usize,
    pub bytes: usize,
    pub took: Duration,
    /// The size that [`FlushRoute::next_syncs`] gave; `None` if they came by another route.
    pub backlog_bytes: Option<usize>,
}

impl Queue {
    fn is_slow(&mut self, took: Duration, is_small: bool) -> bool {
        // It rises slowly, because one small commit may have waited behind other writes.
        let base_time = self.base_time.map_or(took, |base| took.min(if is_small { base + base / 16 } else { base }));
        self.base_time = Some(base_time.max(BASE_TIME_MIN));
        took >= 3 * base_time + QUEUE_TIME_MIN
    }

    /// A commit or a sync has ended.
    fn note(&mut self, now: MonoTime, took: Duration, is_present: bool) {
        let was_idle = now.since(self.active_at) > took + HOLD_TIME;
        self.active_at = now;
        if !is_present || was_idle {
            self.absent_at = now;
        } else {
            self.present_at = now;
        }
    }

    fn is_present(&self, now: MonoTime) -> bool {
        now.since(self.absent_at) >= HOLD_TIME
    }

    fn is_gone(&self, now: MonoTime) -> bool {
        !self.is_present(now) && now.since(self.present_at) >= HOLD_TIME
    }
}

/// A disk serves many syncs at a time faster than one after another (REPLICATION G1).
pub(crate) const THREAD_COUNT: usize = 16;

const GROUP_COUNT_MAX: usize = 8;
/// Larger syncs gain little from a group, and more bytes in flight would delay the quiet topics' commits.
const GROUP_BYTES: usize = 256 << 10;

const IN_FLIGHT_TIME: Duration = Duration::from_millis(30);

const SMALL_BYTES: usize = 32 << 10;
/// The journal takes no larger flush.
const LARGE_BYTES: usize = 128 << 10;
/// A sync writes its last page again and an entry of the file system's log, which a smaller flush would not repay.
const SYNC_BYTES_MIN: usize = 16 << 10;
/// Bounds the work for one choice.
const SCAN_COUNT: usize = 64;

pub(crate) const QUEUED_COMMIT_BYTES: usize = 256 << 10;
const QUEUE_TIME_MIN: Duration = Duration::from_millis(5);
const BASE_TIME_MIN: Duration = Duration::from_micros(100);
/// A queue counts as present, or as gone, after this long.
const HOLD_TIME: Duration = Duration::from_millis(100);
/// After this time without a queue, uncompressed commits show whether the disk is still the limit.
const COMPRESSION_TIME: Duration = Duration::from_secs(3);
/// Long enough that the writes in flight at its ends hardly change a measurement.
const WINDOW_TIME: Duration = Duration::from_millis(400);
