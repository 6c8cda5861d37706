//! What the leader of a linked partition appends, and what it refuses (REPLICATION K1, K4, K6).

use bytes::Bytes;
use thalweg_model::{ErrorCode, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};
use thalweg_proto::OWN_PRODUCER_ID_MIN;
use thalweg_storage::{AppendError, BatchArrivals, CLEARING_PRODUCER_ID, ReadError};
use thalweg_wire::batch::{BATCH_HEADER_BYTES, BatchHeader, Batches};
use thalweg_wire::records::{ControlRecord, RecordBatchBuilder, Records};

use super::{Append, PartitionWriter};
use crate::machine::link::copy::{LocalError, Write, batches};
use crate::machine::replication::handover::Admission;
use crate::partition::ack::{Ack, AppendOutcome};
use crate::partition::txn_write::TxnWrite;

impl PartitionWriter {
    /// Comes with each registration, because a new partition leads before the image that links it is in effect.
    pub(crate) fn set_linked(&mut self, is_linked: bool) {
        self.was_linked = is_linked;
    }

    /// The end of a promotion brings no registration, so the image in effect reports it.
    pub(crate) fn is_linked(&self) -> bool {
        self.was_linked && {
            let (image, id) = (self.env.image.load(), self.partition.topic_id);
            image.is_linked(id) || !image.names.contains_key(&id)
        }
    }

    pub(super) fn refuse_while_linked(&mut self, appends: &mut Vec<Append>) {
        self.was_linked = self.is_linked();
        if !self.was_linked {
            return;
        }
        for append in appends.drain(..) {
            // No local transaction has records here, and its coordinator waits for this marker.
            let is_marker = matches!(append.ack.transactional.as_deref(), Some(TxnWrite::Marker(_)));
            append.ack.answer(if is_marker { AppendOutcome::failed(ErrorCode::None) } else { linked_refusal() });
        }
    }

    /// Runs `work` if the link may change the log in `epoch`. `ack` is answered when the log's end after it is committed.
    pub(crate) fn work_for_link<T>(
        &mut self,
        epoch: LeaderEpoch,
        ack: Ack,
        work: impl FnOnce(&mut PartitionWriter) -> Result<T, LocalError>,
    ) -> Result<T, LocalError> {
        let now = self.env.clock.mono();
        let may_lead =
            self.env.lease.may_lead(now) && !self.is_waiting() && self.replica.admission(now) == Admission::Open;
        let admitted = if self.partition.is_offline() {
            Err(ErrorCode::KafkaStorageError)
        } else {
            self.replica.admit(may_lead, true)
        };
        if admitted.map_err(LocalError::refused)? != epoch || !self.is_linked() {
            return Err(LocalError::refused(ErrorCode::NotLeaderOrFollower));
        }
        if self.is_read_only() {
            return Err(LocalError::Passing("this cluster was restored with --read-only".to_owned()));
        }
        self.log.restore_producers().map_err(|error| self.append_failed(&error))?;
        let result = work(self)?;
        self.by_high_watermark.park(self.log.log_end_offset(), (ack, AppendOutcome::failed(ErrorCode::None)));
        self.advance();
        Ok(result)
    }

    /// Returns the number of open transactions.
    pub(crate) fn append_linked(&mut self, epoch: LeaderEpoch, write: &Write) -> Result<u64, LocalError> {
        // An append before this one has failed.
        if self.log.log_end_offset() != write.from {
            return Err(LocalError::Passing(format!("the log does not end at offset {}", write.from)));
        }
        if self.open_transaction_count() > OPEN_TRANSACTIONS_MAX {
            return Err(LocalError::Final(format!("the source has over {OPEN_TRANSACTIONS_MAX} open transactions")));
        }
        let markers = if write.is_skip { self.aborts(None) } else { Vec::new() };
        let fill_from = write.from.plus(markers.len() as i64);
        if fill_from > write.fill_to {
            let (from, last) = (write.from, write.fill_to.plus(-1));
            let cause = format!("the source deleted offsets {from} to {last}, where open transactions may have ended");
            return Err(LocalError::Final(cause));
        }
        // The segment then rolls and expires as it would with the records alone.
        let timestamp = BatchHeader::read(&write.batches).map_or(Timestamp::NONE, |first| first.max_timestamp);
        let fillers: Vec<_> = batches::fillers(fill_from..write.fill_to, timestamp).collect();
        let own = markers.iter().map(|marker| &marker[..]).chain(fillers.iter().map(|filler| &filler[..]));
        let copied = Batches::new(&write.batches).map_while(Result::ok).map(|(_, batch)| batch);
        let arrivals = BatchArrivals { late: &write.late, is_live: write.is_live };
        self.write_linked(epoch, &own.chain(copied).collect::<Vec<_>>(), arrivals)?;
        self.partition.count_in(write.batches.len() as u64);
        Ok(self.open_transaction_count())
    }

    /// Aborts the source's open transactions and forgets their producers. Returns the end of the source's records. A repeat appends
    /// only what an earlier leader's attempt has left undone.
    pub(crate) fn clear_for_promotion(&mut self, epoch: LeaderEpoch) -> Result<Offset, LocalError> {
        let tag = self.clearing_tag();
        let source_end = self.end_before_markers(tag).map_err(|error| LocalError::unreadable(&error))?;
        // Some consumers fail at a marker, and other producers can stay: their ids are not this cluster's (P4).
        if self.knows_transactions() {
            let mut markers = self.aborts(Some(tag));
            let offset = self.log.log_end_offset().plus(markers.len() as i64);
            markers.push(self.abort_marker(offset, CLEARING_PRODUCER_ID, ProducerEpoch(0), tag));
            self.write_linked(
                epoch,
                &markers.iter().map(|marker| &marker[..]).collect::<Vec<_>>(),
                BatchArrivals::default(),
            )?;
        }
        Ok(source_end)
    }

