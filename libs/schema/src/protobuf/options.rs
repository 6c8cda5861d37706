//! Converts options between source code and bytes.
//!
//! An option that no import declares stays in the source code, as in Confluent's registry, and has no bytes.

use std::collections::BTreeMap;

use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value};
use prost_types::UninterpretedOption;

use super::descriptor::{File, Target, join};
use super::model::symbols;
use super::wire::Entries;
use super::{excerpt, invalid, literal, scan};
use crate::Result;
use crate::limits::{DEPTH_MAX, SOURCE_BYTES_MAX};

/// For the options of each declaration, a `NAME = VALUE` for each.
pub(super) type OptionTexts = BTreeMap<(Target, Vec<u8>), Vec<String>>;

/// The part that all messages of options share.
#[derive(Clone, PartialEq, Message)]
struct Written {
    #[prost(message, repeated, tag = "999")]
    options: Vec<UninterpretedOption>,
}

pub(super) fn interpret(file: &mut File, pool: &DescriptorPool) -> Result<OptionTexts> {
    // For each value that it sets, the library goes through all extensions of the message and all fields of the oneof.
    let width_of = |message: MessageDescriptor| {
        message.extensions().len() + message.oneofs().map(|oneof| oneof.fields().len()).max().unwrap_or(0)
    };
    let width = pool.all_messages().map(width_of).max().unwrap_or(0);
    let mut steps = 0;
    let mut texts = OptionTexts::new();
    let mut printer = Printer { bytes_left: SOURCE_BYTES_MAX, symbols: BTreeMap::new() };
    file.visit_options(&mut |target, name, bytes| {
        if bytes.is_empty() {
            return Ok(());
        }
        steps += width * bytes.len();
        if steps > STEPS_MAX {
            return Err(invalid("the file has too many options for a schema with so many extensions or oneof fields"));
        }
        let subject = if target == Target::File { "the file" } else { name };
        let lines = interpret_one(pool, target, name, bytes, &mut printer)
            .map_err(|reason| invalid(format!("an option of {subject} is invalid: {}", excerpt(&reason))))?;
        texts.insert((target, bytes.clone()), lines);
        Ok(())
    })?;
    Ok(texts)
}

/// Client libraries do not expect uninterpreted options.
pub(super) fn remove_uninterpreted(file: &mut File) {
    let visited = file.visit_options(&mut |_, _, bytes| {
        *bytes = without_written(bytes);
        Ok(())
    });
    visited.expect("the visitor does not fail");
}

fn without_written(bytes: &[u8]) -> Vec<u8> {
    let mut kept = Vec::new();
    let mut entries = Entries(bytes);
    loop {
        let before = entries.0;
        match entries.next() {
            Some(Ok((999, _))) => {}
            Some(Ok(_)) => kept.extend(&before[..before.len() - entries.0.len()]),
            _ => return kept,
        }
    }
}

type Outcome<T> = std::result::Result<T, String>;

fn interpret_one(
    pool: &DescriptorPool,
    target: Target,
    scope: &str,
    bytes: &mut Vec<u8>,
    printer: &mut Printer,
) -> Outcome<Vec<String>> {
    let message = options_message(pool, target);
    let written = Written::decode(&bytes[..]).map_err(|error| error.to_string())?;
    let mut undeclared = Written::default();
    let mut merged = without_written(bytes);
    for option in written.options {
        match text_format(pool, &message, scope, &option)? {
            Some(text) => {
                let mut words_left = scan::WORDS_MAX;
                let text = scan::prepare(&text, &mut words_left).map_err(|error| error.to_string())?;
                let parsed = DynamicMessage::parse_text_format(message.clone(), &text);
                let parsed = parsed.map_err(|error| format!("{}: {error}", written_name(&option)))?;
                merged.extend(without_written(&parsed.encode_to_vec()));
            }
            None if target == Target::Field && ["default", "json_name"].contains(&&*written_name(&option)) => {
                return Err(format!("{} is set twice", written_name(&option)));
            }
            None => undeclared.options.push(option),
        }
    }
    let decoded = DynamicMessage::decode(message, &merged[..]).map_err(|error| error.to_string())?;
    let mut lines = printer.members(&decoded, true)?;
    lines.extend(undeclared.options.iter().map(|option| assignment(&written_name(option), &written_value(option))));
    *bytes = [decoded.encode_to_vec(), undeclared.encode_to_vec()].concat();
    Ok(lines)
}

fn options_message(pool: &DescriptorPool, target: Target) -> MessageDescriptor {
    let name = match target {
        Target::File => "google.protobuf.FileOptions",
        Target::Message => "google.protobuf.MessageOptions",
        Target::Field => "google.protobuf.FieldOptions",
        Target::Oneof => "google.protobuf.OneofOptions",
        Target::ExtensionRange => "google.protobuf.ExtensionRangeOptions",
        Target::Enum => "google.protobuf.EnumOptions",
        Target::EnumValue => "google.protobuf.EnumValueOptions",
        Target::Service => "google.protobuf.ServiceOptions",
        Target::Method => "google.protobuf.MethodOptions",
    };
    let found = pool.get_message_by_name(name).or_else(|| DescriptorPool::global().get_message_by_name(name));
    found.expect("descriptor.proto is built in")
}

