//! `kafka-console-producer` and `kafka-console-consumer`: translates their flags for `topic produce` and `topic consume`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, Args};
use thalweg_admin::failure::Failure;
use thalweg_client::{Client, ClientError};
use thalweg_common::{text_file, values};

use super::target::{PATIENCE, Target, wait_for};
use crate::shared::connection::Connection;
use crate::shared::output::note;
use crate::shared::patterns::matching_topics;
use crate::shared::stop::Stop;
use crate::topic::console::{self, Formatter, Output, Reader};

/// Writes each line of the standard input as a record
#[derive(Args)]
#[command(mut_arg("bootstrap_server", |arg| arg.visible_alias("broker-list")))]
#[command(mut_arg("command_config", |arg| arg.visible_alias("producer.config")))]
pub(super) struct Producer {
    #[command(flatten)]
    target: Target,
    /// A setting of the client, which overrides the file
    #[arg(long, visible_alias = "producer-property", value_name = "KEY=VALUE", value_parser = property)]
    command_property: Vec<(String, String)>,
    #[arg(long)]
    topic: String,
    /// parse.key, key.separator, parse.headers, headers.delimiter, headers.separator, headers.key.separator, null.marker
    /// or ignore.error
    #[arg(long, visible_alias = "property", value_name = "KEY=VALUE", value_parser = property)]
    reader_property: Vec<(String, String)>,
    /// A file of such properties
    #[arg(long, value_name = "FILE")]
    reader_config: Option<PathBuf>,
    #[arg(long, value_name = "CODEC", num_args = 0..=1, default_missing_value = "gzip")]
    compression_codec: Option<String>,
    #[arg(long, value_name = "ACKS", allow_negative_numbers = true)]
    request_required_acks: Option<String>,
    #[arg(long, value_name = "MS")]
    request_timeout_ms: Option<String>,
    /// How long a batch waits for more records
    #[arg(long, value_name = "MS")]
    timeout: Option<String>,
    /// Send each record without waiting for others
    #[arg(long)]
    sync: bool,
    /// The size at which a batch is sent
    #[arg(long, value_name = "BYTES")]
    batch_size: Option<String>,
    /// Has no effect: a record is retried for two minutes
    #[arg(long, value_name = "COUNT")]
    message_send_max_retries: Option<u32>,
    /// The same as max.request.size
    #[arg(long, value_name = "SIZE")]
    max_record_bytes: Option<String>,
}

impl Producer {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let reader = Reader::new(line_properties(self.reader_config, self.reader_property)?)?;
        let flags = [
            ("compression.type", self.compression_codec),
            ("acks", self.request_required_acks),
            ("request.timeout.ms", self.request_timeout_ms),
            ("linger.ms", if self.sync { Some("0".to_owned()) } else { self.timeout }),
            ("batch.size", self.batch_size),
            ("max.request.size", self.max_record_bytes),
        ];
        if self.message_send_max_retries.is_some() {
            note("--message-send-max-retries has no effect: a record is retried for two minutes");
        }
        let mut connection = connection(&self.target, "console-producer", overridden(self.command_property, flags))?;

        let record_bytes_max = connection.take_property("max.request.size", values::bytes::<usize>)?;
        let mut words = Vec::from_iter(record_bytes_max.map(|bytes| format!("--max-record-bytes={bytes}")));
        words.extend(["--strip".to_owned(), "--".to_owned(), self.topic]);
        wait_for(&connection, PATIENCE).await?;
        console::produce(words, connection, reader).await
    }
}

/// Prints the records of a topic
#[derive(Args)]
#[command(group(ArgGroup::new("topics").required(true)))]
#[command(mut_arg("command_config", |arg| arg.visible_alias("consumer.config")))]
pub(super) struct Consumer {
    #[command(flatten)]
    target: Target,
    /// A setting of the client, which overrides the file
    #[arg(long, visible_alias = "consumer-property", value_name = "KEY=VALUE", value_parser = property)]
    command_property: Vec<(String, String)>,
    #[arg(long, group = "topics")]
    topic: Option<String>,
    /// Read the topics that match
    #[arg(long, alias = "whitelist", group = "topics", value_name = "REGEX")]
    include: Option<String>,
    /// Read as a member of this group, and commit
    #[arg(long)]
    group: Option<String>,
    /// Start at the first record unless the group has an offset [default: at the end]
    #[arg(long)]
    from_beginning: bool,
    #[arg(long, conflicts_with_all = ["include", "group"], value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// earliest, latest or an offset
    #[arg(long, requires = "partition", conflicts_with_all = ["from_beginning", "include", "group"], value_parser = offset)]
    offset: Option<String>,
    /// Stop after this many records; -1 for no limit
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = clap::value_parser!(i32).range(-1..))]
    max_messages: Option<i32>,
    /// Stop after this time without a record
    #[arg(long, value_name = "MS", allow_negative_numbers = true)]
    timeout_ms: Option<i64>,
    #[arg(long, value_name = "LEVEL")]
    isolation_level: Option<String>,
    /// print.timestamp, print.partition, print.offset, print.headers, print.key, print.value, key.separator,
    /// line.separator, headers.separator, null.literal, key.deserializer, value.deserializer or headers.deserializer
    #[arg(long, visible_alias = "property", value_name = "KEY=VALUE", value_parser = property)]
    formatter_property: Vec<(String, String)>,
    /// A file of such properties
    #[arg(long, value_name = "FILE")]
    formatter_config: Option<PathBuf>,
    #[arg(long, value_name = "CLASS", value_parser = DEFAULT_FORMATTER)]
    formatter: Option<String>,
    #[arg(long, value_name = "CLASS")]
    key_deserializer: Option<String>,
    #[arg(long, value_name = "CLASS")]
    value_deserializer: Option<String>,
    /// Skip a record that a deserializer cannot read
    #[arg(long)]
    skip_message_on_error: bool,
}

