//! `thalweg export`: a topic's range into files, once. [`table`] exports into an Iceberg table instead.
//!
//! What a file holds is decided by the group's stored offset alone: 1. the range is stored with the group; 2. records go
//! to a file that has no name yet; 3. the file is synced, named after its offsets, and the name is synced; 4. the offset
//! behind it is stored. A crash before 3 leaves nothing that counts, one between 3 and 4 a file that the next export
//! recognises by its name.

mod decoding;
mod destination;
mod file_columns;
mod files;
mod layouts;
mod parquet_columns;
mod parquet_rows;
mod partition;
mod progress;
mod range;
mod reader;
mod rows;
mod schedule;
mod schemas;
mod table;
mod table_columns;
mod tombstones;

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;

use clap::builder::ArgPredicate;
use clap::{Args, ValueEnum};
use thalweg_admin::failure::Failure;
use thalweg_admin::group::history::{self, GroupHistory};
use thalweg_admin::position::{LogOffsets, Position};
use thalweg_admin::selection::{Selection, existing};
use thalweg_client::admin::Admin;
use thalweg_client::consumer::CommittedOffset;
use thalweg_client::{Client, ClientError, Isolation};
use thalweg_common::text::{last_argument, shell_word};
use thalweg_common::{time, values};
use thalweg_model::{ErrorCode, Offset, TopicName, TopicPartition};

use self::decoding::DecodeOptions;
use self::destination::Destination;
use self::files::Covered;
use self::partition::Exporting;
use self::progress::{Counts, Progress};
use self::range::{DECODED, Known, Task, Wanted, task};
use self::table::TableOptions;
use self::tombstones::Compaction;
use crate::shared::connection::Connection;
use crate::shared::output::{note, print_line};

#[derive(Debug, Args)]
#[command(after_help = "Repeat the command to resume an interrupted export, or to export the records written since\n\
                        the last one. Prints each finished file or snapshot. Skips records of open and aborted\n\
                        transactions.")]
pub(crate) struct Export {
    /// Topics, or topic:partition,partition
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<Selection>,
    /// The output directory, created if missing, or a bucket such as s3://BUCKET/PREFIX
    #[arg(long, value_name = "FOLDER", required_unless_present = "table")]
    dir: Option<PathBuf>,
    /// The group that stores the export's progress, or with --table only shows its lag; no consumer may use it
    #[arg(short = 'G', visible_short_alias = 'g', long, required_unless_present = "table")]
    group: Option<String>,
    /// Use the group even if an application committed its offsets; that application then skips the exported records
    #[arg(long, requires = "group")]
    adopt_group: bool,
    #[arg(long, value_enum, default_value_t = Format::Parquet)]
    format: Format,
    /// The start, if the group or table has no offset: earliest, an offset, -10 (before the end), a time (2026-01-31T12:00 in
    /// UTC, or @1767225600000) or an age (90s, 7d)
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, default_value = "earliest")]
    from: Position,
    /// The exclusive end: as --from, or +10 (after the start)
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, default_value = "latest")]
    to: Position,
    /// Start a new file at this size, such as 1GB; 128MiB by default with --table
    #[arg(long, value_name = "SIZE", default_value = "256MiB", value_parser = |text: &str| values::bytes(text).and_then(values::positive))]
    #[arg(default_value_if("table", ArgPredicate::IsPresent, "128MiB"))]
    max_file_bytes: u64,
    /// Partitions to export in parallel [default: the number of CPUs, and more of small ones; with --table at most 4]
    #[arg(long, value_name = "N")]
    parallel: Option<NonZeroUsize>,
    #[command(flatten)]
    decoding: DecodeOptions,
    #[command(flatten)]
    table: TableOptions,
    #[command(flatten)]
    connection: Connection,
}

/// How records are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// One object a line, as `topic consume --json` prints them
    Json,
    /// Columns topic, partition, offset, timestamp, key, value, headers
    Parquet,
}

impl Format {
    /// What a file's name ends in, without the dot.
    pub(crate) fn ending(self) -> &'static str {
        match self {
            Format::Json => "ndjson",
            Format::Parquet => "parquet",
        }
    }

    fn name(self) -> &'static str {
        match self {
            Format::Json => "json",
            Format::Parquet => "parquet",
        }
    }
}

