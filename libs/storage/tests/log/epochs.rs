//! Which epochs a log knows, whatever became of the file that they are in.

use thalweg_model::{LeaderEpoch, Offset, Timestamp};
use thalweg_storage::{AppendError, AppendOrigin, Disposal, LogConfig, PartitionLog, ReadView};
use thalweg_world::disk::{Fault, Operation, SimDisk, Survival};

use crate::support::*;

/// First offsets of epochs 0 to 9, as far as they are known.
fn starts(view: &ReadView) -> Vec<(i32, i64)> {
    let end = |epoch| view.epoch_end_offset(LeaderEpoch(epoch)).filter(|(found, _)| *found == LeaderEpoch(epoch));
    let known: Vec<(i32, i64)> = (0..10).filter_map(|epoch| Some((epoch, end(epoch)?.1.0))).collect();
    let begins = std::iter::once(view.log_start_offset().0).chain(known.iter().map(|(_, end)| *end));
    known.iter().zip(begins).map(|((epoch, _), start)| (*epoch, start)).collect()
}

/// So that nothing is synced but by a flush.
fn one_segment() -> LogConfig {
    LogConfig { segment_bytes: 1 << 20, ..small_config() }
}

fn append_in(log: &mut PartitionLog, epoch: i32, count: i64) {
    for tag in 0..count {
        log.append(&batch(tag, 1), Timestamp(1), LeaderEpoch(epoch), AppendOrigin::Client).unwrap();
    }
}

/// Goal: no append waits for a disk because of an epoch, and none is lost. Method: a disk on which every sync fails;
/// then a killed process, whose records are there and whose file of epochs is not or an old one.
#[test]
fn epochs_that_were_not_saved_are_read_from_the_records() {
    for is_saved_before in [false, true] {
        let (disk, dir, mut log) = new_log(one_segment());
        if is_saved_before {
            append_in(&mut log, 0, 10);
            flush(&mut log);
            dir.write_checkpoints().unwrap();
        }
        disk.inject(Fault { operation: Operation::SyncData, skip: 0, error: std::io::ErrorKind::Other, short: 0 });
        log.begin_epoch(LeaderEpoch(2)).unwrap();
        append_in(&mut log, 2, 3);
        append_in(&mut log, 5, 3);
        let known = starts(&log.view());
        assert_eq!(known.last(), Some(&(5, log.log_end_offset().0 - 3)));
        assert!(!dir.is_offline());
        let after = disk.crash(&mut |_| Survival::Kept);
        drop((log, dir));
        let dir = open_dir(&after).unwrap();
        assert_eq!(starts(&open_log(&dir, one_segment()).unwrap().view()), known);
    }
}

/// Goal: a flush that outlasts a cut does not bring back what was cut off, and one that outlasts its log does not write into
/// another's directory.
#[test]
fn a_flush_saves_no_epochs_of_before_a_cut() {
    let (disk, dir, mut log) = new_log(small_config());
    append_in(&mut log, 0, 5);
    append_in(&mut log, 1, 5);
    let ticket = log.flush_ticket().unwrap();
    log.truncate_to(Offset(5)).unwrap();
    let outcome = ticket.sync();
    log.flushed(outcome).unwrap();
    let file = partition_path("leader-epoch-checkpoint");
    assert_eq!(disk.contents(&file).unwrap(), b"0\n1\n0 0\n");
    append_in(&mut log, 3, 5);
    let ticket = log.flush_ticket().unwrap();
    drop(log);
    dir.remove_partition(&tp(), Disposal::Delete).unwrap();
    let log = open_log(&dir, small_config()).unwrap();
    drop(ticket.sync());
    assert!(disk.contents(&file).is_err() && log.latest_epoch().is_none());
    assert!(!dir.is_offline());
}

/// Goal: a log that closes while a flush is under way has all its epochs at the next start, which scans nothing.
#[test]
fn a_clean_close_saves_what_a_flush_under_way_took_along() {
    let (disk, dir, mut log) = new_log(one_segment());
    append_in(&mut log, 0, 5);
    append_in(&mut log, 4, 5);
    let ticket = log.flush_ticket().unwrap();
    let known = starts(&log.view());
    log.close().unwrap();
    drop(ticket.sync());
    dir.write_checkpoints().unwrap();
    let after = disk.crash(&mut |_| Survival::Lost);
    drop(dir);
    let dir = open_dir(&after).unwrap();
    assert_eq!(starts(&open_log(&dir, small_config()).unwrap().view()), known);
}

