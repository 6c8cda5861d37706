//! `thalweg topic produce`: lines, or the records that `topic consume --json` and `export` wrote.

use std::convert::Infallible;
use std::io::{IsTerminal, Read};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::{ArgGroup, Args, ValueEnum};
use thalweg_admin::failure::Failure;
use thalweg_admin::topic::partitioner::{Partitioner, TOMBSTONE_WARNING};
use thalweg_calls::Refusal;
use thalweg_client::{Acks, Client, ClientError, Delivery, Header, Producer, ProducerConfig, ProducerRecord};
use thalweg_common::file_argument;
use thalweg_common::format::grouped;
use thalweg_common::text::{last_argument, printable, unescape};
use thalweg_model::ErrorCode;
use tokio::sync::mpsc;

use super::console::Reader;
use super::denial;
use super::input::encoding::{Encoder, EncodingOptions};
use super::input::lines::LineSplitter;
use super::input::saved::{self, SavedReader};
use super::input::sources::{self, Source};
use super::input::{self, Place, Records};
use super::key_value;
use crate::shared::connection::Connection;
use crate::shared::output::{note, redraw};
use crate::shared::producer_options::{AcksName, CodecName};
use crate::shared::registry::RegistryOptions;
use crate::shared::stop::Stop;

#[derive(Debug, Args)]
#[command(after_help = "Each line is one record. All bytes except the newline are sent unchanged, unless --strip is\n\
                        given. With --json or --from-export, records keep their keys, headers and timestamps.")]
#[command(group(ArgGroup::new("saved").conflicts_with_all(["value", "key", "key_delimiter", "null_empty"])))]
pub(crate) struct Produce {
    topic: String,
    /// Read this file instead of stdin
    #[arg(short = 'l', long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Each line is a record as `topic consume --json` prints it
    #[arg(short = 'J', long, group = "saved")]
    json: bool,
    /// Read the Parquet or JSON files of `thalweg export`: files, its directory or bucket URL, or - for stdin
    #[arg(long, value_name = "PATH", num_args = 1.., group = "saved", conflicts_with = "file")]
    from_export: Vec<PathBuf>,
    /// With --json or --from-export: send each record to the partition that it came from
    #[arg(long, requires = "saved", conflicts_with = "partition")]
    same_partitions: bool,
    /// With --json or --from-export: send only the records that came from these topics
    #[arg(long = "source-topic", value_name = "TOPICS", value_delimiter = ',', requires = "saved")]
    source_topics: Vec<String>,
    /// Send one record with this value instead of reading stdin
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true, conflicts_with_all = ["file", "key_delimiter", "strip"])]
    value: Option<String>,
    /// The delimiter between key and value, such as ':' or '\t'; a line without it has no key
    #[arg(short = 'K', long, value_name = "DELIMITER")]
    key_delimiter: Option<String>,
    /// The key of every record
    #[arg(short = 'k', long, conflicts_with = "key_delimiter")]
    key: Option<String>,
    /// A header of every record; may be repeated
    #[arg(short = 'H', long = "header", value_parser = header, value_name = "KEY=VALUE")]
    headers: Vec<(String, String)>,
    /// Send to this partition [default: by key, or evenly without a key]
    #[arg(short, long, value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// The hash that places keys: murmur2 (as Java), crc32 (as librdkafka and kcat) or fnv1a (as Sarama) [default: murmur2]
    #[arg(long, value_name = "NAME", conflicts_with_all = ["partition", "same_partitions"])]
    partitioner: Option<Partitioner>,
    /// Compression codec [default: none]
    #[arg(short = 'z', long, value_enum)]
    compression: Option<CodecName>,
    /// Wait for all in-sync replicas, the leader (1), or no acknowledgement (0) [default: all]
    #[arg(long, value_enum, allow_negative_numbers = true)]
    acks: Option<AcksName>,
    /// Remove a byte-order mark and the carriage returns of CRLF line endings
    #[arg(long)]
    strip: bool,
    /// Send an empty value, and an empty key, as null
    #[arg(short = 'Z', long)]
    null_empty: bool,
    /// Fail instead of letting the broker create a missing topic
    #[arg(long)]
    no_create: bool,
    /// How long a batch waits for more records, in milliseconds or as 1s [default: 5]
    #[arg(long, value_name = "DURATION", value_parser = thalweg_common::values::millis)]
    linger: Option<u64>,
    /// Maximum size of a record; the topic's max.message.bytes must allow it
    #[arg(long, default_value = "1MiB", value_name = "SIZE", value_parser = thalweg_common::values::bytes::<usize>)]
    max_record_bytes: usize,
    /// Print the number of records at the end
    #[arg(short, long)]
    verbose: bool,
    #[command(flatten)]
    encoding: EncodingOptions,
    #[command(flatten)]
    pub(super) connection: Connection,
    #[command(flatten)]
    registry: RegistryOptions,
    #[arg(skip)]
    pub(super) console: Option<Reader>,
}

