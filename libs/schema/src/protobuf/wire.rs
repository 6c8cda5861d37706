//! Reads the fields of one message at a time, borrowing from the record.
//!
//! The dynamic messages of `prost-reflect` need over a hundred times a record's size, and do not limit nested `Any`s.

use std::borrow::Cow;
use std::collections::BTreeMap;

use prost::encoding::{WireType, decode_key, decode_varint};

use super::model::{Field, Kind, Label, Message, Model};
use super::record::{Fault, Outcome};

#[derive(Clone, Copy)]
pub(super) enum Raw<'a> {
    Varint(u64),
    Fixed32(u32),
    Fixed64(u64),
    Bytes(&'a [u8]),
    Group(&'a [u8]),
}

/// Field numbers and values, in the order of the bytes.
pub(super) struct Entries<'a>(pub &'a [u8]);

impl<'a> Iterator for Entries<'a> {
    type Item = Outcome<(u32, Raw<'a>)>;

    fn next(&mut self) -> Option<Self::Item> {
        (!self.0.is_empty()).then(|| {
            let (number, wire_type) = self.key()?;
            Ok((number, if wire_type == WireType::StartGroup { self.group(number)? } else { self.value(wire_type)? }))
        })
    }
}

impl<'a> Entries<'a> {
    fn key(&mut self) -> Outcome<(u32, WireType)> {
        decode_key(&mut self.0).map_err(|_| Fault::new("a field has an invalid tag"))
    }

    fn varint(&mut self) -> Outcome<u64> {
        decode_varint(&mut self.0).map_err(|_| Fault::new("a number is cut off or too long"))
    }

    fn fixed<const N: usize>(&mut self) -> Outcome<[u8; N]> {
        let (bytes, rest) = self.0.split_first_chunk().ok_or_else(cut_off)?;
        self.0 = rest;
        Ok(*bytes)
    }

    fn value(&mut self, wire_type: WireType) -> Outcome<Raw<'a>> {
        Ok(match wire_type {
            WireType::Varint => Raw::Varint(self.varint()?),
            WireType::ThirtyTwoBit => Raw::Fixed32(u32::from_le_bytes(self.fixed()?)),
            WireType::SixtyFourBit => Raw::Fixed64(u64::from_le_bytes(self.fixed()?)),
            WireType::LengthDelimited => {
                let length = usize::try_from(self.varint()?).map_err(|_| cut_off())?;
                Raw::Bytes(self.0.split_off(..length).ok_or_else(cut_off)?)
            }
            WireType::StartGroup | WireType::EndGroup => return Err(Fault::new("a group ends without a start")),
        })
    }

    fn group(&mut self, number: u32) -> Outcome<Raw<'a>> {
        let start = self.0;
        let mut depth = 0_usize;
        loop {
            let length = start.len() - self.0.len();
            match self.key()? {
                (_, WireType::StartGroup) => depth += 1,
                (_, WireType::EndGroup) if depth > 0 => depth -= 1,
                (end, WireType::EndGroup) if end == number => return Ok(Raw::Group(&start[..length])),
                (_, wire_type) => _ = self.value(wire_type)?,
            }
        }
    }
}

fn cut_off() -> Fault {
    Fault::new("the record ends inside a field")
}

pub(super) fn wire_type(kind: Kind) -> WireType {
    use Kind::*;
    match kind {
        Int32 | Int64 | UInt32 | UInt64 | SInt32 | SInt64 | Bool | Enum(_) => WireType::Varint,
        Float | Fixed32 | SFixed32 => WireType::ThirtyTwoBit,
        Double | Fixed64 | SFixed64 => WireType::SixtyFourBit,
        String | Bytes | Message(_) => WireType::LengthDelimited,
        Group(_) => WireType::StartGroup,
    }
}

