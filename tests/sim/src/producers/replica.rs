//! The production log on a simulated disk.

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use thalweg_model::{
    LeaderEpoch, MonoTime, NodeId, Offset, PartitionIndex, Timestamp, TopicId, TopicName, TopicPartition, mutant,
};
use thalweg_storage::cleaner::{CleanerConfig, CleanerInput, Progress};
use thalweg_storage::{AppendOrigin, DirIdentity, LogConfig, LogDir, LogDirConfig, OpenError, PartitionLog};
use thalweg_wire::batch::{BatchHeader, Batches};
use thalweg_world::disk::SimDisk;

use super::EXPIRATION_MS;

pub(crate) struct Replica {
    pub log: PartitionLog,
    dir: LogDir,
    disk: SimDisk,
    /// It has taken every batch as it was written, and has not restarted.
    pub is_original: bool,
    /// For the mutant that expires by record timestamps.
    log_time_ms: Option<i64>,
}

impl Replica {
    pub(crate) fn new() -> anyhow::Result<Replica> {
        Ok(Replica { is_original: true, ..Replica::open(SimDisk::new())? })
    }

    fn open(disk: SimDisk) -> anyhow::Result<Replica> {
        let identity = DirIdentity { cluster_id: "sim".into(), node_id: NodeId(1), new_directory_id: TopicId([1; 16]) };
        let dir = LogDir::open(Arc::new(disk.clone()), Path::new("/data"), &identity, LogDirConfig::default())?;
        let config = LogConfig {
            segment_bytes: 2_000,
            compact: true,
            delete: false,
            producer_id_expiration_ms: EXPIRATION_MS as i64,
            ..LogConfig::default()
        };
        let tp = TopicPartition::new(TopicName::new("t")?, PartitionIndex(0));
        let mut log = match dir.create_partition(&tp, TopicId([2; 16]), config.clone()) {
            Err(OpenError::Exists { .. }) => dir.open_partition(&tp, TopicId([2; 16]), config)?,
            created => created?,
        };
        log.advance_high_watermark(log.log_end_offset());
        Ok(Replica { log, dir, disk, is_original: false, log_time_ms: None })
    }

    pub(crate) fn restart(self, is_clean: bool) -> anyhow::Result<Replica> {
        let Replica { log, dir, disk, .. } = self;
        if is_clean {
            log.close()?;
            dir.write_checkpoints()?;
        } else {
            drop(log);
        }
        drop(dir);
        Replica::open(disk)
    }

    /// What a move or a repair makes of this replica.
    pub(crate) fn copy(&self, now: Timestamp) -> anyhow::Result<Replica> {
        let (mut copy, view) = (Replica::open(SimDisk::new())?, self.log.view());
        let mut from = view.log_start_offset();
        copy.log.truncate_fully_and_start_at(from)?;
        while from < view.log_end_offset() {
            let bytes = view.read(from, Offset::MAX, 1 << 16, true)?.read()?;
            for batch in Batches::new(&bytes) {
                copy.append(batch?.1, now)?;
            }
            anyhow::ensure!(copy.log.log_end_offset() > from, "the copy does not get past offset {from}");
            from = copy.log.log_end_offset();
        }
        copy.dir.write_checkpoints()?;
        Ok(copy)
    }

    pub(crate) fn append(&mut self, batch: &[u8], now: Timestamp) -> anyhow::Result<()> {
        self.log.append(batch, now, LeaderEpoch::NONE, AppendOrigin::Replica)?;
        self.log.advance_high_watermark(self.log.log_end_offset());
        if mutant!("producer-log-time") {
            // The rule up to release 0.2.0: each batch moves the time one step towards its timestamp.
            let timestamp = BatchHeader::read(batch)?.max_timestamp.0;
            let time_ms = self.log_time_ms.map_or(timestamp, |time_ms| timestamp.clamp(time_ms, time_ms + 1));
            self.log_time_ms = Some(time_ms);
            self.log.expire_producers(MonoTime::ZERO.plus_ms(time_ms.unsigned_abs()));
        }
        Ok(())
    }

    pub(crate) fn expire(&mut self, now: MonoTime) {
        if !mutant!("producer-log-time") {
            self.log.expire_producers(now);
        }
    }

    pub(crate) fn trim(&mut self, to: Offset) -> anyhow::Result<()> {
        self.log.advance_log_start(to)?;
        self.log.sync()?;
        Ok(self.dir.write_checkpoints()?)
    }

    pub(crate) fn compact(&mut self, now: Timestamp) -> anyhow::Result<()> {
        let config =
            CleanerConfig { min_dirty_ratio: 0.0, min_lag_ms: 0, max_lag_ms: i64::MAX, delete_retention_ms: 5 };
        let end = self.log.log_end_offset();
        let input = CleanerInput { config, now, high_watermark: end, removal_offset: end, is_forced: true };
        self.log.roll_for_cleaning(&input)?;
        self.log.sync()?;
        let mut next = self.log.cleaning_job(&input)?;
        while let Some(job) = next {
            next = match self.log.install_cleaned(job.run(1 << 14, &mut |_| ControlFlow::Continue(()))?)? {
                Progress::More(job) => Some(job),
                Progress::Done(_) => None,
            };
        }
        Ok(())
    }
}
