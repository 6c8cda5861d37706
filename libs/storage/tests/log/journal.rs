//! The journal under power cuts, damage, failed syncs and lack of space.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use thalweg_model::{LeaderEpoch, MonoTime, Offset, PartitionIndex, Timestamp, TopicPartition};
use thalweg_storage::{AppendOrigin, Disposal, FlushTicket, LogConfig, LogDir, OpenError, PartitionLog};
use thalweg_world::disk::{Disk, Fault, OpenMode, Operation, SimDisk, Survival};

use crate::support::*;

const JOURNAL_BYTES: u64 = 64 << 10;

fn partition(index: usize) -> TopicPartition {
    TopicPartition::new(tp().topic, PartitionIndex(index as i32))
}

fn journal_path(number: usize) -> PathBuf {
    dir_path().join(format!("thalweg.journal.{number}"))
}

fn random(state: &mut u64) -> u64 {
    *state ^= *state << 13;
    *state ^= *state >> 7;
    *state ^= *state << 17;
    *state
}

/// A recovered log must be a prefix of `written` that is at least `durable` long.
#[derive(Clone, Default)]
struct Expected {
    written: Vec<u8>,
    durable: usize,
}

/// Operations return `None` once the disk has failed.
struct Broker {
    disk: SimDisk,
    dir: LogDir,
    logs: Vec<PartitionLog>,
    expected: Vec<Expected>,
    config: LogConfig,
    now: MonoTime,
    tag: i64,
    journaled_count: usize,
    /// By compression, which every commit asks for.
    saved_bytes: u64,
}

impl Broker {
    fn new(log_count: usize, segment_bytes: u32) -> Broker {
        let disk = SimDisk::new();
        let dir = open_dir(&disk).unwrap();
        let config = LogConfig { segment_bytes, index_interval_bytes: 200, ..LogConfig::default() };
        let create = |index| dir.create_partition(&partition(index), TOPIC_ID, config.clone()).unwrap();
        let (logs, expected) = ((0..log_count).map(create).collect(), vec![Expected::default(); log_count]);
        let now = MonoTime::default();
        Broker { disk, dir, logs, expected, config, now, tag: 0, journaled_count: 0, saved_bytes: 0 }
    }

    /// Each log has a marker, and three records that only the journal has on disk.
    fn journaling(log_count: usize) -> Broker {
        let mut broker = Broker::new(log_count, 1 << 20);
        broker.dir.start_journal(77, JOURNAL_BYTES).unwrap();
        (0..4).for_each(|_| broker.round().unwrap());
        assert_eq!(broker.journaled_count, 3 * log_count);
        broker
    }

    fn append(&mut self, index: usize, count: i64) -> Option<()> {
        self.tag += 1;
        let (log, batch) = (&mut self.logs[index], batch(self.tag, count));
        self.expected[index].written.extend(stamped(&batch, log.log_end_offset(), LeaderEpoch(0)));
        append(log, batch).ok().map(drop)
    }

    fn round(&mut self) -> Option<()> {
        (0..self.logs.len()).try_for_each(|index| self.append(index, 1))?;
        self.flush_around(|_| Some(()))
    }

    /// Runs `meanwhile` while the tickets are in flight. Most then take in what it has appended.
    fn flush_around(&mut self, meanwhile: impl FnOnce(&mut Broker) -> Option<()>) -> Option<()> {
        let mut tickets: Vec<Option<FlushTicket>> = self.logs.iter_mut().map(PartitionLog::flush_ticket).collect();
        meanwhile(self)?;
        if self.tag % 3 > 0 {
            tickets.iter_mut().flatten().for_each(FlushTicket::extend);
        }
        let waiting =
            |tickets: &[Option<FlushTicket>]| tickets.iter().flatten().filter_map(FlushTicket::journal_bytes).count();
        let before = waiting(&tickets);
        self.saved_bytes += FlushTicket::write_to_journal(tickets.iter_mut().flatten(), true);
        self.journaled_count += before - waiting(&tickets);
        for ((log, expected), ticket) in self.logs.iter_mut().zip(&mut self.expected).zip(tickets) {
            let Some(ticket) = ticket else { continue };
            let flushed = log.flushed(ticket.sync()).ok()?;
            expected.durable = expected.written.len() - contents_from(&log.view(), flushed, 1 << 20).len();
        }
        Some(())
    }

