//! Removing many partitions at once: its cost, and what a power cut or a full disk leaves.

use std::io;

use thalweg_model::{LeaderEpoch, Offset, PartitionIndex, TopicPartition};
use thalweg_storage::checkpoint::{self, CLEANER, HIGH_WATERMARK, LOG_START, OffsetCheckpoint, RECOVERY_POINT};
use thalweg_storage::{Disposal, LogDir};
use thalweg_world::disk::{Fault, Operation, SimDisk, Survival};

use crate::support::*;

const FILES: [&str; 4] = [RECOVERY_POINT, HIGH_WATERMARK, LOG_START, CLEANER];

/// Closed partitions, each with an entry in every checkpoint file.
fn populated(count: i32) -> (SimDisk, Vec<TopicPartition>) {
    let disk = SimDisk::new();
    let dir = open_dir(&disk).unwrap();
    let partitions: Vec<_> = (0..count).map(|index| TopicPartition::new(tp().topic, PartitionIndex(index))).collect();
    for tp in &partitions {
        let mut log = dir.create_partition(tp, TOPIC_ID, small_config()).unwrap();
        log.begin_epoch(LeaderEpoch(0)).unwrap();
        append(&mut log, batch(1, 1)).unwrap();
        log.close().unwrap();
    }
    let offsets = OffsetCheckpoint::from_iter(partitions.iter().map(|tp| (tp.clone(), Offset(1))));
    FILES.iter().for_each(|name| checkpoint::write_offsets(&disk, &dir_path().join(name), &offsets).unwrap());
    (disk, partitions)
}

fn files_that_name(disk: &SimDisk, tp: &TopicPartition) -> usize {
    let read = |name: &&str| checkpoint::read_offsets(disk, &dir_path().join(name)).unwrap().unwrap();
    FILES.iter().filter(|name| read(name).get(tp).is_some()).count()
}

fn has(dir: &LogDir, tp: &TopicPartition) -> bool {
    dir.partitions().unwrap().iter().any(|found| found.tp == *tp)
}

#[test]
fn each_further_partition_costs_one_rename() {
    for disposal in [Disposal::Delete, Disposal::Stray, Disposal::Damaged] {
        let operations = |count| {
            let (disk, partitions) = populated(count);
            let dir = open_dir(&disk).unwrap();
            let before = disk.operation_count();
            let removal = dir.remove_partitions(&partitions, disposal);
            assert!(removal.result.is_ok() && removal.renamed.len() == partitions.len());
            disk.operation_count() - before
        };
        assert_eq!(operations(30) - operations(3), 27);
    }
}

#[test]
fn missing_directories_are_forgotten_with_one_write() {
    let operations = |count| {
        let (disk, partitions) = populated(count);
        for tp in &partitions {
            thalweg_world::disk::Disk::remove_dir_all(&disk, &dir_path().join(tp.to_string())).unwrap();
        }
        let dir = open_dir(&disk).unwrap();
        let before = disk.operation_count();
        dir.forget_missing(|_| false).unwrap();
        assert!(partitions.iter().all(|tp| files_that_name(&disk, tp) == 0));
        disk.operation_count() - before
    };
    assert_eq!(operations(30), operations(3));
}

/// Goal: a free name has no checkpoint entry, and other partitions keep theirs. Method: cut the power after each step, and keep or
/// lose the unsynced changes in several patterns.
#[test]
fn a_power_cut_leaves_no_entry_without_its_directory() {
    let (template, partitions) = populated(4);
    let (kept, gone) = partitions.split_first().unwrap();
    for disposal in [Disposal::Delete, Disposal::Stray] {
        for step_count in 0.. {
            let disk = template.crash(&mut |_| Survival::Kept);
            let dir = open_dir(&disk).unwrap();
            disk.power_off_after(step_count);
            let is_done = dir.remove_partitions(gone, disposal).result.is_ok();
            for mask in 0..8 {
                let after =
                    disk.crash(&mut |at| if mask >> (at % 3) & 1 == 1 { Survival::Kept } else { Survival::Lost });
                let dir = open_dir(&after).unwrap();
                assert!(has(&dir, kept) && files_that_name(&after, kept) == FILES.len());
                for tp in gone {
                    assert!(
                        if has(&dir, tp) { !is_done } else { files_that_name(&after, tp) == 0 },
                        "{step_count} {mask}"
                    );
                }
            }
            if is_done {
                break;
            }
        }
    }
}

#[test]
fn a_full_disk_delays_the_checkpoints_and_not_the_deletion() {
    let (disk, partitions) = populated(2);
    let dir = open_dir(&disk).unwrap();
    disk.inject(Fault { operation: Operation::Write, skip: 0, error: io::ErrorKind::StorageFull, short: 0 });
    let removal = dir.remove_partitions(&partitions, Disposal::Delete);
    assert!(removal.renamed.len() == 2 && removal.result.unwrap_err().shortage().is_some());
    drop(dir.create_partition(&partitions[0], TOPIC_ID, small_config()).unwrap());
    assert!(partitions.iter().all(|tp| files_that_name(&disk, tp) == 0));
    assert!(dir.remove_partitions(&partitions[1..], Disposal::Delete).result.is_ok());
}
