//! What a poll gives: records of one partition, unpacked as they are asked for.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use thalweg_model::topic_config::TimestampType;
use thalweg_model::{LeaderEpoch, Offset, ProducerId, TopicPartition};
use thalweg_wire::batch::{BatchHeader, Batches, verify_crc};
use thalweg_wire::records::{ControlRecord, Record, Records};

use super::progress::Progress;
use crate::error::{ClientError, Result};

/// Records of one partition, in order. An iterator; the consumer's position is already behind the last.
#[derive(Debug)]
pub struct RecordSet {
    pub tp: TopicPartition,
    /// The log's end as committed, when this was fetched; exclusive.
    pub high_watermark: Offset,
    /// Where the next poll of this partition goes on.
    pub next_offset: Offset,
    data: Bytes,
    position: usize,
    /// Records below are skipped: a batch may begin before the offset that was asked for.
    from: Offset,
    aborted: Aborted,
    current: Option<Records>,
    /// Whether `current` belongs to an aborted transaction.
    is_aborted: bool,
    includes_aborted: bool,
    failed: bool,
    /// Exclusive end of the records that were returned.
    taken_end: Offset,
    progress: Option<Arc<Progress>>,
}

/// What a fetch brought for one partition.
#[derive(Debug)]
pub(crate) struct Fetched {
    pub(crate) tp: TopicPartition,
    pub(crate) from: Offset,
    pub(crate) high_watermark: Offset,
    pub(crate) data: Bytes,
    /// Producer and first offset of each aborted transaction, when only committed records are wanted.
    pub(crate) aborted: Vec<(ProducerId, Offset)>,
}

/// Which transactional batches never happened.
#[derive(Debug, Default)]
struct Aborted {
    /// Ascending by first offset.
    coming: VecDeque<(Offset, ProducerId)>,
    open: BTreeSet<ProducerId>,
}

impl RecordSet {
    pub(crate) fn new(fetched: Fetched, next_offset: Offset) -> RecordSet {
        let mut coming: Vec<(Offset, ProducerId)> =
            fetched.aborted.into_iter().map(|(id, first)| (first, id)).collect();
        coming.sort_unstable();
        RecordSet {
            tp: fetched.tp,
            high_watermark: fetched.high_watermark,
            next_offset,
            data: fetched.data,
            position: 0,
            from: fetched.from,
            aborted: Aborted { coming: coming.into(), open: BTreeSet::new() },
            current: None,
            is_aborted: false,
            includes_aborted: false,
            failed: false,
            taken_end: fetched.from,
            progress: None,
        }
    }

    /// `None` before the first record.
    pub(super) fn taken_end(&self) -> Option<Offset> {
        (self.taken_end > self.from).then_some(self.taken_end)
    }

    /// Makes the set begin at `progress`, and raises that with each record.
    pub(super) fn report_to(&mut self, progress: Arc<Progress>) {
        (self.from, self.progress) = (progress.offset(), Some(progress));
    }

    #[inline]
    fn report(&self, offset: Offset) {
        if let Some(progress) = &self.progress {
            progress.raise_alone(offset);
        }
    }

    /// Where the set begins, inclusive: the consumer's position before it.
    pub fn first_offset(&self) -> Offset {
        self.from
    }

    /// The size of its batches as they were fetched.
    pub fn size_bytes(&self) -> usize {
        self.data.len()
    }

    /// The leader epoch of the set's last batch that begins below `end`.
    pub fn leader_epoch_below(&self, end: Offset) -> Option<LeaderEpoch> {
        let headers = Batches::new(&self.data).map_while(std::result::Result::ok).map(|(header, _)| header);
        headers.take_while(|header| header.base_offset < end).last().map(|header| header.leader_epoch)
    }

    /// Also returns the records of aborted transactions to a consumer that reads only committed ones.
    /// [`RecordSet::is_aborted`] identifies them.
    pub fn include_aborted(&mut self) {
        self.includes_aborted = true;
    }

    /// Whether the record returned last belongs to an aborted transaction. Always `false` with
    /// [`crate::Isolation::ReadUncommitted`], for which brokers do not report aborts.
    pub fn is_aborted(&self) -> bool {
        self.is_aborted
    }

    /// The producer of the record returned last, if it wrote the record in a transaction.
    pub fn transactional_producer(&self) -> Option<ProducerId> {
        let header = self.current.as_ref()?.header();
        header.is_transactional().then_some(header.producer_id)
    }

    /// Whether the producer or the broker set the timestamp of the record returned last.
    pub fn timestamp_type(&self) -> TimestampType {
        self.current.as_ref().map_or(TimestampType::CreateTime, |records| records.header().timestamp_type())
    }

