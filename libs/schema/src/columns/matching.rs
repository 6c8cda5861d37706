//! Finds the fields, or the branches of a union, that are the same in different versions.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;

use super::Leaf;
use super::conversion::Conversion;
use super::hint::{Hint, Meaning, Number};
use super::stored::Target;
use crate::{TimeUnit, Type, Value};

/// The type that one version has at some place.
#[derive(Clone, Copy)]
pub(super) struct Part<'a> {
    pub schema_id: i32,
    pub kind: &'a Type,
    pub hint: &'a Hint,
}

/// A field or a branch in one version.
pub(super) struct Member<'a> {
    /// An index into the parts that were matched.
    pub version: usize,
    /// In the version's record. `None` if the member is the version's whole value.
    pub position: Option<usize>,
    pub name: &'a str,
    pub aliases: Vec<&'a str>,
    number: Option<u32>,
    pub default: Option<&'a Value<'static>>,
    pub part: Part<'a>,
}

/// One member through the versions that have it, oldest first. Never empty.
pub(super) struct History<'a>(pub Vec<Member<'a>>);

impl<'a> Part<'a> {
    pub(super) fn is_union(&self) -> bool {
        self.hint.meaning == Meaning::Union
    }

    pub(super) fn number(&self) -> Option<Number> {
        if let Meaning::Number(number) = self.hint.meaning { Some(number) } else { None }
    }

    /// Spark refuses every query of a table that has a column of Iceberg's type `time`.
    pub(super) fn conversion(&self, target: Target) -> Option<Conversion> {
        if let Meaning::Time(conversion) = self.hint.meaning {
            return Some(conversion);
        }
        (*self.kind == Type::Time && target == Target::Table).then_some(Conversion::TimeAsText(TimeUnit::Micros))
    }

    pub(super) fn element(self) -> Option<Part<'a>> {
        if let Type::List(kind) = self.kind { Some(self.inner(0, kind)) } else { None }
    }

    pub(super) fn map_value(self) -> Option<Part<'a>> {
        if let Type::Map(kind) = self.kind { Some(self.inner(0, kind)) } else { None }
    }

    pub(super) fn record(self) -> Option<Part<'a>> {
        matches!(self.kind, Type::Record(_)).then_some(self)
    }

    pub(super) fn as_member(self, version: usize, name: &'a str) -> Member<'a> {
        Member { version, position: None, name, aliases: Vec::new(), number: None, default: None, part: self }
    }

    fn inner(self, position: usize, kind: &'a Type) -> Part<'a> {
        Part { schema_id: self.schema_id, kind, hint: self.hint.part(position) }
    }

    fn members(self, version: usize) -> Vec<Member<'a>> {
        let Type::Record(fields) = self.kind else { return Vec::new() };
        let members = fields.iter().enumerate().map(|(position, field)| {
            let part = self.inner(position, &field.kind);
            // A branch goes by its full name while another has the same short one.
            let full_name = part.hint.names().get(1).filter(|_| self.is_union());
            Member {
                version,
                position: Some(position),
                name: &field.name,
                aliases: field.aliases.iter().chain(full_name).map(String::as_str).collect(),
                number: field.number.filter(|_| self.hint.meaning != Meaning::Positional),
                default: (field.default != Value::Null).then_some(&field.default),
                part,
            }
        });
        members.collect()
    }
}

impl<'a> History<'a> {
    pub(super) fn newest(&self) -> &Member<'a> {
        self.0.last().expect("a history is never empty")
    }

    pub(super) fn has(&self, version: usize) -> bool {
        self.0.binary_search_by_key(&version, |member| member.version).is_ok()
    }
}

pub(super) fn fields<'a>(records: &[Part<'a>]) -> Vec<History<'a>> {
    histories(records.iter().enumerate().map(|(version, part)| part.members(version)).collect())
}

