//! The log of `__consumer_offsets`, as its only writer reads and extends it within one leader epoch.

use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{ErrorCode, LeaderEpoch, Offset, Timestamp};
use thalweg_wire::compression::Compression;
use thalweg_wire::records::{Record, RecordBatchBuilder};
use thiserror::Error;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::api::services::Services;
use crate::cluster::coordinator_client::CoordinatorError;
use crate::machine::api::offsets_topic::Unconfirmed;
use crate::machine::api::offsets_topic::format::Entry;
use crate::partition::ack::Acks;
use crate::partition::cleaner::digest;
use crate::partition::partitions::Partition;
use crate::partition::worker::{Append, RequiredAcks};
use crate::transport::request_budget::BudgetShare;

pub(super) struct Log<'a> {
    services: &'a Services,
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    /// The writer knows every record below it, and all are committed.
    end_offset: Offset,
}

/// After any of these the writer starts again.
#[derive(Debug, Error)]
pub(super) enum WriteError {
    #[error("the log or its leader changed")]
    Changed,
    #[error("its last records are not replicated")]
    Uncommitted,
    #[error("its log cannot be read: {0}")]
    Read(String),
    #[error("its log refused records: {0}")]
    Append(String),
    #[error(transparent)]
    Coordinator(#[from] CoordinatorError),
}

impl<'a> Log<'a> {
    /// Waits until the records of earlier leaders are committed.
    pub(super) async fn open(
        services: &'a Services,
        partition: Arc<Partition>,
        epoch: LeaderEpoch,
    ) -> Result<Log<'a>, WriteError> {
        let log = Log { services, end_offset: partition.view().log_end_offset(), partition, epoch };
        let committed = async {
            while log.check().is_ok() && log.partition.high_watermark() < log.end_offset {
                sleep(POLL_INTERVAL).await;
            }
        };
        timeout(COMMIT_TIMEOUT, committed).await.map_err(|_| WriteError::Uncommitted)?;
        log.check().map(|()| log)
    }

    /// Fails if the log may have records that the writer does not know, such as a cancelled append of its own.
    pub(super) fn check(&self) -> Result<(), WriteError> {
        let is_leading = self.partition.check_leader(self.epoch).is_ok();
        let is_known = is_leading && self.partition.view().log_end_offset() == self.end_offset;
        is_known.then_some(()).ok_or(WriteError::Changed)
    }

    /// The time with which records are dated (REPLICATION W4).
    pub(super) fn now(&self) -> Timestamp {
        self.services.clock.bounds().latest
    }

    pub(super) async fn read_keys(&self) -> Result<Unconfirmed, WriteError> {
        let mark = self.partition.compaction.mark();
        let keys = self.scan(Unconfirmed::default(), Unconfirmed::read).await?;
        // Else: 1. the scan reads a value; 2. the cleaner removes it and its tombstone; 3. the value seems to be in the log.
        (self.partition.compaction.mark() == mark).then_some(keys).ok_or(WriteError::Changed)
    }

    /// Reads the log again, because `deleted` has only the hashes of the keys.
    pub(super) async fn append_tombstones(&mut self, mut deleted: Unconfirmed) -> Result<(), WriteError> {
        if deleted.is_empty() {
            return Ok(());
        }
        let ((sender, mut batches), now) = (mpsc::channel(1), self.now());
        let scan = self.scan(batch_of([], now), move |batch, key, _| {
            if deleted.take_deleted(key) {
                batch.append(now, Some(key), None, &[]);
            }
            if batch.size_bytes() >= BATCH_BYTES {
                // Without a receiver the scan has been cancelled.
                let _ = sender.blocking_send(std::mem::replace(batch, batch_of([], now)));
            }
        });
        let append = async {
            while let Some(batch) = batches.recv().await {
                self.append(batch).await?;
            }
            Ok(())
        };
        let (last, ()) = tokio::try_join!(scan, append)?;
        self.append(last).await
    }

    /// Returns when the records are committed.
    pub(super) async fn append(&mut self, batch: RecordBatchBuilder) -> Result<(), WriteError> {
        if batch.is_empty() {
            return Ok(());
        }
        self.check()?;
        let record_count = batch.record_count();
        let batch = batch.build().map_err(|error| WriteError::Append(error.to_string()))?;
        let (acks, mut duties) = Acks::new(1);
        let ack = duties.next().expect("one duty was asked for");
        let (partition, memory) = (Arc::clone(&self.partition), Arc::new(BudgetShare::empty()));
        let append = Append { partition, batch, record_count, required: RequiredAcks::All, ack, memory };
        self.services.workers().append(vec![append]).await;
        let _ = timeout(COMMIT_TIMEOUT, std::future::poll_fn(|context| acks.poll_done(context))).await;
        if let Some(failed) = acks.take(ErrorCode::RequestTimedOut).into_iter().find(|one| one.error.is_error()) {
            return Err(WriteError::Append(failed.message.unwrap_or_else(|| failed.error.to_string())));
        }
        self.end_offset = self.end_offset.plus(record_count.into());
        self.check()
    }

    /// Folds the keys and values of the log into `state` on another thread, which stops when the future is dropped.
    fn scan<T, F>(&self, mut state: T, mut visit: F) -> impl Future<Output = Result<T, WriteError>> + use<T, F>
    where
        T: Send + 'static,
        F: FnMut(&mut T, &[u8], Option<&[u8]>) + Send + 'static,
    {
        let (partition, end_offset, stop) = (Arc::clone(&self.partition), self.end_offset, CancellationToken::new());
        async move {
            let _stop_on_drop = stop.clone().drop_guard();
            let scan = move || {
                let mut visit = |record: &Record| {
                    visit(&mut state, record.key.as_deref().unwrap_or_default(), record.value.as_deref());
                };
                let offsets = partition.view().log_start_offset()..end_offset;
                digest::scan(partition.view(), offsets, &stop, &mut visit).map_err(|error| error.to_string())?;
                Ok(state)
            };
            off_thread(scan).await?.map_err(WriteError::Read)
        }
    }
}

pub(super) fn batch_of(entries: impl IntoIterator<Item = Entry>, now: Timestamp) -> RecordBatchBuilder {
    let mut batch = RecordBatchBuilder::new(Compression::None);
    for entry in entries {
        batch.append(now, Some(&entry.key), entry.value.as_deref(), &[]);
    }
    batch
}

pub(super) async fn off_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, WriteError> {
    tokio::task::spawn_blocking(work).await.map_err(|error| WriteError::Read(error.to_string()))
}

const BATCH_BYTES: usize = 256 << 10;
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Above the default of `replica.lag.time.max.ms`, after which a silent follower no longer counts.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(40);
