//! A schema's text for people, and the differences between two.

use std::time::{Duration, Instant};

use serde::Serialize;
use similar::{Algorithm, DiffTag, capture_diff_slices_deadline, group_diff_ops};
use thalweg_admin::Notes;
use thalweg_schema::Format;
use thalweg_schema::limits::SCHEMA_BYTES_MAX;
use thalweg_schema_registry::client::{Definition, Reference};

use crate::error::{ApiError, Result};

#[derive(Debug, PartialEq, Serialize)]
pub(super) struct Line {
    /// `added`, `removed` or `same`.
    change: &'static str,
    text: String,
}

/// # Errors
/// An outside registry holds a text above the limit.
pub(super) fn readable(definition: &Definition) -> Result<String> {
    let text = &definition.text;
    if text.len() > TEXT_BYTES_MAX {
        let message = format!("the schema has {} bytes, and the console shows at most {TEXT_BYTES_MAX}", text.len());
        return Err(ApiError::invalid(message));
    }
    let laid_out = if definition.format == Format::Protobuf { None } else { indented(text) };
    Ok(laid_out.unwrap_or_else(|| text.clone()))
}

/// Groups of changed lines, with the lines around them.
pub(super) fn differences(old: &Definition, new: &Definition, notes: &mut Notes) -> Result<Vec<Vec<Line>>> {
    let (old, new) = (with_references(old)?, with_references(new)?);
    let (old, new): (Vec<&str>, Vec<&str>) = (old.lines().collect(), new.lines().collect());
    let deadline = Some(Instant::now() + DIFF_TIME_MAX);
    let steps = capture_diff_slices_deadline(Algorithm::Myers, &without_commas(&old), &without_commas(&new), deadline);
    let (mut hunks, mut lines_left) = (Vec::new(), DIFF_LINES_MAX);
    for group in group_diff_ops(steps, CONTEXT_LINES) {
        let mut lines = group.iter().flat_map(|step| {
            let (tag, removed, added) = step.as_tag_tuple();
            let (removed, change) = if tag == DiffTag::Equal { (0..0, "same") } else { (removed, "added") };
            let removed = old[removed].iter().map(|text| ("removed", text));
            removed.chain(new[added].iter().map(move |text| (change, text)))
        });
        let shown = lines.by_ref().take(lines_left).map(|(change, text)| Line { change, text: (*text).to_owned() });
        let shown: Vec<Line> = shown.collect();
        lines_left -= shown.len();
        hunks.extend((!shown.is_empty()).then_some(shown));
        if lines.next().is_some() {
            notes.push(format!("only the first {DIFF_LINES_MAX} lines of the differences are shown"));
            break;
        }
    }
    Ok(hunks)
}

/// Two versions may differ in their references alone.
fn with_references(definition: &Definition) -> Result<String> {
    let line = |one: &Reference| format!("// reference {}: {}, version {}\n", one.name, one.subject, one.version);
    Ok(definition.references.iter().map(line).collect::<String>() + &readable(definition)?)
}

/// A field that is added at the end gives the previous one a comma, which is no change.
fn without_commas<'a>(lines: &[&'a str]) -> Vec<&'a str> {
    lines.iter().map(|line| line.trim_end_matches(',')).collect()
}

/// Changes only white space, so that numbers and the order of keys stay. A short object or array takes one line.
/// `None` if the result would exceed the limit.
fn indented(json: &str) -> Option<String> {
    let tokens = tokens(json);
    let (mut out, mut depth, mut one_line_until) = (String::new(), 0_usize, 0);
    for (index, token) in tokens.iter().enumerate() {
        if matches!(*token, "{" | "[") && index >= one_line_until {
            one_line_until = short_length(&tokens[index..]).map_or(0, |length| index + length);
        }
        let break_line = |out: &mut String, depth: usize| out.extend(["\n", &"  ".repeat(depth)]);
        match *token {
            ":" => out += ": ",
            "," if index < one_line_until => out += ", ",
            _ if index < one_line_until => out += token,
            "{" | "[" | "," => {
                depth += usize::from(*token != ",");
                out += token;
                break_line(&mut out, depth);
            }
            "}" | "]" => {
                depth = depth.saturating_sub(1);
                break_line(&mut out, depth);
                out += token;
            }
            _ => out += token,
        }
        if out.len() > TEXT_BYTES_MAX {
            return None;
        }
    }
    Some(out)
}

