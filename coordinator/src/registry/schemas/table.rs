//! The stored entries of the schema registry.

use prost::Message;
use thalweg_proto::v1::schema_entry::Kind;
use thalweg_proto::v1::{SchemaEntry, SchemaHead, SchemaRecord, SchemaVersionRecord, record};

use crate::registry::persistent::{Map, shrink, upsert};
use crate::registry::state::ReplayError;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct SchemaTable {
    /// `None` before the first change.
    pub(in crate::registry) head: Option<SchemaHead>,
    /// These entries stay encoded: they take less memory, and share no buffer with a message.
    schemas: Map<i32, Box<[u8]>>,
    settings: Map<String, Box<[u8]>>,
    /// By subject, in ascending order. No list is empty.
    versions: Map<String, Vec<Version>>,
    entry_count: usize,
    /// The sum of the encoded lengths of the entries.
    bytes: usize,
    /// The digest of each permanently deleted schema.
    deleted: Map<i32, Digest>,
}

pub(super) type Digest = [u8; 32];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Version {
    number: i32,
    id: i32,
    is_soft_deleted: bool,
}

impl Version {
    fn to_entry(self, subject: &str) -> SchemaEntry {
        let Version { number, id, is_soft_deleted } = self;
        let record = SchemaVersionRecord { subject: subject.to_owned(), version: number, id, is_soft_deleted };
        SchemaEntry { kind: Some(Kind::Version(record)), is_removed: false }
    }
}

impl SchemaTable {
    pub(in crate::registry) fn replay(&mut self, entry: &SchemaEntry) -> Result<(), ReplayError> {
        let kind = entry.kind.as_ref().ok_or(ReplayError::UnknownKind)?;
        if let Some(length) = self.stored_length(kind) {
            self.entry_count -= 1;
            self.bytes -= length;
        }
        if !entry.is_removed {
            self.entry_count += 1;
            self.bytes += entry.encoded_len();
        }
        match kind {
            Kind::Schema(schema) => {
                match Digest::try_from(&schema.digest[..]) {
                    Ok(digest) if entry.is_removed => self.deleted.insert_mut(schema.id, digest),
                    Ok(_) | Err(_) => {
                        self.deleted.remove_mut(&schema.id);
                    }
                }
                store(&mut self.schemas, schema.id, entry);
            }
            Kind::Version(record) if entry.is_removed => {
                shrink(&mut self.versions, record.subject.as_str(), |versions| {
                    versions.retain(|version| version.number != record.version);
                    versions.is_empty()
                });
            }
            Kind::Version(record) => {
                let new = Version { number: record.version, id: record.id, is_soft_deleted: record.is_soft_deleted };
                upsert(&mut self.versions, record.subject.as_str(), |versions| match search(versions, new.number) {
                    Ok(at) => versions[at] = new,
                    Err(at) => {
                        versions.reserve_exact(1);
                        versions.insert(at, new);
                    }
                });
            }
            Kind::Settings(settings) => store(&mut self.settings, settings.subject.clone(), entry),
        }
        Ok(())
    }

    /// The encoded length of the stored entry with the same key.
    fn stored_length(&self, kind: &Kind) -> Option<usize> {
        match kind {
            Kind::Schema(schema) => self.schemas.get(&schema.id).map(|encoded| encoded.len()),
            Kind::Version(record) => {
                let versions = self.versions.get(&record.subject)?;
                let at = search(versions, record.version).ok()?;
                Some(versions[at].to_entry(&record.subject).encoded_len())
            }
            Kind::Settings(settings) => self.settings.get(&settings.subject).map(|encoded| encoded.len()),
        }
    }

    /// Whether an entry with the same key is stored.
    pub(crate) fn contains(&self, kind: &Kind) -> bool {
        self.stored_length(kind).is_some()
    }

    pub(crate) fn entry_count(&self) -> usize {
        self.entry_count
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Schemas come before the versions that name them. Without the digests of deleted schemas.
    pub(crate) fn entries(&self) -> impl Iterator<Item = SchemaEntry> + Send {
        let schemas = self.schemas.values().map(|encoded| decode(encoded));
        let versions =
            self.versions.iter().flat_map(|(subject, all)| all.iter().map(move |version| version.to_entry(subject)));
        schemas.chain(versions).chain(self.settings.values().map(|encoded| decode(encoded)))
    }

    /// Of the schema that has this id, or had it.
    pub(super) fn digest(&self, id: i32) -> Option<Digest> {
        match self.schemas.get(&id).and_then(|encoded| decode(encoded).kind) {
            Some(Kind::Schema(schema)) => Digest::try_from(&schema.digest[..]).ok(),
            Some(_) | None => self.deleted.get(&id).copied(),
        }
    }

    /// The lowest id of a deleted schema, if more than `count_max` are remembered.
    pub(super) fn excess_deletion(&self, count_max: usize) -> Option<i32> {
        self.deleted.keys().next().copied().filter(|_| self.deleted.size() > count_max)
    }

    pub(in crate::registry) fn records(&self) -> impl Iterator<Item = record::Kind> {
        let deleted = self.deleted.iter().map(|(id, digest)| removal(*id, digest));
        let entries = self.entries().chain(deleted).map(record::Kind::SchemaEntry);
        entries.chain(self.head.map(record::Kind::SchemaHead))
    }
}

pub(super) fn removal(id: i32, digest: &[u8]) -> SchemaEntry {
    let schema = SchemaRecord { id, digest: digest.to_vec().into(), ..SchemaRecord::default() };
    SchemaEntry { kind: Some(Kind::Schema(schema)), is_removed: true }
}

fn search(versions: &[Version], number: i32) -> Result<usize, usize> {
    versions.binary_search_by_key(&number, |version| version.number)
}

fn store<K: Ord + Clone>(map: &mut Map<K, Box<[u8]>>, key: K, entry: &SchemaEntry) {
    if entry.is_removed {
        map.remove_mut(&key);
    } else {
        map.insert_mut(key, entry.encode_to_vec().into_boxed_slice());
    }
}

fn decode(encoded: &[u8]) -> SchemaEntry {
    SchemaEntry::decode(encoded).expect("the table encoded this entry")
}
