//! A read returns the bytes that were written, or an error that the scrub confirms.

use std::sync::Arc;

use thalweg_model::{LeaderEpoch, Offset, Timestamp};
use thalweg_storage::{LogConfig, LogDir, LogDirConfig, PartitionLog, ReadError, ScrubError};
use thalweg_wire::batch::{BATCH_HEADER_BYTES, Batches};
use thalweg_world::disk::{self, Disk, OpenMode, RealDisk, WatchedDisk};

use crate::support::*;

const FIRST_SEGMENT: &str = "00000000000000000000.log";

/// Reads on until an error, which the scrub must confirm. Returns the bytes before it, or `None` if there is no error.
fn read_to_damage(log: &PartitionLog, max_bytes: usize) -> Option<Vec<u8>> {
    let (mut bytes, mut from) = (Vec::new(), Offset::ZERO);
    loop {
        match log.view().read(from, Offset::MAX, max_bytes, true) {
            Ok(slice) if slice.is_empty() => return None,
            Ok(slice) => {
                bytes.extend(slice.read().unwrap());
                from = slice.next_offset;
            }
            Err(error) => {
                assert_confirmed(log, &error);
                return Some(bytes);
            }
        }
    }
}

fn assert_confirmed(log: &PartitionLog, error: &ReadError) {
    let ReadError::Corrupt { offset } = error else { panic!("{error}") };
    assert!(matches!(log.snapshot().verify(*offset..Offset::MAX, 1 << 20), Err(ScrubError::Damaged(_))), "{error}");
}

/// Method: flips each bit of the offsets, lengths and epochs in a segment, and one bit of every other byte.
#[test]
fn no_flipped_bit_reaches_a_reader_or_makes_it_skip_records() {
    for compact in [false, true] {
        let filled = || {
            let (disk, dir, mut log) = new_log(LogConfig { compact, ..small_config() });
            for tag in 0..15 {
                append(&mut log, batch(tag, 3)).unwrap();
            }
            (disk, dir, log)
        };
        let (disk, _dir, log) = filled();
        let (path, written) = (partition_path(FIRST_SEGMENT), contents(&log.view()));
        let batches: Vec<&[u8]> = Batches::new(&written).map(|batch| batch.unwrap().1).collect();
        let size = disk.contents(&path).unwrap().len();
        assert!(size < written.len());

        let mut start = 0;
        for (number, damaged) in batches.iter().enumerate() {
            // A log remembers where reads have ended, also those of a damaged batch.
            let (disk, _dir, log) = filled();
            let flips = (0..damaged.len()).flat_map(|byte| (0..8).map(move |bit| (byte, bit)));
            for (byte, bit) in flips.filter(|(byte, bit)| start < size && (*byte < 27 || byte % 8 == *bit)) {
                let flip = || disk.corrupt(&path, |bytes| bytes[start + byte] ^= 1 << bit).unwrap();
                let place = format!("bit {bit} of byte {byte} of batch {number}, compact={compact}");
                flip();
                for from in 3 * number..3 * number + 6 {
                    match log.view().read(Offset(from as i64), Offset::MAX, 1, true) {
                        Ok(slice) => assert!(slice.read().unwrap() == batches[from / 3], "{place}, from {from}"),
                        Err(error) => assert_confirmed(&log, &error),
                    }
                }
                for max_bytes in [1, 400, usize::MAX] {
                    let read = read_to_damage(&log, max_bytes);
                    assert!(read.as_deref() == Some(&written[..start]), "{place}, {max_bytes} bytes");
                }
                flip();
            }
            assert_eq!(contents(&log.view()), written);
            start += damaged.len();
        }
    }
}

