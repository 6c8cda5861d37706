//! Reads the ranges of many partitions, a few at a time, so that memory does not grow with their number.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use thalweg_admin::failure::Failure;
use thalweg_client::{ClientError, Consumer, ConsumerConfig, Record, RecordSet, StartAt};
use thalweg_model::Offset;

use super::of_client;
use super::plan::Mark;
use super::topic::Topic;
use crate::export::decoding::SAMPLES_MAX;
use crate::export::reader;
use crate::shared::outage::SILENCE_MAX;

/// Not empty.
#[derive(Clone, Copy, Debug)]
pub(super) struct Range {
    pub partition: i32,
    pub start: Mark,
    /// Exclusive.
    pub end: Offset,
}

pub(super) struct Ranges<'a> {
    topic: &'a Topic,
    consumer: Consumer,
    waiting: VecDeque<Range>,
    reading: BTreeMap<i32, Range>,
    pub reached: Reached,
}

/// How far the returned sets go.
#[derive(Debug, Default)]
pub(super) struct Reached {
    pub marks: BTreeMap<i32, Mark>,
    /// The marks after which the epoch changed. The new leader may have lost records below them.
    pub crossed: Vec<(i32, Mark)>,
}

impl<'a> Ranges<'a> {
    pub(super) fn new(topic: &'a Topic, ranges: &[Range]) -> Result<Ranges<'a>, Failure> {
        let config = ConsumerConfig {
            partition_bytes_max: FETCH_BYTES / ranges.len().clamp(2, READING_MAX) as i32,
            // A fetch beyond the end of one range must not delay the next range.
            fetch_wait: Duration::from_millis(5),
            ..reader::config()
        };
        let (consumer, waiting) = (Consumer::new(&topic.client, config)?, ranges.iter().copied().collect());
        Ok(Ranges { topic, consumer, waiting, reading: BTreeMap::new(), reached: Reached::default() })
    }

    /// The next records, and the end of their range. The set can reach beyond it.
    pub(super) async fn read(&mut self) -> Result<Option<(RecordSet, Offset)>, Failure> {
        loop {
            if self.reading.len() <= READING_MAX / 2 {
                let count = self.waiting.len().min(READING_MAX - self.reading.len());
                self.reading.extend(self.waiting.drain(..count).map(|range| (range.partition, range)));
            }
            let Some(&first) = self.reading.keys().next() else { return Ok(None) };
            let topic = self.topic;
            let start = |range: &Range| (topic.partition(range.partition), StartAt::Offset(range.start.next));
            self.consumer.assign(self.reading.values().map(start))?;
            match self.consumer.poll(SILENCE_MAX).await {
                Ok(Some(set)) => {
                    let end = self.advance(&set);
                    return Ok(Some((set, end)));
                }
                Ok(None) => {
                    let message =
                        format!("no record arrived for {} s; see `thalweg cluster health`", SILENCE_MAX.as_secs());
                    return Err(Failure::no_cluster(message).at(&topic.partition(first).to_string()));
                }
                // The range ends here, and the next round finds out why.
                Err(ClientError::OffsetOutOfRange { partition, .. } | ClientError::NoOffset { partition, .. }) => {
                    self.reading.remove(&partition);
                }
                Err(error) => return Err(of_client(error)),
            }
        }
    }

    /// A few records with a value.
    pub(super) async fn samples(mut self) -> Result<Vec<Record>, Failure> {
        while let Some((set, _)) = self.read().await? {
            let records = set.map_while(Result::ok).filter(|record| record.value.is_some());
            let records = Vec::from_iter(records.take(SAMPLES_MAX));
            if !records.is_empty() {
                return Ok(records);
            }
        }
        Ok(Vec::new())
    }

    fn advance(&mut self, set: &RecordSet) -> Offset {
        let range = self.reading.remove(&set.tp.partition.0).expect("a consumer returns only assigned partitions");
        let next = set.next_offset.min(range.end);
        let mark = set.leader_epoch_below(next).map_or(Mark::at(next), |epoch| Mark { next, epoch });
        if mark.epoch != range.start.epoch {
            self.reached.crossed.push((range.partition, range.start));
        }
        self.reached.marks.insert(range.partition, mark);
        if next < range.end {
            self.reading.insert(range.partition, Range { start: mark, ..range });
        }
        range.end
    }
}

const READING_MAX: usize = 16;
/// Of all partitions that are read at once.
const FETCH_BYTES: i32 = 8 << 20;
