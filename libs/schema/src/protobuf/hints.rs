//! The [`Hint`] of a message: what Connect's converter means by the schemas that it generates.

use std::collections::BTreeMap;

use super::descriptor::{File, Target};
use super::model::Model;
use super::options::OptionTexts;
use crate::Type;
use crate::columns::hint::{Hint, Meaning, Number, PRECISION_MAX};

/// `kind` is the type of the message.
pub(super) fn of(model: &Model, mut file: File, options: &OptionTexts, message: usize, kind: &Type) -> Hint {
    let mut hints = Hints { model, digits: BTreeMap::new(), is_generated: false };
    let visited = file.visit_options(&mut |target, name, bytes| {
        let lines = options.get(&(target, bytes.clone())).filter(|_| target == Target::Field);
        for line in lines.into_iter().flatten().filter(|line| line.contains("confluent.field_meta")) {
            let count = |key: &str| parameter(line, key)?.parse::<u32>().ok();
            hints.is_generated |= parameter(line, "connect.type").is_some();
            if let Some(scale) = count("scale").filter(|scale| *scale <= PRECISION_MAX) {
                let precision = count("precision").filter(|count| (scale.max(1)..=PRECISION_MAX).contains(count));
                hints.digits.insert(name.to_owned(), Digits { precision, scale });
            }
        }
        Ok(())
    });
    visited.expect("the visitor does not fail");
    hints.hint(Some(message), kind, None)
}

struct Hints<'a> {
    model: &'a Model,
    /// By the full name of a field.
    digits: BTreeMap<String, Digits>,
    is_generated: bool,
}

#[derive(Clone, Copy)]
struct Digits {
    precision: Option<u32>,
    scale: u32,
}

impl Hints<'_> {
    fn hint(&self, message: Option<usize>, kind: &Type, digits: Option<Digits>) -> Hint {
        if let Type::List(item) | Type::Map(item) = kind {
            return Hint { parts: vec![self.hint(message, item, digits)], ..Hint::default() };
        }
        let (Some(index), Type::Record(columns)) = (message, kind) else { return Hint::default() };
        let message = &self.model.messages[index];
        let parts = message.fields.iter().zip(columns).map(|(field, column)| {
            let content = self.model.entry(field).map_or(field, |(_, value)| value);
            let digits = self.digits.get(&format!("{}.{}", message.name, field.name));
            self.hint(content.kind.message(), &column.kind, digits.copied())
        });
        let short = message.name.rsplit('.').next().unwrap_or_default();
        let is_decimal = message.name == "confluent.type.Decimal" || short == "VariableScaleDecimal";
        let is_generated = self.is_generated || matches!(short, "Key" | "Value") || short.starts_with("ConnectDefault");
        let has_no_gap = message.fields.last().is_none_or(|last| last.number as usize == message.fields.len());
        let meaning = match (Number::of_record(kind).filter(|_| is_decimal), digits) {
            (Some(number), Some(Digits { precision, scale })) => Meaning::Number(Number { precision, scale, ..number }),
            (Some(number), None) => Meaning::Number(number),
            (None, _) if is_generated && has_no_gap => Meaning::Positional,
            (None, _) => Meaning::Plain,
        };
        Hint { names: None, meaning, parts: parts.collect() }
    }
}

/// Finds `{ key: "KEY" value: "VALUE" }`, in either order. The converter does not always import the option's
/// declaration, and then its text is all that there is.
fn parameter<'a>(option: &'a str, key: &str) -> Option<&'a str> {
    option.split(['{', '}']).find_map(|entry| {
        let words = entry.split(|c: char| c.is_whitespace() || ":,;\"'".contains(c));
        match words.filter(|word| !word.is_empty()).collect::<Vec<_>>()[..] {
            ["key", found, "value", value] | ["value", value, "key", found] if found == key => Some(value),
            _ => None,
        }
    })
}
