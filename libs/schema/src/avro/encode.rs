//! Encodes JSON as a binary record.

use std::collections::HashSet;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::binary::{Fault, put_bytes, put_count, put_long};
use super::decimal::{self, DIGITS_MAX};
use super::logical::{self, DURATION_PARTS};
use super::model::{Content, FieldDefault, Id, Model, Node, Record, RecordField, Temporal, Union, split_name};
use crate::decimal::Decimal;
use crate::json_tree::{Kind, Tree, excerpt, quoted};

type Encoded<T = ()> = Result<T, Fault>;

/// `text_bytes` is the length of the JSON's text.
pub(super) fn record(model: &Model, json: &Tree<'_>, text_bytes: usize) -> Encoded<Vec<u8>> {
    let mut encoder = Encoder::new(model, false, STEPS_MIN + STEPS_PER_BYTE * text_bytes);
    encoder.value(model.root, json)?;
    Ok(encoder.out)
}

pub(super) struct Encoder<'a> {
    model: &'a Model,
    /// A default in a schema has no logical types and no branch names, and its bytes are Latin-1 strings.
    is_default: bool,
    pub(super) out: Vec<u8>,
    /// Bounds the time and the output. A step is one value or one byte.
    pub(super) steps_left: usize,
    /// Objects and arrays, by address, that do not fit a branch. Without this, nested unions take exponential time.
    misfits: HashSet<(usize, Id)>,
}

