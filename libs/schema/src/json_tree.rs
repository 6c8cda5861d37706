//! A JSON document that keeps the order of its keys and the text of its numbers, which `serde_json::Value` loses.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::de::IgnoredAny;

use crate::limits::DEPTH_MAX;

pub(crate) struct Tree<'a> {
    pub(crate) text: &'a str,
    pub(crate) kind: Kind<'a>,
}

pub(crate) enum Kind<'a> {
    Null,
    Bool(bool),
    Number,
    String(Cow<'a, str>),
    Array(Vec<Tree<'a>>),
    Object(Vec<(Cow<'a, str>, Tree<'a>)>),
}

impl<'a> Tree<'a> {
    pub(crate) const NULL: Tree<'static> = Tree { text: "null", kind: Kind::Null };

    /// The error completes a sentence such as "the schema ...".
    pub(crate) fn parse(text: &'a str) -> Result<Tree<'a>, String> {
        serde_json::from_str::<IgnoredAny>(text).map_err(|error| format!("is not JSON: {error}"))?;
        Splitter { text, at: 0 }.value(0)
    }

    /// The last of repeated keys counts.
    pub(crate) fn get(&self, key: &str) -> Option<&Tree<'a>> {
        self.members().iter().rfind(|(name, _)| name == key).map(|(_, value)| value)
    }

    pub(crate) fn members(&self) -> &[(Cow<'a, str>, Tree<'a>)] {
        if let Kind::Object(members) = &self.kind { members } else { &[] }
    }

    pub(crate) fn sorted_members(&self) -> BTreeMap<&str, &Tree<'a>> {
        let mut sorted = BTreeMap::new();
        sorted.extend(self.members().iter().map(|(name, value)| (&**name, value)));
        sorted
    }

    pub(crate) fn items(&self) -> &[Tree<'a>] {
        if let Kind::Array(items) = &self.kind { items } else { &[] }
    }

    pub(crate) fn as_str(&self) -> Option<&str> {
        if let Kind::String(string) = &self.kind { Some(string) } else { None }
    }

    pub(crate) fn is_true(&self) -> bool {
        matches!(self.kind, Kind::Bool(true))
    }

    pub(crate) fn compact(&self) -> Cow<'a, str> {
        compact(self.text)
    }
}

/// Valid JSON without the white space between its tokens.
pub(crate) fn compact(text: &str) -> Cow<'_, str> {
    if !text.bytes().any(|byte| byte.is_ascii_whitespace()) {
        return Cow::Borrowed(text);
    }
    let (mut in_string, mut is_escaped) = (false, false);
    let kept = text.chars().filter(|&character| {
        in_string ^= character == '"' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        in_string || !character.is_ascii_whitespace()
    });
    Cow::Owned(kept.collect())
}

pub(crate) fn quoted(string: &str) -> String {
    serde_json::Value::from(string).to_string()
}

/// The start of a text from outside, for a message.
pub(crate) fn excerpt(text: &str) -> Cow<'_, str> {
    match text.char_indices().nth(200) {
        Some((end, _)) => Cow::Owned(format!("{}...", &text[..end])),
        None => Cow::Borrowed(text),
    }
}

/// Finds the values in a text that is known to be JSON.
struct Splitter<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Splitter<'a> {
    fn skip(&mut self, is_skipped: impl Fn(u8) -> bool) -> Option<u8> {
        let bytes = self.text.as_bytes();
        while bytes.get(self.at).is_some_and(|&byte| is_skipped(byte)) {
            self.at += 1;
        }
        bytes.get(self.at).copied()
    }

    fn next_token(&mut self) -> Option<u8> {
        self.skip(|byte| byte.is_ascii_whitespace() || byte == b',' || byte == b':')
    }

    fn value(&mut self, depth: usize) -> Result<Tree<'a>, String> {
        let first = self.next_token();
        let start = self.at;
        let kind = match first {
            Some(b'[' | b'{') if depth >= DEPTH_MAX => {
                return Err(format!("is nested more than {DEPTH_MAX} levels deep"));
            }
            Some(b'[') => {
                self.at += 1;
                let mut items = Vec::new();
                while self.next_token().is_some_and(|byte| byte != b']') {
                    items.push(self.value(depth + 1)?);
                }
                self.at += 1;
                items.shrink_to_fit();
                Kind::Array(items)
            }
            Some(b'{') => {
                self.at += 1;
                let mut members = Vec::new();
                while self.next_token() == Some(b'"') {
                    members.push((self.string()?, self.value(depth + 1)?));
                }
                self.at += 1;
                members.shrink_to_fit();
                Kind::Object(members)
            }
            Some(b'"') => Kind::String(self.string()?),
            _ => {
                self.skip(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte));
                match first {
                    Some(b'n') => Kind::Null,
                    Some(b't') => Kind::Bool(true),
                    Some(b'f') => Kind::Bool(false),
                    _ => Kind::Number,
                }
            }
        };
        Ok(Tree { text: &self.text[start..self.at], kind })
    }

    fn string(&mut self) -> Result<Cow<'a, str>, String> {
        let (start, mut has_escapes) = (self.at, false);
        self.at += 1;
        while self.skip(|byte| byte != b'"' && byte != b'\\') == Some(b'\\') {
            has_escapes = true;
            self.at += 2;
        }
        self.at += 1;
        if !has_escapes {
            return Ok(Cow::Borrowed(&self.text[start + 1..self.at - 1]));
        }
        let unescaped = serde_json::from_str(&self.text[start..self.at]);
        unescaped.map(Cow::Owned).map_err(|_| format!("has a string that is not Unicode at byte {start}"))
    }
}
