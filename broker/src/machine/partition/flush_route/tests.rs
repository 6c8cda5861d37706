//! Runs the machine and the budget against modelled disks, in steps of simulated time.

use std::cell::Cell;
use std::rc::Rc;

use super::*;
use crate::machine::partition::sync_budget::{Counts, RecentBytes, SyncBudget};

/// Serves requests in turn. An operation has at most 256 KiB, and a sync of a segment takes two.
#[derive(Clone, Copy)]
struct Disk {
    bytes_per_second: f64,
    operations_per_second: f64,
    latency: f64,
    /// As on a spinning disk: the time for operations and for bytes adds up.
    has_one_budget: bool,
}

const VOLUME: Disk =
    Disk { bytes_per_second: 125e6, operations_per_second: 3000.0, latency: 0.0007, has_one_budget: false };
const FAST_VOLUME: Disk = Disk { operations_per_second: 16_000.0, ..VOLUME };
const FEW_OPERATIONS: Disk = Disk { operations_per_second: 600.0, ..VOLUME };
const SSD: Disk =
    Disk { bytes_per_second: 400e6, operations_per_second: 10_000.0, latency: 0.0002, has_one_budget: true };
const DISTANT: Disk =
    Disk { bytes_per_second: 1e9, operations_per_second: 50_000.0, latency: 0.02, has_one_budget: false };

/// A log's unflushed bytes, which grow while its flush waits.
struct Waiting(usize, Rc<Cell<usize>>);

impl Pending for Waiting {
    fn bytes(&self) -> usize {
        self.1.get()
    }

    fn topic(&self) -> TopicId {
        if self.0 == QUIET { QUIET_TOPIC } else { BUSY_TOPIC }
    }

    fn is_late(&self) -> bool {
        self.0 == LATE
    }

    fn is_awaited(&self) -> bool {
        self.0 == AWAITED
    }
}

const QUIET_TOPIC: TopicId = TopicId([1; 16]);
const BUSY_TOPIC: TopicId = TopicId([0; 16]);
/// The log of the quiet topic.
const QUIET: usize = 0;
const LATE: usize = usize::MAX;
const AWAITED: usize = usize::MAX - 1;
const STEP: f64 = 0.0005;
const RECORD_BYTES: usize = 1000;

#[derive(Default)]
struct Log {
    unflushed: Rc<Cell<usize>>,
    is_flushing: bool,
    /// In the journal, and not yet in the segment.
    journaled: usize,
    oldest_write: f64,
}

/// A commit, the syncs of one thread, or a step of a checkpoint.
struct Work {
    flushes: Vec<(usize, usize)>,
    began: f64,
    end: f64,
    written: usize,
    left_backlog: bool,
    backlog_bytes: Option<usize>,
}

struct Model {
    disk: Disk,
    route: FlushRoute<Waiting>,
    budget: SyncBudget<()>,
    /// The quiet topic gets so many bytes after so many steps.
    quiet_load: (usize, usize),
    /// Whether the quiet topic's producer also writes to the busy topic.
    is_busy_topic_shared: bool,
    /// `false` hides the commits' times from the machine, so that it never leaves the journal.
    is_adaptive: bool,
    /// By this factor, compression shrinks a commit.
    shrinkage: usize,
    logs: Vec<Log>,
    now: f64,
    /// Until when the bytes and the operations are spent.
    busy_until: [f64; 2],
    for_journal: Vec<Waiting>,
    commit: Option<Work>,
    syncs: Vec<Work>,
    checkpoint: Option<Work>,
    next_log: usize,
    next_checkpointed: usize,
    unflushed: usize,
    flushed: usize,
    written: usize,
    quiet_waits: Vec<f64>,
    backlog_count: usize,
    unflushed_peak: usize,
}

impl Model {
    fn new(disk: Disk, log_count: usize, is_adaptive: bool) -> Model {
        Model {
            disk,
            route: FlushRoute::new(),
            budget: SyncBudget::new(),
            quiet_load: (RECORD_BYTES, 40),
            is_busy_topic_shared: false,
            is_adaptive,
            shrinkage: 1,
            logs: (0..=log_count).map(|_| Log::default()).collect(),
            now: 0.0,
            busy_until: [0.0; 2],
            for_journal: Vec::new(),
            commit: None,
            syncs: Vec::new(),
            checkpoint: None,
            next_log: 0,
            next_checkpointed: 0,
            unflushed: 0,
            flushed: 0,
            written: 0,
            quiet_waits: Vec::new(),
            backlog_count: 0,
            unflushed_peak: 0,
        }
    }