    /// Goes on to the next batch with records for the application; `false` at the end.
    fn open_next(&mut self) -> Result<bool> {
        loop {
            let rest = self.data.slice(self.position..);
            // What is not a whole batch is the cut end of the answer; the next fetch brings it whole.
            let Ok(header) = BatchHeader::read(&rest) else { return Ok(false) };
            let batch = rest.slice(..header.size_bytes());
            self.position += batch.len();
            if header.next_offset() <= self.from {
                continue;
            }
            let corrupt = |detail: String| ClientError::CorruptBatch {
                topic: self.tp.topic.as_str().to_owned(),
                partition: self.tp.partition.0,
                offset: header.base_offset,
                detail,
            };
            verify_crc(&batch).map_err(|error| corrupt(error.to_string()))?;
            // Compaction keeps the header of a batch for its producer state; there is nothing to decompress.
            if header.record_count == 0 {
                continue;
            }
            let mut records = Records::open(&batch, UNPACKED_BYTES_MAX).map_err(|error| corrupt(error.to_string()))?;
            let is_hidden = self.aborted.hides(&header, &mut records);
            if is_hidden && (header.is_control() || !self.includes_aborted) {
                continue;
            }
            (self.current, self.is_aborted) = (Some(records), is_hidden);
            return Ok(true);
        }
    }
}

impl Iterator for RecordSet {
    type Item = Result<Record>;

    /// The first error is the last item: what follows cannot be trusted.
    #[inline]
    fn next(&mut self) -> Option<Result<Record>> {
        while !self.failed {
            match self.current.as_mut().and_then(Iterator::next) {
                Some(Ok(record)) if record.offset < self.from => {}
                Some(Ok(record)) => {
                    self.taken_end = record.offset.plus(1);
                    self.report(self.taken_end);
                    return Some(Ok(record));
                }
                Some(Err(error)) => {
                    self.failed = true;
                    return Some(Err(ClientError::CorruptBatch {
                        topic: self.tp.topic.as_str().to_owned(),
                        partition: self.tp.partition.0,
                        offset: self.current.as_ref().map_or(Offset::NONE, |records| records.header().base_offset),
                        detail: error.to_string(),
                    }));
                }
                None => match self.open_next() {
                    Ok(true) => {}
                    Ok(false) => {
                        self.report(self.next_offset);
                        return None;
                    }
                    Err(error) => {
                        self.failed = true;
                        return Some(Err(error));
                    }
                },
            }
        }
        None
    }
}

impl Aborted {
    /// Whether a batch is not for the application: a marker, or part of an aborted transaction. Batches must come
    /// in order.
    fn hides(&mut self, header: &BatchHeader, records: &mut Records) -> bool {
        while self.coming.front().is_some_and(|(first, _)| *first <= header.last_offset()) {
            self.open.extend(self.coming.pop_front().map(|(_, id)| id));
        }
        if header.is_control() {
            let marker = records.next().and_then(|record| ControlRecord::read(&record.ok()?));
            if matches!(marker, Some(ControlRecord::Abort { .. })) {
                self.open.remove(&header.producer_id);
            }
            return true;
        }
        header.is_transactional() && self.open.contains(&header.producer_id)
    }
}

/// Records of several partitions, by partition; for tests and small jobs.
pub fn collect(sets: impl IntoIterator<Item = RecordSet>) -> Result<BTreeMap<TopicPartition, Vec<Record>>> {
    let mut all: BTreeMap<TopicPartition, Vec<Record>> = BTreeMap::new();
    for set in sets {
        let records = all.entry(set.tp.clone()).or_default();
        for record in set {
            records.push(record?);
        }
    }
    Ok(all)
}

/// One batch may unpack to this at most: far above what brokers take, below what would hurt.
const UNPACKED_BYTES_MAX: usize = 256 << 20;

#[cfg(test)]
mod tests {
    use thalweg_model::{LeaderEpoch, PartitionIndex, ProducerEpoch, Timestamp, TopicName};
    use thalweg_wire::batch::{BATCH_HEADER_BYTES, LOG_OVERHEAD_BYTES};
    use thalweg_wire::compression::Compression;
    use thalweg_wire::records::RecordBatchBuilder;

    use super::*;

    fn batch(base: i64, values: &[&str], producer: Option<i64>) -> Bytes {
        let mut builder = RecordBatchBuilder::new(Compression::Lz4).at(Offset(base), LeaderEpoch(0));
        if let Some(id) = producer {
            builder = builder.producer(ProducerId(id), ProducerEpoch(0), 0).transactional();
        }
        for value in values {
            builder.append(Timestamp(1), None, Some(value.as_bytes()), &[]);
        }
        builder.build().unwrap()
    }

    fn abort(base: i64, producer: i64) -> Bytes {
        let marker = ControlRecord::Abort { coordinator_epoch: 0 };
        RecordBatchBuilder::marker(marker, ProducerId(producer), ProducerEpoch(0), Timestamp(1))
            .unwrap()
            .at(Offset(base), LeaderEpoch(0))
            .build()
            .unwrap()
    }

