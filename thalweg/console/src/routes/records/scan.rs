//! Fills a page by reading windows of offsets, within a budget of time and bytes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use thalweg_client::consumer::topic_partition;
use thalweg_client::{Consumer, Offset, Record, RecordSet, StartAt};
use thalweg_common::text::{as_base64, as_text};
use thalweg_model::collect::CollectTree;

use super::decoder::{Decoded, Decoder};
use super::filter::{Filter, Match, cost_bytes};
use super::page::{Direction, Found, Page};
use crate::error::{ApiError, Result};

pub(super) struct Scan<'a> {
    pub topic: &'a str,
    pub direction: Direction,
    pub limit: usize,
    pub filter: &'a mut Filter,
    pub decoder: &'a mut Decoder,
    pub includes_aborted: bool,
    /// The last stable offset of each partition. Brokers report the outcome of a transaction only below it.
    pub stable_ends: BTreeMap<i32, i64>,
}

#[derive(Default)]
pub(super) struct Scanned {
    pub bytes: u64,
    /// The budget ended the scan.
    pub is_partial: bool,
}

struct Window {
    /// Entirely on one side of the last stable offset.
    offsets: Range<i64>,
    is_stable: bool,
    matches: VecDeque<Found<Value>>,
    record_count: u64,
    bytes: u64,
}

impl Scan<'_> {
    /// The first consumer reads the stable offsets with `read_committed`, and the second the others.
    pub(super) async fn fill(&mut self, consumers: &mut [Consumer; 2], page: &mut Page<Value>) -> Result<Scanned> {
        let (started, mut scanned) = (Instant::now(), Scanned::default());
        let unread = page.unread.iter().filter(|(_, range)| !range.is_empty());
        let first_count = (self.limit / unread.clone().count().max(1) + 1) as i64;
        let mut queue: VecDeque<(i32, i64)> = unread.map(|(partition, _)| (*partition, first_count)).collect();
        let mut has_progress = false;
        while !queue.is_empty() && !scanned.has_spent_budget(started) {
            let window_bytes = (ROUND_BYTES / queue.len() as u64).max(WINDOW_BYTES);
            let single_count = queue.iter().take(SINGLE_OFFSETS_AT_ONCE).take_while(|(_, count)| *count == 1).count();
            let round = queue.drain(..queue.len().min(PARTITIONS_AT_ONCE).max(single_count));
            let round = round.map(|(partition, count)| (partition, self.window(page, partition, count)));
            let (stable, unstable): (BTreeMap<_, _>, _) = round.partition(|(_, window)| window.is_stable);
            let (mut open, mut done) = ([stable, unstable], Vec::new());
            for (consumer, windows) in consumers.iter_mut().zip(&mut open) {
                done.extend(self.read(consumer, windows, started, &mut scanned).await?);
            }
            for (partition, window) in done {
                has_progress = true;
                let next_count = window.next_count(window_bytes);
                page.add(partition, &window.offsets, window.record_count, window.matches.into());
                if !page.unread[&partition].is_empty() {
                    queue.push_back((partition, next_count));
                }
            }
            let full: BTreeSet<i32> = page.trim().into_iter().collect_tree();
            queue.retain(|(partition, _)| !full.contains(partition));
            scanned.is_partial = open.iter().any(|windows| !windows.is_empty()) || !queue.is_empty();
        }
        if scanned.is_partial && !has_progress {
            return Err(too_slow());
        }
        Ok(scanned)
    }

    fn window(&self, page: &Page<Value>, partition: i32, count: i64) -> Window {
        let (mut offsets, stable_end) =
            (page.window(partition, count), self.stable_ends.get(&partition).copied().unwrap_or(0));
        if offsets.start < stable_end && stable_end < offsets.end {
            match self.direction {
                Direction::Forward => offsets.end = stable_end,
                Direction::Backward => offsets.start = stable_end,
            }
        }
        Window { is_stable: offsets.end <= stable_end, offsets, matches: VecDeque::new(), record_count: 0, bytes: 0 }
    }

    /// Takes the windows that it has read to their end out of `open`.
    async fn read(
        &mut self,
        consumer: &mut Consumer,
        open: &mut BTreeMap<i32, Window>,
        started: Instant,
        scanned: &mut Scanned,
    ) -> Result<Vec<(i32, Window)>> {
        let start = |(partition, window): (&i32, &Window)| {
            Ok((topic_partition(self.topic, *partition)?, StartAt::Offset(Offset(window.offsets.start))))
        };
        consumer.assign(open.iter().map(start).collect::<Result<Vec<_>>>()?)?;
        let (deadline, mut done) = (started + TIME_MAX, Vec::new());
        'polls: while !open.is_empty() && Instant::now() < deadline {
            if done.len() >= PARTITIONS_AT_ONCE && scanned.has_spent_budget(started) {
                break;
            }
            let Some(mut set) = consumer.poll(deadline - Instant::now()).await? else { break };
            let (tp, next_offset) = (set.tp.clone(), set.next_offset.0);
            let Some(window) = open.get_mut(&tp.partition.0) else { continue };
            if self.includes_aborted {
                set.include_aborted();
            }
            while let Some(record) = set.next() {
                let record = record?;
                if record.offset.0 >= window.offsets.end {
                    break;
                }
                // A small response can decompress to gigabytes.
                if Instant::now() >= deadline {
                    break 'polls;
                }
                let json_bytes_before = self.decoder.json_bytes;
                self.collect(window, &set, &record).await?;
                let bytes = cost_bytes(&record) + self.decoder.json_bytes - json_bytes_before;
                window.bytes += bytes;
                scanned.bytes += bytes;
                window.record_count += u64::from(window.offsets.contains(&record.offset.0));
            }
            if next_offset >= window.offsets.end {
                consumer.pause(&tp)?;
                done.extend(open.remove_entry(&tp.partition.0));
            }
        }
        consumer.assign([])?;
        Ok(done)
    }

    /// `record` is the one that `set` has returned last.
    async fn collect(&mut self, window: &mut Window, set: &RecordSet, record: &Record) -> Result<()> {
        let is_full = window.matches.len() > self.limit;
        if !window.offsets.contains(&record.offset.0) || (is_full && self.direction == Direction::Forward) {
            return Ok(());
        }
        let Some(found) = self.filter.select(record, self.decoder).await? else { return Ok(()) };
        if is_full {
            window.matches.pop_front();
        }
        let bytes_max = if self.limit == 1 { FIELD_BYTES_MAX } else { PREVIEW_BYTES };
        let mut value = record_value(set.tp.partition.0, record, &found, bytes_max);
        value["transaction"] = json!(set.transactional_producer().map(|producer| {
            let state = match (window.is_stable, set.is_aborted()) {
                (false, _) => PENDING,
                (true, true) => "aborted",
                (true, false) => "committed",
            };
            json!({ "producer_id": producer.0, "state": state })
        }));
        let (offset, time_ms) = (record.offset.0, record.timestamp.0);
        window.matches.push_back(Found { offset, time_ms, earlier_count: window.record_count, record: value });
        Ok(())
    }
}

