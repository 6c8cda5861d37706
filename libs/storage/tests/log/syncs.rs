//! How many syncs a log's creation, first record and trim take, and that those suffice.

use std::io;

use thalweg_model::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicPartition};
use thalweg_storage::{AppendOrigin, FlushTicket, LogConfig, LogDir, OpenError, PartitionLog};
use thalweg_world::disk::{Fault, Operation, SimDisk, Survival};

use crate::support::*;

fn journaling(disk: &SimDisk, journal_id: u64) -> LogDir {
    let dir = open_dir(disk).unwrap();
    dir.start_journal(journal_id, 1 << 20).unwrap();
    dir
}

fn create(dir: &LogDir, index: i32) -> Option<PartitionLog> {
    dir.create_partition(&TopicPartition::new(tp().topic, PartitionIndex(index)), TOPIC_ID, LogConfig::default()).ok()
}

/// Appends a record to each log, and flushes them together. `None` once the disk has failed.
fn produce(logs: &mut [PartitionLog], epoch: i32) -> Option<()> {
    let mut tickets = Vec::new();
    for log in &mut *logs {
        log.append(&batch(1, 1), Timestamp(1000), LeaderEpoch(epoch), AppendOrigin::Client).ok()?;
        tickets.push(log.flush_ticket()?);
    }
    FlushTicket::write_to_journal(&mut tickets, false);
    logs.iter_mut().zip(tickets).try_for_each(|(log, ticket)| log.flushed(ticket.sync()).ok().map(drop))
}

/// The syncs of files and of directories in `act`. Each count is the first position at which a failing sync is not reached.
fn sync_counts<T>(arrange: impl Fn(&LogDir) -> T, act: impl Fn(&LogDir, T) -> Option<()>) -> [u32; 2] {
    [Operation::SyncData, Operation::SyncDir].map(|operation| {
        let succeeds = |skip: &u32| {
            let disk = SimDisk::new();
            let dir = journaling(&disk, 77);
            let arranged = arrange(&dir);
            disk.inject(Fault { operation, skip: *skip, error: io::ErrorKind::Other, short: 0 });
            act(&dir, arranged).is_some()
        };
        (0..100).find(succeeds).unwrap()
    })
}

#[test]
fn a_creation_syncs_the_topic_id_and_two_directories() {
    assert_eq!(sync_counts(|_| (), |dir, ()| create(dir, 0).map(drop)), [1, 2]);
}

#[test]
fn the_first_records_of_many_logs_share_one_sync() {
    let arrange = |dir: &LogDir| Vec::from_iter((0..20).map(|index| create(dir, index).unwrap()));
    assert_eq!(sync_counts(arrange, |_, mut logs| produce(&mut logs, 0)), [1, 0]);
}

#[test]
fn a_new_epoch_and_a_new_marker_share_the_sync_of_their_directory() {
    let arrange = |dir: &LogDir| {
        produce(&mut [create(dir, 0).unwrap()], 0).unwrap();
        open_log(dir, LogConfig::default()).unwrap()
    };
    assert_eq!(sync_counts(arrange, |_, log| produce(&mut [log], 1)), [2, 1]);
}

#[test]
fn a_trim_is_durable_after_one_sync_if_the_log_has_a_start_marker() {
    for (has_marker, counts) in [(true, [0, 1]), (false, [2, 2])] {
        let arrange = |dir: &LogDir| {
            let mut logs = [create(dir, 0).unwrap()];
            if has_marker {
                logs[0].mark_log_start().unwrap();
            }
            produce(&mut logs, 0).unwrap();
            logs
        };
        assert_eq!(sync_counts(arrange, |dir, [mut log]| trim(dir, &mut log, Offset(1))), counts);
    }
}

/// As DeleteRecords does it.
fn trim(dir: &LogDir, log: &mut PartitionLog, to: Offset) -> Option<()> {
    log.advance_log_start(to).ok()?;
    if log.is_log_start_durable() { Some(()) } else { dir.write_checkpoints().ok() }
}

/// What has been acknowledged.
#[derive(Clone, Copy, Default)]
struct Promise {
    is_created: bool,
    start: i64,
    end: i64,
    /// The log is being emptied.
    may_be_empty: bool,
}

