//! YAML values with their lines. Scalars stay text, so `no`, `007` and `1.10` are names like any other.

use std::fmt;
use std::ops::Range;

use serde::de::{self, Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_saphyr::budget::BudgetBreach;
use serde_saphyr::{Error, NonFiniteFloatPolicy, Spanned, TagPolicy};
use thalweg_common::text::shell_word;

#[derive(Debug)]
pub(super) struct Node {
    pub line: usize,
    /// The bytes of a scalar in the file.
    span: Range<usize>,
    is_quoted: bool,
    value: Value,
}

#[derive(Debug)]
enum Value {
    Null,
    Text(String),
    /// A number or a truth value, which [`Node::take_spelling`] turns into text.
    Typed,
    List(Vec<Node>),
    Map(Vec<Entry>),
}

#[derive(Debug)]
pub(super) struct Entry {
    pub key: String,
    pub line: usize,
    pub value: Node,
}

#[derive(Debug)]
pub(super) struct Fault {
    pub line: usize,
    pub message: String,
}

pub(super) type Checked<T> = Result<T, Fault>;

pub(super) fn fault<T>(line: usize, message: impl Into<String>) -> Checked<T> {
    Err(Fault { line, message: message.into() })
}

/// The documents of a file, with aliases and merge keys expanded.
pub(super) fn parse(text: &str) -> Checked<Vec<Node>> {
    let mut options = serde_saphyr::options! {
        // A line may hold a password.
        with_snippet: false,
        tag_policy: TagPolicy::Reject,
        non_finite_float_policy: NonFiniteFloatPolicy::PassThrough,
        // The keys `007` and `7` differ, as do `1_0` and `10`.
        leading_zero_numbers_as_strings: true,
        allow_numeric_underscores: false,
    };
    // Each use of an alias counts toward the bytes and the events, which bound the other counts.
    options.budget = serde_saphyr::budget! {
        max_total_scalar_bytes: BYTES_MAX,
        max_events: EVENTS_MAX,
        max_nodes: EVENTS_MAX,
        max_aliases: EVENTS_MAX,
        max_anchors: EVENTS_MAX,
        max_merge_keys: EVENTS_MAX,
        max_documents: EVENTS_MAX,
        max_recorded_anchor_events: EVENTS_MAX,
        enforce_alias_anchor_ratio: false,
    };
    options.alias_limits.max_total_replayed_events = EVENTS_MAX;
    let mut documents: Vec<Node> = serde_saphyr::from_str_multiple_with_options(text, options)?;
    documents.iter_mut().for_each(|document| document.take_spelling(text));
    Ok(documents)
}

impl From<Error> for Fault {
    fn from(error: Error) -> Fault {
        let message = match error.original_error() {
            Error::Budget { breach: BudgetBreach::Depth { .. }, .. } => "the values are nested too deeply".to_owned(),
            Error::Budget { .. } | Error::AliasReplayLimitExceeded { .. } => {
                "the file has too many values or bytes, counting each alias; split it".to_owned()
            }
            // The library would quote the tag, which may be a password.
            Error::TagNotAllowed { .. } => {
                "YAML tags such as !include are not supported; put a value that starts with ! in quotes".to_owned()
            }
            Error::NullIntoString { .. } => "a name is missing; put a name such as null in quotes".to_owned(),
            Error::DuplicateMappingKey { key, .. } => {
                format!("{} is given twice", shell_word(key.as_deref().unwrap_or_default()))
            }
            other => format!(
                "this is not valid YAML: {other}; indent with plain spaces, and put a value such as * in quotes"
            ),
        };
        Fault { line: error.location().map_or(1, |location| location.line() as usize), message }
    }
}

impl Node {
    /// The library reports `1.10` as a number, and does not tell whether a string has quotes. The file has both.
    fn take_spelling(&mut self, file: &str) {
        let written = file.get(self.span.clone()).unwrap_or_default();
        match &mut self.value {
            Value::Null => {}
            Value::Text(_) => self.is_quoted = written.starts_with(['\'', '"']),
            Value::Typed => self.value = Value::Text(written.to_owned()),
            Value::List(items) => items.iter_mut().for_each(|item| item.take_spelling(file)),
            Value::Map(entries) => entries.iter_mut().for_each(|entry| entry.value.take_spelling(file)),
        }
    }

    pub(super) fn text(&self) -> Checked<&str> {
        match &self.value {
            Value::Null => fault(self.line, "a value is missing; for an empty one write '', and put null in quotes"),
            Value::Text(text) => Ok(text),
            Value::Typed | Value::List(_) | Value::Map(_) => fault(self.line, "expected one value, not a list or keys"),
        }
    }

    pub(super) fn parsed<T, E: ToString>(&self, parse: impl Fn(&str) -> Result<T, E>) -> Checked<T> {
        parse(self.text()?).map_err(|cause| Fault { line: self.line, message: cause.to_string() })
    }

    /// One value counts as a list of one.
    pub(super) fn items(&self) -> &[Node] {
        match &self.value {
            Value::Null => &[],
            Value::List(items) => items,
            Value::Text(_) | Value::Typed | Value::Map(_) => std::slice::from_ref(self),
        }
    }

    /// A list of names. A certificate's name has commas, and also `=`.
    pub(super) fn names<T, E: ToString>(&self, parse: impl Fn(&str) -> Result<T, E>) -> Checked<Vec<T>> {
        if let Some([_, part]) = self.items().array_windows().find(|[name, next]| next.continues(name)) {
            return fault(part.line, "a comma splits this name; put each certificate's name in quotes");
        }
        let name = |item: &Node| match item.unquoted() {
            Some(text) if text.contains([',', ';', ' ']) && !text.contains('=') => {
                fault(item.line, "write several names as [a, b], and a name with a space in quotes")
            }
            Some(_) | None => item.parsed(&parse),
        };
        self.items().iter().map(name).collect()
    }

    /// Whether this is the second part of `[CN=ann,OU=dev]`. In contrast, `[CN=ann, CN=bob]` is two names.
    fn continues(&self, before: &Node) -> bool {
        let [Some(_), Some(own)] = [before, self].map(|node| Some(node.unquoted()?.split_once('=')?.0)) else {
            return false;
        };
        let starts_name = own.contains(':') || (own == "CN" && self.span.start != before.span.end + 1);
        self.line == before.line && !starts_name
    }

    fn unquoted(&self) -> Option<&str> {
        self.text().ok().filter(|_| !self.is_quoted)
    }

    pub(super) fn entries(&self) -> Checked<&[Entry]> {
        match &self.value {
            Value::Null => Ok(&[]),
            Value::Map(entries) => Ok(entries),
            Value::Text(_) | Value::Typed => {
                fault(self.line, "expected lines of the form `key: value`, with a space after the colon")
            }
            Value::List(_) => fault(self.line, "expected lines of the form `key: value`, not a list"),
        }
    }

    /// The values of a map with fixed keys, in their order. Letter case is ignored, and `_` counts as `-`.
    pub(super) fn fields<const N: usize>(&self, keys: [&str; N]) -> Checked<[Option<&Node>; N]> {
        let mut values = [None; N];
        for Entry { key, line, value } in self.entries()? {
            let plain = thalweg_model::limits::prefix(key, KEY_BYTES_MAX).to_lowercase().replace('_', "-");
            let Some(index) = keys.iter().position(|known| *known == plain) else {
                let likeness = |known: &&&str| (strsim::jaro_winkler(&plain, known) * 1e6) as u32;
                let nearest = keys.iter().max_by_key(likeness).unwrap_or(&"");
                // In `password:secret`, the value is part of the key.
                let shown = shell_word(plain.split([':', '=']).next().unwrap_or_default());
                let all = keys.join(", ");
                return fault(*line, format!("unknown key {shown}; did you mean {nearest}? The keys here are {all}"));
            };
            if values[index].replace(value).is_some() {
                return fault(*line, format!("{plain} is given twice"));
            }
        }
        Ok(values)
    }
}

/// [`Node::parsed`] for an optional field.
pub(super) fn optional<T, E: ToString>(
    node: Option<&Node>,
    parse: impl Fn(&str) -> Result<T, E>,
) -> Checked<Option<T>> {
    node.map(|node| node.parsed(parse)).transpose()
}

impl<'de> Deserialize<'de> for Node {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Node, D::Error> {
        let Spanned { value, defined, .. } = Spanned::<Value>::deserialize(deserializer)?;
        let [start, length] =
            [defined.span().byte_offset(), defined.span().byte_len()].map(|n| n.unwrap_or(0) as usize);
        Ok(Node { line: defined.line() as usize, span: start..start + length, is_quoted: false, value })
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(ValueVisitor)
    }
}

struct ValueVisitor;

macro_rules! visit_typed {
    ($($method:ident $type:ty),*) => {$(
        fn $method<E: de::Error>(self, _: $type) -> Result<Value, E> {
            Ok(Value::Typed)
        }
    )*};
}

impl<'de> Visitor<'de> for ValueVisitor {
    type Value = Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a value")
    }

    visit_typed!(visit_bool bool, visit_i64 i64, visit_u64 u64, visit_i128 i128, visit_u128 u128, visit_f64 f64);

    fn visit_unit<E: de::Error>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Value, E> {
        Ok(Value::Text(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Value, A::Error> {
        Deserialize::deserialize(de::value::SeqAccessDeserializer::new(items)).map(Value::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let mut entries = Vec::new();
        while let Some((key, mut value)) = map.next_entry::<Spanned<String>, Node>()? {
            let line = key.defined.line() as usize;
            // The parser places an empty value at the next token.
            if matches!(value.value, Value::Null) {
                value.line = line;
            }
            entries.push(Entry { key: key.value, line, value });
        }
        Ok(Value::Map(entries))
    }
}

/// Of a file, and of its scalars with aliases expanded.
pub(super) const BYTES_MAX: usize = 64 << 20;
/// A scalar is one event, and a list or map two.
const EVENTS_MAX: usize = 10_000_000;
const KEY_BYTES_MAX: usize = 64;
