//! Records with old timestamps age from their arrival (REPLICATION W8).

use thalweg_model::clock::TimeBounds;
use thalweg_model::late::LateRange;
use thalweg_model::{LeaderEpoch, MonoTime, Offset, Timestamp};
use thalweg_storage::cleaner::{CleanerConfig, CleanerInput};
use thalweg_storage::{AppendOrigin, BatchArrivals, LogConfig, LogDir, PartitionLog};
use thalweg_wire::batch::Batches;
use thalweg_wire::compression::Compression;
use thalweg_wire::records::RecordBatchBuilder;
use thalweg_world::disk::{SimDisk, Survival};

use crate::support::*;

const HOUR: i64 = 3_600_000;
const START: i64 = 1_800_000_000_000;
const OLD: i64 = START - 720 * HOUR;
const FILE: &str = "thalweg.late";

/// Rolls every two hours, and keeps ten. Times are hours after [`START`].
struct Replica {
    disk: SimDisk,
    log: PartitionLog,
    dir: LogDir,
    started_at: i64,
}

fn config() -> LogConfig {
    LogConfig { segment_ms: 2 * HOUR, retention_ms: 10 * HOUR, ..LogConfig::default() }
}

fn at(hour: i64) -> Timestamp {
    Timestamp(START + hour * HOUR)
}

impl Replica {
    fn before_upgrade() -> Replica {
        let (disk, dir, log) = new_log(config());
        Replica { disk, log, dir, started_at: 0 }
    }

    fn new() -> Replica {
        let mut replica = Replica::before_upgrade();
        replica.log.enable_late_ranges();
        replica
    }

    fn open(disk: SimDisk, hour: i64) -> Replica {
        let dir = open_dir(&disk).unwrap();
        let mut log = open_log(&dir, config()).unwrap();
        log.date_unlisted(at(hour));
        log.enable_late_ranges();
        Replica { disk, log, dir, started_at: hour }
    }

    fn restart(self, hour: i64) -> Replica {
        self.log.close().unwrap();
        drop(self.dir);
        Replica::open(self.disk, hour)
    }

    fn kill(self, hour: i64) -> Replica {
        Replica::open(self.disk.fork(), hour)
    }

    fn cut_power(mut self, hour: i64) -> Replica {
        flush(&mut self.log);
        Replica::open(self.disk.crash(&mut |_| Survival::Lost), hour)
    }

    fn batch(&self, timestamp: i64) -> Vec<u8> {
        let mut builder = RecordBatchBuilder::new(Compression::None);
        builder.append(Timestamp(timestamp), Some(b"key"), Some(b"value"), &[]);
        builder.at(self.log.log_end_offset(), LeaderEpoch(0)).build().unwrap().to_vec()
    }

    fn write(&mut self, hour: i64, timestamp: i64) {
        self.log.append(&self.batch(timestamp), at(hour), LeaderEpoch(0), AppendOrigin::Client).unwrap();
    }

    fn copy(&self, hour: i64) -> Replica {
        let (view, mut copy) = (self.log.view(), Replica::before_upgrade());
        let bytes = contents(&view);
        let batches = Vec::from_iter(Batches::new(&bytes).map(|batch| batch.unwrap().1));
        let results = copy.log.append_copied(&batches, at(hour), &view.late_ranges(Offset::ZERO..Offset::MAX));
        assert!(results.iter().all(Result::is_ok));
        copy
    }

    /// Returns the log start.
    fn check(&mut self, hour: i64) -> i64 {
        self.check_by_clock(hour, at(hour))
    }

    fn check_by_clock(&mut self, hour: i64, now: Timestamp) -> i64 {
        let (end, mono) = (self.log.log_end_offset(), MonoTime::ZERO.plus_ms(((hour - self.started_at) * HOUR) as u64));
        self.log.note_arrivals(TimeBounds::exact(now), mono, end);
        self.log.roll_if_due(now).unwrap();
        self.log.apply_retention(now, end, Offset::MAX..).unwrap();
        self.log.log_start_offset().0
    }

    fn has_file(&self) -> bool {
        self.disk.contents(&partition_path(FILE)).is_ok()
    }
}

#[test]
fn a_backfill_lasts_for_the_retention_and_then_leaves_no_file() {
    for timestamp in [OLD, 0, -1, START - 9 * HOUR] {
        let mut replica = Replica::new();
        replica.write(0, timestamp);
        assert_eq!([0, 10, 11, 12].map(|hour| replica.check(hour)), [0, 0, 1, 1], "{timestamp}");
        assert!(!replica.has_file());
    }
}

#[test]
fn timely_records_need_no_file() {
    let mut replica = Replica::new();
    replica.write(0, START - 5_000);
    assert_eq!((replica.check(1), replica.has_file()), (0, false));
}

#[test]
fn records_from_before_the_upgrade_age_by_their_timestamps() {
    let mut replica = Replica::before_upgrade();
    replica.write(0, OLD);
    assert!(!replica.has_file());
    let mut replica = replica.restart(3);
    replica.write(3, OLD);
    assert_eq!(replica.copy(4).check(4), 1);
    assert_eq!(replica.cut_power(4).check(4), 1);
}

#[test]
fn the_basis_can_change_in_both_directions() {
    let by_timestamps = LogConfig { counts_arrival: false, ..config() };
    let mut replica = Replica::new();
    replica.log.set_config(by_timestamps.clone());
    replica.write(0, OLD);
    replica.log.set_config(config());
    assert_eq!(replica.check(1), 0);
    replica.log.set_config(by_timestamps);
    assert_eq!(replica.check(1), 1);
}