    /// Offers so many bytes a second, within the budget of unsynced bytes. Returns the flushed bytes a second.
    fn run(&mut self, seconds: f64, offered: f64) -> f64 {
        let (before, (quiet_bytes, quiet_steps), mut heavy) = (self.flushed, self.quiet_load, RecentBytes::default());
        heavy.add(MonoTime::ZERO, u64::MAX);
        (self.quiet_waits, self.backlog_count, self.unflushed_peak) = (Vec::new(), 0, 0);
        for step in 0..(seconds / STEP) as usize {
            self.now += STEP;
            let now = MonoTime::ZERO.plus(Duration::from_secs_f64(self.now));
            if step % quiet_steps == 0 {
                let shared = self.is_busy_topic_shared.then_some((BUSY_TOPIC, 1));
                self.route.produced(now, peer(1), [(QUIET_TOPIC, quiet_bytes as u64)].into_iter().chain(shared));
                self.append(QUIET, quiet_bytes);
            }
            let bytes = (offered * STEP) as u64;
            if self.budget.try_reserve(bytes, &heavy) {
                self.route.produced(now, peer(2), std::iter::once((BUSY_TOPIC, bytes)));
                for _ in 0..bytes as usize / (4 * RECORD_BYTES) {
                    self.next_log = self.next_log % (self.logs.len() - 1) + 1;
                    self.append(self.next_log, 4 * RECORD_BYTES);
                }
                self.budget.release(bytes, None);
            }
            self.unflushed_peak = self.unflushed_peak.max(self.unflushed);
            self.finish_work();
            let (unsynced_bytes, synced_bytes) = (self.unflushed as u64, self.flushed as u64);
            self.budget.observe(now, Counts { unsynced_bytes, synced_bytes, wanted_bytes: self.route.wanted_bytes() });
            self.start_work();
        }
        (self.flushed - before) as f64 / seconds
    }

    fn append(&mut self, number: usize, bytes: usize) {
        let log = &mut self.logs[number];
        if log.unflushed.replace(log.unflushed.get() + bytes) == 0 {
            log.oldest_write = self.now;
        }
        self.unflushed += bytes;
        self.flush(number);
    }

    fn flush(&mut self, number: usize) {
        let log = &mut self.logs[number];
        let flush = Waiting(number, Rc::clone(&log.unflushed));
        let bytes = flush.bytes();
        if bytes == 0 || std::mem::replace(&mut log.is_flushing, true) {
            return;
        }
        let count =
            self.for_journal.len() + self.syncs.len() + self.commit.as_ref().map_or(0, |commit| commit.flushes.len());
        if bytes > LARGE_BYTES {
            self.route.choose_turn(&flush);
        }
        match if bytes > LARGE_BYTES { Route::Segment } else { self.route.choose(&flush, bytes, count) } {
            Route::Journal => self.for_journal.push(flush),
            Route::Segment => self.sync(vec![flush], None),
            Route::Backlog => {
                self.backlog_count += 1;
                self.route.join_backlog(flush, bytes);
            }
        }
    }

    fn start_work(&mut self) {
        while let Some((group, bytes)) = self.route.next_syncs() {
            self.sync(group, Some(bytes));
        }
        if self.commit.is_none() {
            let (small, large): (Vec<_>, Vec<_>) =
                self.route.next_commit().into_iter().partition(|flush| flush.bytes() <= LARGE_BYTES);
            large.into_iter().for_each(|flush| self.sync(vec![flush], None));
            let flushes =
                Vec::from_iter(self.for_journal.drain(..).chain(small).map(|flush| (flush.0, flush.1.take())));
            let bytes: usize = flushes.iter().map(|(_, bytes)| bytes).sum();
            let is_compressed = self.route.should_compress(MonoTime::ZERO.plus(Duration::from_secs_f64(self.now)));
            let written = if is_compressed { bytes / self.shrinkage } else { bytes };
            let left_backlog = self.route.has_backlog();
            self.commit = (bytes > 0).then(|| Work { left_backlog, ..self.work(flushes, written, 0) });
        }
        if self.checkpoint.is_none() {
            let debt: usize = self.logs.iter().map(|log| log.journaled).sum();
            let excess = debt.saturating_sub((self.logs.len() * (256 << 10)).min(128 << 20));
            let (mut bytes, mut count) = (0, 0);
            while bytes < excess {
                self.next_checkpointed = (self.next_checkpointed + 1) % self.logs.len();
                let journaled = std::mem::take(&mut self.logs[self.next_checkpointed].journaled);
                (bytes, count) = (bytes + journaled, count + usize::from(journaled > 0));
            }
            self.checkpoint = (bytes > 0).then(|| self.work(Vec::new(), bytes, count));
        }
    }