impl Export {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        self.decoding.check(self.format)?;
        if let Some(name) = &self.table.table {
            return table::run(&self, name).await;
        }
        let dir = self.dir.as_deref().expect("the parser requires --dir without --table");
        let client = self.connection.open().await?;
        let admin = client.admin();
        let partitions = existing(&admin, &self.topics).await?;
        let had_members = self.refuse_members(&admin).await?;
        let destination = Destination::open(dir, self.max_file_bytes).await?;
        let committed = admin.group_offsets(self.group()).await?;
        self.refuse_foreign(&GroupHistory { had_members, offsets: &committed }, &partitions, &destination)?;
        destination
            .recover(&partitions)
            .map_err(|error| Failure::failed(format!("{}: {error}", destination.name())))?;
        let mut tasks = self.tasks(&client, &committed, &partitions, &destination).await?;
        let is_continued = |tp: &TopicPartition| {
            committed.get(tp).is_some_and(history::is_exported) || !destination.finished(tp, self.format).is_empty()
        };
        let compacted = check_tombstones(&client, &mut tasks, is_continued).await;
        let decoding = self.decoding.open(&self.connection, &client, self.format, &tasks, &destination).await?;
        self.begin(&admin, &committed, &tasks, &destination).await?;
        let counts = Arc::new(Counts::default());
        let exporting = Exporting {
            client,
            destination: Arc::new(destination),
            group: self.group().to_owned(),
            format: self.format,
            decoding: decoding.map(Arc::new),
            file_bytes_max: self.max_file_bytes,
            counts: Arc::clone(&counts),
        };
        let mut progress = Progress::start();
        let result = schedule::carry_out(&exporting, tasks, self.parallel, &mut progress).await;
        progress.end();
        note(&progress.sum(&counts));
        counts.exceptions(self.format).for_each(|line| note(&line));
        // Compaction can also overtake a slow run.
        let compactions = Compaction::ask_each(&exporting.client, &Vec::from_iter(compacted.keys())).await;
        for (starts, mut compaction) in compacted.into_values().zip(compactions) {
            for (partition, from) in starts {
                compaction.check(partition, from);
            }
            compaction.warning().iter().for_each(|warning| note(warning));
        }
        result?;
        exporting.destination.check_overlaps(&partitions, self.format).await
    }

    fn group(&self) -> &str {
        self.group.as_deref().expect("the parser requires --group without --table")
    }

    /// Members would commit their own offsets into the export's. Returns whether the group ever had members.
    async fn refuse_members(&self, admin: &Admin) -> Result<bool, Failure> {
        thalweg_admin::group::intent::refuse_share_id(admin, self.group(), "an export needs a --group of its own")
            .await?;
        let group = match admin.describe_group(self.group()).await {
            Err(ClientError::Broker { code: ErrorCode::GroupIdNotFound, .. }) => return Ok(false),
            group => group?,
        };
        match group.members.len() {
            0 => Ok(!group.protocol_type.is_empty()),
            count => Err(Failure::failed(format!(
                "group {} has {count} member(s); an export needs a --group of its own",
                shell_word(self.group())
            ))),
        }
    }

    /// A stopped application would resume after the exported records.
    fn refuse_foreign(
        &self,
        history: &GroupHistory,
        partitions: &BTreeSet<TopicPartition>,
        destination: &Destination,
    ) -> Result<(), Failure> {
        let has_files = || partitions.iter().any(|tp| !destination.finished(tp, self.format).is_empty());
        if self.adopt_group || history.allows_export(partitions, has_files()) {
            return Ok(());
        }
        Err(Failure::failed(format!(
            "group {} was used by something other than an export, and an application that reads with it would skip the \
             exported records; give the export a --group of its own, or add --adopt-group once if no application uses it",
            shell_word(self.group())
        )))
    }

    /// What there is to do in each partition.
    async fn tasks(
        &self,
        client: &Client,
        committed: &BTreeMap<TopicPartition, CommittedOffset>,
        partitions: &BTreeSet<TopicPartition>,
        destination: &Destination,
    ) -> Result<BTreeMap<TopicPartition, Task>, Failure> {
        let from = LogOffsets::ask(client, partitions, self.from, Isolation::ReadCommitted).await?;
        let to = LogOffsets::ask(client, partitions, self.to, Isolation::ReadCommitted).await?;
        let dir = destination.name();
        let mut tasks = BTreeMap::new();
        for tp in partitions {
            for (flag, logs) in [("--from", &from), ("--to", &to)] {
                if let Some(beyond) =
                    logs.beyond_end(tp, None, time::now()).filter(|beyond| beyond.time_meant.is_some())
                {
                    return Err(beyond.refusal(flag));
                }
            }
            let files = destination.finished(tp, self.format);
            let topic_id = client.topic(tp.topic.as_str(), false).await?.id.to_string();
            let task = self.task(tp, committed.get(tp), (&from, &to), &files, (&dir, &topic_id));
            tasks.insert(tp.clone(), task.map_err(|why| Failure::failed(format!("{tp}: {why}")))?);
        }
        Ok(tasks)
    }

    fn task(
        &self,
        tp: &TopicPartition,
        committed: Option<&CommittedOffset>,
        (from, to): (&LogOffsets, &LogOffsets),
        files: &[Covered],
        (dir, topic_id): (&str, &str),
    ) -> Result<Task, String> {
        let unknown = || "its leader did not report the start and end offsets".to_owned();
        let (log_start, log_end) = from.start(tp).zip(to.end(tp)).ok_or_else(unknown)?;
        // Backwards counts from the end, forwards from the beginning.
        let base = |place: Position, start: Offset| match place {
            Position::By(count) if count < 0 => log_end,
            _ => start,
        };
        let begin = from.resolve(tp, Some(base(self.from, log_start))).ok_or_else(unknown)?;
        let start = committed.map_or(begin, |committed| committed.offset);
        let end = to.resolve(tp, Some(base(self.to, start))).ok_or_else(unknown)?;
        let stored = committed.map(|committed| (committed.offset, committed.metadata.as_str()));
        let target = &format!("--topic={}:{} {}", tp.topic, tp.partition, last_argument(self.group()));
        let format = &format!("{}{}", self.format.name(), if self.decoding.decode { DECODED } else { "" });
        let wanted = Wanted { target, from: begin, to: end, topic_id, dir, format };
        task(&Known { log_start, log_end, stored, files }, &wanted)
    }

    /// Stores new ranges, and files whose commit was lost, before anything is written.
    async fn begin(
        &self,
        admin: &Admin,
        committed: &BTreeMap<TopicPartition, CommittedOffset>,
        tasks: &BTreeMap<TopicPartition, Task>,
        destination: &Destination,
    ) -> Result<(), Failure> {
        let is_changed = |task: &&Task| !task.found.is_empty() || (task.is_new && task.at.0 < task.begun.to);
        let is_adopted = |tp: &TopicPartition| committed.get(tp).is_some_and(|offset| !history::is_exported(offset));
        let changed: Vec<(&TopicPartition, Offset, String)> = tasks
            .iter()
            .filter(|(tp, task)| is_changed(task) || is_adopted(tp))
            .map(|(tp, task)| (tp, task.at, task.begun.to_text()))
            .collect();
        if !changed.is_empty() {
            let offsets = changed.iter().map(|(tp, offset, text)| (*tp, *offset, text.as_str()));
            admin.commit_group_offsets_with(self.group(), offsets).await?;
        }
        for (tp, task) in tasks {
            for covered in &task.found {
                let _ = print_line(&destination.name_of(tp, *covered, self.format));
            }
        }
        let unfinished: Vec<&Task> = tasks.values().filter(|task| !task.is_new).collect();
        if !unfinished.is_empty() {
            note(&format!(
                "resuming {} partition(s) up to the end offsets of the interrupted export",
                unfinished.len()
            ));
        }
        Ok(())
    }
}

