//! `prost-reflect` refuses similar field names that `protoc` accepts, such as `_id` and `id`. It gets them with a suffix.

use std::collections::{BTreeMap, BTreeSet};

use super::descriptor::{Field, Message};
use super::invalid;
use super::print::camel_case;
use crate::Result;

pub(super) fn add_suffixes(messages: &mut [Message], is_proto3: bool) -> Result<()> {
    for message in messages {
        add_suffixes(&mut message.messages, is_proto3)?;
        let names: BTreeSet<String> = message.fields.iter().map(|field| field.name().to_owned()).collect();
        // The library reports these, with their lines.
        if names.len() < message.fields.len() {
            continue;
        }
        let (mut folded_names, mut json_names) = (BTreeSet::new(), BTreeMap::new());
        for (at, field) in message.fields.iter_mut().enumerate() {
            let name = field.name().to_owned();
            // The parser puts `optional id` into a oneof named `_id`.
            let index = field.oneof_index.filter(|_| field.proto3_optional());
            if let Some(oneof) = index.and_then(|index| message.oneofs.get_mut(usize::try_from(index).ok()?))
                && names.contains(oneof.name())
            {
                oneof.name = Some(format!("X{at}{}", oneof.name()));
            }
            let json_name = field.json_name.clone().unwrap_or_else(|| camel_case(&name));
            let is_similar = match json_names.insert(json_name.clone(), name.clone()) {
                Some(other) if is_proto3 => {
                    let scope = message.name.as_deref().unwrap_or_default();
                    return Err(invalid(format!("`{other}` and `{name}` of {scope} have one JSON name; rename one")));
                }
                Some(_) => true,
                None => is_proto3 && !folded_names.insert(name.replace('_', "").to_ascii_lowercase()),
            };
            if is_similar {
                field.name = Some(format!("{name}{MARK}{at}"));
                field.json_name = Some(format!("{json_name}{MARK}{at}"));
            }
        }
    }
    Ok(())
}

/// `text` is the name, full name or JSON name of the field that the library calls `name`.
pub(super) fn without_suffix<'a>(text: &'a str, name: &str) -> &'a str {
    name.find(MARK).and_then(|at| text.strip_suffix(&name[at..])).unwrap_or(text)
}

pub(super) fn remove_suffix(field: &mut Field) {
    if let Some(name) = field.name.take_if(|name| name.contains(MARK)) {
        field.json_name = Some(without_suffix(field.json_name(), &name).to_owned());
        field.name = Some(without_suffix(&name, &name).to_owned());
    }
}

/// No declared name has it.
const MARK: char = '#';