/// What ended the input before its time.
#[derive(Debug)]
enum End {
    Failed(Failure),
    Interrupted,
}

/// An input that exists.
enum Input {
    Value(Bytes),
    Lines(Box<dyn Read + Send>),
    Saved(Vec<Source>),
}

/// What was acknowledged so far.
#[derive(Clone, Debug, Default)]
struct Tally {
    written_count: u64,
    failed_count: u64,
    first_error: Option<(Place, ClientError)>,
}

impl Produce {
    pub(crate) async fn run(mut self) -> Result<(), Failure> {
        let acks = self.acks.or(self.connection.take_property("acks", |text| AcksName::from_str(text, true))?);
        let codec = self.connection.take_property("compression.type", |text| CodecName::from_str(text, true))?;
        let linger = self.linger.or(self.connection.take_property("linger.ms", thalweg_common::values::millis)?);
        let batch_bytes = self.connection.take_property("batch.size", thalweg_common::values::bytes::<usize>)?;
        self.connection
            .take_property::<()>("transactional.id", |_| Err("this command does not use transactions".into()))?;
        let input = self.open_input().await?;
        let encoder = self.encoding.open(&self.topic, &self.registry, &self.connection).await?;
        let client = self.connection.open().await?;
        self.announce(&client).await?;
        let acks = acks.unwrap_or(AcksName::All).acks();
        let request_bytes_max = self.max_record_bytes.saturating_add(REQUEST_OVERHEAD_BYTES).max(1 << 20);
        let config = ProducerConfig {
            acks,
            compression: self.compression.or(codec).unwrap_or(CodecName::None).compression(),
            idempotent: acks == Acks::All,
            linger: Duration::from_millis(linger.unwrap_or(5)),
            // In Kafka, 0 also sends each record alone.
            batch_bytes: batch_bytes.map_or(ProducerConfig::default().batch_bytes, |bytes| bytes.max(1)),
            request_bytes_max,
            buffer_bytes: (32 << 20_usize).max(request_bytes_max.saturating_mul(2)),
            create_topics: !self.no_create,
            ..ProducerConfig::default()
        };
        let producer = Producer::new(&client, config)?
            .with_partitioner(self.partitioner.map(Partitioner::for_producer).unwrap_or_default());
        let started = Instant::now();
        let (deliveries, queue) = mpsc::channel(DELIVERIES_MAX);
        let is_shown = std::io::stderr().is_terminal() && self.console.is_none();
        let tally = tokio::spawn(count(queue, is_shown.then_some(started)));
        let mut records = self.records(input, encoder, &client).await?;
        let mut stop = Stop::listen()?;
        let mut reported = Vec::new();
        // At the console producer's prompt, Ctrl-C is the usual end.
        let is_typed = self.console.as_ref().is_some_and(|reader| reader.is_typed);
        // Biased, so that a key that was pressed ends it however fast lines come.
        let sent = tokio::select! {
            biased;
            () = stop.asked() => if is_typed { Ok(()) } else { Err(End::Interrupted) },
            sent = self.send_all(&producer, &client, &mut records, &deliveries) => sent,
            never = report_retries(&producer, &mut reported) => match never {},
        };
        if matches!(sent, Err(End::Interrupted)) {
            note("waiting for records in flight; press Ctrl-C again to exit immediately");
        }
        // Whatever ended the input, what was handed over is finished.
        tokio::select! {
            biased;
            () = stop.asked() => {
                return Err(Failure::interrupted("stopped at once; records without an acknowledgement may or may not be written"));
            }
            () = producer.flush() => {}
            never = report_retries(&producer, &mut reported) => match never {},
        }
        producer.close().await;
        drop(deliveries);
        let tally = tally.await.unwrap_or_default();
        self.report(tally, sent, acks, started, is_shown)
    }

