//! Fits the types of all versions into one column, and plans how each version's values fill it.
//!
//! A new column starts as the narrowest form that suits all versions. From there on it is treated like a stored one.

use std::ops::Range;

use super::Leaf;
use super::chunk::Chunk;
use super::conversion::Conversion;
use super::hint::Number;
use super::matching::{self, Part};
use super::stored::{Findings, Form, Role, Slot, Target};
use crate::{TimeUnit, Type, Value};

/// How a value of one version fills a column.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    /// The indexes of the column's leaves.
    pub chunks: Range<usize>,
    pub action: Action,
}

#[derive(Clone, Debug)]
pub(super) enum Action {
    /// The version has no value here.
    Null,
    /// The column cannot hold the version's values, and stays null.
    Skip,
    /// No column can hold them, so a record with one is not typed.
    Refuse,
    Convert,
    /// The first leaf gets the whole microseconds of a timestamp, and the second the remaining nanoseconds.
    SplitTimestamp,
    /// The version's type supplies the names of fields.
    WriteJson(Box<Type>),
    /// With the digits of the column.
    Number {
        number: Number,
        precision: u32,
        scale: u32,
    },
    NumberAsText(Number),
    /// The action applies to the converted value.
    Time(Conversion, Box<Action>),
    /// The column holds only the union's branch at this position.
    Branch(usize, Box<Plan>),
    List(Box<Plan>),
    /// The first leaf holds the keys.
    Map(Box<Plan>),
    /// One entry for each column.
    Struct(Vec<(Source, Plan)>),
    /// The same for the columns at the top level.
    Row(Vec<(Source, Plan)>),
}

#[derive(Clone, Debug)]
pub(super) enum Source {
    Field(usize),
    Whole,
    Default(Value<'static>),
}

/// What encloses a column.
#[derive(Clone, Copy, Default)]
pub(super) struct Depth {
    /// The definition level at which all of it exists.
    pub definition: i16,
    is_repeated: bool,
}

pub(super) struct Merger {
    pub target: Target,
    pub chunks: Vec<Chunk>,
    pub field_count: usize,
    /// The names of the enclosing columns.
    pub path: Vec<String>,
    pub findings: Findings,
}

impl Plan {
    /// Whether the column takes every value. If not, the field needs a further column.
    pub(super) fn is_complete(&self) -> bool {
        match &self.action {
            Action::Skip | Action::Branch(..) => false,
            Action::Number { number, .. } => number.precision.is_some(),
            Action::Time(conversion, _) => *conversion != Conversion::ZonedTimestamp,
            Action::List(inner) | Action::Map(inner) => inner.is_complete(),
            Action::Null
            | Action::Refuse
            | Action::Convert
            | Action::SplitTimestamp
            | Action::WriteJson(_)
            | Action::NumberAsText(_)
            | Action::Struct(_)
            | Action::Row(_) => true,
        }
    }

    /// A list or map of nothing but nulls would look like the record's value.
    fn within(self, wrap: fn(Box<Plan>) -> Action) -> Action {
        if matches!(self.action, Action::Skip) { Action::Skip } else { wrap(Box::new(self)) }
    }
}

impl Depth {
    fn in_struct(self) -> Depth {
        Depth { definition: self.definition + 1, ..self }
    }

    fn in_entries(self) -> Depth {
        Depth { definition: self.definition + 2, is_repeated: true }
    }
}

impl Merger {
    pub(super) fn new(target: Target) -> Merger {
        Merger { target, chunks: Vec::new(), field_count: 0, path: Vec::new(), findings: Findings::default() }
    }

