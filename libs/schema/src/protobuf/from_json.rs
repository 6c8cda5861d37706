//! Encodes JSON of the proto3 mapping. Numbers are read from their text, so that none is rounded on the way.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD_NO_PAD;
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::excerpt;
use super::model::{Field, Kind, Label, Message, Model, Shape};
use super::record::{Budget, Fault, Outcome};
use super::to_json::{duration, packed_message, snake_case, timestamp};
use super::wire::wire_type;

pub(super) fn encode(model: &Model, message: usize, json: &str, out: &mut Vec<u8>) -> Outcome<()> {
    let value: &RawValue =
        serde_json::from_str(json).map_err(|error| Fault::new(format!("the JSON is invalid: {error}")))?;
    Encoder { model, budget: Budget::for_input(json.len()) }.message(message, value.get(), out)
}

type Object<'a> = BTreeMap<String, &'a RawValue>;

struct Encoder<'a> {
    model: &'a Model,
    budget: Budget,
}

impl Encoder<'_> {
    fn message(&mut self, message: usize, json: &str, out: &mut Vec<u8>) -> Outcome<()> {
        let message = &self.model.messages[message];
        self.budget.enter(message.fields.len())?;
        match message.shape {
            Shape::Plain | Shape::MapEntry => self.members(message, read(json, "an object")?, out)?,
            Shape::Wrapper | Shape::Collection => self.field(&message.fields[0], json, out)?,
            Shape::Value => {
                // The fields are null, number, string, bool, struct and list.
                let position = match json.bytes().next() {
                    Some(b'n') => 0,
                    Some(b'"') => 2,
                    Some(b't' | b'f') => 3,
                    Some(b'{') => 4,
                    Some(b'[') => 5,
                    _ => 1,
                };
                self.field(&message.fields[position], json, out)?;
            }
            Shape::Any => out.extend(self.any(read(json, "an object")?)?.encode_to_vec()),
            Shape::Timestamp | Shape::Duration | Shape::FieldMask => out.extend(from_text(message.shape, json)?),
        }
        self.budget.leave();
        Ok(())
    }

    fn members(&mut self, message: &Message, mut object: Object, out: &mut Vec<u8>) -> Outcome<()> {
        // Declared names first: one of them may be the JSON name of another field.
        let values: Vec<_> = message.fields.iter().map(|field| object.remove(&field.name)).collect();
        let mut oneofs = BTreeMap::new();
        for (field, value) in message.fields.iter().zip(values) {
            let value = value.or_else(|| object.remove(&field.json_name)).map(RawValue::get);
            let Some(json) = value.filter(|json| *json != "null" || self.takes_null(field)) else {
                if field.label == Label::Required {
                    return Err(Fault::new("the required field is missing").in_field(&field.name));
                }
                continue;
            };
            if let Some(other) = field.oneof.as_ref().and_then(|oneof| oneofs.insert(oneof, &field.name)) {
                return Err(Fault::new(format!("`{other}` and `{}` are in one oneof; set only one", field.name)));
            }
            self.field(field, json, out).map_err(|fault| fault.in_field(&field.name))?;
        }
        match object.keys().next() {
            Some(key) if message.fields.iter().any(|field| field.json_name == *key) => {
                Err(Fault::new(format!("the field `{}` is set under two names", excerpt(key))))
            }
            Some(key) => Err(Fault::new(format!("{} has no field `{}`", message.name, excerpt(key)))),
            None => Ok(()),
        }
    }

    /// For other fields, `null` means absent.
    fn takes_null(&self, field: &Field) -> bool {
        let is_value = field.kind.message().is_some_and(|message| self.model.messages[message].shape == Shape::Value);
        field.label != Label::Repeated && (is_value || self.model.is_null(field.kind))
    }

    fn field(&mut self, field: &Field, json: &str, out: &mut Vec<u8>) -> Outcome<()> {
        if let Some((key_field, value_field)) = self.model.entry(field) {
            for (key, value) in read::<Object>(json, "an object")? {
                let is_bare = key_field.kind == Kind::Bool;
                let key_json = if is_bare { key.clone() } else { serde_json::Value::from(key.as_str()).to_string() };
                let mut entry = Vec::new();
                self.tagged(key_field, &key_json, &mut entry)
                    .and_then(|()| self.tagged(value_field, value.get(), &mut entry))
                    .map_err(|fault| fault.in_item(&key))?;
                put(field.number, wire_type(field.kind), &entry, out);
            }
        } else if field.label == Label::Repeated {
            let mut packed = Vec::new();
            for (index, item) in read::<Vec<&RawValue>>(json, "an array")?.into_iter().enumerate() {
                let written = match field.is_packed && field.kind.is_packable() {
                    true => self.value(field.kind, item.get(), &mut packed),
                    false => self.tagged(field, item.get(), out),
                };
                written.map_err(|fault| fault.in_item(index))?;
            }
            if !packed.is_empty() {
                put(field.number, WireType::LengthDelimited, &packed, out);
            }
        } else {
            let mut value = Vec::new();
            self.value(field.kind, json, &mut value)?;
            let is_zero = if field.kind.is_packable() { value.iter().all(|byte| *byte == 0) } else { value.is_empty() };
            if field.label != Label::Implicit || !is_zero {
                put(field.number, wire_type(field.kind), &value, out);
            }
        }
        Ok(())
    }

    fn tagged(&mut self, field: &Field, json: &str, out: &mut Vec<u8>) -> Outcome<()> {
        let mut value = Vec::new();
        self.value(field.kind, json, &mut value)?;
        put(field.number, wire_type(field.kind), &value, out);
        Ok(())
    }

    /// Without a tag or a length.
    fn value(&mut self, kind: Kind, json: &str, out: &mut Vec<u8>) -> Outcome<()> {
        match kind.message() {
            Some(message) => self.message(message, json, out),
            None => scalar(self.model, kind, json, out).ok_or_else(|| match kind {
                Kind::Bytes => expected("a string in base64", json),
                _ => expected(&format!("a value of {}", self.model.kind_name(kind)), json),
            }),
        }
    }

    fn any(&mut self, mut object: Object) -> Outcome<prost_types::Any> {
        let mut any = prost_types::Any::default();
        if object.is_empty() {
            return Ok(any);
        }
        let url = object.remove("@type").ok_or_else(|| Fault::new("an Any needs the key `@type`"))?;
        any.type_url = read(url.get(), "a type URL")?;
        let only = |key: &str| object.get(key).filter(|_| object.len() == 1).map(|json| json.get());
        if let Some(json) = only("@bytes") {
            self.value(Kind::Bytes, json, &mut any.value)?;
            return Ok(any);
        }
        let index = packed_message(self.model, &any.type_url).ok_or_else(|| {
            let url = excerpt(&any.type_url);
            Fault::new(format!("the schema does not import `{url}`; give the message in base64 under the key `@bytes`"))
        })?;
        let message = &self.model.messages[index];
        if matches!(message.shape, Shape::Plain | Shape::MapEntry) {
            self.budget.enter(message.fields.len())?;
            self.members(message, object, &mut any.value)?;
            self.budget.leave();
        } else {
            let json = only("value").ok_or_else(|| Fault::new("this Any takes only the keys `@type` and `value`"))?;
            self.message(index, json, &mut any.value)?;
        }
        Ok(any)
    }
}