    fn reads_saved(&self) -> bool {
        self.json || !self.from_export.is_empty()
    }

    async fn open_input(&self) -> Result<Input, Failure> {
        if let Some(value) = &self.value {
            return Ok(Input::Value(value.clone().into()));
        }
        let file = self.file.clone().unwrap_or_else(|| file_argument::DASH.into());
        if !self.reads_saved() {
            return file_argument::open(&file).map(Input::Lines).map_err(|error| sources::unreadable(&file, &error));
        }
        let paths = if self.json { std::slice::from_ref(&file) } else { &self.from_export };
        sources::find(paths, &self.source_topics).await.map(Input::Saved)
    }

    /// Starts to read `input`.
    async fn records(&self, input: Input, encoder: Encoder, client: &Client) -> Result<Records, Failure> {
        let header = |(key, value): &(String, String)| Header {
            key: key.clone(),
            value: (!value.is_empty() || !self.null_empty).then(|| Bytes::from(value.clone())),
        };
        let template = ProducerRecord {
            partition: self.partition,
            key: self.key.clone().map(Bytes::from),
            headers: self.headers.iter().map(header).collect(),
            ..ProducerRecord::new(&self.topic)
        };
        let delimiter = self.key_delimiter.as_deref().map(unescape);
        let growth = if encoder.encodes_values() { saved::JSON_GROWTH_MAX } else { 1 };
        let line_bytes_max =
            self.max_record_bytes.saturating_mul(growth).saturating_add(delimiter.as_ref().map_or(0, Vec::len));
        let splitter = LineSplitter::new(line_bytes_max, self.strip || encoder.encodes_values());
        let (null_empty, console) = (self.null_empty, self.console.clone());
        Ok(match input {
            Input::Value(value) => input::spawn(move |sink| {
                splitter.check_length(value.len())?;
                sink.push(Place::line(1), encoder.encode(record_of_line(value, None, &template, null_empty))?);
                Ok(())
            }),
            Input::Lines(lines) => input::spawn(move |sink| {
                if let Some(reader) = console {
                    reader.prompt();
                    return splitter.read(lines, None, sink, |line| reader.record(line, &template).map(Some));
                }
                let convert = |line: Bytes| {
                    // With -Z, an empty line is a null value.
                    if encoder.encodes_values() && line.trim_ascii().is_empty() && !(null_empty && line.is_empty()) {
                        return Ok(None);
                    }
                    encoder.encode(record_of_line(line, delimiter.as_deref(), &template, null_empty)).map(Some)
                };
                splitter.read(lines, None, sink, convert)
            }),
            Input::Saved(sources) => {
                if let Some(last) = sources.iter().filter_map(Source::partition).max().filter(|_| self.same_partitions)
                    && let count = client.topic(&self.topic, false).await?.partition_count()
                    && last >= count
                {
                    return Err(Failure::failed(self.too_few_partitions(last, count)));
                }
                let reader = SavedReader {
                    template,
                    keeps_partitions: self.same_partitions,
                    source_topics: self.source_topics.clone(),
                    record_bytes_max: self.max_record_bytes,
                    expired_before: saved::check_timestamps(&client.admin(), &self.topic).await,
                    has_records: false,
                };
                input::spawn(move |sink| reader.read(sources, sink))
            }
        })
    }

    /// Says that the topic is new before the first record makes it.
    async fn announce(&self, client: &Client) -> Result<(), Failure> {
        match client.topic(&self.topic, false).await {
            Err(ClientError::UnknownTopic { .. }) if !self.no_create && !self.same_partitions => {
                let topic = client.fetch_topic(&self.topic, true).await?;
                note(&format!("created topic {} with {} partition(s)", topic.name, topic.partition_count()));
                Ok(())
            }
            result => Ok(result.map(drop)?),
        }
    }

