//! `thalweg topic replay`: dead letters back to their source topics.
//!
//! Each batch of records is committed in one transaction with the group's offset in the dead-letter topic. The
//! transactional id is the group's name, so a second run fences the first.

mod letter;
mod reader;
mod resolve;

use std::collections::BTreeMap;
use std::ops::Range;
use std::pin::pin;

use clap::Args;
use serde_json::json;
use thalweg_admin::failure::Failure;
use thalweg_admin::group::history::is_exported;
use thalweg_admin::group::intent::refuse_share_id;
use thalweg_client::admin::GroupKind;
use thalweg_client::{
    Client, ClientError, Compression, Consumer, ConsumerConfig, ErrorCode, GroupMetadata, Isolation, Offset,
    ProducerConfig, ProducerRecord, TopicPartition, TransactionConfig, TransactionError, TransactionalProducer,
};
use thalweg_common::format::grouped;
use thalweg_common::text::{last_argument, shell_word};

use self::letter::Origin;
use self::reader::Reader;
use self::resolve::{Outcome, Resolver};
use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, note, print_value};
use crate::shared::stop::Stop;

#[derive(Debug, Args)]
#[command(after_help = "Continues after the letters of the last run, and stops at the topic's end as of its start.\n\
                        Every group that reads a source topic receives the replayed records.")]
pub struct Replay {
    /// The dead-letter topic
    topic: String,
    /// The group that stores the progress; no consumer may use it [default: thalweg-replay.TOPIC]
    #[arg(short = 'G', visible_short_alias = 'g', long)]
    group: Option<String>,
    /// Leave a letter whose record has been replayed this many times
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    max_replays: u32,
    /// Show what would be replayed, and change nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

/// For each source topic and outcome: the number of letters, and the first one's partition and offset.
#[derive(Default)]
struct Tally(BTreeMap<(Option<String>, Outcome), (u64, i32, Offset)>);

/// The letters of one transaction.
#[derive(Default)]
struct Batch {
    records: Vec<ProducerRecord>,
    outcomes: Vec<(Option<String>, Outcome, Offset)>,
    /// The offset to commit.
    next: i64,
}

impl Replay {
    pub async fn run(self) -> Result<(), Failure> {
        let client = self.connection.open().await?;
        let topic = client.topic(&self.topic, false).await?;
        let logs = client.admin().topic_ends(&topic, Isolation::ReadCommitted).await?;
        self.check_group(&client).await?;
        // Before the offsets are read, because this ends the transaction of a run that was killed.
        let producer = if self.dry_run { None } else { Some(self.producer(&client).await?) };
        let ranges = self.ranges(&client, logs).await?;
        let mut tally = Tally::default();
        let result = self.replay(&client, producer, ranges, &mut tally).await;
        let printed = self.print(&tally);
        result?;
        match tally.count(Outcome::is_left) {
            count if count == 0 || self.dry_run => printed,
            count => Err(Failure::failed(format!(
                "{} letter(s) were not replayed; they stay in {}, and later runs continue after them",
                grouped(count),
                self.topic
            ))),
        }
    }

    fn group(&self) -> String {
        self.group.clone().unwrap_or_else(|| format!("thalweg-replay.{}", self.topic))
    }

    /// An application or an export would skip the replayed letters.
    async fn check_group(&self, client: &Client) -> Result<(), Failure> {
        let (admin, group) = (client.admin(), self.group());
        refuse_share_id(&admin, &group, OWN_GROUP).await?;
        let details = match admin.group_details(&group).await {
            Err(ClientError::Broker { code: ErrorCode::GroupIdNotFound, .. }) => return Ok(()),
            details => details?,
        };
        if details.kind != GroupKind::Classic
            || !details.description.protocol_type.is_empty()
            || admin.group_offsets(&group).await?.values().any(is_exported)
        {
            return Err(Failure::failed(format!("group {} has another use; {OWN_GROUP}", shell_word(&group))));
        }
        Ok(())
    }