impl Consumer {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let flags = [
            ("key.deserializer", self.key_deserializer.clone()),
            ("value.deserializer", self.value_deserializer.clone()),
        ];
        let properties =
            line_properties(self.formatter_config.clone(), overridden(self.formatter_property.clone(), flags))?;
        let idle_max = self.timeout_ms.and_then(|ms| u64::try_from(ms).ok()).map(Duration::from_millis);
        let mut output = Output { formatter: Formatter::new(properties)?, idle_max };
        output.formatter.skips_errors = self.skip_message_on_error;

        let flags = [("isolation.level", self.isolation_level.clone()), ("group.id", self.group.clone())];
        let mut connection =
            connection(&self.target, "console-consumer", overridden(self.command_property.clone(), flags))?;
        let reset = connection.take_property("auto.offset.reset", offset)?;
        let start = self.offset.as_deref().or(self.from_beginning.then_some("earliest")).or(reset.as_deref());

        let client = wait_for(&connection, PATIENCE).await?;
        let is_new = !self.has_topic(&client, false).await?;
        if self.max_messages == Some(0) || (is_new && !self.wait_for_topic(&client, idle_max).await?) {
            console::note_total(0);
            return Ok(());
        }
        drop(client);

        // All records of a new topic were written after this command began.
        let start = match start.unwrap_or("latest") {
            "latest" if is_new => "earliest",
            start => start,
        };
        console::consume(self.words(start), connection, output).await
    }

    async fn has_topic(&self, client: &Client, may_create: bool) -> Result<bool, Failure> {
        let Some(topic) = &self.topic else {
            return Ok(!matching_topics(&client.admin(), self.include.as_slice()).await?.is_empty());
        };
        match client.fetch_topic(topic, may_create).await {
            Err(ClientError::UnknownTopic { .. }) => Ok(false),
            result => Ok(result.map(|_| true)?),
        }
    }

    /// As in Kafka, the broker may create the topic. Returns `false` after `idle_max` or a signal.
    async fn wait_for_topic(&self, client: &Client, idle_max: Option<Duration>) -> Result<bool, Failure> {
        if self.has_topic(client, true).await? {
            return Ok(true);
        }
        let mut stop = Stop::listen_without_exit()?;
        note(&format!("waiting for topic {} to be created", self.name()));

        let waiting = async {
            while !self.has_topic(client, false).await? {
                tokio::time::sleep(TOPIC_INTERVAL).await;
            }
            Ok(true)
        };
        tokio::select! {
            biased;
            () = stop.asked() => Ok(false),
            found = tokio::time::timeout(idle_max.unwrap_or(Duration::MAX), waiting) => found.unwrap_or(Ok(false)),
        }
    }

    /// The arguments of `topic consume`.
    fn words(&self, start: &str) -> Vec<String> {
        let mut words = vec![format!("--offset={start}")];
        words.extend(self.partition.map(|index| format!("--partition={index}")));
        words.extend(self.max_messages.filter(|count| *count > 0).map(|count| format!("--count={count}")));
        words.extend(self.include.as_ref().map(|_| "--regex".to_owned()));
        words.extend(["--".to_owned(), self.name().to_owned()]);
        words
    }

    fn name(&self) -> &str {
        self.topic.as_deref().or(self.include.as_deref()).unwrap_or_default()
    }
}

fn connection(target: &Target, client_id: &str, overrides: Vec<(String, String)>) -> Result<Connection, Failure> {
    let mut properties = target.properties(BTreeMap::from_iter(overrides))?;
    properties.set_default("client.id", client_id);
    target.connection(properties)
}

/// Appends the flags that stand for a property. Of two values for a key, the later applies.
fn overridden<const N: usize>(
    mut properties: Vec<(String, String)>,
    flags: [(&str, Option<String>); N],
) -> Vec<(String, String)> {
    properties.extend(flags.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))));
    properties
}

fn line_properties(
    file: Option<PathBuf>,
    overrides: Vec<(String, String)>,
) -> Result<BTreeMap<String, String>, Failure> {
    let read = |path: PathBuf| {
        text_file::read_properties(&path).map_err(|error| Failure::from(error).at(&path.display().to_string()))
    };
    let mut properties = file.map(read).transpose()?.unwrap_or_default();
    properties.extend(overrides);
    Ok(properties)
}

fn property(text: &str) -> Result<(String, String), String> {
    values::split_setting(text).map(|(key, value)| (key.to_owned(), value.to_owned()))
}

fn offset(text: &str) -> Result<String, String> {
    let text = text.to_ascii_lowercase();
    let is_known =
        matches!(text.as_str(), "earliest" | "latest") || text.parse::<i64>().is_ok_and(|offset| offset >= 0);
    if is_known { Ok(text) } else { Err("expected earliest, latest or an offset".to_owned()) }
}

/// The names of the one formatter that there is, in the versions of Kafka.
const DEFAULT_FORMATTER: [&str; 2] =
    ["org.apache.kafka.tools.consumer.DefaultMessageFormatter", "kafka.tools.DefaultMessageFormatter"];
const TOPIC_INTERVAL: Duration = Duration::from_millis(500);
