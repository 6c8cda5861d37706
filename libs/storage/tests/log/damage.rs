//! Files that were changed from outside: the damage is found, and a salvage keeps every intact batch.

use std::fs;
use std::sync::Arc;

use tempfile::TempDir;
use thalweg_model::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicPartition};
use thalweg_storage::{AppendOrigin, LogConfig, LogDir, LogDirConfig, OpenError, PartitionLog, ScrubError};
use thalweg_wire::batch::{BATCH_HEADER_BYTES, Batches};
use thalweg_world::disk::{Disk, RealDisk, SimDisk, Survival};

use crate::support::*;

const ALL: std::ops::Range<Offset> = Offset::ZERO..Offset::MAX;

/// 60 records in batches of two, in several segments, flushed and checkpointed.
fn filled() -> (SimDisk, LogDir, PartitionLog) {
    let (disk, dir, mut log) = new_log(small_config());
    log.mark_log_start().unwrap();
    for tag in 0..30 {
        append(&mut log, batch(tag, 2)).unwrap();
    }
    flush(&mut log);
    dir.write_checkpoints().unwrap();
    (disk, dir, log)
}

fn segments(disk: &SimDisk) -> Vec<std::path::PathBuf> {
    let entries = disk.list(&partition_path("")).unwrap();
    entries.iter().filter(|entry| entry.name.ends_with(".log")).map(|entry| partition_path(&entry.name)).collect()
}

fn records(log: &PartitionLog) -> Vec<(Offset, Vec<u8>)> {
    let bytes = contents(&log.view());
    let batches = Batches::new(&bytes).map(Result::unwrap).filter(|(header, _)| header.record_count > 0);
    batches.map(|(header, bytes)| (header.base_offset, bytes[BATCH_HEADER_BYTES..].to_vec())).collect()
}

/// Salvages the log and checks that exactly the announced offsets are gone. Returns their number.
fn salvage(dir: &LogDir, mut before: Vec<(Offset, Vec<u8>)>) -> i64 {
    let survey = dir.survey(&tp(), &small_config()).unwrap();
    assert_eq!(dir.salvage(&tp(), &small_config(), LeaderEpoch(7)).unwrap(), survey);
    let mut log = dir.open_partition(&tp(), TOPIC_ID, small_config()).unwrap();
    before.retain(|(offset, _)| !survey.lost.iter().any(|lost| lost.contains(offset)));
    assert_eq!(records(&log), before);
    log.snapshot().check_segment_ends().unwrap();
    assert_eq!(log.snapshot().verify(ALL, u64::MAX).unwrap().next_offset, Offset(60));
    log.begin_epoch(LeaderEpoch(7)).unwrap();
    assert_eq!(append(&mut log, batch(1, 1)).unwrap().base_offset, Offset(60));
    survey.lost.iter().map(|lost| lost.end.since(lost.start)).sum()
}

#[test]
fn a_flipped_bit_in_any_byte_is_found_and_costs_at_most_its_batch() {
    let len = filled().2.view().read(Offset::ZERO, Offset::MAX, usize::MAX, true).unwrap().len;
    for position in 0..len {
        let (disk, dir, log) = filled();
        let before = records(&log);
        disk.corrupt(&segments(&disk)[0], |bytes| bytes[position] ^= 1 << (position % 8)).unwrap();
        // In steps of one batch: no damage may hide at a step's boundary.
        let mut from = Offset::ZERO;
        let damage = loop {
            assert!(from < Offset(60), "byte {position} was not found");
            match log.snapshot().verify(from..Offset::MAX, 1) {
                Ok(step) => from = step.next_offset,
                Err(ScrubError::Damaged(damage)) => break damage,
                Err(error) => panic!("{error}"),
            }
        };
        assert!(log.confirms(&damage));
        drop(log);
        dir.mark_damaged(&tp()).unwrap();
        assert!(matches!(open_log(&dir, small_config()), Err(OpenError::Corrupt { .. })));
        assert!(salvage(&dir, before) <= 2, "byte {position}");
    }
}

