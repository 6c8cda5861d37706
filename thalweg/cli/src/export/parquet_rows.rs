//! Records as rows of a Parquet file: topic, partition, offset, timestamp, key, value, headers.
//!
//! With `--decode`, the columns of [`Layouts`] replace `value`, and `key` if the keys have a subject.

use std::fs::File;
use std::io::{self, BufWriter};
use std::sync::Arc;

use bytes::Bytes;
use parquet::basic::{Compression, Encoding, Type as Physical, ZstdLevel};
use parquet::data_type::{ByteArray, ByteArrayType, DataType, Int32Type, Int64Type};
use parquet::errors::ParquetError;
use parquet::file::metadata::{KeyValue, RowGroupMetaData};
use parquet::file::properties::{EnabledStatistics, WriterProperties, WriterPropertiesBuilder};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;
use parquet::schema::types::{ColumnPath, SchemaDescriptor, TypePtr};
use thalweg_client::Record;
use thalweg_model::{PartitionIndex, Timestamp, TopicName};
use thalweg_schema::Schema;
use thalweg_schema::columns::{Batch, Outcome};
use thalweg_schema::naming::Side;

use super::decoding::{Layouts, Typed};
use super::file_columns::FileColumns;
use super::layouts::LEGEND_KEY;
use super::parquet_columns::{GroupWriter, write, write_chunk};
use super::schemas::Schemas;
use super::table_columns::TableColumns;
use crate::shared::record_format::{PARQUET_GROUP_ROWS, PARQUET_SCHEMA};

/// A Parquet file under way. Rows are gathered column by column and written a row group at a time.
pub(super) struct ParquetRows {
    writer: SerializedFileWriter<BufWriter<File>>,
    topic: ByteArray,
    /// In the unit of the column.
    timestamp_of: fn(Timestamp) -> Option<i64>,
    group: RowGroup,
    keys: Part,
    values: Part,
}

/// The keys or values that are not written yet.
enum Part {
    Bytes(Column<ByteArray>),
    /// With the schemas for plain JSON.
    Decoded(Batch, Vec<(i32, Arc<Schema>)>),
}

/// The other columns of the rows that are not written yet.
#[derive(Default)]
struct RowGroup {
    partitions: Vec<i32>,
    offsets: Vec<i64>,
    timestamps: Column<i64>,
    header_keys: Column<ByteArray>,
    header_values: Column<ByteArray>,
    /// 0 where a record's headers begin, 1 for a further header of the same record; of both columns of headers.
    header_repetition_levels: Vec<i16>,
    bytes: u64,
}

/// The values that are there, and for each place how much of its path is: Parquet's definition levels.
#[derive(Default)]
struct Column<T> {
    values: Vec<T>,
    definition_levels: Vec<i16>,
}

impl ParquetRows {
    pub(super) fn new(file: File, topic: &TopicName, columns: Option<&FileColumns>) -> io::Result<ParquetRows> {
        // Offsets and times differ little from one to the next.
        let properties = WriterProperties::builder()
            .set_column_encoding("offset".into(), Encoding::DELTA_BINARY_PACKED)
            .set_column_encoding("timestamp".into(), Encoding::DELTA_BINARY_PACKED);
        let Some(columns) = columns else {
            let schema = Arc::new(parse_message_type(PARQUET_SCHEMA).map_err(failed)?);
            return ParquetRows::open(file, topic, schema, None, properties);
        };
        let mut rows =
            ParquetRows::open(file, topic, Arc::clone(&columns.file_schema), Some(&columns.layouts), properties)?;
        rows.writer.append_key_value_metadata(KeyValue::new(LEGEND_KEY.to_owned(), columns.legend.clone()));
        Ok(rows)
    }

    /// Uses only the plain and dictionary encodings, because Spark reads no others with Iceberg before 1.10.
    /// The columns in `measured` get statistics.
    pub(super) fn for_table(
        file: File,
        topic: &TopicName,
        columns: &TableColumns,
        measured: impl Iterator<Item = ColumnPath>,
    ) -> io::Result<ParquetRows> {
        let mut properties = WriterProperties::builder().set_statistics_truncate_length(Some(STATISTIC_BYTES));
        for path in measured {
            properties = properties.set_column_statistics_enabled(path, EnabledStatistics::Chunk);
        }
        let rows =
            ParquetRows::open(file, topic, Arc::clone(&columns.file_schema), columns.layouts.as_ref(), properties)?;
        Ok(ParquetRows { timestamp_of: table_micros, ..rows })
    }

