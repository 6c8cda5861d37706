//! Decoded columns in Parquet: their types, and how their chunks are written.

use std::fs::File;
use std::io::BufWriter;
use std::sync::Arc;

use bytes::Bytes;
use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::data_type::{
    BoolType, ByteArray, ByteArrayType, DataType, DoubleType, FixedLenByteArray, FixedLenByteArrayType, FloatType,
    Int32Type, Int64Type,
};
use parquet::errors::Result;
use parquet::file::writer::SerializedRowGroupWriter;
use parquet::schema::types::{Type, TypePtr};
use thalweg_schema::columns::{Chunk, Column, Leaf, Shape, Values};

pub type GroupWriter<'a> = SerializedRowGroupWriter<'a, BufWriter<File>>;

/// The fields have no ids, because Iceberg's `add_files` matches them by name.
pub fn fields(columns: &[Column]) -> Result<Vec<TypePtr>> {
    columns.iter().map(|column| field(&column.name, &column.shape)).collect()
}

fn field(name: &str, shape: &Shape) -> Result<TypePtr> {
    let (logical, fields) = match shape {
        Shape::Leaf(leaf) => return primitive(name, *leaf, Repetition::OPTIONAL),
        Shape::Struct(columns) => (None, fields(columns)?),
        Shape::List(element) => {
            let entries = group("list", Repetition::REPEATED, None, vec![field("element", element)?])?;
            (Some(LogicalType::List), vec![entries])
        }
        Shape::Map(value) => {
            let pair = vec![primitive("key", Leaf::String, Repetition::REQUIRED)?, field("value", value)?];
            (Some(LogicalType::Map), vec![group("key_value", Repetition::REPEATED, None, pair)?])
        }
    };
    group(name, Repetition::OPTIONAL, logical, fields)
}

fn group(name: &str, repetition: Repetition, logical: Option<LogicalType>, fields: Vec<TypePtr>) -> Result<TypePtr> {
    let builder = Type::group_type_builder(name).with_repetition(repetition).with_logical_type(logical);
    builder.with_fields(fields).build().map(Arc::new)
}

fn primitive(name: &str, leaf: Leaf, repetition: Repetition) -> Result<TypePtr> {
    let builder = |physical| Type::primitive_type_builder(name, physical).with_repetition(repetition);
    let mut builder = match Values::of(leaf) {
        Values::Bool(_) => builder(Physical::BOOLEAN),
        Values::Int32(_) => builder(Physical::INT32),
        Values::Int64(_) => builder(Physical::INT64),
        Values::Int128(_) => builder(Physical::FIXED_LEN_BYTE_ARRAY).with_length(size_of::<i128>() as i32),
        Values::Float(_) => builder(Physical::FLOAT),
        Values::Double(_) => builder(Physical::DOUBLE),
        Values::Bytes { .. } => builder(Physical::BYTE_ARRAY),
    };
    let logical = match leaf {
        Leaf::Bool | Leaf::Int32 | Leaf::Int64 | Leaf::Float | Leaf::Double | Leaf::Bytes => None,
        // PyIceberg refuses Parquet's JSON type.
        Leaf::String | Leaf::Json => Some(LogicalType::String),
        Leaf::Decimal { precision, scale } => {
            builder = builder.with_precision(precision as i32).with_scale(scale as i32);
            Some(LogicalType::decimal(scale as i32, precision as i32))
        }
        Leaf::Date => Some(LogicalType::Date),
        Leaf::Time => Some(LogicalType::time(false, TimeUnit::MICROS)),
        Leaf::Timestamp { is_utc } => Some(LogicalType::timestamp(is_utc, TimeUnit::MICROS)),
    };
    builder.with_logical_type(logical).build().map(Arc::new)
}

/// Writes the next column of a row group.
pub fn write_chunk(group: &mut GroupWriter<'_>, chunk: Chunk) -> Result<()> {
    let (definitions, repetitions) = (Some(chunk.definition_levels.as_slice()), chunk.repetition_levels.as_deref());
    match chunk.values {
        Values::Bool(values) => write::<BoolType>(group, &values, definitions, repetitions),
        Values::Int32(values) => write::<Int32Type>(group, &values, definitions, repetitions),
        Values::Int64(values) => write::<Int64Type>(group, &values, definitions, repetitions),
        Values::Float(values) => write::<FloatType>(group, &values, definitions, repetitions),
        Values::Double(values) => write::<DoubleType>(group, &values, definitions, repetitions),
        Values::Int128(values) => {
            let data = values.iter().flat_map(|value| value.to_be_bytes()).collect();
            let values = slices(data, (1..=values.len()).map(|count| count * size_of::<i128>()));
            let values: Vec<FixedLenByteArray> = values.map(FixedLenByteArray::from).collect();
            write::<FixedLenByteArrayType>(group, &values, definitions, repetitions)
        }
        Values::Bytes { data, ends } => {
            let values: Vec<ByteArray> = slices(data, ends.into_iter()).collect();
            write::<ByteArrayType>(group, &values, definitions, repetitions)
        }
    }
}

/// The values share one allocation.
fn slices(data: Vec<u8>, ends: impl Iterator<Item = usize>) -> impl Iterator<Item = ByteArray> {
    let (data, mut start) = (Bytes::from(data), 0);
    ends.map(move |end| ByteArray::from(data.slice(std::mem::replace(&mut start, end)..end)))
}

/// Writes the next column of a row group.
pub fn write<D: DataType>(
    group: &mut GroupWriter<'_>,
    values: &[D::T],
    definition_levels: Option<&[i16]>,
    repetition_levels: Option<&[i16]>,
) -> Result<()> {
    let mut column = group.next_column()?.expect("the schema has as many columns as are written");
    column.typed::<D>().write_batch(values, definition_levels, repetition_levels)?;
    column.close()
}