    fn truncate(&mut self, index: usize, count: i64) -> Option<()> {
        let (log, expected) = (&mut self.logs[index], &mut self.expected[index]);
        let to = log.log_end_offset().plus(-count).max(Offset::ZERO);
        let kept = expected.written.len() - contents_from(&log.view(), to, 1 << 20).len();
        expected.durable = expected.durable.min(kept);
        if count % 2 == 0 { log.truncate_to(to) } else { log.truncate_committed_to(to) }.ok()?;
        expected.written.truncate(kept);
        Some(())
    }

    /// With the same topic id, as when a replica moves away and back.
    fn recreate(&mut self, index: usize) -> Option<()> {
        drop(self.logs.remove(index));
        self.expected[index].durable = 0;
        self.dir.remove_partition(&partition(index), Disposal::Delete).ok()?;
        self.expected[index].written.clear();
        self.logs.insert(index, self.dir.create_partition(&partition(index), TOPIC_ID, self.config.clone()).ok()?);
        Some(())
    }

    fn reopen(&mut self, index: usize) -> Option<()> {
        drop(self.logs.remove(index));
        self.logs.insert(index, self.dir.open_partition(&partition(index), TOPIC_ID, self.config.clone()).ok()?);
        Some(())
    }

    fn maintain(&mut self) -> Option<()> {
        self.now = self.now.plus(Duration::from_secs(20));
        self.dir.maintain_journal(self.now).ok().map(drop)
    }

    fn shut_down(&mut self) -> Option<()> {
        self.dir.close_journal().ok()?;
        self.logs.drain(..).try_for_each(PartitionLog::close).ok()?;
        self.dir.write_checkpoints().and_then(|()| self.dir.mark_clean(None)).ok()
    }

    fn run(&mut self, mut seed: u64) -> Option<()> {
        self.dir.start_journal(seed, JOURNAL_BYTES).ok()?;
        for _ in 0..30 {
            let index = random(&mut seed) as usize % self.logs.len();
            let count = 1 + (random(&mut seed) % 4) as i64;
            match random(&mut seed) % 20 {
                0 => self.truncate(index, count)?,
                1 => self.recreate(index)?,
                2 => self.reopen(index).and_then(|()| self.truncate(index, count))?,
                3 => self.dir.write_checkpoints().ok()?,
                4 => {
                    self.append(index, 2)?;
                    self.flush_around(|broker| broker.truncate(index, count).and_then(|()| broker.append(index, 9)))?;
                }
                5 => self.append(index, 2).and_then(|()| self.flush_around(|broker| broker.append(index, 25)))?,
                6..=9 => self.maintain()?,
                10 => self.dir.clear_journal().ok()?,
                11..=13 => {
                    self.append(index, 1).and_then(|()| self.flush_around(|broker| broker.append(index, count)))?
                }
                _ => self.round()?,
            }
        }
        self.shut_down()
    }

    fn power_cut(&self) -> SimDisk {
        self.disk.crash(&mut |_| Survival::Lost)
    }

    fn recover(&self, disk: &SimDisk) -> Vec<Result<Vec<u8>, OpenError>> {
        let dir = open_dir(disk).unwrap();
        let read = |index| match dir.open_partition(&partition(index), TOPIC_ID, self.config.clone()) {
            Err(OpenError::NotFound { .. }) => Ok(Vec::new()),
            opened => opened.map(|log| contents_from(&log.view(), Offset::ZERO, 1 << 20)),
        };
        (0..self.expected.len()).map(read).collect()
    }

    fn check(&self, disk: &SimDisk, case: &str) {
        for (found, expected) in self.recover(disk).into_iter().zip(&self.expected) {
            let found = found.unwrap_or_else(|error| panic!("{case}: {error}"));
            assert!(expected.written.starts_with(&found), "{case}: removed records came back");
            assert!(found.len() >= expected.durable, "{case}: {} of {} bytes", found.len(), expected.durable);
        }
    }

    fn is_all_damaged(&self, disk: &SimDisk) -> bool {
        self.recover(disk).iter().all(|log| matches!(log, Err(OpenError::Corrupt { .. })))
    }

    fn journal_bytes(&self) -> usize {
        (0..2).map(|number| self.disk.contents(&journal_path(number)).unwrap().len()).sum()
    }
}

fn torn(disk: &SimDisk, state: &mut u64) -> SimDisk {
    let pending = disk.pending();
    disk.crash(&mut |index| match random(state) % 6 {
        0 | 1 => Survival::Lost,
        2 => Survival::Prefix(random(state) as usize % (pending[index].len + 1)),
        3 => Survival::Sectors(random(state)),
        _ => Survival::Kept,
    })
}

