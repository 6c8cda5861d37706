//! Collects keys or values as rows of a layout.

use std::sync::Arc;

use super::chunk::{Chunk, LEVEL_BYTES, Misfit};
use super::merge::Plan;
use super::shred::{Levels, Shredder};
use super::{EXTRA_COLUMNS, Layout};
use crate::{Frame, Schema, Value};

/// Rows that are not written yet.
#[derive(Debug)]
pub struct Batch {
    layout: Arc<Layout>,
    rows: Rows,
}

/// Where a key or value went, from the best to the worst. Closed, because a caller counts every variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// In the typed column, or null.
    Decoded,
    /// Its schema decodes it, but the typed column cannot hold it.
    Json,
    Raw,
}

#[derive(Debug)]
pub(super) struct Rows {
    pub chunks: Vec<Chunk>,
    count: usize,
    bytes: usize,
}

impl Batch {
    pub fn new(layout: Arc<Layout>) -> Batch {
        Batch { rows: Rows::new(&layout), layout }
    }

    /// Adds exactly one row. `schema_of` gives the schema with an id, or the reason why there is none.
    pub fn append<'a>(
        &mut self,
        bytes: Option<&[u8]>,
        schema_of: impl FnOnce(i32) -> Result<&'a Schema, &'a str>,
    ) -> Outcome {
        let Some((bytes, frame)) = bytes.zip(bytes.and_then(Frame::parse)) else { return self.append_plain(bytes) };
        match schema_of(frame.id) {
            Ok(schema) => self.append_frame(bytes, frame, schema),
            Err(reason) => self.append_raw(Some(frame.id), bytes, reason),
        }
    }

    /// For null, and for bytes that name no schema.
    pub fn append_plain(&mut self, bytes: Option<&[u8]>) -> Outcome {
        let Some(bytes) = bytes else {
            self.rows.push_untyped(None, [None; 3]);
            return Outcome::Decoded;
        };
        self.append_raw(None, bytes, "the bytes do not start with a schema id")
    }

    /// As [`Batch::append_plain`], but JSON takes the first of these JSON schemas that it fits. Each comes with its id.
    pub fn append_plain_json(&mut self, bytes: Option<&[u8]>, schemas: &[(i32, Arc<Schema>)]) -> Outcome {
        let (Some(bytes), Some(((id, schema), others))) = (bytes, schemas.split_first()) else {
            return self.append_plain(bytes);
        };
        let Err(misfit) = self.append_typed(*id, schema, bytes) else { return Outcome::Decoded };
        let Ok(json) = schema.to_json(bytes) else {
            return self.append_raw(None, bytes, "the bytes do not start with a schema id, and are not JSON");
        };
        if others.iter().any(|(id, schema)| self.append_typed(*id, schema, bytes).is_ok()) {
            return Outcome::Decoded;
        }
        self.fall_back(None, bytes, Some(&json), &format!("the JSON does not fit schema {id}: {misfit}"))
    }

    pub fn append_raw(&mut self, id: Option<i32>, bytes: &[u8], reason: &str) -> Outcome {
        self.fall_back(id, bytes, None, reason)
    }

    pub fn has_columns_of(&self, id: i32) -> bool {
        self.layout.plans.range((id, 0)..=(id, usize::MAX)).next().is_some()
    }

    /// The row keeps `bytes` if the frame does not fit the columns.
    pub fn append_frame(&mut self, bytes: &[u8], Frame { id, payload }: Frame<'_>, schema: &Schema) -> Outcome {
        let Err(misfit) = self.append_typed(id, schema, payload) else { return Outcome::Decoded };
        match schema.to_json(payload) {
            Ok(json) => self.fall_back(Some(id), bytes, Some(&json), &misfit),
            Err(error) => self.fall_back(Some(id), bytes, None, &format!("the bytes do not fit schema {id}: {error}")),
        }
    }

    /// About the memory that the rows take.
    pub fn bytes(&self) -> usize {
        self.rows.bytes
    }

    /// Removes all rows, and returns a chunk for each leaf of the layout's columns, depth first.
    pub fn take(&mut self) -> Vec<Chunk> {
        std::mem::replace(&mut self.rows, Rows::new(&self.layout)).chunks
    }

    fn append_typed(&mut self, id: i32, schema: &Schema, payload: &[u8]) -> Result<(), String> {
        let message = schema.message_of(payload).map_err(|error| error.to_string())?;
        let plan = self.layout.plans.get(&(id, message)).ok_or("the columns are for another subject or message")?;
        let value = schema.to_value(payload).map_err(|error| error.to_string())?;
        Ok(self.rows.push_typed(id, plan, &value)?)
    }

    fn fall_back(&mut self, id: Option<i32>, bytes: &[u8], json: Option<&str>, reason: &str) -> Outcome {
        self.rows.push_untyped(id, [Some(bytes), json.map(str::as_bytes), Some(reason.as_bytes())]);
        if json.is_some() { Outcome::Json } else { Outcome::Raw }
    }
}

impl Rows {
    pub(super) fn new(layout: &Layout) -> Rows {
        Rows { chunks: layout.chunks.clone(), count: 0, bytes: 0 }
    }

    /// An error leaves the rows unchanged.
    pub(super) fn push_typed(&mut self, id: i32, plan: &Plan, value: &Value<'_>) -> Result<(), Misfit> {
        let mut shredder = Shredder { chunks: &mut self.chunks, bytes: 0 };
        if let Err(misfit) = shredder.shred(plan, value, Levels::default()) {
            self.chunks.iter_mut().for_each(|chunk| chunk.truncate(self.count));
            return Err(misfit);
        }
        self.bytes += shredder.bytes;
        self.end_row(Some(id), [None; 3]);
        Ok(())
    }

    fn push_untyped(&mut self, id: Option<i32>, raw_json_error: [Option<&[u8]>; 3]) {
        let typed_count = self.chunks.len() - EXTRA_COLUMNS.len();
        self.chunks[..typed_count].iter_mut().for_each(|chunk| chunk.push_levels(0, 0));
        self.bytes += typed_count * LEVEL_BYTES;
        self.end_row(id, raw_json_error);
    }

    fn end_row(&mut self, id: Option<i32>, raw_json_error: [Option<&[u8]>; 3]) {
        let [raw, json, error] = raw_json_error.map(|bytes| bytes.map(Extra::Bytes));
        let typed_count = self.chunks.len() - EXTRA_COLUMNS.len();
        for (chunk, extra) in self.chunks[typed_count..].iter_mut().zip([id.map(Extra::Id), raw, json, error]) {
            let pushed = match extra {
                Some(Extra::Id(id)) => chunk.push(&Value::Int(id.into()), 0),
                Some(Extra::Bytes(bytes)) => chunk.push_bytes(bytes, 0),
                None => {
                    chunk.push_levels(0, 0);
                    Ok(LEVEL_BYTES)
                }
            };
            self.bytes += pushed.expect("the values are in the order of EXTRA_COLUMNS");
        }
        self.count += 1;
    }
}

enum Extra<'a> {
    Id(i32),
    Bytes(&'a [u8]),
}
