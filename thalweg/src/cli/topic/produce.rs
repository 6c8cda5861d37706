//! `thalweg topic produce`: stdin, record by record.

use std::io::{IsTerminal, Read};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::{Args, ValueEnum};
use thalweg_client::{Acks, Client, ClientError, Delivery, Header, Producer, ProducerConfig, ProducerRecord};
use thalweg_model::ErrorCode;
use tokio::sync::mpsc;

use super::key_value;
use super::lines::{LineSplitter, Lines};
use crate::admin::failure::Failure;
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::note;
use crate::cli::shared::producer_options::{AcksName, CodecName};
use crate::cli::shared::stop::Stop;
use crate::common::format::grouped;
use crate::common::text::unescape;

#[derive(Debug, Args)]
#[command(after_help = "Each line is one record. All bytes except the newline are sent unchanged, unless --strip is\n\
                        given.")]
pub struct Produce {
    topic: String,
    /// Read this file instead of stdin
    #[arg(short = 'l', long, value_name = "FILE")]
    file: Option<PathBuf>,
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
    #[arg(long, value_name = "DURATION", value_parser = crate::common::values::millis)]
    linger: Option<u64>,
    /// Maximum size of a line; the topic's max.message.bytes must allow it
    #[arg(long, default_value = "1MiB", value_name = "SIZE", value_parser = crate::common::values::bytes::<usize>)]
    max_record_bytes: usize,
    /// Print the number of records at the end
    #[arg(short, long)]
    verbose: bool,
    #[command(flatten)]
    pub(super) connection: Connection,
}

/// What ended the input before its time.
#[derive(Debug)]
enum End {
    /// `line` counts from 1.
    Failed {
        line: u64,
        failure: Failure,
    },
    Interrupted,
}

impl End {
    fn at(line: u64, failure: Failure) -> End {
        End::Failed { line, failure }
    }
}

/// What was acknowledged so far.
#[derive(Clone, Debug, Default)]
struct Tally {
    written_count: u64,
    failed_count: u64,
    first_error: Option<ClientError>,
}

impl Produce {
    pub async fn run(mut self) -> Result<(), Failure> {
        let acks = self.acks.or(self.connection.take_property("acks", |text| AcksName::from_str(text, true))?);
        let codec = self.connection.take_property("compression.type", |text| CodecName::from_str(text, true))?;
        let linger = self.linger.or(self.connection.take_property("linger.ms", crate::common::values::millis)?);
        self.connection
            .take_property::<()>("transactional.id", |_| Err("this command does not use transactions".into()))?;
        let input = self.open_input()?;
        let client = self.connection.open().await?;
        self.announce(&client).await?;
        let acks = acks.unwrap_or(AcksName::All).acks();
        let request_bytes_max = self.max_record_bytes.saturating_add(REQUEST_OVERHEAD_BYTES).max(1 << 20);
        let config = ProducerConfig {
            acks,
            compression: self.compression.or(codec).unwrap_or(CodecName::None).compression(),
            idempotent: acks == Acks::All,
            linger: Duration::from_millis(linger.unwrap_or(5)),
            request_bytes_max,
            buffer_bytes: (32 << 20_usize).max(request_bytes_max.saturating_mul(2)),
            create_topics: !self.no_create,
            ..ProducerConfig::default()
        };
        let producer = Producer::new(&client, config)?;
        let started = Instant::now();
        let (deliveries, queue) = mpsc::channel(DELIVERIES_MAX);
        let is_shown = std::io::stderr().is_terminal();
        let tally = tokio::spawn(count(queue, is_shown.then_some(started)));
        let (mut lines, reader) = self.lines(input);
        let mut stop = Stop::listen()?;
        // Biased, so that a key that was pressed ends it however fast lines come.
        let sent = tokio::select! {
            biased;
            () = stop.asked() => Err(End::Interrupted),
            sent = self.send_all(&producer, &mut lines, &deliveries) => sent,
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
            () = producer.close() => {}
        }
        drop(deliveries);
        let tally = tally.await.unwrap_or_default();
        drop(lines);
        self.report(tally, sent, reader, started, is_shown).await
    }

    fn lines(&self, input: Box<dyn Read + Send>) -> (Lines, tokio::task::JoinHandle<()>) {
        let delimiter_bytes = self.key_delimiter.as_deref().map_or(0, |delimiter| unescape(delimiter).len());
        let splitter = LineSplitter::new(self.max_record_bytes.saturating_add(delimiter_bytes), self.strip);
        let Some(value) = &self.value else { return splitter.spawn(input) };
        let record = splitter.check_length(value.len()).map(|()| vec![Bytes::from(value.clone())]);
        let (sender, lines) = mpsc::channel(1);
        (lines, tokio::spawn(async move { drop(sender.send(record).await) }))
    }