    fn sync(&mut self, group: Vec<Waiting>, backlog_bytes: Option<usize>) {
        let flushes = Vec::from_iter(group.iter().map(|flush| (flush.0, flush.1.take())));
        let bytes = flushes
            .iter()
            .map(|(number, bytes)| bytes + std::mem::take(&mut self.logs[*number].journaled) + 4096)
            .sum();
        let work = Work { backlog_bytes, ..self.work(flushes, bytes, group.len()) };
        self.syncs.push(work);
    }

    fn work(&mut self, flushes: Vec<(usize, usize)>, written: usize, sync_count: usize) -> Work {
        let for_bytes = written as f64 / self.disk.bytes_per_second;
        let for_operations = (2 * sync_count).max(written.div_ceil(256 << 10)) as f64 / self.disk.operations_per_second;
        let times =
            if self.disk.has_one_budget { [for_bytes + for_operations, 0.0] } else { [for_bytes, for_operations] };
        self.busy_until = [0, 1].map(|index| self.busy_until[index].max(self.now) + times[index]);
        let end = self.busy_until[0].max(self.busy_until[1]) + self.disk.latency;
        Work { flushes, began: self.now, end, written, left_backlog: false, backlog_bytes: None }
    }

    fn finish_work(&mut self) {
        let (seconds, now) = (self.now, MonoTime::ZERO.plus(Duration::from_secs_f64(self.now)));
        self.written += self.checkpoint.take_if(|work| work.end <= seconds).map_or(0, |work| work.written);
        let commit = self.commit.take_if(|work| work.end <= seconds).map(|work| (work, true));
        let syncs = Vec::from_iter(self.syncs.extract_if(.., |work| work.end <= seconds).map(|work| (work, false)));

        for (work, is_commit) in commit.into_iter().chain(syncs) {
            let (count, bytes) = (work.flushes.len(), work.flushes.iter().map(|(_, bytes)| bytes).sum());
            let took = Duration::from_secs_f64(seconds - work.began);
            (self.written, self.flushed, self.unflushed) =
                (self.written + work.written, self.flushed + bytes, self.unflushed - bytes);
            if !is_commit {
                self.route.synced(
                    now,
                    SegmentSyncs { count, bytes, took, backlog_bytes: work.backlog_bytes },
                    self.written as u64,
                );
            } else if self.is_adaptive {
                let saved_bytes = (bytes - work.written) as u64;
                self.route.committed(
                    now,
                    Commit { bytes, saved_bytes, took, cpu_time: Duration::ZERO, left_backlog: work.left_backlog },
                    self.written as u64,
                );
            }
            for (number, bytes) in work.flushes {
                let log = &mut self.logs[number];
                (log.is_flushing, log.journaled) = (false, log.journaled + if is_commit { bytes } else { 0 });
                if number == QUIET {
                    self.quiet_waits.push(seconds - log.oldest_write.min(work.began));
                }
                self.flush(number);
            }
        }
    }

    /// In seconds.
    fn quiet_wait(&mut self, percentile: usize) -> f64 {
        self.quiet_waits.sort_by(f64::total_cmp);
        self.quiet_waits[self.quiet_waits.len() * percentile / 100]
    }

    /// The most unflushed bytes of the last run, in seconds of the disk's bandwidth.
    fn queue_seconds(&self) -> f64 {
        self.unflushed_peak as f64 / self.disk.bytes_per_second
    }
}

