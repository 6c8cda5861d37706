//! Goes through the tokens of a text before the libraries parse it.

use super::check::NAME_BYTES_MAX;
use super::{excerpt, invalid};
use crate::Result;
use crate::limits::{DEPTH_MAX, SCHEMA_BYTES_MAX};

/// Refuses text that would cost the parsers too much stack or memory, and rewrites valid text that `protox` refuses.
///
/// Comments become spaces. Reserved names get [`RESERVED_PREFIX`], because they may start with `_`.
/// `extensions 5 [` becomes `extensions 5 to 5 [`.
///
/// Each name, number and string takes one of `words_left`.
pub(super) fn prepare(text: &str, words_left: &mut usize) -> Result<String> {
    let mut kept = String::with_capacity(text.len());
    let mut costs = Costs::default();
    let mut in_reserved = false;
    let mut rest = text;
    while !rest.is_empty() {
        let at_line = |message: String| invalid(format!("line {}: {message}", kept.matches('\n').count() + 1));
        let (token, after) = rest.split_at(token_length(rest).map_err(|message| at_line(message.to_owned()))?);
        rest = after;
        if ["//", "/*", "#"].iter().any(|start| token.starts_with(start)) {
            kept.extend(token.chars().map(|character| if character == '\n' { '\n' } else { ' ' }));
            continue;
        }
        if token.starts_with(char::is_whitespace) {
            kept.push_str(token);
            continue;
        }
        let (before_previous, previous) = (costs.before_previous, costs.previous);
        let is_single_number = costs.extensions_depth == Some(costs.depth)
            && matches!(before_previous, "extensions" | ",")
            && previous.starts_with(|first: char| first.is_ascii_digit());
        costs.add(token).map_err(at_line)?;
        let is_string = token.starts_with(['"', '\'']);
        if is_string || token.starts_with(is_word) {
            *words_left = words_left.checked_sub(1).ok_or_else(|| {
                invalid(format!("the schema and its references have more than {WORDS_MAX} names, numbers and strings"))
            })?;
        }
        if is_string && matches!(previous, "import" | "public" | "weak") && rest.trim_start().starts_with(';') {
            check_import(&token[1..token.len() - 1]).map_err(at_line)?;
        }
        in_reserved = (in_reserved || (is_string && previous == "reserved")) && (is_string || token == ",");
        if in_reserved && is_string && matches!(previous, "reserved" | ",") {
            kept.push_str(&format!("{}{RESERVED_PREFIX}{}", &token[..1], &token[1..]));
        } else if is_single_number && token == "[" {
            kept.push_str(&format!(" to {previous} ["));
        } else {
            kept.push_str(token);
        }
    }
    Ok(kept)
}

/// `protox` reports such a path as "invalid group name".
fn check_import(path: &str) -> std::result::Result<(), String> {
    if path.contains(r"\\") || path.split('/').any(|part| matches!(part, "" | "." | "..")) {
        return Err(format!(
            "the import `{}` is not a plain path such as `shop/money.proto`; use one, and add a reference with that name",
            excerpt(path)
        ));
    }
    Ok(())
}

fn token_length(text: &str) -> std::result::Result<usize, &'static str> {
    match text.as_bytes() {
        [b'/', b'/', ..] | [b'#', ..] => Ok(text.find('\n').unwrap_or(text.len())),
        [b'/', b'*', ..] => text[2..].find("*/").map(|end| end + 4).ok_or("the comment has no end"),
        [quote @ (b'"' | b'\''), rest @ ..] => {
            let mut is_escaped = false;
            for (at, byte) in rest.iter().enumerate().take_while(|(_, byte)| **byte != b'\n') {
                if byte == quote && !is_escaped {
                    return Ok(at + 2);
                }
                is_escaped = *byte == b'\\' && !is_escaped;
            }
            Err("the string has no end")
        }
        _ if text.starts_with(is_word) => Ok(text.find(|character| !is_word(character)).unwrap_or(text.len())),
        _ => Ok(text.chars().next().map_or(0, char::len_utf8)),
    }
}

fn is_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_'
}

#[derive(Default)]
struct Costs<'a> {
    before_previous: &'a str,
    previous: &'a str,
    depth: usize,
    /// Of the current dotted name. The parser copies the name after `extend` for each field.
    name_bytes: usize,
    /// The depth of the current `extensions` statement. The parser copies its options for each range.
    extensions_depth: Option<usize>,
    copies: usize,
    copied_bytes: usize,
}

impl<'a> Costs<'a> {
    fn add(&mut self, token: &'a str) -> std::result::Result<(), String> {
        if self.previous.is_empty() && token == "edition" {
            return Err(EDITIONS.to_owned());
        }
        match token {
            "{" | "[" | "<" => self.depth += 1,
            "}" | "]" | ">" => self.depth = self.depth.saturating_sub(1),
            "extensions" if self.copies == 0 => self.extensions_depth = Some(self.depth),
            "," if self.extensions_depth == Some(self.depth) => self.copies += 1,
            _ => {}
        }
        match self.extensions_depth {
            Some(depth) if self.depth > depth => self.copied_bytes += self.copies * token.len(),
            Some(depth) if self.depth < depth || token == ";" => (self.extensions_depth, self.copies) = (None, 0),
            _ => {}
        }
        self.name_bytes = match token {
            _ if token == "." || self.previous == "." => self.name_bytes + token.len(),
            _ if token.starts_with(is_word) => token.len(),
            _ => 0,
        };
        (self.before_previous, self.previous) = (self.previous, token);
        if self.depth > DEPTH_MAX {
            Err(format!("the text is nested more than {DEPTH_MAX} levels deep"))
        } else if self.name_bytes > NAME_BYTES_MAX + 1 {
            Err(format!("a name is longer than {NAME_BYTES_MAX} bytes"))
        } else if self.copied_bytes > SCHEMA_BYTES_MAX / 4 {
            Err("too many extension ranges share these options; give each range its own statement".to_owned())
        } else {
            Ok(())
        }
    }
}

/// Of a schema with its references. The parser takes up to 600 bytes for each, mostly to record its position.
pub(super) const WORDS_MAX: usize = 250_000;
pub(super) const RESERVED_PREFIX: char = 'x';
pub(super) const EDITIONS: &str =
    "Protobuf editions are not supported; use `syntax = \"proto3\";` or `syntax = \"proto2\";`";
