//! A YAML tree whose nodes know their lines. Scalars stay text, so `no`, `007` and `1.10` are names like any other.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle};
use thalweg_common::text::shell_word;

#[derive(Clone, Debug)]
pub(super) struct Node {
    pub line: usize,
    value: Rc<Value>,
    /// Counts the nodes below with aliases expanded, which is the cost of reading them.
    size: usize,
}

#[derive(Debug)]
enum Value {
    Text { text: String, is_quoted: bool },
    List(Vec<Node>),
    Map(Vec<Entry>),
}

#[derive(Clone, Debug)]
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

/// The documents of a file.
pub(super) fn parse(text: &str) -> Checked<Vec<Node>> {
    check_indentation(text)?;
    // The line, the anchor and the children so far of each unfinished list or map, above those of the file.
    let (mut open, mut children) = (Vec::new(), Vec::new());
    let mut anchors = BTreeMap::<usize, Node>::new();
    for next in Parser::new_from_str(text) {
        let (event, span) = next.map_err(|error| syntax_fault(text, error.marker().line(), &error.info()))?;
        let line = span.start.line();
        if event.tag().is_some() {
            return fault(
                line,
                "YAML tags such as !include are not supported; put a value that starts with ! in quotes",
            );
        }
        let (node, anchor) = match event {
            Event::Scalar { value, style, anchor_id, .. } => {
                let text =
                    Value::Text { text: value.into_owned(), is_quoted: !matches!(style, ScalarStyle::Plain { .. }) };
                (Node { line, value: Rc::new(text), size: 1 }, anchor_id)
            }
            Event::Alias { anchor_id, .. } => match anchors.get(&anchor_id) {
                Some(node) => (node.clone(), NO_ANCHOR),
                None => return fault(line, "an alias cannot stand inside its own anchor"),
            },
            Event::SequenceStart { anchor_id, .. } | Event::MappingStart { anchor_id, .. } => {
                open.push((line, anchor_id, std::mem::take(&mut children)));
                continue;
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                let Some((line, anchor, outer)) = open.pop() else { continue };
                let items = std::mem::replace(&mut children, outer);
                let size = total_size(line, &items)?;
                let is_map = matches!(event, Event::MappingEnd { .. });
                let value = if is_map { Value::Map(entries_of(&items)?) } else { Value::List(items) };
                (Node { line, value: Rc::new(value), size }, anchor)
            }
            _ => continue,
        };
        if anchor != NO_ANCHOR {
            anchors.insert(anchor, node.clone());
        }
        children.push(node);
    }
    total_size(1, &children).map(|_| children)
}

fn total_size(line: usize, items: &[Node]) -> Checked<usize> {
    let size = items.iter().fold(1, |sum: usize, item| sum.saturating_add(item.size));
    if size > NODES_MAX {
        return fault(line, format!("the file has over {NODES_MAX} values, counting each alias; split it"));
    }
    Ok(size)
}

fn check_indentation(text: &str) -> Checked<()> {
    for (line, text) in (1..).zip(text.lines()) {
        let (indent, rest) = text.split_at(text.len() - text.trim_start().len());
        if let Some(other) = indent.chars().find(|c| *c != ' ').filter(|_| !rest.is_empty() && !rest.starts_with('#')) {
            let name = if other == '\t' { "a tab" } else { "a special space, such as a no-break space" };
            return fault(line, format!("the line is indented with {name}; YAML needs plain spaces"));
        }
    }
    Ok(())
}

/// Does not quote the line, which may hold a password.
fn syntax_fault(text: &str, line: usize, cause: &str) -> Fault {
    // Such a space after a colon fails only at the next line.
    let near = (1..).zip(text.lines()).take(line).skip(line.saturating_sub(2));
    if let Some((line, _)) = near.filter(|(_, text)| text.contains(|c: char| c.is_whitespace() && !c.is_ascii())).last()
    {
        let message =
            format!("this is not valid YAML: {cause}; the line has a special space, such as a no-break space");
        return Fault { line, message };
    }
    let has_star = text.lines().nth(line.saturating_sub(1)).is_some_and(|text| text.contains('*'));
    let remedy = if has_star { "; put a value that starts with * in quotes" } else { "" };
    Fault { line, message: format!("this is not valid YAML: {cause}{remedy}") }
}

