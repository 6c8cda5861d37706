//! Decodes a Parquet file of `thalweg export`.

use std::sync::Arc;

use bytes::Bytes;
use parquet::data_type::{ByteArray, ByteArrayType, DataType, Int32Type, Int64Type};
use parquet::errors::{ParquetError, Result as Decoded};
use parquet::file::reader::{ChunkReader, FileReader, RowGroupReader, SerializedFileReader};
use parquet::schema::parser::parse_message_type;
use parquet::schema::types::SchemaDescriptor;
use thalweg_admin::failure::Failure;
use thalweg_client::{Header, ProducerRecord, Timestamp};

use crate::shared::record_format::{PARQUET_GROUP_ROWS, PARQUET_SCHEMA};

/// Gives `take` the records of one row group at a time, with their original topics and partitions.
pub(super) fn read(
    file: impl ChunkReader + 'static,
    mut take: impl FnMut(Vec<ProducerRecord>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let failed = |error: ParquetError| Failure::failed(format!("not a complete file of `thalweg export`: {error}"));
    let file = SerializedFileReader::new(file).map_err(failed)?;
    if file.metadata().file_metadata().schema().get_fields().iter().any(|field| field.name() == "value_schema_id") {
        return Err(Failure::failed(
            "the file was exported with --decode, and lacks the bytes of its records; export without --decode",
        ));
    }
    let expected = SchemaDescriptor::new(Arc::new(parse_message_type(PARQUET_SCHEMA).map_err(failed)?));
    let layout = |schema: &SchemaDescriptor| -> Vec<_> {
        let columns = schema.columns().iter();
        columns
            .map(|one| (one.path().string(), one.physical_type(), one.max_def_level(), one.max_rep_level()))
            .collect()
    };
    if layout(file.metadata().file_metadata().schema_descr()) != layout(&expected) {
        return Err(Failure::failed("the columns are not those of `thalweg export`; convert the file to JSON lines"));
    }
    for index in 0..file.num_row_groups() {
        take(file.get_row_group(index).and_then(|group| records(group.as_ref())).map_err(failed)?)?;
    }
    Ok(())
}

fn records(group: &dyn RowGroupReader) -> Decoded<Vec<ProducerRecord>> {
    let row_count = usize::try_from(group.metadata().num_rows()).ok().filter(|count| *count <= PARQUET_GROUP_ROWS);
    let row_count = row_count.ok_or_else(|| damaged("a row group has too many rows"))?;
    // In the order of the schema. The offsets in column 2 are not needed.
    let mut topics = Column::<ByteArrayType>::read(group, 0, row_count)?;
    let mut partitions = Column::<Int32Type>::read(group, 1, row_count)?;
    let mut timestamps = Column::<Int64Type>::read(group, 3, row_count)?;
    let mut keys = Column::<ByteArrayType>::read(group, 4, row_count)?;
    let mut values = Column::<ByteArrayType>::read(group, 5, row_count)?;
    let mut header_keys = Column::<ByteArrayType>::read(group, 6, row_count)?;
    let mut header_values = Column::<ByteArrayType>::read(group, 7, row_count)?;
    let text = |bytes: ByteArray| String::from_utf8_lossy(bytes.data()).into_owned();
    let mut records = Vec::new();
    for _ in 0..row_count {
        let mut headers = Vec::new();
        loop {
            // An empty list has one entry without a key.
            let (key, value) = (header_keys.next()?, header_values.next()?);
            headers.extend(key.map(|key| Header { key: text(key), value: value.map(Bytes::from_owner) }));
            if !header_keys.continues_row() {
                break;
            }
        }
        records.push(ProducerRecord {
            topic: topics.next()?.map(text).unwrap_or_default(),
            partition: partitions.next()?,
            key: keys.next()?.map(Bytes::from_owner),
            value: values.next()?.map(Bytes::from_owner),
            headers,
            timestamp: Some(timestamps.next()?.map_or(Timestamp::NONE, Timestamp)),
        });
    }
    Ok(records)
}

/// The entries of one column in a row group.
struct Column<D: DataType> {
    values: std::vec::IntoIter<D::T>,
    definition_levels: Vec<i16>,
    repetition_levels: Vec<i16>,
    /// The definition level of an entry with a value. At 0, no levels are stored.
    defined: i16,
    position: usize,
}

impl<D: DataType> Column<D> {
    fn read(group: &dyn RowGroupReader, index: usize, row_count: usize) -> Decoded<Column<D>> {
        let chunk = group.metadata().columns().get(index).ok_or_else(|| damaged("a column is missing"))?;
        // The library panics at a negative position.
        if chunk.dictionary_page_offset().unwrap_or(chunk.data_page_offset()) < 0 || chunk.compressed_size() < 0 {
            return Err(damaged("a column has an invalid position"));
        }
        let reader = D::get_column_reader(group.get_column_reader(index)?);
        let mut reader = reader.ok_or_else(|| damaged("a column has the wrong type"))?;
        let (mut definition_levels, mut repetition_levels, mut values) = (Vec::new(), Vec::new(), Vec::new());
        reader.read_records(row_count, Some(&mut definition_levels), Some(&mut repetition_levels), &mut values)?;
        let defined = chunk.column_descr().max_def_level();
        Ok(Column { values: values.into_iter(), definition_levels, repetition_levels, defined, position: 0 })
    }

    fn next(&mut self) -> Decoded<Option<D::T>> {
        let ended = || damaged("a column ends early");
        let is_null = self.defined > 0 && *self.definition_levels.get(self.position).ok_or_else(ended)? < self.defined;
        self.position += 1;
        if is_null { Ok(None) } else { self.values.next().map(Some).ok_or_else(ended) }
    }

    fn continues_row(&self) -> bool {
        self.repetition_levels.get(self.position).is_some_and(|level| *level > 0)
    }
}

fn damaged(cause: &str) -> ParquetError {
    ParquetError::General(cause.to_owned())
}

pub(super) const MAGIC: &[u8] = b"PAR1";