/// `JOURNAL_SEEDS` sets the number of histories.
#[test]
fn a_power_cut_after_any_operation_keeps_what_was_flushed_and_nothing_removed() {
    let seed_count: u64 = std::env::var("JOURNAL_SEEDS").map_or(4, |count| count.parse().unwrap());
    let mut journaled_count = 0;
    for seed in (1..=seed_count).map(|seed| seed.wrapping_mul(0x9E37_79B9_7F4A_7C15)) {
        let mut state = seed;
        for stop in 0.. {
            let mut broker = Broker::new(2, 1800);
            broker.disk.power_off_after(stop);
            let is_finished = broker.run(seed).is_some();
            let case = format!("seed {seed}, operation {stop}");
            broker.check(&broker.power_cut(), &case);
            (0..4).for_each(|_| broker.check(&torn(&broker.disk, &mut state), &case));
            // A killed process, then a power cut after its successor's recovery.
            let restarted = broker.disk.fork();
            broker.check(&restarted, &case);
            broker.check(&restarted.crash(&mut |_| Survival::Lost), &case);
            if is_finished {
                journaled_count += broker.journaled_count as u64;
                break;
            }
            assert!(stop < 5000, "{case}: the history fails without a fault");
        }
    }
    assert!(journaled_count > 8 * seed_count, "{journaled_count}");
}

/// Method: the records are in one file at first, and then in both, with a checkpoint that has or has not ended.
#[test]
fn a_cleared_journal_has_no_records_and_goes_on() {
    for checkpoint_count in 0..3 {
        let mut broker = Broker::journaling(2);
        (0..checkpoint_count).for_each(|_| broker.maintain().and_then(|()| broker.round()).unwrap());
        // A frame without entries has only its header of 40 bytes.
        let has_entries = |broker: &Broker| {
            let files = [0, 1].map(|number| broker.disk.contents(&journal_path(number)).unwrap());
            files.iter().flat_map(|file| file.chunks(4096)).any(|block| block[40..].iter().any(|byte| *byte != 0))
        };
        assert!(has_entries(&broker));
        broker.dir.clear_journal().unwrap();
        assert!(!has_entries(&broker));
        broker.check(&broker.power_cut(), "cleared");

        broker.round().unwrap();
        assert!(has_entries(&broker));
        broker.check(&broker.power_cut(), "written again");
    }
}

#[test]
fn a_ticket_that_waited_covers_later_records_by_either_route() {
    for uses_journal in [true, false] {
        let mut broker = Broker::journaling(1);
        broker.append(0, 1).unwrap();
        let mut ticket = broker.logs[0].flush_ticket().unwrap();
        broker.append(0, 2).unwrap();
        ticket.extend();
        if uses_journal {
            FlushTicket::write_to_journal([&mut ticket], false);
            assert_eq!(ticket.journal_bytes(), None);
        }
        // Too late for this ticket.
        let (end, durable) = (broker.logs[0].log_end_offset(), broker.expected[0].written.len());
        broker.append(0, 1).unwrap();
        assert_eq!(broker.logs[0].flushed(ticket.sync()).unwrap(), end);
        broker.expected[0].durable = durable;
        broker.check(&broker.power_cut(), "after the ticket");

        broker.flush_around(|_| Some(())).unwrap();
        assert_eq!(broker.expected[0].durable, broker.expected[0].written.len());
        broker.check(&broker.power_cut(), "after the next ticket");
    }
}

#[test]
fn a_ticket_does_not_count_later_records_of_an_unsaved_epoch() {
    let mut broker = Broker::journaling(1);
    broker.append(0, 1).unwrap();
    let log = &mut broker.logs[0];
    let (mut ticket, end) = (log.flush_ticket().unwrap(), log.log_end_offset());
    log.append(&batch(99, 1), Timestamp(1000), LeaderEpoch(1), AppendOrigin::Client).unwrap();
    ticket.extend();
    assert_eq!(log.flushed(ticket.sync()).unwrap(), end);
}

#[test]
fn a_replay_can_be_interrupted_at_any_operation() {
    let broker = Broker::journaling(3);
    broker.dir.write_checkpoints().unwrap();
    let mut state = 5;
    for stop in 0.. {
        let disk = broker.power_cut();
        disk.power_off_after(stop);
        let is_finished = open_dir(&disk).is_ok();
        (0..8).for_each(|_| broker.check(&torn(&disk, &mut state), &format!("operation {stop}")));
        if is_finished {
            break;
        }
    }
}