    fn open(
        file: File,
        topic: &TopicName,
        schema: TypePtr,
        layouts: Option<&Layouts>,
        properties: WriterPropertiesBuilder,
    ) -> io::Result<ParquetRows> {
        let (key, value) = (layouts.and_then(|layouts| layouts.key.as_ref()), layouts.map(|layouts| &layouts.value));
        let column = |name: &str| ColumnPath::from(name);
        // Readers skip row groups by offsets and times. These seldom repeat, and neither do values.
        let mut properties = properties
            .set_created_by(concat!("thalweg ", env!("CARGO_PKG_VERSION")).to_owned())
            .set_compression(Compression::ZSTD(ZstdLevel::try_new(ZSTD_LEVEL).map_err(failed)?))
            .set_statistics_enabled(EnabledStatistics::None)
            .set_column_statistics_enabled(column("offset"), EnabledStatistics::Chunk)
            .set_column_statistics_enabled(column("timestamp"), EnabledStatistics::Chunk)
            .set_column_dictionary_enabled(column("offset"), false)
            .set_column_dictionary_enabled(column("timestamp"), false)
            .set_column_dictionary_enabled(column("value"), false);
        if layouts.is_some() {
            properties = for_decoded(properties, &SchemaDescriptor::new(Arc::clone(&schema))).map_err(failed)?;
        }
        let out = BufWriter::with_capacity(BUFFER_BYTES, file);
        Ok(ParquetRows {
            writer: SerializedFileWriter::new(out, schema, Arc::new(properties.build())).map_err(failed)?,
            topic: ByteArray::from(topic.as_str()),
            timestamp_of: millis,
            group: RowGroup::default(),
            keys: Part::new(key),
            values: Part::new(value),
        })
    }

    /// `schemas` is given if the file has layouts.
    pub(super) fn append_from(
        &mut self,
        partition: PartitionIndex,
        record: Record,
        schemas: Option<&Schemas<'_>>,
    ) -> io::Result<Outcome> {
        self.group.append(partition, (self.timestamp_of)(record.timestamp), &record);
        let outcome =
            self.keys.append(&record, Side::Key, schemas).max(self.values.append(&record, Side::Value, schemas));
        if self.gathered_bytes() >= GROUP_BYTES || self.group.offsets.len() >= PARQUET_GROUP_ROWS {
            self.write_group().map_err(failed)?;
        }
        Ok(outcome)
    }

    /// Gathered rows count with their size before compression.
    pub(super) fn is_full(&self, bytes_max: u64) -> bool {
        let groups = self.writer.flushed_row_groups();
        let chunk_count = groups.len() * groups.first().map_or(0, |group| group.num_columns());
        self.writer.bytes_written() as u64 + self.gathered_bytes() >= bytes_max || chunk_count >= CHUNKS_MAX
    }

    /// Writes the gathered rows, which frees their memory.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        if self.group.offsets.is_empty() { Ok(()) } else { self.write_group().map_err(failed) }
    }

    /// Those that are written.
    pub(super) fn row_groups(&self) -> &[RowGroupMetaData] {
        self.writer.flushed_row_groups()
    }

    pub(super) fn finish(mut self) -> io::Result<File> {
        self.flush()?;
        self.writer.into_inner().map_err(failed)?.into_inner().map_err(io::IntoInnerError::into_error)
    }

    pub(super) fn gathered_bytes(&self) -> u64 {
        self.group.bytes + self.keys.decoded_bytes() + self.values.decoded_bytes()
    }

    fn write_group(&mut self) -> Result<(), ParquetError> {
        let group = std::mem::take(&mut self.group);
        let row_count = group.offsets.len();
        let mut writer = self.writer.next_row_group()?;
        let headers_at = Some(group.header_repetition_levels.as_slice());
        // In the order of the schema.
        write::<ByteArrayType>(&mut writer, &vec![self.topic.clone(); row_count], None, None)?;
        write::<Int32Type>(&mut writer, &group.partitions, None, None)?;
        write::<Int64Type>(&mut writer, &group.offsets, None, None)?;
        group.timestamps.write::<Int64Type>(&mut writer, None)?;
        self.keys.write(&mut writer)?;
        self.values.write(&mut writer)?;
        group.header_keys.write::<ByteArrayType>(&mut writer, headers_at)?;
        group.header_values.write::<ByteArrayType>(&mut writer, headers_at)?;
        writer.close()?;
        Ok(())
    }
}

/// A table's timestamps are in microseconds. One beyond their range of 292,000 years is null.
pub(super) fn table_micros(timestamp: Timestamp) -> Option<i64> {
    millis(timestamp)?.checked_mul(1_000)
}

fn millis(timestamp: Timestamp) -> Option<i64> {
    (timestamp != Timestamp::NONE).then_some(timestamp.0)
}