    /// Whether `batch`, which has the id and sequences of the one at `offset`, may come from another producer. Kafka and release
    /// 0.2.0 both count ids from 0, and a producer keeps its id through an upgrade.
    pub(super) fn may_collide_with_copy(&self, batch: &[u8], offset: Offset) -> bool {
        let image = self.env.image.load();
        let linked = image.linked_partition(self.partition.topic_id, self.partition.index);
        linked.and_then(|linked| linked.cleared_end_offset).is_some_and(|end| offset.0 < end)
            && BatchHeader::read(batch).is_ok_and(|header| header.producer_id.0 < OWN_PRODUCER_ID_MIN)
    }

    pub(crate) fn open_transaction_count(&self) -> u64 {
        self.log.producers().open_transactions().size_hint().0 as u64
    }

    fn knows_transactions(&self) -> bool {
        let producers = self.log.producers();
        let all = producers.describe(ProducerId(-1), usize::MAX).producers;
        let mut states = all.iter().filter_map(|producer| producers.transaction_state(ProducerId(producer.id)));
        states.any(|state| state.is_open || state.coordinator_epoch >= 0)
    }

    fn write_linked(
        &mut self,
        epoch: LeaderEpoch,
        batches: &[&[u8]],
        arrivals: BatchArrivals<'_>,
    ) -> Result<(), LocalError> {
        let results = self.log.append_linked(batches, self.env.clock.bounds().latest, epoch, arrivals);
        self.count_unsynced(batches);
        self.log_grew(self.env.clock.mono());
        self.advance();
        self.partition.followers.signal();
        results.into_iter().find_map(Result::err).map_or(Ok(()), |error| Err(self.append_failed(&error)))
    }

    fn append_failed(&mut self, error: &AppendError) -> LocalError {
        if matches!(error, AppendError::LogDirOffline) {
            self.fail();
        }
        LocalError::Passing(format!("the records cannot be appended: {error}"))
    }

    /// A marker for each open transaction, from the log's end on. Without a tag, each repeats its producer's coordinator epoch.
    fn aborts(&self, tag: Option<i32>) -> Vec<Bytes> {
        let producers = self.log.producers();
        let open = producers.open_transactions().filter_map(|(_, id)| Some((id, producers.transaction_state(id)?)));
        let markers = open.zip(self.log.log_end_offset().0..).map(|((id, state), offset)| {
            self.abort_marker(Offset(offset), id, state.epoch, tag.unwrap_or(state.coordinator_epoch))
        });
        markers.collect()
    }

    fn abort_marker(&self, offset: Offset, id: ProducerId, epoch: ProducerEpoch, coordinator_epoch: i32) -> Bytes {
        let now = self.env.clock.bounds().latest;
        RecordBatchBuilder::marker(ControlRecord::Abort { coordinator_epoch }, id, epoch, now)
            .and_then(|marker| marker.at(offset, LeaderEpoch::NONE).build())
            .expect("an abort marker always fits a batch")
    }

    /// The coordinator epoch of this promotion's markers. The log may end with those of an earlier one, here or at the source.
    fn clearing_tag(&self) -> i32 {
        let (image, id) = (self.env.image.load(), self.partition.topic_id);
        let linked = image.linked_topic(id);
        let link_id = linked.map(|topic| &topic.link_id[..]).unwrap_or_default();
        let of_link = crc32c::crc32c_append(crc32c::crc32c(&id.0), link_id) >> 2;
        let reversal_count = linked.map_or(0, |topic| topic.reversal_count);
        ((of_link ^ (reversal_count & 0xffff)) | (1 << 30)).cast_signed()
    }

    /// The log's end without the markers that have `tag`.
    fn end_before_markers(&self, tag: i32) -> Result<Offset, ReadError> {
        let (view, mut end) = (self.partition.view(), self.log.log_end_offset());
        while end > view.log_start_offset() {
            let slice = view.read(end.plus(-1), end, MARKER_BYTES_MAX, false)?;
            let batch = Bytes::from(slice.read()?);
            let records = Records::open(&batch, MARKER_BYTES_MAX).ok().filter(|records| records.header().is_control());
            let marker = records.and_then(|mut records| ControlRecord::read(&records.next()?.ok()?));
            if marker != Some(ControlRecord::Abort { coordinator_epoch: tag }) {
                break;
            }
            end = end.plus(-1);
        }
        Ok(end)
    }
}

/// Every client retries this code, so producers that move before the promotion wait for it.
pub(crate) fn linked_refusal() -> AppendOutcome {
    let message = "a link copies this topic from another cluster; it takes records after: thalweg link promote NAME";
    AppendOutcome::failed_because(ErrorCode::NotEnoughReplicas, message.to_owned())
}

const MARKER_BYTES_MAX: usize = 2 * BATCH_HEADER_BYTES;
/// A log cannot forget their producers.
const OPEN_TRANSACTIONS_MAX: u64 = 100_000;

#[cfg(test)]
mod tests;
