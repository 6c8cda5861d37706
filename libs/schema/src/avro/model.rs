//! The types of a schema and of its references, in one list. A type names another by its position in the list.

use std::ops::Index;

use crate::TimeUnit;
use crate::columns::conversion::Conversion;
use crate::scale::Scale;

pub(super) struct Model {
    pub(super) nodes: Vec<Node>,
    pub(super) root: Id,
    /// The nodes before this position come from references.
    pub(super) imported_count: usize,
}

impl Model {
    /// Registry serializers write the value of the schema `"bytes"` without its length.
    pub(super) fn is_bare_bytes(&self) -> bool {
        matches!(self[self.root], Node::Bytes(_))
    }

    /// The start of the paths in messages. Empty if the top level has no name.
    pub(super) fn root_name(&self) -> &str {
        self[self.root].name().map_or("", Name::short)
    }
}

impl Index<Id> for Model {
    type Output = Node;

    fn index(&self, id: Id) -> &Node {
        &self.nodes[id.0 as usize]
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Id(pub(super) u32);

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum Node {
    Null,
    Boolean,
    Int(Option<Temporal>),
    Long(Option<Temporal>),
    Float,
    Double,
    Bytes(Content),
    String,
    Array(Id),
    Map(Id),
    Union(Box<Union>),
    Record(Box<Record>),
    Enum(Box<Enum>),
    Fixed(Box<Fixed>),
}

impl Node {
    pub(super) fn name(&self) -> Option<&Name> {
        match self {
            Node::Record(record) => Some(&record.name),
            Node::Enum(enumeration) => Some(&enumeration.name),
            Node::Fixed(fixed) => Some(&fixed.name),
            _ => None,
        }
    }

    /// The type's word in a schema.
    pub(super) fn keyword(&self) -> &'static str {
        match self {
            Node::Null => "null",
            Node::Boolean => "boolean",
            Node::Int(_) => "int",
            Node::Long(_) => "long",
            Node::Float => "float",
            Node::Double => "double",
            Node::Bytes(_) => "bytes",
            Node::String => "string",
            Node::Array(_) => "array",
            Node::Map(_) => "map",
            Node::Union(_) => "union",
            Node::Record(_) => "record",
            Node::Enum(_) => "enum",
            Node::Fixed(_) => "fixed",
        }
    }

    /// Identifies the type among the branches of a union.
    pub(super) fn branch_name(&self) -> &str {
        self.name().map_or(self.keyword(), |name| &name.full)
    }
}

/// The logical types of int and long.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Temporal {
    Date,
    Time(Unit),
    Timestamp { unit: Unit, is_utc: bool },
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Unit {
    Millis,
    Micros,
    Nanos,
}

impl Unit {
    pub(super) fn nanoseconds(self) -> i64 {
        match self {
            Unit::Millis => 1_000_000,
            Unit::Micros => 1_000,
            Unit::Nanos => 1,
        }
    }

    pub(super) fn public(self) -> TimeUnit {
        match self {
            Unit::Millis => TimeUnit::Millis,
            Unit::Micros => TimeUnit::Micros,
            Unit::Nanos => TimeUnit::Nanos,
        }
    }
}

/// The logical types of bytes and fixed.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Content {
    Opaque,
    Decimal { precision: u32, scale: u32 },
    BigDecimal,
    Uuid,
    Duration,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Name {
    pub(super) full: Box<str>,
    /// Full names.
    pub(super) aliases: Box<[Box<str>]>,
}

impl Name {
    pub(super) fn short(&self) -> &str {
        split_name(&self.full).1
    }
}

/// The namespace, which may be empty, and the name within it.
pub(super) fn split_name(full: &str) -> (&str, &str) {
    full.rsplit_once('.').unwrap_or(("", full))
}

/// A name with a dot ignores `namespace`. A leading dot stands for no namespace.
pub(super) fn full_name(name: &str, namespace: &str) -> String {
    match name.rsplit_once('.').unwrap_or((namespace, name)) {
        ("", short) => short.to_owned(),
        (namespace, short) => format!("{namespace}.{short}"),
    }
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Union {
    pub(super) branches: Box<[Id]>,
    pub(super) by_name: Lookup,
    pub(super) null_position: Option<usize>,
}

impl Union {
    /// Whether more than one branch is not null. Only then does a decoded value name its branch.
    pub(super) fn is_tagged(&self) -> bool {
        self.branches.len() > 1 + usize::from(self.null_position.is_some())
    }
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Record {
    pub(super) name: Name,
    pub(super) fields: Box<[RecordField]>,
    pub(super) by_name: Lookup,
}

impl Record {
    pub(super) fn position(&self, name: &str) -> Option<usize> {
        self.by_name.find(name, |position| &self.fields[position].name)
    }
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct RecordField {
    pub(super) name: Box<str>,
    pub(super) aliases: Box<[Box<str>]>,
    pub(super) node: Id,
    pub(super) default: FieldDefault,
    /// By the `connect.name` of its type. It is no part of the node, because it changes only an export's columns.
    pub(super) conversion: Option<Conversion>,
    /// By the same name. It changes only the compatibility.
    pub(super) connect_scale: Option<Scale>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum FieldDefault {
    Absent,
    /// It does not fit the field's type. Other registries accept such schemas, so an import must too.
    Invalid,
    Encoded(Box<[u8]>),
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Enum {
    pub(super) name: Name,
    pub(super) symbols: Box<[Box<str>]>,
    pub(super) by_name: Lookup,
    pub(super) has_default: bool,
}

impl Enum {
    pub(super) fn position(&self, symbol: &str) -> Option<usize> {
        self.by_name.find(symbol, |position| &self.symbols[position])
    }
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Fixed {
    pub(super) name: Name,
    pub(super) size: usize,
    pub(super) content: Content,
}

/// The positions of a list, in the order of the items' names.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Lookup(Box<[u32]>);

impl Lookup {
    /// The error is a name that occurs twice.
    pub(super) fn new<'a>(count: usize, name_at: impl Fn(usize) -> &'a str) -> Result<Lookup, &'a str> {
        let name = |position: u32| name_at(position as usize);
        let mut positions: Box<[u32]> = (0..).take(count).collect();
        positions.sort_unstable_by_key(|&position| name(position));
        match positions.windows(2).find(|pair| name(pair[0]) == name(pair[1])) {
            Some(pair) => Err(name(pair[0])),
            None => Ok(Lookup(positions)),
        }
    }

    pub(super) fn find<'a>(&self, name: &str, name_at: impl Fn(usize) -> &'a str) -> Option<usize> {
        let found = self.0.binary_search_by(|&position| name_at(position as usize).cmp(name)).ok()?;
        Some(self.0[found] as usize)
    }
}