#[test]
fn one_sync_covers_all_logs() {
    let mut broker = Broker::journaling(30);
    broker.disk.inject(Fault { operation: Operation::SyncData, skip: 1, error: io::ErrorKind::Other, short: 0 });
    broker.round().unwrap();
    broker.check(&broker.power_cut(), "one sync");
    assert_eq!(broker.round(), None, "the second sync fails");
    assert!(broker.dir.is_offline());
    broker.check(&broker.power_cut(), "a failed sync");
}

#[test]
fn a_large_append_is_written_once() {
    let mut broker = Broker::journaling(1);
    broker.append(0, 5000).unwrap();
    let ticket = broker.logs[0].flush_ticket().unwrap();
    assert_eq!(ticket.journal_bytes(), None);
    broker.logs[0].flushed(ticket.sync()).unwrap();
    broker.round().unwrap();
    assert_eq!(broker.journaled_count, 4);
    broker.check(&broker.power_cut(), "small, large, small");
}

#[test]
fn replay_leaves_a_sealed_segment_alone() {
    let mut broker = Broker::journaling(1);
    assert!(broker.logs[0].roll_if_due(thalweg_model::Timestamp(i64::MAX / 2)).unwrap());
    let (disk, path) = (broker.power_cut(), partition_path("00000000000000000000.log"));
    assert_eq!(disk.contents(&path).unwrap(), broker.expected[0].written);
    // As the cleaner may rewrite it.
    disk.corrupt(&path, |bytes| bytes.truncate(150)).unwrap();
    open_dir(&disk).unwrap();
    assert_eq!(disk.contents(&path).unwrap().len(), 150);
}

#[test]
fn a_log_that_was_set_aside_keeps_its_records() {
    let mut broker = Broker::journaling(1);
    broker.logs.clear();
    let name = broker.dir.set_aside_partition(&tp()).unwrap();
    let disk = broker.power_cut();
    open_dir(&disk).unwrap();
    let kept = disk.contents(&dir_path().join(name).join("00000000000000000000.log")).unwrap();
    assert_eq!(kept, broker.expected[0].written);
}

#[test]
fn damage_is_distinguished_from_a_torn_tail() {
    let broker = Broker::journaling(2);
    let flipped = |at: usize| {
        let disk = broker.power_cut();
        disk.corrupt(&journal_path(0), |bytes| bytes[at] ^= 4).unwrap();
        disk
    };
    for at in (0..100).map(|at| 4096 + at) {
        assert!(broker.is_all_damaged(&flipped(at)), "byte {at}");
    }
    for (found, expected) in broker.recover(&flipped(3 * 4096 + 60)).into_iter().zip(&broker.expected) {
        let found = found.unwrap();
        assert!(expected.written.starts_with(&found));
        assert_eq!(thalweg_wire::batch::Batches::new(&found).count(), 3);
    }
    broker.dir.write_checkpoints().unwrap();
    assert!(broker.is_all_damaged(&flipped(3 * 4096 + 60)), "the recovery points cover the last frame");
}

#[test]
fn missing_files_are_damage() {
    let broker = Broker::journaling(1);
    let segment = partition_path("00000000000000000000.log");
    for path in [journal_path(0), journal_path(1), segment.clone()] {
        let disk = broker.power_cut();
        disk.remove_file(&path).unwrap();
        assert!(broker.is_all_damaged(&disk), "{path:?}");
    }
    let disk = broker.power_cut();
    disk.corrupt(&segment, Vec::clear).unwrap();
    assert!(broker.is_all_damaged(&disk));
}

#[test]
fn a_failed_checkpoint_leaves_the_journal_for_the_replay() {
    let mut broker = Broker::journaling(2);
    broker.disk.inject(Fault { operation: Operation::SyncData, skip: 0, error: io::ErrorKind::Other, short: 0 });
    assert_eq!((0..4).try_for_each(|_| broker.maintain()), None);
    let restarted = broker.disk.fork();
    broker.check(&restarted, "restart");
    broker.check(&restarted.crash(&mut |_| Survival::Lost), "power cut");
}