/// Turns `(a).b = 1` into `[pkg.a]: { b: 1 }`. `None` if the first name is not declared.
fn text_format(
    pool: &DescriptorPool,
    options: &MessageDescriptor,
    scope: &str,
    option: &UninterpretedOption,
) -> Outcome<Option<String>> {
    if !(1..=DEPTH_MAX).contains(&option.name.len()) {
        return Err(format!("its name must have 1 to {DEPTH_MAX} parts"));
    }
    let mut names = Vec::new();
    let mut kind = Kind::Message(options.clone());
    for part in &option.name {
        let found = kind.as_message().and_then(|message| {
            if !part.is_extension {
                return message.get_field_by_name(&part.name_part).map(|field| (text_name(&field), field.kind()));
            }
            let extension = match part.name_part.strip_prefix('.') {
                Some(full) => pool.get_extension_by_name(full),
                None => std::iter::successors(Some(scope), |scope| Some(scope.rsplit_once('.')?.0))
                    .chain([""])
                    .find_map(|scope| pool.get_extension_by_name(&join(scope, &part.name_part))),
            };
            extension.map(|extension| (format!("[{}]", extension.full_name()), extension.kind()))
        });
        match found {
            Some((name, next)) => {
                names.push(name);
                kind = next;
            }
            None if names.is_empty() => return Ok(None),
            None => return Err(format!("{} has no field `{}`", written_name(option), part.name_part)),
        }
    }
    Ok(Some(format!("{}: {}{}", names.join(": { "), written_value(option), " }".repeat(names.len() - 1))))
}

fn text_name(field: &FieldDescriptor) -> String {
    match field.kind() {
        Kind::Message(group) if field.is_group() => group.name().to_owned(),
        _ => field.name().to_owned(),
    }
}

fn written_name(option: &UninterpretedOption) -> String {
    let parts = option.name.iter().map(|part| match part.is_extension {
        true => format!("({})", part.name_part),
        false => part.name_part.clone(),
    });
    parts.collect::<Vec<_>>().join(".")
}

fn written_value(option: &UninterpretedOption) -> String {
    (option.identifier_value.clone())
        .or_else(|| option.positive_int_value.map(|value| value.to_string()))
        .or_else(|| option.negative_int_value.map(|value| value.to_string()))
        .or_else(|| option.double_value.map(literal::float))
        .or_else(|| option.string_value.as_deref().map(literal::quote))
        .unwrap_or_else(|| format!("{{ {} }}", option.aggregate_value()))
}

fn assignment(name: &str, value: &str) -> String {
    // The parser takes `-inf` only as a default value and inside braces.
    format!("{name} = {}", if value == "-inf" { "-1e999" } else { value })
}

/// The library's text format has no fixed spelling, and an identity needs one.
struct Printer {
    bytes_left: usize,
    /// By the name of the enum.
    symbols: BTreeMap<String, BTreeMap<i32, String>>,
}

impl Printer {
    /// In the order of the field numbers. Unknown fields have no spelling in source code, and are left out.
    fn members(&mut self, message: &DynamicMessage, is_outermost: bool) -> Outcome<Vec<String>> {
        let fields = message.fields().map(|(field, value)| {
            (if is_outermost { field.name().to_owned() } else { text_name(&field) }, field.kind(), value)
        });
        let extensions = message.extensions().map(|(extension, value)| {
            let name = extension.full_name();
            (if is_outermost { format!("(.{name})") } else { format!("[{name}]") }, extension.kind(), value)
        });
        let mut members = Vec::new();
        for (name, kind, value) in fields.chain(extensions) {
            let first = members.len();
            for item in value.as_list().unwrap_or(std::slice::from_ref(value)) {
                let text = self.value(&kind, item)?;
                let member = if is_outermost { assignment(&name, &text) } else { format!("{name}: {text}") };
                self.bytes_left = self.bytes_left.checked_sub(member.len()).ok_or("the options are too large")?;
                members.push(member);
            }
            // Compilers write the entries of a map in any order.
            let is_entry = |entry: &MessageDescriptor| {
                let mut fields = entry.fields();
                entry.name().ends_with("Entry")
                    && fields.len() == 2
                    && fields.all(|field| ["key", "value"].contains(&field.name()))
            };
            if kind.as_message().is_some_and(is_entry) {
                members[first..].sort();
            }
        }
        Ok(members)
    }

    fn value(&mut self, kind: &Kind, value: &Value) -> Outcome<String> {
        Ok(match value {
            Value::Bool(value) => value.to_string(),
            Value::I32(value) => value.to_string(),
            Value::I64(value) => value.to_string(),
            Value::U32(value) => value.to_string(),
            Value::U64(value) => value.to_string(),
            Value::F32(value) => literal::float(*value),
            Value::F64(value) => literal::float(*value),
            Value::String(value) => literal::quote(value.as_bytes()),
            Value::Bytes(value) => literal::quote(value),
            Value::EnumNumber(number) => {
                let symbol = kind.as_enum().and_then(|declared| {
                    self.symbols.entry(declared.full_name().to_owned()).or_insert_with(|| symbols(declared)).get(number)
                });
                symbol.cloned().unwrap_or_else(|| number.to_string())
            }
            Value::Message(message) => format!("{{ {} }}", self.members(message, false)?.join(" ")),
            Value::List(_) | Value::Map(_) => return Err("a map is not supported here".to_owned()),
        })
    }
}

const STEPS_MAX: usize = 100_000_000;