    async fn producer(&self, client: &Client) -> Result<TransactionalProducer, Failure> {
        // A record may have fitted its topic only because it was compressed. Every client reads gzip.
        let config = ProducerConfig {
            compression: Compression::Gzip,
            request_bytes_max: RECORD_BYTES_MAX,
            buffer_bytes: 2 * RECORD_BYTES_MAX,
            create_topics: false,
            ..ProducerConfig::default()
        };
        Ok(TransactionalProducer::init(client, TransactionConfig::new(self.group()), config).await?)
    }

    /// The letters after the group's offsets.
    async fn ranges(
        &self,
        client: &Client,
        mut logs: BTreeMap<TopicPartition, Range<Offset>>,
    ) -> Result<BTreeMap<TopicPartition, Range<Offset>>, Failure> {
        let group = self.group();
        let committed = if self.dry_run {
            client.admin().group_offsets(&group).await?
        } else {
            // This call waits until the offsets of an ended transaction are visible.
            let consumer =
                Consumer::new(client, ConsumerConfig { auto_commit: None, ..ConsumerConfig::group(&group) })?;
            consumer.committed(&logs.keys().cloned().collect::<Vec<_>>()).await?
        };
        if logs.keys().all(|tp| !committed.contains_key(tp)) {
            note(&format!("group {} has no progress, so the replay starts at the oldest letter", shell_word(&group)));
        }
        for (tp, log) in &mut logs {
            let Some(next) = committed.get(tp).map(|committed| committed.offset) else { continue };
            if next < log.start {
                note(&format!("{tp}: letters {next} to {} were deleted before a replay", log.start.plus(-1)));
            } else if next > log.end {
                return Err(Failure::failed(format!(
                    "{tp} ends at offset {}, before the stored progress of {next}; repeat the command, or if the log was \
                     truncated, choose a start with {}",
                    log.end,
                    self.seek(tp, "OFFSET")
                )));
            }
            log.start = log.start.max(next);
        }
        Ok(logs)
    }

    fn seek(&self, tp: &TopicPartition, to: &str) -> String {
        format!("`thalweg group seek --topic={}:{} --to {to} {}`", tp.topic, tp.partition, last_argument(&self.group()))
    }

    async fn replay(
        &self,
        client: &Client,
        mut producer: Option<TransactionalProducer>,
        ranges: BTreeMap<TopicPartition, Range<Offset>>,
        tally: &mut Tally,
    ) -> Result<(), Failure> {
        let interrupted = || Failure::interrupted("interrupted; repeat the command to continue");
        let mut stop = Stop::listen()?;
        let mut letters = Reader::new(client, Isolation::ReadCommitted)?;
        let mut resolver = Resolver::new(client, &self.topic, self.max_replays)?;
        for (tp, mut left) in ranges {
            // An offset without new letters is committed too, which postpones its expiry.
            loop {
                let batch = tokio::select! {
                    biased;
                    () = stop.asked() => return Err(interrupted()),
                    batch = Batch::read(&mut letters, &mut resolver, &tp, &left) => batch?,
                };
                let (offsets, mut is_stopping) = (left.start..Offset(batch.next), false);
                if let Some(producer) = &mut producer {
                    // The first signal lets the transaction end, because most workers also read aborted records.
                    let mut commit = pin!(self.commit(producer, batch.records, &tp, offsets));
                    loop {
                        tokio::select! {
                            biased;
                            committed = &mut commit => break committed?,
                            () = stop.asked() => if std::mem::replace(&mut is_stopping, true) {
                                return Err(interrupted());
                            },
                        }
                    }
                }
                for (source, outcome, offset) in batch.outcomes {
                    tally.0.entry((source, outcome)).or_insert((0, tp.partition.0, offset)).0 += 1;
                }
                if is_stopping {
                    return Err(interrupted());
                }
                left.start = Offset(batch.next);
                if left.is_empty() {
                    break;
                }
            }
        }
        Ok(())
    }

