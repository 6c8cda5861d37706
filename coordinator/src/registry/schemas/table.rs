//! The stored entries of the schema registry.

use prost::Message;
use thalweg_proto::extension::ExtendedRecord;
use thalweg_proto::v1::{SchemaEntry, SchemaHead, SchemaRecord, record, schema_entry};

use crate::registry::persistent::Map;
use crate::registry::state::ReplayError;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct SchemaTable {
    /// `None` before the first change.
    pub(in crate::registry) head: Option<SchemaHead>,
    /// Entries stay encoded: they take less memory, and share no buffer with a message.
    entries: Map<Key, Box<[u8]>>,
    /// The sum of the lengths in `entries`.
    bytes: usize,
    /// The digest of each permanently deleted schema.
    deleted: Map<i32, Digest>,
}

pub(super) type Digest = [u8; 32];

/// Schemas sort before the versions that name them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Schema(i32),
    Version(Box<str>, i32),
    Settings(Box<str>),
}

impl Key {
    fn of(kind: &schema_entry::Kind) -> Key {
        match kind {
            schema_entry::Kind::Schema(schema) => Key::Schema(schema.id),
            schema_entry::Kind::Version(version) => Key::Version(version.subject.as_str().into(), version.version),
            schema_entry::Kind::Settings(settings) => Key::Settings(settings.subject.as_str().into()),
        }
    }
}

impl SchemaTable {
    pub(in crate::registry) fn replay(&mut self, entry: &SchemaEntry) -> Result<(), ReplayError> {
        let kind = entry.kind.as_ref().ok_or(ReplayError::UnknownKind)?;
        if let schema_entry::Kind::Schema(schema) = kind {
            match Digest::try_from(&schema.digest[..]) {
                Ok(digest) if entry.is_removed => self.deleted.insert_mut(schema.id, digest),
                Ok(_) | Err(_) => {
                    self.deleted.remove_mut(&schema.id);
                }
            }
        }
        let key = Key::of(kind);
        self.bytes -= self.entries.get(&key).map_or(0, |stored| stored.len());
        if entry.is_removed {
            self.entries.remove_mut(&key);
        } else {
            let encoded = entry.encode_to_vec().into_boxed_slice();
            self.bytes += encoded.len();
            self.entries.insert_mut(key, encoded);
        }
        Ok(())
    }

    /// Whether an entry with the same key is stored.
    pub fn contains(&self, kind: &schema_entry::Kind) -> bool {
        self.entries.contains_key(&Key::of(kind))
    }

    pub fn entry_count(&self) -> usize {
        self.entries.size()
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Without the digests of deleted schemas.
    pub fn entries(&self) -> impl Iterator<Item = SchemaEntry> + Send {
        self.entries.values().map(|encoded| decode(encoded))
    }

    /// Of the schema that has this id, or had it.
    pub(super) fn digest(&self, id: i32) -> Option<Digest> {
        match self.entries.get(&Key::Schema(id)).and_then(|encoded| decode(encoded).kind) {
            Some(schema_entry::Kind::Schema(schema)) => Digest::try_from(&schema.digest[..]).ok(),
            Some(_) | None => self.deleted.get(&id).copied(),
        }
    }

    /// The lowest id of a deleted schema, if more than `count_max` are remembered.
    pub(super) fn excess_deletion(&self, count_max: usize) -> Option<i32> {
        self.deleted.keys().next().copied().filter(|_| self.deleted.size() > count_max)
    }

    pub(in crate::registry) fn records(&self) -> impl Iterator<Item = record::Kind> {
        let deleted = self.deleted.iter().map(|(id, digest)| removal(*id, digest));
        let entries = self.entries().chain(deleted).map(ExtendedRecord::SchemaEntry);
        entries.chain(self.head.map(ExtendedRecord::SchemaHead)).map(ExtendedRecord::into_kind)
    }
}

pub(super) fn removal(id: i32, digest: &[u8]) -> SchemaEntry {
    let schema = SchemaRecord { id, digest: digest.to_vec().into(), ..SchemaRecord::default() };
    SchemaEntry { kind: Some(schema_entry::Kind::Schema(schema)), is_removed: true }
}

fn decode(encoded: &[u8]) -> SchemaEntry {
    SchemaEntry::decode(encoded).expect("the table encoded this entry")
}
