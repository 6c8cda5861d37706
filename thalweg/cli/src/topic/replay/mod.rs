//! `thalweg topic replay`: dead letters back to their source topics.
//!
//! Each batch of records is committed in one transaction with the group's offsets in the dead-letter topic. The
//! transactional id is the group's name, so a second run fences the first. A batch that a topic refuses in spite of the
//! [`Rules`] is sent again one letter at a time.

mod batches;
mod letter;
mod reader;
mod resolve;
mod rules;

use std::collections::{BTreeMap, BTreeSet};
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
    ProducerConfig, TopicPartition, TransactionConfig, TransactionError, TransactionalProducer,
};
use thalweg_common::format::grouped;
use thalweg_common::text::{last_argument, shell_word};

use self::batches::{Batch, Batches, Letter};
use self::resolve::{Outcome, Resolver};
use self::rules::Rules;
use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, note, print_value};
use crate::shared::registry::RegistryOptions;
use crate::shared::stop::Stop;

#[derive(Debug, Args)]
#[command(after_help = "Continues after the letters of the last run, and stops at the topic's end as of its start.\n\
                        Every group that reads a source topic receives the replayed records.")]
pub(crate) struct Replay {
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
    registry: RegistryOptions,
    #[command(flatten)]
    output: Output,
}

/// For each source topic and outcome: the number of letters, and the first one's partition and offset.
#[derive(Default)]
struct Tally(BTreeMap<(Option<String>, Outcome), (u64, i32, Offset)>);

enum Sent {
    Committed,
    /// A topic refused a record, for this reason. The transaction is aborted.
    Refused(String),
}

