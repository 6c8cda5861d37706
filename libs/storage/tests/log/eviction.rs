//! Removing uploaded and expired segments on another thread than the writer's (REPLICATION S4).

use std::io;

use thalweg_model::{Offset, Timestamp};
use thalweg_storage::{Eviction, LogConfig, LogDir, PartitionLog};
use thalweg_world::disk::{Fault, Operation, SimDisk, Survival};

use crate::support::*;

const END: Offset = Offset(60);

fn config() -> LogConfig {
    LogConfig { retention_ms: -1, ..small_config() }
}

/// Several segments, of which the active one is in the journal.
fn full_log() -> (SimDisk, LogDir, PartitionLog) {
    let (disk, dir, mut log) = new_log(config());
    dir.start_journal(77, 64 << 10).unwrap();
    log.mark_log_start().unwrap();
    for tag in 0..30 {
        append(&mut log, batch(tag, 2)).unwrap();
        flush(&mut log);
    }
    assert!(log.view().segment_count() > 2);
    (disk, dir, log)
}

fn evict(log: &mut PartitionLog, end: Offset) -> Option<Eviction> {
    log.evict(Timestamp(1000), end, &LogConfig { retention_bytes: 0, ..config() }).ok()?
}

fn count_files(disk: &SimDisk, suffix: &str) -> usize {
    disk.dump().keys().filter(|path| path.to_string_lossy().ends_with(suffix)).count()
}

#[test]
fn only_whole_segments_below_the_end_go() {
    let (disk, _dir, mut log) = full_log();
    let (count, eviction) = (log.view().segment_count(), evict(&mut log, END.plus(-1)).unwrap());
    assert_eq!((eviction.segment_count(), eviction.syncs_active_segment()), (count - 1, false));
    assert_eq!((eviction.finish().len(), count_files(&disk, ".log")), (count - 1, 1));
    assert!(log.log_start_offset() < END && evict(&mut log, END.plus(-1)).is_none());
}

/// Method: the next sync of each kind fails, and the log is then no longer usable.
#[test]
fn the_writer_syncs_nothing_even_to_evict_the_active_segment() {
    for (operation, round) in [Operation::SyncData, Operation::SyncDir].into_iter().flat_map(|one| [(one, 0), (one, 1)])
    {
        let (disk, dir, mut log) = full_log();
        if round == 1 {
            evict(&mut log, END).unwrap().finish();
        }
        disk.inject(Fault { operation, skip: 0, error: io::ErrorKind::Other, short: 0 });
        let eviction = evict(&mut log, END).unwrap();
        assert_eq!((dir.is_offline(), log.log_start_offset() == END), (false, round == 1));
        eviction.finish();
        assert_eq!(dir.is_offline(), (operation, round) != (Operation::SyncData, 1));
    }
}

#[test]
fn a_truncation_or_a_restart_completes_an_eviction_first() {
    for end in [END.plus(-2), Offset(200)] {
        let (disk, dir, mut log) = full_log();
        append(&mut log, batch(30, 2)).unwrap();
        let eviction = evict(&mut log, Offset(40)).unwrap();
        if end < END { log.truncate_to(end).map(drop) } else { log.truncate_fully_and_start_at(end) }.unwrap();
        eviction.finish();
        assert_eq!((log.log_end_offset(), count_files(&disk, ".log")), (end, log.view().segment_count()));
        assert!(!dir.is_offline());
    }
}

#[test]
fn retention_repeats_a_removal_that_a_shortage_has_refused() {
    let (disk, _dir, mut log) = full_log();
    let eviction = evict(&mut log, END.plus(-1)).unwrap();
    disk.inject(Fault { operation: Operation::Rename, skip: 0, error: io::ErrorKind::StorageFull, short: 0 });
    assert!(eviction.finish().is_empty());
    log.delete_below_start(Timestamp(1000), END).unwrap();
    assert_eq!(count_files(&disk, ".log"), 1);
}

