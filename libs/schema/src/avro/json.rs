//! Avro's additions to JSON: comments, and members that are absent if they are null.

use crate::json_tree::{Kind, Tree, excerpt, quoted};

impl<'a> Tree<'a> {
    /// The last member with that key, unless it is null.
    pub(super) fn member(&self, key: &str) -> Option<&Tree<'a>> {
        self.get(key).filter(|value| !matches!(value.kind, Kind::Null))
    }

    pub(super) fn text_of(&self, key: &str) -> Option<&str> {
        self.member(key)?.as_str()
    }

    pub(super) fn as_array(&self) -> Option<&[Tree<'a>]> {
        if let Kind::Array(items) = &self.kind { Some(items) } else { None }
    }

    /// A few words for an error message.
    pub(super) fn describe(&self) -> String {
        match &self.kind {
            Kind::Null | Kind::Bool(_) | Kind::Number => excerpt(self.text).into_owned(),
            Kind::String(text) => quoted(&excerpt(text)),
            Kind::Array(_) => "an array".to_owned(),
            Kind::Object(_) => "an object".to_owned(),
        }
    }
}

/// Of the string at the start of `text`, with its quotes. A string without an end takes the whole text.
fn string_length(text: &str) -> usize {
    let mut bytes = text.bytes().enumerate().skip(1);
    while let Some((position, byte)) = bytes.next() {
        match byte {
            b'"' => return position + 1,
            b'\\' => _ = bytes.next(),
            _ => {}
        }
    }
    text.len()
}

/// Replaces comments, which Java allows in schemas, by spaces. Lines and columns stay the same for error messages.
pub(super) fn without_comments(mut rest: &str) -> String {
    let mut out = String::with_capacity(rest.len());
    while let Some(start) = rest.find(['"', '/']) {
        out.push_str(&rest[..start]);
        rest = &rest[start..];
        let (length, is_comment) = match rest.as_bytes() {
            [b'"', ..] => (string_length(rest), false),
            [b'/', b'/', ..] => (rest.find(['\r', '\n']).unwrap_or(rest.len()), true),
            [b'/', b'*', ..] => rest[2..].find("*/").map_or((rest.len(), false), |end| (end + 4, true)),
            _ => (1, false),
        };
        let (token, after) = rest.split_at(length);
        if is_comment {
            out.extend(token.bytes().map(|byte| if byte == b'\n' { '\n' } else { ' ' }));
        } else {
            out.push_str(token);
        }
        rest = after;
    }
    out + rest
}
