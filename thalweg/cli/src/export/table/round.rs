//! One round: load the table, write what it lacks, and commit the files together with the new position.

use std::sync::Arc;
use std::time::Instant;

use thalweg_admin::failure::Failure;
use thalweg_admin::position::Position;
use thalweg_common::text::printable;
use thalweg_common::time;
use thalweg_iceberg::history::{self, Stored};
use thalweg_iceberg::properties::Properties;
use thalweg_iceberg::{Append, Catalog, Expiry, Files, NewTable, NextSchema, Table};
use thalweg_model::Offset;
use thalweg_schema_registry::client::Resolver;

use super::commit::commit;
use super::plan::{self, Consent, Mark, Obstacle, TablePosition};
use super::ranges::{Range, Ranges, Reached};
use super::topic::Topic;
use super::writing::{Writing, Written};
use super::{bounds, lag, of_table};
use crate::export::progress::Counts;
use crate::export::table_columns::{PROPERTY, TableColumns, TableSchema, check_record_columns, first_schema};
use crate::export::tombstones::Compaction;
use crate::export::{Export, Format};
use crate::shared::output::{note, print_line};

/// Holds nothing about the table's content: each round reads that anew.
pub(super) struct Rounds<'a> {
    pub export: &'a Export,
    pub catalog: Catalog,
    pub topic: Topic,
    pub resolver: Option<Arc<Resolver>>,
    /// Once it has, a missing table was dropped or renamed.
    pub has_seen_table: bool,
    /// Without `--follow`, the end of each partition in the first round.
    pub last_ends: Option<Vec<Offset>>,
    /// About the last round's expiry. The next round does not repeat them.
    pub remarks: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ended {
    UpToDate,
    /// The round was cut short.
    Behind,
    /// Another writer changed the table first.
    Overtaken,
}

