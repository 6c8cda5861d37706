//! The messages of `descriptor.proto`, with options as bytes. Those of `prost-types` lose custom options.

use prost::Message as _;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{EnumOptions, FieldOptions, MessageOptions, UninterpretedOption};

use crate::Result;

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct File {
    #[prost(string, optional, tag = "1")]
    pub name: Option<String>,
    #[prost(string, optional, tag = "2")]
    pub package: Option<String>,
    #[prost(string, repeated, tag = "3")]
    pub imports: Vec<String>,
    #[prost(message, repeated, tag = "4")]
    pub messages: Vec<Message>,
    #[prost(message, repeated, tag = "5")]
    pub enums: Vec<Enum>,
    #[prost(message, repeated, tag = "6")]
    pub services: Vec<Service>,
    #[prost(message, repeated, tag = "7")]
    pub extensions: Vec<Field>,
    #[prost(bytes = "vec", tag = "8")]
    pub options: Vec<u8>,
    #[prost(int32, repeated, packed = "false", tag = "10")]
    pub public_imports: Vec<i32>,
    #[prost(int32, repeated, packed = "false", tag = "11")]
    pub weak_imports: Vec<i32>,
    #[prost(string, optional, tag = "12")]
    pub syntax: Option<String>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Message {
    #[prost(string, optional, tag = "1")]
    pub name: Option<String>,
    #[prost(message, repeated, tag = "2")]
    pub fields: Vec<Field>,
    #[prost(message, repeated, tag = "3")]
    pub messages: Vec<Message>,
    #[prost(message, repeated, tag = "4")]
    pub enums: Vec<Enum>,
    #[prost(message, repeated, tag = "5")]
    pub extension_ranges: Vec<Range>,
    #[prost(message, repeated, tag = "6")]
    pub extensions: Vec<Field>,
    #[prost(bytes = "vec", tag = "7")]
    pub options: Vec<u8>,
    #[prost(message, repeated, tag = "8")]
    pub oneofs: Vec<Oneof>,
    #[prost(message, repeated, tag = "9")]
    pub reserved_ranges: Vec<Range>,
    #[prost(string, repeated, tag = "10")]
    pub reserved_names: Vec<String>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Field {
    #[prost(string, optional, tag = "1")]
    pub name: Option<String>,
    #[prost(string, optional, tag = "2")]
    pub extendee: Option<String>,
    #[prost(int32, optional, tag = "3")]
    pub number: Option<i32>,
    #[prost(enumeration = "Label", optional, tag = "4")]
    pub label: Option<i32>,
    #[prost(enumeration = "Type", optional, tag = "5")]
    pub kind: Option<i32>,
    #[prost(string, optional, tag = "6")]
    pub type_name: Option<String>,
    #[prost(string, optional, tag = "7")]
    pub default_value: Option<String>,
    #[prost(bytes = "vec", tag = "8")]
    pub options: Vec<u8>,
    #[prost(int32, optional, tag = "9")]
    pub oneof_index: Option<i32>,
    #[prost(string, optional, tag = "10")]
    pub json_name: Option<String>,
    #[prost(bool, optional, tag = "17")]
    pub proto3_optional: Option<bool>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Oneof {
    #[prost(string, optional, tag = "1")]
    pub name: Option<String>,
    #[prost(bytes = "vec", tag = "2")]
    pub options: Vec<u8>,
}

/// The end is exclusive in a message and inclusive in an enum. Only extension ranges have options.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Range {
    #[prost(int32, optional, tag = "1")]
    pub start: Option<i32>,
    #[prost(int32, optional, tag = "2")]
    pub end: Option<i32>,
    #[prost(bytes = "vec", tag = "3")]
    pub options: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Enum {
    #[prost(string, optional, tag = "1")]
    pub name: Option<String>,
    #[prost(message, repeated, tag = "2")]
    pub values: Vec<EnumValue>,
    #[prost(bytes = "vec", tag = "3")]
    pub options: Vec<u8>,
    #[prost(message, repeated, tag = "4")]
    pub reserved_ranges: Vec<Range>,
    #[prost(string, repeated, tag = "5")]
    pub reserved_names: Vec<String>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct EnumValue {
    #[prost(string, optional, tag = "1")]
    pub name: Option<String>,
    #[prost(int32, optional, tag = "2")]
    pub number: Option<i32>,
    #[prost(bytes = "vec", tag = "3")]
    pub options: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Service {
    #[prost(string, optional, tag = "1")]
    pub name: Option<String>,
    #[prost(message, repeated, tag = "2")]
    pub methods: Vec<Method>,
    #[prost(bytes = "vec", tag = "3")]
    pub options: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Method {
    #[prost(string, optional, tag = "1")]
    pub name: Option<String>,
    #[prost(string, optional, tag = "2")]
    pub input_type: Option<String>,
    #[prost(string, optional, tag = "3")]
    pub output_type: Option<String>,
    #[prost(bytes = "vec", tag = "4")]
    pub options: Vec<u8>,
    #[prost(bool, optional, tag = "5")]
    pub client_streaming: Option<bool>,
    #[prost(bool, optional, tag = "6")]
    pub server_streaming: Option<bool>,
}

/// The kind of declaration that has options.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Target {
    File,
    Message,
    Field,
    Oneof,
    ExtensionRange,
    Enum,
    EnumValue,
    Service,
    Method,
}

/// Gets the full name of a declaration, and its options.
type Visitor<'a> = dyn FnMut(Target, &str, &mut Vec<u8>) -> Result<()> + 'a;

impl File {
    pub(super) fn is_proto3(&self) -> bool {
        self.syntax() == "proto3"
    }

    /// Visits every declaration, in the same order each time.
    pub(super) fn visit_options(&mut self, visit: &mut Visitor<'_>) -> Result<()> {
        let package = self.package().to_owned();
        visit(Target::File, &package, &mut self.options)?;
        for service in &mut self.services {
            let name = join(&package, service.name());
            visit(Target::Service, &name, &mut service.options)?;
            for method in &mut service.methods {
                visit(Target::Method, &join(&name, method.name()), &mut method.options)?;
            }
        }
        visit_scope(&package, &mut self.messages, &mut self.enums, &mut self.extensions, visit)
    }
}

fn visit_scope(
    scope: &str,
    messages: &mut [Message],
    enums: &mut [Enum],
    extensions: &mut [Field],
    visit: &mut Visitor<'_>,
) -> Result<()> {
    for message in messages {
        let name = join(scope, message.name());
        visit(Target::Message, &name, &mut message.options)?;
        for field in &mut message.fields {
            visit(Target::Field, &join(&name, field.name()), &mut field.options)?;
        }
        for oneof in &mut message.oneofs {
            visit(Target::Oneof, &join(&name, oneof.name()), &mut oneof.options)?;
        }
        for range in &mut message.extension_ranges {
            visit(Target::ExtensionRange, &name, &mut range.options)?;
        }
        visit_scope(&name, &mut message.messages, &mut message.enums, &mut message.extensions, visit)?;
    }
    for declared in enums {
        visit(Target::Enum, &join(scope, declared.name()), &mut declared.options)?;
        for value in &mut declared.values {
            visit(Target::EnumValue, &join(scope, value.name()), &mut value.options)?;
        }
    }
    extensions.iter_mut().try_for_each(|field| visit(Target::Field, &join(scope, field.name()), &mut field.options))
}

impl Message {
    /// Confluent prints some maps as messages with the option `map_entry`, so source code may set it too.
    pub(super) fn is_map_entry(&self) -> bool {
        let [key, value] = &self.fields[..] else { return false };
        let is_plain = |field: &Field| field.label() == Label::Optional && field.oneof_index.is_none();
        (key.name(), key.number(), value.name(), value.number()) == ("key", 1, "value", 2)
            && is_plain(key)
            && is_plain(value)
            && key.type_name.is_none()
            && !matches!(key.kind(), Type::Double | Type::Float | Type::Bytes)
            && value.kind() != Type::Group
            && self.extension_ranges.is_empty()
            && MessageOptions::decode(&self.options[..])
                .is_ok_and(|all| all.map_entry.or(written_flag(&all.uninterpreted_option, "map_entry")) == Some(true))
    }
}

pub(super) fn packed(field_options: &[u8]) -> Option<bool> {
    let all = FieldOptions::decode(field_options).ok()?;
    all.packed.or(written_flag(&all.uninterpreted_option, "packed"))
}

pub(super) fn allows_alias(enum_options: &[u8]) -> bool {
    EnumOptions::decode(enum_options)
        .is_ok_and(|all| all.allow_alias.or(written_flag(&all.uninterpreted_option, "allow_alias")) == Some(true))
}

fn written_flag(options: &[UninterpretedOption], name: &str) -> Option<bool> {
    let is_named = |option: &&UninterpretedOption| matches!(&option.name[..], [part] if !part.is_extension && part.name_part == name);
    options.iter().rfind(is_named).map(|option| {
        matches!(option.identifier_value(), "true" | "True" | "t") || option.positive_int_value == Some(1)
    })
}

pub(super) fn join(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}
