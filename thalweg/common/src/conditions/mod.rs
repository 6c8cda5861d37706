//! Conditions on the fields of a JSON value, such as `customer.id == 42 and total > 100`.

mod decimal;
#[cfg(test)]
mod model_tests;
mod parser;
#[cfg(test)]
mod tests;
mod walk;

use std::cmp::Ordering;

use jiff::SignedDuration;
use serde::{Deserialize, Serialize};

use self::decimal::Decimal;
pub use self::walk::Scratch;
use crate::pattern::Pattern;
use crate::time;

/// A missing field counts as null, and a list stands for each of its items.
#[derive(Clone, Debug)]
pub struct Conditions {
    text: String,
    all: Vec<Condition>,
    formula: Formula,
}

#[derive(Clone, Debug)]
enum Formula {
    /// An index into [`Conditions::all`].
    One(usize),
    And(Vec<Formula>),
    Or(Vec<Formula>),
}

#[derive(Clone, Debug)]
struct Condition {
    /// The path as it was written.
    field: String,
    path: Vec<Step>,
    test: Test,
    /// The condition holds if no value at the path passes the test.
    is_negated: bool,
    /// The lack to report if no value passes, for an operand whose writer may have meant something else.
    doubt: Option<String>,
}

#[derive(Clone, Debug)]
enum Step {
    Name(String),
    Index(u32),
}

#[derive(Clone, Debug)]
enum Test {
    IsNull,
    IsBoolean(bool),
    /// With the orders of field and operand that pass.
    Number(Decimal<'static>, &'static [Ordering]),
    /// Since 1970.
    Time(SignedDuration, &'static [Ordering]),
    /// As `Time`, for the start of a day.
    Date(SignedDuration, &'static [Ordering]),
    Text(String, &'static [Ordering]),
    Contains(String),
    Matches(Pattern),
}

/// A value at the path of a condition.
#[derive(Clone, Copy)]
enum Field<'a> {
    Null,
    Boolean(bool),
    /// As the JSON has it.
    Number(&'a str),
    Text(&'a str),
    ListOrObject,
}

/// The most that a condition has found at its path.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Found {
    #[default]
    Nothing,
    OtherType,
    Failed,
    Passed,
}

impl Conditions {
    /// As they were written.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// `None` if the value is not JSON. Otherwise `scratch` then has what each condition has found.
    pub fn hold_for(&self, json: &[u8], scratch: &mut Scratch) -> Option<bool> {
        scratch.walk(&self.all, json).ok()?;
        Some(self.is_true(&self.formula, scratch.found()))
    }

    fn is_true(&self, formula: &Formula, found: &[Found]) -> bool {
        match formula {
            Formula::One(index) => self.all[*index].holds(found[*index]),
            Formula::And(parts) => parts.iter().all(|part| self.is_true(part, found)),
            Formula::Or(parts) => parts.iter().any(|part| self.is_true(part, found)),
        }
    }

    /// What no value had, such as `the field level`. `found` has the most that each condition has found in any.
    pub fn lacks(&self, found: &[Found]) -> Vec<String> {
        let mut lacks = Vec::new();
        for (Condition { field, test, doubt, .. }, found) in self.all.iter().zip(found) {
            let lack = match (found, doubt) {
                (Found::Nothing, _) => format!("the field {field}"),
                (Found::OtherType | Found::Failed, Some(doubt)) => doubt.clone(),
                (Found::OtherType, None) => format!("{} in the field {field}", test.wanted_type()),
                (Found::Failed, None) | (Found::Passed, _) => continue,
            };
            if !lacks.contains(&lack) {
                lacks.push(lack);
            }
        }
        lacks
    }

    pub fn has_pattern(&self) -> bool {
        self.all.iter().any(|condition| matches!(condition.test, Test::Matches(_)))
    }
}

impl Condition {
    fn holds(&self, found: Found) -> bool {
        let is_missing_null = found == Found::Nothing && matches!(self.test, Test::IsNull);
        (found == Found::Passed || is_missing_null) != self.is_negated
    }
}

impl Test {
    /// `is_item`: the path ends at a list that has this field.
    fn judge(&self, field: Field, is_item: bool) -> Found {
        let passes = match (self, field) {
            (Test::IsNull, field) => Some(matches!(field, Field::Null) && !is_item),
            (Test::IsBoolean(wanted), Field::Boolean(value)) => Some(value == *wanted),
            // Web servers quote all numbers, and decoders quote 64-bit integers and decimals.
            (Test::Number(operand, orders), Field::Number(text) | Field::Text(text)) => {
                Decimal::parse(text).map(|value| orders.contains(&value.compare(operand)))
            }
            (Test::Time(operand, orders), Field::Text(text)) => {
                time_in(text).map(|time| orders.contains(&time.cmp(operand)))
            }
            (Test::Date(operand, orders), Field::Text(text)) => {
                // A name such as `2026-01-31-full` follows its date.
                let name = || Some(time_in(text.get(..DATE_BYTES)?)?.cmp(operand).then(Ordering::Greater));
                time_in(text).map(|time| time.cmp(operand)).or_else(name).map(|order| orders.contains(&order))
            }
            (Test::Text(operand, orders), Field::Text(text)) => Some(orders.contains(&text.cmp(operand.as_str()))),
            (Test::Contains(part), Field::Text(text)) => Some(text.contains(part.as_str())),
            (Test::Contains(item), Field::Number(text)) if is_item => {
                Decimal::parse(item).zip(Decimal::parse(text)).map(|(item, value)| value.compare(&item).is_eq())
            }
            (Test::Matches(pattern), Field::Text(text) | Field::Number(text)) => Some(pattern.is_in(text.as_bytes())),
            (Test::IsBoolean(_) | Test::Number(..) | Test::Time(..) | Test::Date(..), _)
            | (Test::Text(..) | Test::Contains(_) | Test::Matches(_), _) => None,
        };
        passes.map_or(Found::OtherType, |passes| if passes { Found::Passed } else { Found::Failed })
    }

    fn wanted_type(&self) -> &'static str {
        match self {
            Test::IsNull => "null",
            Test::IsBoolean(_) => "true or false",
            Test::Number(..) => "a number",
            Test::Time(..) | Test::Date(..) => "a time such as 2026-01-31T12:00:00Z",
            Test::Text(..) | Test::Contains(_) | Test::Matches(_) => "a string",
        }
    }
}

/// A string that begins with a year and a dash. ISO 8601 would also take the id `20260131`.
fn time_in(text: &str) -> Option<SignedDuration> {
    let (year, rest) = text.split_at_checked(4)?;
    (rest.starts_with('-') && year.bytes().all(|byte| byte.is_ascii_digit())).then(|| time::since_epoch(text))?
}

/// Of `2026-01-31`.
const DATE_BYTES: usize = 10;