fn put(number: u32, wire_type: WireType, value: &[u8], out: &mut Vec<u8>) {
    encode_key(number, wire_type, out);
    if wire_type == WireType::LengthDelimited {
        encode_varint(value.len() as u64, out);
    }
    out.extend(value);
    if wire_type == WireType::StartGroup {
        encode_key(number, WireType::EndGroup, out);
    }
}

/// The well-known messages that are strings in JSON.
fn from_text(shape: Shape, json: &str) -> Outcome<Vec<u8>> {
    let text: String = read(json, "a string")?;
    if shape == Shape::Timestamp {
        // The parser also takes a date or time without an offset, which names no instant.
        let has_offset = text.get(19..).is_some_and(|rest| rest.contains(['Z', 'z', '+', '-']));
        let parsed = text.parse::<prost_types::Timestamp>().ok().filter(|_| has_offset);
        let parsed = parsed.ok_or_else(|| expected("a time such as \"2030-01-31T12:00:00Z\"", json))?;
        timestamp((parsed.seconds, parsed.nanos)).map(|_| parsed.encode_to_vec())
    } else if shape == Shape::Duration {
        let parsed: prost_types::Duration = text.parse().map_err(|_| expected("a duration such as \"1.5s\"", json))?;
        duration((parsed.seconds, parsed.nanos)).map(|_| parsed.encode_to_vec())
    } else {
        let paths = text.split(',').filter(|path| !path.is_empty()).map(snake_case).collect();
        Ok(prost_types::FieldMask { paths }.encode_to_vec())
    }
}

