//! One step of a download: whole records as the lines of `topic consume --json`, one partition after another.
//!
//! The filter sees decoded records, but the lines hold the raw bytes, so that they can be produced again.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Instant;

use thalweg_admin::failure::Failure;
use thalweg_client::consumer::topic_partition;
use thalweg_client::{Consumer, Offset, StartAt};
use thalweg_common::record_json::{Printed, print_json};

use super::decoder::Decoder;
use super::filter::{Filter, cost_bytes};
use super::scan::{BYTES_BUDGET, TIME_BUDGET, TIME_MAX, too_slow};
use crate::error::Result;

#[derive(Default)]
pub(super) struct Lines {
    pub text: Vec<u8>,
    pub count: u64,
    scanned_bytes: u64,
}

impl Lines {
    /// Reads at most `limit` matches, and moves the start of each range past the records that it has examined.
    pub(super) async fn read(
        consumer: &mut Consumer,
        topic: &str,
        filter: &mut Filter,
        decoder: &mut Decoder,
        limit: u64,
        unread: &mut BTreeMap<i32, Range<i64>>,
    ) -> Result<Lines> {
        let (started, mut lines, mut has_progress) = (Instant::now(), Lines::default(), false);
        'partitions: for (partition, range) in unread.iter_mut().filter(|(_, range)| !range.is_empty()) {
            consumer.assign([(topic_partition(topic, *partition)?, StartAt::Offset(Offset(range.start)))])?;
            while !range.is_empty() {
                let wait = if has_progress { TIME_BUDGET } else { TIME_MAX }.saturating_sub(started.elapsed());
                let polled = if wait.is_zero() { None } else { consumer.poll(wait).await? };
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
                    lines.scanned_bytes += cost_bytes(&record);
                    if filter.selects(&record, decoder).await? {
                        let printed = Printed {
                            topic,
                            partition: *partition,
                            offset: record.offset.0,
                            timestamp: record.timestamp.0,
                            key: record.key.as_deref(),
                            value: record.value.as_deref(),
                            headers: &record.headers,
                        };
                        print_json(&mut lines.text, &printed).map_err(Failure::from)?;
                        lines.count += 1;
                    }
                    if lines.count >= limit || lines.is_full(decoder) || started.elapsed() >= TIME_BUDGET {
                        break 'partitions;
                    }
                }
                range.start = range.start.max(next_offset).min(range.end);
            }
        }
        consumer.assign([])?;
        Ok(lines)
    }

    fn is_full(&self, decoder: &Decoder) -> bool {
        self.text.len() >= TEXT_BYTES_BUDGET || self.scanned_bytes + decoder.json_bytes >= BYTES_BUDGET
    }
}

/// The last record may exceed it.
const TEXT_BYTES_BUDGET: usize = 4 << 20;