    /// Sends until the input ends or a record fails.
    async fn send_all(
        &self,
        producer: &Producer,
        client: &Client,
        records: &mut Records,
        deliveries: &mpsc::Sender<(Place, Delivery)>,
    ) -> Result<(), End> {
        // Saved tombstones come with the records that they delete.
        let mut may_warn = self.partition.is_none() && self.partitioner.is_none() && !self.reads_saved();
        let is_partitioned = || client.metadata().topic(&self.topic).is_some_and(|topic| topic.partition_count() > 1);
        while let Some(chunk) = records.recv().await {
            for (place, record) in chunk.map_err(End::Failed)? {
                if may_warn && record.key.is_some() && record.value.is_none() && is_partitioned() {
                    may_warn = false;
                    note(TOMBSTONE_WARNING);
                }
                // A slot for the delivery comes first: dropped between the two, a written record would not be counted.
                // The counter ends early only at a failed record: no use in sending more.
                let Ok(slot) = deliveries.reserve().await else { return Ok(()) };
                let delivery = producer.send(record).await.map_err(|error| {
                    let failure = self.explain(&error).map_or_else(|| error.into(), Failure::failed);
                    End::Failed(failure.at(&place.to_string()))
                })?;
                slot.send((place, delivery));
            }
        }
        Ok(())
    }

    fn too_few_partitions(&self, partition: i32, count: i32) -> String {
        format!(
            "the input has partition {partition}, and topic {} has {count} partition(s); omit --same-partitions, or run \
             `thalweg topic add-partitions --to {} {}`",
            self.topic,
            partition.saturating_add(1),
            last_argument(&self.topic)
        )
    }

    /// The cause and the fix, for errors that a flag or a topic setting resolves.
    fn explain(&self, error: &ClientError) -> Option<String> {
        match error {
            ClientError::UnknownPartition { partition, partition_count, .. }
                if self.same_partitions && *partition >= 0 =>
            {
                return Some(self.too_few_partitions(*partition, *partition_count));
            }
            ClientError::RecordTooLarge { size, .. } => {
                return Some(format!(
                    "the record has about {size} bytes; raise --max-record-bytes and the topic's max.message.bytes"
                ));
            }
            _ => {}
        }
        match error.code()? {
            _ if Refusal::of(error) == Some(Refusal::MissingKey) => {
                let remedy = match self.key_delimiter {
                    _ if self.reads_saved() => "use a topic with cleanup.policy=delete",
                    _ if self.console.is_some() => "add --property parse.key=true, and begin each line with a key",
                    Some(_) => "every line needs a key before the delimiter of -K",
                    None => "add -K : for lines of the form key:value, or -k KEY for one key",
                };
                Some(format!(
                    "topic {} is compacted and refuses records without a key (INVALID_RECORD); {remedy}",
                    self.topic
                ))
            }
            ErrorCode::MessageTooLarge => Some(format!(
                "{error}; raise the limit with `thalweg topic alter --set max.message.bytes={} {}`",
                self.max_record_bytes.saturating_add(REQUEST_OVERHEAD_BYTES).min(i32::MAX as usize),
                last_argument(&self.topic)
            )),
            _ => None,
        }
    }

    fn report(
        &self,
        tally: Tally,
        sent: Result<(), End>,
        acks: Acks,
        started: Instant,
        is_shown: bool,
    ) -> Result<(), Failure> {
        let took = started.elapsed();
        let rate = tally.written_count as f64 / took.as_secs_f64().max(1e-9);
        if self.verbose || self.reads_saved() || is_shown || tally.failed_count > 0 || sent.is_err() {
            if is_shown {
                redraw("");
            }
            let outcome = if acks == Acks::None { "sent without confirmation" } else { "acknowledged" };
            let line = format!(
                "{} record(s) {outcome} in {:.1} s ({}/s)",
                grouped(tally.written_count),
                took.as_secs_f64(),
                grouped(rate as u64)
            );
            note(&line);
        }
        if let Some((place, error)) = tally.first_error {
            note(&format!("the first record without an acknowledgement: {place}"));
            let failed = grouped(tally.failed_count);
            let cause = self.explain(&error).unwrap_or_else(|| Failure::from(error.clone()).message().to_owned());
            let failure = Failure::failed(format!("{failed} record(s) not acknowledged: {cause}"));
            return Err(denial::with_code_of(&error, failure));
        }
        match sent {
            Ok(()) => Ok(()),
            Err(End::Failed(failure)) => {
                if tally.written_count > 0 {
                    note("the input was sent up to the following error, and no further");
                }
                Err(failure)
            }
            Err(End::Interrupted) => Err(Failure::interrupted("interrupted: the rest of the input was not sent")),
        }
    }
}

