//! Records into a file, as lines of JSON or as Parquet.

use std::fs::File;
use std::io::{self, BufWriter, Write};

use thalweg_client::Record;
use thalweg_common::record_json::{print_decoded_json, print_json};
use thalweg_model::{PartitionIndex, TopicPartition};
use thalweg_schema::columns::Outcome;
use thalweg_schema::naming::Side;
use thalweg_schema_registry::client::Decoded;

use super::Format;
use super::file_columns::FileColumns;
use super::parquet_rows::ParquetRows;
use super::schemas::Schemas;
use crate::shared::record_format::Printed;

/// A file under way, of one partition.
pub(super) enum Rows {
    Json(JsonRows),
    Parquet(Box<ParquetRows>, PartitionIndex),
}

/// One object a line, as `thalweg topic consume --json` prints them.
pub(super) struct JsonRows {
    out: BufWriter<File>,
    tp: TopicPartition,
    line: Vec<u8>,
    written_bytes: u64,
}

impl Rows {
    /// # Errors
    /// The file cannot be written.
    pub(super) fn new(
        file: File,
        tp: &TopicPartition,
        format: Format,
        columns: Option<&FileColumns>,
    ) -> io::Result<Rows> {
        Ok(match format {
            Format::Json => Rows::Json(JsonRows {
                out: BufWriter::with_capacity(BUFFER_BYTES, file),
                tp: tp.clone(),
                line: Vec::new(),
                written_bytes: 0,
            }),
            Format::Parquet => Rows::Parquet(Box::new(ParquetRows::new(file, &tp.topic, columns)?), tp.partition),
        })
    }

    /// Decodes the record if `schemas` is given. Returns the worse outcome of its key and value.
    ///
    /// # Errors
    /// The file cannot be written.
    pub(super) fn append(&mut self, record: Record, schemas: Option<&Schemas<'_>>) -> io::Result<Outcome> {
        match self {
            Rows::Json(rows) => rows.append(&record, schemas),
            Rows::Parquet(rows, partition) => rows.append_from(*partition, record, schemas),
        }
    }

    pub(super) fn is_full(&self, bytes_max: u64) -> bool {
        match self {
            Rows::Json(rows) => rows.written_bytes >= bytes_max,
            Rows::Parquet(rows, _) => rows.is_full(bytes_max),
        }
    }

    /// Ends the file; when this returns all of it is on the disk. Gives its size.
    ///
    /// # Errors
    /// The file cannot be written.
    pub(super) fn finish(self) -> io::Result<u64> {
        let file = match self {
            Rows::Json(rows) => rows.out.into_inner().map_err(io::IntoInnerError::into_error)?,
            Rows::Parquet(rows, _) => rows.finish()?,
        };
        file.sync_all()?;
        Ok(file.metadata()?.len())
    }
}

impl JsonRows {
    fn append(&mut self, record: &Record, schemas: Option<&Schemas<'_>>) -> io::Result<Outcome> {
        let printed = Printed {
            topic: self.tp.topic.as_str(),
            partition: self.tp.partition.0,
            offset: record.offset.0,
            timestamp: record.timestamp.0,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &record.headers,
        };
        self.line.clear();
        let mut outcome = Outcome::Decoded;
        if let Some(schemas) = schemas {
            let (key, value) = (schemas.to_json(record, Side::Key), schemas.to_json(record, Side::Value));
            // A key without a schema id is usual.
            let is_decoded = printed.value.is_none() || matches!(value, Decoded::Json { .. });
            if !is_decoded || matches!(key, Decoded::Raw { .. }) {
                outcome = Outcome::Raw;
            }
            print_decoded_json(&mut self.line, &printed, &key, &value)?;
        } else {
            print_json(&mut self.line, &printed)?;
        }
        self.written_bytes += self.line.len() as u64;
        self.out.write_all(&self.line)?;
        Ok(outcome)
    }
}

const BUFFER_BYTES: usize = 1 << 20;
