//! Cleaning under power cuts, shortages, disk errors, damage and concurrent changes of the log.

use std::io::ErrorKind;
use std::ops::ControlFlow;
use std::sync::Arc;

use thalweg_model::{LeaderEpoch, Offset, Timestamp};
use thalweg_storage::cleaner::CleanError;
use thalweg_storage::{Disposal, LogConfig, LogDirConfig, OpenError};
use thalweg_wire::batch::{BATCH_HEADER_BYTES, BatchHeader};
use thalweg_wire::compression::{Compression, compress};
use thalweg_wire::records::{RecordBatchBuilder, replace_header};
use thalweg_world::Shortage;
use thalweg_world::disk::{Disk, Fault, OpenMode, Operation, SimDisk, Survival};

use super::harness::{Random, Replica, compacted, file, in_txn, keyed, table};
use crate::support::{dir_path, marker, open_dir, open_log, small_config, tp};

/// Two groups of segments, with a tombstone and an aborted transaction that span both.
fn history() -> SimDisk {
    let mut replica = Replica::with(&["a bc"]);
    replica.log.mark_log_start().unwrap();
    replica.append(in_txn(1, 0, "b"));
    replica.roll();
    replica.dir.write_checkpoints().unwrap();
    replica.log.begin_epoch(LeaderEpoch(1)).unwrap();
    for batch in [marker(1, 0, false), in_txn(1, 1, "d"), marker(1, 0, true)] {
        replica.append(batch);
    }
    replica.write("A c");
    replica.roll();
    replica.disk
}

fn open(disk: SimDisk) -> Replica {
    let mut replica = Replica::open(disk);
    replica.log.set_config(LogConfig { segment_bytes: 300, ..compacted() });
    replica.input.config.delete_retention_ms = 0;
    replica
}

fn check_content(replica: &Replica) {
    assert_eq!(table(replica.committed()).values().map(|record| record.offset.0).collect::<Vec<_>>(), [1, 8, 5]);
    assert_eq!(replica.log.view().epoch_end_offset(LeaderEpoch(0)), Some((LeaderEpoch(0), Offset(4))));
}

fn check_and_finish(mut replica: Replica) {
    check_content(&replica);
    replica.scrub();
    assert_eq!((replica.files(".cleaned"), replica.files(".swap")), (vec![], vec![]));
    replica.clean().unwrap();
    assert_eq!(replica.text(), "b1 d5 c8");
}

/// The disk after a kill, and after power cuts that keep each subset of the pending operations, or `count_max` random ones.
fn crashes(disk: &SimDisk, count_max: usize) -> Vec<SimDisk> {
    let (subsets, mut random) = (1 << disk.pending().len().min(30), Random(disk.operation_count()));
    let masks = (0..count_max.min(subsets)).map(|mask| if subsets <= count_max { mask } else { random.below(subsets) });
    let cut =
        |mask: usize| disk.crash(&mut |at| if mask >> (at % 30) & 1 == 1 { Survival::Kept } else { Survival::Lost });
    masks.map(cut).chain([disk.fork()]).collect()
}

/// The disks on which cleaning was stopped before each of its operations.
fn interrupted() -> impl Iterator<Item = SimDisk> {
    let disk = history();
    (0..).map_while(move |step| {
        let mut replica = open(disk.fork());
        replica.disk.power_off_after(step);
        replica.clean().is_err().then_some(replica.disk)
    })
}

#[test]
fn a_power_cut_at_any_step_of_cleaning_loses_and_revives_nothing() {
    let count = interrupted().flat_map(|disk| crashes(&disk, 32)).map(|disk| check_and_finish(open(disk))).count();
    println!("{count} states");
    assert!(count > 500, "{count}");
}

#[test]
fn a_power_cut_during_the_recovery_of_a_swap_loses_nothing() {
    let mut count = 0;
    for disk in interrupted().filter(|disk| disk.dump().keys().any(|path| path.to_string_lossy().ends_with(".swap"))) {
        for step in 0.. {
            let disk = disk.fork();
            let dir = open_dir(&disk).unwrap();
            disk.power_off_after(step);
            if open_log(&dir, small_config()).is_ok() {
                break;
            }
            for disk in crashes(&disk, 4) {
                check_content(&open(disk));
                count += 1;
            }
        }
    }
    println!("{count} states");
    assert!(count > 500, "{count}");
}

/// Calls `check` after each occurrence of each operation has failed.
fn with_each_fault(operations: &[Operation], error: ErrorKind, check: impl Fn(Replica, CleanError)) {
    let disk = history();
    for operation in operations {
        for skip in 0.. {
            let mut replica = open(disk.fork());
            replica.disk.inject(Fault { operation: *operation, skip, error, short: 5 });
            let Err(error) = replica.clean() else {
                assert!(skip > 5, "{operation:?} {skip}");
                break;
            };
            check_content(&replica);
            check_and_finish(open(replica.disk.crash(&mut |_| Survival::Lost)));
            check(replica, error);
        }
    }
}

