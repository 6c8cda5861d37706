//! Decodes a binary record to JSON or to a [`Value`].

use std::borrow::Cow;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Serialize;

use super::binary::{Fault, Input};
use super::decimal;
use super::logical::{self, DURATION_PARTS};
use super::model::{Content, Id, Model, Node, Temporal, Union};
use crate::decimal::Decimal;
use crate::limits::DEPTH_MAX;
use crate::{Field, Type, Value};

type Decoded<T> = Result<T, Fault>;

pub(super) struct Decoder<'a> {
    model: &'a Model,
    input: Input<'a>,
    /// Nulls and records take no bytes, so a few bytes can stand for any number of them.
    pub(super) values_left: usize,
    /// Names in the JSON take no bytes either.
    json_bytes_left: usize,
}

impl<'a> Decoder<'a> {
    pub(super) fn new(model: &'a Model, payload: &'a [u8]) -> Decoder<'a> {
        Decoder {
            model,
            input: Input(payload),
            values_left: VALUES_MIN + VALUES_PER_BYTE * payload.len(),
            json_bytes_left: JSON_BYTES_MIN + JSON_BYTES_PER_BYTE * payload.len(),
        }
    }

    /// Fails if `read` leaves bytes.
    pub(super) fn whole<T>(mut self, read: impl FnOnce(&mut Self) -> Decoded<T>) -> Decoded<T> {
        let decoded = read(&mut self)?;
        match self.input.0.len() {
            0 => Ok(decoded),
            1 => Err(Fault::new("1 byte follows the value, so another schema may have written it")),
            count => Err(Fault::new(format!("{count} bytes follow the value, so another schema may have written it"))),
        }
    }

    /// `kind` is the part of the model's value type that stands for `id`.
    pub(super) fn value(&mut self, id: Id, kind: &Type, depth: usize) -> Decoded<Value<'a>> {
        let model = self.model;
        Ok(match (&model[id], kind) {
            (Node::Null, _) => Value::Null,
            (Node::Boolean, _) => Value::Bool(self.input.boolean()?),
            (Node::Int(temporal), _) => integer(self.input.int()?.into(), *temporal),
            (Node::Long(temporal), _) => integer(self.input.long()?, *temporal),
            (Node::Float, _) => Value::Float(f32::from_le_bytes(self.input.array()?)),
            (Node::Double, _) => Value::Double(f64::from_le_bytes(self.input.array()?)),
            (Node::String, _) => Value::String(Cow::Borrowed(self.input.string()?)),
            (Node::Bytes(content), _) => content_value(self.bytes()?, *content, kind)?,
            (Node::Fixed(_), Type::Json) => Value::Json(Cow::Owned(self.json(id, depth)?)),
            (Node::Fixed(fixed), _) => content_value(self.input.take(fixed.size)?, fixed.content, kind)?,
            (Node::Enum(enumeration), _) => {
                let position = self.input.position(enumeration.symbols.len(), "symbol")?;
                Value::String(Cow::Borrowed(&enumeration.symbols[position]))
            }
            (Node::Union(union), _) if !union.is_tagged() => {
                let position = self.input.position(union.branches.len(), "branch")?;
                return self.value(union.branches[position], kind, depth);
            }
            (Node::Union(union), Type::Record(columns)) => self.tagged_value(union, columns, depth)?,
            (Node::Record(record), Type::Record(columns)) => {
                let depth = deeper(depth)?;
                self.count_values(columns.len())?;
                let mut values = Vec::with_capacity(columns.len());
                for (field, column) in record.fields.iter().zip(columns) {
                    let value = self.value(field.node, &column.kind, depth);
                    values.push(value.map_err(|fault| fault.in_field(&field.name))?);
                }
                Value::Record(values)
            }
            (Node::Array(item), Type::List(kind)) => {
                let (mut values, depth) = (Vec::new(), deeper(depth)?);
                self.items(|decoder, position| {
                    values.push(decoder.value(*item, kind, depth).map_err(|fault| fault.in_item(position))?);
                    Ok(())
                })?;
                Value::List(values)
            }
            (Node::Map(item), Type::Map(kind)) => {
                let (mut entries, depth) = (Vec::new(), deeper(depth)?);
                self.items(|decoder, _| {
                    let key = decoder.input.string()?;
                    let value = decoder.value(*item, kind, depth).map_err(|fault| fault.in_entry(key))?;
                    entries.push((Cow::Borrowed(key), value));
                    Ok(())
                })?;
                Value::Map(entries)
            }
            (Node::Union(_) | Node::Record(_) | Node::Array(_) | Node::Map(_), _) => match self.json(id, depth)? {
                text if text == "null" => Value::Null,
                text => Value::Json(Cow::Owned(text)),
            },
        })
    }

    fn bytes(&mut self) -> Decoded<&'a [u8]> {
        if self.model.is_bare_bytes() { Ok(std::mem::take(&mut self.input.0)) } else { self.input.bytes() }
    }

    fn tagged_value(&mut self, union: &Union, columns: &[Field], depth: usize) -> Decoded<Value<'a>> {
        let position = self.input.position(union.branches.len(), "branch")?;
        if union.null_position == Some(position) {
            return Ok(Value::Null);
        }
        self.count_values(columns.len())?;
        let column = position - usize::from(union.null_position.is_some_and(|null| null < position));
        let mut values = vec![Value::Null; columns.len()];
        values[column] = self.value(union.branches[position], &columns[column].kind, deeper(depth)?)?;
        Ok(Value::Record(values))
    }

    pub(super) fn json(&mut self, id: Id, depth: usize) -> Decoded<String> {
        let mut out = Vec::new();
        self.print(id, depth, &mut out)?;
        self.json_bytes_left = self.json_bytes_left.saturating_sub(out.len());
        Ok(String::from_utf8(out).expect("only text was written"))
    }

    fn print(&mut self, id: Id, depth: usize, out: &mut Vec<u8>) -> Decoded<()> {
        if out.len() > self.json_bytes_left {
            return Err(Fault::new(format!("the JSON is over {JSON_BYTES_PER_BYTE} times as large as the bytes")));
        }
        let model = self.model;
        match &model[id] {
            Node::Null => out.extend_from_slice(b"null"),
            Node::Boolean => put(out, self.input.boolean()?),
            Node::Int(temporal) => put_integer(out, self.input.int()?.into(), *temporal),
            Node::Long(temporal) => put_integer(out, self.input.long()?, *temporal),
            Node::Float => put_real(out, f32::from_le_bytes(self.input.array()?)),
            Node::Double => put_real(out, f64::from_le_bytes(self.input.array()?)),
            Node::String => put(out, self.input.string()?),
            Node::Bytes(content) => put_content(out, self.bytes()?, *content)?,
            Node::Fixed(fixed) => put_content(out, self.input.take(fixed.size)?, fixed.content)?,
            Node::Enum(enumeration) => {
                put(out, &enumeration.symbols[self.input.position(enumeration.symbols.len(), "symbol")?]);
            }
            Node::Union(union) => {
                let position = self.input.position(union.branches.len(), "branch")?;
                let branch = union.branches[position];
                if !union.is_tagged() || union.null_position == Some(position) {
                    return self.print(branch, depth, out);
                }
                out.push(b'{');
                put_key(out, 0, model[branch].branch_name());
                self.print(branch, deeper(depth)?, out)?;
                out.push(b'}');
            }
            Node::Record(record) => {
                let depth = deeper(depth)?;
                self.count_values(record.fields.len())?;
                out.push(b'{');
                for (position, field) in record.fields.iter().enumerate() {
                    put_key(out, position, &field.name);
                    self.print(field.node, depth, out).map_err(|fault| fault.in_field(&field.name))?;
                }
                out.push(b'}');
            }
            Node::Array(item) => {
                let depth = deeper(depth)?;
                out.push(b'[');
                self.items(|decoder, position| {
                    out.extend((position > 0).then_some(b','));
                    decoder.print(*item, depth, out).map_err(|fault| fault.in_item(position))
                })?;
                out.push(b']');
            }
            Node::Map(item) => {
                let depth = deeper(depth)?;
                out.push(b'{');
                self.items(|decoder, position| {
                    let key = decoder.input.string()?;
                    put_key(out, position, key);
                    decoder.print(*item, depth, out).map_err(|fault| fault.in_entry(key))
                })?;
                out.push(b'}');
            }
        }
        Ok(())
    }

    /// Calls `read` with the position of each item of an array or map.
    fn items(&mut self, mut read: impl FnMut(&mut Self, usize) -> Decoded<()>) -> Decoded<()> {
        let mut start = 0;
        loop {
            let count = usize::try_from(self.input.block()?).unwrap_or(usize::MAX);
            if count == 0 {
                return Ok(());
            }
            self.count_values(count)?;
            (start..start + count).try_for_each(|position| read(self, position))?;
            start += count;
        }
    }

    fn count_values(&mut self, count: usize) -> Decoded<()> {
        self.values_left = self.values_left.checked_sub(count).ok_or_else(|| {
            Fault::new(format!("the bytes stand for more than {VALUES_MIN} values plus {VALUES_PER_BYTE} a byte"))
        })?;
        Ok(())
    }
}

