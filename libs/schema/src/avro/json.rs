//! A JSON tree that keeps the order of keys and the digits of numbers, which `serde_json::Value` does not.

use std::borrow::Cow;

use serde::de::IgnoredAny;

use crate::limits::DEPTH_MAX;

pub(super) enum Json<'a> {
    Null,
    Bool(bool),
    Number(&'a str),
    String(Cow<'a, str>),
    Array(Vec<Json<'a>>),
    Object(Vec<(Cow<'a, str>, Json<'a>)>),
}

impl<'a> Json<'a> {
    /// The last member with that key, unless it is null.
    pub(super) fn member(&self, key: &str) -> Option<&Json<'a>> {
        self.member_or_null(key).filter(|value| !matches!(value, Json::Null))
    }

    pub(super) fn member_or_null(&self, key: &str) -> Option<&Json<'a>> {
        let Json::Object(members) = self else { return None };
        members.iter().rev().find(|(name, _)| name == key).map(|(_, value)| value)
    }

    pub(super) fn text_of(&self, key: &str) -> Option<&str> {
        self.member(key)?.as_str()
    }

    pub(super) fn as_str(&self) -> Option<&str> {
        if let Json::String(text) = self { Some(text) } else { None }
    }

    pub(super) fn as_array(&self) -> Option<&[Json<'a>]> {
        if let Json::Array(items) = self { Some(items) } else { None }
    }

    /// A few words for an error message.
    pub(super) fn describe(&self) -> String {
        match self {
            Json::Null => "null".to_owned(),
            Json::Bool(value) => value.to_string(),
            Json::Number(digits) => shortened(digits),
            Json::String(text) => quoted(&shortened(text)),
            Json::Array(_) => "an array".to_owned(),
            Json::Object(_) => "an object".to_owned(),
        }
    }
}

/// The error continues a sentence whose subject is the text.
pub(super) fn parse(text: &str) -> Result<Json<'_>, String> {
    // serde_json checks the syntax, without recursion. `Tokens` relies on that.
    serde_json::from_str::<IgnoredAny>(text).map_err(|error| format!("is not JSON: {error}"))?;
    Tokens { rest: text }.value(0)
}

struct Tokens<'a> {
    rest: &'a str,
}

impl<'a> Tokens<'a> {
    fn value(&mut self, depth: usize) -> Result<Json<'a>, String> {
        Ok(match self.peek() {
            Some(b'[' | b'{') if depth == DEPTH_MAX => {
                return Err(format!("is nested more than {DEPTH_MAX} levels deep"));
            }
            Some(b'[') => {
                self.take(1);
                let mut items = Vec::new();
                while !self.closes() {
                    items.push(self.value(depth + 1)?);
                }
                items.shrink_to_fit();
                Json::Array(items)
            }
            Some(b'{') => {
                self.take(1);
                let mut members = Vec::new();
                while !self.closes() {
                    members.push((self.string()?, self.value(depth + 1)?));
                }
                members.shrink_to_fit();
                Json::Object(members)
            }
            Some(b'"') => Json::String(self.string()?),
            _ => match self.take(self.rest.find([',', ']', '}']).unwrap_or(self.rest.len())).trim_end() {
                "null" => Json::Null,
                "true" => Json::Bool(true),
                "false" => Json::Bool(false),
                digits => Json::Number(digits),
            },
        })
    }

    fn string(&mut self) -> Result<Cow<'a, str>, String> {
        let token = self.take(string_length(self.rest));
        if !token.contains('\\') {
            return Ok(Cow::Borrowed(token.trim_matches('"')));
        }
        serde_json::from_str(token).map(Cow::Owned).map_err(|_| format!("has invalid Unicode in {}", shortened(token)))
    }

    fn closes(&mut self) -> bool {
        let closes = matches!(self.peek(), Some(b']' | b'}'));
        self.take(usize::from(closes));
        closes
    }

    /// Skips white space and separators.
    fn peek(&mut self) -> Option<u8> {
        self.rest = self.rest.trim_start_matches([' ', '\t', '\r', '\n', ',', ':']);
        self.rest.bytes().next()
    }

    fn take(&mut self, length: usize) -> &'a str {
        let (token, rest) = self.rest.split_at(length);
        self.rest = rest;
        token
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

/// Valid JSON without the white space between its tokens.
pub(super) fn compact(mut text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    while !text.is_empty() {
        let (between, rest) = text.split_at(text.find('"').unwrap_or(text.len()));
        let (string, rest) = rest.split_at(string_length(rest));
        out.extend(between.split_ascii_whitespace());
        out.push_str(string);
        text = rest;
    }
    out
}

pub(super) fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// Keeps an error message short whatever the input is.
pub(super) fn shortened(text: &str) -> String {
    match text.char_indices().nth(QUOTED_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

const QUOTED_CHARS_MAX: usize = 100;