/// Method: cut the power after each disk operation, and keep none, all or every other one of the unsynced operations. With `appends`,
/// a record is acknowledged between the writer's part and the rest.
#[test]
fn a_power_cut_leaves_a_suffix_of_the_log_with_every_flushed_record() {
    for appends in [false, true] {
        for step in 0.. {
            let (disk, dir, mut log) = full_log();
            let first = evict(&mut log, END).unwrap();
            if appends {
                append(&mut log, batch(30, 2)).unwrap();
                flush(&mut log);
            }
            let (end, newest) = (log.log_end_offset(), contents(&log.view()));
            disk.power_off_after(step);
            first.finish();
            evict(&mut log, END).map(Eviction::finish);
            for kept in [0b00, 0b01, 0b10, 0b11] {
                let disk =
                    disk.crash(&mut |at| if kept >> (at % 2) & 1 == 1 { Survival::Kept } else { Survival::Lost });
                let dir = open_dir(&disk).unwrap();
                let reopened = open_log(&dir, config()).unwrap();
                let found = contents(&reopened.view());
                assert!(reopened.log_start_offset() <= END && reopened.log_end_offset() == end, "step {step}");
                assert!(found.ends_with(&newest) || newest.ends_with(&found), "step {step}");
            }
            if !dir.is_offline() {
                assert!(step > 10, "{step}");
                break;
            }
        }
    }
}

/// The marker's removal has synced the segment once, but failed afterwards.
#[test]
fn a_roll_syncs_what_was_appended_after_an_interrupted_removal_of_the_marker() {
    let (disk, _dir, mut log) = full_log();
    disk.inject(Fault { operation: Operation::Remove, skip: 0, error: io::ErrorKind::StorageFull, short: 0 });
    log.roll_unless_empty(Timestamp(1000)).unwrap_err();
    append(&mut log, batch(30, 1)).unwrap();
    log.roll_unless_empty(Timestamp(1000)).unwrap();
    let dir = open_dir(&disk.crash(&mut |_| Survival::Lost)).unwrap();
    assert_eq!(open_log(&dir, config()).unwrap().log_end_offset(), END.plus(1));
}

/// Applies a retention that leaves only the active segment.
fn expire(log: &mut PartitionLog) -> Option<Eviction> {
    log.set_config(LogConfig { retention_bytes: 1, ..config() });
    log.defer_removal();
    assert!(log.apply_retention(Timestamp(1000), END, Offset::MAX..).unwrap().len() > 1);
    log.take_removal()
}

#[test]
fn retention_costs_the_writer_one_rename_and_one_sync() {
    let (disk, _dir, mut log) = full_log();
    let before = disk.operation_count();
    let removal = expire(&mut log).unwrap();
    assert_eq!(disk.operation_count() - before, 2);
    assert_eq!(removal.segment_count(), removal.finish().len());
    assert_eq!([".log", ".snapshot"].map(|suffix| count_files(&disk, suffix)), [1, 1]);
}

#[test]
fn retention_removes_the_files_at_once_from_a_log_without_a_start_marker() {
    let (disk, _dir, mut log) = new_log(config());
    for tag in 0..30 {
        append(&mut log, batch(tag, 2)).unwrap();
    }
    assert!(expire(&mut log).is_none());
    assert_eq!(count_files(&disk.crash(&mut |_| Survival::Lost), ".log"), 1);
}

/// Method: as for an eviction, with and without a roll between the writer's part and the rest.
#[test]
fn no_power_cut_brings_back_what_retention_deleted() {
    for append_count in [0, 15] {
        for step in 0.. {
            let (disk, dir, mut log) = full_log();
            let removal = expire(&mut log).unwrap();
            for tag in 0..append_count {
                append(&mut log, batch(tag, 2)).unwrap();
                flush(&mut log);
            }
            let expected = contents(&log.view());
            disk.power_off_after(step);
            removal.finish();
            for kept in [0b00, 0b01, 0b10, 0b11] {
                let disk =
                    disk.crash(&mut |at| if kept >> (at % 2) & 1 == 1 { Survival::Kept } else { Survival::Lost });
                let dir = open_dir(&disk).unwrap();
                assert_eq!(contents(&open_log(&dir, config()).unwrap().view()), expected, "step {step}");
            }
            if !dir.is_offline() {
                assert!(step > 8, "{step}");
                break;
            }
        }
    }
}