impl Rounds<'_> {
    pub(super) async fn run(&mut self) -> Result<Ended, Failure> {
        let table = self.table().await?;
        check_record_columns(table.metadata.schema())?;
        let with_upkeep = !self.export.table.no_upkeep;
        let expiry = Expiry::of(&table, with_upkeep, time::now().0).await;
        let noted = std::mem::replace(&mut self.remarks, remarks(&expiry));
        self.remarks.iter().filter(|remark| !noted.contains(remark)).for_each(|remark| note(remark));

        let stored = history::stored(&table.metadata);
        let (mut position, ranges) = self.plan(stored).await?;
        let writing = if ranges.is_empty() { None } else { Some(Arc::new(self.writing(&table, &ranges).await?)) };
        let Written { files, reached } = match &writing {
            Some(writing) => self.write(writing, &ranges, &position).await?,
            None => Written::default(),
        };
        for (index, mark) in (0..).zip(&mut position.partitions) {
            *mark = reached.marks.get(&index).copied().or(*mark);
        }

        let columns = writing.as_ref().map(|writing| &writing.columns);
        let mut properties =
            Properties::from_iter(columns.map(|columns| (PROPERTY.to_owned(), columns.property.clone())));
        if let Some(warning) = self.check_tombstones(&ranges, &reached, &mut position).await {
            note(&warning);
            properties.insert(MISSED_DELETES.to_owned(), warning);
        }
        let append = Append {
            snapshot_id: rand::random_range(1..i64::MAX),
            files,
            position: serde_json::to_string(&position)?,
            next_schema: columns.and_then(|columns| {
                Some(NextSchema { schema: columns.next_schema.clone()?, last_column_id: columns.last_column_id })
            }),
            properties,
            with_upkeep,
        };
        if stored != Stored::Position(&append.position) || expiry.mends_gap {
            let started = Instant::now();
            if !commit(&self.catalog, &table.metadata, &append).await? {
                return Ok(Ended::Overtaken);
            }
            report(&append, started, writing.as_deref());
            if history::is_unproven(&table.metadata) {
                note(UNPROVEN);
            }
        }

        if let Some(group) = &self.export.group {
            lag::publish(&self.topic, group, &position).await;
        }
        let is_done = |range: &Range| reached.marks.get(&range.partition).is_some_and(|mark| mark.next == range.end);
        Ok(if ranges.iter().all(is_done) { Ended::UpToDate } else { Ended::Behind })
    }

    async fn table(&mut self) -> Result<Table, Failure> {
        let mut table = self.catalog.load().await.map_err(of_table)?;
        if table.is_none() && !self.has_seen_table {
            let (options, schema) = (&self.export.table, &first_schema());
            let time_column = (!options.unpartitioned).then_some("timestamp");
            let new = NewTable { schema, time_column, location: options.location.as_deref() };
            self.catalog.create(&new).await.map_err(of_table)?;
            table = self.catalog.load().await.map_err(of_table)?;
        }
        let is_first_round = !std::mem::replace(&mut self.has_seen_table, true);
        let Some(table) = table else {
            return Err(Failure::not_found("it was dropped or renamed; repeating the command creates a new one"));
        };

        // BigLake adds a suffix to the location.
        let location = &table.metadata.location;
        let is_elsewhere = |wanted: &str| !location.starts_with(wanted.trim_end_matches('/'));
        if is_first_round && self.export.table.location.as_deref().is_some_and(is_elsewhere) {
            note(&format!("the table is in {}, and --location does not move it", printable(location)));
        }
        Ok(table)
    }

    /// Where the round starts, and what it reads, from the most urgent range.
    async fn plan(&mut self, stored: Stored<'_>) -> Result<(TablePosition, Vec<Range>), Failure> {
        let options = &self.export.table;
        let (source, count) = self.topic.source().await?;
        let consent = Consent { reset: options.reset, keep_offsets: options.keep_offsets };
        let marks = plan::stored_marks(stored, &source, consent).map_err(|why| Failure::failed(printable(&why)))?;
        let from = if marks.is_none() || options.reset { self.export.from } else { Position::Earliest };
        let logs = self.topic.logs(count, from, marks.as_deref().unwrap_or_default()).await?;
        if !options.follow {
            self.last_ends.get_or_insert_with(|| logs.iter().map(|log| log.end).collect());
        }
        let (mut partitions, mut ranges) = (Vec::new(), Vec::new());
        for (index, log) in logs.iter().enumerate() {
            let tp = self.topic.partition(index as i32);
            if let Some(Mark { next, .. }) = log.divergence {
                note(&format!(
                    "{tp}: the cluster has lost exported records from offset {next} on; their rows stay, and the export \
                     goes back there"
                ));
            }
            let mut mark = plan::start(marks.as_deref(), index, log)
                .or_else(|obstacle| overcome(&obstacle, options.reset, log.from, &tp.to_string()))?;
            let last_end = self.last_ends.as_ref().map(|ends| ends.get(index).copied().unwrap_or(Offset::ZERO));
            let (start, end) = (mark.unwrap_or(Mark::at(log.start)), log.end.min(last_end.unwrap_or(Offset::MAX)));
            if start.next < end {
                ranges.push(Range { partition: tp.partition.0, start, end });
            } else {
                // Without a mark, the loss of the partition's first records would go unnoticed.
                mark = Some(start);
            }
            partitions.push(mark);
        }

        let is_first = |range: &&Range| {
            marks.is_none() || range.start.next == Offset::ZERO || partitions[range.partition as usize].is_none()
        };
        let first = Vec::from_iter(ranges.iter().filter(is_first).map(|range| range.partition));
        let mut checked_offsets = plan::checked_offsets(stored);
        if !first.is_empty() {
            let compaction = Compaction::ask(&self.topic.client, &self.topic.name).await;
            checked_offsets.extend(first.into_iter().map(|index| (index, compaction.first_checked(index).0)));
        }

        // A broker with old metadata may lack the newest partitions.
        partitions.extend(marks.into_iter().flatten().skip(logs.len()));
        // Retention can leave a gap only in a partition that has begun.
        let is_new = |range: &Range| partitions[range.partition as usize].is_none();
        ranges.sort_by_key(|range| (is_new(range), std::cmp::Reverse(range.end.since(range.start.next))));
        Ok((TablePosition { source, partitions, checked_offsets }, ranges))
    }

    /// Follows the reading, during which compaction goes on. `position` has the new marks. Returns a warning.
    async fn check_tombstones(
        &self,
        ranges: &[Range],
        reached: &Reached,
        position: &mut TablePosition,
    ) -> Option<String> {
        if ranges.is_empty() {
            return None;
        }
        let mut compaction = Compaction::ask(&self.topic.client, &self.topic.name).await;
        let TablePosition { partitions, checked_offsets, .. } = position;
        for range in ranges.iter().filter(|range| reached.marks.contains_key(&range.partition)) {
            let checked = checked_offsets.entry(range.partition).or_default();
            *checked = compaction.check(range.partition, range.start.next.max(Offset(*checked))).0;
        }
        checked_offsets.retain(|index, checked| {
            partitions.get(*index as usize).copied().flatten().is_some_and(|mark| mark.next.0 < *checked)
        });
        compaction.warning()
    }

    /// The ranges have their ends already, so the subjects hold the versions of all their records.
    async fn writing(&self, table: &Table, ranges: &[Range]) -> Result<Writing, Failure> {
        let (metadata, mut subjects) = (&table.metadata, None);
        let property = metadata.properties.get(PROPERTY).map(String::as_str);
        if let Some(resolver) = &self.resolver {
            let samples = Ranges::new(&self.topic, ranges)?.samples().await?;
            subjects = Some(self.export.decoding.subjects(resolver, &self.topic.name, &samples, property).await?);
        }
        let schema = TableSchema { schema: metadata.schema(), last_column_id: metadata.last_column_id, property };
        let columns = TableColumns::new(&schema, subjects.as_ref())?;
        if let (Some(subjects), Some(layouts), Some(_)) = (&subjects, &columns.layouts, &columns.next_schema) {
            subjects.describe(&self.topic.name, layouts);
        }
        Ok(Writing {
            topic: self.topic.clone(),
            resolver: self.resolver.clone(),
            is_partitioned: metadata.is_partitioned_by_day(columns.timestamp_id).map_err(of_table)?,
            measured: bounds::choose(Arc::clone(&columns.file_schema), &metadata.properties),
            columns,
            files: Files::open(table).map_err(of_table)?,
            file_bytes_max: self.export.max_file_bytes,
            counts: Counts::default(),
        })
    }

    async fn write(&self, writing: &Arc<Writing>, ranges: &[Range], start: &TablePosition) -> Result<Written, Failure> {
        let processors = || std::thread::available_parallelism().map_or(1, usize::from).min(WORKERS_BY_DEFAULT);
        let written = writing.write(ranges, self.export.parallel.map_or_else(processors, usize::from)).await?;
        // The topic may have been recreated or truncated after the plan and before a consumer's first fetch.
        if written.reached.marks.is_empty()
            || self.topic.source().await?.0 != start.source
            || !self.topic.divergences(written.reached.crossed.clone()).await?.is_empty()
        {
            return Err(Failure::no_cluster("records left the log while they were read"));
        }
        Ok(written)
    }
}