    /// A column for `parts`, whose structs get their fields from [`Merger::fill`].
    pub(super) fn sketch(&self, name: &str, parts: &[Part<'_>], numbers_as_text: bool, depth: Depth) -> Slot {
        let parts = present(parts);
        let nesting_max = match self.target {
            Target::Files => FILE_NESTING_MAX,
            Target::Table => TABLE_NESTING_MAX,
        };
        let has_room = |count: usize| self.field_count + count <= Type::COLUMNS_MAX;
        let slot = |form, role| Slot::new(name, form, Some(role));
        if depth.definition < nesting_max && !parts.is_empty() {
            if parts.iter().any(Part::is_union) {
                if has_room(matching::branches(&parts).len()) {
                    return slot(Form::Struct(Vec::new()), Role::Union);
                }
            } else if let Some(elements) = parts.iter().map(|part| part.element()).collect::<Option<Vec<_>>>() {
                let element = self.sketch("element", &elements, numbers_as_text, depth.in_entries());
                return slot(Form::List(Box::new(element)), Role::Plain);
            } else if let Some(values) = parts.iter().map(|part| part.map_value()).collect::<Option<Vec<_>>>() {
                let value = Box::new(self.sketch("value", &values, numbers_as_text, depth.in_entries()));
                return slot(Form::Map { key_id: 0, value }, Role::Plain);
            } else if parts.iter().all(|part| part.record().is_some() && part.number().is_none())
                && has_room(matching::fields(&parts).len())
            {
                return slot(Form::Struct(Vec::new()), Role::Plain);
            }
        }
        let converted = self.converted_leaf(&parts, numbers_as_text);
        let leaf = converted.unwrap_or_else(|| Leaf::holding(&parts, numbers_as_text));
        let is_split = |part: &Part<'_>| has_nanos(part) || (converted.is_some() && self.converts_nanos(part));
        // PyIceberg refuses Parquet's timestamp in nanoseconds, which also ends in the year 2262.
        if leaf != Leaf::Json && parts.iter().any(is_split) {
            let halves = vec![Slot::leaf("time", leaf), Slot::leaf("extra_nanos", Leaf::Int32)];
            return slot(Form::Struct(halves), Role::Timestamp);
        }
        Slot::leaf(name, leaf)
    }

    /// `None` unless some parts have a conversion, and all parts then agree on a type.
    fn converted_leaf(&self, parts: &[Part<'_>], as_text: bool) -> Option<Leaf> {
        let is_wanted = |conversion: &Conversion| !as_text || *conversion != Conversion::ZonedTimestamp;
        let converted = |part: &Part<'_>| part.conversion(self.target).filter(is_wanted).map(Conversion::leaf);
        let leaf = parts.iter().find_map(converted)?;
        parts.iter().all(|part| converted(part).unwrap_or_else(|| Leaf::of(*part)) == leaf).then_some(leaf)
    }

    fn converts_nanos(&self, part: &Part<'_>) -> bool {
        part.conversion(self.target).is_some_and(Conversion::has_nanos)
    }

    /// `None` for a column of another type. One that has held a field's numbers or strings goes on with them.
    fn converting(&self, leaf: Leaf, part: &Part<'_>, oldest: &Part<'_>) -> Option<Action> {
        let fits = |conversion: &Conversion| conversion.leaf() == leaf && !conversion.has_nanos();
        let conversion = part.conversion(self.target).filter(fits)?;
        let was_text = leaf == Leaf::String && *oldest.kind == Type::String;
        (!was_text).then(|| Action::Time(conversion, Box::new(Action::Convert)))
    }

    /// Widens `slot` as far as the target allows, adds its chunks, and returns a plan for each of `parts`, which start
    /// with the oldest.
    pub(super) fn fill(&mut self, slot: &mut Slot, parts: &[Part<'_>], depth: Depth) -> Vec<Plan> {
        let (first, present) = (self.chunks.len(), present(parts));
        if slot.role.is_none() && !present.is_empty() {
            slot.role = Some(self.evident_role(slot, &present));
        }
        let precedes_union = slot.role != Some(Role::Union)
            && present.iter().any(Part::is_union)
            && !(slot.role == Some(Role::Json) && present[0].is_union());
        let actions =
            if precedes_union { self.one_branch(slot, &present, depth) } else { self.actions(slot, &present, depth) };
        let mut actions = actions.into_iter();
        let plans = parts.iter().map(|part| {
            let action = if *part.kind == Type::Null { None } else { actions.next() };
            Plan { chunks: first..self.chunks.len(), action: action.unwrap_or(Action::Null) }
        });
        plans.collect()
    }

    /// For a column whose writer recorded none.
    fn evident_role(&self, slot: &Slot, parts: &[Part<'_>]) -> Role {
        match &slot.form {
            Form::Leaf(Leaf::String) => {
                let is_json = match self.target {
                    Target::Files => *parts[0].kind != Type::String,
                    Target::Table => Leaf::holding(parts, true) == Leaf::Json,
                };
                if is_json { Role::Json } else { Role::Plain }
            }
            Form::Struct(_) if matches!(parts[0].kind, Type::Timestamp { .. }) => Role::Timestamp,
            Form::Struct(_) if parts.iter().any(|part| self.converts_nanos(part)) => Role::Timestamp,
            Form::Struct(slots) if parts.iter().any(Part::is_union) => {
                let has = |name: &str| slots.iter().any(|slot| slot.name == name);
                let branches = matching::branches(parts);
                let stored = branches.iter().filter(|branch| branch.0.iter().any(|member| has(member.name)));
                if parts[0].is_union() || stored.count() > 1 { Role::Union } else { Role::Plain }
            }
            Form::Leaf(_) | Form::List(_) | Form::Map { .. } | Form::Struct(_) | Form::Other => Role::Plain,
        }
    }

    /// A column from before its field became a union keeps the branch that it has held.
    fn one_branch(&mut self, slot: &mut Slot, parts: &[Part<'_>], depth: Depth) -> Vec<Action> {
        let oldest = matching::branches(parts).into_iter().next().filter(|_| !parts[0].is_union());
        let members = oldest.map(|history| history.0).unwrap_or_default();
        let inner: Vec<Part<'_>> = members.iter().map(|member| member.part).collect();
        let mut actions = vec![Action::Skip; parts.len()];
        for (member, plan) in members.iter().zip(self.fill(slot, &inner, depth)) {
            actions[member.version] = match member.position {
                Some(position) => Action::Branch(position, Box::new(plan)),
                None => plan.action,
            };
        }
        actions
    }

    fn actions(&mut self, slot: &mut Slot, parts: &[Part<'_>], depth: Depth) -> Vec<Action> {
        match (&mut slot.form, slot.role) {
            (Form::Leaf(stored), role) => {
                let leaf = if role == Some(Role::Json) { Leaf::Json } else { *stored };
                let leaf = parts.iter().fold(leaf, |leaf, part| leaf.promoted(*part, self.target));
                let widened = Slot::leaf("", leaf);
                (slot.form, slot.role) = (widened.form, role.and(widened.role));
                self.chunks.push(Chunk::new(leaf, depth.definition + 1, depth.is_repeated));
                let action = |part: &Part<'_>| {
                    self.converting(leaf, part, &parts[0]).unwrap_or_else(|| leaf_action(leaf, *part, parts[0]))
                };
                parts.iter().map(action).collect()
            }
            (Form::List(element), _) => among(parts, Part::element, |elements| {
                let plans = self.fill(element, elements, depth.in_entries());
                plans.into_iter().map(|plan| plan.within(Action::List)).collect()
            }),
            (Form::Map { value, .. }, _) => among(parts, Part::map_value, |values| {
                self.chunks.push(Chunk::new(Leaf::String, depth.in_entries().definition, true));
                let plans = self.fill(value, values, depth.in_entries());
                plans.into_iter().map(|plan| plan.within(Action::Map)).collect()
            }),
            (Form::Struct(slots), Some(Role::Timestamp)) => {
                for half in slots.iter_mut().filter(|half| ["time", "extra_nanos"].contains(&half.name.as_str())) {
                    half.role = Some(Role::Plain);
                }
                self.fields(slots, &[], 0, depth.in_struct());
                let written = slots.iter().filter(|half| half.is_written(self.target));
                let forms: Vec<Form> = written.map(|half| half.form.clone()).collect();
                let holds =
                    |leaf: Leaf| matches!(leaf, Leaf::Timestamp { .. }) && forms == [leaf, Leaf::Int32].map(Form::Leaf);
                let actions = parts.iter().map(|part| match part.conversion(self.target) {
                    Some(conversion) if holds(conversion.leaf()) => {
                        Action::Time(conversion, Box::new(Action::SplitTimestamp))
                    }
                    None if holds(Leaf::of(*part)) => Action::SplitTimestamp,
                    Some(_) | None => Action::Skip,
                });
                actions.collect()
            }
            (Form::Struct(slots), Some(Role::Union)) => {
                let entries = self.fields(slots, &matching::branches(parts), parts.len(), depth.in_struct());
                entries.into_iter().map(Action::Struct).collect()
            }
            (Form::Struct(slots), _) => among(parts, Part::record, |records| {
                let entries = self.fields(slots, &matching::fields(records), records.len(), depth.in_struct());
                entries.into_iter().map(Action::Struct).collect()
            }),
            (Form::Other, _) => vec![Action::Skip; parts.len()],
        }
    }
}

/// Plans for the parts in which `pick` finds something, and skips the others.
fn among<'a>(
    parts: &[Part<'a>],
    pick: fn(Part<'a>) -> Option<Part<'a>>,
    plan: impl FnOnce(&[Part<'a>]) -> Vec<Action>,
) -> Vec<Action> {
    let picked: Vec<Part<'a>> = parts.iter().copied().filter_map(pick).collect();
    let mut actions = plan(&picked).into_iter();
    parts.iter().map(|part| pick(*part).and_then(|_| actions.next()).unwrap_or(Action::Skip)).collect()
}

fn leaf_action(leaf: Leaf, part: Part<'_>, oldest: Part<'_>) -> Action {
    let holds = leaf.widen(Leaf::of(part)) == leaf;
    // An enum that became an integer reads like one with unknown numbers.
    let was_text = *oldest.kind == Type::String && matches!(part.kind, Type::Int32 | Type::Int64 | Type::UInt64);
    match (leaf, part.number()) {
        (Leaf::String | Leaf::Json, Some(number)) => Action::NumberAsText(number),
        (Leaf::Decimal { precision, scale }, Some(number)) if holds || number.precision.is_none() => {
            Action::Number { number, precision, scale }
        }
        (_, None) if leaf == Leaf::Json || (leaf == Leaf::String && was_text) => {
            Action::WriteJson(Box::new(part.kind.clone()))
        }
        (_, None) if holds && !has_nanos(&part) => Action::Convert,
        _ => Action::Skip,
    }
}

fn present<'a>(parts: &[Part<'a>]) -> Vec<Part<'a>> {
    parts.iter().copied().filter(|part| *part.kind != Type::Null).collect()
}

fn has_nanos(part: &Part<'_>) -> bool {
    matches!(part.kind, Type::Timestamp { unit: TimeUnit::Nanos, .. })
}

/// Parquet readers limit the depth of a schema. A list or map counts twice.
const FILE_NESTING_MAX: i16 = 64;
/// A struct takes three levels in the JSON of a table's metadata, of which a parser may read only 128.
const TABLE_NESTING_MAX: i16 = 32;
