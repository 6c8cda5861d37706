//! A compacted log, and a consumer that reads it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::path::PathBuf;

use bytes::Bytes;
use thalweg_model::{LeaderEpoch, Offset, Timestamp};
use thalweg_storage::cleaner::{
    CleanError, CleanStats, CleanedStep, CleanerConfig, CleanerInput, CleanerStatus, CleaningJob, Progress,
};
use thalweg_storage::{AppendOrigin, LogConfig, LogDir, PartitionLog, ReadView};
use thalweg_wire::batch::{BatchHeader, Batches, verify_crc};
use thalweg_wire::compression::Compression;
use thalweg_wire::records::{ControlRecord, Record, RecordBatchBuilder, Records};
use thalweg_world::disk::SimDisk;

use crate::support::{append, contents, flush, open_dir, open_log, partition_path, small_config};

#[derive(Debug)]
pub(super) struct Replica {
    pub disk: SimDisk,
    pub dir: LogDir,
    pub log: PartitionLog,
    pub input: CleanerInput,
    pub memory_bytes: usize,
}

impl Replica {
    pub(super) fn new() -> Replica {
        Replica::open(SimDisk::new())
    }

    /// As a broker does: the topic's configuration comes after recovery.
    pub(super) fn open(disk: SimDisk) -> Replica {
        let mut replica = Replica::open_uncompacted(disk);
        replica.log.set_config(compacted());
        replica
    }

    pub(super) fn open_uncompacted(disk: SimDisk) -> Replica {
        let dir = open_dir(&disk).unwrap();
        let mut log = open_log(&dir, small_config()).unwrap();
        log.advance_high_watermark(Offset::MAX);
        let config =
            CleanerConfig { min_dirty_ratio: 0.5, min_lag_ms: 0, max_lag_ms: i64::MAX, delete_retention_ms: 100 };
        let (high_watermark, removal_offset) = (Offset::MAX, Offset::MAX);
        let input = CleanerInput { config, now: Timestamp(5000), high_watermark, removal_offset, is_forced: true };
        Replica { disk, dir, log, input, memory_bytes: 1 << 20 }
    }

    /// One segment for each text; see [`Replica::write`].
    pub(super) fn with(segments: &[&str]) -> Replica {
        let mut replica = Replica::new();
        for text in segments {
            replica.write(text);
            replica.roll();
        }
        replica
    }

    /// One batch for each word; see [`keyed`].
    pub(super) fn write(&mut self, text: &str) {
        for keys in text.split(' ') {
            let time = Timestamp(1000 + self.log.log_end_offset().0);
            self.append(keyed(RecordBatchBuilder::new(Compression::None), keys, time));
        }
    }

    pub(super) fn append(&mut self, batch: Vec<u8>) {
        append(&mut self.log, batch).unwrap();
        self.log.advance_high_watermark(Offset::MAX);
    }

    pub(super) fn roll(&mut self) {
        self.log.roll_for_cleaning(&CleanerInput { is_forced: true, ..self.input }).unwrap();
        flush(&mut self.log);
    }

    /// Keeps the cleaner from merging segments. Nothing can be written afterwards.
    pub(super) fn unmerged(mut self) -> Replica {
        self.log.set_config(LogConfig { segment_bytes: 1, ..compacted() });
        self
    }

    pub(super) fn status(&mut self) -> CleanerStatus {
        self.log.cleaner_status(&self.input).unwrap()
    }

    pub(super) fn job(&mut self) -> CleaningJob {
        self.log.cleaning_job(&self.input).unwrap().unwrap()
    }

    pub(super) fn run(&self, job: CleaningJob) -> Result<CleanedStep, CleanError> {
        job.run(self.memory_bytes, &mut |_| ControlFlow::Continue(()))
    }

    /// Runs jobs until none is due.
    pub(super) fn clean(&mut self) -> Result<Vec<CleanStats>, CleanError> {
        let mut passes = Vec::new();
        while let Some(mut job) = self.log.cleaning_job(&self.input)? {
            passes.push(loop {
                match self.log.install_cleaned(self.run(job)?)? {
                    Progress::More(next) => job = next,
                    Progress::Done(stats) => break stats,
                }
            });
            assert!(passes.len() < 1000, "the cleaner makes no progress");
        }
        Ok(passes)
    }

    /// One fetch; returns whether it brought anything.
    pub(super) fn fetch(&mut self, leader: &ReadView, max_bytes: usize) -> bool {
        let bytes = leader.read(self.log.log_end_offset(), Offset::MAX, max_bytes, true).unwrap().read().unwrap();
        let batches: Vec<&[u8]> = Batches::new(&bytes).map(|batch| batch.unwrap().1).collect();
        for result in self.log.append_batches(&batches, Timestamp(1000), LeaderEpoch::NONE, AppendOrigin::Replica) {
            result.unwrap();
        }
        self.log.advance_high_watermark(Offset::MAX);
        flush(&mut self.log);
        !batches.is_empty()
    }

