//! Moves a log between two simulated disks while it is written, truncated, trimmed and compacted (REPLICATION M1 to M3).
//!
//! One disk fails or runs full at a chosen operation. Then the process is killed or the power is cut, and the broker starts with both
//! disks, or with one.

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Result, ensure};
use thalweg_model::{LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp, TopicId, TopicName, TopicPartition};
use thalweg_storage::cleaner::{CleanerConfig, CleanerInput, Progress};
use thalweg_storage::{AppendOrigin, DirIdentity, FlushTicket, LogConfig, LogDir, LogDirConfig, PartitionLog};
use thalweg_wire::batch::Batches;
use thalweg_wire::compression::Compression;
use thalweg_wire::records::RecordBatchBuilder;
use thalweg_world::disk::{Fault, Operation, SimDisk, Survival};

use crate::rng::Rng;

/// Each disk fails at each operation of a switch.
pub(crate) fn interrupted_switch_leaves_one_whole_log() {
    for (seed, disk) in [(1, SOURCE), (2, SOURCE), (1, TARGET), (2, TARGET)] {
        let fails = |count| check(seed, Mishap { disk, at_switch: true, count, refused: None });
        let failed_count = (0..).take_while(|count| fails(*count)).count() as u64;
        assert!(failed_count > 0, "the switch uses both disks");
        // The source is still written to after the log has left it.
        (failed_count..failed_count + 20).for_each(|count| _ = fails(count));
    }
}

/// Some seeds end without any failure.
pub(crate) fn copy_follows_every_change_of_its_log() {
    for seed in 0..120 {
        let mut rng = Rng::new(seed);
        let refusable = [None, Some(Operation::Create), Some(Operation::Write), Some(Operation::Rename)];
        let refused = refusable[rng.index(refusable.len())];
        let count = rng.below(if refused.is_some() { 12 } else { 2_000 });
        check(seed, Mishap { disk: rng.index(2), at_switch: rng.chance(500), count, refused });
    }
}

#[derive(Clone, Copy, Debug)]
struct Mishap {
    disk: usize,
    /// Operations count from the switch, or else from the beginning of the copy.
    at_switch: bool,
    count: u64,
    /// One operation of this kind finds no space. `None`: the disk fails for good.
    refused: Option<Operation>,
}

struct History {
    rng: Rng,
    disks: [SimDisk; 2],
    dirs: [LogDir; 2],
    log: PartitionLog,
    /// The flushed batches, each with the key of its one record.
    acknowledged: BTreeMap<Offset, (u64, Vec<u8>)>,
    /// Below it the cleaner may work, and no truncation happens.
    committed: Offset,
    /// The log start is between these. The first is durable.
    starts: (Offset, Offset),
    /// A log must be opened again after a truncation that has failed.
    is_truncating: bool,
}

/// Returns whether the move has failed.
fn check(seed: u64, mishap: Mishap) -> bool {
    let checked = || -> Result<bool> {
        let mut history = History::begin(seed)?;
        let has_moved = history.run(mishap).unwrap_or(false);
        ensure!(!has_moved || history.log.dir_path() == history.dirs[TARGET].path());
        if !history.dirs.iter().any(LogDir::is_offline) && !history.is_truncating {
            history.compare(&history.log)?;
        }

        let rng = &mut Rng::new(seed);
        let mut survival = |_| if rng.chance(500) { Survival::Kept } else { Survival::Lost };
        let killed = history.disks.each_ref().map(SimDisk::fork);
        for disks in [killed, history.disks.each_ref().map(|disk| disk.crash(&mut survival))] {
            ensure!(history.restart(&disks, &[SOURCE, TARGET])? == 1, "both disks together do not have one log");
            history.restart(&disks, &[SOURCE])?;
            history.restart(&disks, &[TARGET])?;
        }
        Ok(!has_moved)
    };
    checked().unwrap_or_else(|error| panic!("seed {seed}, {mishap:?}: {error}"))
}