    fn open_input(&self) -> Result<Box<dyn Read + Send>, Failure> {
        match &self.file {
            None => Ok(Box::new(std::io::stdin())),
            Some(path) => match std::fs::File::open(path) {
                Ok(file) => Ok(Box::new(file)),
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                    Err(Failure::not_found(format!("there is no file {}", path.display())))
                }
                Err(error) => Err(Failure::failed(format!("cannot read {}: {error}", path.display()))),
            },
        }
    }

    /// Says that the topic is new before the first record makes it.
    async fn announce(&self, client: &Client) -> Result<(), Failure> {
        match client.topic(&self.topic, false).await {
            Err(ClientError::UnknownTopic { .. }) if !self.no_create => {
                let topic = client.fetch_topic(&self.topic, true).await?;
                note(&format!("created topic {} with {} partition(s)", topic.name, topic.partition_count()));
            }
            result => {
                result?;
            }
        }
        Ok(())
    }

    /// Sends until the input ends or a record fails.
    async fn send_all(
        &self,
        producer: &Producer,
        lines: &mut Lines,
        deliveries: &mpsc::Sender<Delivery>,
    ) -> Result<(), End> {
        let delimiter = self.key_delimiter.as_deref().map(unescape);
        let key = self.key.clone().map(Bytes::from);
        let header = |(key, value): &(String, String)| Header {
            key: key.clone(),
            value: (!value.is_empty() || !self.null_empty).then(|| Bytes::from(value.clone())),
        };
        let headers: Vec<Header> = self.headers.iter().map(header).collect();
        let mut line_count: u64 = 0;
        while let Some(chunk) = lines.recv().await {
            for line in chunk.map_err(|failure| End::at(line_count + 1, failure))? {
                line_count += 1;
                let (line_key, value) = split_key(line, delimiter.as_deref());
                let record = ProducerRecord {
                    topic: self.topic.clone(),
                    partition: self.partition,
                    key: self.non_null(line_key.or_else(|| key.clone())),
                    value: self.non_null(Some(value)),
                    headers: headers.clone(),
                    timestamp: None,
                };
                // A place for the delivery comes first: dropped between the two, a written record would not be counted.
                // The counter ends early only at a failed record: no use in sending more.
                let Ok(place) = deliveries.reserve().await else { return Ok(()) };
                let delivery = producer.send(record).await.map_err(|error| End::at(line_count, error.into()))?;
                place.send(delivery);
            }
        }
        Ok(())
    }

    /// The cause and the fix, for errors that a flag or a topic setting resolves.
    fn explain(&self, error: &ClientError) -> Option<String> {
        match error.code()? {
            ErrorCode::InvalidRecord
                if ["without a key", "without key"].iter().any(|text| error.to_string().contains(text)) =>
            {
                let remedy = match self.key_delimiter {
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
                crate::common::text::last_argument(&self.topic)
            )),
            _ => None,
        }
    }

    fn non_null(&self, bytes: Option<Bytes>) -> Option<Bytes> {
        bytes.filter(|bytes| !(self.null_empty && bytes.is_empty()))
    }

    async fn report(
        &self,
        tally: Tally,
        sent: Result<(), End>,
        reader: tokio::task::JoinHandle<()>,
        started: Instant,
        is_shown: bool,
    ) -> Result<(), Failure> {
        reader.abort();
        let took = started.elapsed();
        let rate = tally.written_count as f64 / took.as_secs_f64().max(1e-9);
        if self.verbose || is_shown || tally.failed_count > 0 || sent.is_err() {
            if is_shown {
                show("\r\x1b[K");
            }
            let line = format!(
                "{} record(s) acknowledged in {:.1} s ({}/s)",
                grouped(tally.written_count),
                took.as_secs_f64(),
                grouped(rate as u64)
            );
            note(&line);
        }
        if let Some(error) = tally.first_error {
            let failed = grouped(tally.failed_count);
            let cause = self.explain(&error).unwrap_or_else(|| Failure::from(error).message().to_owned());
            return Err(Failure::failed(format!("{failed} record(s) not acknowledged: {cause}")));
        }
        match sent {
            Ok(()) => Ok(()),
            Err(End::Failed { line, failure }) => Err(failure.at(&format!("line {line}"))),
            Err(End::Interrupted) => Err(Failure::interrupted("interrupted: the rest of the input was not sent")),
        }
    }
}

/// Awaits deliveries in order and counts them, up to the first that fails; the rest is only counted.
async fn count(mut queue: mpsc::Receiver<Delivery>, shown_since: Option<Instant>) -> Tally {
    let mut tally = Tally::default();
    let mut shown_at = Instant::now();
    while let Some(delivery) = queue.recv().await {
        match delivery.wait().await {
            Ok(_) => tally.written_count += 1,
            Err(error) => {
                tally.failed_count += 1;
                tally.first_error.get_or_insert(error);
                queue.close();
            }
        }
        if let Some(since) = shown_since
            && shown_at.elapsed() >= SHOW_EVERY
        {
            shown_at = Instant::now();
            let rate = tally.written_count as f64 / since.elapsed().as_secs_f64();
            let line = format!("\r\x1b[K{} records, {}/s", grouped(tally.written_count), grouped(rate as u64));
            show(&line);
        }
    }
    tally
}

fn show(text: &str) {
    use std::io::Write;
    // Without a stderr there is nobody to show it to.
    let _ = std::io::stderr().write_all(text.as_bytes());
}

/// `key=value`, or rpk's `key:value`.
fn header(text: &str) -> Result<(String, String), String> {
    if text.contains('=') { key_value(text) } else { key_value(&text.replacen(':', "=", 1)) }
}

/// Key and value of a line; without a delimiter, or without one in the line, there is no key.
fn split_key(line: Bytes, delimiter: Option<&[u8]>) -> (Option<Bytes>, Bytes) {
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
/// Records whose acknowledgement nobody has looked at yet.
const DELIVERIES_MAX: usize = 16_384;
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
