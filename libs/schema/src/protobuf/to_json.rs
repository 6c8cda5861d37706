//! Writes a record in the proto3 JSON mapping, with the declared field names and with default values.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Serialize;

use super::model::{Kind, Message, Model, Shape};
use super::print::camel_case;
use super::record::{Budget, Fault, Outcome};
use super::wire::{Content, Fields, Item};

/// Leaves out unknown fields, as the mapping does.
pub(super) fn lenient(model: &Model, message: usize, body: &[u8]) -> Outcome<String> {
    let budget = &mut Budget::for_input(body.len());
    let mut writer = Writer { model, budget, refuses_unknown: false, json: String::new() };
    writer.message(message, &[body])?;
    Ok(writer.json)
}

/// Refuses unknown fields.
pub(super) fn exact(model: &Model, message: usize, parts: &[&[u8]], budget: &mut Budget) -> Outcome<String> {
    let mut writer = Writer { model, budget, refuses_unknown: true, json: String::new() };
    writer.message(message, parts)?;
    Ok(writer.json)
}

struct Writer<'a, 'b> {
    model: &'a Model,
    budget: &'b mut Budget,
    refuses_unknown: bool,
    json: String,
}

impl<'a> Writer<'a, '_> {
    fn plain(&mut self, value: impl Serialize) -> Outcome<()> {
        let json = serde_json::to_string(&value).map_err(|error| Fault::new(error.to_string()))?;
        self.json.push_str(&json);
        self.budget.spend(0, json.len())
    }

    fn separate(&mut self) {
        if !self.json.ends_with(['{', '[']) {
            self.json.push(',');
        }
    }

    fn key(&mut self, key: &str) -> Outcome<()> {
        self.separate();
        self.plain(key)?;
        self.json.push(':');
        Ok(())
    }

    fn open(&mut self, message: &Message, parts: &[&'a [u8]]) -> Outcome<Fields<'a>> {
        self.budget.enter(message.fields.len())?;
        Fields::split(self.model, message, parts, self.refuses_unknown)
    }

    fn message(&mut self, message: usize, parts: &[&'a [u8]]) -> Outcome<()> {
        let message = &self.model.messages[message];
        let fields = self.open(message, parts)?;
        match message.shape {
            Shape::Plain | Shape::MapEntry => {
                self.json.push('{');
                self.members(message, &fields)?;
                self.json.push('}');
            }
            Shape::Wrapper | Shape::Collection => self.content(fields.content(&message.fields[0])?)?,
            Shape::Value => self.dynamic(message, &fields)?,
            Shape::Any => self.any(message, &fields)?,
            Shape::Timestamp => self.plain(timestamp(fields.seconds_and_nanos(message)?)?)?,
            Shape::Duration => self.plain(duration(fields.seconds_and_nanos(message)?)?)?,
            Shape::FieldMask => self.plain(field_mask(fields.list(&message.fields[0])?)?)?,
        }
        self.budget.leave();
        Ok(())
    }

    fn members(&mut self, message: &Message, fields: &Fields<'a>) -> Outcome<()> {
        for field in &message.fields {
            let written = fields.content(field).and_then(|content| match content {
                Content::Absent => Ok(()),
                Content::List(items) if items.is_empty() && field.name.starts_with('[') => Ok(()),
                content => self.key(&field.name).and_then(|()| self.content(content)),
            });
            written.map_err(|fault| fault.in_field(&field.name))?;
        }
        Ok(())
    }

    fn content(&mut self, content: Content<'a>) -> Outcome<()> {
        match content {
            Content::Absent => self.json.push_str("null"),
            Content::One(item) => self.item(item)?,
            Content::List(items) => {
                self.json.push('[');
                for (index, item) in items.into_iter().enumerate() {
                    self.separate();
                    self.item(item).map_err(|fault| fault.in_item(index))?;
                }
                self.json.push(']');
            }
            Content::Map(entries) => {
                self.json.push('{');
                for (key, item) in entries {
                    self.key(&key)?;
                    self.item(item).map_err(|fault| fault.in_item(key))?;
                }
                self.json.push('}');
            }
        }
        Ok(())
    }

    fn item(&mut self, item: Item<'a>) -> Outcome<()> {
        match item {
            Item::Bool(value) => self.plain(value),
            Item::Small(value) => self.plain(value),
            Item::Int(value) => self.plain(value.to_string()),
            Item::UInt(value) => self.plain(value.to_string()),
            Item::Float(value) if value.is_finite() => self.plain(value),
            Item::Double(value) if value.is_finite() => self.plain(value),
            Item::Float(value) => self.plain(not_finite(value.into())),
            Item::Double(value) => self.plain(not_finite(value)),
            Item::String(value) => self.plain(value),
            Item::Bytes(value) => self.plain(BASE64_STANDARD.encode(value)),
            Item::Enum { index, number: 0 } if self.model.is_null(Kind::Enum(index)) => self.plain(()),
            Item::Enum { index, number } => match self.model.enums[index].symbols.get(&number) {
                Some(symbol) => self.plain(symbol),
                None => self.plain(number),
            },
            Item::Message(message, parts) => self.message(message, &parts),
        }
    }

    /// A `google.protobuf.Value`.
    fn dynamic(&mut self, message: &Message, fields: &Fields<'a>) -> Outcome<()> {
        for field in &message.fields {
            match fields.content(field)? {
                Content::Absent | Content::One(Item::Enum { .. }) => {}
                Content::One(Item::Double(number)) if !number.is_finite() => {
                    return Err(Fault::new(format!("JSON has no number {}", not_finite(number))));
                }
                content => return self.content(content),
            }
        }
        self.plain(())
    }

    fn any(&mut self, any: &Message, fields: &Fields<'a>) -> Outcome<()> {
        self.json.push('{');
        if let (Item::String(url), Item::Bytes(bytes)) =
            (fields.or_zero(&any.fields[0])?, fields.or_zero(&any.fields[1])?)
            && !(url.is_empty() && bytes.is_empty())
        {
            self.key("@type")?;
            self.plain(url)?;
            match packed_message(self.model, url).map(|index| (index, &self.model.messages[index])) {
                Some((_, message)) if matches!(message.shape, Shape::Plain | Shape::MapEntry) => {
                    let fields = self.open(message, &[bytes])?;
                    self.members(message, &fields)?;
                    self.budget.leave();
                }
                Some((index, _)) => self.key("value").and_then(|()| self.message(index, &[bytes]))?,
                // The mapping has no form for a type that the schema does not import.
                None => self.key("@bytes").and_then(|()| self.item(Item::Bytes(bytes)))?,
            }
        }
        self.json.push('}');
        Ok(())
    }
}

/// The message that the URL of an `Any` names.
pub(super) fn packed_message(model: &Model, url: &str) -> Option<usize> {
    model.by_name.get(url.rsplit('/').next()?).copied()
}

fn not_finite(value: f64) -> &'static str {
    match value {
        f64::INFINITY => "Infinity",
        f64::NEG_INFINITY => "-Infinity",
        _ => "NaN",
    }
}

pub(super) fn check_timestamp((seconds, nanos): (i64, i32)) -> Outcome<(i64, i32)> {
    if !(-62_135_596_800..=253_402_300_799).contains(&seconds) || !(0..1_000_000_000).contains(&nanos) {
        return Err(Fault::new("the timestamp is not a time in the years 1 to 9999"));
    }
    Ok((seconds, nanos))
}

pub(super) fn timestamp(parts: (i64, i32)) -> Outcome<String> {
    check_timestamp(parts).map(|(seconds, nanos)| prost_types::Timestamp { seconds, nanos }.to_string())
}

pub(super) fn duration((seconds, nanos): (i64, i32)) -> Outcome<String> {
    let has_two_signs = seconds.signum() * i64::from(nanos.signum()) < 0;
    if seconds.unsigned_abs() > 315_576_000_000 || nanos.unsigned_abs() >= 1_000_000_000 || has_two_signs {
        return Err(Fault::new("the duration is invalid or above 10,000 years"));
    }
    Ok(prost_types::Duration { seconds, nanos }.to_string())
}

fn field_mask(paths: Vec<Item>) -> Outcome<String> {
    let paths = paths.into_iter().map(|path| match path {
        Item::String(path) if !path.is_empty() && !path.contains(',') && snake_case(&camel_case(path)) == path => {
            Ok(camel_case(path))
        }
        _ => Err(Fault::new("a path of the field mask has no form in JSON")),
    });
    Ok(paths.collect::<Outcome<Vec<_>>>()?.join(","))
}

pub(super) fn snake_case(name: &str) -> String {
    let letters = name.chars().map(|letter| (letter.is_ascii_uppercase().then_some('_'), letter.to_ascii_lowercase()));
    letters.flat_map(|(separator, letter)| separator.into_iter().chain([letter])).collect()
}
