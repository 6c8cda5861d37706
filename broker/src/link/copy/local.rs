//! Carries out the effects that concern the local logs.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_model::{ErrorCode, Offset};
use thalweg_storage::{ReadError, ReadView};
use thalweg_wire::batch::{BATCH_HEADER_BYTES, BatchHeader, verify_crc};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::Instant;

use crate::machine::link::copy::{Key, LocalError, Tail, Ticket, batches};
use crate::partition::ack::Acks;
use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::Partition;
use crate::partition::trim::raise_log_start;
use crate::partition::writer::PartitionWriter;

pub(super) struct LocalLogs {
    manager: Arc<ReplicaManager>,
    readers: Semaphore,
}

impl LocalLogs {
    pub(super) fn new(manager: Arc<ReplicaManager>) -> LocalLogs {
        LocalLogs { manager, readers: Semaphore::new(READERS_MAX) }
    }

    pub(super) fn partition(&self, (id, index): Key) -> Option<Arc<Partition>> {
        self.manager.partitions.topic_by_id(id)?.partition(index).cloned()
    }

    /// Sends `work` to the writer at once. The future ends when the log's end after it is committed.
    pub(super) fn commit<T: Send + 'static>(
        &self,
        ticket: Ticket,
        work: impl FnOnce(&mut PartitionWriter) -> Result<T, LocalError> + Send + 'static,
    ) -> impl Future<Output = Result<T, LocalError>> + Send {
        let ((acks, mut one), (sender, receiver)) = (Acks::new(1), oneshot::channel());
        if let (Some(partition), Some(ack)) = (self.partition(ticket.key), one.next()) {
            let order =
                move |writer: &mut PartitionWriter| drop(sender.send(writer.work_for_link(ticket.epoch, ack, work)));
            self.manager.workers().send(&partition, order);
        } else {
            drop(sender);
        }
        async move {
            let result = receiver.await.map_err(|_| gone())??;
            std::future::poll_fn(|context| acks.poll_done(context)).await;
            match acks.take(ErrorCode::RequestTimedOut).pop().filter(|outcome| outcome.error.is_error()) {
                Some(outcome) => Err(LocalError::refused(outcome.error)),
                None => Ok(result),
            }
        }
    }

    pub(super) fn inspect(&self, ticket: Ticket) -> impl Future<Output = Result<Tail, LocalError>> + Send {
        let ends = self.commit(ticket, |writer| Ok((writer.log().log_end_offset(), writer.open_transaction_count())));
        async move {
            let (end, open_transaction_count) = ends.await?;
            self.read(ticket, move |partition| {
                let (view, start) = (partition.view(), partition.log_start_offset());
                let local_start = view.log_start_offset();
                let last = if local_start < end { header_at(view, end.plus(-1))? } else { None };
                // The bucket may have records below the local start.
                let records_from = if start < local_start { start } else { skip_fillers(view, start, end)? };
                let last_arrival = view.last_arrival(end.plus(-1)..end);
                Ok(Tail { start, records_from, end, last, last_arrival, open_transaction_count })
            })
            .await
        }
    }

    /// `source` holds the offset before the log's end.
    pub(super) async fn compare(&self, ticket: Ticket, source: Bytes) -> Result<bool, LocalError> {
        self.read(ticket, move |partition| {
            let end = partition.view().log_end_offset();
            let local = Bytes::from(partition.view().read(end.plus(-1), end, 1, true)?.read()?);
            // Damage here says nothing about the source.
            verify_crc(&local).map_err(|_| ReadError::Corrupt { offset: end.plus(-1) })?;
            Ok(batches::agree(&local, &source))
        })
        .await
    }

    pub(super) async fn trim(&self, ticket: Ticket, to: Offset) -> Option<Offset> {
        let partition = self.partition(ticket.key)?;
        raise_log_start(&self.manager, &partition, to, Instant::now() + TRIM_TIMEOUT)
            .await
            .ok()
            .map(|start| start.offset)
    }

    /// Reads on a blocking thread.
    async fn read<T: Send + 'static>(
        &self,
        ticket: Ticket,
        read: impl FnOnce(&Partition) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<T, LocalError> {
        let _permit = self.readers.acquire().await;
        let partition = self.partition(ticket.key).ok_or_else(gone)?;
        let reading = tokio::task::spawn_blocking(move || {
            read(&partition).inspect_err(|error| {
                partition.integrity().suspect_after(partition.tp(), partition.view().log_start_offset(), error);
            })
        });
        // A disk that hangs must not keep the permit.
        let read = tokio::time::timeout(READ_TIMEOUT, reading).await.map_err(|error| LocalError::unreadable(&error))?;
        read.map_err(|error| LocalError::unreadable(&error))?.map_err(|error| LocalError::unreadable(&error))
    }
}

/// Of the batch that holds `offset`, or the next one.
fn header_at(view: &ReadView, offset: Offset) -> Result<Option<BatchHeader>, ReadError> {
    let slice = view.read(offset, Offset::MAX, 1, true)?;
    if slice.is_empty() {
        return Ok(None);
    }
    let mut bytes = [0; BATCH_HEADER_BYTES];
    slice.file.read_exact_at(&mut bytes, slice.position)?;
    BatchHeader::read_partial(&bytes).map(Some).map_err(|_| ReadError::Corrupt { offset })
}

/// The end of the empty batches that begin at `from`.
fn skip_fillers(view: &ReadView, mut from: Offset, end: Offset) -> Result<Offset, ReadError> {
    while from < end
        && let Some(header) = header_at(view, from)?
        && header.size_bytes() == BATCH_HEADER_BYTES
        && header.next_offset() > from
    {
        from = header.next_offset();
    }
    Ok(from.min(end))
}

fn gone() -> LocalError {
    LocalError::refused(ErrorCode::NotLeaderOrFollower)
}

const READERS_MAX: usize = 4;
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const TRIM_TIMEOUT: Duration = Duration::from_secs(10);
