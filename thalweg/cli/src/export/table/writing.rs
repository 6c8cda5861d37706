//! Writes a round's records into data files, and uploads them. A file holds one day of any number of partitions.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use thalweg_admin::failure::Failure;
use thalweg_client::Record;
use thalweg_iceberg::Files;
use thalweg_iceberg::manifest::DataFile;
use thalweg_model::PartitionIndex;
use thalweg_schema::columns::Outcome;
use thalweg_schema_registry::client::Resolver;
use tokio::sync::Semaphore;
use tokio::task::{JoinSet, block_in_place};

use super::bounds::Measured;
use super::day_file::DayFile;
use super::of_table;
use super::ranges::{Range, Ranges, Reached};
use super::spill::{Day, Spill};
use super::topic::Topic;
use crate::export::parquet_rows::table_micros;
use crate::export::progress::Counts;
use crate::export::schemas::Schemas;
use crate::export::table_columns::TableColumns;

/// What the workers of a round share.
pub(super) struct Writing {
    pub topic: Topic,
    pub resolver: Option<Arc<Resolver>>,
    pub columns: TableColumns,
    pub measured: Vec<Measured>,
    pub is_partitioned: bool,
    pub files: Files,
    pub file_bytes_max: u64,
    pub counts: Counts,
}

#[derive(Default)]
pub(super) struct Written {
    pub files: Vec<DataFile>,
    pub reached: Reached,
}

struct Worker<'a> {
    shared: &'a Arc<Writing>,
    schemas: Option<Schemas<'a>>,
    open: BTreeMap<Day, DayFile>,
    /// The records of all other days.
    spill: Spill,
    record_count: u64,
    record_bytes: u64,
    record_bytes_max: u64,
    gathered_bytes_max: u64,
    /// `record_bytes` when the open files last wrote their rows.
    flushed_bytes: u64,
    uploads: JoinSet<Result<DataFile, Failure>>,
    uploaded: Vec<DataFile>,
}

/// Why the writing of records stopped.
enum Pause {
    Done,
    FileFull(Day),
    /// This record is not written yet.
    LacksSchema(Row),
}

type Row = (PartitionIndex, Record);
type Rows<'a> = dyn Iterator<Item = Result<Row, Failure>> + Send + 'a;

impl Writing {
    /// Stops before the ends of the ranges if the round has grown large.
    pub(super) async fn write(self: &Arc<Writing>, ranges: &[Range], parallel: usize) -> Result<Written, Failure> {
        // Each worker makes its own files, so a small round gets one.
        let offset_count: u64 = ranges.iter().map(|range| range.end.since(range.start.next).unsigned_abs()).sum();
        let count = parallel.min(ranges.len()).min(offset_count.div_ceil(WORKER_OFFSETS_MIN) as usize);
        let mut workers = JoinSet::new();
        for first in 0..count {
            let own = Vec::from_iter(ranges.iter().copied().skip(first).step_by(count));
            let shared = Arc::clone(self);
            workers.spawn(async move { Worker::new(&shared, count as u64)?.run(&own).await });
        }
        let mut all = Written::default();
        while let Some(written) = next(&mut workers).await? {
            all.files.extend(written.files);
            all.reached.marks.extend(written.reached.marks);
            all.reached.crossed.extend(written.reached.crossed);
        }
        Ok(all)
    }
}

impl<'a> Worker<'a> {
    fn new(shared: &'a Arc<Writing>, worker_count: u64) -> Result<Worker<'a>, Failure> {
        let with_keys = shared.columns.layouts.as_ref().is_some_and(|layouts| layouts.key.is_some());
        Ok(Worker {
            shared,
            schemas: shared.resolver.as_deref().map(|resolver| Schemas::new(resolver, &shared.topic.name, with_keys)),
            open: BTreeMap::new(),
            spill: Spill::new().map_err(temporary)?,
            record_count: 0,
            record_bytes: 0,
            record_bytes_max: ROUND_BYTES / worker_count,
            gathered_bytes_max: GATHERED_BYTES / worker_count.clamp(2, 4),
            flushed_bytes: 0,
            uploads: JoinSet::new(),
            uploaded: Vec::new(),
        })
    }

    async fn run(mut self, ranges: &[Range]) -> Result<Written, Failure> {
        let shared = self.shared;
        let mut ranges = Ranges::new(&shared.topic, ranges)?;
        while self.record_bytes < self.record_bytes_max && self.spill.day_count() < ROUND_DAYS {
            let Some((mut set, end)) = ranges.read().await? else { break };
            let mut rows = std::iter::from_fn(move || match set.next()? {
                Ok(record) => (record.offset < end).then_some(Ok((set.tp.partition, record))),
                Err(error) => Some(Err(Failure::from(error))),
            });
            self.take_up(&mut rows).await?;
        }
        self.upload_open().await?;
        for runs in block_in_place(|| self.spill.take_days()).map_err(temporary)? {
            for run in runs {
                let rows = block_in_place(|| self.spill.read(&run)).map_err(temporary)?;
                self.take_up(&mut rows.into_iter().map(Ok)).await?;
            }
            self.upload_open().await?;
        }
        while let Some(file) = next(&mut self.uploads).await? {
            self.uploaded.push(file);
        }
        Ok(Written { files: self.uploaded, reached: ranges.reached })
    }

    async fn take_up(&mut self, rows: &mut Rows<'_>) -> Result<(), Failure> {
        let mut held = None;
        loop {
            let pause = block_in_place(|| self.append_all(held.take(), rows))?;
            match pause {
                Pause::Done => return Ok(()),
                Pause::FileFull(day) => self.upload(day).await?,
                Pause::LacksSchema(row) => {
                    if let Some(schemas) = &mut self.schemas {
                        schemas.fetch(&row.1).await?;
                    }
                    held = Some(row);
                }
            }
        }
    }

    fn append_all(&mut self, held: Option<Row>, rows: &mut Rows<'_>) -> Result<Pause, Failure> {
        for row in held.map(Ok).into_iter().chain(rows) {
            let (partition, record) = row?;
            if self.schemas.as_ref().is_some_and(|schemas| schemas.lacks(&record)) {
                return Ok(Pause::LacksSchema((partition, record)));
            }
            let micros = table_micros(record.timestamp).filter(|_| self.shared.is_partitioned);
            let day = micros.map(|micros| micros.div_euclid(DAY_MICROS) as i32);
            if self.append(day, partition, record).map_err(temporary)? {
                return Ok(Pause::FileFull(day));
            }
        }
        Ok(Pause::Done)
    }

    /// Returns whether the day's file is full.
    fn append(&mut self, day: Day, partition: PartitionIndex, record: Record) -> io::Result<bool> {
        self.bound_memory(&record)?;
        let (shared, has_room) = (self.shared, self.open.len() < OPEN_FILES_MAX);
        let file = match self.open.entry(day) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(free) if has_room => free.insert(DayFile::new(day, shared)?),
            Entry::Vacant(_) => return self.spill.push(day, partition, &record).map(|()| false),
        };
        match file.rows.append_from(partition, record, self.schemas.as_ref())? {
            Outcome::Decoded => {}
            Outcome::Json => shared.counts.add(&shared.counts.as_json, 1),
            Outcome::Raw => shared.counts.add(&shared.counts.raw, 1),
        }
        Ok(file.rows.is_full(shared.file_bytes_max))
    }

