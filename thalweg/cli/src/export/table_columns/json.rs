//! Iceberg's schemas in JSON. A schema is edited in place, so it keeps its order, its comments and unknown keys.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use thalweg_model::collect::CollectTree;
use thalweg_schema::columns::Leaf;
use thalweg_schema::columns::stored::{Form, Slot, Target};

use crate::export::parquet_columns::{PLAIN_LEAVES, decimal};

/// The fields of a struct, oldest first. `None` if it is invalid.
pub(super) fn read_fields(kind: &Value) -> Option<Vec<Slot>> {
    let fields = kind["fields"].as_array()?.iter();
    let mut slots: Vec<Slot> =
        fields.map(|field| read(field["name"].as_str()?, &field["id"], &field["type"])).collect::<Option<_>>()?;
    slots.sort_by_key(|slot| slot.id);
    Some(slots)
}

fn read(name: &str, id: &Value, kind: &Value) -> Option<Slot> {
    let form = match kind["type"].as_str() {
        Some("struct") => Form::Struct(read_fields(kind)?),
        Some("list") => Form::List(Box::new(read("element", &kind["element-id"], &kind["element"])?)),
        Some("map") if kind["key"] == "string" => {
            let value = Box::new(read("value", &kind["value-id"], &kind["value"])?);
            Form::Map { key_id: read_id(&kind["key-id"])?, value }
        }
        _ => read_leaf(kind).map_or(Form::Other, Form::Leaf),
    };
    Some(Slot { id: read_id(id)?, ..Slot::new(name, form, None) })
}

fn read_id(id: &Value) -> Option<i32> {
    id.as_i64()?.try_into().ok()
}

fn read_leaf(kind: &Value) -> Option<Leaf> {
    let name = kind.as_str()?;
    let Some(digits) = name.strip_prefix("decimal(") else {
        return PLAIN_LEAVES.into_iter().find(|leaf| type_name(*leaf) == name);
    };
    let (precision, scale) = digits.strip_suffix(')')?.split_once(',')?;
    decimal(precision.trim().parse().ok()?, scale.trim().parse().ok()?)
}

/// Updates or adds the written `slots` in a struct that [`read_fields`] accepts.
///
/// # Errors
/// The path of a required field other than those in `never_null`.
pub(super) fn write_fields(kind: &mut Value, slots: &[Slot], never_null: &[&str]) -> Result<(), String> {
    let fields = kind["fields"].as_array_mut().expect("the struct was read or just made");
    let required = fields.iter().filter(|field| field["required"] == true);
    if let Some(name) = required.filter_map(|field| field["name"].as_str()).find(|name| !never_null.contains(name)) {
        return Err(name.to_owned());
    }
    let positions: BTreeMap<Option<i32>, usize> =
        fields.iter().map(|field| read_id(&field["id"])).zip(0..).collect_tree();
    for slot in slots.iter().filter(|slot| slot.is_written(Target::Table)) {
        let position = positions.get(&Some(slot.id)).copied().unwrap_or_else(|| {
            fields.push(json!({ "id": slot.id, "required": false }));
            fields.len() - 1
        });
        fields[position]["name"] = slot.name.as_str().into();
        write(&mut fields[position]["type"], slot)?;
    }
    Ok(())
}

fn write(kind: &mut Value, slot: &Slot) -> Result<(), String> {
    let written = match &slot.form {
        // Catalogs differ in how they print a decimal.
        Form::Leaf(leaf) if read_leaf(kind) != Some(*leaf) => {
            *kind = type_name(*leaf).into();
            Ok(())
        }
        Form::Leaf(_) | Form::Other => Ok(()),
        Form::Struct(slots) => {
            if !kind["fields"].is_array() || kind["type"] != "struct" {
                *kind = json!({ "type": "struct", "fields": [] });
            }
            write_fields(kind, slots, &[])
        }
        Form::List(element) => write_content(kind, json!({ "type": "list" }), element),
        Form::Map { key_id, value } => {
            write_content(kind, json!({ "type": "map", "key-id": key_id, "key": "string" }), value)
        }
    };
    written.map_err(|path| format!("{}.{path}", slot.name))
}

/// `content` is called `element` or `value`.
fn write_content(kind: &mut Value, new: Value, content: &Slot) -> Result<(), String> {
    let required = format!("{}-required", content.name);
    if !kind.is_object() {
        *kind = new;
        kind[format!("{}-id", content.name)] = content.id.into();
        kind[&required] = false.into();
    }
    if kind[&required] == true { Err(content.name.clone()) } else { write(&mut kind[&content.name], content) }
}

pub(super) fn type_name(leaf: Leaf) -> String {
    let name = match leaf {
        Leaf::Bool => "boolean",
        Leaf::Int32 => "int",
        Leaf::Int64 => "long",
        Leaf::Float => "float",
        Leaf::Double => "double",
        Leaf::String | Leaf::Json => "string",
        Leaf::Bytes => "binary",
        Leaf::Decimal { precision, scale } => return format!("decimal({precision}, {scale})"),
        Leaf::Date => "date",
        Leaf::Time => "time",
        Leaf::Timestamp { is_utc: true } => "timestamptz",
        Leaf::Timestamp { is_utc: false } => "timestamp",
    };
    name.to_owned()
}