fn remarks(expiry: &Expiry) -> Vec<String> {
    let mut remarks = Vec::new();
    if expiry.mends_gap {
        remarks
            .push("the table's history has a gap; the next commit expires the unused snapshots before it".to_owned());
    }
    if let Some(id) = expiry.detached.last() {
        remarks.push(format!(
            "the table's history has a gap after snapshot {id}, and the export may not expire that snapshot; Iceberg \
             Java before 1.10 can delete live files when it does, and publishing it can duplicate rows; see \
             docs/develop/tables.md#gaps-in-the-history"
        ));
    }
    if let Some(id) = expiry.held_by {
        remarks.push(format!(
            "a tag, a branch or a staged write needs snapshot {id}, so no later snapshot expires and the table's \
             metadata grows; see docs/develop/tables.md#upkeep"
        ));
    }
    remarks
}

/// Where the partition at `place` goes on with `--reset`.
fn overcome(obstacle: &Obstacle, reset: bool, from: Option<Offset>, place: &str) -> Result<Option<Mark>, Failure> {
    let (failure, way_out, next): (fn(String) -> Failure, _, _) = match *obstacle {
        Obstacle::Deleted { .. } => (Failure::failed, "skip them, and raise the topic's retention", from),
        Obstacle::Ahead { end, .. } => (Failure::no_cluster, "go on at its end, if it has lost records", Some(end)),
    };
    if !reset {
        return Err(failure(format!("{place}: {obstacle}; run once with --reset to {way_out}")));
    }
    note(&format!("{place}: {obstacle}"));
    Ok(next.map(Mark::at))
}

fn report(append: &Append, started: Instant, writing: Option<&Writing>) {
    let record_count: i64 = append.files.iter().map(|file| file.record_count).sum();
    let (id, file_count, ms) = (append.snapshot_id, append.files.len(), started.elapsed().as_millis());
    // The table is wanted even if the output's reader is gone.
    let _ =
        print_line(&format!("snapshot {id}: {record_count} record(s) in {file_count} file(s), committed in {ms} ms"));
    if let Some(writing) = writing {
        writing.columns.remarks.iter().for_each(|remark| note(remark));
        writing.counts.exceptions(Format::Parquet).for_each(|line| note(&line));
    }
}

/// The table property with the last warning about tombstones. It stays until a user removes it.
const MISSED_DELETES: &str = "thalweg.missed-deletes";
const UNPROVEN: &str = "the snapshots since the export's previous commit have expired; if the table was rolled back in \
                        that time, it lacks the records of the undone commits";
/// Each takes memory.
const WORKERS_BY_DEFAULT: usize = 4;