#[test]
fn any_segment_that_was_removed_or_shortened_is_found_open_and_closed() {
    let count = segments(&filled().0).len();
    assert!(count >= 3);
    for (number, is_removed) in (0..count).flat_map(|number| [(number, true), (number, false)]) {
        let (disk, dir, log) = filled();
        let (before, path) = (records(&log), &segments(&disk)[number]);
        assert!(!log.snapshot().check_files().unwrap());
        match is_removed {
            true => disk.remove_file(path).unwrap(),
            false => disk.corrupt(path, |bytes| bytes.truncate(bytes.len() - 1)).unwrap(),
        }
        assert!(matches!(log.snapshot().check_files(), Err(ScrubError::Damaged(_))));
        drop(log);
        let opened = open_log(&dir, small_config()).map(|log| log.snapshot().check_segment_ends());
        assert!(
            matches!(opened, Err(OpenError::Corrupt { .. }) | Ok(Err(ScrubError::Damaged(_)))),
            "{number}: {opened:?}"
        );
        let lost = salvage(&dir, before);
        assert!(lost == 2 || (is_removed && lost < 30), "{number}: {lost}");
    }
}

#[test]
fn no_producer_state_is_built_from_part_of_a_segment() {
    let (disk, dir, log) = filled();
    disk.corrupt(&segments(&disk)[0], |bytes| bytes[batch(0, 2).len()..].fill(0)).unwrap();
    assert!(log.producer_source(Offset(6)).start(None).is_err());

    drop(log);
    for path in disk.dump().keys().filter(|path| path.extension().is_some_and(|suffix| suffix == "snapshot")) {
        disk.remove_file(path).unwrap();
    }
    assert!(matches!(open_log(&dir, small_config()), Err(OpenError::Corrupt { .. })));
}

#[test]
fn a_removed_directory_fails_its_log_only_and_its_offsets_are_not_used_again() {
    let (disk, dir, mut log) = filled();
    let before = records(&log);
    disk.remove_dir_all(&dir_path().join("topic-0")).unwrap();
    assert!(log.roll_if_due(Timestamp(i64::MAX / 2)).is_err());
    assert!(!dir.is_offline());
    drop(log);
    assert_eq!(salvage(&dir, before), 60);
}

#[test]
fn a_log_directory_that_is_removed_goes_offline_and_is_not_created_again() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("logs");
    for disk in [Arc::new(RealDisk) as Arc<dyn Disk>, Arc::new(SimDisk::new())] {
        let dir = LogDir::open(Arc::clone(&disk), &path, &identity(), LogDirConfig::default()).unwrap();
        fs::remove_dir_all(&path).or_else(|_| disk.remove_dir_all(&path)).unwrap();

        assert!(dir.salvage(&tp(), &small_config(), LeaderEpoch(1)).is_err());
        assert!(matches!(open_log(&dir, small_config()), Err(OpenError::LogDirOffline)));
        assert!(dir.is_offline() && !path.exists());
    }
}

/// Method: a directory with a copy of the identity takes the log directory's place, as a snapshot that is mounted over it.
#[test]
fn a_log_directory_that_is_replaced_writes_nothing_to_its_replacement() {
    let (root, dir, mut log) = on_real_disk();
    let opened = root.path().join("opened");
    fs::rename(dir.path(), &opened).unwrap();
    fs::create_dir(dir.path()).unwrap();
    fs::copy(opened.join("meta.properties"), dir.path().join("meta.properties")).unwrap();

    log.roll_if_due(Timestamp(i64::MAX / 2)).unwrap();
    dir.create_partition(&other_tp(), TOPIC_ID, small_config()).unwrap();
    dir.write_checkpoints().unwrap();
    assert!(opened.join(other_tp().to_string()).is_dir());
    dir.take_offline(&RealDisk.check_pinned(dir.path()).unwrap_err());

    assert!(dir.is_offline() && dir.notes_its_failure());
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
}

#[test]
fn a_log_directory_stays_online_without_its_identity_file() {
    let (_root, dir, _log) = on_real_disk();
    fs::remove_file(dir.path().join("meta.properties")).unwrap();

    RealDisk.check_pinned(dir.path()).unwrap();
    dir.create_partition(&other_tp(), TOPIC_ID, small_config()).unwrap();
}

/// A log with one batch.
fn on_real_disk() -> (TempDir, LogDir, PartitionLog) {
    let root = tempfile::tempdir().unwrap();
    let config = LogDirConfig { reserve_bytes: 0 };
    let dir = LogDir::open(Arc::new(RealDisk), &root.path().join("logs"), &identity(), config).unwrap();
    let mut log = open_log(&dir, small_config()).unwrap();
    log.begin_epoch(LeaderEpoch(0)).unwrap();
    append(&mut log, batch(0, 1)).unwrap();
    (root, dir, log)
}

fn other_tp() -> TopicPartition {
    TopicPartition::new(tp().topic, PartitionIndex(1))
}

