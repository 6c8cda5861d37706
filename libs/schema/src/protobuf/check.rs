//! Checks a file before `prost-reflect` sees it: the rules that the library omits, and limits on what is slow in it.

use std::collections::BTreeSet;

use prost_types::field_descriptor_proto::{Label, Type};

use super::descriptor::{Enum, Field, File, Message, join};
use super::{excerpt, invalid, literal};
use crate::Result;

/// Of a full name or an import path.
pub(super) const NAME_BYTES_MAX: usize = 512;
/// Parts of a full name. The library tries each enclosing scope for each type name.
const NAME_PARTS_MAX: usize = 48;
/// Reserved and extension ranges of one message or enum. The library compares each with each number.
const RANGES_MAX: usize = 1_000;
const ENUM_VALUES_MAX: usize = 10_000;

/// Also gives each default value one spelling.
pub(super) fn check(file: &mut File) -> Result<()> {
    let package = file.package().to_owned();
    if !package.is_empty() {
        package.split('.').try_fold(String::new(), |scope, part| full_name(&scope, part))?;
    }
    let mut imports = BTreeSet::new();
    for import in &file.imports {
        if import.is_empty() || import.len() > NAME_BYTES_MAX {
            return Err(invalid(format!("an import path must have 1 to {NAME_BYTES_MAX} bytes")));
        }
        if !imports.insert(import) {
            return Err(invalid(format!("`{import}` is imported twice")));
        }
    }
    let is_import = |index: &i32| usize::try_from(*index).is_ok_and(|index| index < file.imports.len());
    for indexes in [&mut file.public_imports, &mut file.weak_imports] {
        indexes.sort_unstable();
        indexes.dedup();
        if !indexes.iter().all(is_import) {
            return Err(invalid("a public or weak import is not in the list of imports"));
        }
    }
    for service in &file.services {
        let name = full_name(&package, service.name())?;
        for method in &service.methods {
            full_name(&name, method.name())?;
            [method.input_type(), method.output_type()].into_iter().try_for_each(check_type_name)?;
        }
    }
    check_scope(&package, &mut file.messages, &file.enums, &mut file.extensions)
}

fn check_scope(scope: &str, messages: &mut [Message], enums: &[Enum], extensions: &mut [Field]) -> Result<()> {
    for message in messages {
        let name = full_name(scope, message.name())?;
        message.fields.iter_mut().try_for_each(|field| check_field(&name, field))?;
        message.oneofs.iter().try_for_each(|oneof| full_name(&name, oneof.name()).map(drop))?;
        let ranges = message.reserved_ranges.iter().chain(&message.extension_ranges);
        check_ranges(&name, ranges.map(|range| (range.start(), range.end().saturating_sub(1))).collect())?;
        check_reserved(&name, &message.reserved_names, message.fields.iter().map(Field::name))?;
        // The library stores `allow_alias` through this message, and panics if it then cannot read it.
        let keeps_allow_alias = |field: &Field| field.number() == 2 && field.label() != Label::Repeated;
        if name == "google.protobuf.EnumOptions" && !message.fields.iter().any(keeps_allow_alias) {
            return Err(invalid(format!("{name} differs from Protobuf's own message; rename it")));
        }
        check_scope(&name, &mut message.messages, &message.enums, &mut message.extensions)?;
    }
    for declared in enums {
        let name = full_name(scope, declared.name())?;
        if declared.values.len() > ENUM_VALUES_MAX {
            return Err(invalid(format!("{name} has more than {ENUM_VALUES_MAX} values")));
        }
        declared.values.iter().try_for_each(|value| full_name(scope, value.name()).map(drop))?;
        check_ranges(&name, declared.reserved_ranges.iter().map(|range| (range.start(), range.end())).collect())?;
        check_reserved(&name, &declared.reserved_names, declared.values.iter().map(|value| value.name()))?;
    }
    extensions.iter_mut().try_for_each(|field| check_field(scope, field))
}

fn check_field(scope: &str, field: &mut Field) -> Result<()> {
    let name = full_name(scope, field.name())?;
    [field.type_name(), field.extendee()].into_iter().try_for_each(check_type_name)?;
    field.type_name.take_if(|name| name.is_empty());
    let (Some(value), None) = (&field.default_value, &field.type_name) else { return Ok(()) };
    let respelled = match field.kind() {
        Type::Double => value.parse::<f64>().ok().map(literal::float),
        Type::Float => value.parse::<f32>().ok().map(literal::float),
        Type::Bytes => literal::unescape(value).map(|bytes| literal::escape(&bytes)),
        _ => return Ok(()),
    };
    field.default_value = Some(respelled.ok_or_else(|| invalid(format!("the default value of {name} is invalid")))?);
    Ok(())
}

fn check_type_name(name: &str) -> Result<()> {
    if name.len() > NAME_BYTES_MAX + 1 {
        return Err(invalid(format!("the name `{}` is longer than {NAME_BYTES_MAX} bytes", excerpt(name))));
    }
    Ok(())
}

/// The ends are inclusive.
fn check_ranges(name: &str, mut ranges: Vec<(i32, i32)>) -> Result<()> {
    if ranges.len() > RANGES_MAX {
        return Err(invalid(format!("{name} has more than {RANGES_MAX} ranges; join adjacent numbers with `to`")));
    }
    ranges.sort_unstable();
    if let Some((start, _)) = ranges.iter().find(|(start, end)| end < start) {
        return Err(invalid(format!("the range from {start} in {name} ends before it starts")));
    }
    match ranges.windows(2).find(|pair| pair[1].0 <= pair[0].1) {
        Some(pair) => Err(invalid(format!("two ranges of {name} contain {}", pair[1].0))),
        None => Ok(()),
    }
}

fn check_reserved<'a>(name: &str, reserved: &[String], mut used: impl Iterator<Item = &'a str>) -> Result<()> {
    let reserved: BTreeSet<&str> = reserved.iter().map(String::as_str).collect();
    match used.find(|used| reserved.contains(used)) {
        Some(used) => Err(invalid(format!("{name} uses the reserved name `{used}`"))),
        None => Ok(()),
    }
}

fn full_name(scope: &str, name: &str) -> Result<String> {
    let is_identifier = name.starts_with(|first: char| !first.is_ascii_digit())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    let full = join(scope, name);
    if !is_identifier {
        Err(invalid(format!("`{}` is not a valid name", excerpt(&full))))
    } else if full.len() > NAME_BYTES_MAX {
        Err(invalid(format!("the name `{}` is longer than {NAME_BYTES_MAX} bytes", excerpt(&full))))
    } else if full.split('.').count() > NAME_PARTS_MAX {
        Err(invalid(format!("`{}` is nested more than {NAME_PARTS_MAX} levels deep", excerpt(&full))))
    } else {
        Ok(full)
    }
}