impl History {
    fn begin(seed: u64) -> Result<History> {
        let disks = [SimDisk::new(), SimDisk::new()];
        let dirs = [open(&disks[SOURCE], SOURCE)?, open(&disks[TARGET], TARGET)?];
        dirs.iter().try_for_each(|dir| dir.start_journal(1, 1 << 18))?;
        let log = dirs[SOURCE].create_partition(&tp()?, TOPIC_ID, config())?;
        let (rng, acknowledged, zero) = (Rng::new(seed), BTreeMap::new(), Offset::ZERO);
        let mut history = History {
            rng,
            disks,
            dirs,
            log,
            acknowledged,
            committed: zero,
            starts: (zero, zero),
            is_truncating: false,
        };
        (0..20).try_for_each(|_| history.append()).map(|()| history)
    }

    /// Ends when the log fails. Returns whether it has moved.
    fn run(&mut self, mishap: Mishap) -> Result<bool> {
        let moved = self.try_move(mishap);
        // Lets the disk that the log is on work on, so that it outdates the other.
        if moved.is_ok() {
            self.disks[mishap.disk].power_off_after(u64::from(u32::MAX));
        }
        (0..8).try_for_each(|_| self.change()).map(|()| moved.is_ok())
    }

    fn try_move(&mut self, mishap: Mishap) -> Result<()> {
        let disk = self.disks[mishap.disk].clone();
        let arm = || match mishap.refused {
            Some(operation) => {
                disk.inject(Fault { operation, skip: mishap.count as u32, error: io::ErrorKind::StorageFull, short: 0 })
            }
            None => disk.power_off_after(mishap.count),
        };
        self.dirs[TARGET].change_futures(&[self.dirs[TARGET].future_path(&tp()?, TOPIC_ID)], &[])?;
        let mut copy = self.dirs[TARGET].begin_copy(&mut self.log)?;
        if !mishap.at_switch {
            arm();
        }
        for _ in 0..self.rng.between(1, 3) {
            self.log.begin_round(&mut copy)?;
            while !copy.is_round_over() {
                copy.step(self.rng.between(100, 900))?;
                self.change()?;
            }
        }
        if mishap.at_switch {
            arm();
        }
        Ok(self.dirs[TARGET].take_over(&self.dirs[SOURCE], &mut self.log, &mut copy).map(drop)?)
    }

    fn change(&mut self) -> Result<()> {
        ensure!(!self.is_truncating);
        let (start, end) = (self.log.log_start_offset(), self.log.log_end_offset());
        match self.rng.below(10) {
            0 | 1 => {
                let to = end.plus(-(self.rng.between(1, 8) as i64)).max(self.committed);
                self.acknowledged.split_off(&to);
                self.is_truncating = true;
                self.log.truncate_to(to)?;
                self.is_truncating = false;
                (0..8).try_for_each(|_| self.append())?;
            }
            2 => {
                self.starts.1 = start.plus(3).min(self.committed).max(start);
                self.log.advance_log_start(self.starts.1)?;
                self.log.apply_retention(NOW, self.committed, Offset::MAX..)?;
                self.dirs[usize::from(self.log.dir_path() == self.dirs[TARGET].path())].write_checkpoints()?;
                self.starts.0 = self.starts.1;
            }
            3 => self.compact()?,
            _ => self.append()?,
        }
        Ok(())
    }

    fn append(&mut self) -> Result<()> {
        let (key, offset) = (self.rng.below(15), self.log.log_end_offset());
        let mut builder = RecordBatchBuilder::new(Compression::None);
        builder.append(NOW, Some(&key.to_be_bytes()), Some(&self.rng.next_u64().to_be_bytes()), &[]);
        let batch = builder.at(offset, LeaderEpoch(0)).build().expect("it has a record");
        self.log.append(&batch, NOW, LeaderEpoch::NONE, AppendOrigin::Replica)?;
        if let Some(mut ticket) = self.log.flush_ticket() {
            FlushTicket::write_to_journal([&mut ticket], false);
            self.log.flushed(ticket.sync())?;
        }
        self.acknowledged.insert(offset, (key, batch.to_vec()));
        Ok(())
    }

