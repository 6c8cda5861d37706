//! The messages and enums of a schema and its imports, as records and comparisons need them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use prost_reflect::{Cardinality, EnumDescriptor, FileDescriptor, Kind as Declared, MessageDescriptor, Syntax};

use super::invalid;
use super::similar_names::without_suffix;
use crate::Result;

#[derive(PartialEq)]
pub(super) struct Model {
    pub package: String,
    /// Those of the schema's own file come last, starting with its first message.
    pub messages: Vec<Message>,
    pub enums: Vec<Enum>,
    /// The top-level messages of the schema's own file.
    pub top: Vec<usize>,
    pub by_name: BTreeMap<String, usize>,
}

#[derive(PartialEq)]
pub(super) struct Message {
    pub name: String,
    /// Sorted by number. Includes the known extensions.
    pub fields: Vec<Field>,
    pub nested: Vec<usize>,
    pub shape: Shape,
}

/// Messages with their own form in JSON.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Shape {
    Plain,
    MapEntry,
    Any,
    Timestamp,
    Duration,
    FieldMask,
    /// Such as `Int32Value`.
    Wrapper,
    /// `Struct` and `ListValue`.
    Collection,
    Value,
}

#[derive(PartialEq)]
pub(super) struct Field {
    /// `[full.name]` for an extension.
    pub name: String,
    pub json_name: String,
    pub number: u32,
    pub kind: Kind,
    pub label: Label,
    pub oneof: Option<String>,
    pub is_packed: bool,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Label {
    /// A proto3 field that is zero when absent.
    Implicit,
    Optional,
    Required,
    Repeated,
    /// The kind is the message of an entry.
    Map,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    Double,
    Float,
    Int32,
    Int64,
    UInt32,
    UInt64,
    SInt32,
    SInt64,
    Fixed32,
    Fixed64,
    SFixed32,
    SFixed64,
    Bool,
    String,
    Bytes,
    Enum(usize),
    Message(usize),
    Group(usize),
}

#[derive(PartialEq)]
pub(super) struct Enum {
    pub name: String,
    pub symbols: BTreeMap<i32, String>,
    pub numbers: BTreeMap<String, i32>,
    /// The number of the first value.
    pub default: i32,
    /// A proto2 reader treats a field with an unknown number as absent.
    pub is_closed: bool,
}

/// What the descriptor pool does not know, because it gets no options.
#[derive(Clone, Default)]
pub(super) struct Facts {
    pub well_known_files: BTreeSet<String>,
    pub map_entries: BTreeSet<String>,
    pub packed: BTreeMap<String, bool>,
}

impl Model {
    /// `root` is the last file of its pool.
    pub(super) fn new(root: &FileDescriptor, facts: &Facts) -> Result<Model> {
        let pool = root.parent_pool();
        let builder = Builder {
            facts,
            messages: pool.all_messages().map(|message| message.full_name().to_owned()).zip(0..).collect(),
            enums: pool.all_enums().map(|declared| declared.full_name().to_owned()).zip(0..).collect(),
        };
        let enums = pool.all_enums().map(|declared| {
            let values = &declared.enum_descriptor_proto().value;
            Enum {
                name: declared.full_name().to_owned(),
                symbols: symbols(&declared),
                numbers: values.iter().map(|value| (value.name().to_owned(), value.number())).collect(),
                default: values.first().map_or(0, |value| value.number()),
                is_closed: declared.parent_file().syntax() == Syntax::Proto2,
            }
        });
        Ok(Model {
            package: root.package_name().to_owned(),
            messages: pool.all_messages().map(|message| builder.message(&message)).collect::<Result<_>>()?,
            enums: enums.collect(),
            top: root.messages().map(|message| builder.messages[message.full_name()]).collect(),
            by_name: builder.messages,
        })
    }

    /// The messages of the schema's own file, at all levels.
    pub(super) fn own(&self) -> Range<usize> {
        self.top.first().copied().unwrap_or(self.messages.len())..self.messages.len()
    }

    /// Without the schema's package.
    pub(super) fn short_name(&self, message: usize) -> &str {
        let name = &self.messages[message].name;
        name.strip_prefix(&self.package).and_then(|rest| rest.strip_prefix('.')).unwrap_or(name)
    }

    /// The key and the value, if the field is a map.
    pub(super) fn entry(&self, field: &Field) -> Option<(&Field, &Field)> {
        match (field.label, &self.messages[field.kind.message()?].fields[..]) {
            (Label::Map, [key, value]) => Some((key, value)),
            _ => None,
        }
    }

    /// JSON writes the only value of `NullValue` as `null`.
    pub(super) fn is_null(&self, kind: Kind) -> bool {
        matches!(kind, Kind::Enum(index) if self.enums[index].name == "google.protobuf.NullValue")
    }

    pub(super) fn kind_name(&self, kind: Kind) -> &str {
        match kind {
            Kind::Double => "double",
            Kind::Float => "float",
            Kind::Int32 => "int32",
            Kind::Int64 => "int64",
            Kind::UInt32 => "uint32",
            Kind::UInt64 => "uint64",
            Kind::SInt32 => "sint32",
            Kind::SInt64 => "sint64",
            Kind::Fixed32 => "fixed32",
            Kind::Fixed64 => "fixed64",
            Kind::SFixed32 => "sfixed32",
            Kind::SFixed64 => "sfixed64",
            Kind::Bool => "bool",
            Kind::String => "string",
            Kind::Bytes => "bytes",
            Kind::Enum(index) => &self.enums[index].name,
            Kind::Message(index) | Kind::Group(index) => &self.messages[index].name,
        }
    }
}

impl Message {
    pub(super) fn field(&self, number: u32) -> Option<&Field> {
        self.fields.binary_search_by_key(&number, |field| field.number).ok().map(|at| &self.fields[at])
    }
}

impl Kind {
    pub(super) fn message(self) -> Option<usize> {
        if let Kind::Message(index) | Kind::Group(index) = self { Some(index) } else { None }
    }