pub(super) enum Item<'a> {
    Bool(bool),
    /// Any 32-bit integer.
    Small(i64),
    Int(i64),
    UInt(u64),
    Float(f32),
    Double(f64),
    String(&'a str),
    Bytes(&'a [u8]),
    /// `index` names the enum in the model.
    Enum {
        index: usize,
        number: i32,
    },
    /// A message that occurs several times is the merger of its parts.
    Message(usize, Vec<&'a [u8]>),
}

impl<'a> Item<'a> {
    fn new(model: &Model, kind: Kind, raw: Raw<'a>) -> Outcome<Item<'a>> {
        let unzigzag = |zigzag: u64| (zigzag >> 1) as i64 ^ -((zigzag & 1) as i64);
        Ok(match (kind, raw) {
            (Kind::Bool, Raw::Varint(number)) => Item::Bool(number != 0),
            (Kind::Int32, Raw::Varint(number)) => Item::Small((number as i32).into()),
            (Kind::UInt32, Raw::Varint(number)) => Item::Small((number as u32).into()),
            (Kind::SInt32, Raw::Varint(number)) => Item::Small(unzigzag((number as u32).into())),
            (Kind::Fixed32, Raw::Fixed32(number)) => Item::Small(number.into()),
            (Kind::SFixed32, Raw::Fixed32(number)) => Item::Small((number as i32).into()),
            (Kind::Int64, Raw::Varint(number)) | (Kind::SFixed64, Raw::Fixed64(number)) => Item::Int(number as i64),
            (Kind::SInt64, Raw::Varint(number)) => Item::Int(unzigzag(number)),
            (Kind::UInt64, Raw::Varint(number)) | (Kind::Fixed64, Raw::Fixed64(number)) => Item::UInt(number),
            (Kind::Float, Raw::Fixed32(bits)) => Item::Float(f32::from_bits(bits)),
            (Kind::Double, Raw::Fixed64(bits)) => Item::Double(f64::from_bits(bits)),
            (Kind::String, Raw::Bytes(bytes)) => {
                Item::String(str::from_utf8(bytes).map_err(|_| Fault::new("the string is not UTF-8"))?)
            }
            (Kind::Bytes, Raw::Bytes(bytes)) => Item::Bytes(bytes),
            (Kind::Enum(index), Raw::Varint(number)) => Item::Enum { index, number: number as i32 },
            (Kind::Message(index), Raw::Bytes(bytes)) | (Kind::Group(index), Raw::Group(bytes)) => {
                Item::Message(index, vec![bytes])
            }
            _ => return Err(Fault::new(format!("the value is not encoded as {}", model.kind_name(kind)))),
        })
    }

    pub(super) fn zero(model: &Model, kind: Kind) -> Item<'a> {
        match kind {
            Kind::Bool => Item::Bool(false),
            Kind::Int32 | Kind::UInt32 | Kind::SInt32 | Kind::Fixed32 | Kind::SFixed32 => Item::Small(0),
            Kind::Int64 | Kind::SInt64 | Kind::SFixed64 => Item::Int(0),
            Kind::UInt64 | Kind::Fixed64 => Item::UInt(0),
            Kind::Float => Item::Float(0.0),
            Kind::Double => Item::Double(0.0),
            Kind::String => Item::String(""),
            Kind::Bytes => Item::Bytes(&[]),
            Kind::Enum(index) => Item::Enum { index, number: model.enums[index].default },
            Kind::Message(index) | Kind::Group(index) => Item::Message(index, Vec::new()),
        }
    }
}

pub(super) enum Content<'a> {
    Absent,
    One(Item<'a>),
    List(Vec<Item<'a>>),
    Map(BTreeMap<Cow<'a, str>, Item<'a>>),
}

pub(super) struct Fields<'a> {
    model: &'a Model,
    /// Sorted by number, and otherwise in the order of the bytes.
    entries: Vec<(u32, Raw<'a>)>,
    refuses_unknown: bool,
}

impl<'a> Fields<'a> {
    pub(super) fn split(
        model: &'a Model,
        message: &Message,
        parts: &[&'a [u8]],
        refuses_unknown: bool,
    ) -> Outcome<Fields<'a>> {
        let mut entries = parts.iter().flat_map(|part| Entries(part)).collect::<Outcome<Vec<_>>>()?;
        // Setting a field of a oneof clears the others. Going backwards, each oneof maps to its field until that happens.
        let mut oneofs: BTreeMap<&str, Option<u32>> = BTreeMap::new();
        let mut unknown = None;
        entries.reverse();
        entries.retain(|(number, _)| {
            let Some(field) = message.field(*number) else {
                unknown = Some(*number);
                return false;
            };
            field.oneof.as_deref().is_none_or(|oneof| {
                let current = oneofs.entry(oneof).or_insert(Some(*number));
                *current = current.filter(|current| current == number);
                current.is_some()
            })
        });
        if let Some(number) = unknown.filter(|_| refuses_unknown) {
            return Err(Fault::new(format!("the record has a field {number}, which its schema lacks")));
        }
        entries.reverse();
        entries.sort_by_key(|(number, _)| *number);
        Ok(Fields { model, entries, refuses_unknown })
    }

    fn raw(&self, field: &Field) -> impl Iterator<Item = Raw<'a>> {
        let (number, first) = (field.number, self.entries.partition_point(|(number, _)| *number < field.number));
        self.entries[first..].iter().take_while(move |entry| entry.0 == number).map(|entry| entry.1)
    }

    pub(super) fn content(&self, field: &Field) -> Outcome<Content<'a>> {
        Ok(match field.label {
            Label::Implicit => Content::One(self.or_zero(field)?),
            Label::Optional => self.one(field)?.map_or(Content::Absent, Content::One),
            Label::Required => {
                Content::One(self.one(field)?.ok_or_else(|| Fault::new("the required field is missing"))?)
            }
            Label::Repeated => Content::List(self.list(field)?),
            Label::Map => Content::Map(self.map(field)?),
        })
    }

    pub(super) fn or_zero(&self, field: &Field) -> Outcome<Item<'a>> {
        Ok(self.one(field)?.unwrap_or_else(|| Item::zero(self.model, field.kind)))
    }

    fn one(&self, field: &Field) -> Outcome<Option<Item<'a>>> {
        let mut found = None;
        for raw in self.raw(field) {
            match (&mut found, Item::new(self.model, field.kind, raw)?) {
                (Some(Item::Message(_, parts)), Item::Message(_, more)) => parts.extend(more),
                (_, item) => found = Some(item),
            }
        }
        Ok(found)
    }

    pub(super) fn list(&self, field: &Field) -> Outcome<Vec<Item<'a>>> {
        let mut items = Vec::new();
        for raw in self.raw(field) {
            match raw {
                Raw::Bytes(packed) if field.kind.is_packable() => {
                    let mut packed = Entries(packed);
                    while !packed.0.is_empty() {
                        items.push(Item::new(self.model, field.kind, packed.value(wire_type(field.kind))?)?);
                    }
                }
                _ => items.push(Item::new(self.model, field.kind, raw)?),
            }
        }
        Ok(items)
    }

    fn map(&self, field: &Field) -> Outcome<BTreeMap<Cow<'a, str>, Item<'a>>> {
        let mut map = BTreeMap::new();
        for item in self.list(field)? {
            let (Item::Message(entry, parts), Some((key, value))) = (item, self.model.entry(field)) else { continue };
            let entry = Fields::split(self.model, &self.model.messages[entry], &parts, self.refuses_unknown)?;
            let key = match entry.or_zero(key)? {
                Item::String(key) => Cow::Borrowed(key),
                Item::Bool(key) => key.to_string().into(),
                Item::Small(key) | Item::Int(key) => key.to_string().into(),
                Item::UInt(key) => key.to_string().into(),
                Item::Float(_) | Item::Double(_) | Item::Bytes(_) | Item::Enum { .. } | Item::Message(..) => {
                    return Err(Fault::new("the map has an invalid key type"));
                }
            };
            map.insert(key, entry.or_zero(value)?);
        }
        Ok(map)
    }

    /// Of a `Timestamp` or a `Duration`.
    pub(super) fn seconds_and_nanos(&self, message: &Message) -> Outcome<(i64, i32)> {
        match (self.or_zero(&message.fields[0])?, self.or_zero(&message.fields[1])?) {
            (Item::Int(seconds), Item::Small(nanos)) => Ok((seconds, nanos as i32)),
            _ => Err(Fault::new("the message does not have seconds and nanoseconds")),
        }
    }
}
