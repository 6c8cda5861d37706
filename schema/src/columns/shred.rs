//! Splits a value into entries of leaf columns.
//!
//! Source: Melnik et al., "Dremel: Interactive Analysis of Web-Scale Datasets", section 4.

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::chunk::{Chunk, LEVEL_BYTES, Misfit, WRONG_TYPE};
use super::json_text;
use super::merge::{Action, Plan, Source};
use crate::{TimeUnit, Value};

/// Writes one row. After an error, some chunks hold a part of it.
pub(super) struct Shredder<'a> {
    pub chunks: &'a mut [Chunk],
    /// About the bytes written so far.
    pub bytes: usize,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Levels {
    /// The definition level of a null at this place.
    definition: i16,
    /// The repetition level of the first entry in each leaf.
    repetition: i16,
    /// The lists and maps around this place.
    depth: i16,
}

impl Shredder<'_> {
    pub(super) fn shred(&mut self, plan: &Plan, value: &Value<'_>, at: Levels) -> Result<(), Misfit> {
        match (&plan.action, value) {
            (_, Value::Null) => self.without_values(plan, at.definition, at.repetition),
            (Action::Convert, _) => self.bytes += self.chunks[plan.chunks.start].push(value, at.repetition)?,
            (Action::SplitTimestamp, &Value::Timestamp { count, unit, is_utc }) => {
                let nanos = count.saturating_mul(unit.nanoseconds());
                let time = Value::Timestamp { count: nanos.div_euclid(1_000), unit: TimeUnit::Micros, is_utc };
                let extra_nanos = Value::Int(nanos.rem_euclid(1_000) as i64);
                self.bytes += self.chunks[plan.chunks.start].push(&time, at.repetition)?;
                self.bytes += self.chunks[plan.chunks.start + 1].push(&extra_nanos, at.repetition)?;
            }
            (Action::WriteJson(kind), _) => {
                let mut text = Vec::new();
                json_text::write(&mut text, kind, value)?;
                self.bytes += self.chunks[plan.chunks.start].push_bytes(&text, at.repetition)?;
            }
            (Action::Struct(entries), Value::Record(fields)) => {
                let inside = Levels { definition: at.definition + 1, ..at };
                for (source, plan) in entries {
                    let value = match source {
                        Source::Field(position) => fields.get(*position).ok_or(WRONG_TYPE)?,
                        Source::Default(value) => value,
                    };
                    self.shred(plan, value, inside)?;
                }
            }
            (Action::List(element), Value::List(elements)) => {
                self.repeat(plan, elements, at, |shredder, value, at| shredder.shred(element, value, at))?;
            }
            (Action::Map(inner), Value::Map(entries)) => {
                // DuckDB refuses to read a file with such a map.
                if repeats_a_key(entries) {
                    return Err("a map repeats a key");
                }
                self.repeat(plan, entries, at, |shredder, (key, value), at| {
                    shredder.bytes += shredder.chunks[plan.chunks.start].push_bytes(key.as_bytes(), at.repetition)?;
                    shredder.shred(inner, value, at)
                })?;
            }
            (Action::Null | Action::SplitTimestamp | Action::Struct(_) | Action::List(_) | Action::Map(_), _) => {
                return Err(WRONG_TYPE);
            }
        }
        Ok(())
    }

    fn repeat<T>(
        &mut self,
        plan: &Plan,
        entries: &[T],
        at: Levels,
        mut shred: impl FnMut(&mut Self, &T, Levels) -> Result<(), Misfit>,
    ) -> Result<(), Misfit> {
        if entries.is_empty() {
            self.without_values(plan, at.definition + 1, at.repetition);
        }
        let mut inside = Levels { definition: at.definition + 2, repetition: at.repetition, depth: at.depth + 1 };
        for entry in entries {
            shred(self, entry, inside)?;
            inside.repetition = inside.depth;
            // One byte of a record can be a null with thousands of leaves.
            if self.bytes > ROW_BYTES_MAX {
                return Err(TOO_LARGE);
            }
        }
        Ok(())
    }

    fn without_values(&mut self, plan: &Plan, definition: i16, repetition: i16) {
        for chunk in &mut self.chunks[plan.chunks.clone()] {
            chunk.push_levels(definition, repetition);
        }
        self.bytes += LEVEL_BYTES * plan.chunks.len();
    }
}

fn repeats_a_key(entries: &[(Cow<'_, str>, Value<'_>)]) -> bool {
    if entries.len() <= FEW_KEYS {
        return entries.iter().enumerate().any(|(i, (key, _))| entries[..i].iter().any(|(other, _)| other == key));
    }
    let mut seen = BTreeSet::new();
    !entries.iter().all(|(key, _)| seen.insert(key))
}

pub(super) const ROW_BYTES_MAX: usize = 128 << 20;
pub(super) const TOO_LARGE: Misfit = "its columns would take more than 128 MiB";
/// Comparing all pairs of this many keys is faster than allocating a set.
const FEW_KEYS: usize = 16;