fn peer(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

/// The top rate over the disk's bandwidth, and the quiet topic's median wait in seconds.
fn saturated(disk: Disk, log_count: usize, is_adaptive: bool) -> (f64, f64) {
    let mut model = Model::new(disk, log_count, is_adaptive);
    model.run(6.0, 2.0 * disk.bytes_per_second);
    let rate = model.run(10.0, 2.0 * disk.bytes_per_second);
    (rate / disk.bytes_per_second, model.quiet_wait(50))
}

#[test]
fn a_volume_spends_its_operations_to_save_bytes() {
    for (disk, log_count, least) in [(VOLUME, 300, 0.85), (VOLUME, 1000, 0.9), (FAST_VOLUME, 1000, 0.9)] {
        let ((rate, wait), (journal_rate, journal_wait)) =
            (saturated(disk, log_count, true), saturated(disk, log_count, false));
        assert!(rate >= least && rate >= 1.15 * journal_rate, "{log_count} logs: {rate} against {journal_rate}");
        assert!(wait < journal_wait / 2.0, "{log_count} logs: the quiet topic waits {wait} s against {journal_wait}");
    }
}

#[test]
fn records_that_shrink_get_most_of_the_bandwidth_where_flushes_must_stay_small() {
    let rate = |shrinkage| {
        let mut model = Model { shrinkage, is_busy_topic_shared: true, ..Model::new(VOLUME, 3000, true) };
        model.run(6.0, 250e6);
        model.run(10.0, 250e6) / 125e6
    };
    let (compressed, plain) = (rate(5), rate(1));
    assert!(compressed >= 0.75 && compressed >= 1.3 * plain, "{compressed} against {plain}");
}

#[test]
fn commits_are_compressed_only_while_a_slow_disk_is_the_limit() {
    let compresses =
        |model: &Model| model.route.should_compress(MonoTime::ZERO.plus(Duration::from_secs_f64(model.now)));
    let mut model = Model::new(VOLUME, 1000, true);
    let phases = [24e6, 250e6, 24e6].map(|offered| {
        model.run(10.0, offered);
        compresses(&model)
    });
    assert_eq!(phases, [false, true, false]);

    let mut model = Model::new(Disk { bytes_per_second: 800e6, operations_per_second: 20_000.0, ..VOLUME }, 5000, true);
    model.run(2.0, 1600e6);
    assert!(model.backlog_count > 0 && !compresses(&model));
}

#[test]
fn flushes_of_many_logs_grow_within_seconds_and_a_producer_of_a_twentieth_does_not_wait_for_them() {
    let mut model = Model { quiet_load: (3 * RECORD_BYTES, 1), ..Model::new(VOLUME, 1000, true) };
    model.run(3.0, 250e6);
    let rate = model.run(3.0, 250e6) / 125e6;
    let (queue, wait) = (model.queue_seconds(), model.quiet_wait(99));
    assert!(rate >= 0.85 && queue <= 1.2 && wait <= 0.1, "{rate} of the disk, {queue} s queued, {wait} s waited");
}

#[test]
fn the_queue_stays_short_for_few_logs_and_for_a_light_producer_on_the_busy_topic() {
    for (log_count, is_busy_topic_shared) in [(12, false), (300, false), (2000, true)] {
        let mut model = Model { is_busy_topic_shared, ..Model::new(VOLUME, log_count, true) };
        model.run(5.0, 250e6);
        model.run(3.0, 250e6);
        assert!(model.queue_seconds() <= 0.4, "{log_count} logs: {} s", model.queue_seconds());
    }
}

#[test]
fn a_long_backlog_goes_to_the_journal_in_pieces_when_the_disk_is_measured_again() {
    let mut model = Model::new(VOLUME, 2000, true);
    model.run(55.0, 130e6);
    assert!(model.queue_seconds() > 0.7, "{} s", model.queue_seconds());
    model.run(10.0, 130e6);
    let longest = model.quiet_waits.iter().copied().fold(0.0, f64::max);
    assert!(longest <= 0.5, "{longest} s");
}

#[test]
fn a_flush_that_a_handover_awaits_passes_the_backlog() {
    let mut model = Model::new(VOLUME, 1000, true);
    model.run(2.0, 250e6);
    let routes = [1, AWAITED].map(|number| model.route.choose(&Waiting(number, Rc::default()), 2000, 1000));
    assert_eq!(routes, [Route::Backlog, Route::Journal]);

    let last = model.route.backlog.back().unwrap().0.0;
    let taken = [(); 2].map(|()| model.route.leave_backlog(|flush| flush.0 == last).map(|flush| flush.0));
    assert_eq!(taken, [Some(last), None]);
}

#[test]
fn a_topic_is_quiet_beside_one_whose_flushes_are_too_large_for_the_journal() {
    let mut model = Model::new(VOLUME, 1000, true);
    model.run(2.0, 250e6);
    model.route.traffic = Traffic::default();
    let mut is_first = |number, bytes| model.route.choose_turn(&Waiting(number, Rc::new(Cell::new(bytes))));
    let turns = [is_first(1, 4_000_000), is_first(QUIET, 200_000), is_first(AWAITED, 200_000), is_first(LATE, 1)];
    assert_eq!(turns, [false, true, true, false]);
}

#[test]
fn no_disk_is_slower_than_with_the_journal_alone() {
    for (index, disk) in [VOLUME, FEW_OPERATIONS, SSD].into_iter().enumerate() {
        for log_count in [12, 100, 1000, 5000] {
            let (rate, journal_rate) = (saturated(disk, log_count, true).0, saturated(disk, log_count, false).0);
            assert!(rate >= 0.95 * journal_rate, "disk {index}, {log_count} logs: {rate} against {journal_rate}");
        }
    }
}

#[test]
fn nothing_waits_on_a_disk_that_keeps_up_however_long_its_syncs_take() {
    for disk in [VOLUME, DISTANT] {
        let mut model = Model::new(disk, 100, true);
        model.run(5.0, 24e6);
        assert_eq!(model.backlog_count, 0);
    }
}

#[test]
fn only_slow_commits_that_wait_for_the_disk_are_a_queue() {
    let is_queueing_after = |bytes, took_ms, cpu_ms, period_ms: u64| {
        let mut route = FlushRoute::<Waiting>::new();
        let at = |ms| MonoTime::ZERO.plus(Duration::from_millis(ms));
        let commit = |bytes, took, cpu| Commit {
            bytes,
            saved_bytes: 0,
            took: Duration::from_millis(took),
            cpu_time: Duration::from_millis(cpu),
            left_backlog: false,
        };
        route.committed(at(0), commit(1000, 1, 0), 0);
        (1..=10).for_each(|number| route.committed(at(number * period_ms), commit(bytes, took_ms, cpu_ms), 0));
        route.is_queueing(at(10 * period_ms + 200))
    };
    assert!(is_queueing_after(2 << 20, 20, 2, 20));
    assert!(!is_queueing_after(2 << 20, 20, 15, 20), "the processor is the limit");
    assert!(!is_queueing_after(1000, 1, 0, 300), "the disk is idle between commits");
}

#[test]
fn a_postponed_flush_uses_the_journal_only_if_it_is_too_small_for_a_sync() {
    let route = |number, bytes| FlushRoute::new().choose(&Waiting(number, Rc::default()), bytes, 1000);
    assert_eq!(
        [route(LATE, 20_000), route(LATE, 2000), route(1, 20_000)],
        [Route::Segment, Route::Journal, Route::Journal]
    );
}

#[test]
fn the_backlog_ends_with_the_queue() {
    let mut model = Model::new(VOLUME, 1000, true);
    model.run(5.0, 250e6);
    assert!(model.backlog_count > 0);
    model.run(4.0, 24e6);
    model.run(2.0, 24e6);
    assert_eq!((model.backlog_count, model.route.has_backlog()), (0, false));

    model.run(5.0, 250e6);
    model.run(3.0, 0.0);
    assert!(model.unflushed <= RECORD_BYTES, "{} bytes still wait", model.unflushed);
}

#[test]
fn the_split_follows_a_disk_that_loses_its_operations() {
    let mut model = Model::new(FAST_VOLUME, 1000, true);
    model.run(6.0, 250e6);
    model.disk = FEW_OPERATIONS;
    model.run(6.0, 250e6);
    assert!(model.run(5.0, 250e6) / 125e6 >= 0.9 * saturated(FEW_OPERATIONS, 1000, false).0);
}

#[test]
fn a_pause_of_the_disk_does_not_move_flushes_to_the_journal() {
    let mut model = Model::new(VOLUME, 1000, true);
    model.run(6.0, 250e6);
    let before = model.route.split;
    model.disk = Disk { bytes_per_second: 20e6, ..VOLUME };
    model.run(1.6, 250e6);
    let after = model.route.split;
    assert!(after.commit_bytes <= 4 * before.commit_bytes, "from {before:?} to {after:?}");
}