#[test]
fn the_journal_is_bounded_and_shrinks_when_idle() {
    let mut broker = Broker::journaling(2);
    for round in 0..100 {
        broker.round().unwrap();
        if round % 12 == 11 {
            broker.maintain().unwrap();
        }
        assert!(broker.journal_bytes() <= JOURNAL_BYTES as usize);
    }
    assert!((30..150).contains(&broker.journaled_count), "a full journal falls back: {}", broker.journaled_count);
    broker.check(&broker.power_cut(), "full");
    (0..8).for_each(|_| broker.maintain().unwrap());
    assert_eq!(broker.journal_bytes(), 2 * 4096);
    let operation_count = broker.disk.operation_count();
    broker.maintain().unwrap();
    assert_eq!(broker.disk.operation_count(), operation_count);
    broker.check(&broker.power_cut(), "idle");
}

#[test]
fn a_journal_write_without_space_falls_back_to_the_segments() {
    for short in [0, 50, 4000] {
        let mut broker = Broker::journaling(2);
        broker.disk.inject(Fault { operation: Operation::Write, skip: 2, error: io::ErrorKind::StorageFull, short });
        for journaled_count in [6, 8] {
            broker.round().unwrap();
            assert_eq!(broker.journaled_count, journaled_count);
            broker.check(&broker.power_cut(), "power cut");
            broker.check(&broker.disk.fork(), "restart");
        }
    }
}

#[test]
fn only_a_clean_shutdown_leaves_a_directory_that_kafka_opens() {
    let mut broker = Broker::journaling(2);
    let meta = dir_path().join("meta.properties");
    assert!(broker.power_cut().contents(&meta).unwrap().starts_with(b"version=1001\n"));
    broker.shut_down().unwrap();
    broker.dir.start_journal(78, JOURNAL_BYTES).unwrap();
    let disk = broker.power_cut();
    assert!(disk.contents(&meta).unwrap().starts_with(b"version=1\n"));
    assert_eq!(disk.dump().keys().find(|path| path.to_string_lossy().contains("journal")), None);
    broker.check(&disk, "clean");
}

#[test]
fn files_removed_from_a_running_journal_are_replaced() {
    let mut broker = Broker::journaling(1);
    for path in broker.disk.dump().keys().filter(|path| path.to_string_lossy().contains("journal")) {
        broker.disk.remove_file(path).unwrap();
        broker.disk.sync_dir(path.parent().unwrap()).unwrap();
    }
    broker.logs[0].prepare_checkpoint().unwrap();
    (0..5).for_each(|_| broker.maintain().and_then(|()| broker.round()).unwrap());
    assert_eq!(broker.journaled_count, 7);
    broker.check(&broker.power_cut(), "replaced");
}

#[test]
fn a_shortened_journal_is_damage() {
    let mut broker = Broker::journaling(1);
    let is_found = |broker: &Broker, number, len| {
        let disk = broker.power_cut();
        disk.corrupt(&journal_path(number), |bytes| bytes.truncate(len)).unwrap();
        broker.is_all_damaged(&disk)
    };
    assert!(is_found(&broker, 0, 3 * 4096));
    broker.maintain().and_then(|()| broker.maintain()).and_then(|()| broker.round()).unwrap();
    assert!(is_found(&broker, 1, 0));
}

#[test]
fn a_sync_that_fails_during_the_replay_is_remembered() {
    let disk = Broker::journaling(1).disk.fork();
    disk.inject(Fault { operation: Operation::SyncData, skip: 0, error: io::ErrorKind::Other, short: 0 });
    open_dir(&disk).unwrap_err();
    assert!(open_dir(&disk).unwrap().is_doubtful());
}

/// Zeroes the first log's segment from `position` on, behind the log's back. Reads from memory do not see that.
fn zero_segment(broker: &Broker, position: usize) {
    let file = broker.disk.open(&partition_path("00000000000000000000.log"), OpenMode::Write).unwrap();
    file.write_at(&vec![0; broker.expected[0].written.len() - position], position as u64).unwrap();
}

#[test]
fn the_journal_and_tail_readers_take_small_appends_from_memory() {
    let mut broker = Broker::journaling(1);
    let (from, position) = (broker.logs[0].log_end_offset(), broker.expected[0].written.len());
    (0..2).for_each(|_| broker.append(0, 3).unwrap());
    zero_segment(&broker, position);
    broker.flush_around(|_| Some(())).unwrap();
    broker.check(&broker.power_cut(), "from memory");
    let slice = broker.logs[0].view().read(from, Offset::MAX, 1 << 20, true).unwrap();
    assert_eq!(slice.read().unwrap(), broker.expected[0].written[position..]);
    assert_eq!(thalweg_storage::without_tail_buffer(|| slice.read()).unwrap(), vec![0; slice.len]);
    (0..2).for_each(|_| broker.maintain().unwrap());
    assert_eq!(slice.read().unwrap(), vec![0; slice.len], "an idle log is read from its file");
}

