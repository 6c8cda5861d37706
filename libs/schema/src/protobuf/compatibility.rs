//! Whether a reader can read every record of a writer.
//!
//! Source: "Updating A Message Type" in the Protobuf language guide, and Confluent's documentation of schema evolution.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::model::{Field, Kind, Label, Model, Shape};
use crate::Incompatibility;
use crate::limits::INCOMPATIBILITIES_MAX;

pub(super) fn compare(reader: &Model, writer: &Model) -> Vec<Incompatibility> {
    if reader.package != writer.package {
        let message = format!(
            "the reader's package is `{}` and the writer's is `{}`; keep the package, or use a new subject",
            reader.package, writer.package
        );
        return vec![Incompatibility::new("PACKAGE_CHANGED", "the top level", message)];
    }
    let mut comparison =
        Comparison { reader, writer, pending: VecDeque::new(), found: Vec::new(), has_all_values: BTreeMap::new() };
    // A map or a group is removed with its field.
    let fields = writer.messages.iter().flat_map(|message| &message.fields);
    let groups: BTreeSet<usize> =
        fields.filter_map(|field| if let Kind::Group(group) = field.kind { Some(group) } else { None }).collect();
    for written in writer.own() {
        let message = &writer.messages[written];
        match reader.by_name.get(&message.name) {
            _ if message.shape == Shape::MapEntry => {}
            Some(read) => comparison.pending.push_back((*read, written)),
            None if groups.contains(&written) => {}
            None => comparison.report(
                "MESSAGE_REMOVED",
                writer.short_name(written),
                "the reader lacks this message of the writer; keep the message and its name, even if it is unused",
            ),
        }
    }
    let mut compared = BTreeSet::new();
    while let Some((read, written)) = comparison.pending.pop_front() {
        if compared.insert(written) {
            comparison.messages(read, written);
        }
    }
    comparison.found
}

struct Comparison<'a> {
    reader: &'a Model,
    writer: &'a Model,
    /// Messages of the same name, the reader's first.
    pending: VecDeque<(usize, usize)>,
    found: Vec<Incompatibility>,
    /// By the reader's enum: whether it has each number of the writer's.
    has_all_values: BTreeMap<usize, bool>,
}

