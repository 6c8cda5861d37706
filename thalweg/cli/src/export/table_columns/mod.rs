//! The next schema of an Iceberg table, and the columns of the files that go with it.
//!
//! Source: "Schemas and Data Types" and the appendixes on Parquet and JSON in the Iceberg specification, version 2.

mod json;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use parquet::schema::types::TypePtr;
use serde_json::{Value, json};
use thalweg_admin::failure::Failure;
use thalweg_schema::columns::Leaf;
use thalweg_schema::columns::stored::{Form, Slot, Target};

use super::decoding::{Layouts, Subjects};
use super::layouts::{Continued, LEGEND_KEY, Legend};
use super::parquet_columns::file_schema;

/// From the table's metadata.
pub(super) struct TableSchema<'a> {
    /// The current one.
    pub schema: &'a Value,
    pub last_column_id: i32,
    /// The value of [`PROPERTY`].
    pub property: Option<&'a str>,
}

/// Files with these columns must be committed together with `next_schema` and `property`.
pub(super) struct TableColumns {
    /// `None` if the schema stays. It still has the id of the current one.
    pub next_schema: Option<Value>,
    pub last_column_id: i32,
    pub property: String,
    pub timestamp_id: i32,
    pub layouts: Option<Layouts>,
    pub file_schema: TypePtr,
    /// For the user, about changes of the columns.
    pub remarks: Vec<String>,
}

/// Lacks keys and values, because a catalog renumbers the columns of a new table and [`PROPERTY`] names them by id.
pub(super) fn first_schema() -> Value {
    let field = |id: i32, name: &str, kind: Value| json!({ "id": id, "name": name, "required": false, "type": kind });
    let header = [field(7, "key", "string".into()), field(8, "value", "binary".into())];
    let header = json!({ "type": "struct", "fields": header });
    let fields = [
        field(1, "topic", "string".into()),
        field(2, "partition", "int".into()),
        field(3, "offset", "long".into()),
        field(4, "timestamp", "timestamptz".into()),
        field(5, "headers", json!({ "type": "list", "element-id": 6, "element-required": false, "element": header })),
    ];
    json!({ "type": "struct", "schema-id": 0, "fields": fields })
}

/// `property` is the value of [`PROPERTY`].
pub(super) fn legend(property: Option<&str>) -> Result<Legend, Failure> {
    Legend::parse(property).map_err(|why| {
        Failure::failed(format!("{why}; restore that property of the table, or remove it to match the columns by name"))
    })
}

impl TableColumns {
    /// `subjects` is `None` without `--decode`.
    ///
    /// # Errors
    /// The table has a column that conflicts with those of the export.
    pub(super) fn new(table: &TableSchema<'_>, subjects: Option<&Subjects>) -> Result<TableColumns, Failure> {
        let invalid = || Failure::failed("the catalog sent an invalid schema");
        let mut stored = json::read_fields(table.schema).ok_or_else(invalid)?;
        let legend = legend(table.property)?;
        legend.explain(&mut stored);
        let ([topic_id, partition_id, offset_id, timestamp_id], headers) = record_columns(&stored)?;
        let Continued { mut slots, layouts, findings } = Continued::new(&stored, subjects, Target::Table);
        if let Some(found) = findings.conflicts.first() {
            return Err(conflict(found));
        }
        let is_new_twin = |name: &str| slots.iter().any(|slot| slot.id == 0 && slot.name.eq_ignore_ascii_case(name));
        if let Some(twin) = stored.iter().find(|slot| is_new_twin(&slot.name)) {
            return Err(conflict(&format!("{} has the name of one that the export must add", twin.name)));
        }
        let mut paths = BTreeSet::new();
        for are_new in [false, true] {
            claim_paths(&mut slots, "", are_new, &mut paths);
        }
        let last_column_id = assign_ids(&mut stored, &mut slots, table.last_column_id).ok_or_else(invalid)?;
        let mut next = table.schema.clone();
        json::write_fields(&mut next, &slots, &["topic", "partition", "offset", "headers"])
            .map_err(|path| conflict(&format!("{path} is required, and the export may leave it null")))?;
        let plain = format!(
            "message record {{
               REQUIRED BYTE_ARRAY topic (STRING) = {topic_id};
               REQUIRED INT32 partition = {partition_id};
               REQUIRED INT64 offset = {offset_id};
               OPTIONAL INT64 timestamp (TIMESTAMP(MICROS,true)) = {timestamp_id};
               {headers}
             }}"
        );
        Ok(TableColumns {
            next_schema: (next != *table.schema).then_some(next),
            last_column_id,
            property: legend.next(&mut slots, subjects),
            timestamp_id,
            layouts,
            file_schema: file_schema(&plain, &slots, Target::Table)?,
            remarks: findings.remarks,
        })
    }
}