/// Readers skip row groups by integers, decimals and times. Wide numbers seldom repeat, so they get no dictionary.
fn for_decoded(
    mut properties: WriterPropertiesBuilder,
    schema: &SchemaDescriptor,
) -> Result<WriterPropertiesBuilder, ParquetError> {
    for column in schema.columns() {
        let (path, physical) = (column.path(), column.physical_type());
        if matches!(physical, Physical::INT32 | Physical::INT64) {
            properties = properties.set_column_statistics_enabled(path.clone(), EnabledStatistics::Chunk);
        }
        if !matches!(physical, Physical::INT32 | Physical::BYTE_ARRAY) {
            properties = properties.set_column_dictionary_enabled(path.clone(), false);
        }
    }
    Ok(properties.set_compression(Compression::ZSTD(ZstdLevel::try_new(DECODED_ZSTD_LEVEL)?)))
}

impl Part {
    fn new(typed: Option<&Typed>) -> Part {
        match typed {
            Some(typed) => Part::Decoded(Batch::new(Arc::clone(&typed.layout)), typed.json_schemas.clone()),
            None => Part::Bytes(Column::default()),
        }
    }

    fn append(&mut self, record: &Record, side: Side, schemas: Option<&Schemas<'_>>) -> Outcome {
        match self {
            Part::Bytes(column) => {
                let bytes = if side == Side::Key { &record.key } else { &record.value };
                column.push(bytes.clone().map(ByteArray::from), 0);
                Outcome::Decoded
            }
            Part::Decoded(batch, json_schemas) => {
                schemas.expect("a file with layouts has schemas").append(batch, json_schemas, record, side)
            }
        }
    }

    fn decoded_bytes(&self) -> u64 {
        match self {
            Part::Bytes(_) => 0,
            Part::Decoded(batch, _) => batch.bytes() as u64,
        }
    }

    fn write(&mut self, group: &mut GroupWriter<'_>) -> Result<(), ParquetError> {
        match self {
            Part::Bytes(column) => std::mem::take(column).write::<ByteArrayType>(group, None),
            Part::Decoded(batch, _) => batch.take().into_iter().try_for_each(|chunk| write_chunk(group, chunk)),
        }
    }
}

impl RowGroup {
    /// The bytes of a decoded record count too, because its headers keep the fetched buffer in memory.
    fn append(&mut self, partition: PartitionIndex, timestamp: Option<i64>, record: &Record) {
        let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len) as u64;
        self.bytes += ROW_BYTES + length(&record.key) + length(&record.value);
        self.partitions.push(partition.0);
        self.offsets.push(record.offset.0);
        self.timestamps.push(timestamp, 0);
        if record.headers.is_empty() {
            self.header_repetition_levels.push(0);
            self.header_keys.definition_levels.push(0);
            self.header_values.definition_levels.push(0);
        }
        for (i, header) in record.headers.iter().enumerate() {
            self.bytes += ROW_BYTES + header.key.len() as u64 + length(&header.value);
            self.header_repetition_levels.push(i16::from(i > 0));
            // A name is text: bytes that are no UTF-8 are replaced, as everywhere.
            self.header_keys.push(Some(ByteArray::from(header.key_text().as_ref())), 0);
            self.header_values.push(header.value.map(ByteArray::from), 1);
        }
    }
}

impl<T> Column<T> {
    /// A place whose path is there down to `depth`, and further if there is a value.
    fn push(&mut self, value: Option<T>, depth: i16) {
        self.definition_levels.push(depth + i16::from(value.is_some()));
        self.values.extend(value);
    }

    fn write<D: DataType<T = T>>(
        &self,
        group: &mut GroupWriter<'_>,
        repetition_levels: Option<&[i16]>,
    ) -> Result<(), ParquetError> {
        write::<D>(group, &self.values, Some(&self.definition_levels), repetition_levels)
    }
}

fn failed(error: ParquetError) -> io::Error {
    match error {
        ParquetError::External(cause) => match cause.downcast::<io::Error>() {
            Ok(error) => *error,
            Err(cause) => io::Error::other(cause),
        },
        other => io::Error::other(other),
    }
}

const BUFFER_BYTES: usize = 1 << 20;
/// Of a row group, before it is compressed.
const GROUP_BYTES: u64 = 32 << 20;
/// What a row or a header takes at most beside its bytes.
const ROW_BYTES: u64 = 32;
/// A longer string is cut in the statistics. A UUID fits.
const STATISTIC_BYTES: usize = 40;
const ZSTD_LEVEL: i32 = 3;
/// Columns of one type compress about as well at the fastest level.
const DECODED_ZSTD_LEVEL: i32 = 1;
/// The writer keeps the metadata of every column chunk in memory until the file ends.
const CHUNKS_MAX: usize = 100_000;
