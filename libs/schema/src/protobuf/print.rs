//! Prints a resolved file as source code. The output is also the schema's identity, so it must never change.

use std::collections::{BTreeMap, VecDeque};

use prost_types::field_descriptor_proto::{Label, Type};

use super::descriptor::{Enum, Field, File, Message, Oneof, Range, Service, Target, join};
use super::indexes::CountedEntries;
use super::literal::quote;
use super::options::OptionTexts;

pub(super) fn source(file: &File, options: &OptionTexts, counted: &CountedEntries) -> String {
    let mut printer = Printer { text: String::new(), depth: 0, is_proto3: file.is_proto3(), options, counted };
    printer.line(if file.is_proto3() { "syntax = \"proto3\";" } else { "syntax = \"proto2\";" });
    if !file.package().is_empty() {
        printer.line(&format!("package {};", file.package()));
    }
    printer.gap();
    for (index, import) in (0..).zip(&file.imports) {
        let kinds = [("public ", &file.public_imports), ("weak ", &file.weak_imports)];
        let kind = kinds.iter().find(|(_, indexes)| indexes.contains(&index)).map_or("", |(kind, _)| kind);
        printer.line(&format!("import {kind}{};", quote(import.as_bytes())));
    }
    printer.gap();
    printer.option_statements(Target::File, &file.options);
    printer.members(file.package(), &[], &[], &file.extensions, &file.messages);
    file.enums.iter().for_each(|declared| printer.enumeration(declared));
    file.services.iter().for_each(|service| printer.service(service));
    format!("{}\n", printer.text.trim_end())
}

struct Printer<'a> {
    text: String,
    depth: usize,
    is_proto3: bool,
    options: &'a OptionTexts,
    /// These are printed as messages.
    counted: &'a CountedEntries,
}

/// A field, a `oneof` or an `extend`. A map or group field comes with the message that it declares.
struct Statement<'a> {
    header: Option<(String, &'a [u8])>,
    fields: Vec<(&'a Field, Option<&'a Message>)>,
}

impl Statement<'_> {
    fn message_count(&self) -> usize {
        self.fields.iter().filter(|(_, declared)| declared.is_some()).count()
    }
}

impl<'a> Printer<'a> {
    fn line(&mut self, line: &str) {
        self.text.extend(std::iter::repeat_n("  ", self.depth).chain([line, "\n"]));
    }

    fn gap(&mut self) {
        if self.depth == 0 && !self.text.ends_with("\n\n") {
            self.text.push('\n');
        }
    }

    fn block(&mut self, header: &str, body: impl FnOnce(&mut Self)) {
        self.gap();
        self.line(&format!("{header} {{"));
        self.depth += 1;
        body(self);
        self.depth -= 1;
        self.line("}");
    }

