//! Restarting a log at a later offset with another log's producer state (REPLICATION S6, S7).

use std::path::Path;

use thalweg_model::Offset;
use thalweg_storage::{LogConfig, PartitionLog};
use thalweg_world::disk::{SimDisk, Survival};

use crate::support::*;

const END: Offset = Offset(200);
const STRAY: &str = "/data/topic-0.1-stray";

/// At [`END`], with an open transaction from offset 198.
fn snapshot() -> Vec<u8> {
    let (disk, _dir, mut log) = new_log(LogConfig::default());
    append(&mut log, idempotent(7, 0, 0, 198)).unwrap();
    append(&mut log, transactional(8, 0, 0, 2)).unwrap();
    log.close().unwrap();
    disk.contents(&partition_path("00000000000000000200.snapshot")).unwrap()
}

/// Several segments, and their bytes.
fn old_log() -> (SimDisk, Vec<u8>) {
    let (disk, dir, mut log) = new_log(small_config());
    log.mark_log_start().unwrap();
    for tag in 0..30 {
        append(&mut log, batch(tag, 2)).unwrap();
    }
    assert!(log.view().segment_count() > 2);
    let bytes = contents(&log.view());
    log.close().unwrap();
    dir.write_checkpoints().unwrap();
    (disk.fork(), bytes)
}

fn check_restarted(mut log: PartitionLog) {
    assert_eq!((log.log_start_offset(), log.last_stable_offset()), (END, Offset(198)));
    assert!(!log.may_lack_transactions());
    let repeated = append(&mut log, idempotent(7, 0, 0, 198)).unwrap();
    assert_eq!((repeated.base_offset, repeated.duplicate), (Offset::ZERO, true));
    append(&mut log, marker(8, 0, false)).unwrap();
    assert_eq!(log.view().aborted_transactions(END, Offset::MAX).unwrap()[0].first_offset, Offset(198));
}

/// Method: cut the power after each disk operation, and keep none, all or every other one of the unsynced operations.
#[test]
fn a_power_cut_leaves_a_prefix_of_the_old_log_or_the_new_one_and_loses_no_stray_byte() {
    let ((old, bytes), snapshot) = (old_log(), snapshot());
    let config = LogConfig { segment_bytes: 1 << 20, ..small_config() };
    for step in 0.. {
        let disk = old.fork();
        let dir = open_dir(&disk).unwrap();
        let mut log = open_log(&dir, config.clone()).unwrap();
        disk.power_off_after(step);
        let is_done = log.restart_at(END, &snapshot, Some(Path::new(STRAY))).is_ok();
        for kept in [0b00, 0b01, 0b10, 0b11] {
            let disk = disk.crash(&mut |at| if kept >> (at % 2) & 1 == 1 { Survival::Kept } else { Survival::Lost });
            let dir = open_dir(&disk).unwrap();
            let reopened = open_log(&dir, config.clone()).unwrap();
            let mut found = contents(&reopened.view());
            found.extend(
                disk.dump().iter().filter(|(path, _)| path.starts_with(STRAY)).flat_map(|(_, file)| file.iter()),
            );
            assert!(found == bytes, "step {step}");
            if is_done || reopened.log_end_offset() == END {
                check_restarted(reopened);
            } else {
                assert_eq!((reopened.log_start_offset(), reopened.producer_state()), (Offset::ZERO, vec![]));
            }
        }
        if is_done {
            return assert!(step > 20, "{step}");
        }
    }
}

#[test]
fn a_snapshot_of_later_offsets_is_not_used() {
    let (_disk, _dir, mut log) = new_log(small_config());
    log.restart_at(Offset(100), &snapshot(), None).unwrap();
    assert_eq!((log.last_stable_offset(), log.producer_state()), (Offset(100), vec![]));
    assert!(log.may_lack_transactions());
}
