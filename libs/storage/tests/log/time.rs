//! Retention, rolling and lookups with timestamps that are past, future, missing or unordered (REPLICATION 3.12).

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use thalweg_model::clock::TimeBounds;
use thalweg_model::{LeaderEpoch, MonoTime, Offset, Timestamp};
use thalweg_storage::{AppendOrigin, LogConfig, LogDir, PartitionLog};
use thalweg_wire::compression::Compression;
use thalweg_wire::records::RecordBatchBuilder;
use thalweg_world::disk::{Disk, OpenMode, SimDisk};

use crate::support::*;

const HOUR: i64 = 3_600_000;
const START: i64 = 1_800_000_000_000;
const FUTURE: i64 = 4_000_000_000_000;

struct Replica {
    disk: SimDisk,
    open: Option<(PartitionLog, LogDir)>,
    config: LogConfig,
    now: i64,
    started_at: i64,
}

impl Replica {
    fn new(config: LogConfig) -> Replica {
        let (disk, dir, log) = new_log(config.clone());
        Replica { disk, open: Some((log, dir)), config, now: START, started_at: START }
    }

    fn log(&mut self) -> &mut PartitionLog {
        &mut self.open.as_mut().unwrap().0
    }

    fn append(&mut self, timestamps: &[i64], origin: AppendOrigin) {
        let mut builder = RecordBatchBuilder::new(Compression::None);
        for timestamp in timestamps {
            builder.append(Timestamp(*timestamp), Some(b"key"), Some(b"value"), &[]);
        }
        let (batch, now) = (builder.at(self.log().log_end_offset(), LeaderEpoch(0)).build().unwrap(), self.now);
        self.log().append(&batch, Timestamp(now), LeaderEpoch(0), origin).unwrap();
    }

    fn restart(&mut self, is_clean: bool) {
        let (log, dir) = self.open.take().unwrap();
        dir.write_checkpoints().unwrap();
        if is_clean {
            log.close().unwrap();
        } else {
            drop(log);
        }
        drop(dir);
        let dir = open_dir(&self.disk).unwrap();
        (self.open, self.started_at) = (Some((open_log(&dir, self.config.clone()).unwrap(), dir)), self.now);
    }

    /// Does what a leader does `ms` later, and returns the log start.
    fn retain_after(&mut self, ms: i64) -> i64 {
        self.now += ms;
        let (now, mono) = (Timestamp(self.now), MonoTime::ZERO.plus_ms((self.now - self.started_at) as u64));
        let (end, log) = (self.log().log_end_offset(), self.log());
        log.note_arrivals(TimeBounds::exact(now), mono, end);
        log.roll_if_due(now).unwrap();
        log.apply_retention(now, end, Offset::MAX..).unwrap();
        log.log_start_offset().0
    }
}

fn hours(segment_hours: i64, retention_hours: i64) -> LogConfig {
    LogConfig { segment_ms: segment_hours * HOUR, retention_ms: retention_hours * HOUR, ..LogConfig::default() }
}

#[test]
fn an_old_file_time_deletes_nothing() {
    for timestamp in [START, START + HOUR / 2, -1] {
        let mut replica = Replica::new(hours(100, 10));
        replica.append(&[timestamp], AppendOrigin::Client);
        let file = replica.disk.open(&partition_path("00000000000000000000.log"), OpenMode::Write).unwrap();
        file.set_modified(Timestamp(START - 720 * HOUR)).unwrap();
        assert_eq!((replica.retain_after(0), replica.retain_after(9 * HOUR)), (0, 0), "{timestamp}");
        assert_eq!(replica.retain_after(2 * HOUR), 1, "{timestamp}");
    }
}

/// Goal: neither rolling nor retention starts over at a restart. Method: a write and a restart every hour.
#[test]
fn future_and_missing_timestamps_expire_by_their_arrival_across_restarts() {
    for (timestamp, is_clean) in [(FUTURE, true), (FUTURE, false), (-1, true)] {
        let mut replica = Replica::new(hours(3, 10));
        for written in 1..=40 {
            replica.append(&[timestamp], AppendOrigin::Client);
            replica.retain_after(0);
            replica.restart(is_clean);
            let kept = written - replica.retain_after(HOUR);
            assert!((written.min(10)..=14).contains(&kept), "{timestamp}: {kept} of {written} records are kept");
        }
    }
}

