//! Reading, searching and writing records.

mod page;
mod scan;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::json;
use thalweg_client::consumer::topic_partition;
use thalweg_client::{
    Client, ClientError, Consumer, ConsumerConfig, Isolation, OffsetReset, Producer, ProducerConfig, ProducerRecord,
    TopicPartition,
};

use self::page::{Direction, Page};
use self::scan::Scan;
use crate::admin::position::{LogOffsets, Position};
use crate::common::text::shell_word;
use crate::common::time;
use crate::console::call::{Call, Reply};
use crate::console::command_line::CommandLine;
use crate::console::error::{ApiError, Result};

/// An offset for each partition.
type Cursor = BTreeMap<i32, i64>;

/// Reads forward from `from`, or without it backward from the end.
pub async fn consume(call: &mut Call) -> Result<Reply> {
    let parameters = &mut call.parameters;
    let (topic, partition) = (parameters.required("topic")?, parameters.parsed::<i32>("partition")?);
    let (from, limit) = (parameters.parsed::<Position>("from")?, parameters.parsed("limit")?.unwrap_or(LIMIT));
    let (key, contains) = (parameters.text("key")?, parameters.text("contains")?);
    let (mut cursor, mut since) = (read_cursor(parameters.text("cursor")?)?, read_cursor(parameters.text("since")?)?);
    parameters.finish()?;
    if !(1..=LIMIT_MAX).contains(&limit) {
        return Err(ApiError::invalid(format!("limit must be 1 to {LIMIT_MAX}")));
    }
    let direction = if from.is_some() { Direction::Forward } else { Direction::Backward };
    let scan = Scan { topic, direction, limit, key, contains: contains.as_deref().map(literal).transpose()? };
    let mut line = call.command("topic/consume", Some(&scan.topic));
    line.option("-p", partition);
    line.switch("-e", since.is_empty());
    let command = consume_command(line, &scan, if since.is_empty() { from } else { Some(Position::Latest) }, contains);

    let client = &call.link.client;
    let (partitions, notes) = led_partitions(client, &scan.topic, partition).await?;
    let logs =
        LogOffsets::ask(client, &partitions, from.unwrap_or(Position::Earliest), Isolation::ReadUncommitted).await?;
    let mut unread = BTreeMap::new();
    for tp in &partitions {
        let (index, (Some(log_start), Some(end))) = (tp.partition.0, (logs.start(tp), logs.end(tp))) else { continue };
        if let Some(time) = logs.beyond_end(tp, Some(end), time::now()).and_then(|beyond| beyond.time_meant) {
            return Err(ApiError::invalid(format!("this offset is beyond the end of {tp}; for a time, write {time}")));
        }
        let start = logs.resolve(tp, Some(end)).unwrap_or(end).0.max(since.insert(index, end.0).unwrap_or(0));
        let range = match (cursor.get(&index), direction) {
            (None, _) => start..end.0,
            (Some(at), Direction::Forward) => log_start.0.max(*at)..end.0,
            (Some(at), Direction::Backward) => start..end.0.min(*at),
        };
        unread.insert(index, range);
    }
    let mut page = Page::new(direction, limit, unread);
    let mut consumer = call.link.consumer.take().map_or_else(|| new_consumer(client), Ok)?;
    let scanned = scan.fill(&mut consumer, &mut page).await?;
    call.link.consumer = Some(consumer);

    let mut remaining: i64 = 0;
    for (partition, unread) in &page.unread {
        cursor.insert(*partition, if direction == Direction::Forward { unread.start } else { unread.end });
        remaining = remaining.saturating_add(unread.end.saturating_sub(unread.start).max(0));
    }
    let data = json!({
        "records": page.take_records(),
        "cursor": write_cursor(&cursor),
        "ends": write_cursor(&since),
        "remaining": remaining,
        "scanned": scanned.record_count,
        "partial": scanned.is_partial,
    });
    Ok(Reply { data, command: Some(command), notes })
}

async fn led_partitions(
    client: &Client,
    topic: &str,
    only: Option<i32>,
) -> Result<(BTreeSet<TopicPartition>, Vec<String>)> {
    let info = client.admin().topic(topic).await?;
    if let Some(partition) = only.filter(|index| info.partition(*index).is_none()) {
        let partition_count = info.partition_count();
        return Err(ClientError::UnknownPartition { topic: info.name, partition, partition_count }.into());
    }
    let wanted = info.partitions.iter().filter(|partition| only.is_none_or(|only| only == partition.index));
    let (led, offline): (Vec<_>, Vec<_>) = wanted.partition(|partition| partition.leader.is_some());
    let note =
        (!offline.is_empty()).then(|| format!("{} partition(s) have no leader and were not read", offline.len()));
    let led = led.iter().map(|partition| Ok(topic_partition(topic, partition.index)?)).collect::<Result<_>>()?;
    Ok((led, note.into_iter().collect()))
}

