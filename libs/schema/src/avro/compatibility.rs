//! Whether a reader's schema resolves every record of a writer's.
//!
//! Source: "Schema Resolution" in the specification. The verdicts are those of Java's `SchemaCompatibility`
//! (tests/compat/avro-oracle), which ignores the namespaces of named types. It also ignores logical types, but here a reader
//! must not take a number for another value, as with another scale or unit.
//!
//! Pairs of a reader's and a writer's type form a graph, with cycles if the types are recursive. A pair is compatible
//! unless a mismatch spreads to it from the pairs that it depends on. Nothing here recurses.

use std::collections::{HashMap, HashSet};
use std::mem::discriminant;

use super::model::{Content, Enum, FieldDefault, Id, Model, Name, Node, Record, RecordField, Temporal, Union};
use crate::Incompatibility;
use crate::limits::{DEPTH_MAX, INCOMPATIBILITIES_MAX};
use crate::scale::Scale;

pub(super) fn compare(reader: &Model, writer: &Model) -> Vec<Incompatibility> {
    let mut comparison = Comparison { reader, writer, branches: HashMap::new(), steps: 0 };
    let root = (reader.root, writer.root);
    let found = match comparison.failed_pairs(root) {
        Some(failed) if !failed.contains(&root) => return Vec::new(),
        Some(failed) => comparison.explain(root, &failed),
        None => Vec::new(),
    };
    if found.is_empty() {
        let message = "the reader and the writer have too many types that match each other; use fewer aliases";
        return vec![Incompatibility::new("SCHEMA_TOO_COMPLEX", TOP_LEVEL, message)];
    }
    found
}

pub(super) fn has_scales(model: &Model) -> bool {
    model.nodes.iter().any(|node| match node {
        Node::Record(record) => record.fields.iter().any(|field| field.connect_scale.is_some()),
        _ => scale(node).is_some(),
    })
}

/// The reader's type and the writer's.
type Pair = (Id, Id);

struct Comparison<'a> {
    reader: &'a Model,
    writer: &'a Model,
    /// For each of the reader's unions, its branches by their short names and aliases. Unnamed ones are under `None`.
    branches: HashMap<Id, HashMap<Option<&'a str>, Vec<Id>>>,
    steps: usize,
}

/// The conditions under which a pair is compatible.
#[derive(Default)]
struct Conditions<'a> {
    mismatches: Vec<Mismatch<'a>>,
    pairs: Vec<(Step<'a>, Pair)>,
    /// One of `pairs` suffices.
    is_choice: bool,
}

#[derive(Clone, Copy)]
enum Step<'a> {
    None,
    Field(&'a str),
    Item,
    MapValue,
}