impl Comparison<'_> {
    fn report(&mut self, rule: &'static str, path: &str, message: &str) {
        if self.found.len() < INCOMPATIBILITIES_MAX {
            self.found.push(Incompatibility::new(rule, path, message));
        }
    }

    fn messages(&mut self, read: usize, written: usize) {
        let (reader, writer) = (self.reader, self.writer);
        let path_of = |field: &Field| format!("{}.{}", reader.short_name(read), field.name);
        let (read, written) = (&reader.messages[read], &writer.messages[written]);
        // For each oneof of the reader, the writer's fields that it holds.
        let mut oneofs: BTreeMap<&str, Vec<(&Field, &Field)>> = BTreeMap::new();
        for field in &read.fields {
            let counterpart = written.field(field.number);
            if field.label == Label::Required && counterpart.is_none_or(|other| other.label != Label::Required) {
                let message = "the reader requires this field and the writer may omit it; make it optional";
                self.report("REQUIRED_FIELD_ADDED", &path_of(field), message);
            }
            let Some(other) = counterpart else { continue };
            self.fields(&path_of(field), field, other);
            if let Some(oneof) = &field.oneof {
                oneofs.entry(oneof).or_default().push((field, other));
            }
        }
        for field in written.fields.iter().filter(|field| field.label == Label::Required) {
            if read.field(field.number).is_none() {
                let message =
                    "the writer requires this field and the reader lacks it; make it optional before removing it";
                self.report("REQUIRED_FIELD_REMOVED", &path_of(field), message);
            }
        }
        for (oneof, members) in oneofs {
            let (kept, kept_written) = members.iter().find(|(_, other)| other.oneof.is_some()).unwrap_or(&members[0]);
            let rule = match kept_written.oneof {
                Some(_) => "FIELD_MOVED_TO_EXISTING_ONEOF",
                None => "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
            };
            for (field, other) in &members {
                if field.number != kept.number && (other.oneof.is_none() || other.oneof != kept_written.oneof) {
                    let message = format!(
                        "the writer may set both this field and `{}`, and the reader's oneof `{oneof}` keeps only one; \
                         leave the field outside the oneof",
                        kept.name
                    );
                    self.report(rule, &path_of(field), &message);
                }
            }
        }
    }

    fn fields(&mut self, path: &str, read: &Field, written: &Field) {
        let (reader, writer) = (self.reader, self.writer);
        match (reader.entry(read), writer.entry(written)) {
            (Some((read_key, read_value)), Some((written_key, written_value))) => {
                self.kinds(&format!("{path}.key"), read_key, written_key);
                self.kinds(&format!("{path}.value"), read_value, written_value);
            }
            (None, None) => {
                if !self.kinds(path, read, written) {
                    return;
                }
                if written.label == Label::Repeated && read.label != Label::Repeated && written.kind.is_packable() {
                    let message = format!("the writer repeats this number and the reader takes one; {NEW_NUMBER}");
                    self.report("FIELD_NUMERIC_LABEL_CHANGED", path, &message);
                } else if read.label == Label::Required && !self.knows_values(read.kind, written.kind) {
                    let message = "the reader requires this field and lacks values that the writer may use; keep each value of the enum";
                    self.report("REQUIRED_ENUM_VALUE_REMOVED", path, message);
                }
            }
            (read_entry, _) => {
                let side = if read_entry.is_some() { "reader" } else { "writer" };
                self.report("FIELD_KIND_CHANGED", path, &format!("only the {side} has a map here; {NEW_NUMBER}"));
            }
        }
    }

    /// Returns whether they are compatible.
    fn kinds(&mut self, path: &str, read: &Field, written: &Field) -> bool {
        let (read_name, written_name) = (self.reader.kind_name(read.kind), self.writer.kind_name(written.kind));
        let rule = match (read.kind, written.kind) {
            (Kind::Message(read), Kind::Message(written)) | (Kind::Group(read), Kind::Group(written))
                if read_name == written_name =>
            {
                self.pending.push_back((read, written));
                return true;
            }
            (Kind::Enum(_), Kind::Enum(_)) if read_name == written_name => return true,
            (Kind::Message(_), Kind::Message(_))
            | (Kind::Group(_), Kind::Group(_))
            | (Kind::Enum(_), Kind::Enum(_)) => "FIELD_NAMED_TYPE_CHANGED",
            (read, written) if read.message().is_some() || written.message().is_some() => "FIELD_KIND_CHANGED",
            (read, written) if reads_scalar(read, written) => return true,
            _ => "FIELD_SCALAR_KIND_CHANGED",
        };
        let group = |field: &Field| if matches!(field.kind, Kind::Group(_)) { "the group " } else { "" };
        let message = format!(
            "field {} is {}{read_name} for the reader and {}{written_name} for the writer; {NEW_NUMBER}",
            read.number,
            group(read),
            group(written)
        );
        self.report(rule, path, &message);
        false
    }

    fn knows_values(&mut self, read: Kind, written: Kind) -> bool {
        let Kind::Enum(index) = read else { return true };
        let known = &self.reader.enums[index];
        let Kind::Enum(written) = written else { return !known.is_closed };
        let used = &self.writer.enums[written];
        let has_all = || used.is_closed && used.symbols.keys().all(|number| known.symbols.contains_key(number));
        !known.is_closed || *self.has_all_values.entry(index).or_insert_with(has_all)
    }
}

/// A narrower number truncates, which the language guide allows. A string does not read `bytes`, which may not be UTF-8.
fn reads_scalar(read: Kind, written: Kind) -> bool {
    use Kind::*;
    read == written
        || matches!(
            (read, written),
            (Int32 | Int64 | UInt32 | UInt64 | Bool, Int32 | Int64 | UInt32 | UInt64 | Bool)
                | (Int32 | Int64 | UInt32 | UInt64, Enum(_))
                | (Enum(_), Int32 | Int64 | UInt32 | UInt64)
                | (SInt32 | SInt64, SInt32 | SInt64)
                | (Fixed32 | SFixed32, Fixed32 | SFixed32)
                | (Fixed64 | SFixed64, Fixed64 | SFixed64)
                | (Bytes, String)
        )
}

const NEW_NUMBER: &str = "give the changed field a new number, and reserve the old one";