#[test]
fn arrival_times_from_a_clock_that_was_behind_do_not_outweigh_timestamps() {
    let mut replica = Replica::new(hours(100, 10));
    replica.now -= 720 * HOUR;
    replica.append(&[START], AppendOrigin::Replica);
    replica.retain_after(0);
    replica.now = START;
    replica.restart(true);
    assert_eq!(replica.retain_after(HOUR), 0);
}

#[test]
fn a_copy_expires_like_the_log_that_it_copies() {
    let (mut written, mut copy) = (Replica::new(hours(2, 10)), Replica::new(hours(2, 10)));
    for hour in 0..10 {
        written.append(&[START + hour * HOUR], AppendOrigin::Client);
        written.retain_after(HOUR);
    }
    copy.now = written.now;
    (0..10).for_each(|hour| copy.append(&[START + hour * HOUR], AppendOrigin::Replica));
    for _ in 0..12 {
        assert_eq!(copy.retain_after(HOUR), written.retain_after(HOUR));
    }
    assert_eq!(copy.log().log_start_offset(), Offset(10));
}

#[test]
fn a_copy_of_years_of_timestamps_has_no_more_segments_than_retention_needs() {
    let mut copy = Replica::new(hours(2, 10));
    (-500..500).for_each(|step| copy.append(&[START + step * 100 * HOUR], AppendOrigin::Replica));
    assert_eq!(copy.log().explain_retention(Timestamp(START), Offset::ZERO).unwrap().len(), 2);
}

#[test]
fn a_follower_deletes_only_below_the_log_start() {
    let mut follower = Replica::new(LogConfig { retention_bytes: 0, ..hours(1, 10) });
    (-3..0).for_each(|hour| follower.append(&[START + hour * HOUR], AppendOrigin::Replica));
    assert_eq!(follower.log().delete_below_start(Timestamp(FUTURE), Offset(3)).unwrap().len(), 0);
    follower.log().advance_log_start(Offset(2)).unwrap();
    assert_eq!(follower.log().delete_below_start(Timestamp(FUTURE), Offset(3)).unwrap().len(), 2);
}

#[derive(Clone, Debug)]
enum Step {
    Append(Vec<i64>),
    /// Records to trim.
    Trim(i64),
    Restart(bool),
}

fn step() -> impl Strategy<Value = Step> {
    let timestamp = prop_oneof![8 => START..START + 50, 1 => 0..5_i64, 1 => FUTURE..FUTURE + 50];
    prop_oneof![
        8 => prop::collection::vec(timestamp, 1..5).prop_map(Step::Append),
        2 => (1..12_i64).prop_map(Step::Trim),
        1 => any::<bool>().prop_map(Step::Restart),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]
    #[test]
    fn lookups_by_time_equal_a_scan(steps in prop::collection::vec(step(), 1..60), hidden in 0..3_i64) {
        let mut replica = Replica::new(LogConfig { segment_bytes: 700, ..small_config() });
        let mut timestamps = Vec::new();
        for step in steps {
            match step {
                Step::Append(batch) => {
                    replica.append(&batch, AppendOrigin::Client);
                    timestamps.extend(batch);
                }
                Step::Trim(count) => {
                    let to = replica.log().log_start_offset().plus(count).min(replica.log().log_end_offset());
                    replica.log().advance_log_start(to).unwrap();
                }
                Step::Restart(is_clean) => replica.restart(is_clean),
            }
            let view = replica.log().view();
            let bound = view.log_end_offset().plus(-hidden);
            let readable = || (view.log_start_offset().0..bound.0).map(|offset| (offset, timestamps[offset as usize]));
            let first_at_least = |wanted| readable().find(|(_, timestamp)| *timestamp >= wanted);
            for wanted in [0, 3, START + 10, START + 45, START + 50, FUTURE + 25, FUTURE + 50] {
                let found = view.offset_for_timestamp(Timestamp(wanted), bound).unwrap();
                prop_assert_eq!(found.map(|found| (found.offset.0, found.timestamp.0)), first_at_least(wanted));
            }
            let largest = readable().map(|(_, timestamp)| timestamp).max().and_then(first_at_least);
            let found = view.max_timestamp(bound).unwrap();
            prop_assert_eq!(found.map(|found| (found.offset.0, found.timestamp.0)), largest);
        }
    }
}