impl Replay {
    pub(crate) async fn run(self) -> Result<(), Failure> {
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
            0 => printed,
            // Released versions exit with 0 here, and scripts go on to the real run.
            count if self.dry_run => {
                note(&format!("a real run would leave {} letter(s) and exit with 1", grouped(count)));
                printed
            }
            count if tally.count(|outcome| outcome == Outcome::Denied) > 0 => Err(Failure::failed(format!(
                "{} letter(s) were not replayed and stay in {}; for the denied ones, ask an administrator for an ACL",
                grouped(count),
                self.topic
            ))),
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
        let config = ProducerConfig {
            compression: COMPRESSION,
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
        if !self.dry_run {
            // This call waits until the offsets of an ended transaction are visible.
            let consumer =
                Consumer::new(client, ConsumerConfig { auto_commit: None, ..ConsumerConfig::group(&group) })?;
            consumer.committed(&logs.keys().cloned().collect::<Vec<_>>()).await?;
        }
        // The stored offsets, which may be outside the log also if `retention.groups` names the group.
        let committed = client.admin().group_offsets(&group).await?;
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
                    self.seek(tp)
                )));
            }
            log.start = log.start.max(next);
        }
        Ok(logs)
    }

    fn seek(&self, tp: &TopicPartition) -> String {
        format!(
            "`thalweg group seek --topic={}:{} --to OFFSET {}`",
            tp.topic,
            tp.partition,
            last_argument(&self.group())
        )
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
        let mut unread = Batches::new(client, ranges)?;
        let rules = Rules::new(client, &self.connection, &self.registry);
        let mut resolver = Resolver::new(client, &self.topic, self.max_replays, rules)?;
        // The parts of a refused transaction, the first one last.
        let mut parts = Vec::new();
        // Denied letters are passed only for the sake of another letter, so a user without permissions moves no progress.
        let (mut with_denied, mut unmoved) = (BTreeSet::new(), BTreeSet::new());
        loop {
            let mut batches: Vec<Batch> = match parts.pop() {
                Some(part) => part,
                None => tokio::select! {
                    biased;
                    () = stop.asked() => return Err(interrupted()),
                    batches = unread.next(&mut resolver) => batches?,
                },
            };
            if batches.is_empty() {
                return Ok(());
            }
            for Batch { tp, letters, .. } in &batches {
                if let Some(first) = letters.iter().find(|letter| matches!(letter.record, Err(Outcome::Denied))) {
                    unmoved.insert(tp.clone());
                    if with_denied.insert(tp.clone()) {
                        self.note_denied(tp, first.offset);
                    }
                }
                if letters.iter().any(|letter| letter.record.is_ok()) {
                    unmoved.remove(tp);
                }
            }

            let (mut sent, mut is_stopping) = (Sent::Committed, false);
            let moving = Vec::from_iter(batches.iter().filter(|batch| !unmoved.contains(&batch.tp)));
            if let Some(producer) = producer.as_mut().filter(|_| !moving.is_empty()) {
                // The first signal lets the transaction end, because most workers also read aborted records.
                let mut commit = pin!(self.commit(producer, &moving));
                sent = loop {
                    tokio::select! {
                        biased;
                        sent = &mut commit => break sent?,
                        () = stop.asked() => if std::mem::replace(&mut is_stopping, true) {
                            return Err(interrupted());
                        },
                    }
                };
            }

            match (sent, &mut batches[..]) {
                (Sent::Committed, _) => batches.into_iter().for_each(|batch| tally.add(&batch.tp, batch.letters)),
                (Sent::Refused(reason), [Batch { tp, letters, .. }]) if letters.len() == 1 => {
                    letters[0].record = Err(resolver.refuse(tp, letters[0].offset, &reason));
                    parts.push(batches);
                }
                (Sent::Refused(_), _) => parts.extend(batches::split(batches)),
            }
            if is_stopping {
                return Err(interrupted());
            }
        }
    }

    fn note_denied(&self, tp: &TopicPartition, first: Offset) {
        note(&format!(
            "{tp}: the letter at offset {first} is the first that needs Write on its source topic; the progress passes such \
             letters only if others are replayed with or after them; to set it yourself, run {}",
            self.seek(tp)
        ));
    }

    /// `batches` is not empty.
    async fn commit(&self, producer: &mut TransactionalProducer, batches: &[&Batch]) -> Result<Sent, Failure> {
        let progress = batches.iter().map(|batch| (batch.tp.clone(), batch.offsets.end)).collect();
        let group = GroupMetadata::without_member(self.group());
        let letters = batches.iter().flat_map(|batch| &batch.letters);
        let records = Vec::from_iter(letters.filter_map(|letter| letter.record.as_ref().ok()));
        let topics = BTreeSet::from_iter(records.iter().map(|record| record.topic.clone()));
        producer.look_up_topics(Vec::from_iter(topics)).await;
        let committed = async {
            producer.begin()?;
            // First, so that a user who may not commit writes no record.
            producer.send_offsets(&progress, &group).await?;
            for &record in &records {
                producer.send(record.clone()).await?;
            }
            producer.commit().await
        };
        let result: Result<(), TransactionError> = committed.await;
        // If this fails, the next run or the timeout aborts it.
        let is_aborted = matches!(result, Err(TransactionError::Abortable(_))) && producer.abort().await.is_ok();
        let failure = match result {
            Ok(()) => return Ok(Sent::Committed),
            Err(TransactionError::Abortable(cause))
                if is_aborted
                    && !records.is_empty()
                    && matches!(cause.code(), Some(ErrorCode::InvalidRecord | ErrorCode::MessageTooLarge)) =>
            {
                return Ok(Sent::Refused(cause.to_string()));
            }
            Err(
                TransactionError::Abortable(cause)
                | TransactionError::OutcomeUnknown(cause)
                | TransactionError::Fatal { cause, .. },
            ) => format!("{cause}; unless another replay has started, repeat the command to continue"),
            Err(error @ TransactionError::InvalidState(_)) => error.to_string(),
        };
        let Batch { tp, offsets, .. } = batches.iter().find(|batch| !batch.letters.is_empty()).unwrap_or(&batches[0]);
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
    fn add(&mut self, tp: &TopicPartition, letters: Vec<Letter>) {
        for Letter { offset, source, record } in letters {
            let outcome = record.err().unwrap_or(Outcome::Replayed);
            self.0.entry((source, outcome)).or_insert((0, tp.partition.0, offset)).0 += 1;
        }
    }

    fn count(&self, is_counted: impl Fn(Outcome) -> bool) -> u64 {
        self.0.iter().filter(|((_, outcome), _)| is_counted(*outcome)).map(|(_, (count, ..))| count).sum()
    }
}

const OWN_GROUP: &str = "a replay needs a --group of its own";
/// A record may have fitted its topic only because it was compressed. Every client reads gzip.
const COMPRESSION: Compression = Compression::Gzip;
/// Brokers apply the topic's own limit.
const RECORD_BYTES_MAX: usize = 256 << 20;