    async fn commit(
        &self,
        producer: &mut TransactionalProducer,
        records: Vec<ProducerRecord>,
        tp: &TopicPartition,
        offsets: Range<Offset>,
    ) -> Result<(), Failure> {
        let (progress, group) = ([(tp.clone(), offsets.end)].into(), GroupMetadata::without_member(self.group()));
        let committed = async {
            producer.begin()?;
            // First, so that a user who may not commit writes no record.
            producer.send_offsets(&progress, &group).await?;
            for record in records {
                producer.send(record).await?;
            }
            producer.commit().await
        };
        let result: Result<(), TransactionError> = committed.await;
        if matches!(result, Err(TransactionError::Abortable(_))) {
            // If this fails, the next run or the timeout aborts it.
            let _ = producer.abort().await;
        }
        let failure = match result {
            Ok(()) => return Ok(()),
            Err(TransactionError::Abortable(cause))
                if matches!(cause.code(), Some(ErrorCode::InvalidRecord | ErrorCode::MessageTooLarge)) =>
            {
                let pass = self.seek(tp, &offsets.end.to_string());
                format!("{}; fix this and repeat the command, or pass them with {pass}", Failure::from(cause).message())
            }
            Err(
                TransactionError::Abortable(cause)
                | TransactionError::OutcomeUnknown(cause)
                | TransactionError::Fatal { cause, .. },
            ) => format!("{cause}; unless another replay has started, repeat the command to continue"),
            Err(error @ TransactionError::InvalidState(_)) => error.to_string(),
        };
        Err(Failure::failed(format!("{tp}, letters from offset {}: {failure}", offsets.start)))
    }

    fn print(&self, tally: &Tally) -> Result<(), Failure> {
        let verb = if self.dry_run { "would be" } else { "were" };
        let count = grouped(tally.count(|outcome| outcome == Outcome::Replayed));
        note(&format!("{count} letter(s) {verb} replayed"));
        if self.output.format.is_data() {
            let rows = tally.0.iter().map(|((source, outcome), (count, partition, offset))| {
                json!({
                    "source_topic": source,
                    "outcome": outcome.words().0,
                    "letters": count,
                    "first_partition": partition,
                    "first_offset": offset.0,
                })
            });
            return print_value(self.output.format, &rows.collect());
        }
        let mut table = Table::new(&["SOURCE", "LETTERS", "FIRST", "OUTCOME"]);
        for ((source, outcome), (count, partition, offset)) in &tally.0 {
            let source = source.as_deref().unwrap_or("-").to_owned();
            let outcome = if self.dry_run && *outcome == Outcome::Replayed { "to replay" } else { outcome.words().1 };
            table.row(vec![source, grouped(*count), format!("partition {partition}, offset {offset}"), outcome.into()]);
        }
        if tally.0.is_empty() { Ok(()) } else { table.print() }
    }
}

impl Tally {
    fn count(&self, is_counted: impl Fn(Outcome) -> bool) -> u64 {
        self.0.iter().filter(|((_, outcome), _)| is_counted(*outcome)).map(|(_, (count, ..))| count).sum()
    }
}

impl Batch {
    /// The first letters of `left`.
    async fn read(
        letters: &mut Reader,
        resolver: &mut Resolver<'_>,
        tp: &TopicPartition,
        left: &Range<Offset>,
    ) -> Result<Batch, Failure> {
        let (mut batch, mut bytes) = (Batch { next: left.start.0, ..Batch::default() }, 0);
        while batch.outcomes.len() < BATCH_LETTERS && bytes < BATCH_BYTES {
            let Some(letter) = letters.first_in(tp, Offset(batch.next), left.end).await? else {
                return Ok(Batch { next: left.end.0, ..batch });
            };
            let (offset, origin) = (letter.offset, Origin::of(&letter));
            let source = origin.as_ref().map(|origin| origin.tp.topic.to_string());
            let outcome = match resolver.resolve(letter, origin).await? {
                Ok(record) => {
                    let headers = record.headers.iter().map(|header| &header.value);
                    bytes += headers.chain([&record.key, &record.value]).flatten().map(|one| one.len()).sum::<usize>();
                    batch.records.push(record);
                    Outcome::Replayed
                }
                Err(outcome) => outcome,
            };
            batch.outcomes.push((source, outcome, offset));
            batch.next = offset.0 + 1;
        }
        Ok(batch)
    }
}

const OWN_GROUP: &str = "a replay needs a --group of its own";
const BATCH_LETTERS: usize = 500;
const BATCH_BYTES: usize = 4 << 20;
/// Brokers apply the topic's own limit.
const RECORD_BYTES_MAX: usize = 256 << 20;
