//! Reads the records that `topic consume --json` and `export` wrote.

use std::fs::File;
use std::io::{Cursor, Read};
use std::sync::Arc;

use bytes::Bytes;
use thalweg_admin::failure::Failure;
use thalweg_client::admin::{Admin, ConfigResource};
use thalweg_client::{ProducerRecord, Timestamp};
use thalweg_common::format::list;
use thalweg_common::text::last_argument;
use thalweg_common::{file_argument, record_json, time};

use super::lines::LineSplitter;
use super::sources::{Source, unreadable};
use super::{Place, Sink, parquet_file};
use crate::shared::output::note;

pub(crate) struct SavedReader {
    /// Gives the topic, the partition and further headers.
    pub template: ProducerRecord,
    pub keeps_partitions: bool,
    /// Empty for all.
    pub source_topics: Vec<String>,
    pub record_bytes_max: usize,
    /// The topic's retention deletes earlier records. `None` after the warning.
    pub expired_before: Option<Timestamp>,
    pub has_records: bool,
}

impl SavedReader {
    /// Blocks.
    pub(crate) fn read(mut self, sources: Vec<Source>, sink: &mut Sink) -> Result<(), Failure> {
        for source in sources {
            self.read_source(source, sink)?;
        }
        if self.has_records || self.source_topics.is_empty() {
            return Ok(());
        }
        Err(Failure::not_found(format!("the input has no record of {}", list(&self.source_topics))))
    }

    /// The first bytes tell the format, because standard input has no name.
    fn read_source(&mut self, source: Source, sink: &mut Sink) -> Result<(), Failure> {
        let name = Arc::from(source.name());
        let (path, mut input): (_, Box<dyn Read>) = match source {
            Source::File(path) => {
                let file = File::open(&path).map_err(|error| unreadable(&path, &error))?;
                (path, Box::new(file))
            }
            Source::Stdin(input) => (file_argument::DASH.into(), input),
            Source::Object(bucket, key) => {
                let bytes = tokio::runtime::Handle::current().block_on(bucket.get_at_most(&key, OBJECT_BYTES_MAX));
                let bytes = bytes.map_err(|error| Failure::failed(error.to_string()))?;
                return match bytes.starts_with(parquet_file::MAGIC) {
                    true => self.read_parquet(bytes, name, sink),
                    false => self.read_json(Cursor::new(bytes), name, sink),
                };
            }
        };
        let unreadable = |error| unreadable(&path, &error);
        let mut start = Vec::new();
        input.by_ref().take(parquet_file::MAGIC.len() as u64).read_to_end(&mut start).map_err(unreadable)?;
        if start != parquet_file::MAGIC {
            return self.read_json(Cursor::new(start).chain(input), name, sink);
        }
        if !file_argument::is_dash(&path) && path.is_file() {
            return self.read_parquet(File::open(&path).map_err(unreadable)?, name, sink);
        }
        // Parquet is read from its end, so a pipe is held in memory.
        if input.take(PIPED_BYTES_MAX).read_to_end(&mut start).map_err(unreadable)? as u64 == PIPED_BYTES_MAX {
            return Err(Failure::usage("Parquet from a pipe is limited to 2 GiB; name the file"));
        }
        self.read_parquet(Bytes::from(start), name, sink)
    }

    fn read_json(&mut self, input: impl Read, name: Arc<str>, sink: &mut Sink) -> Result<(), Failure> {
        let splitter = LineSplitter::new(self.record_bytes_max.saturating_mul(JSON_GROWTH_MAX).max(1 << 20), true);
        splitter.read(input, Some(name), sink, |line| match line.trim_ascii() {
            [] => Ok(None),
            line => self.adapt(record_json::parse(line).map_err(Failure::failed)?),
        })
    }

    fn read_parquet(
        &mut self,
        file: impl parquet::file::reader::ChunkReader + 'static,
        name: Arc<str>,
        sink: &mut Sink,
    ) -> Result<(), Failure> {
        let mut place = Place { file: Some(name), unit: "row", number: 1 };
        let read = parquet_file::read(file, |records| {
            for record in records {
                if let Some(record) = self.adapt(record)? {
                    sink.push(place.clone(), record);
                }
                place.number += 1;
            }
            sink.flush()
        });
        read.map_err(|failure| failure.at(&place.to_string()))
    }

    /// Addresses a saved record to the new topic. `None` if it is not wanted.
    fn adapt(&mut self, mut record: ProducerRecord) -> Result<Option<ProducerRecord>, Failure> {
        if !self.source_topics.is_empty() && !self.source_topics.contains(&record.topic) {
            return Ok(None);
        }
        self.has_records = true;
        record.topic.clone_from(&self.template.topic);
        record.headers.extend_from_slice(&self.template.headers);
        if !self.keeps_partitions {
            record.partition = self.template.partition;
        } else if record.partition.is_none() {
            return Err(Failure::failed("the record has no partition, which --same-partitions needs"));
        }
        let is_expired = |limit: &mut Timestamp| record.timestamp.is_some_and(|time| time.0 >= 0 && time < *limit);
        if self.expired_before.take_if(is_expired).is_some() {
            note(&format!(
                "warning: some records are older than the topic's retention.ms, so it may delete them within minutes; \
                 keep them with `thalweg topic alter --set retention.ms=-1 {}`",
                last_argument(&record.topic)
            ));
        }
        Ok(Some(record))
    }
}

/// Warns if `topic` replaces timestamps, and returns the time before which timestamps make records expire. Checks
/// nothing for a user who may not read the configuration.
pub(crate) async fn check_timestamps(admin: &Admin, topic: &str) -> Option<Timestamp> {
    let entries = admin.describe_configs(&ConfigResource::Topic(topic.to_owned())).await.ok()?;
    let value = |key: &str| entries.iter().find(|entry| entry.name == key).and_then(|entry| entry.value.as_deref());
    if value("message.timestamp.type") == Some("LogAppendTime") {
        note(&format!("warning: topic {topic} has message.timestamp.type=LogAppendTime, and replaces the timestamps"));
        return None;
    }
    // Kafka lacks the key, and so does a cluster before its upgrade is finalized.
    if value("retention.basis").is_some_and(|basis| basis.trim() == "arrival") {
        return None;
    }
    let retention_ms: i64 = value("retention.ms")?.parse().ok()?;
    let deletes = retention_ms >= 0 && value("cleanup.policy")?.contains("delete");
    deletes.then(|| Timestamp(time::now().0.saturating_sub(retention_ms)))
}

/// A control character takes six bytes in JSON.
pub(crate) const JSON_GROWTH_MAX: usize = 8;
const PIPED_BYTES_MAX: u64 = 2 << 30;
/// An export ends a file for a bucket with the record that passes 2 GiB.
const OBJECT_BYTES_MAX: u64 = 3 << 30;
