//! One data file of a table, with the figures that its manifest needs.

use std::fs::File;
use std::io;

use parquet::file::metadata::RowGroupMetaData;
use thalweg_iceberg::manifest::DataFile;

use super::spill::Day;
use super::writing::Writing;
use crate::export::parquet_rows::ParquetRows;

/// A temporary file without a name.
pub(super) struct DayFile {
    pub rows: ParquetRows,
    day: Day,
}

impl DayFile {
    pub(super) fn new(day: Day, shared: &Writing) -> io::Result<DayFile> {
        let measured = shared.measured.iter().map(|column| column.path.clone());
        let rows = ParquetRows::for_table(tempfile::tempfile()?, &shared.topic.name, &shared.columns, measured)?;
        Ok(DayFile { rows, day })
    }

    /// Also chooses the path for its upload.
    pub(super) fn finish(mut self, shared: &Writing) -> io::Result<(File, DataFile)> {
        self.rows.flush()?;
        let groups = self.rows.row_groups();
        let record_count = groups.iter().map(RowGroupMetaData::num_rows).sum();
        let columns = shared.measured.iter().filter_map(|column| column.summary(groups)).collect();
        let file = self.rows.finish()?;
        let bytes = file.metadata()?.len();
        Ok((file, DataFile { path: shared.files.new_data_path(), day: self.day, record_count, bytes, columns }))
    }
}