/// Goal: a replica that led and wrote nothing can copy older records of its next leader. Method: epoch 3 without records, then
/// a batch of epoch 0, before and after a loss of power.
#[test]
fn an_epoch_without_records_is_forgotten() {
    let (_disk, _dir, mut leader) = new_log(small_config());
    append(&mut leader, batch(0, 1)).unwrap();
    let bytes = contents(&leader.view());
    let (disk, dir, mut log) = new_log(small_config());
    log.begin_epoch(LeaderEpoch(3)).unwrap();
    let copy = |log: &mut PartitionLog| {
        log.append(&bytes, Timestamp(1), LeaderEpoch(0), AppendOrigin::Replica).map(|info| info.last_offset)
    };
    assert!(matches!(copy(&mut log), Err(AppendError::OffsetOutOfOrder { .. })));
    log.forget_empty_epochs();
    let after = disk.crash(&mut |_| Survival::Lost);
    drop((log, dir));
    let dir = open_dir(&after).unwrap();
    let mut log = open_log(&dir, small_config()).unwrap();
    assert_eq!(log.latest_epoch(), None);
    assert_eq!(copy(&mut log).unwrap(), Offset(0));
    log.forget_empty_epochs();
    assert_eq!(log.latest_epoch(), Some(LeaderEpoch(0)));
}

/// Goal: a log whose start falls back with a crash knows the epochs of what comes back. Method: segments of two epochs, all but
/// the last of which no recovery scans; the start moves into the second epoch, and its checkpoint is not written.
#[test]
fn a_start_that_falls_back_brings_the_epochs_below_it_back() {
    let (disk, dir, mut log) = new_log(small_config());
    for i in 0..60 {
        let epoch = LeaderEpoch(i32::from(i >= 20));
        log.append(&batch(i, 1), Timestamp(1), epoch, AppendOrigin::Client).unwrap();
    }
    flush(&mut log);
    log.prepare_checkpoint().unwrap();
    dir.write_checkpoints().unwrap();
    log.advance_log_start(Offset(40)).unwrap();
    assert_eq!(
        log.view().epoch_end_offset(LeaderEpoch(0)),
        Some((LeaderEpoch(0), Offset(40))),
        "what is below is gone"
    );
    let after = disk.crash(&mut |_| Survival::Lost);
    drop((log, dir));
    let dir = open_dir(&after).unwrap();
    let log = open_log(&dir, small_config()).unwrap();
    assert_eq!(log.log_start_offset(), Offset(0));
    assert_eq!(log.view().epoch_end_offset(LeaderEpoch(0)), Some((LeaderEpoch(0), Offset(20))));
    assert_eq!(log.view().epoch_end_offset(LeaderEpoch(1)), Some((LeaderEpoch(1), Offset(60))));
}

/// A closed log of several segments with epochs 1, 3 and 6 from offsets 0, 20 and 40.
fn three_epochs() -> SimDisk {
    let (disk, dir, mut log) = new_log(small_config());
    for epoch in [1, 3, 6] {
        append_in(&mut log, epoch, 20);
    }
    log.close().unwrap();
    dir.write_checkpoints().unwrap();
    disk.crash(&mut |_| Survival::Kept)
}

#[test]
fn a_changed_digit_in_the_checkpoint_is_corrected_from_the_batches() {
    let (intact, file) = (three_epochs(), partition_path("leader-epoch-checkpoint"));
    let text = intact.contents(&file).unwrap();
    for position in (0..text.len()).filter(|position| text[*position].is_ascii_digit()) {
        for digit in b'0'..=b'9' {
            let disk = intact.fork();
            disk.corrupt(&file, |bytes| bytes[position] = digit).unwrap();
            let dir = open_dir(&disk).unwrap();
            let log = open_log(&dir, small_config()).unwrap();
            assert_eq!(starts(&log.view())[1..], [(1, 0), (3, 20), (6, 40)], "{} at {position}", digit as char);
            assert_eq!(disk.contents(&file).unwrap(), text);
        }
    }
}

#[test]
fn a_batch_with_an_epoch_out_of_order_does_not_change_the_checkpoint() {
    let disk = three_epochs();
    let header = stamped(&batch(0, 1), Offset(20), LeaderEpoch(3))[..16].to_vec();
    let find = |bytes: &[u8]| bytes.windows(16).position(|window| window == header);
    let (path, at) = disk.dump().into_iter().find_map(|(path, bytes)| Some((path, find(&bytes)?))).unwrap();
    disk.corrupt(&path, |bytes| bytes[at + 15] = 5).unwrap();
    let dir = open_dir(&disk).unwrap();
    let log = open_log(&dir, small_config()).unwrap();
    assert_eq!(starts(&log.view())[1..], [(1, 0), (3, 20), (6, 40)]);
    assert!(log.snapshot().verify(Offset::ZERO..Offset::MAX, u64::MAX).is_err());
}
