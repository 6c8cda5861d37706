//! Reading, searching and writing records.

mod decoder;
mod encoder;
mod filter;
mod integer_key;
mod lines;
mod page;
mod refusals;
mod scan;
mod search;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use serde_json::{Value, json};
use thalweg_admin::Notes;
use thalweg_admin::position::Position;
use thalweg_admin::topic::partitioner::{Partitioner, TOMBSTONE_WARNING};
use thalweg_client::consumer::topic_partition;
use thalweg_client::{
    Client, Consumer, ConsumerConfig, Isolation, OffsetReset, OffsetSpec, Producer, ProducerConfig, ProducerRecord,
};
use thalweg_model::collect::CollectTree;

use self::decoder::Decoder;
use self::encoder::Encoder;
use self::filter::Filter;
use self::lines::Lines;
use self::page::{Direction, Page};
use self::scan::{PENDING, Scan};
pub(super) use self::search::parse_cursor;
use self::search::{Bounds, Search, cursor_text, remaining};
use super::flags;
use crate::call::{Call, Reply};
use crate::error::{ApiError, Result};

/// Reads forward from `from`, or without it backward from the end.
pub(super) async fn consume(call: &mut Call) -> Result<Reply> {
    let (mut search, mut notes) = (read_search(call)?, Notes::new());
    let limit = call.parameters.parsed("limit")?.unwrap_or(LIMIT);
    let mut since = parse_cursor(call.parameters.text("since")?)?;
    call.parameters.finish()?;
    if !(1..=LIMIT_MAX).contains(&limit) {
        return Err(ApiError::invalid(format!("limit must be 1 to {LIMIT_MAX}")));
    }
    let direction = if search.from.is_some() { Direction::Forward } else { Direction::Backward };
    let newest = if search.filter.is_empty() { Position::By(-(limit as i64)) } else { Position::Earliest };
    let from = if since.is_empty() { search.from.unwrap_or(newest) } else { Position::Latest };
    let (stops_at_end, mut decoder) = (since.is_empty(), Decoder::of_call(call, search.topic.as_str()));

    let client = &call.link.client;
    let bounds = search.bounds(client, &mut notes).await?;
    let (mut unread, mut latest) = (BTreeMap::new(), BTreeMap::new());
    for (tp, Bounds { log_start, offsets }) in bounds {
        let index = tp.partition.0;
        let start = offsets.start.max(since.insert(index, offsets.end).unwrap_or(0));
        let range = match (search.cursor.get(&index), direction) {
            (None, _) => start..offsets.end,
            (Some(at), Direction::Forward) => log_start.max(*at)..offsets.end,
            (Some(at), Direction::Backward) => start..offsets.end.min(*at),
        };
        latest.extend((!range.is_empty()).then_some((tp, OffsetSpec::Latest)));
        unread.insert(index, range);
    }
    let stable_ends = client.list_offsets(&latest, Isolation::ReadCommitted).await?;
    let mut scan = Scan {
        topic: &search.topic,
        direction,
        limit,
        filter: &mut search.filter,
        decoder: &mut decoder,
        includes_aborted: !search.is_committed,
        stable_ends: stable_ends.iter().map(|(tp, listed)| (tp.partition.0, listed.offset.0)).collect(),
    };
    let mut page = Page::new(direction, limit, unread);
    let mut consumers = call.link.consumers.take().map_or_else(|| new_consumers(client), Ok)?;
    let scanned = scan.fill(&mut consumers, &mut page).await?;
    call.link.consumers = Some(consumers);
    let mut records = page.take_records();
    mark_open(client, &search.topic, &mut records).await;

    for (partition, unread) in &page.unread {
        search.cursor.insert(*partition, if direction == Direction::Forward { unread.start } else { unread.end });
    }
    let (warnings, findings) = search.filter.report();
    let data = json!({
        "records": records,
        "cursor": cursor_text(&search.cursor),
        "ends": cursor_text(&since),
        "remaining": remaining(&page.unread),
        "scanned": page.covered_count(),
        "partial": scanned.is_partial,
        "warnings": warnings,
        "findings": findings,
    });
    notes.extend(decoder.note());
    Ok(Reply { data, command: Some(search.command(call, from, stops_at_end, decoder.has_decoded())), notes })
}