    fn set(parts: &[Bytes], from: i64, aborted: &[(i64, i64)]) -> RecordSet {
        let data = Bytes::from(parts.concat());
        let next_offset = Batches::new(&data).map_while(Result::ok).last().unwrap().0.next_offset();
        let fetched = Fetched {
            tp: TopicPartition::new(TopicName::new("t").unwrap(), PartitionIndex(0)),
            from: Offset(from),
            high_watermark: Offset(100),
            data,
            aborted: aborted.iter().map(|(id, first)| (ProducerId(*id), Offset(*first))).collect(),
        };
        RecordSet::new(fetched, next_offset)
    }

    fn values(set: RecordSet) -> Vec<String> {
        set.map(|record| String::from_utf8(record.unwrap().value.unwrap().to_vec()).unwrap()).collect()
    }

    #[test]
    fn records_before_the_offset_asked_for_are_skipped() {
        let set = set(&[batch(0, &["a", "b"], None), batch(2, &["c", "d"], None)], 3, &[]);
        assert_eq!(set.next_offset, Offset(4));
        assert_eq!(values(set), ["d"]);
    }

    #[test]
    fn a_cut_batch_at_the_end_is_left_for_the_next_fetch() {
        let cut = batch(2, &["c"], None);
        let set = set(&[batch(0, &["a", "b"], None), cut.slice(..cut.len() - 1)], 0, &[]);
        assert_eq!(set.next_offset, Offset(2));
        assert_eq!(values(set), ["a", "b"]);
    }

    /// Goal: of two transactions of one producer only the committed one is seen, and markers never.
    #[test]
    fn aborted_records_and_markers_are_hidden() {
        let parts = [
            batch(0, &["aborted"], Some(7)),
            batch(1, &["plain"], None),
            abort(2, 7),
            batch(3, &["committed"], Some(7)),
            batch(4, &["aborted again"], Some(7)),
            abort(5, 7),
        ];
        let set = set(&parts, 0, &[(7, 4), (7, 0)]);
        assert_eq!(set.next_offset, Offset(6));
        assert_eq!(values(set), ["plain", "committed"]);
    }

    #[test]
    fn included_aborted_records_are_identified() {
        let parts = [batch(0, &["a"], Some(7)), batch(1, &["b"], None), abort(2, 7), batch(3, &["c"], Some(7))];
        let mut set = set(&parts, 0, &[(7, 0)]);
        set.include_aborted();
        let next = || Some((set.next()?.unwrap().offset.0, set.transactional_producer(), set.is_aborted()));
        let producer = Some(ProducerId(7));
        let expected = [(0, producer, true), (1, None, false), (3, producer, false)];
        assert_eq!(std::iter::from_fn(next).collect::<Vec<_>>(), expected);
    }

    /// The batch after compaction has removed its records from `record_count` on; it still covers ten offsets.
    fn compacted(batch: &Bytes, record_count: i32) -> Bytes {
        let mut bytes = batch[..if record_count == 0 { BATCH_HEADER_BYTES } else { batch.len() }].to_vec();
        let length = i32::try_from(bytes.len() - LOG_OVERHEAD_BYTES).unwrap();
        // The length, the last offset delta and the record count.
        for (position, field) in [(8, length), (23, 9), (57, record_count)] {
            bytes[position..position + 4].copy_from_slice(&field.to_be_bytes());
        }
        let crc = crc32c::crc32c(&bytes[21..]);
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
        bytes.into()
    }

    #[test]
    fn the_position_moves_over_gaps_removed_records_and_empty_batches() {
        let mut gzip = RecordBatchBuilder::new(Compression::Gzip).at(Offset(60), LeaderEpoch(0));
        gzip.append(Timestamp(1), None, None, &[]);
        let parts = [
            compacted(&batch(5, &["a"], None), 1),
            compacted(&abort(20, 7), 0),
            compacted(&batch(40, &["b"], Some(7)), 1),
            compacted(&gzip.build().unwrap(), 0),
        ];
        for (from, expected) in [(0, &["a", "b"][..]), (6, &["b"]), (41, &[])] {
            let set = set(&parts, from, &[]);
            assert_eq!(set.next_offset, Offset(70));
            assert_eq!(values(set), expected);
        }
    }

    #[test]
    fn a_flipped_bit_is_an_error_that_names_the_batch_and_ends_the_set() {
        let mut bad = batch(2, &["c"], None).to_vec();
        *bad.last_mut().unwrap() ^= 1;
        let mut set = set(&[batch(0, &["a", "b"], None), bad.into(), batch(3, &["d"], None)], 0, &[]);
        assert!(set.next().unwrap().is_ok() && set.next().unwrap().is_ok());
        match set.next() {
            Some(Err(ClientError::CorruptBatch { offset, .. })) => assert_eq!(offset, Offset(2)),
            other => panic!("{other:?}"),
        }
        assert!(set.next().is_none());
    }
}
