//! Tests all conditions in one pass over a JSON text. It builds no document, which can be a hundred times as large.

use std::fmt;
use std::ops::Range;

use serde::de::{Deserialize, DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::{Condition, Field, Found, Step};

/// The memory of a pass. The next one uses it again, so that a record costs no allocation.
#[derive(Debug, Default)]
pub struct Scratch {
    /// For each condition.
    found: Vec<Found>,
    /// A stack, with the cursors of each open value above those of its parent.
    cursors: Vec<Cursor>,
}

/// How far the path of a condition has led.
#[derive(Clone, Copy, Debug)]
struct Cursor {
    condition: usize,
    step_count: usize,
    /// The path has ended at a list around this value.
    is_item: bool,
}

/// Visits one value, for the cursors from `first` to the top of the stack.
struct Walk<'a> {
    conditions: &'a [Condition],
    scratch: &'a mut Scratch,
    first: usize,
    /// The levels around the value. One that is read twice counts as [`REREAD_DEPTH`] more.
    depth: usize,
}

/// Visits a name in the object of a walk, and pushes the cursors that lead into its value.
struct Name<'a, 'b>(&'a mut Walk<'b>);

impl Scratch {
    pub fn found(&self) -> &[Found] {
        &self.found
    }

    pub(super) fn walk(&mut self, conditions: &[Condition], json: &[u8]) -> serde_json::Result<()> {
        self.found.clear();
        self.found.resize(conditions.len(), Found::Nothing);
        self.cursors.clear();
        self.cursors.extend((0..conditions.len()).map(|condition| Cursor { condition, step_count: 0, is_item: false }));

        let mut parser = serde_json::Deserializer::from_slice(json);
        Walk { conditions, scratch: self, first: 0, depth: 0 }.deserialize(&mut parser)?;
        parser.end()
    }
}

impl<'a> Walk<'a> {
    fn own_cursors(&self) -> Range<usize> {
        self.first..self.scratch.cursors.len()
    }

    fn steps_left(&self, cursor: Cursor) -> &'a [Step] {
        &self.conditions[cursor.condition].path[cursor.step_count..]
    }

    fn inner(&mut self, first: usize) -> Walk<'_> {
        Walk { conditions: self.conditions, scratch: self.scratch, first, depth: self.depth + 1 }
    }

    /// Tests the conditions whose paths end here.
    fn judge<E>(&mut self, field: Field) -> Result<(), E> {
        for index in self.own_cursors() {
            let cursor = self.scratch.cursors[index];
            if self.steps_left(cursor).is_empty() {
                let found = &mut self.scratch.found[cursor.condition];
                *found = self.conditions[cursor.condition].test.judge(field, cursor.is_item).max(*found);
            }
        }
        Ok(())
    }

    /// Pushes the cursors that lead into the item at `position` of this list.
    fn enter_item(&mut self, position: u64) {
        for index in self.own_cursors() {
            let cursor = self.scratch.cursors[index];
            let next = match self.steps_left(cursor).first() {
                None => Cursor { is_item: true, ..cursor },
                Some(Step::Name(_)) => cursor,
                Some(Step::Index(wanted)) if u64::from(*wanted) == position => cursor.after(1),
                Some(Step::Index(_)) => continue,
            };
            self.scratch.cursors.push(next);
        }
    }
}

impl Cursor {
    fn after(self, step_count: usize) -> Cursor {
        Cursor { step_count: self.step_count + step_count, ..self }
    }
}

impl<'de> DeserializeSeed<'de> for Walk<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(mut self, deserializer: D) -> Result<(), D::Error> {
        if self.own_cursors().is_empty() {
            return deserializer.deserialize_ignored_any(IgnoredAny).map(drop);
        }
        if self.depth >= DEPTH_MAX {
            return Err(Error::custom("too many levels"));
        }
        if self.own_cursors().all(|index| !self.steps_left(self.scratch.cursors[index]).is_empty()) {
            return deserializer.deserialize_any(self);
        }

        // A visitor gets a long number only as a float, so a tested value is first taken as text.
        let json = <&RawValue>::deserialize(deserializer)?.get();
        match json.as_bytes() {
            [b'-' | b'0'..=b'9', ..] => self.judge(Field::Number(json)),
            [b'"', text @ .., b'"'] if !text.contains(&b'\\') => self.judge(Field::Text(&json[1..=text.len()])),
            _ => {
                self.depth += REREAD_DEPTH;
                serde_json::Deserializer::from_str(json).deserialize_any(self).map_err(Error::custom)
            }
        }
    }
}

impl<'de> Visitor<'de> for Walk<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("JSON")
    }

    fn visit_unit<E>(mut self) -> Result<(), E> {
        self.judge(Field::Null)
    }

    fn visit_bool<E>(mut self, value: bool) -> Result<(), E> {
        self.judge(Field::Boolean(value))
    }

    // No path ends at a number that arrives here.
    fn visit_i64<E>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_str<E>(mut self, value: &str) -> Result<(), E> {
        self.judge(Field::Text(value))
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<(), A::Error> {
        let top = self.scratch.cursors.len();
        for position in 0.. {
            self.enter_item(position);
            let item = items.next_element_seed(self.inner(top))?;
            self.scratch.cursors.truncate(top);
            if item.is_none() {
                break;
            }
        }
        self.judge(Field::ListOrObject)
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut fields: A) -> Result<(), A::Error> {
        let top = self.scratch.cursors.len();
        while fields.next_key_seed(Name(&mut self))?.is_some() {
            fields.next_value_seed(self.inner(top))?;
            self.scratch.cursors.truncate(top);
        }
        self.judge(Field::ListOrObject)
    }
}

impl<'de> DeserializeSeed<'de> for Name<'_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        // As bytes, which saves a check of their UTF-8.
        deserializer.deserialize_bytes(self)
    }
}

impl Visitor<'_> for Name<'_, '_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a name")
    }

    fn visit_bytes<E>(self, name: &[u8]) -> Result<(), E> {
        let Name(walk) = self;
        for index in walk.own_cursors() {
            let cursor = walk.scratch.cursors[index];
            if let Some(step_count) = steps_in(name, walk.steps_left(cursor)) {
                walk.scratch.cursors.push(cursor.after(step_count));
            }
        }
        Ok(())
    }
}

/// How many of the first steps `name` stands for. `log.level` may be one name or two.
fn steps_in(mut name: &[u8], steps: &[Step]) -> Option<usize> {
    for (index, step) in steps.iter().enumerate() {
        let Step::Name(part) = step else { break };
        name = name.strip_prefix(part.as_bytes())?;
        if name.is_empty() {
            return Some(index + 1);
        }
        name = name.strip_prefix(b".")?;
    }
    None
}

/// Bounds the stack. serde_json's own limit starts anew with each value that is read twice.
const DEPTH_MAX: usize = 128;
/// With this weight, no byte is read more than 17 times.
const REREAD_DEPTH: usize = 7;