    /// Records of every day count, because one gathered row can keep its whole fetch in memory.
    fn bound_memory(&mut self, record: &Record) -> io::Result<()> {
        let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len) as u64;
        self.record_count += 1;
        self.record_bytes += RECORD_BYTES_MIN + length(record.key.as_deref()) + length(record.value.as_deref());
        if !record.headers.is_empty() {
            let lengths = record.headers.iter().map(|header| header.key.len() as u64 + length(header.value.as_deref()));
            self.record_bytes += lengths.sum::<u64>();
        }
        let gathered = || self.open.values().map(|file| file.rows.gathered_bytes()).sum::<u64>();
        if self.record_bytes - self.flushed_bytes >= self.gathered_bytes_max
            || (self.record_count.is_multiple_of(64) && gathered() >= self.gathered_bytes_max)
        {
            self.flushed_bytes = self.record_bytes;
            self.open.values_mut().try_for_each(|file| file.rows.flush())?;
        }
        Ok(())
    }

    async fn upload_open(&mut self) -> Result<(), Failure> {
        for day in Vec::from_iter(self.open.keys().copied()) {
            self.upload(day).await?;
        }
        Ok(())
    }

    /// Ends the day's file, and uploads it in the background.
    async fn upload(&mut self, day: Day) -> Result<(), Failure> {
        let (Some(open), shared) = (self.open.remove(&day), Arc::clone(self.shared)) else { return Ok(()) };
        let (file, described) = block_in_place(|| open.finish(&shared)).map_err(temporary)?;
        if self.uploads.len() >= UPLOADS_MAX {
            self.uploaded.extend(next(&mut self.uploads).await?);
        }
        let room = UPLOAD_ROOM.acquire_many(described.bytes.min(UPLOAD_BYTES as u64) as u32).await;
        self.uploads.spawn(async move {
            let _room = room;
            let mut content = vec![0; described.bytes as usize];
            block_in_place(|| file.read_exact_at(&mut content, 0)).map_err(temporary)?;
            shared.files.write(&described.path, content).await.map_err(of_table)?;
            Ok(described)
        });
        Ok(())
    }
}

async fn next<T: 'static>(tasks: &mut JoinSet<Result<T, Failure>>) -> Result<Option<T>, Failure> {
    let ended = tasks.join_next().await;
    ended.map(|ended| ended.unwrap_or_else(|error| Err(Failure::failed(error.to_string())))).transpose()
}

fn temporary(error: io::Error) -> Failure {
    let folder = std::env::temp_dir();
    Failure::failed(format!("cannot write a file in {}: {error}; TMPDIR names another directory", folder.display()))
}

/// An upload has its whole file in memory.
static UPLOAD_ROOM: Semaphore = Semaphore::const_new(UPLOAD_BYTES);
const UPLOAD_BYTES: usize = 128 << 20;
/// Of keys, values and headers. It bounds the work that a failure loses.
const ROUND_BYTES: u64 = 4 << 30;
/// Each day takes a file.
const ROUND_DAYS: usize = 5_000;
const WORKER_OFFSETS_MIN: u64 = 20_000;
const RECORD_BYTES_MIN: u64 = 16;
const DAY_MICROS: i64 = 86_400_000_000;
/// Of the unwritten rows of up to four workers. Further workers add to it, because smaller row groups slow readers.
const GATHERED_BYTES: u64 = 48 << 20;
// These two apply to each worker.
const OPEN_FILES_MAX: usize = 8;
const UPLOADS_MAX: usize = 8;
