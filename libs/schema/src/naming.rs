//! The ways in which a record names the schema of its key or value: by id or GUID, in a header or before the bytes.

use std::borrow::Cow;
use std::fmt;

use uuid::Uuid;
use uuid::fmt::Hyphenated;

use crate::Frame;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Guid(pub [u8; 16]);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Side {
    Key,
    Value,
}

/// All that decides which schema some bytes of a topic have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Name {
    Id(i32),
    Guid(Guid),
    /// Keys often have no schema although the values do, so the id may be chance.
    IdInKey(i32),
    /// The bytes are as long as a 64-bit number, or as a key of two, so the id may be chance.
    IdInNumber(i32, Side),
    /// The header holds neither an id nor a GUID.
    Malformed(Side),
}

/// A key or value that names a schema.
#[derive(Clone, Debug)]
pub struct Named<'a> {
    pub name: Name,
    /// The indexes of a Protobuf message, if they are in the header.
    indexes: Vec<u8>,
    rest: &'a [u8],
}

impl<'a> Named<'a> {
    /// `header` is the value of the record's last header named [`Side::header`].
    pub fn parse(side: Side, header: Option<&[u8]>, bytes: &'a [u8]) -> Option<Named<'a>> {
        if let Some(header) = header {
            let guid = header.strip_prefix(&[GUID_MAGIC]).and_then(|rest| rest.split_first_chunk::<16>());
            let (name, indexes) = match (guid, Frame::parse(header)) {
                (Some((guid, indexes)), _) => (Name::Guid(Guid(*guid)), indexes),
                (None, Some(frame)) => (Name::Id(frame.id), frame.payload),
                (None, None) => (Name::Malformed(side), &header[..0]),
            };
            return Some(Named { name, indexes: indexes.to_vec(), rest: bytes });
        }
        // Ids start at 1, so a small big-endian number has none.
        let Frame { id, payload } = Frame::parse(bytes).filter(|frame| frame.id > 0)?;
        let name = match (side, bytes.len()) {
            (_, 8) | (Side::Key, 16) => Name::IdInNumber(id, side),
            (Side::Key, _) => Name::IdInKey(id),
            (Side::Value, _) => Name::Id(id),
        };
        Some(Named { name, indexes: Vec::new(), rest: payload })
    }

    /// As in a [`Frame`].
    pub fn payload(&self) -> Cow<'a, [u8]> {
        if self.indexes.is_empty() { self.rest.into() } else { [&self.indexes[..], self.rest].concat().into() }
    }
}

impl Name {
    /// For bytes that are known to have a schema.
    #[must_use]
    pub fn trusted(self) -> Name {
        self.id().map_or(self, Name::Id)
    }

    pub fn id(self) -> Option<i32> {
        match self {
            Name::Id(id) | Name::IdInKey(id) | Name::IdInNumber(id, _) => Some(id),
            Name::Guid(_) | Name::Malformed(_) => None,
        }
    }

    /// Whether a schema of `subject` is likely to be meant in `topic`.
    pub fn fits(self, topic: &str, subject: &str) -> bool {
        match self {
            Name::IdInKey(_) => !subject.ends_with("-value"),
            Name::IdInNumber(_, side) => {
                let rest = subject.strip_prefix(topic).and_then(|rest| rest.strip_prefix('-'));
                // Or TOPIC-RECORD, which serializers of values use. A record's name has no hyphen.
                rest.is_some_and(|rest| {
                    rest == side.name() || (side == Side::Value && rest != "key" && !rest.contains('-'))
                })
            }
            Name::Id(_) | Name::Guid(_) | Name::Malformed(_) => true,
        }
    }
}

impl Side {
    pub fn name(self) -> &'static str {
        match self {
            Side::Key => "key",
            Side::Value => "value",
        }
    }

    pub fn header(self) -> &'static str {
        match self {
            Side::Key => "__key_schema_id",
            Side::Value => "__value_schema_id",
        }
    }
}

impl Guid {
    /// Takes the form of a UUID.
    pub fn parse(text: &str) -> Option<Guid> {
        Some(Guid(text.parse::<Hyphenated>().ok()?.into_uuid().into_bytes()))
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", Uuid::from_bytes(self.0))
    }
}

const GUID_MAGIC: u8 = 1;