/// Warns before the group's offsets pass a missed tombstone. Returns the checked offsets of the compacted topics.
async fn check_tombstones(
    client: &Client,
    tasks: &mut BTreeMap<TopicPartition, Task>,
    is_continued: impl Fn(&TopicPartition) -> bool,
) -> BTreeMap<TopicName, Vec<(i32, Offset)>> {
    let mut topics: BTreeMap<&TopicName, Vec<(&TopicPartition, &mut Task)>> = BTreeMap::new();
    for (tp, task) in tasks.iter_mut().filter(|(_, task)| task.at.0 < task.begun.to) {
        topics.entry(&tp.topic).or_default().push((tp, task));
    }
    let mut compacted: BTreeMap<TopicName, Vec<(i32, Offset)>> = BTreeMap::new();
    let compactions = Compaction::ask_each(client, &Vec::from_iter(topics.keys().copied())).await;
    for ((topic, tasks), mut compaction) in topics.into_iter().zip(compactions) {
        if !compaction.is_compacted() {
            continue;
        }
        for (tp, task) in tasks {
            let checked = if task.at > Offset::ZERO && is_continued(tp) {
                compaction.check(tp.partition.0, task.at.max(Offset(task.begun.checked_offset)))
            } else {
                compaction.first_checked(tp.partition.0).max(task.at)
            };
            task.begun.checked_offset = checked.0;
            compacted.entry(topic.clone()).or_default().push((tp.partition.0, checked));
        }
        compaction.warning().iter().for_each(|warning| note(warning));
    }
    compacted
}