/// Reads forward, up to the ends that the first step has found.
pub(super) async fn download(call: &mut Call) -> Result<Reply> {
    let (mut search, mut notes) = (read_search(call)?, Notes::new());
    let limit = call.parameters.parsed::<u64>("limit")?;
    let mut until = parse_cursor(call.parameters.text("until")?)?;
    let decodes = call.parameters.switch("decode")?;
    let is_dry_run = call.parameters.finish_with_dry_run()?;
    if limit == Some(0) {
        return Err(ApiError::invalid("limit must be at least 1"));
    }
    let head = limit.map(|limit| format!(" | head -n {limit}")).unwrap_or_default();
    let command = Some(search.command(call, search.from.unwrap_or(Position::Earliest), true, decodes) + &head);
    if is_dry_run {
        return Ok(Reply { command, ..Reply::default() });
    }

    let mut decoder = Decoder::of_call(call, search.topic.as_str());
    let (client, is_first_step, mut unread) = (&call.link.client, until.is_empty(), BTreeMap::new());
    for (tp, Bounds { log_start, offsets }) in search.bounds(client, &mut notes).await? {
        let index = tp.partition.0;
        if is_first_step {
            until.insert(index, offsets.end);
        }
        let start = search.cursor.get(&index).map_or(offsets.start, |at| log_start.max(*at));
        unread.extend(until.get(&index).map(|end| (index, start..offsets.end.min(*end))));
    }
    let mut consumers = call.link.consumers.take().map_or_else(|| new_consumers(client), Ok)?;
    let consumer = &mut consumers[usize::from(!search.is_committed)];
    let limit = limit.unwrap_or(u64::MAX);
    let mut lines = Lines::new(limit, decodes);
    lines.read(consumer, &search.topic, &mut search.filter, &mut decoder, &mut unread).await?;
    call.link.consumers = Some(consumers);

    search.cursor.extend(unread.iter().map(|(partition, range)| (*partition, range.start)));
    let (warnings, findings) = search.filter.report();
    let data = json!({
        "lines": String::from_utf8_lossy(&lines.text),
        "count": lines.count,
        "cursor": cursor_text(&search.cursor),
        "ends": cursor_text(&until),
        "remaining": remaining(&unread),
        "warnings": warnings,
        "findings": findings,
    });
    notes.extend(decoder.note());
    // No command selects by the decoded records and prints the raw ones.
    Ok(Reply { data, command: command.filter(|_| decodes || !decoder.has_decoded()), notes })
}

fn read_search(call: &mut Call) -> Result<Search> {
    let (topic, from) = (call.parameters.required("topic")?, call.parameters.parsed("from")?);
    let filter = Filter::read(call, from)?;
    let parameters = &mut call.parameters;
    Ok(Search {
        topic,
        partition: parameters.parsed("partition")?,
        from,
        filter,
        is_committed: parameters.parsed("committed")?.unwrap_or(true),
        cursor: parse_cursor(parameters.text("cursor")?)?,
    })
}

/// They connect on their first fetch.
fn new_consumers(client: &Client) -> thalweg_client::Result<[Consumer; 2]> {
    let config = |isolation| ConsumerConfig {
        isolation,
        auto_commit: None,
        offset_reset: OffsetReset::Earliest,
        fetch_wait: Duration::ZERO,
        fetch_bytes_max: 2 << 20,
        partition_bytes_max: 256 << 10,
        ..ConsumerConfig::default()
    };
    let committed = Consumer::new(client, config(Isolation::ReadCommitted))?;
    Ok([committed, Consumer::new(client, config(Isolation::ReadUncommitted))?])
}

/// Changes pending transactions to `open` where the leader confirms it. The others may have ended behind an open one.
async fn mark_open(client: &Client, topic: &str, records: &mut [Value]) {
    let is_pending = |record: &Value| record["transaction"]["state"] == PENDING;
    let indexes = records.iter().filter(|record| is_pending(record)).filter_map(|record| record["partition"].as_i64());
    let (metadata, admin, mut by_leader) = (client.metadata(), client.admin(), BTreeMap::<_, Vec<_>>::new());
    for index in indexes.filter_map(|index| i32::try_from(index).ok()).collect_tree::<BTreeSet<_>>() {
        if let Some(leader) = metadata.topic(topic).and_then(|info| info.partition(index)?.leader) {
            by_leader.entry(leader).or_default().extend(topic_partition(topic, index));
        }
    }
    let reports = join_all(by_leader.iter().map(|(leader, all)| admin.open_transactions(*leader, all))).await;
    let open = reports.into_iter().flatten().flatten();
    let first_offsets: BTreeMap<_, _> =
        open.map(|one| ((Some(one.tp.partition.0.into()), Some(one.producer_id.0)), one.first_offset.0)).collect_tree();
    for record in records.iter_mut().filter(|record| is_pending(record)) {
        let writer = (record["partition"].as_i64(), record["transaction"]["producer_id"].as_i64());
        if first_offsets.get(&writer).is_some_and(|first| Some(*first) <= record["offset"].as_i64()) {
            record["transaction"]["state"] = json!("open");
        }
    }
}

