//! Joins writes that were decided on the same state into one change.

use std::collections::BTreeSet;

use thalweg_proto::v1::SchemaEntry;
use thalweg_proto::v1::schema_entry::Kind;

use super::{Catalog, Digest, Plan, Write};

/// Holds one write of any kind, or registrations that cannot affect each other's decisions.
pub(in crate::server) struct Batch {
    pub entries: Vec<SchemaEntry>,
    /// Includes the ids of this batch.
    pub last_id: i32,
    subjects: BTreeSet<String>,
    /// Of the schemas that this batch adds.
    ids: BTreeSet<i32>,
    digests: BTreeSet<Digest>,
    bytes: usize,
    is_closed: bool,
}

impl Batch {
    pub(crate) fn new(catalog: &Catalog) -> Batch {
        Batch {
            entries: Vec::new(),
            last_id: catalog.last_id,
            subjects: BTreeSet::new(),
            ids: BTreeSet::new(),
            digests: BTreeSet::new(),
            bytes: 0,
            is_closed: false,
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Admits no more writes.
    pub(crate) fn close(&mut self) {
        self.is_closed = true;
    }

    /// False if the write must be decided again after this batch.
    pub(crate) fn add(&mut self, write: &Write, plan: &Plan) -> bool {
        let is_first = self.entries.is_empty();
        let Write::Register(registration) = write else {
            // Closing even a batch that it cannot join makes it the first write of the next one.
            self.close();
            if is_first {
                self.entries.clone_from(&plan.entries);
            }
            return is_first;
        };
        let content = &registration.content;
        let new_id = plan.entries.iter().find_map(|entry| match &entry.kind {
            Some(Kind::Schema(record)) => Some(record.id),
            _ => None,
        });
        let names = content.references.iter().map(|other| other.name.len() + other.subject.len() + OVERHEAD_BYTES);
        let bytes = content.text.len() + names.sum::<usize>() + registration.subject.len() + OVERHEAD_BYTES;
        let collides = self.subjects.contains(&registration.subject)
            || new_id.is_some_and(|id| self.ids.contains(&id) || self.digests.contains(&content.digest));
        if collides || (!is_first && self.bytes + bytes > BYTES_MAX) {
            return false;
        }
        self.subjects.insert(registration.subject.clone());
        if let Some(id) = new_id {
            self.ids.insert(id);
            self.digests.insert(content.digest);
            self.last_id = self.last_id.max(id);
        }
        self.bytes += bytes;
        self.entries.extend_from_slice(&plan.entries);
        self.is_closed = self.subjects.len() >= WRITES_MAX;
        true
    }
}

/// Both lie well below the coordinators' limits for one change.
const BYTES_MAX: usize = 1 << 20;
const WRITES_MAX: usize = 1_000;
/// More than the numbers, digest and framing of a registration or reference take.
const OVERHEAD_BYTES: usize = 100;