#[test]
fn a_failed_directory_drops_its_buffered_appends() {
    let mut broker = Broker::journaling(1);
    let slice = broker.logs[0].view().read(Offset::ZERO, Offset::MAX, 1 << 20, true).unwrap();
    zero_segment(&broker, 0);
    assert_eq!(slice.read().unwrap(), broker.expected[0].written);
    broker.disk.inject(Fault { operation: Operation::SyncData, skip: 0, error: io::ErrorKind::Other, short: 0 });
    assert_eq!(broker.round(), None);
    assert_eq!(slice.read().unwrap(), vec![0; slice.len]);
}

/// Entries too large for the tail buffer, between small ones and flushes that sync the segment although they have an entry.
/// The later ones are compressed, and a release that cannot read those must find another version.
#[test]
fn a_power_cut_keeps_medium_flushes_whichever_way_they_went() {
    let run = |broker: &mut Broker| {
        broker.dir.start_journal(77, 4 << 20).ok()?;
        for step in 0..7 {
            if step == 3 {
                assert_eq!(broker.saved_bytes, 0);
                broker.dir.allow_journal_compression().ok()?;
            }
            (0..3).try_for_each(|index| broker.append(index, if step == 1 { 1 } else { 1200 }))?;
            if step == 3 {
                let ticket = broker.logs[0].flush_ticket()?;
                assert!(ticket.journal_bytes() > Some(32 << 10));
                broker.logs[0].flushed(ticket.sync()).ok()?;
                broker.expected[0].durable = broker.expected[0].written.len();
            }
            broker.flush_around(|_| Some(()))?;
            if step >= 3 {
                broker.maintain()?;
            }
        }
        Some(())
    };
    let mut state = 9;
    for stop in 0.. {
        let mut broker = Broker::new(3, 1 << 20);
        broker.disk.power_off_after(stop);
        let is_finished = run(&mut broker).is_some();
        broker.check(&broker.power_cut(), &format!("operation {stop}"));
        broker.check(&torn(&broker.disk, &mut state), &format!("operation {stop}"));
        if broker.saved_bytes > 0 {
            let meta = broker.power_cut().contents(&dir_path().join("meta.properties")).unwrap();
            assert!(meta.starts_with(b"version=1002\n"), "operation {stop}");
        }
        if is_finished {
            assert_eq!(broker.journaled_count, 17);
            assert!(broker.saved_bytes > 100_000, "{}", broker.saved_bytes);
            break;
        }
        assert!(stop < 1000, "the history fails without a fault");
    }
}

#[test]
fn compressed_frames_are_bounded_by_the_bytes_of_their_replay() {
    let mut broker = Broker::new(1, 1 << 30);
    broker.dir.start_journal(77, 1 << 20).unwrap();
    broker.dir.allow_journal_compression().unwrap();
    for _ in 0..30 {
        broker.append(0, 1200).and_then(|()| broker.flush_around(|_| Some(()))).unwrap();
    }
    let journaled_bytes = broker.journaled_count * broker.expected[0].written.len() / 30;
    assert!((400 << 10..=512 << 10).contains(&journaled_bytes), "{journaled_bytes}");
    assert!(broker.journal_bytes() < journaled_bytes * 3 / 4, "{}", broker.journal_bytes());
    broker.check(&broker.power_cut(), "full");

    broker.shut_down().unwrap();
    assert!(broker.power_cut().contents(&dir_path().join("meta.properties")).unwrap().starts_with(b"version=1\n"));
}

/// Method: one more sync than the roll needs would fail.
#[test]
fn a_roll_syncs_its_segment_once_and_only_if_the_segment_lacks_records() {
    for (is_journaled, is_flushed, skip) in [(true, true, 1), (true, false, 1), (false, false, 1), (false, true, 0)] {
        let mut broker = if is_journaled { Broker::journaling(1) } else { Broker::new(1, 1 << 20) };
        if is_flushed { broker.round() } else { broker.append(0, 1) }.unwrap();
        broker.disk.inject(Fault { operation: Operation::SyncData, skip, error: io::ErrorKind::Other, short: 0 });
        broker.logs[0].roll_unless_empty(thalweg_model::Timestamp(1000)).unwrap();
        let sealed = broker.power_cut().contents(&partition_path("00000000000000000000.log")).unwrap();
        assert_eq!(sealed, broker.expected[0].written, "journaled: {is_journaled}, flushed: {is_flushed}");
    }
}