enum Mismatch<'a> {
    Type,
    Name(&'a Name),
    Size { own_size: usize, written_size: usize },
    Symbols(&'a Enum, &'a Enum),
    Branch,
    NoDefault(&'a RecordField),
    AmbiguousField(&'a RecordField),
    Scale { step: Step<'a>, own: Scale, written: Scale },
}

impl<'a> Comparison<'a> {
    /// `None` if there are too many pairs.
    fn failed_pairs(&mut self, root: Pair) -> Option<HashSet<Pair>> {
        let mut dependents = HashMap::from([(root, Vec::new())]);
        let mut choices_left = HashMap::new();
        let (mut unvisited, mut failing) = (vec![root], Vec::new());
        while let Some(pair) = unvisited.pop() {
            let conditions = self.conditions(pair)?;
            if !conditions.mismatches.is_empty() {
                failing.push(pair);
            }
            if conditions.is_choice {
                choices_left.insert(pair, conditions.pairs.len());
            }
            for (_, inner) in conditions.pairs {
                let outer = dependents.entry(inner).or_insert_with(|| {
                    unvisited.push(inner);
                    Vec::new()
                });
                outer.push(pair);
            }
        }
        let mut failed = HashSet::new();
        while let Some(pair) = failing.pop() {
            failed.insert(pair);
            for outer in dependents.remove(&pair).unwrap_or_default() {
                match choices_left.get_mut(&outer) {
                    Some(left) if *left > 1 => *left -= 1,
                    _ => failing.push(outer),
                }
            }
        }
        Some(failed)
    }

    /// Lists the mismatches from the top level down. Those of a named type are listed at its first use only.
    fn explain(&mut self, root: Pair, failed: &HashSet<Pair>) -> Vec<Incompatibility> {
        self.steps = 0;
        let (mut found, mut explained) = (Vec::new(), HashSet::new());
        // Each visit has the position of the visit that led to it.
        let mut visits = vec![(0, Step::None, root)];
        let mut position = 0;
        while let Some(&(_, _, pair)) = visits.get(position).filter(|_| found.len() < INCOMPATIBILITIES_MAX) {
            let (reader, writer) = (&self.reader[pair.0], &self.writer[pair.1]);
            if reader.name().is_none() || writer.name().is_none() || explained.insert(pair) {
                let Some(conditions) = self.conditions(pair) else { break };
                for mismatch in conditions.mismatches.iter().take(INCOMPATIBILITIES_MAX - found.len()) {
                    let (rule, step, message) = mismatch.describe(reader, writer);
                    found.push(Incompatibility::new(rule, self.path(&visits, position, step), message));
                }
                let inner = conditions.pairs.into_iter().filter(|(_, inner)| failed.contains(inner));
                visits.extend(inner.map(|(step, inner)| (position, step, inner)));
            }
            position += 1;
        }
        found
    }

    fn path(&self, visits: &[(usize, Step<'_>, Pair)], mut position: usize, last: Step<'_>) -> String {
        let mut steps = vec![last];
        while position > 0 && steps.len() < DEPTH_MAX {
            steps.push(visits[position].1);
            position = visits[position].0;
        }
        let mut path = format!("{}{}", self.reader.root_name(), if position > 0 { ".(...)" } else { "" });
        for step in steps.into_iter().rev() {
            match step {
                Step::None => {}
                Step::Field(name) => path.extend([if path.is_empty() { "" } else { "." }, name]),
                Step::Item => path.push_str("[]"),
                Step::MapValue => path.push_str("{}"),
            }
        }
        if path.is_empty() { TOP_LEVEL.to_owned() } else { path }
    }

    /// `None` once the comparison has taken too many steps.
    fn conditions(&mut self, (reader_id, writer_id): Pair) -> Option<Conditions<'a>> {
        let (readers, writers) = (self.reader, self.writer);
        let (reader, writer) = (&readers[reader_id], &writers[writer_id]);
        let mut conditions = Conditions::default();
        if let (Some(own), Some(written)) = (reader.name(), writer.name())
            && is_same_kind_or_promoted(reader, writer)
            && own.short() != written.short()
        {
            self.steps += own.aliases.len();
            conditions.mismatches.extend((!own.aliases.contains(&written.full)).then_some(Mismatch::Name(written)));
        }
        conditions.mismatches.extend(changed_scale(Step::None, scale(reader), scale(writer)));
        match (reader, writer) {
            (_, Node::Union(union)) => {
                // Among several named types, the path says which one is meant.
                let step = |id: Id| writers[id].name().filter(|_| union.is_tagged()).map(Name::short);
                let pairs =
                    union.branches.iter().map(|&id| (step(id).map_or(Step::None, Step::Field), (reader_id, id)));
                conditions.pairs.extend(pairs);
            }
            (Node::Union(union), _) => {
                let candidates = self.candidates(reader_id, union, writer);
                conditions.mismatches.extend(candidates.is_empty().then_some(Mismatch::Branch));
                conditions.pairs.extend(candidates.into_iter().map(|id| (Step::None, (id, writer_id))));
                conditions.is_choice = true;
            }
            (Node::Array(own), Node::Array(written)) => conditions.pairs.push((Step::Item, (*own, *written))),
            (Node::Map(own), Node::Map(written)) => conditions.pairs.push((Step::MapValue, (*own, *written))),
            (Node::Record(own), Node::Record(written)) => self.fields(own, written, &mut conditions),
            (Node::Fixed(own), Node::Fixed(written)) if own.size != written.size => {
                conditions.mismatches.push(Mismatch::Size { own_size: own.size, written_size: written.size });
            }
            (Node::Enum(own), Node::Enum(written)) if !own.has_default => {
                self.steps += written.symbols.len();
                conditions
                    .mismatches
                    .extend(missing_symbols(own, written).next().map(|_| Mismatch::Symbols(own, written)));
            }
            _ if is_same_kind_or_promoted(reader, writer) => {}
            _ => conditions.mismatches.push(Mismatch::Type),
        }
        self.steps += 1 + conditions.pairs.len();
        (self.steps <= STEPS_MAX).then_some(conditions)
    }

    fn fields(&mut self, reader: &'a Record, writer: &'a Record, conditions: &mut Conditions<'a>) {
        for field in &reader.fields {
            self.steps += 1 + field.aliases.len();
            let mut matches =
                std::iter::once(&field.name).chain(&field.aliases).filter_map(|name| writer.position(name));
            match matches.next() {
                Some(first) if matches.any(|other| other != first) => {
                    conditions.mismatches.push(Mismatch::AmbiguousField(field));
                }
                Some(first) => {
                    let (step, written) = (Step::Field(&field.name), &writer.fields[first]);
                    if field.connect_scale.or(written.connect_scale).is_some() {
                        let scales = [(self.reader, field), (self.writer, written)];
                        let [own, written] = scales.map(|(model, field)| self.unit_of_field(model, field));
                        if let Some(mismatch) = changed_scale(step, own, written) {
                            conditions.mismatches.push(mismatch);
                            continue;
                        }
                    }
                    conditions.pairs.push((step, (field.node, written.node)));
                }
                None if matches!(field.default, FieldDefault::Encoded(_)) => {}
                None => conditions.mismatches.push(Mismatch::NoDefault(field)),
            }
        }
    }

    /// By Connect's name, or else by the logical type of the first number in the field's unions, arrays and maps.
    fn unit_of_field(&mut self, model: &Model, field: &RecordField) -> Option<Scale> {
        let mut ids = vec![field.node];
        while field.connect_scale.is_none()
            && let Some(id) = ids.pop()
        {
            self.steps += 1;
            match &model[id] {
                Node::Union(union) => ids.extend(union.branches.iter().rev()),
                Node::Array(inner) | Node::Map(inner) => ids.push(*inner),
                node @ (Node::Int(_) | Node::Long(_) | Node::Bytes(_) | Node::Fixed(_)) => return scale(node),
                _ => {}
            }
        }
        field.connect_scale
    }

    /// The branches of the reader's union that have the kind and the name to read `writer`.
    fn candidates(&mut self, id: Id, union: &Union, writer: &'a Node) -> Vec<Id> {
        let readers = self.reader;
        let by_name = self.branches.entry(id).or_insert_with(|| {
            let mut by_name: HashMap<_, Vec<Id>> = HashMap::new();
            for &branch in &union.branches {
                let name = readers[branch].name();
                by_name.entry(name.map(Name::short)).or_default().push(branch);
                for alias in name.into_iter().flat_map(|name| &name.aliases) {
                    by_name.entry(Some(&**alias)).or_default().push(branch);
                    self.steps += 1;
                }
            }
            by_name
        });
        let mut keys = vec![writer.name().map(Name::short), writer.name().map(|name| &*name.full)];
        keys.dedup();
        let named = keys.iter().filter_map(|key| by_name.get(key)).flatten().copied().inspect(|_| self.steps += 1);
        let mut found: Vec<Id> = named.filter(|&branch| is_same_kind_or_promoted(&readers[branch], writer)).collect();
        if writer.name().is_none() {
            // A decoder takes the branch of the same kind, or else the first, whatever its logical type is.
            found.sort_by_key(|&branch| discriminant(&readers[branch]) != discriminant(writer));
            found.truncate(1);
        }
        found
    }
}

impl<'a> Mismatch<'a> {
    /// The rule, the last step of the path, and the message.
    fn describe(&self, reader: &Node, writer: &Node) -> (&'static str, Step<'a>, String) {
        let (own, written) = (type_name(reader), type_name(writer));
        let (rule, message) = match *self {
            Mismatch::Type if *writer == Node::Null => (
                "TYPE_MISMATCH",
                format!("the reader's {own} cannot hold the writer's null; give the reader a union with null"),
            ),
            Mismatch::Type => (
                "TYPE_MISMATCH",
                format!("the reader's {own} cannot hold the writer's {written}; keep the type, or use a new field"),
            ),
            Mismatch::Name(name) => (
                "NAME_MISMATCH",
                format!("the reader has {own} and the writer has {written}; give the reader the alias {}", alias(name)),
            ),
            Mismatch::Size { own_size, written_size } => (
                "FIXED_SIZE_MISMATCH",
                format!("the reader's {own} has {own_size} bytes and the writer's has {written_size}; keep the size"),
            ),
            Mismatch::Symbols(reader, writer) => {
                let missing: Vec<&str> = missing_symbols(reader, writer).take(SYMBOLS_LISTED_MAX + 1).collect();
                let listed = missing[..missing.len().min(SYMBOLS_LISTED_MAX)].join(", ");
                let more = if missing.len() > SYMBOLS_LISTED_MAX { " and more" } else { "" };
                let way_out = "give the reader's enum every symbol, or a default";
                ("MISSING_ENUM_SYMBOLS", format!("the reader's {own} lacks the writer's {listed}{more}; {way_out}"))
            }
            Mismatch::Branch => (
                "MISSING_UNION_BRANCH",
                format!("the reader's union has no branch for the writer's {written}; add it to the reader's union"),
            ),
            Mismatch::NoDefault(field) => {
                let message = if field.default == FieldDefault::Invalid {
                    "the writer lacks this field, and the reader's default does not fit its type; correct the default"
                } else {
                    "the writer lacks this field, and the reader has no default for it; give the field a default"
                };
                return ("READER_FIELD_MISSING_DEFAULT_VALUE", Step::Field(&field.name), message.to_owned());
            }
            Mismatch::AmbiguousField(field) => {
                let message = "the reader's field matches several of the writer's by its aliases; remove an alias";
                return ("AMBIGUOUS_FIELD_ALIAS", Step::Field(&field.name), message.to_owned());
            }
            Mismatch::Scale { step, own, written } => {
                let (rule, message) = own.describe_change(written);
                return (rule, step, message);
            }
        };
        (rule, Step::None, message)
    }
}

fn changed_scale(step: Step<'_>, own: Option<Scale>, written: Option<Scale>) -> Option<Mismatch<'_>> {
    own.zip(written).filter(|(own, written)| own != written).map(|(own, written)| Mismatch::Scale {
        step,
        own,
        written,
    })
}

fn scale(node: &Node) -> Option<Scale> {
    let content = match node {
        Node::Int(temporal) | Node::Long(temporal) => {
            return temporal.map(|temporal| match temporal {
                Temporal::Date => Scale::Days,
                Temporal::Time(unit) => Scale::TimeOfDay(unit.public()),
                Temporal::Timestamp { unit, is_utc } => Scale::Timestamp { unit: unit.public(), is_utc },
            });
        }
        Node::Bytes(content) => *content,
        Node::Fixed(fixed) => fixed.content,
        _ => return None,
    };
    match content {
        Content::Decimal { scale, .. } => Some(Scale::Decimal(scale)),
        Content::BigDecimal => Some(Scale::BigDecimal),
        Content::Opaque | Content::Uuid | Content::Duration => None,
    }
}

fn is_same_kind_or_promoted(reader: &Node, writer: &Node) -> bool {
    discriminant(reader) == discriminant(writer)
        || matches!(
            (reader, writer),
            (Node::Long(_), Node::Int(_))
                | (Node::Float, Node::Int(_) | Node::Long(_))
                | (Node::Double, Node::Int(_) | Node::Long(_) | Node::Float)
                | (Node::String, Node::Bytes(_))
                | (Node::Bytes(_), Node::String)
        )
}

fn missing_symbols<'a>(reader: &'a Enum, writer: &'a Enum) -> impl Iterator<Item = &'a str> {
    writer.symbols.iter().map(|symbol| &**symbol).filter(|symbol| reader.position(symbol).is_none())
}

fn type_name(node: &Node) -> String {
    node.name().map_or_else(|| node.keyword().to_owned(), |name| format!("{} {}", node.keyword(), name.full))
}

/// An alias without a dot would take the reader's namespace.
fn alias(name: &Name) -> String {
    format!("\"{}{}\"", if name.full.contains('.') { "" } else { "." }, name.full)
}

const TOP_LEVEL: &str = "the top level";
/// Above the fields and types of the largest schema, which bound the steps unless aliases match many types.
const STEPS_MAX: usize = 2_000_000;
const SYMBOLS_LISTED_MAX: usize = 10;