/// Pairs keys and values. A merge key adds the entries that the map lacks.
fn entries_of(items: &[Node]) -> Checked<Vec<Entry>> {
    let (mut entries, mut merged, mut keys) = (Vec::new(), Vec::new(), BTreeSet::new());
    for [key, value] in items.as_chunks::<2>().0 {
        let Value::Text { text, is_quoted } = &*key.value else { return fault(key.line, "a key must be text") };
        if text == "<<" && !is_quoted {
            for map in value.items() {
                merged.extend(map.entries()?);
            }
        } else if keys.insert(text.as_str()) {
            // The parser places an empty value at the next token.
            let line = if value.is_empty() { key.line } else { value.line };
            entries.push(Entry { key: text.clone(), line: key.line, value: Node { line, ..value.clone() } });
        } else {
            return fault(key.line, format!("{} is given twice", shell_word(text)));
        }
    }
    entries.extend(merged.into_iter().filter(|entry| keys.insert(&entry.key)).cloned());
    Ok(entries)
}

impl Node {
    fn is_empty(&self) -> bool {
        matches!(&*self.value, Value::Text { text, is_quoted: false } if ["", "~", "null"].contains(&text.as_str()))
    }

    pub fn text(&self) -> Checked<&str> {
        match &*self.value {
            _ if self.is_empty() => fault(self.line, "a value is missing; for an empty one, write ''"),
            Value::Text { text, is_quoted: false } if text.starts_with(['“', '„', '‘', '«']) => {
                fault(self.line, "the value has typographic quotes; use ' or \"")
            }
            Value::Text { text, .. } => Ok(text),
            Value::List(_) | Value::Map(_) => fault(self.line, "expected one value, not a list or keys"),
        }
    }

    pub fn parsed<T, E: ToString>(&self, parse: impl Fn(&str) -> Result<T, E>) -> Checked<T> {
        parse(self.text()?).map_err(|cause| Fault { line: self.line, message: cause.to_string() })
    }

    /// One value counts as a list of one.
    pub fn items(&self) -> &[Node] {
        match &*self.value {
            _ if self.is_empty() => &[],
            Value::List(items) => items,
            Value::Text { .. } | Value::Map(_) => std::slice::from_ref(self),
        }
    }

    /// A list of names. A certificate's name has commas, and also `=`.
    pub fn names<T, E: ToString>(&self, parse: impl Fn(&str) -> Result<T, E>) -> Checked<Vec<T>> {
        let name = |item: &Node| match &*item.value {
            Value::Text { text, is_quoted: false } if text.contains([',', ';', ' ']) && !text.contains('=') => {
                fault(item.line, "write several names as [a, b], and a name with a space in quotes")
            }
            Value::Text { .. } | Value::List(_) | Value::Map(_) => item.parsed(&parse),
        };
        self.items().iter().map(name).collect()
    }

    pub fn entries(&self) -> Checked<&[Entry]> {
        match &*self.value {
            _ if self.is_empty() => Ok(&[]),
            Value::Map(entries) => Ok(entries),
            Value::Text { .. } => {
                fault(self.line, "expected lines of the form `key: value`, with a space after the colon")
            }
            Value::List(_) => fault(self.line, "expected lines of the form `key: value`, not a list"),
        }
    }

    /// The values of a map with fixed keys, in their order. Letter case is ignored, and `_` counts as `-`.
    pub fn fields<const N: usize>(&self, keys: [&str; N]) -> Checked<[Option<&Node>; N]> {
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

const NO_ANCHOR: usize = 0;
const NODES_MAX: usize = 10_000_000;
const KEY_BYTES_MAX: usize = 64;
