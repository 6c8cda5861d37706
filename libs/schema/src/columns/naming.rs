//! Finds the field that each stored column of a struct holds, and names new columns.

use std::collections::{BTreeMap, BTreeSet};

use super::matching::History;
use super::stored::{Slot, Target};

/// Indexes of histories.
#[derive(Clone, Copy)]
pub(super) struct Owner {
    /// The field that fills the column from now on.
    pub next: Option<usize>,
    /// The field that has filled it, if the registry still has the schema that tells.
    pub earlier: Option<usize>,
}

/// One for each slot. A table's column follows its field through a rename. A column of files stays with its name.
pub(super) fn owners(slots: &[Slot], histories: &[History<'_>], target: Target) -> Vec<Owner> {
    let (mut by_origin, mut by_any_name, mut by_name) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    for (index, history) in histories.iter().enumerate() {
        by_name.insert(history.newest().name, index);
        for member in &history.0 {
            by_origin.insert((member.part.schema_id, member.name), index);
            by_any_name.extend(member.aliases.iter().map(|alias| (*alias, index)));
            by_any_name.insert(member.name, index);
        }
    }
    let origins = slots.iter().map(|slot| slot.origin.as_ref());
    let traced: Vec<Option<usize>> =
        origins.map(|origin| by_origin.get(&(origin?.schema_id, origin?.field.as_str())).copied()).collect();
    let placed: BTreeSet<usize> = traced.iter().flatten().copied().collect();
    let spellings: BTreeMap<String, &str> =
        slots.iter().map(|slot| (slot.name.to_lowercase(), slot.name.as_str())).collect();
    let renamed = if target == Target::Files { renamed_since_stored(slots, histories) } else { BTreeMap::new() };

    let owners = slots.iter().zip(traced).map(|(slot, earlier)| {
        let earlier = earlier.or(renamed.get(slot.name.as_str()).copied());
        let field = slot.origin.as_ref().map_or(slot.name.as_str(), |origin| origin.field.as_str());
        let named = by_name.get(field).copied();
        let once_named = by_any_name.get(field).copied();
        let next = match target {
            Target::Table => {
                earlier.or(named.or(once_named.filter(|_| slot.origin.is_some())).filter(|at| !placed.contains(at)))
            }
            Target::Files => {
                let respelled = |at: &usize| histories[*at].newest().name.to_lowercase() == field.to_lowercase();
                let stem = name_before_suffix(field, &spellings).filter(|_| slot.origin.is_none());
                named.or(earlier.or(once_named).filter(respelled)).or(stem.and_then(|stem| by_name.get(stem).copied()))
            }
        };
        Owner { next, earlier }
    });
    owners.collect()
}

/// Files of release 0.3.0 do not record a column's field. They name it after the field's newest name at that time, so it is
/// the last of the field's names that such a column has. Returns those columns whose field has another name now.
fn renamed_since_stored<'a>(slots: &[Slot], histories: &[History<'a>]) -> BTreeMap<&'a str, usize> {
    let untraced: BTreeSet<&str> =
        slots.iter().filter(|slot| slot.origin.is_none()).map(|slot| slot.name.as_str()).collect();
    let renamed = histories.iter().enumerate().filter_map(|(index, history)| {
        let stored = history.0.iter().map(|member| member.name).rfind(|name| untraced.contains(name))?;
        (stored != history.newest().name).then_some((stored, index))
    });
    renamed.collect()
}

/// The field's name, if [`Names::unique`] made `column` from another.
fn name_before_suffix<'a>(column: &'a str, spellings: &BTreeMap<String, &str>) -> Option<&'a str> {
    let (stem, count) = column.rsplit_once('_')?;
    let has_twin = spellings.get(&stem.to_lowercase()).is_some_and(|twin| *twin != stem);
    (column == "_" || (has_twin && count.parse::<u32>().is_ok())).then_some(stem)
}

/// The names within one struct, in lower case because SQL ignores case.
pub(super) struct Names {
    taken: BTreeSet<String>,
    of_fields: BTreeSet<String>,
    /// The last number after each prefix.
    counts: BTreeMap<String, usize>,
}

impl Names {
    pub(super) fn new(slots: &[Slot], histories: &[History<'_>]) -> Names {
        Names {
            taken: slots.iter().map(|slot| slot.name.to_lowercase()).collect(),
            of_fields: histories.iter().map(|history| history.newest().name.to_lowercase()).collect(),
            counts: BTreeMap::new(),
        }
    }

    pub(super) fn release(&mut self, name: &str) {
        self.taken.remove(&name.to_lowercase());
    }

    /// `wanted`, or else with `_2`, `_3` and so on.
    pub(super) fn unique(&mut self, wanted: &str) -> String {
        let wanted = if wanted.is_empty() { "_" } else { wanted };
        if self.taken.insert(wanted.to_lowercase()) { wanted.to_owned() } else { self.numbered(&format!("{wanted}_")) }
    }

    /// Never the name of a field.
    pub(super) fn numbered(&mut self, prefix: &str) -> String {
        let count = self.counts.entry(prefix.to_lowercase()).or_insert(1);
        loop {
            *count += 1;
            let name = format!("{prefix}{count}");
            if !self.of_fields.contains(&name.to_lowercase()) && self.taken.insert(name.to_lowercase()) {
                return name;
            }
        }
    }
}
