//! Gives each field of a struct its columns: the stored ones first, and a new one for what they cannot hold.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::Leaf;
use super::matching::{History, Member, Part};
use super::merge::{Action, Depth, Merger, Plan, Source};
use super::naming::{Names, Owner, owners};
use super::stored::{Origin, Slot, Target};
use crate::{Type, Value};

/// For each version, how it fills each column.
type Entries = Vec<Vec<(Source, Plan)>>;

/// A field while its columns are chosen.
struct Placing<'a> {
    history: &'a History<'a>,
    /// The versions of the field that no column holds completely yet.
    pending: Vec<&'a Member<'a>>,
    /// The name of its first column.
    column: Option<String>,
}

impl Merger {
    /// `depth` is that of the fields.
    pub(super) fn fields(
        &mut self,
        slots: &mut Vec<Slot>,
        histories: &[History<'_>],
        version_count: usize,
        depth: Depth,
    ) -> Entries {
        // A row is no struct.
        let is_struct = depth.definition > 0;
        self.field_count += if is_struct { histories.len() } else { 0 };
        let first = self.chunks.len();
        let mut entries: Entries = vec![Vec::new(); version_count];
        let mut fields: Vec<Placing<'_>> = histories.iter().map(Placing::new).collect();
        let owners = owners(slots, histories, self.target);
        let mut names = Names::new(slots, histories);
        if self.target == Target::Table {
            rename(slots, &owners, histories, &mut names);
        }
        for (slot, owner) in slots.iter_mut().zip(&owners) {
            self.stored_column(slot, *owner, &mut fields, &mut entries, depth);
        }
        let earlier: BTreeMap<usize, String> = slots
            .iter()
            .zip(&owners)
            .rev()
            .filter_map(|(slot, owner)| Some((owner.earlier?, slot.name.clone())))
            .collect();
        // The fields of the newest version choose their names first.
        let mut unplaced: Vec<usize> = (0..fields.len()).filter(|at| !fields[*at].pending.is_empty()).collect();
        unplaced.sort_by_key(|at| Reverse(fields[*at].history.newest().version));
        let mut chosen = BTreeMap::new();
        for at in unplaced {
            let name = match &fields[at].column {
                Some(column) => names.numbered(&format!("{column}__")),
                None => names.unique(fields[at].history.newest().name),
            };
            if let Some(column) = &fields[at].column {
                self.remark(column, &format!("cannot hold its field's new type; such values are in {name}"));
            } else if let Some(column) = earlier.get(&at) {
                self.remark(column, &format!("was renamed; earlier files keep that name, and new ones have {name}"));
            }
            chosen.insert(at, name);
        }
        for (at, name) in chosen {
            slots.extend(self.new_columns(&name, &mut fields[at], &mut names, &mut entries, depth));
        }
        // Parquet cannot store a struct without fields.
        if is_struct && self.chunks.len() == first {
            let mut slot = Slot::leaf(&names.unique("_empty"), Leaf::Bool);
            self.column(&mut slot, None, &mut entries, depth);
            slots.push(slot);
        }
        entries
    }

    fn stored_column(
        &mut self,
        slot: &mut Slot,
        owner: Owner,
        fields: &mut [Placing<'_>],
        entries: &mut Entries,
        depth: Depth,
    ) {
        if let Some((earlier, _)) = owner.earlier.zip(owner.next).filter(|(earlier, next)| earlier != next) {
            let now = fields[earlier].history.newest().name;
            let column = self.path_of(&slot.name);
            self.findings
                .conflicts
                .push(format!("{column} holds what is now {now}, and another field has taken its name"));
        }
        let field = owner.next.map(|at| &mut fields[at]);
        if slot.is_written(self.target) {
            self.column(slot, field, entries, depth);
        } else if let Some(field) = field.filter(|field| !field.pending.is_empty())
            && !self.column(slot, Some(field), entries, depth)
        {
            let conflict = format!("{} has a type that cannot hold the field of that name", self.path_of(&slot.name));
            self.findings.conflicts.push(conflict);
        }
    }

    /// The second is for decimals and zoned timestamps, of which the first may not hold all.
    fn new_columns(
        &mut self,
        name: &str,
        field: &mut Placing<'_>,
        names: &mut Names,
        entries: &mut Entries,
        depth: Depth,
    ) -> Vec<Slot> {
        let mut slots = Vec::new();
        for as_text in [false, true] {
            if !field.pending.is_empty() && self.chunks.len() < LEAVES_MAX {
                let name = if as_text { names.unique(&format!("{name}__text")) } else { name.to_owned() };
                let mut slot = self.sketch(&name, &field.parts(), as_text, depth);
                self.column(&mut slot, Some(field), entries, depth);
                slots.push(slot);
            }
        }
        for member in &field.pending {
            entries[member.version].push((source(member), Plan { chunks: 0..0, action: Action::Refuse }));
        }
        slots
    }

    /// Adds the column to each version's entries. Returns whether it takes any value.
    fn column(
        &mut self,
        slot: &mut Slot,
        field: Option<&mut Placing<'_>>,
        entries: &mut Entries,
        depth: Depth,
    ) -> bool {
        let first = self.chunks.len();
        self.path.push(slot.name.clone());
        let plans = self.fill(slot, &field.as_ref().map(|field| field.parts()).unwrap_or_default(), depth);
        self.path.pop();
        let takes_any = plans.iter().any(|plan| !matches!(plan.action, Action::Skip));
        let null = (Source::Default(Value::Null), Plan { chunks: first..self.chunks.len(), action: Action::Null });
        let mut column = vec![null; entries.len()];
        if let Some(field) = field {
            let newest = field.history.newest();
            slot.origin = Some(Origin { schema_id: newest.part.schema_id, field: newest.name.to_owned() });
            field.column.get_or_insert_with(|| slot.name.clone());
            for (member, plan) in std::mem::take(&mut field.pending).into_iter().zip(plans) {
                if !plan.is_complete() {
                    field.pending.push(member);
                }
                // A default is for records from before the field existed, not from after its removal.
                if let Some(default) = member.default.filter(|_| member.version == newest.version) {
                    for version in (0..newest.version).filter(|version| !field.history.has(*version)) {
                        column[version] = (Source::Default(default.clone()), plan.clone());
                    }
                }
                column[member.version] = (source(member), plan);
            }
        }
        entries.iter_mut().zip(column).for_each(|(entries, entry)| entries.push(entry));
        takes_any
    }

    fn remark(&mut self, column: &str, what: &str) {
        let remark = format!("{} {what}", self.path_of(column));
        self.findings.remarks.push(remark);
    }

    fn path_of(&self, column: &str) -> String {
        self.path.iter().map(String::as_str).chain([column]).collect::<Vec<_>>().join(".")
    }
}

impl<'a> Placing<'a> {
    /// A field that can only be null gets no column yet, because that would fix its type.
    fn new(history: &'a History<'a>) -> Placing<'a> {
        let pending = history.0.iter().filter(|member| *member.part.kind != Type::Null).collect();
        Placing { history, pending, column: None }
    }

    fn parts(&self) -> Vec<Part<'a>> {
        self.pending.iter().map(|member| member.part).collect()
    }
}

/// Only a change of the field's name renames a column, so a name that a user gave it stays until then.
fn rename(slots: &mut [Slot], owners: &[Owner], histories: &[History<'_>], names: &mut Names) {
    let mut renamed = Vec::new();
    for (slot, owner) in slots.iter_mut().zip(owners) {
        let (Some(origin), Some(at)) = (&slot.origin, owner.next) else { continue };
        let name = histories[at].newest().name;
        if origin.field != name {
            let suffix = slot.name.strip_prefix(&origin.field).filter(|suffix| suffix.starts_with("__"));
            let wanted = format!("{name}{}", suffix.unwrap_or_default());
            names.release(&slot.name);
            renamed.push((slot, wanted));
        }
    }
    for (slot, wanted) in renamed {
        slot.name = names.unique(&wanted);
    }
}

fn source(member: &Member<'_>) -> Source {
    member.position.map_or(Source::Whole, Source::Field)
}

/// A stored struct cannot turn into JSON text above [`Type::COLUMNS_MAX`], as a new one does. It stops growing here.
const LEAVES_MAX: usize = 4 * Type::COLUMNS_MAX;