#[test]
fn retention_is_no_damage_even_without_a_checkpoint() {
    let (disk, _dir, mut log) = filled();
    let snapshot = log.snapshot();
    log.set_config(LogConfig { retention_bytes: 1, ..small_config() });
    assert!(!log.apply_retention(Timestamp(1000), Offset(60), Offset::MAX..).unwrap().is_empty());
    assert!(matches!(snapshot.check_files(), Err(ScrubError::Damaged(damage)) if !log.confirms(&damage)));
    let reopened = open_log(&open_dir(&disk.fork()).unwrap(), small_config()).unwrap();
    assert_eq!(reopened.log_start_offset(), log.log_start_offset());
}

#[test]
fn a_changed_digit_in_the_log_start_checkpoint_deletes_nothing() {
    let (disk, dir, mut log) = filled();
    log.advance_log_start(Offset(10)).unwrap();
    dir.write_checkpoints().unwrap();
    let raise = |bytes: &mut Vec<u8>| *bytes = String::from_utf8_lossy(bytes).replace(" 10", " 90").into_bytes();
    disk.corrupt(&dir_path().join("log-start-offset-checkpoint"), raise).unwrap();
    let reopened = open_log(&open_dir(&disk.fork()).unwrap(), small_config()).unwrap();
    assert_eq!(records(&reopened), records(&log));
}

#[test]
fn a_slice_keeps_its_bytes_when_committed_records_are_truncated_and_replaced() {
    let (_disk, dir, mut log) = filled();
    dir.write_high_watermarks([(tp(), Offset(60))].into_iter().collect()).unwrap();
    let slice = log.view().read(Offset::ZERO, Offset::MAX, usize::MAX, true).unwrap();
    let (served, before) = (slice.read().unwrap(), records(&log));
    assert_eq!(log.truncate_committed_to(Offset(4)).unwrap(), Offset(4));
    assert_eq!(records(&log), before[..2]);
    assert_eq!(dir.high_watermark(&tp()), Some(Offset(4)));
    append(&mut log, batch(99, 5)).unwrap();
    assert_eq!(slice.read().unwrap(), served);
}

#[test]
fn a_follower_takes_a_batch_that_is_larger_than_a_segment_may_be_now() {
    let (_disk, _dir, mut log) = filled();
    let large = stamped(&batch(1, 100), Offset(60), LeaderEpoch(0));
    assert!(append(&mut log, large.clone()).is_err());
    log.append(&large, Timestamp(1000), LeaderEpoch::NONE, AppendOrigin::Replica).unwrap();
    assert!(contents(&log.view()).ends_with(&large));
}

/// The disk after a power cut, with the last five unsynced operations kept or lost in every combination.
fn power_cuts(disk: &SimDisk) -> impl Iterator<Item = SimDisk> {
    let count = disk.pending().len();
    (0..1 << count.min(5)).map(move |lost: u32| {
        disk.crash(&mut |index| {
            if count - index <= 5 && lost >> (count - index - 1) & 1 == 1 { Survival::Lost } else { Survival::Kept }
        })
    })
}

#[test]
fn no_power_cut_makes_a_log_with_a_start_marker_look_damaged() {
    for stop in 0.. {
        let (disk, _dir, mut log) = filled();
        log.advance_log_start(Offset(2)).unwrap();
        log.set_config(LogConfig { retention_bytes: 1500, ..small_config() });
        disk.power_off_after(stop);
        let is_done =
            log.apply_retention(Timestamp(1000), Offset(60), Offset::MAX..).is_ok_and(|gone| !gone.is_empty())
                && log.truncate_committed_to(Offset(40)).is_ok()
                && log.truncate_fully_and_start_at(Offset(100)).is_ok();
        for disk in power_cuts(&disk) {
            let log = open_log(&open_dir(&disk).unwrap(), small_config()).unwrap();
            log.snapshot().check_segment_ends().unwrap();
            log.snapshot().verify(ALL, u64::MAX).unwrap();
        }
        assert!(stop < 1000);
        if is_done {
            break;
        }
    }
}

#[test]
fn a_salvage_can_be_repeated_after_any_power_cut() {
    for stop in 0.. {
        let (disk, dir, log) = filled();
        let intact = records(&log).split_off(1);
        drop(log);
        disk.corrupt(&segments(&disk)[0], |bytes| bytes[70] ^= 1).unwrap();
        disk.power_off_after(stop);
        let is_done = dir.salvage(&tp(), &small_config(), LeaderEpoch(7)).is_ok();
        for disk in power_cuts(&disk) {
            assert!(salvage(&open_dir(&disk).unwrap(), intact.clone()) <= 2);
        }
        assert!(stop < 1000);
        if is_done {
            break;
        }
    }
}
