//! Decoded columns in Parquet: their types, and how their chunks are written.

use std::fs::File;
use std::io::{self, BufWriter};
use std::sync::Arc;

use bytes::Bytes;
use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::data_type::{
    BoolType, ByteArray, ByteArrayType, DataType, DoubleType, FixedLenByteArray, FixedLenByteArrayType, FloatType,
    Int32Type, Int64Type,
};
use parquet::errors::{ParquetError, Result};
use parquet::file::writer::SerializedRowGroupWriter;
use parquet::schema::parser::parse_message_type;
use parquet::schema::types::{Type, TypePtr};
use thalweg_schema::columns::stored::{Form, Slot, Target};
use thalweg_schema::columns::{Chunk, Leaf, Values};

pub(super) type GroupWriter<'a> = SerializedRowGroupWriter<'a, BufWriter<File>>;

/// The message `plain`, with `slots` as the columns of keys and values.
pub(super) fn file_schema(plain: &str, slots: &[Slot], target: Target) -> io::Result<TypePtr> {
    let built = parse_message_type(plain).and_then(|plain| {
        let mut all = plain.get_fields().to_vec();
        all.retain(|field| !matches!(field.name(), "key" | "value"));
        let headers = all.pop();
        all.extend(fields(slots, target)?.into_iter().chain(headers));
        Type::group_type_builder(plain.name()).with_fields(all).build()
    });
    built.map(Arc::new).map_err(io::Error::other)
}

/// The reverse of [`field`]. `None` for a type that no export writes.
pub(super) fn slot_of(field: &Type) -> Option<Slot> {
    let logical = field.get_basic_info().logical_type_ref();
    let content = |position: usize| {
        let entries = field.get_fields().first().filter(|entries| entries.is_group())?;
        slot_of(entries.get_fields().get(position)?).map(Box::new)
    };
    let is_stored_as = |leaf: &Leaf| {
        primitive("", *leaf, Repetition::OPTIONAL, None).is_ok_and(|own| {
            own.get_physical_type() == field.get_physical_type() && own.get_basic_info().logical_type_ref() == logical
        })
    };
    let form = match (field.is_group(), logical) {
        (true, Some(LogicalType::List)) => Form::List(content(0)?),
        (true, Some(LogicalType::Map)) => Form::Map { key_id: 0, value: content(1)? },
        (true, _) => Form::Struct(field.get_fields().iter().map(|inner| slot_of(inner)).collect::<Option<_>>()?),
        (false, Some(LogicalType::Decimal(_))) => Form::Leaf(decimal(field.get_precision(), field.get_scale())?),
        (false, _) => Form::Leaf(PLAIN_LEAVES.into_iter().find(is_stored_as)?),
    };
    Some(Slot::new(field.name(), form, None))
}

/// `None` unless a column can have these digits.
pub(super) fn decimal(precision: i32, scale: i32) -> Option<Leaf> {
    let is_valid = (1..=38).contains(&precision) && (0..=precision).contains(&scale);
    is_valid.then_some(Leaf::Decimal { precision: precision as u32, scale: scale as u32 })
}

fn fields(slots: &[Slot], target: Target) -> Result<Vec<TypePtr>> {
    slots.iter().filter(|slot| slot.is_written(target)).map(|slot| field(slot, target)).collect()
}

/// The fields of a directory's files have no ids, so that every reader matches them by name.
fn field(slot: &Slot, target: Target) -> Result<TypePtr> {
    let id = |id: i32| (target == Target::Table).then_some(id);
    let entries = |name: &str, fields: Vec<TypePtr>| {
        Type::group_type_builder(name).with_repetition(Repetition::REPEATED).with_fields(fields).build().map(Arc::new)
    };
    let (logical, fields) = match &slot.form {
        Form::Leaf(leaf) => return primitive(&slot.name, *leaf, Repetition::OPTIONAL, id(slot.id)),
        Form::Struct(slots) => (None, fields(slots, target)?),
        Form::List(element) => (Some(LogicalType::List), vec![entries("list", vec![field(element, target)?])?]),
        Form::Map { key_id, value } => {
            let key = primitive("key", Leaf::String, Repetition::REQUIRED, id(*key_id))?;
            (Some(LogicalType::Map), vec![entries("key_value", vec![key, field(value, target)?])?])
        }
        Form::Other => return Err(ParquetError::General("a list or map has a type that no export writes".to_owned())),
    };
    let builder = Type::group_type_builder(&slot.name).with_repetition(Repetition::OPTIONAL).with_id(id(slot.id));
    builder.with_logical_type(logical).with_fields(fields).build().map(Arc::new)
}

fn primitive(name: &str, leaf: Leaf, repetition: Repetition, id: Option<i32>) -> Result<TypePtr> {
    let builder = |physical| Type::primitive_type_builder(name, physical).with_repetition(repetition).with_id(id);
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
pub(super) fn write_chunk(group: &mut GroupWriter<'_>, chunk: Chunk) -> Result<()> {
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
pub(super) fn write<D: DataType>(
    group: &mut GroupWriter<'_>,
    values: &[D::T],
    definition_levels: Option<&[i16]>,
    repetition_levels: Option<&[i16]>,
) -> Result<()> {
    let mut column = group.next_column()?.expect("the schema has as many columns as are written");
    column.typed::<D>().write_batch(values, definition_levels, repetition_levels)?;
    column.close()
}

/// All stored types but decimals.
pub(super) const PLAIN_LEAVES: [Leaf; 11] = [
    Leaf::String,
    Leaf::Int64,
    Leaf::Int32,
    Leaf::Bool,
    Leaf::Double,
    Leaf::Float,
    Leaf::Bytes,
    Leaf::Date,
    Leaf::Time,
    Leaf::Timestamp { is_utc: true },
    Leaf::Timestamp { is_utc: false },
];