fn deeper(depth: usize) -> Decoded<usize> {
    if depth >= DEPTH_MAX {
        return Err(Fault::new(format!("the value is nested more than {DEPTH_MAX} levels deep")));
    }
    Ok(depth + 1)
}

fn integer(count: i64, temporal: Option<Temporal>) -> Value<'static> {
    match temporal {
        None => Value::Int(count),
        // A date and a time in milliseconds are ints, so neither overflows.
        Some(Temporal::Date) => Value::Date(count as i32),
        Some(Temporal::Time(unit)) => Value::Time(count * (unit.nanoseconds() / 1_000)),
        Some(Temporal::Timestamp { unit, is_utc }) => {
            Value::Timestamp { count: count.into(), unit: unit.public(), is_utc }
        }
    }
}

fn content_value<'a>(bytes: &'a [u8], content: Content, kind: &Type) -> Decoded<Value<'a>> {
    Ok(match (content, kind) {
        (Content::Opaque, _) => Value::Bytes(Cow::Borrowed(bytes)),
        (Content::Decimal { precision, scale }, Type::Decimal { .. }) => {
            Value::Decimal { unscaled: decimal::to_i128(bytes, precision)?, scale }
        }
        (Content::Decimal { scale, .. }, _) => {
            Value::String(Decimal::from_bytes(bytes, scale.into())?.to_text().into())
        }
        (Content::BigDecimal, _) => Value::String(logical::big_decimal(bytes)?.to_text().into()),
        (Content::Uuid, _) => Value::String(logical::print_uuid(bytes).into()),
        (Content::Duration, _) => Value::Record(logical::duration(bytes).map(|part| Value::Int(part.into())).collect()),
    })
}