impl Scanned {
    fn has_spent_budget(&self, started: Instant) -> bool {
        started.elapsed() >= TIME_BUDGET || self.bytes >= BYTES_BUDGET
    }
}

impl Window {
    /// The number of offsets in the partition's next window.
    ///
    /// Each window fetches past its end, so a search that finds nothing goes straight to windows of `bytes_max`.
    fn next_count(&self, bytes_max: u64) -> i64 {
        let (wanted_bytes, growth_max) = if self.matches.is_empty() { (bytes_max, 256) } else { (WINDOW_BYTES, 4) };
        let count = i128::from(self.offsets.end - self.offsets.start);
        let fitting = count * i128::from(wanted_bytes) / i128::from(self.bytes.max(1));
        i64::try_from(fitting.min(count * growth_max).max(1)).unwrap_or(i64::MAX)
    }
}

pub(super) fn too_slow() -> ApiError {
    ApiError::unavailable("the leaders sent too few records in time; check the cluster's health")
}

/// The key, the value, their JSON and all headers together are each cut to `bytes_max`.
fn record_value(partition: i32, record: &Record, found: &Match, bytes_max: usize) -> Value {
    let header_count = record.headers.iter().count();
    let shown_count = header_count.min(bytes_max / 256).min(HEADERS_MAX);
    let mut is_truncated = shown_count < header_count;
    let mut field = |bytes: Option<&[u8]>, bytes_max: usize| {
        let Some(bytes) = bytes else { return Value::Null };
        let mut shown = &bytes[..bytes.len().min(bytes_max)];
        if shown.len() < bytes.len() {
            is_truncated = true;
            // A cut inside a character must not turn text into binary data.
            if let Some(error) = std::str::from_utf8(shown).err().filter(|error| error.error_len().is_none()) {
                shown = &shown[..error.valid_up_to()];
            }
        }
        json!({ "size": bytes.len(), "text": as_text(Some(shown)), "base64": as_base64(Some(shown)) })
    };
    let each = bytes_max / (2 * shown_count).max(1);
    let headers: Value = (record.headers.iter().take(shown_count))
        .map(|header| json!({ "key": field(Some(&header.key), each), "value": field(header.value.as_deref(), each) }))
        .collect();
    let (mut key, mut value) = (field(record.key.as_deref(), bytes_max), field(record.value.as_deref(), bytes_max));
    for (part, decoded) in [(&mut key, &found.key), (&mut value, &found.value)] {
        let Some(Decoded { id, json }) = decoded else { continue };
        let (Ok(text) | Err(text)) = json;
        let end = (0..=text.len().min(bytes_max)).rev().find(|end| text.is_char_boundary(*end)).unwrap_or(0);
        is_truncated |= end < text.len();
        let (json, error) = if json.is_ok() { (Some(&text[..end]), None) } else { (None, Some(&text[..end])) };
        part["schema"] = json!({ "id": id, "json": json, "error": error });
    }
    json!({
        "partition": partition,
        "offset": record.offset.0,
        "time_ms": record.timestamp.0,
        "key": key,
        "value": value,
        "headers": headers,
        "truncated": is_truncated,
    })
}

/// The state of a transaction at or above the last stable offset, unless it is known to be open.
pub(super) const PENDING: &str = "pending";
const PARTITIONS_AT_ONCE: usize = 16;
/// Windows of one offset, as a topic with more partitions than the page has records begins with. The first response for such a
/// window completes it, so a budget can end their round without losing what was read.
const SINGLE_OFFSETS_AT_ONCE: usize = 1_024;
/// No further window is started after either budget is spent.
pub(super) const TIME_BUDGET: Duration = Duration::from_secs(3);
pub(super) const BYTES_BUDGET: u64 = 64 << 20;
/// Unfinished windows are dropped at this time.
pub(super) const TIME_MAX: Duration = Duration::from_secs(10);
/// For the windows of all partitions that are read at once, if that leaves each at least [`WINDOW_BYTES`].
const ROUND_BYTES: u64 = 16 << 20;
const WINDOW_BYTES: u64 = 2 << 20;
const PREVIEW_BYTES: usize = 2 << 10;
const FIELD_BYTES_MAX: usize = 1 << 20;
const HEADERS_MAX: usize = 256;
