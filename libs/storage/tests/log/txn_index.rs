//! Aborted transactions stay aborted whatever happens to the derived files.

use std::io::ErrorKind;
use std::path::PathBuf;

use thalweg_model::Offset;
use thalweg_storage::{AbortedTxn, LogConfig, LogDirConfig, PartitionLog};
use thalweg_world::disk::{Disk, Fault, OpenMode, Operation, SimDisk};

use crate::support::*;

/// A closed log of several segments in which two producers' transactions overlap, and its aborted transactions.
fn closed_log() -> (SimDisk, Vec<AbortedTxn>) {
    let (disk, dir, mut log) = new_log(small_config());
    log.mark_log_start().unwrap();
    for round in 0..11 {
        append(&mut log, transactional(1, 0, round * 2, 2)).unwrap();
        append(&mut log, transactional(2, 0, round, 1)).unwrap();
        append(&mut log, marker(1, 0, round % 2 == 1)).unwrap();
        append(&mut log, marker(2, 0, round % 3 != 1)).unwrap();
    }
    let expected = aborted(&log);
    assert_eq!(expected.len(), 10);
    flush(&mut log);
    dir.write_checkpoints().unwrap();
    log.close().unwrap();
    (disk, expected)
}

fn aborted(log: &PartitionLog) -> Vec<AbortedTxn> {
    log.view().aborted_transactions(Offset::ZERO, Offset::MAX).unwrap()
}

fn reopened(disk: &SimDisk) -> Vec<AbortedTxn> {
    aborted(&open_log(&open_dir(disk).unwrap(), small_config()).unwrap())
}

fn files(disk: &SimDisk, suffix: &str) -> Vec<(PathBuf, u64)> {
    let entries = disk.list(&dir_path().join("topic-0")).unwrap().into_iter();
    let found: Vec<_> = entries
        .filter(|entry| entry.name.ends_with(suffix))
        .map(|entry| (partition_path(&entry.name), entry.len))
        .collect();
    assert!(found.len() >= 3, "{found:?}");
    found
}

#[test]
fn a_lost_index_is_rebuilt_also_without_a_snapshot() {
    let (disk, expected) = closed_log();
    for (index, _) in files(&disk, ".txnindex") {
        let damaged = disk.fork();
        damaged.remove_file(&index).unwrap();
        assert_eq!(reopened(&damaged.fork()), expected, "{index:?}");
        for (snapshot, _) in files(&disk, ".snapshot") {
            let damaged = damaged.fork();
            damaged.remove_file(&snapshot).unwrap();
            assert_eq!(reopened(&damaged), expected, "{index:?} {snapshot:?}");
        }
    }
}

#[test]
fn an_index_that_is_cut_or_changed_at_any_byte_is_rebuilt() {
    let (disk, expected) = closed_log();
    for (index, len) in files(&disk, ".txnindex") {
        for position in 0..len {
            let (cut, changed) = (disk.fork(), disk.fork());
            cut.open(&index, OpenMode::Write).unwrap().set_len(position).unwrap();
            assert_eq!(reopened(&cut), expected, "{index:?} cut at {position}");
            let (file, mut byte) = (changed.open(&index, OpenMode::Write).unwrap(), [0]);
            file.read_at(&mut byte, position).unwrap();
            file.write_at(&[byte[0] ^ 1], position).unwrap();
            assert_eq!(reopened(&changed), expected, "{index:?} changed at {position}");
        }
    }
}

#[test]
fn an_index_that_is_lost_while_the_log_is_open_changes_no_read() {
    let (disk, expected) = closed_log();
    let dir = open_dir(&disk).unwrap();
    let mut log = open_log(&dir, small_config()).unwrap();
    for (index, _) in files(&disk, ".txnindex") {
        disk.remove_file(&index).unwrap();
    }
    log.close_sealed();
    assert_eq!(aborted(&log), expected);
    log.close().unwrap();
    drop(dir);
    assert_eq!(reopened(&disk), expected);
}

#[test]
fn every_range_lists_exactly_the_aborted_transactions_that_overlap_it() {
    let (disk, all) = closed_log();
    let dir = open_dir(&disk).unwrap();
    let view = open_log(&dir, small_config()).unwrap().view();
    let end = view.log_end_offset().0;
    for (from, to) in (0..end).flat_map(|from| (from + 1..=end).map(move |to| (Offset(from), Offset(to)))) {
        let expected: Vec<_> =
            all.iter().copied().filter(|txn| txn.last_offset >= from && txn.first_offset < to).collect();
        assert_eq!(view.aborted_transactions(from, to).unwrap(), expected, "{from}..{to}");
    }
}