pub(super) async fn produce(call: &mut Call) -> Result<Reply> {
    let parameters = &mut call.parameters;
    let (topic, partition) = (parameters.required("topic")?, parameters.parsed::<i32>("partition")?);
    let (key, value, headers) = (parameters.text("key")?, parameters.text("value")?, parameters.list("header")?);
    let key_encoder = Encoder::new("key", parameters.text("key_schema")?, parameters.text("key_message")?)?;
    let value_encoder = Encoder::new("value", parameters.text("value_schema")?, parameters.text("value_message")?)?;
    let integer = integer_key::encode(parameters.text("key_type")?.as_deref().unwrap_or("text"), key.as_deref())?;
    let hash = parameters.list("partitioner")?;
    let (is_tombstone, is_dry_run) = (parameters.switch("tombstone")?, parameters.switch("dry_run")?);
    parameters.finish()?;
    if is_tombstone == value.is_some() {
        return Err(ApiError::invalid("give either a value or tombstone"));
    }
    let partitioner = flags::optional("--partitioner <NAME>", &hash, str::parse::<Partitioner>)?;
    if partitioner.is_some() && partition.is_some() {
        return Err(flags::conflict("--partitioner <NAME>", "--partition <PARTITION>"));
    }
    if integer.is_some() && key_encoder.is_some() {
        return Err(ApiError::invalid("an integer key has no schema; leave out the key's schema or its type"));
    }
    // A null stays null.
    let (key_encoder, value_encoder) = (key_encoder.filter(|_| key.is_some()), value_encoder.filter(|_| !is_tombstone));
    let command = if key_encoder.is_some() || value_encoder.is_some() { Call::schema_command } else { Call::command };
    let mut line = command(call, "topic/produce", Some(&topic));
    line.option("-p", partition);
    line.option("--key", &key);
    line.option("--header", &headers);
    line.option("--value", [value.as_deref().unwrap_or_default()]);
    line.switch("--null-empty", is_tombstone);
    let encoded = refusals::Encoded { key: key_encoder.is_some(), value: value_encoder.is_some() };
    let mut bytes = async |text: Option<String>, encoder: Option<Encoder>| match (text, encoder) {
        (Some(json), Some(encoder)) => encoder.encode(&call.schemas, &json, &mut line).await.map(Some),
        (text, _) => Ok(text.map(Into::into)),
    };
    let (key, value) = (bytes(key, key_encoder).await?, bytes(value, value_encoder).await?);
    let mut record = ProducerRecord { partition, key, value, ..ProducerRecord::new(topic) };
    for header in &headers {
        let (name, value) = header.split_once('=').ok_or_else(|| ApiError::invalid("write a header as NAME=VALUE"))?;
        record = record.header(name, value.to_owned());
    }
    if integer.is_some() {
        record.key = integer;
        line = integer_key::command(call, &record, &headers);
    }
    line.option("--partitioner", hash);
    if is_dry_run {
        let may_miss = is_tombstone && record.key.is_some() && partition.is_none() && partitioner.is_none();
        let warns = refusals::check(&call.link.client, &record, encoded).await?.partition_count() > 1 && may_miss;
        return Ok(line.reply(Value::Null, Vec::from_iter(warns.then(|| TOMBSTONE_WARNING.to_owned()))));
    }
    // The link's metadata may be older than the topic's partition count.
    let topic = call.admin().topic(&record.topic).await?;
    if let Some(partitioner) = partitioner {
        record.partition = partitioner.for_producer().partition(&record, &topic);
    }
    let config = ProducerConfig {
        create_topics: false,
        linger: Duration::ZERO,
        block_timeout: DELIVERY_TIMEOUT,
        delivery_timeout: DELIVERY_TIMEOUT,
        ..ProducerConfig::default()
    };
    let producer = Producer::new(&call.link.client, config)?;
    record.timestamp = Some(call.clock.bounds().latest);
    let delivered = producer.send(record).await?.wait().await?;
    Ok(line.reply(json!({ "partition": delivered.partition, "offset": delivered.offset.0 }), Vec::new()))
}

const LIMIT: usize = 50;
const LIMIT_MAX: usize = 200;
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(20);