    fn options(&self, target: Target, bytes: &[u8]) -> &'a [String] {
        self.options.get(&(target, bytes.to_vec())).map_or(&[], Vec::as_slice)
    }

    fn option_statements(&mut self, target: Target, bytes: &[u8]) {
        self.options(target, bytes).iter().for_each(|option| self.line(&format!("option {option};")));
    }

    fn message_body(&mut self, scope: &str, message: &Message) {
        self.option_statements(Target::Message, &message.options);
        let name = join(scope, message.name());
        self.members(&name, &message.fields, &message.oneofs, &message.extensions, &message.messages);
        message.enums.iter().for_each(|declared| self.enumeration(declared));
        for range in &message.extension_ranges {
            let options = bracketed(self.options(Target::ExtensionRange, &range.options));
            self.line(&format!("extensions {} to {}{options};", range.start(), last_number(range)));
        }
        self.reserved(&message.reserved_ranges, last_number, &message.reserved_names);
    }

    /// Records name a message by its position. Maps and groups take positions too, so they are printed between the messages.
    fn members(&mut self, scope: &str, fields: &[Field], oneofs: &[Oneof], extensions: &[Field], messages: &[Message]) {
        let mut unclaimed: BTreeMap<String, usize> = messages
            .iter()
            .enumerate()
            .map(|(at, message)| (format!(".{}", join(scope, message.name())), at))
            .collect();
        let mut queue_of = vec![None; messages.len()];
        let mut claim = |field: &Field, queue: usize| {
            let at = *unclaimed.get(field.type_name())?;
            let is_declared = field.kind() == Type::Group || (queue == 0 && self.is_map(field, &messages[at]));
            is_declared.then(|| {
                unclaimed.remove(field.type_name());
                queue_of[at] = Some(queue);
                &messages[at]
            })
        };

        let mut queues: [VecDeque<Statement>; 2] = Default::default();
        let mut oneof_positions = BTreeMap::new();
        for field in fields {
            let index = field.oneof_index.filter(|_| !field.proto3_optional());
            let oneof = index.and_then(|index| oneofs.get(usize::try_from(index).ok()?));
            let end = queues[0].len();
            let at = oneof.map_or(end, |oneof| *oneof_positions.entry(oneof.name()).or_insert(end));
            if at == end {
                let header = oneof.map(|oneof| (format!("oneof {}", oneof.name()), &oneof.options[..]));
                queues[0].push_back(Statement { header, fields: Vec::new() });
            }
            queues[0][at].fields.push((field, claim(field, 0)));
        }
        for run in extensions.chunk_by(|left, right| left.extendee == right.extendee && right.kind() != Type::Group) {
            let header = Some((format!("extend {}", run[0].extendee()), &[][..]));
            queues[1]
                .push_back(Statement { header, fields: run.iter().map(|field| (field, claim(field, 1))).collect() });
        }

        // Per queue, the coming positions that a printed statement has filled already.
        let mut filled = [0; 2];
        for (message, queue) in messages.iter().zip(queue_of) {
            while queues[0].front().is_some_and(|statement| statement.message_count() == 0) {
                queues[0].pop_front().inspect(|statement| self.statement(scope, statement));
            }
            let Some(queue) = queue else {
                self.block(&format!("message {}", message.name()), |printer| printer.message_body(scope, message));
                continue;
            };
            while filled[queue] == 0
                && let Some(statement) = queues[queue].pop_front()
            {
                self.statement(scope, &statement);
                filled[queue] = statement.message_count();
            }
            filled[queue] = filled[queue].saturating_sub(1);
        }
        queues.iter().flatten().for_each(|statement| self.statement(scope, statement));
    }

    /// Whether `map<K, V>` declares exactly this entry.
    fn is_map(&self, field: &Field, entry: &Message) -> bool {
        field.label() == Label::Repeated
            && entry.name() == camel_case(&format!("_{}_Entry", field.name()))
            && entry.is_map_entry()
            && !self.counted.contains(field.type_name().trim_start_matches('.'))
            && self.options(Target::Message, &entry.options).len() == 1
            && entry.fields.iter().all(|field| self.field_options(field).is_empty())
            && entry.messages.is_empty()
            && entry.enums.is_empty()
            && entry.extensions.is_empty()
    }

    fn statement(&mut self, scope: &str, statement: &Statement) {
        let fields = |printer: &mut Self| {
            statement.fields.iter().for_each(|(field, declared)| printer.field(scope, field, *declared));
        };
        match &statement.header {
            Some((header, options)) => self.block(header, |printer| {
                printer.option_statements(Target::Oneof, options);
                fields(printer);
            }),
            None => fields(self),
        }
    }

    fn field(&mut self, scope: &str, field: &Field, declared: Option<&Message>) {
        let label = match field.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if field.proto3_optional() => "optional ",
            Label::Optional if self.is_proto3 || field.oneof_index.is_some() => "",
            Label::Optional => "optional ",
        };
        let (name, rest) = (field.name(), format!("= {}{}", field.number(), bracketed(&self.field_options(field))));
        match declared {
            Some(group) if field.kind() == Type::Group => {
                self.block(&format!("{label}group {} {rest}", group.name()), |printer| {
                    printer.message_body(scope, group)
                });
            }
            Some(entry) => {
                let types: Vec<String> = entry.fields.iter().map(type_name).collect();
                self.line(&format!("map<{}> {name} {rest};", types.join(", ")));
            }
            None => self.line(&format!("{label}{} {name} {rest};", type_name(field))),
        }
    }

    fn field_options(&self, field: &Field) -> Vec<String> {
        let default = field.default_value.as_ref().map(|value| match field.kind() {
            Type::String => format!("default = {}", quote(value.as_bytes())),
            Type::Bytes => format!("default = \"{value}\""),
            _ => format!("default = {value}"),
        });
        let json_name = field.json_name.as_ref().filter(|name| **name != camel_case(field.name()));
        let json_name = json_name.map(|name| format!("json_name = {}", quote(name.as_bytes())));
        default
            .into_iter()
            .chain(json_name)
            .chain(self.options(Target::Field, &field.options).iter().cloned())
            .collect()
    }

    fn enumeration(&mut self, declared: &Enum) {
        self.block(&format!("enum {}", declared.name()), |printer| {
            printer.option_statements(Target::Enum, &declared.options);
            for value in &declared.values {
                let options = bracketed(printer.options(Target::EnumValue, &value.options));
                printer.line(&format!("{} = {}{options};", value.name(), value.number()));
            }
            printer.reserved(&declared.reserved_ranges, |range| range.end().to_string(), &declared.reserved_names);
        });
    }

    fn reserved(&mut self, ranges: &[Range], last_of: fn(&Range) -> String, names: &[String]) {
        let ranges = ranges.iter().map(|range| match (range.start().to_string(), last_of(range)) {
            (first, last) if first == last => first,
            (first, last) => format!("{first} to {last}"),
        });
        for list in [ranges.collect::<Vec<_>>(), names.iter().map(|name| quote(name.as_bytes())).collect()] {
            if !list.is_empty() {
                self.line(&format!("reserved {};", list.join(", ")));
            }
        }
    }

    fn service(&mut self, service: &Service) {
        self.block(&format!("service {}", service.name()), |printer| {
            printer.option_statements(Target::Service, &service.options);
            for method in &service.methods {
                let stream = |is_stream| if is_stream { "stream " } else { "" };
                let input = format!("{}{}", stream(method.client_streaming()), method.input_type());
                let output = format!("{}{}", stream(method.server_streaming()), method.output_type());
                let header = format!("rpc {}({input}) returns ({output})", method.name());
                if printer.options(Target::Method, &method.options).is_empty() {
                    printer.line(&format!("{header};"));
                } else {
                    printer.block(&header, |printer| printer.option_statements(Target::Method, &method.options));
                }
            }
        });
    }
}

/// Of a range of field numbers.
fn last_number(range: &Range) -> String {
    if range.end() >= 1 << 29 { "max".to_owned() } else { range.end().saturating_sub(1).to_string() }
}

fn bracketed(options: &[String]) -> String {
    if options.is_empty() { String::new() } else { format!(" [{}]", options.join(", ")) }
}

fn type_name(field: &Field) -> String {
    let scalar = || field.kind().as_str_name().trim_start_matches("TYPE_").to_ascii_lowercase();
    field.type_name.clone().unwrap_or_else(scalar)
}

pub(super) fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let mut joined = words.next().unwrap_or_default().to_owned();
    for word in words {
        let mut letters = word.chars();
        joined.extend(letters.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(letters));
    }
    joined
}