    fn compact(&mut self) -> Result<()> {
        self.committed = self.acknowledged.keys().next_back().map_or(self.committed, |last| last.plus(1));
        self.log.advance_high_watermark(self.committed);
        let config =
            CleanerConfig { min_dirty_ratio: 0.0, min_lag_ms: 0, max_lag_ms: i64::MAX, delete_retention_ms: 0 };
        let (high_watermark, removal_offset) = (self.committed, self.committed);
        let input = CleanerInput { config, now: NOW, high_watermark, removal_offset, is_forced: true };
        let mut next = self.log.cleaning_job(&input)?;
        while let Some(job) = next.take() {
            if let Progress::More(job) =
                self.log.install_cleaned(job.run(1 << 16, &mut |_| ControlFlow::Continue(()))?)?
            {
                next = Some(job);
            }
        }
        Ok(())
    }

    /// Starts with copies of some of the disks. Every log that is found must be whole. Returns their number.
    fn restart(&self, disks: &[SimDisk; 2], present: &[usize]) -> Result<usize> {
        let dirs = present.iter().map(|number| Ok(Arc::new(open(&disks[*number].fork(), *number)?)));
        let dirs = dirs.collect::<Result<Vec<_>>>()?;
        dirs.iter().try_for_each(|dir| dir.settle_moves(&dirs))?;
        let mut count = 0;
        for dir in &dirs {
            for found in dir.partitions()? {
                self.compare(&dir.open_partition(&found.tp, TOPIC_ID, config())?)?;
                count += 1;
            }
        }
        Ok(count)
    }

    /// A record may be missing only below the log start, or if a later committed one has its key.
    fn compare(&self, log: &PartitionLog) -> Result<()> {
        let (view, mut found) = (log.view(), BTreeMap::new());
        let mut from = view.log_start_offset();
        ensure!(self.starts.0 <= from && from <= self.starts.1, "the log starts at {from}");
        while from < view.log_end_offset() {
            let slice = view.read(from, Offset::MAX, 1 << 16, true)?;
            ensure!(slice.next_offset > from, "a reader is stuck at {from}");
            for batch in Batches::new(&slice.read()?) {
                let (header, bytes) = batch?;
                found.extend((header.record_count > 0).then(|| (header.base_offset, bytes.to_vec())));
            }
            from = slice.next_offset;
        }
        for (offset, (key, batch)) in self.acknowledged.range(view.log_start_offset()..) {
            let mut later = self.acknowledged.range(offset.plus(1)..).take_while(|(at, _)| **at < self.committed);
            let may_be_gone = later.any(|(_, (other, _))| other == key);
            ensure!(
                found.get(offset).map_or(may_be_gone, |found| found == batch),
                "record {offset} is lost or changed"
            );
        }
        Ok(())
    }
}

fn open(disk: &SimDisk, number: usize) -> Result<LogDir> {
    let new_directory_id = TopicId([number as u8 + 1; 16]);
    let identity = DirIdentity { cluster_id: "sim".into(), node_id: NodeId(1), new_directory_id };
    Ok(LogDir::open(Arc::new(disk.clone()), Path::new(["/a", "/b"][number]), &identity, LogDirConfig::default())?)
}

fn tp() -> Result<TopicPartition> {
    Ok(TopicPartition::new(TopicName::new("t")?, PartitionIndex(0)))
}

fn config() -> LogConfig {
    LogConfig { segment_bytes: 600, index_interval_bytes: 150, compact: true, ..LogConfig::default() }
}

const SOURCE: usize = 0;
const TARGET: usize = 1;
const NOW: Timestamp = Timestamp(1);
const TOPIC_ID: TopicId = TopicId([9; 16]);
