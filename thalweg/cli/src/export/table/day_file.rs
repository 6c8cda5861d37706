//! One data file of a table, with the figures that its manifest needs.

use std::fs::File;
use std::io;

use thalweg_client::Record;
use thalweg_iceberg::manifest::{ColumnSummary, DataFile};
use thalweg_model::{PartitionIndex, TopicName};
use thalweg_schema::columns::Outcome;

use super::spill::Day;
use crate::export::parquet_rows::{ParquetRows, table_micros};
use crate::export::schemas::Schemas;
use crate::export::table_columns::TableColumns;

/// A temporary file without a name.
pub struct DayFile {
    pub rows: ParquetRows,
    day: Day,
    record_count: i64,
    /// Of the partition, the offset and the timestamp.
    bounds: [Bounds; 3],
}

struct Bounds {
    column_id: i32,
    value_bytes: usize,
    null_count: i64,
    extremes: Option<[i64; 2]>,
}

impl DayFile {
    pub fn new(day: Day, topic: &TopicName, columns: &TableColumns) -> io::Result<DayFile> {
        let bounds = [(columns.partition_id, 4), (columns.offset_id, 8), (columns.timestamp_id, 8)]
            .map(|(column_id, value_bytes)| Bounds { column_id, value_bytes, null_count: 0, extremes: None });
        Ok(DayFile {
            rows: ParquetRows::for_table(tempfile::tempfile()?, topic, columns)?,
            day,
            record_count: 0,
            bounds,
        })
    }

    pub fn append(
        &mut self,
        partition: PartitionIndex,
        record: Record,
        schemas: Option<&Schemas<'_>>,
    ) -> io::Result<Outcome> {
        let values = [Some(i64::from(partition.0)), Some(record.offset.0), table_micros(record.timestamp)];
        for (bounds, value) in self.bounds.iter_mut().zip(values) {
            if let Some(value) = value {
                let [least, greatest] = bounds.extremes.unwrap_or([value; 2]);
                bounds.extremes = Some([least.min(value), greatest.max(value)]);
            } else {
                bounds.null_count += 1;
            }
        }
        self.record_count += 1;
        self.rows.append_from(partition, record, schemas)
    }

    /// `path` is where it will be uploaded.
    pub fn finish(self, path: String) -> io::Result<(File, DataFile)> {
        let summary = |Bounds { column_id, value_bytes, null_count, extremes }| {
            let bounds = extremes.map(|both| both.map(|value| value.to_le_bytes()[..value_bytes].to_vec()));
            ColumnSummary { id: column_id, null_count, bounds }
        };
        let (file, columns) = (self.rows.finish()?, Vec::from(self.bounds.map(summary)));
        let bytes = file.metadata()?.len();
        Ok((file, DataFile { path, day: self.day, record_count: self.record_count, bytes, columns }))
    }
}