#[test]
fn a_search_by_time_does_not_trust_a_damaged_batch() {
    let (disk, _dir, mut log) = new_log(small_config());
    append(&mut log, batch(0, 2)).unwrap();
    // The last byte of the base timestamp.
    disk.corrupt(&partition_path(FIRST_SEGMENT), |bytes| bytes[34] ^= 1).unwrap();
    assert_confirmed(&log, &log.view().offset_for_timestamp(Timestamp(0), Offset::MAX).unwrap_err());
}

/// Method: flips each bit of each header in a log of two segments.
#[test]
fn no_flipped_bit_makes_a_search_by_time_find_another_record() {
    let (disk, _dir, mut log) = new_log(small_config());
    for tag in 0..15 {
        append(&mut log, batch(tag, 3)).unwrap();
    }
    let (view, path) = (log.view(), partition_path(FIRST_SEGMENT));
    let written = disk.contents(&path).unwrap();
    let bound = Offset(3 * Batches::new(&written).count() as i64);
    let searches = || {
        let by_time = (1_000..1_016).map(|time| view.offset_for_timestamp(Timestamp(time), Offset(45)));
        Vec::from_iter(by_time.chain([view.max_timestamp(bound)]))
    };
    let expected = Vec::from_iter(searches().into_iter().map(Result::unwrap));

    let mut start = 0;
    for batch in Batches::new(&written) {
        for (byte, bit) in (0..BATCH_HEADER_BYTES).flat_map(|byte| (0..8).map(move |bit| (byte, bit))) {
            let flip = || disk.corrupt(&path, |bytes| bytes[start + byte] ^= 1 << bit).unwrap();
            flip();
            for (found, expected) in searches().into_iter().zip(&expected) {
                match found {
                    Ok(found) => assert_eq!(found, *expected, "bit {bit} of byte {byte} of the batch at {start}"),
                    Err(error) => assert_confirmed(&log, &error),
                }
            }
            flip();
        }
        start += batch.unwrap().1.len();
    }
}

#[test]
fn a_large_read_is_verified_only_on_a_thread_that_may_wait() {
    let (_disk, _dir, mut log) = new_log(LogConfig::default());
    while log.view().size_bytes() < 3 << 20 {
        append(&mut log, batch(0, 10_000)).unwrap();
    }
    let read = |max_bytes| log.view().read(Offset::ZERO, Offset::MAX, max_bytes, true);
    assert!(disk::without_waiting(|| read(usize::MAX)).unwrap_err().would_wait());
    assert!(disk::without_waiting(|| read(1 << 20)).is_ok());
    assert_eq!(read(usize::MAX).unwrap().len as u64, log.view().size_bytes());
}

/// Method: a change behind the log's back shows whether a read looks at the bytes. A slow attempt proves nothing, and is repeated.
#[test]
fn only_what_this_log_has_just_appended_is_read_without_verification() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("logs");
    let disk = Arc::new(WatchedDisk::new(Arc::new(RealDisk), std::slice::from_ref(&path)));
    let dir = LogDir::open(disk, &path, &identity(), LogDirConfig { reserve_bytes: 0 }).unwrap();
    let mut log = open_log(&dir, LogConfig::default()).unwrap();
    log.begin_epoch(LeaderEpoch(0)).unwrap();
    let file = RealDisk.open(&path.join("topic-0").join(FIRST_SEGMENT), OpenMode::Write).unwrap();

    let trusted = (0..100).find_map(|_| {
        let offset = append(&mut log, batch(0, 1)).unwrap().base_offset;
        file.write_at(b"!", file.len().unwrap() - 2).unwrap();
        log.view().read(offset, Offset::MAX, 1, true).is_ok().then_some(offset)
    });
    let offset = trusted.expect("a read at the tail verifies nothing");

    for _ in 0..3 {
        append(&mut log, batch(0, 1_000)).unwrap();
    }
    flush(&mut log);
    dir.write_checkpoints().unwrap();
    drop(log);
    let log = open_log(&dir, LogConfig::default()).unwrap();
    assert_confirmed(&log, &log.view().read(offset, Offset::MAX, 1, true).unwrap_err());
}
