//! Finds the fields that are the same field in different versions of a record, and names their columns.

use std::collections::{BTreeMap, BTreeSet};

use crate::Field;

/// One field through the versions that have it, oldest first. Never empty.
pub(super) struct History<'a>(pub Vec<Occurrence<'a>>);

pub(super) struct Occurrence<'a> {
    pub version: usize,
    /// Among the fields of that version.
    pub position: usize,
    pub field: &'a Field,
}

impl<'a> History<'a> {
    pub(super) fn newest(&self) -> &Occurrence<'a> {
        self.0.last().expect("a history is never empty")
    }
}

/// In the order of first appearance, so that a new version only adds columns at the end.
pub(super) fn histories<'a>(versions: &[&'a [Field]]) -> Vec<History<'a>> {
    let mut histories: Vec<History<'a>> = Vec::new();
    let mut by_number: BTreeMap<u32, usize> = BTreeMap::new();
    // Earlier names and aliases too.
    let mut by_name: BTreeMap<&str, usize> = BTreeMap::new();
    for (version, &fields) in versions.iter().enumerate() {
        let mut found: Vec<Option<usize>> = vec![None; fields.len()];
        let mut taken = BTreeSet::new();
        for rule in [Rule::Number, Rule::Name, Rule::Alias] {
            for (field, found) in fields.iter().zip(&mut found).filter(|(_, found)| found.is_none()) {
                let newest = |index: usize| histories[index].newest().field;
                let named = |name: &String| {
                    let index = *by_name.get(name.as_str())?;
                    // Two numbers mean two Protobuf fields, whatever their names are.
                    (field.number.is_none() || newest(index).number.is_none()).then_some(index)
                };
                let take = |index: &usize| taken.insert(*index);
                *found = match rule {
                    Rule::Number => field.number.and_then(|number| by_number.get(&number).copied()).filter(take),
                    Rule::Name => named(&field.name).filter(|index| newest(*index).name == field.name).filter(take),
                    Rule::Alias => field.aliases.iter().chain([&field.name]).filter_map(named).find(take),
                };
            }
        }
        for (position, (field, found)) in fields.iter().zip(found).enumerate() {
            let index = found.unwrap_or_else(|| {
                histories.push(History(Vec::new()));
                histories.len() - 1
            });
            histories[index].0.push(Occurrence { version, position, field });
            by_number.extend(field.number.map(|number| (number, index)));
            by_name.insert(&field.name, index);
            for alias in &field.aliases {
                by_name.entry(alias).or_insert(index);
            }
        }
    }
    histories
}

#[derive(Clone, Copy)]
enum Rule {
    Number,
    Name,
    Alias,
}

/// The newest names. SQL ignores case, so a name that repeats an earlier one gets the suffix `_2`, `_3` and so on.
pub(super) fn column_names(histories: &[History<'_>]) -> Vec<String> {
    let wanted = histories.iter().map(|history| history.newest().field.name.as_str());
    let wanted: Vec<&str> = wanted.map(|name| if name.is_empty() { "_" } else { name }).collect();
    let reserved: BTreeSet<String> = wanted.iter().map(|name| name.to_lowercase()).collect();
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    let unique = |name: &str| {
        let count = counts.entry(name.to_lowercase()).or_default();
        loop {
            *count += 1;
            if *count == 1 {
                return name.to_owned();
            }
            let numbered = format!("{name}_{count}");
            if !reserved.contains(&numbered.to_lowercase()) {
                return numbered;
            }
        }
    };
    wanted.into_iter().map(unique).collect()
}