#[test]
fn a_full_disk_at_any_step_leaves_the_log_usable() {
    let operations = [Operation::Create, Operation::Write, Operation::Rename, Operation::Remove];
    with_each_fault(&operations, ErrorKind::StorageFull, |mut replica, error| {
        assert!(matches!(error, CleanError::Shortage(Shortage::Space)), "{error}");
        assert!(!matches!(replica.log.snapshot().check_files(), Err(thalweg_storage::ScrubError::Damaged(_))));
        replica.log.close_sealed();
        check_content(&replica);
        replica.log.check_room().unwrap();
        check_and_finish(replica);
    });
}

#[test]
fn a_failed_sync_is_not_retried() {
    with_each_fault(&[Operation::SyncData, Operation::SyncDir], ErrorKind::StorageFull, |mut replica, error| {
        let count = replica.disk.operation_count();
        assert!(matches!((error, replica.clean()), (CleanError::LogDirOffline, Err(CleanError::LogDirOffline))));
        assert_eq!(replica.disk.operation_count(), count);
    });
}

#[test]
fn the_cleaner_uses_half_of_the_reserve_of_a_full_disk() {
    let (mut replica, reserve) = (open(history().fork()), LogDirConfig::default().reserve_bytes);
    replica.disk.set_free_bytes(reserve / 2);
    assert!(matches!(replica.clean(), Err(CleanError::Shortage(Shortage::Space))));
    replica.disk.set_free_bytes(reserve - 1);
    check_and_finish(replica);
}

#[test]
fn a_job_can_be_cancelled_at_each_report() {
    for allowed in 0.. {
        let (mut replica, mut calls) = (open(history().fork()), 0..allowed);
        match replica
            .job()
            .run(1000, &mut |_| calls.next().map_or(ControlFlow::Break(()), |_| ControlFlow::Continue(())))
        {
            Err(error) => assert!(matches!(error, CleanError::Cancelled)),
            Ok(_) => return assert!(allowed > 3),
        }
        check_and_finish(replica);
    }
}

#[test]
fn a_changed_byte_is_reported_and_gets_no_new_checksum() {
    let disk = Replica::with(&["ab c", "a"]).disk;
    for at in 0..disk.contents(&file(0, ".log")).unwrap().len() {
        let mut replica = Replica::open(disk.fork());
        replica.disk.corrupt(&file(0, ".log"), |bytes| bytes[at] ^= 0x41).unwrap();
        let before = replica.disk.dump();
        assert!(matches!(replica.clean(), Err(CleanError::Damaged(damage)) if replica.log.confirms(&damage)), "{at}");
        assert_eq!(replica.disk.dump(), before);
    }
}

#[test]
fn undecodable_records_with_a_valid_checksum_stop_only_the_job() {
    let clean = |mut batch: Vec<u8>| {
        let header = BatchHeader { length: batch.len() as i32 - 12, ..BatchHeader::read(&batch).unwrap() };
        replace_header(&mut batch, &header);
        let mut replica = Replica::new();
        replica.log.set_config(LogConfig { segment_bytes: 1 << 20, ..compacted() });
        replica.append(batch);
        replica.roll();
        replica.clean().err().inspect(|error| assert!(matches!(error, CleanError::Uncleanable { .. }), "{error}"))
    };
    let batch = |codec| keyed(RecordBatchBuilder::new(codec), "aBa", Timestamp(1));
    let plain = batch(Compression::None);
    let changed = (BATCH_HEADER_BYTES..plain.len()).map(|at| [&plain[..at], &[0xFF], &plain[at + 1..]].concat());
    assert!(changed.filter_map(clean).count() >= 9);
    let zeros = compress(Compression::Zstd, &vec![0; 1 << 20]).unwrap().repeat(129);
    let error = clean([batch(Compression::Zstd), zeros].concat()).unwrap().to_string();
    assert!(error.contains("more than 134217728 bytes"), "{error}");
}

#[test]
fn a_checkpoint_that_is_too_high_revives_no_deleted_key() {
    let mut replica = Replica::with(&["a b"]);
    replica.clean().unwrap();
    replica.write("A c");
    replica.roll();
    let path = dir_path().join("cleaner-offset-checkpoint");
    replica.disk.corrupt(&path, |bytes| *bytes = b"0\n1\ntopic 0 4\n".to_vec()).unwrap();
    let mut replica = open(replica.disk.fork());
    replica.clean().unwrap();
    assert_eq!(replica.text(), "b1 c3");
}