    /// Reads as Kafka's consumer does with `read_committed`.
    pub(super) fn committed(&self) -> Vec<Record> {
        let (view, mut records) = (self.log.view(), Vec::new());
        let mut from = view.log_start_offset();
        while from < view.last_stable_offset() {
            let slice = view.read(from, view.last_stable_offset(), 500, true).unwrap();
            assert!(!slice.is_empty(), "a consumer is stuck at {from}");
            let (mut listed, mut aborting) =
                (view.aborted_transactions(from, slice.next_offset).unwrap(), BTreeSet::new());
            for (header, bytes) in Batches::new(&slice.read().unwrap()).map(Result::unwrap) {
                aborting.extend(
                    listed.extract_if(.., |txn| txn.first_offset <= header.last_offset()).map(|txn| txn.producer_id),
                );
                for record in decode(bytes) {
                    if header.is_control() {
                        if matches!(ControlRecord::read(&record), Some(ControlRecord::Abort { .. })) {
                            aborting.remove(&header.producer_id);
                        }
                    } else if record.offset >= from
                        && !(header.is_transactional() && aborting.contains(&header.producer_id))
                    {
                        records.push(record);
                    }
                }
            }
            from = slice.next_offset;
        }
        records
    }

    /// The committed records as `a3 B4`: key and offset.
    pub(super) fn text(&self) -> String {
        let word = |record: &Record| {
            let key = record.key.as_ref().map_or('-', |key| char::from(key[0]));
            format!("{}{}", if record.value.is_none() { key.to_ascii_uppercase() } else { key }, record.offset)
        };
        self.committed().iter().map(word).collect::<Vec<_>>().join(" ")
    }

    pub(super) fn headers(&self) -> Vec<BatchHeader> {
        Batches::new(&contents(&self.log.view())).map(|batch| batch.unwrap().0).collect()
    }

    pub(super) fn files(&self, suffix: &str) -> Vec<PathBuf> {
        self.disk.dump().into_keys().filter(|path| path.to_string_lossy().ends_with(suffix)).collect()
    }

    pub(super) fn scrub(&self) {
        let snapshot = self.log.snapshot();
        assert!(!snapshot.check_files().unwrap());
        snapshot.check_segment_ends().unwrap();
        assert_eq!(snapshot.verify(snapshot.offsets(), u64::MAX).unwrap().next_offset, self.log.log_end_offset());
    }
}

pub(super) fn compacted() -> LogConfig {
    LogConfig { compact: true, delete: false, ..small_config() }
}

/// One record for each letter, which is its key. A capital is a tombstone, and `-` has no key.
pub(super) fn keyed(mut builder: RecordBatchBuilder, keys: &str, time: Timestamp) -> Vec<u8> {
    for (key, time) in keys.bytes().zip(time.0..) {
        let (text, lower) = (time.to_string(), [key.to_ascii_lowercase()]);
        let value = (!key.is_ascii_uppercase()).then_some(text.as_bytes());
        builder.append(Timestamp(time), (key != b'-').then_some(&lower[..]), value, &[(&text, Some(&lower))]);
    }
    builder.build().unwrap().to_vec()
}

/// A transactional batch.
pub(super) fn in_txn(id: i64, sequence: i32, keys: &str) -> Vec<u8> {
    let (id, epoch) = (thalweg_model::ProducerId(id), thalweg_model::ProducerEpoch(0));
    keyed(
        RecordBatchBuilder::new(Compression::None).producer(id, epoch, sequence).transactional(),
        keys,
        Timestamp(1000),
    )
}

pub(super) fn decode(batch: &[u8]) -> Vec<Record> {
    verify_crc(batch).unwrap();
    Records::open(&Bytes::copy_from_slice(batch), 64 << 20).unwrap().map(Result::unwrap).collect()
}

/// The last record of each key that is not deleted.
pub(super) fn table(records: impl IntoIterator<Item = Record>) -> BTreeMap<Option<Bytes>, Record> {
    let mut table = BTreeMap::new();
    table.extend(records.into_iter().map(|record| (record.key.clone(), record)));
    table.retain(|_, record| record.value.is_some());
    table
}

pub(super) fn file(base_offset: i64, suffix: &str) -> PathBuf {
    partition_path(&format!("{base_offset:020}{suffix}"))
}

/// SplitMix64.
pub(super) struct Random(pub u64);

impl Random {
    pub(super) fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
        (mixed ^ mixed >> 31) as usize % bound
    }
}