fn new_consumer(client: &Client) -> thalweg_client::Result<Consumer> {
    let config = ConsumerConfig {
        auto_commit: None,
        offset_reset: OffsetReset::Earliest,
        fetch_wait: Duration::ZERO,
        fetch_bytes_max: 2 << 20,
        partition_bytes_max: 256 << 10,
        ..ConsumerConfig::default()
    };
    Consumer::new(client, config)
}

fn literal(text: &str) -> Result<regex::bytes::Regex> {
    let regex = (text.len() <= SEARCH_BYTES_MAX).then(|| regex::bytes::Regex::new(&regex::escape(text)).ok());
    regex.flatten().ok_or_else(|| ApiError::invalid(format!("contains takes at most {SEARCH_BYTES_MAX} bytes")))
}

fn consume_command(mut line: CommandLine, scan: &Scan, from: Option<Position>, contains: Option<String>) -> String {
    let start = match from {
        None if scan.key.is_none() && contains.is_none() => format!("-{}", scan.limit),
        None | Some(Position::Earliest) => "beginning".to_owned(),
        Some(Position::Latest | Position::By(0..)) => "end".to_owned(),
        Some(Position::By(count)) => count.to_string(),
        Some(Position::At(offset)) => offset.to_string(),
        Some(Position::Time(time)) => format!("@{}", time.0),
        Some(Position::Ago(ms)) => format!("@{}", time::now().0.saturating_sub(ms)),
    };
    line.option("--offset", [start]);
    line.switch("--json", true);
    // The patterns are escaped as the JSON output is.
    let key = scan.key.as_ref().map(|key| format!("\"key\":{}", json!(key)));
    let text = contains.map(|text| json!(text).to_string()).map(|quoted| quoted[1..quoted.len() - 1].to_owned());
    key.iter().chain(&text).fold(line.text(), |line, pattern| format!("{line} | grep -Fe {}", shell_word(pattern)))
}

/// A cursor is JSON inside a string, so that JavaScript does not round its offsets.
fn read_cursor(text: Option<String>) -> Result<Cursor> {
    serde_json::from_str(text.as_deref().unwrap_or("{}"))
        .map_err(|_| ApiError::invalid("cursor and since take the cursor and ends of an earlier response"))
}

fn write_cursor(cursor: &Cursor) -> String {
    json!(cursor).to_string()
}

pub async fn produce(call: &mut Call) -> Result<Reply> {
    let parameters = &mut call.parameters;
    let (topic, partition) = (parameters.required("topic")?, parameters.parsed::<i32>("partition")?);
    let (key, value, headers) = (parameters.text("key")?, parameters.text("value")?, parameters.list("header")?);
    let (is_tombstone, is_dry_run) = (parameters.switch("tombstone")?, parameters.switch("dry_run")?);
    parameters.finish()?;
    if is_tombstone == value.is_some() {
        return Err(ApiError::invalid("give either a value or tombstone"));
    }
    let mut line = call.command("topic/produce", Some(&topic));
    line.option("-p", partition);
    line.option("--key", &key);
    line.option("--header", &headers);
    line.option("--value", [value.as_deref().unwrap_or_default()]);
    line.switch("--null-empty", is_tombstone);
    let (key, value) = (key.map(Into::into), value.map(Into::into));
    let mut record = ProducerRecord { partition, key, value, ..ProducerRecord::new(topic) };
    for header in &headers {
        let (name, value) = header.split_once('=').ok_or_else(|| ApiError::invalid("write a header as NAME=VALUE"))?;
        record = record.header(name, value.to_owned());
    }
    if is_dry_run {
        return Ok(line.reply_empty());
    }
    // The link's metadata may be older than the topic's partition count.
    call.link.client.admin().topic(&record.topic).await?;
    let config = ProducerConfig {
        create_topics: false,
        linger: Duration::ZERO,
        delivery_timeout: DELIVERY_TIMEOUT,
        ..ProducerConfig::default()
    };
    let producer = Producer::new(&call.link.client, config)?;
    let delivered = producer.send(record).await?.wait().await?;
    Ok(line.reply(json!({ "partition": delivered.partition, "offset": delivered.offset.0 }), Vec::new()))
}

const LIMIT: usize = 50;
const LIMIT_MAX: usize = 200;
const SEARCH_BYTES_MAX: usize = 1_024;
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(20);