/// A decimal is a string, because many readers of JSON round a number to 53 bits.
fn put_content(out: &mut Vec<u8>, bytes: &[u8], content: Content) -> Decoded<()> {
    match content {
        Content::Opaque => put(out, BASE64_STANDARD.encode(bytes)),
        Content::Decimal { scale, .. } => put(out, Decimal::from_bytes(bytes, scale.into())?.to_text()),
        Content::BigDecimal => put(out, logical::big_decimal(bytes)?.to_text()),
        Content::Uuid => put(out, logical::print_uuid(bytes)),
        Content::Duration => {
            out.push(b'{');
            for (position, part) in logical::duration(bytes).enumerate() {
                put_key(out, position, DURATION_PARTS[position]);
                put(out, part);
            }
            out.push(b'}');
        }
    }
    Ok(())
}

fn put_integer(out: &mut Vec<u8>, count: i64, temporal: Option<Temporal>) {
    match temporal.and_then(|temporal| temporal.print(count)) {
        Some(text) => put(out, text),
        None => put(out, count),
    }
}

fn put_real(out: &mut Vec<u8>, value: impl Serialize + Into<f64> + Copy) {
    match value.into() {
        f64::INFINITY => put(out, "Infinity"),
        f64::NEG_INFINITY => put(out, "-Infinity"),
        wide if wide.is_nan() => put(out, "NaN"),
        _ => put(out, value),
    }
}

fn put_key(out: &mut Vec<u8>, position: usize, key: &str) {
    out.extend((position > 0).then_some(b','));
    put(out, key);
    out.push(b':');
}

fn put(out: &mut Vec<u8>, scalar: impl Serialize) {
    serde_json::to_writer(out, &scalar).expect("a scalar can be written to memory");
}

const VALUES_MIN: usize = 100_000;
const VALUES_PER_BYTE: usize = 8;
const JSON_BYTES_MIN: usize = 16 << 20;
const JSON_BYTES_PER_BYTE: usize = 64;