#[test]
fn truncating_a_marker_reopens_its_transaction() {
    let (disk, mut expected) = closed_log();
    let dir = open_dir(&disk).unwrap();
    let mut log = open_log(&dir, small_config()).unwrap();
    let last = expected.pop().unwrap();
    log.truncate_to(last.last_offset).unwrap();
    log.advance_high_watermark(last.last_offset);
    assert_eq!((aborted(&log), log.last_stable_offset()), (expected, last.first_offset));
}

#[test]
fn a_producer_with_an_open_transaction_is_neither_evicted_nor_expired() {
    let (_disk, _dir, mut log) =
        new_log(LogConfig { producer_count_max: 2, producer_id_expiration_ms: 1, ..small_config() });
    append(&mut log, transactional(1, 0, 0, 1)).unwrap();
    for id in 2..20 {
        append(&mut log, idempotent(i64::from(id), 0, id * 100, 1)).unwrap();
    }
    assert_eq!(log.last_stable_offset(), Offset::ZERO);
    append(&mut log, marker(1, 0, false)).unwrap();
    assert_eq!(aborted(&log)[0].first_offset, Offset::ZERO);
}

#[test]
fn a_marker_may_use_most_of_the_reserve_of_a_full_disk() {
    let (disk, dir, mut log) = new_log(small_config());
    append(&mut log, transactional(1, 0, 0, 1)).unwrap();
    let reserve = LogDirConfig::default().reserve_bytes;
    disk.set_free_bytes(reserve / 4);
    assert!(dir.poll_shortage().is_some());
    assert!(append(&mut log, marker(1, 0, false)).is_err());
    disk.set_free_bytes(reserve / 2);
    assert!(append(&mut log, transactional(1, 0, 1, 1)).is_err());
    append(&mut log, marker(1, 0, false)).unwrap();
}

#[test]
fn a_refused_write_does_not_lower_the_last_stable_offset() {
    let (disk, _dir, mut log) = new_log(small_config());
    for batch in [transactional(1, 0, 0, 1), transactional(2, 0, 0, 1), marker(1, 0, true)] {
        append(&mut log, batch).unwrap();
    }
    log.advance_high_watermark(Offset(3));
    disk.inject(Fault { operation: Operation::Write, skip: 0, error: ErrorKind::StorageFull, short: 0 });
    assert!(append(&mut log, marker(2, 0, false)).is_err());
    append(&mut log, batch(0, 1)).unwrap();
    assert_eq!((log.last_stable_offset(), aborted(&log)), (Offset(1), Vec::new()));
}

#[test]
fn a_snapshot_has_digests_only_if_a_transaction_was_aborted() {
    let snapshot_len = |committed: bool| {
        let (disk, _dir, mut log) = new_log(small_config());
        append(&mut log, transactional(1, 0, 0, 1)).unwrap();
        append(&mut log, marker(1, 0, committed)).unwrap();
        log.close().unwrap();
        disk.contents(&partition_path("00000000000000000002.snapshot")).unwrap().len()
    };
    assert_eq!(snapshot_len(false), snapshot_len(true) + 16);
}

#[test]
fn a_changed_bit_in_a_segment_does_not_change_which_transactions_are_aborted() {
    let (disk, expected) = closed_log();
    let (segment, len) = files(&disk, ".log").remove(0);
    for removed in [".txnindex", ".snapshot"] {
        let bare = disk.fork();
        files(&disk, removed).iter().for_each(|(path, _)| bare.remove_file(path).unwrap());
        for at in 0..len as usize / 2 {
            let damaged = bare.fork();
            damaged.corrupt(&segment, |bytes| bytes[at] ^= 1).unwrap();
            match open_log(&open_dir(&damaged).unwrap(), small_config()) {
                Ok(log) => assert_eq!(aborted(&log), expected, "no {removed}, byte {at}"),
                Err(error) => assert!(matches!(error, thalweg_storage::OpenError::Corrupt { .. }), "{error}"),
            }
        }
    }
}

#[test]
fn an_emptied_batch_without_a_producer_may_hide_sequences_also_after_a_restart() {
    let (_disk, dir, mut log) = new_log(small_config());
    append(&mut log, idempotent(1, 0, 0, 1)).unwrap();
    let (epoch, now) = (thalweg_model::LeaderEpoch(0), thalweg_model::Timestamp(1000));
    let emptied = thalweg_wire::batch::without_records(Offset(1), 2, epoch, now);
    log.append(&emptied[..], now, epoch, thalweg_storage::AppendOrigin::Replica).unwrap();
    assert!(!log.producers().knows_sequence(thalweg_model::ProducerId(1)));
    drop(log);
    let mut log = open_log(&dir, small_config()).unwrap();
    assert!(append(&mut log, idempotent(1, 0, 5, 1)).is_err(), "only three offsets have passed");
    append(&mut log, idempotent(1, 0, 4, 1)).unwrap();
}