/// Refuses a table that lacks a column of [`first_schema`].
pub(super) fn check_record_columns(schema: &Value) -> Result<(), Failure> {
    record_columns(&json::read_fields(schema).unwrap_or_default()).map(drop)
}

/// The ids of the plain columns, and [`headers`].
fn record_columns(stored: &[Slot]) -> Result<([i32; 4], String), Failure> {
    let topic_id = id_of(stored, "topic", Leaf::String)?;
    let partition_id = id_of(stored, "partition", Leaf::Int32)?;
    let offset_id = id_of(stored, "offset", Leaf::Int64)?;
    let timestamp_id = id_of(stored, "timestamp", Leaf::Timestamp { is_utc: true })?;
    let headers = headers(stored)
        .ok_or_else(|| conflict("headers is missing, or is no list<struct<key: string, value: binary>>"))?;
    Ok(([topic_id, partition_id, offset_id, timestamp_id], headers))
}

fn id_of(slots: &[Slot], name: &str, leaf: Leaf) -> Result<i32, Failure> {
    let found = slots.iter().find(|slot| slot.name == name && slot.form == Form::Leaf(leaf));
    found.map(|slot| slot.id).ok_or_else(|| conflict(&format!("{name} is missing, or is no {}", json::type_name(leaf))))
}

/// In Parquet's schema language.
fn headers(stored: &[Slot]) -> Option<String> {
    let list = stored.iter().find(|slot| slot.name == "headers")?;
    let Form::List(element) = &list.form else { return None };
    let Form::Struct(fields) = &element.form else { return None };
    let (key_id, value_id) = (id_of(fields, "key", Leaf::String).ok()?, id_of(fields, "value", Leaf::Bytes).ok()?);
    Some(format!(
        "REQUIRED GROUP headers (LIST) = {} {{ REPEATED GROUP list {{ REQUIRED GROUP element = {} {{
           REQUIRED BYTE_ARRAY key (STRING) = {key_id};
           OPTIONAL BYTE_ARRAY value = {value_id};
         }} }} }}",
        list.id, element.id
    ))
}

/// Claims the paths of either the stored or the new columns, and gives a new one a suffix if its path is taken.
/// Catalogs refuse a schema that has both a field `a.b` and a field `b` within `a`.
fn claim_paths(slots: &mut [Slot], prefix: &str, are_new: bool, paths: &mut BTreeSet<String>) {
    for slot in slots {
        if (slot.id == 0) == are_new {
            while !paths.insert(format!("{prefix}{}", slot.name).to_lowercase()) && are_new {
                slot.name.push_str("_2");
            }
        }
        let (prefix, mut form) = (format!("{prefix}{}.", slot.name), &mut slot.form);
        // Engines leave the element of a list and the value of a map out of a path.
        loop {
            match form {
                Form::List(inner) | Form::Map { value: inner, .. } => form = &mut inner.form,
                Form::Struct(fields) => {
                    claim_paths(fields, &prefix, are_new, paths);
                    break;
                }
                Form::Leaf(_) | Form::Other => break,
            }
        }
    }
}

/// Returns the last id. An id is never used twice, or the values of a dropped column would return under another name.
fn assign_ids(stored: &mut [Slot], slots: &mut [Slot], mut last_id: i32) -> Option<i32> {
    for slot in stored {
        slot.visit(&mut |slot| last_id = last_id.max(slot.id));
    }
    let mut assign = |id: &mut i32| {
        if *id == 0 {
            last_id = last_id.saturating_add(1);
            *id = last_id;
        }
    };
    for slot in slots {
        slot.visit(&mut |slot| {
            assign(&mut slot.id);
            if let Form::Map { key_id, .. } = &mut slot.form {
                assign(key_id);
            }
        });
    }
    (last_id <= FIELD_ID_MAX).then_some(last_id)
}

fn conflict(what: &str) -> Failure {
    Failure::failed(format!("the table's column {what}; change the table or the command, or export to another --table"))
}

/// The table property that tells which field each column holds.
pub(super) const PROPERTY: &str = LEGEND_KEY;
/// Iceberg reserves the ids above.
const FIELD_ID_MAX: i32 = i32::MAX - 200;
