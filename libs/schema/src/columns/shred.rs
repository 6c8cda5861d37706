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
            (_, Value::Null) | (Action::Skip, _) => self.without_values(plan, at.definition, at.repetition),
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
            (&Action::Number { number, precision, scale }, _) => {
                match number.read(value).ok_or(NO_DECIMAL)?.to_unscaled(precision, scale) {
                    Some(unscaled) => {
                        let value = Value::Decimal { unscaled, scale };
                        self.bytes += self.chunks[plan.chunks.start].push(&value, at.repetition)?;
                    }
                    // A further column has it as text.
                    None if !plan.is_complete() => self.without_values(plan, at.definition, at.repetition),
                    None => return Err("a decimal has more digits than its schema allows"),
                }
            }
            (Action::NumberAsText(number), _) => {
                let text = number.read(value).ok_or(NO_DECIMAL)?.to_text();
                self.bytes += self.chunks[plan.chunks.start].push_bytes(text.as_bytes(), at.repetition)?;
            }
            (Action::Time(conversion, action), _) => {
                let inner = Plan { chunks: plan.chunks.clone(), action: Action::clone(action) };
                self.shred(&inner, &conversion.apply(value)?, at)?;
            }
            (Action::Branch(position, inner), Value::Record(branches)) => {
                self.shred(inner, branches.get(*position).ok_or(WRONG_TYPE)?, at)?;
            }
            (Action::Struct(entries), _) => {
                self.columns(entries, value, Levels { definition: at.definition + 1, ..at })?;
            }
            (Action::Row(entries), _) => self.columns(entries, value, at)?,
            (Action::Refuse, _) => return Err("the export has too many columns to add one for a field"),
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
            (Action::Null | Action::SplitTimestamp | Action::Branch(..) | Action::List(_) | Action::Map(_), _) => {
                return Err(WRONG_TYPE);
            }
        }
        Ok(())
    }

    fn columns(&mut self, entries: &[(Source, Plan)], whole: &Value<'_>, at: Levels) -> Result<(), Misfit> {
        for (source, plan) in entries {
            let value = match (source, whole) {
                (Source::Field(position), Value::Record(fields)) => fields.get(*position).ok_or(WRONG_TYPE)?,
                (Source::Field(_), _) => return Err(WRONG_TYPE),
                (Source::Whole, _) => whole,
                (Source::Default(value), _) => value,
            };
            self.shred(plan, value, at)?;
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
const NO_DECIMAL: Misfit = "a decimal lacks its digits or its scale, or has more than 1000 digits";
/// Comparing all pairs of this many keys is faster than allocating a set.
const FEW_KEYS: usize = 16;
