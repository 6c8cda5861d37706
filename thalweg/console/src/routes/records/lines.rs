//! One step of a download: whole records as the lines of `topic consume --json`, one partition after another.
//!
//! The filter always sees decoded records. The lines hold either those, or the raw bytes, which can be produced again.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use thalweg_admin::failure::Failure;
use thalweg_client::consumer::topic_partition;
use thalweg_client::{Consumer, Offset, RecordSet, StartAt};
use thalweg_common::record_json::{Printed, print_decoded_json};

use super::decoder::{Decoded, Decoder};
use super::filter::{Filter, Match, cost_bytes};
use super::scan::{BYTES_BUDGET, TIME_BUDGET, TIME_MAX, too_slow};
use crate::error::Result;

pub(super) struct Lines {
    pub text: Vec<u8>,
    pub count: u64,
    scanned_bytes: u64,
    count_max: u64,
    decodes: bool,
}

impl Lines {
    pub(super) fn new(count_max: u64, decodes: bool) -> Lines {
        Lines { text: Vec::new(), count: 0, scanned_bytes: 0, count_max, decodes }
    }

    /// Moves the start of each range past the records that it has examined.
    pub(super) async fn read(
        &mut self,
        consumer: &mut Consumer,
        topic: &str,
        filter: &mut Filter,
        decoder: &mut Decoder,
        unread: &mut BTreeMap<i32, Range<i64>>,
    ) -> Result<()> {
        let (started, mut has_progress) = (Instant::now(), false);
        let mut ahead = read_ahead(consumer, topic, unread).await?;
        'partitions: for (partition, range) in unread.iter_mut().filter(|(_, range)| !range.is_empty()) {
            while !range.is_empty() {
                let wait = if has_progress { TIME_BUDGET } else { TIME_MAX }.saturating_sub(started.elapsed());
                let mut polled = ahead.remove(partition);
                if polled.is_none() && !wait.is_zero() {
                    // A partition that is assigned already goes on where it is.
                    consumer.assign([(topic_partition(topic, *partition)?, StartAt::Offset(Offset(range.start)))])?;
                    polled = consumer.poll(wait).await?;
                }
                let Some(set) = polled else {
                    if has_progress {
                        break 'partitions;
                    }
                    return Err(too_slow());
                };
                let next_offset = set.next_offset.0;
                has_progress = true;
                for record in set {
                    let record = record?;
                    if record.offset.0 >= range.end {
                        break;
                    }
                    range.start = record.offset.0 + 1;
                    self.scanned_bytes += cost_bytes(&record);
                    let found = match self.decodes {
                        true => filter.select(&record, decoder).await?,
                        false => filter.selects(&record, decoder).await?.then_some(Match { key: None, value: None }),
                    };
                    if let Some(Match { key, value }) = found {
                        let printed = Printed {
                            topic,
                            partition: *partition,
                            offset: record.offset.0,
                            timestamp: record.timestamp.0,
                            key: record.key.as_deref(),
                            value: record.value.as_deref(),
                            headers: &record.headers,
                        };
                        let [key, value] = [key, value].map(Decoded::printed);
                        print_decoded_json(&mut self.text, &printed, &key, &value).map_err(Failure::from)?;
                        self.count += 1;
                    }
                    if self.count >= self.count_max || self.is_full(decoder) || started.elapsed() >= TIME_BUDGET {
                        break 'partitions;
                    }
                }
                range.start = range.start.max(next_offset).min(range.end);
            }
        }
        consumer.assign([])?;
        Ok(())
    }

    fn is_full(&self, decoder: &Decoder) -> bool {
        self.text.len() >= TEXT_BYTES_BUDGET || self.scanned_bytes + decoder.json_bytes >= BYTES_BUDGET
    }
}

/// The first records of the next partitions, in shared fetches, if they have few. What fails or is late is read again alone.
async fn read_ahead(
    consumer: &mut Consumer,
    topic: &str,
    unread: &BTreeMap<i32, Range<i64>>,
) -> Result<BTreeMap<i32, RecordSet>> {
    let (mut starts, mut offset_count) = (Vec::new(), 0_i64);
    for (partition, range) in unread.iter().filter(|(_, range)| !range.is_empty()) {
        offset_count = offset_count.saturating_add(range.end.saturating_sub(range.start));
        if offset_count > AHEAD_OFFSETS_MAX {
            break;
        }
        starts.push((topic_partition(topic, *partition)?, StartAt::Offset(Offset(range.start))));
    }
    let (count, mut sets, mut bytes) = (starts.len(), BTreeMap::new(), 0);
    if count < 2 {
        return Ok(sets);
    }

    consumer.assign(starts)?;
    let deadline = Instant::now() + AHEAD_TIME_MAX;
    while sets.len() < count
        && bytes < TEXT_BYTES_BUDGET
        && let Ok(Some(set)) = consumer.poll(deadline.saturating_duration_since(Instant::now())).await
    {
        consumer.pause(&set.tp)?;
        bytes += set.size_bytes();
        sets.entry(set.tp.partition.0).or_insert(set);
    }
    consumer.assign([])?;
    Ok(sets)
}

/// About as many short records as fill one step.
const AHEAD_OFFSETS_MAX: i64 = 20_000;
const AHEAD_TIME_MAX: Duration = Duration::from_secs(1);
/// The last record may exceed it.
const TEXT_BYTES_BUDGET: usize = 4 << 20;