/// Says why records are being retried, once for each error code that is not in `reported`.
async fn report_retries(producer: &Producer, reported: &mut Vec<Option<ErrorCode>>) -> Infallible {
    loop {
        tokio::time::sleep(SHOW_EVERY).await;
        if let Some((error, age)) = producer.retry_cause()
            && (error.code() == Some(ErrorCode::NotEnoughReplicas) || age >= QUIET_RETRIES)
            && !reported.contains(&error.code())
        {
            reported.push(error.code());
            let limit_s = ProducerConfig::default().delivery_timeout.as_secs();
            note(&printable(&format!("retrying for up to {limit_s} s: {error}")));
        }
    }
}

/// Awaits deliveries in order and counts them, up to the first that fails; the rest is only counted.
async fn count(mut queue: mpsc::Receiver<(Place, Delivery)>, shown_since: Option<Instant>) -> Tally {
    let mut tally = Tally::default();
    let mut shown_at = Instant::now();
    while let Some((place, delivery)) = queue.recv().await {
        match delivery.wait().await {
            Ok(_) => tally.written_count += 1,
            Err(error) => {
                tally.failed_count += 1;
                tally.first_error.get_or_insert((place, error));
                queue.close();
            }
        }
        if let Some(since) = shown_since
            && shown_at.elapsed() >= SHOW_EVERY
        {
            shown_at = Instant::now();
            let rate = tally.written_count as f64 / since.elapsed().as_secs_f64();
            redraw(&format!("{} records, {}/s", grouped(tally.written_count), grouped(rate as u64)));
        }
    }
    tally
}

/// `key=value`, or rpk's `key:value`.
fn header(text: &str) -> Result<(String, String), String> {
    if text.contains('=') { key_value(text) } else { key_value(&text.replacen(':', "=", 1)) }
}

/// `template` has the topic, the partition, the headers, and the key for a line without one.
fn record_of_line(
    line: Bytes,
    delimiter: Option<&[u8]>,
    template: &ProducerRecord,
    null_empty: bool,
) -> ProducerRecord {
    let non_null = |bytes: Option<Bytes>| bytes.filter(|bytes| !(null_empty && bytes.is_empty()));
    let (key, value) = split_key(line, delimiter);
    let mut record = template.clone();
    (record.key, record.value) = (non_null(key.or(record.key.take())), non_null(Some(value)));
    record
}

/// Key and value of a line; without a delimiter, or without one in the line, there is no key.
pub(super) fn split_key(line: Bytes, delimiter: Option<&[u8]>) -> (Option<Bytes>, Bytes) {
    let found = delimiter.filter(|delimiter| !delimiter.is_empty()).and_then(|delimiter| {
        let at = line.windows(delimiter.len()).position(|window| window == delimiter)?;
        Some((line.slice(..at), line.slice(at + delimiter.len()..)))
    });
    match found {
        Some((key, value)) => (Some(key), value),
        None => (None, line),
    }
}

/// What a batch and a request add to a record.
const REQUEST_OVERHEAD_BYTES: usize = 1_024;
/// The most records whose acknowledgement has not been checked yet.
const DELIVERIES_MAX: usize = 16_384;
/// A change of leader is over sooner, and needs no remark.
const QUIET_RETRIES: Duration = Duration::from_secs(5);
const SHOW_EVERY: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_delimiter_ends_the_key() {
        let split = |line: &'static str, delimiter: &str| split_key(Bytes::from(line), Some(delimiter.as_bytes()));
        assert_eq!(split("k:v:w", ":"), (Some("k".into()), "v:w".into()));
        assert_eq!(split(":v", ":"), (Some("".into()), "v".into()));
        assert_eq!(split("no key", ":"), (None, "no key".into()));
        assert_eq!(split("k::v", "::"), (Some("k".into()), "v".into()));
        assert_eq!(split("k", ""), (None, "k".into()));
    }
}