/// The leader epoch of each offset in [`live`].
const EPOCHS: [i32; 4] = [3, 3, 3, 5];

/// Begins or continues the life of a log.
fn live(dir: &LogDir, promise: &mut Promise, writes_checkpoints: bool) -> Option<()> {
    let mut logs = [open_log(dir, LogConfig::default()).ok()?];
    promise.is_created = true;
    logs[0].mark_log_start().ok()?;
    for epoch in EPOCHS.into_iter().skip(logs[0].log_end_offset().0 as usize) {
        produce(&mut logs, epoch)?;
        promise.end = logs[0].flushed_offset().0;
        if promise.end == 1 && writes_checkpoints {
            dir.write_checkpoints().ok()?;
        }
        if promise.end == 2 {
            trim(dir, &mut logs[0], Offset(1))?;
            promise.start = 1;
        }
    }
    promise.may_be_empty = true;
    logs[0].truncate_fully_and_start_at(Offset(9)).ok()
}

fn check(disk: &SimDisk, promise: Promise, case: &str) {
    let dir = open_dir(disk).unwrap();
    if promise.is_created {
        assert_eq!(dir.partitions().unwrap().first().and_then(|found| found.topic_id), Some(TOPIC_ID), "{case}");
    }
    let log = match dir.open_partition(&tp(), TOPIC_ID, LogConfig::default()) {
        Err(OpenError::NotFound { .. }) if !promise.is_created => return,
        opened => opened.unwrap_or_else(|error| panic!("{case}: {error}")),
    };
    let (start, end) = (log.log_start_offset().0, log.log_end_offset().0);
    if promise.may_be_empty && start == end {
        return;
    }
    assert!(start >= promise.start && end >= promise.end, "{case}: {start}..{end}");
    for offset in start..end {
        let epoch = LeaderEpoch(EPOCHS[offset as usize]);
        let epoch_end = Offset(if epoch.0 == 3 { end.min(3) } else { end });
        assert_eq!(log.view().epoch_end_offset(epoch), Some((epoch, epoch_end)), "{case}");
    }
}

/// Every subset of the unsynced operations is lost in turn, and then each write is cut short.
fn check_power_cuts(disk: &SimDisk, promise: Promise, case: &str) {
    let count = disk.pending().len();
    for kept in 0..1u32 << count {
        let choose = &mut |index: usize| if kept >> index & 1 == 1 { Survival::Kept } else { Survival::Lost };
        check(&disk.crash(choose), promise, &format!("{case}, kept {kept:b}"));
    }
    for len in 1..8 {
        check(&disk.crash(&mut |_| Survival::Prefix(len)), promise, &format!("{case}, {len} bytes"));
    }
}

#[test]
fn a_power_cut_in_a_new_log_keeps_its_id_records_epochs_and_start() {
    for writes_checkpoints in [false, true] {
        for stop in 0.. {
            let (disk, mut promise) = (SimDisk::new(), Promise::default());
            let dir = journaling(&disk, 77);
            disk.power_off_after(stop);
            let is_finished = live(&dir, &mut promise, writes_checkpoints).is_some();
            check_power_cuts(&disk, promise, &format!("operation {stop}"));
            if is_finished {
                break;
            }
            assert!(stop < 200, "the history fails without a fault");
        }
    }
}

/// Goal: a process relies on no name that its killed predecessor left unsynced. Method: it completes the creation and acknowledges a
/// record, and then the power fails.
#[test]
fn a_creation_that_was_killed_is_completed_durably() {
    for has_journal in [true, false] {
        let open = |disk: &SimDisk, id| if has_journal { journaling(disk, id) } else { open_dir(disk).unwrap() };
        for stop in 0.. {
            let disk = SimDisk::new();
            let dir = open(&disk, 77);
            disk.power_off_after(stop);
            let is_finished = create(&dir, 0).is_some();

            let disk = disk.fork();
            let dir = open(&disk, 7777);
            let mut logs = [open_log(&dir, LogConfig::default()).unwrap()];
            produce(&mut logs, EPOCHS[0]).unwrap();
            let promise = Promise { is_created: true, end: 1, ..Promise::default() };
            check_power_cuts(&disk, promise, &format!("operation {stop}"));
            if is_finished {
                break;
            }
        }
    }
}