/// The number of tokens of the object or array at the start, if it fits one line. An array of objects never does, so
/// that each field of an Avro record has its own line.
fn short_length(tokens: &[&str]) -> Option<usize> {
    let (mut depth, mut bytes) = (0, 0);
    for (index, token) in tokens.iter().enumerate() {
        bytes += token.len();
        depth += i32::from(matches!(*token, "{" | "[")) - i32::from(matches!(*token, "}" | "]"));
        if bytes > LINE_BYTES_MAX || tokens[index..].starts_with(&["[", "{"]) {
            return None;
        }
        if depth == 0 {
            return Some(index + 1);
        }
    }
    None
}

fn tokens(json: &str) -> Vec<&str> {
    let is_mark = |character: char| "{}[],:".contains(character);
    let (mut tokens, mut rest) = (Vec::new(), json.trim_start());
    while let Some(first) = rest.chars().next() {
        let mut is_escaped = true;
        let length = match first {
            '"' => rest
                .find(|character| {
                    let is_end = character == '"' && !is_escaped;
                    is_escaped = character == '\\' && !is_escaped;
                    is_end
                })
                .map(|end| end + 1),
            _ if is_mark(first) => Some(1),
            _ => rest.find(is_mark),
        };
        let (token, after) = rest.split_at(length.unwrap_or(rest.len()));
        tokens.push(token.trim_end());
        rest = after.trim_start();
    }
    tokens
}

const TEXT_BYTES_MAX: usize = 4 * SCHEMA_BYTES_MAX;
const LINE_BYTES_MAX: usize = 80;
const CONTEXT_LINES: usize = 3;
const DIFF_LINES_MAX: usize = 5_000;
/// After this time, the rest counts as replaced.
const DIFF_TIME_MAX: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    fn avro(text: &str) -> Definition {
        Definition::new(Format::Avro, text, Vec::new())
    }

    fn changed(old: &Definition, new: &Definition, notes: &mut Notes) -> Vec<String> {
        let lines = differences(old, new, notes).unwrap().into_iter().flatten().filter(|line| line.change != "same");
        lines.map(|line| format!("{} {}", line.change, line.text.trim())).collect()
    }

    #[test]
    fn only_white_space_outside_strings_changes() {
        let text = r#"{"z":"é \"[,\\","fields":[{"default":9007199254740993.0,"a":[ 1,{}]}, {}]}"#;
        let expected = r#"{
  "z": "é \"[,\\",
  "fields": [
    {"default": 9007199254740993.0, "a": [1, {}]},
    {}
  ]
}"#;
        assert_eq!(readable(&avro(text)).unwrap(), expected);
    }

    #[test]
    fn broken_or_deep_text_is_shown_in_bounded_space() {
        for text in ["\"open", "]]é", &"[".repeat(100_000)] {
            assert_eq!(readable(&avro(text)).unwrap().replace('\n', ""), text);
        }
    }

    #[test]
    fn a_new_field_or_reference_is_one_added_line() {
        let old = avro(r#"{"fields":[{"name":"a"}]}"#);
        let mut new = avro(r#"{"fields": [{"name": "a"}, {"name": "b"}]}"#);
        new.references.push(Reference::new("x.Y", "y", 2));
        let expected = ["added // reference x.Y: y, version 2", r#"added {"name": "b"}"#];
        assert_eq!(changed(&old, &new, &mut Notes::new()), expected);
        assert!(differences(&old, &old, &mut Notes::new()).unwrap().is_empty());
    }

    #[test]
    fn long_differences_are_cut_with_a_note() {
        let (long, mut notes) = (Definition::new(Format::Protobuf, "a\n".repeat(6_000), Vec::new()), Notes::new());
        assert_eq!(changed(&long, &avro("1"), &mut notes).len(), DIFF_LINES_MAX);
        assert_eq!(notes.len(), 1);
    }
}