/// A type that is no union counts as a union of one branch. All types before the first union are the same branch,
/// because they shared a column until then.
pub(super) fn branches<'a>(parts: &[Part<'a>]) -> Vec<History<'a>> {
    let first_union = parts.iter().position(Part::is_union).unwrap_or(0);
    let offered = parts.get(first_union).filter(|part| part.is_union()).map(|part| part.members(0)).unwrap_or_default();
    let versions = parts.iter().enumerate().map(|(version, part)| {
        if part.is_union() {
            return part.members(version);
        }
        let names = parts[version.max(first_union.saturating_sub(1))].hint.names();
        let own = names.first().map_or("value", String::as_str);
        let mut readers = [own].into_iter().chain(promotions(own).iter().copied());
        let read_as = readers.find(|name| version < first_union && offered.iter().any(|branch| branch.name == *name));
        let aliases = names.iter().skip(1).map(String::as_str).collect();
        vec![Member { aliases, ..part.as_member(version, read_as.unwrap_or(own)) }]
    });
    histories(versions.collect())
}

/// Source: "Schema Resolution" in the Avro specification.
fn promotions(name: &str) -> &'static [&'static str] {
    match name {
        "int" => &["long", "double", "float"],
        "long" | "float" => &["double", "float"],
        "string" => &["bytes"],
        "bytes" => &["string"],
        _ => &[],
    }
}

/// In the order of first appearance. A name decides before a number or an alias, so no two histories have the same
/// newest name. A later version never changes the matches of earlier ones.
fn histories(versions: Vec<Vec<Member<'_>>>) -> Vec<History<'_>> {
    let mut histories: Vec<History<'_>> = Vec::new();
    // Earlier names and aliases too.
    let mut by_name: BTreeMap<&str, usize> = BTreeMap::new();
    // Only of the previous version: a number that returns under another name is another field.
    let mut by_number: BTreeMap<u32, usize> = BTreeMap::new();
    let mut is_renumbered = false;
    for members in versions {
        let newest = |index: usize| histories[index].newest();
        let named = |name: &str| by_name.get(name).copied();
        let mut found: Vec<Option<usize>> = members
            .iter()
            .map(|member| named(member.name).filter(|index| newest(*index).name == member.name))
            .collect();
        let mut taken = BTreeSet::new();
        for found in &mut found {
            *found = found.filter(|index| taken.insert(*index));
        }
        let numbers: BTreeSet<u32> = members.iter().filter_map(|member| member.number).collect();
        // Once a field has taken over the number of another, as when numbers are positions, they identify nothing.
        is_renumbered |= members.iter().zip(&found).any(|(member, found)| {
            let moved = found.and_then(|index| newest(index).number).zip(member.number);
            moved.is_some_and(|(old, new)| old != new && (numbers.contains(&old) || by_number.contains_key(&new)))
        });
        for (member, found) in members.iter().zip(&mut found).filter(|(_, found)| found.is_none()) {
            let numbered = member.number.and_then(|number| by_number.get(&number).copied());
            let numbered = numbered.filter(|index| !is_renumbered && are_alike(newest(*index).part, member.part));
            let announced = named(member.name).filter(|index| {
                newest(*index).version + 1 == member.version && newest(*index).aliases.contains(&member.name)
            });
            let aliased = member.aliases.iter().copied().filter_map(named);
            *found = numbered.into_iter().chain(aliased).chain(announced).find(|index| taken.insert(*index));
        }
        by_number.clear();
        for (member, found) in members.into_iter().zip(found) {
            let index = found.unwrap_or_else(|| {
                histories.push(History(Vec::new()));
                histories.len() - 1
            });
            by_number.extend(member.number.map(|number| (number, index)));
            by_name.insert(member.name, index);
            for &alias in &member.aliases {
                by_name.entry(alias).or_insert(index);
            }
            histories[index].0.push(member);
        }
    }
    histories
}

/// A field with both a new name and an unrelated type replaces the old one.
fn are_alike(old: Part<'_>, new: Part<'_>) -> bool {
    discriminant(old.kind) == discriminant(new.kind) || Leaf::holding(&[old, new], false) != Leaf::Json
}