#[test]
fn an_old_snapshot_does_not_reopen_a_transaction_whose_marker_was_removed() {
    let mut replica = Replica::new();
    replica.log.set_config(LogConfig { producer_count_max: 1, ..compacted() });
    replica.append(in_txn(1, 0, "a"));
    replica.roll();
    replica.dir.write_checkpoints().unwrap();
    for batch in [marker(1, 0, true), in_txn(2, 0, "b"), marker(2, 0, true)] {
        replica.append(batch);
    }
    replica.roll();
    let mut replica = replica.unmerged();
    replica.input.config.delete_retention_ms = 0;
    replica.clean().unwrap();
    assert_eq!(replica.headers().len(), 3);
    assert_eq!(Replica::open(replica.disk.fork()).text(), "a0 b2");
}

#[test]
fn a_lost_transaction_index_does_not_commit_aborted_records() {
    let replica = open(history().fork());
    replica.dir.write_checkpoints().unwrap();
    replica.disk.remove_file(&file(4, ".txnindex")).unwrap();
    // A snapshot of Kafka has no digest by which recovery would notice the loss.
    let remove_digest = |bytes: &mut Vec<u8>| {
        bytes.truncate(bytes.len() - 16);
        let crc = crc32c::crc32c(&bytes[6..]);
        bytes[2..6].copy_from_slice(&crc.to_be_bytes());
    };
    replica.disk.corrupt(&file(9, ".snapshot"), remove_digest).unwrap();
    let mut replica = open(replica.disk.fork());
    replica.input.high_watermark = Offset(4);
    assert!(matches!(replica.clean(), Err(CleanError::Uncleanable { .. })));
    replica.files(".snapshot").iter().for_each(|path| replica.disk.remove_file(path).unwrap());
    check_and_finish(open(replica.disk.fork()));
}

#[test]
fn a_job_is_void_after_the_log_has_changed() {
    type Change = fn(Replica) -> Replica;
    let changes: [(Change, &str); 4] = [
        (
            |mut replica| {
                replica.log.truncate_to(Offset(2)).unwrap();
                replica
            },
            "a0 b1",
        ),
        (
            |mut replica| {
                replica.log.set_config(small_config());
                replica
            },
            "a0 b1 a2",
        ),
        (
            |mut replica| {
                replica.log.advance_log_start(Offset(2)).unwrap();
                replica.log.apply_retention(Timestamp(0), Offset::MAX, Offset::MAX..).unwrap();
                replica
            },
            "a2",
        ),
        (
            |mut replica| {
                drop(replica.log);
                replica.dir.remove_partition(&tp(), Disposal::Delete).unwrap();
                replica.dir.deleted().unwrap().iter().for_each(|path| replica.disk.remove_dir_all(path).unwrap());
                replica.log = open_log(&replica.dir, compacted()).unwrap();
                replica.write("x");
                replica
            },
            "x0",
        ),
    ];
    for (change, expected) in changes {
        for has_run in [false, true] {
            let mut replica = Replica::with(&["a b", "a"]);
            let job = replica.job();
            assert!(replica.log.cleaning_job(&replica.input).unwrap().is_none());
            let step;
            if has_run {
                step = replica.run(job);
                replica = change(replica);
            } else {
                replica = change(replica);
                step = replica.run(job);
            }
            assert!(matches!(step.and_then(|step| replica.log.install_cleaned(step)), Err(CleanError::Stale)));
            assert_eq!((replica.text().as_str(), replica.files(".cleaned")), (expected, vec![]));
        }
    }
}

/// A log of `a0 b1 a2 c3` beside a `.log.swap` that lacks the first batch, as Kafka leaves it: without a gap marker.
fn with_swap_of_kafka() -> SimDisk {
    let disk = Replica::with(&["a b", "a", "c"]).disk.fork();
    let bytes = [0, 2].map(|base| disk.contents(&file(base, ".log")).unwrap()).concat();
    disk.open(&file(0, ".log.swap"), OpenMode::CreateNew).unwrap().write_at(&bytes[bytes.len() / 3..], 0).unwrap();
    disk
}

#[test]
fn a_swap_of_kafka_is_completed_unless_a_cleaned_file_is_left() {
    for (index, expected) in [(".index.swap", "b1 a2 c3"), (".index.cleaned", "a0 b1 a2 c3")] {
        let disk = with_swap_of_kafka();
        disk.open(&file(0, index), OpenMode::CreateNew).unwrap();
        let replica = Replica::open_uncompacted(disk);
        assert_eq!((replica.text().as_str(), replica.files(".swap")), (expected, vec![]));
        replica.scrub();
    }
}

#[test]
fn a_damaged_swap_file_replaces_no_segment() {
    let disk = with_swap_of_kafka();
    disk.corrupt(&file(0, ".log.swap"), |bytes| bytes[70] ^= 1).unwrap();
    let logs = || [0, 2].map(|base| Arc::clone(&disk.dump()[&file(base, ".log")]));
    let before = logs();
    assert!(matches!(open_log(&open_dir(&disk).unwrap(), compacted()), Err(OpenError::Corrupt { .. })));
    assert_eq!(logs(), before);
}