fn scalar(model: &Model, kind: Kind, json: &str, out: &mut Vec<u8>) -> Option<()> {
    let string = if json.starts_with('"') { serde_json::from_str::<String>(json).ok() } else { None };
    let text = string.as_deref().unwrap_or(json);
    let zigzag = |number: i64| ((number << 1) ^ (number >> 63)) as u64;
    // A number that is too large parses as infinite.
    let is_special = ["NaN", "Infinity", "-Infinity"].contains(&text);
    match kind {
        Kind::Double => {
            out.extend(text.parse::<f64>().ok().filter(|number| number.is_finite() || is_special)?.to_le_bytes())
        }
        Kind::Float => {
            out.extend(text.parse::<f32>().ok().filter(|number| number.is_finite() || is_special)?.to_le_bytes())
        }
        Kind::Int32 => encode_varint(integer::<i32>(text)? as u64, out),
        Kind::Int64 => encode_varint(integer::<i64>(text)? as u64, out),
        Kind::UInt32 => encode_varint(integer::<u32>(text)?.into(), out),
        Kind::UInt64 => encode_varint(integer(text)?, out),
        Kind::SInt32 => encode_varint(zigzag(integer::<i32>(text)?.into()), out),
        Kind::SInt64 => encode_varint(zigzag(integer(text)?), out),
        Kind::Fixed32 => out.extend(integer::<u32>(text)?.to_le_bytes()),
        Kind::Fixed64 => out.extend(integer::<u64>(text)?.to_le_bytes()),
        Kind::SFixed32 => out.extend(integer::<i32>(text)?.to_le_bytes()),
        Kind::SFixed64 => out.extend(integer::<i64>(text)?.to_le_bytes()),
        Kind::Bool => out.push(json.parse::<bool>().ok()?.into()),
        Kind::String => out.extend(string?.bytes()),
        Kind::Bytes => {
            let standard = string?.trim_end_matches('=').replace('-', "+").replace('_', "/");
            out.extend(BASE64_STANDARD_NO_PAD.decode(standard).ok()?);
        }
        Kind::Enum(_) if json == "null" && model.is_null(kind) => out.push(0),
        Kind::Enum(index) => {
            let named = string.as_ref().and_then(|symbol| model.enums[index].numbers.get(symbol));
            encode_varint(named.copied().or_else(|| integer(text))? as u64, out);
        }
        Kind::Message(_) | Kind::Group(_) => return None,
    }
    Some(())
}

/// Also takes `1.0` and `1e3`.
fn integer<T: TryFrom<i128>>(text: &str) -> Option<T> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    whole.parse::<i128>().ok()?;
    let fraction = fraction.trim_end_matches('0');
    let digits: i128 = format!("{whole}{fraction}").parse().ok()?;
    let exponent = exponent.parse::<i32>().ok()?.checked_sub(fraction.len().try_into().ok()?)?;
    let scale = 10_i128.checked_pow(exponent.unsigned_abs())?;
    let number =
        if exponent >= 0 { digits.checked_mul(scale)? } else { (digits % scale == 0).then(|| digits / scale)? };
    number.try_into().ok()
}

fn read<'a, T: Deserialize<'a>>(json: &'a str, wanted: &str) -> Outcome<T> {
    serde_json::from_str(json).map_err(|_| expected(wanted, json))
}

fn expected(wanted: &str, json: &str) -> Fault {
    Fault::new(format!("expected {wanted}, but found {}", excerpt(json)))
}
