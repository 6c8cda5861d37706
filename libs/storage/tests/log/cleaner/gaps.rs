//! A log with gaps is read, copied, truncated and checked like any other.

use thalweg_model::{LeaderEpoch, Offset, Timestamp};
use thalweg_storage::cleaner::CleanError;
use thalweg_storage::{ReadError, ScrubError};
use thalweg_wire::compression::Compression;
use thalweg_wire::records::RecordBatchBuilder;
use thalweg_world::disk::{Disk, SimDisk, Survival};

use super::harness::{Replica, compacted, file, keyed};
use crate::support::{partition_path, tp};

/// Segments at 0, 4, 8 and an empty one at 10.
fn cleaned() -> Replica {
    let mut replica = Replica::with(&["b a a a", "a a c a", "a a"]).unmerged();
    replica.clean().unwrap();
    assert_eq!(replica.text(), "b0 c6 a9");
    replica
}

#[test]
fn a_follower_without_the_policy_copies_gaps_and_survives_a_power_cut() {
    let mut follower = Replica::open_uncompacted(SimDisk::new());
    follower.log.truncate_fully_and_start_at(Offset(4)).unwrap();
    let leader = cleaned();
    while follower.fetch(&leader.log.view(), 1) {}
    assert_eq!(follower.log.view().epoch_for(Offset(4)), Some(LeaderEpoch(0)));
    let disk = follower.disk.crash(&mut |_| Survival::Lost);
    assert!(disk.contents(&partition_path("leader-epoch-checkpoint")).is_err(), "a first epoch is not synced");
    let follower = Replica::open_uncompacted(disk);
    assert_eq!((follower.text().as_str(), follower.log.view().epoch_for(Offset(4))), ("c6 a9", Some(LeaderEpoch(0))));
    follower.scrub();
}

#[test]
fn truncation_ends_at_a_batch_and_makes_later_records_dirty() {
    let disk = cleaned().disk;
    for (offset, end) in (0..).zip([0, 1, 1, 1, 4, 4, 4, 7, 8, 8]) {
        let mut replica = Replica::open_uncompacted(disk.fork());
        assert_eq!(replica.log.truncate_committed_to(Offset(offset)).unwrap(), Offset(end));
        replica.write("zzzzzzzzzzzz");
        let mut replica = Replica::open(replica.disk.fork());
        assert_eq!(replica.status().cleaned_offset, Offset(end));
        replica.scrub();
    }
}

#[test]
fn lookups_by_time_skip_removed_records() {
    let mut replica = Replica::new();
    replica.append(keyed(RecordBatchBuilder::new(Compression::None), "a", Timestamp(9000)));
    replica.write("a a b a");
    replica.roll();
    replica.clean().unwrap();
    let view = replica.log.view();
    assert_eq!(view.offset_for_timestamp(Timestamp(1001), Offset::MAX).unwrap().unwrap().offset, Offset(3));
    assert_eq!(view.offset_for_timestamp(Timestamp(2000), Offset::MAX).unwrap(), None);
    assert_eq!(view.max_timestamp(Offset::MAX).unwrap().unwrap().offset, Offset(4));
}

#[test]
fn a_missing_or_shortened_cleaned_segment_is_damage() {
    for is_missing in [true, false] {
        let replica = cleaned();
        replica.dir.write_checkpoints().unwrap();
        let disk = replica.disk.fork();
        match is_missing {
            true => disk.remove_file(&file(4, ".log")).unwrap(),
            false => disk.corrupt(&file(4, ".log"), |bytes| bytes.truncate(bytes.len() - 61)).unwrap(),
        }
        let mut replica = Replica::open(disk);
        assert!(matches!(replica.log.snapshot().check_segment_ends(), Err(ScrubError::Damaged(_))));
        assert!(matches!(replica.log.view().read(Offset(7), Offset::MAX, 1, true), Err(ReadError::Corrupt { .. })));
        assert!(matches!(replica.clean(), Err(CleanError::Damaged(_))));
        drop(replica.log);
        let lost = replica.dir.salvage(&tp(), &compacted(), LeaderEpoch(1)).unwrap().lost;
        assert_eq!((lost.len(), lost[0].start.0, lost[0].end.0), (1, if is_missing { 4 } else { 7 }, 8));
        Replica::open(replica.disk.fork()).scrub();
    }
}

#[test]
fn a_segment_that_kafka_shortened_stays_valid_after_cleaning() {
    let replica = Replica::with(&["a b c", "c d d"]);
    replica.dir.write_checkpoints().unwrap();
    replica.disk.corrupt(&file(0, ".log"), |bytes| bytes.truncate(bytes.len() / 3 * 2)).unwrap();
    let mut replica = Replica::open(replica.disk.fork()).unmerged();
    replica.clean().unwrap();
    assert_eq!(replica.files(".gaps"), [file(3, ".gaps")]);
    let replica = Replica::open_uncompacted(replica.disk.fork());
    assert_eq!(replica.log.view().read(Offset(2), Offset::MAX, 1, true).unwrap().first_offset, Offset(3));
    replica.scrub();
}

/// Method: the log was never cleaned here, so its segments may end early. The second of three batches becomes unreadable.
#[test]
fn a_short_read_or_a_damaged_header_is_no_gap() {
    let changes: [fn(&mut Vec<u8>, usize); 2] = [|bytes, at| bytes.truncate(at), |bytes, at| bytes[at..].fill(0)];
    for change in changes {
        let replica = Replica::with(&["a b c", "d"]);
        let second = replica.disk.contents(&file(0, ".log")).unwrap().len() / 3;
        replica.disk.corrupt(&file(0, ".log"), |bytes| change(bytes, second)).unwrap();

        let view = replica.log.view();
        let read = view.read(Offset(1), Offset::MAX, 1, true).map(|slice| slice.first_offset);
        assert!(matches!(read, Err(ReadError::Corrupt { .. })), "{read:?}");
        let found = view.offset_for_timestamp(Timestamp(1001), Offset::MAX);
        assert!(matches!(found, Err(ReadError::Corrupt { .. })), "{found:?}");
    }
}

#[test]
fn a_scrub_step_stays_short_among_gaps() {
    let mut replica = Replica::with(&["z z a z b z c z d z"]);
    replica.clean().unwrap();
    assert_eq!(replica.log.snapshot().verify(Offset(1)..Offset::MAX, 1).unwrap().next_offset, Offset(3));
}

#[test]
fn a_swap_changes_no_slice_and_alarms_no_scrub() {
    let mut replica = Replica::with(&["a a", "a a"]);
    let slice = replica.log.view().read(Offset::ZERO, Offset::MAX, 1000, true).unwrap();
    let (bytes, snapshot) = (slice.read().unwrap(), replica.log.snapshot());
    replica.clean().unwrap();
    assert_eq!(slice.read().unwrap(), bytes);
    assert!(matches!(snapshot.check_files(), Err(ScrubError::Io(_))));
    assert!(matches!(snapshot.verify(snapshot.offsets(), u64::MAX), Err(ScrubError::Io(_))));
}