impl<'a> Encoder<'a> {
    pub(super) fn for_default(model: &'a Model, steps_left: usize) -> Encoder<'a> {
        Encoder::new(model, true, steps_left)
    }

    fn new(model: &'a Model, is_default: bool, steps_left: usize) -> Encoder<'a> {
        Encoder { model, is_default, out: Vec::new(), steps_left, misfits: HashSet::new() }
    }

    pub(super) fn value(&mut self, id: Id, json: &Tree<'_>) -> Encoded {
        let model = self.model;
        let node = &model[id];
        self.spend(1 + if matches!(node, Node::Union(_)) { 0 } else { scalar_text(json).map_or(0, str::len) })?;
        let misfit = || Fault::new(format!("expected {}, found {}", expectation(model, node), json.describe()));
        match (node, &json.kind) {
            (Node::Null, Kind::Null) => {}
            (Node::Boolean, Kind::Bool(value)) => self.out.push(u8::from(*value)),
            (Node::Int(temporal), _) => {
                let value = self.integer(json, *temporal).filter(|&value| i32::try_from(value).is_ok());
                put_long(&mut self.out, value.ok_or_else(misfit)?);
            }
            (Node::Long(temporal), _) => {
                let value = self.integer(json, *temporal).ok_or_else(misfit)?;
                put_long(&mut self.out, value);
            }
            (Node::Float, _) => self.out.extend(self.real::<f32>(json).ok_or_else(misfit)?.to_le_bytes()),
            (Node::Double, _) => self.out.extend(self.real::<f64>(json).ok_or_else(misfit)?.to_le_bytes()),
            (Node::String, Kind::String(text)) => put_bytes(&mut self.out, text.as_bytes()),
            (Node::Bytes(content), _) => {
                let bytes = self.content(json, *content, 0)?.ok_or_else(misfit)?;
                put_bytes(&mut self.out, &bytes);
            }
            (Node::Fixed(fixed), _) => {
                let bytes = self.content(json, fixed.content, fixed.size)?.filter(|bytes| bytes.len() == fixed.size);
                self.out.extend(bytes.ok_or_else(misfit)?);
            }
            (Node::Enum(enumeration), Kind::String(symbol)) => {
                put_count(&mut self.out, enumeration.position(symbol).ok_or_else(misfit)?);
            }
            (Node::Array(item), Kind::Array(values)) => {
                put_count(&mut self.out, values.len());
                for (position, value) in values.iter().enumerate() {
                    self.value(*item, value).map_err(|fault| fault.in_item(position))?;
                }
                self.out.extend((!values.is_empty()).then_some(0));
            }
            (Node::Map(item), Kind::Object(entries)) => {
                put_count(&mut self.out, entries.len());
                for (key, value) in entries {
                    self.spend(key.len())?;
                    put_bytes(&mut self.out, key.as_bytes());
                    self.value(*item, value).map_err(|fault| fault.in_entry(key))?;
                }
                self.out.extend((!entries.is_empty()).then_some(0));
            }
            (Node::Record(record), Kind::Object(members)) => self.record(record, members)?,
            (Node::Union(union), _) => return self.union(union, json).map_err(|fault| fault.unwrap_or_else(misfit)),
            _ => return Err(misfit()),
        }
        Ok(())
    }

    fn record(&mut self, record: &Record, members: &[(impl AsRef<str>, Tree<'_>)]) -> Encoded {
        let mut given = Vec::new();
        for (key, value) in members {
            self.spend(1)?;
            match record.position(key.as_ref()) {
                Some(position) => given.push((position, value)),
                None if self.is_default => {}
                None => {
                    let reason = format!("the record {} has no such field", record.name.short());
                    return Err(Fault::new(reason).in_field(&excerpt(key.as_ref())));
                }
            }
        }
        given.sort_by_key(|&(position, _)| position);
        let mut given = given.into_iter().peekable();
        for (position, field) in record.fields.iter().enumerate() {
            let mut next = || given.next_if(|&(at, _)| at == position);
            let encoded = match (next(), next()) {
                (Some((_, value)), None) => self.value(field.node, value),
                (Some(_), Some(_)) => Err(Fault::new("the field is given twice")),
                (None, _) => self.omitted(field),
            };
            encoded.map_err(|fault| fault.in_field(&field.name))?;
        }
        Ok(())
    }

    fn omitted(&mut self, field: &RecordField) -> Encoded {
        match (&field.default, &self.model[field.node]) {
            (FieldDefault::Encoded(bytes), _) => {
                self.spend(1 + bytes.len())?;
                self.out.extend_from_slice(bytes);
                Ok(())
            }
            (_, Node::Union(union)) if union.null_position.is_some() && !self.is_default => {
                self.value(field.node, &Tree::NULL)
            }
            (FieldDefault::Absent, _) => Err(Fault::new("the field is missing, and it has no default")),
            (FieldDefault::Invalid, _) => {
                Err(Fault::new("the field is missing, and its default does not fit its type"))
            }
        }
    }

    /// The error is that of the branch that fitted furthest, or `None` if no branch stands out.
    fn union(&mut self, union: &Union, json: &Tree<'_>) -> Result<(), Option<Fault>> {
        let model = self.model;
        if let (Kind::Null, Some(position)) = (&json.kind, union.null_position) {
            put_count(&mut self.out, position);
            return Ok(());
        }
        self.spend(union.branches.len() / BRANCHES_PER_STEP).map_err(Some)?;
        let named = self.named_branch(union, json).map_err(Some)?;
        let is_default = self.is_default;
        let plain = (0..=2).flat_map(|turn| {
            let branches = union.branches.iter().enumerate().filter(|&(at, _)| union.null_position != Some(at));
            branches.filter(move |&(_, &id)| turn == if is_default { 0 } else { turn_of(&model[id]) })
        });
        let plain = plain.map(|(position, _)| (position, json));
        // Try the form that the decoder prints first, so that printed records are encoded as they were.
        let (before, after) = if union.is_tagged() { (named, None) } else { (None, named) };
        let start = self.out.len();
        let mut best: Option<(usize, Fault)> = None;
        for (position, value) in before.into_iter().chain(plain).chain(after) {
            put_count(&mut self.out, position);
            let Err(fault) = self.branch(union.branches[position], value) else { return Ok(()) };
            if self.steps_left == 0 {
                return Err(Some(fault));
            }
            self.out.truncate(start);
            let is_named = !std::ptr::addr_eq(value, json);
            let score = 2 * fault.depth() + if is_named { 3 } else { usize::from(!union.is_tagged()) };
            if score > best.as_ref().map_or(0, |(best, _)| *best) {
                best = Some((score, fault));
            }
        }
        Err(best.map(|(_, fault)| fault))
    }

    /// Reads `{"branch": value}`. The name may lack its namespace.
    fn named_branch<'j>(&mut self, union: &Union, json: &'j Tree<'j>) -> Encoded<Option<(usize, &'j Tree<'j>)>> {
        let Kind::Object(members) = &json.kind else { return Ok(None) };
        let ([(key, value)], false) = (members.as_slice(), self.is_default) else { return Ok(None) };
        let model = self.model;
        let name_at = |position: usize| model[union.branches[position]].branch_name();
        if let Some(position) = union.by_name.find(key, name_at) {
            return Ok(Some((position, value)));
        }
        self.spend(union.branches.len())?;
        let mut found = (0..union.branches.len()).filter(|&position| split_name(name_at(position)).1 == key);
        Ok(found.next().filter(|_| found.next().is_none()).map(|position| (position, value)))
    }

    fn branch(&mut self, id: Id, json: &Tree<'_>) -> Encoded {
        let key = (std::ptr::from_ref(json).addr(), id);
        if self.misfits.contains(&key) {
            self.spend(1)?;
            return Err(Fault::new("the value does not fit the union"));
        }
        let steps_before = self.steps_left;
        let encoded = self.value(id, json);
        if encoded.is_err() && steps_before - self.steps_left > FORGOTTEN_STEPS_MAX {
            self.misfits.insert(key);
        }
        encoded
    }

    fn integer(&self, json: &Tree<'_>, temporal: Option<Temporal>) -> Option<i64> {
        match &json.kind {
            Kind::Number => json.text.parse().ok().or_else(|| Decimal::parse(json.text)?.to_i64()),
            Kind::String(text) if !self.is_default => temporal?.parse(text),
            _ => None,
        }
    }

    fn real<T: std::str::FromStr + Into<f64> + Copy>(&self, json: &Tree<'_>) -> Option<T> {
        match &json.kind {
            Kind::Number => json.text.parse().ok().filter(|&value: &T| value.into().is_finite()),
            // Java also takes a quoted number as a default.
            Kind::String(text) if self.is_default || ["NaN", "Infinity", "-Infinity"].contains(&text.as_ref()) => {
                text.parse().ok()
            }
            _ => None,
        }
    }

    /// `None` if the JSON has another form. A decimal is extended to `size` bytes.
    fn content(&mut self, json: &Tree<'_>, content: Content, size: usize) -> Encoded<Option<Vec<u8>>> {
        if self.is_default {
            return Ok(json.as_str().and_then(|text| text.chars().map(|letter| u8::try_from(letter).ok()).collect()));
        }
        let number = || scalar_text(json).and_then(Decimal::parse);
        Ok(match content {
            Content::Opaque => json.as_str().and_then(|text| BASE64_STANDARD.decode(text).ok()),
            Content::Uuid => json.as_str().and_then(logical::parse_uuid).map(Vec::from),
            Content::Decimal { precision, scale } => {
                let Some(number) = number() else { return Ok(None) };
                let bytes = number.rescaled(precision, scale.into())?.unscaled_bytes();
                self.spend(size.max(bytes.len()))?;
                Some(decimal::sign_extended(&bytes, size))
            }
            Content::BigDecimal => {
                let Some(number) = number().filter(|number| i32::try_from(number.scale()).is_ok()) else {
                    return Ok(None);
                };
                let mut bytes = Vec::new();
                put_bytes(&mut bytes, &number.rescaled(DIGITS_MAX, number.scale())?.unscaled_bytes());
                put_long(&mut bytes, number.scale());
                Some(bytes)
            }
            Content::Duration if matches!(&json.kind, Kind::Object(members) if members.len() == DURATION_PARTS.len()) =>
            {
                let part = |key: &&str| Some(u32::try_from(self.integer(json.member(key)?, None)?).ok()?.to_le_bytes());
                DURATION_PARTS.iter().map(part).collect::<Option<Vec<_>>>().map(Vec::into_flattened)
            }
            Content::Duration => None,
        })
    }

    fn spend(&mut self, steps: usize) -> Encoded {
        self.steps_left = self.steps_left.saturating_sub(steps);
        if self.steps_left == 0 {
            return Err(Fault::new("encoding takes too many steps; name each union's branch, as in {\"int\": 1}"));
        }
        Ok(())
    }
}

/// A value without a branch name goes to a branch that keeps it as it is, before one that rounds or reinterprets it.
fn turn_of(node: &Node) -> u8 {
    match node {
        Node::Double | Node::Map(_) => 1,
        Node::Float | Node::Bytes(_) | Node::Fixed(_) => 2,
        _ => 0,
    }
}

fn scalar_text<'j>(json: &'j Tree<'_>) -> Option<&'j str> {
    if let Kind::Number = json.kind { Some(json.text) } else { json.as_str() }
}

fn expectation(model: &Model, node: &Node) -> String {
    let content = |content, opaque: String| match content {
        Content::Opaque => opaque,
        Content::Decimal { .. } | Content::BigDecimal => "a decimal number".to_owned(),
        Content::Uuid => "a UUID".to_owned(),
        Content::Duration => format!("an object with the counts {}", DURATION_PARTS.join(", ")),
    };
    match node {
        Node::Null => "null".to_owned(),
        Node::Int(Some(temporal)) | Node::Long(Some(temporal)) => temporal.example(),
        Node::Int(None) => "an integer of 32 bits".to_owned(),
        Node::Long(None) => "an integer of 64 bits".to_owned(),
        Node::Boolean | Node::Float | Node::Double | Node::String => format!("a {}", node.keyword()),
        Node::Bytes(kind) => content(*kind, "bytes in base64".to_owned()),
        Node::Fixed(fixed) => content(fixed.content, format!("{} bytes in base64", fixed.size)),
        Node::Array(_) => "an array".to_owned(),
        Node::Map(_) | Node::Record(_) => "an object".to_owned(),
        Node::Enum(enumeration) => one_of(enumeration.symbols.iter().map(|symbol| quoted(symbol))),
        Node::Union(union) => one_of(union.branches.iter().map(|&branch| model[branch].branch_name().to_owned())),
    }
}

fn one_of(mut names: impl ExactSizeIterator<Item = String>) -> String {
    let listed: Vec<String> = names.by_ref().take(LISTED_MAX).collect();
    match names.len() {
        0 => format!("one of [{}]", listed.join(", ")),
        more => format!("one of [{}] or {more} more", listed.join(", ")),
    }
}

const STEPS_MIN: usize = 2_000_000;
const STEPS_PER_BYTE: usize = 16;
/// Branches that are passed over until their turn.
const BRANCHES_PER_STEP: usize = 16;
/// A misfit that is found this quickly is cheaper to find again than to remember.
const FORGOTTEN_STEPS_MAX: usize = 16;
const LISTED_MAX: usize = 10;
