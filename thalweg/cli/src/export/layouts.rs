//! Continues the key and value columns of a directory or a table, and records what each of them holds.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thalweg_schema::columns::stored::{Findings, Form, Origin, Role, Slot, Target};
use thalweg_schema::columns::{Layout, Leaf};

use super::decoding::{Layouts, Subject, Subjects, Typed};

/// What the types of the columns do not tell. It is stored as JSON in a file's footer or a table's properties.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Legend {
    /// Counts the runs that wrote files to a directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<u64>,
    pub key: Option<Choice>,
    pub value: Option<Choice>,
    /// By the id of a column: its role, and the schema id and name of its field.
    columns: BTreeMap<i32, (Role, Option<(i32, String)>)>,
}

/// Where the columns of keys or values come from.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Choice {
    pub subject: String,
    pub message: Option<String>,
}

/// The columns of new files.
pub(super) struct Continued {
    /// Of the keys and then the values.
    pub slots: Vec<Slot>,
    /// `None` without subjects.
    pub layouts: Option<Layouts>,
    pub findings: Findings,
}

impl Legend {
    pub(super) fn parse(text: Option<&str>) -> Result<Legend, String> {
        text.map_or_else(|| Ok(Legend::default()), serde_json::from_str)
            .map_err(|error| format!("its {LEGEND_KEY} is damaged, or from a later release: {error}"))
    }

    /// Gives `slots` their roles and origins.
    pub(super) fn explain(&self, slots: &mut [Slot]) {
        for slot in slots {
            slot.visit(&mut |slot| {
                let Some((role, origin)) = self.columns.get(&slot.id).cloned() else { return };
                slot.role = Some(role);
                slot.origin = origin.map(|(schema_id, field)| Origin { schema_id, field });
            });
        }
    }

    /// The text that replaces this legend.
    pub(super) fn next(mut self, slots: &mut [Slot], subjects: Option<&Subjects>) -> String {
        self.key = subjects.and_then(|all| all.key.as_ref()).map(|subject| subject.choice.clone()).or(self.key);
        self.value = subjects.and_then(|all| all.value.as_ref()).map(|subject| subject.choice.clone()).or(self.value);
        self.columns.clear();
        for slot in slots {
            slot.visit(&mut |slot| {
                let origin = slot.origin.clone().map(|origin| (origin.schema_id, origin.field));
                self.columns.extend(slot.role.map(|role| (slot.id, (role, origin))));
            });
        }
        serde_json::to_string(&self).expect("a legend has only numbers and strings")
    }
}

impl Continued {
    /// `stored` holds the top-level columns. `subjects` is `None` without `--decode`.
    pub(super) fn new(stored: &[Slot], subjects: Option<&Subjects>, target: Target) -> Continued {
        let mut next = Continued { slots: Vec::new(), layouts: None, findings: Findings::default() };
        let Some(subjects) = subjects else {
            if is_typed(stored, "value") {
                next.findings.conflicts.push("value was written with --decode, which this command lacks".to_owned());
            }
            next.fixed(stored, Slot::leaf("key", Leaf::Bytes));
            next.fixed(stored, Slot::leaf("value", Leaf::Bytes));
            return next;
        };
        if is_bytes(stored, "value") {
            next.findings.conflicts.push("value was written without --decode, which this command has".to_owned());
        }
        let key = match &subjects.key {
            Some(subject) if is_bytes(stored, "key") => {
                if subject.is_given {
                    next.findings.conflicts.push("key holds bytes, so --key-subject cannot apply".to_owned());
                }
                None
            }
            Some(subject) => Some(next.typed(stored, "key", Some(subject), target)),
            None => is_typed(stored, "key").then(|| next.typed(stored, "key", None, target)),
        };
        if key.is_none() {
            next.fixed(stored, Slot::leaf("key", Leaf::Bytes));
        }
        let value = next.typed(stored, "value", subjects.value.as_ref(), target);
        next.layouts = Some(Layouts { key, value });
        next
    }

    fn typed(&mut self, stored: &[Slot], name: &str, subject: Option<&Subject>, target: Target) -> Typed {
        let versions = subject.map(|subject| subject.versions.as_slice()).unwrap_or_default();
        let further = format!("{name}__");
        let is_own = |slot: &&Slot| match &slot.origin {
            Some(origin) => origin.field == name,
            None => slot.name == name || slot.name.starts_with(&further),
        };
        let mut slots: Vec<Slot> = stored.iter().filter(is_own).cloned().collect();
        let (layout, findings) = Layout::continuing(name, versions, &mut slots, target);
        self.slots.extend(slots);
        self.findings.remarks.extend(findings.remarks);
        self.findings.conflicts.extend(findings.conflicts);
        for extra in Layout::extra_slots(name) {
            self.fixed(stored, extra);
        }
        let json_schemas = subject.map(|subject| subject.json_schemas.clone()).unwrap_or_default();
        Typed { layout: Arc::new(layout), json_schemas }
    }

    fn fixed(&mut self, stored: &[Slot], wanted: Slot) {
        let found = stored.iter().find(|slot| slot.name == wanted.name);
        if found.is_some_and(|slot| slot.form != wanted.form) {
            self.findings.conflicts.push(format!("{} has another type than the export writes", wanted.name));
        }
        self.slots.push(Slot { id: found.map_or(0, |slot| slot.id), ..wanted });
    }
}

fn is_typed(stored: &[Slot], name: &str) -> bool {
    let schema_id = format!("{name}_schema_id");
    stored.iter().any(|slot| slot.name == schema_id || slot.origin.as_ref().is_some_and(|origin| origin.field == name))
}

fn is_bytes(stored: &[Slot], name: &str) -> bool {
    !is_typed(stored, name) && stored.iter().any(|slot| slot.name == name && slot.form == Form::Leaf(Leaf::Bytes))
}

pub(super) const LEGEND_KEY: &str = "thalweg.columns";