    pub(super) fn is_packable(self) -> bool {
        !matches!(self, Kind::String | Kind::Bytes | Kind::Message(_) | Kind::Group(_))
    }
}

/// Has the first of several aliases.
pub(super) fn symbols(declared: &EnumDescriptor) -> BTreeMap<i32, String> {
    let mut symbols = BTreeMap::new();
    for value in &declared.enum_descriptor_proto().value {
        symbols.entry(value.number()).or_insert_with(|| value.name().to_owned());
    }
    symbols
}

struct Builder<'a> {
    facts: &'a Facts,
    messages: BTreeMap<String, usize>,
    enums: BTreeMap<String, usize>,
}

impl Builder<'_> {
    fn message(&self, message: &MessageDescriptor) -> Result<Message> {
        let is_packed = |name: &str, by_default: bool| self.facts.packed.get(name).copied().unwrap_or(by_default);
        let fields = message.fields().map(|field| Field {
            name: without_suffix(field.name(), field.name()).to_owned(),
            json_name: without_suffix(field.json_name(), field.name()).to_owned(),
            number: field.number(),
            kind: self.kind(&field.kind(), field.is_group()),
            label: self.label(field.cardinality(), field.supports_presence(), &field.kind()),
            oneof: (field.containing_oneof())
                .filter(|_| !field.field_descriptor_proto().proto3_optional())
                .map(|oneof| oneof.name().to_owned()),
            is_packed: is_packed(without_suffix(field.full_name(), field.name()), field.is_packed()),
        });
        let extensions = message.extensions().map(|field| Field {
            name: field.json_name().to_owned(),
            json_name: field.json_name().to_owned(),
            number: field.number(),
            kind: self.kind(&field.kind(), field.is_group()),
            label: self.label(field.cardinality(), true, &field.kind()),
            oneof: None,
            is_packed: is_packed(field.full_name(), field.is_packed()),
        });
        let mut fields: Vec<Field> = fields.chain(extensions).collect();
        fields.sort_by_key(|field| field.number);
        let name = message.full_name().to_owned();
        if let Some([first, second]) = fields.windows(2).find(|pair| pair[0].number == pair[1].number) {
            return Err(invalid(format!(
                "{} and {} both extend {name} with number {}",
                first.name, second.name, first.number
            )));
        }
        let nested = message.child_messages().map(|nested| self.messages[nested.full_name()]).collect();
        Ok(Message { name, fields, nested, shape: self.shape(message) })
    }

    fn shape(&self, message: &MessageDescriptor) -> Shape {
        if self.facts.map_entries.contains(message.full_name()) {
            return Shape::MapEntry;
        }
        let file = message.parent_file();
        if !self.facts.well_known_files.contains(file.name()) {
            return Shape::Plain;
        }
        match message.name() {
            "Any" => Shape::Any,
            "Timestamp" => Shape::Timestamp,
            "Duration" => Shape::Duration,
            "FieldMask" => Shape::FieldMask,
            "Struct" | "ListValue" => Shape::Collection,
            "Value" => Shape::Value,
            _ if file.name() == "google/protobuf/wrappers.proto" => Shape::Wrapper,
            _ => Shape::Plain,
        }
    }

    fn label(&self, cardinality: Cardinality, has_presence: bool, kind: &Declared) -> Label {
        let is_entry = kind.as_message().is_some_and(|entry| self.facts.map_entries.contains(entry.full_name()));
        match cardinality {
            Cardinality::Repeated if is_entry => Label::Map,
            Cardinality::Repeated => Label::Repeated,
            Cardinality::Required => Label::Required,
            Cardinality::Optional if has_presence => Label::Optional,
            Cardinality::Optional => Label::Implicit,
        }
    }

    fn kind(&self, kind: &Declared, is_group: bool) -> Kind {
        match kind {
            Declared::Double => Kind::Double,
            Declared::Float => Kind::Float,
            Declared::Int32 => Kind::Int32,
            Declared::Int64 => Kind::Int64,
            Declared::Uint32 => Kind::UInt32,
            Declared::Uint64 => Kind::UInt64,
            Declared::Sint32 => Kind::SInt32,
            Declared::Sint64 => Kind::SInt64,
            Declared::Fixed32 => Kind::Fixed32,
            Declared::Fixed64 => Kind::Fixed64,
            Declared::Sfixed32 => Kind::SFixed32,
            Declared::Sfixed64 => Kind::SFixed64,
            Declared::Bool => Kind::Bool,
            Declared::String => Kind::String,
            Declared::Bytes => Kind::Bytes,
            Declared::Enum(declared) => Kind::Enum(self.enums[declared.full_name()]),
            Declared::Message(message) if is_group => Kind::Group(self.messages[message.full_name()]),
            Declared::Message(message) => Kind::Message(self.messages[message.full_name()]),
        }
    }
}