#[test]
fn a_restart_keeps_the_age() {
    for is_clean in [true, false] {
        let mut replica = Replica::new();
        replica.write(0, OLD);
        let mut replica = match is_clean {
            true => replica.restart(5),
            false => (replica.check(1), replica.kill(5)).1,
        };
        assert_eq!([10, 11].map(|hour| replica.check(hour)), [0, 1], "{is_clean}");
    }
}

#[test]
fn records_whose_arrival_is_lost_age_from_the_next_start() {
    let losses: [fn(Replica) -> Replica; 3] = [
        |replica| replica.kill(5),
        |replica| replica.cut_power(5),
        |mut replica| {
            replica.check(0);
            replica.disk.corrupt(&partition_path(FILE), |bytes| bytes[4] ^= 1).unwrap();
            replica.kill(5)
        },
    ];
    for (number, lose) in losses.into_iter().enumerate() {
        let mut replica = Replica::new();
        replica.write(0, OLD);
        let mut replica = lose(replica);
        assert_eq!([5, 15, 16].map(|hour| replica.check(hour)), [0, 0, 1], "{number}");
    }
}

/// Method: the file lists offset 1 as timely. A late record then takes that offset.
#[test]
fn a_record_does_not_inherit_the_age_of_a_lost_one() {
    let losses: [fn(Replica) -> Replica; 2] = [
        |mut replica| {
            replica.log.truncate_to(Offset(1)).unwrap();
            replica
        },
        |mut replica| {
            // A later sync would repeat the pending writes.
            flush(&mut replica.log);
            let (disk, path) = (replica.disk.fork(), partition_path("00000000000000000000.log"));
            disk.corrupt(&path, |bytes| bytes.truncate(bytes.len() / 2)).unwrap();
            Replica::open(disk, 0)
        },
    ];
    for lose in losses {
        let mut replica = Replica::new();
        replica.write(0, OLD);
        replica.write(0, START);
        replica.check(0);
        let mut replica = lose(replica);
        replica.write(9, OLD);
        let mut replica = replica.cut_power(9);
        assert_eq!([19, 20].map(|hour| replica.check(hour)), [1, 2]);
    }
}

#[test]
fn copies_of_copies_expire_with_the_original() {
    let mut original = Replica::new();
    (0..10).for_each(|hour| original.write(hour, OLD));
    let mut copy = original.copy(9).copy(10);
    let starts = Vec::from_iter((10..21).map(|hour| [original.check(hour), copy.check(hour)]));
    assert_eq!(starts, [0, 0, 2, 2, 4, 4, 6, 6, 8, 8, 10].map(|start| [start; 2]));
}

#[test]
fn a_link_takes_the_sources_arrival_and_otherwise_dates_only_live_records() {
    let named = [LateRange::new(Offset(0)..Offset(1), at(-4))];
    for (late, is_live, arrival) in [(&named[..], true, Some(at(-4))), (&[], true, Some(at(0))), (&[], false, None)] {
        for (mut replica, arrival) in [(Replica::new(), arrival), (Replica::before_upgrade(), None)] {
            let batch = replica.batch(OLD);
            let results = replica.log.append_linked(&[&batch], at(0), LeaderEpoch(0), BatchArrivals { late, is_live });
            assert!(results[0].is_ok());
            assert_eq!(replica.log.view().last_arrival(Offset(0)..Offset(1)), arrival);
        }
    }
}

#[test]
fn an_arrival_by_a_clock_that_was_ahead_does_not_stop_expiry() {
    let mut replica = Replica::new();
    replica.write(9_000, START);
    // The first check finds the arrival in the future, and the second stores its own observation.
    assert_eq!([0, 1].map(|hour| replica.check(hour)), [0, 0]);
    let mut replica = replica.restart(6);
    assert_eq!([10, 11].map(|hour| replica.check(hour)), [0, 1]);
}

#[test]
fn a_follower_whose_clock_was_behind_keeps_the_leaders_time() {
    let mut leader = Replica::new();
    leader.write(0, OLD - 720 * HOUR);
    let mut follower = leader.copy(-720);
    assert_eq!(follower.check_by_clock(0, at(-720)), 0);
    let mut follower = follower.restart(1);
    assert_eq!([10, 11].map(|hour| follower.check(hour)), [0, 1]);
}

#[test]
fn the_minimum_compaction_lag_counts_from_the_arrival() {
    let mut replica = Replica::new();
    replica.log.set_config(LogConfig { compact: true, delete: false, ..config() });
    (0..2).for_each(|_| replica.write(0, OLD));
    replica.check(2);
    flush(&mut replica.log);
    let config =
        CleanerConfig { min_dirty_ratio: 0.0, min_lag_ms: 5 * HOUR, max_lag_ms: i64::MAX, delete_retention_ms: 0 };
    let cleanable = [4, 5].map(|hour| {
        let (high_watermark, removal_offset) = (Offset::MAX, Offset::MAX);
        let input = CleanerInput { config, now: at(hour), high_watermark, removal_offset, is_forced: true };
        replica.log.cleaner_status(&input).unwrap().cleanable_offset
    });
    assert_eq!(cleanable, [Offset(0), Offset(2)]);
}
