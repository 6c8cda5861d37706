//! Sorts the declarations whose order has no meaning. Messages keep their order, because records name them by position.

use prost_types::field_descriptor_proto::Type;

use super::descriptor::{Enum, Field, File, Message};

pub(super) fn sorted(mut file: File) -> File {
    let mut imports: Vec<(String, i32)> = file.imports.drain(..).zip(0..).collect();
    imports.sort();
    for indexes in [&mut file.public_imports, &mut file.weak_imports] {
        *indexes = (0..).zip(&imports).filter(|(_, (_, old))| indexes.contains(old)).map(|(new, _)| new).collect();
    }
    file.imports = imports.into_iter().map(|(path, _)| path).collect();
    file.services.sort_by(|left, right| left.name.cmp(&right.name));
    for service in &mut file.services {
        service.methods.sort_by(|left, right| left.name.cmp(&right.name));
    }
    sort_scope(&mut file.messages, &mut file.enums, &mut file.extensions);
    file
}

fn sort_scope(messages: &mut [Message], enums: &mut [Enum], extensions: &mut [Field]) {
    for message in messages {
        sort_fields(&mut message.fields);
        message.extension_ranges.sort_by_key(|range| range.start);
        message.reserved_ranges.sort_by_key(|range| range.start);
        message.reserved_names.sort();
        sort_scope(&mut message.messages, &mut message.enums, &mut message.extensions);
    }
    enums.sort_by(|left, right| left.name.cmp(&right.name));
    for declared in enums {
        // The first value is the default, and the first of several aliases is the one in JSON.
        if let Some((_, others)) = declared.values.split_first_mut() {
            others.sort_by_key(|value| value.number);
        }
        declared.reserved_ranges.sort_by_key(|range| range.start);
        declared.reserved_names.sort();
    }
    sort_fields(extensions);
}

fn sort_fields(fields: &mut [Field]) {
    // A group declares a message, whose position must stay.
    if fields.iter().all(|field| field.kind() != Type::Group) {
        fields.sort_by(|left, right| (&left.extendee, left.number).cmp(&(&right.extendee, right.number)));
    }
}
