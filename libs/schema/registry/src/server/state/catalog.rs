//! The stored entries with their indexes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use thalweg_proto::v1::schema_entry::Kind;
use thalweg_proto::v1::{SchemaEntry, SchemaPosition, SchemaVersionRecord};
use thalweg_schema::Format;
use thalweg_schema::limits::REFERENCES_MAX;
use thalweg_schema::naming::Guid;

use super::{Level, Mode, Settings};
use crate::client::{Reference, Version};
use crate::server::error::{Error, Result};

pub(in crate::server) type Digest = [u8; 32];

/// An id with its digest. After a restore, an import can give an id to another schema.
pub(in crate::server) type Key = (i32, Digest);

/// Direct and indirect references by name, each before those that use it.
pub(in crate::server) type Sources = Vec<(String, Arc<Content>)>;

#[derive(Clone)]
pub(in crate::server) struct Content {
    pub format: Format,
    pub text: Box<str>,
    pub references: Box<[Reference]>,
    pub digest: Digest,
    /// The one that is served: that of the registry from which the schema was copied, or else the derived one.
    pub guid: Guid,
    pub derived_guid: Guid,
}

/// One version of a subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::server) struct Versioned {
    pub version: i32,
    pub id: i32,
    pub is_deleted: bool,
}

#[derive(Default)]
pub(in crate::server) struct Catalog {
    pub position: SchemaPosition,
    pub last_id: i32,
    schemas: BTreeMap<i32, Arc<Content>>,
    /// Versions are in ascending order, and no list is empty.
    subjects: BTreeMap<Arc<str>, Vec<Versioned>>,
    /// The empty subject has those of the whole registry.
    settings: BTreeMap<String, Settings>,
    /// The start of a digest, and the id.
    digests: BTreeSet<(u64, i32)>,
    guids: BTreeSet<(Guid, i32)>,
    /// Whether the version is soft-deleted, by id, subject and version.
    uses: BTreeMap<(i32, Arc<str>, i32), bool>,
    /// For a subject, each referenced version with the id of the schema that references it.
    referrers: BTreeMap<String, BTreeSet<(i32, i32)>>,
    text_bytes: usize,
}

impl Catalog {
    /// Copies what it keeps, so that the entry's buffer can be freed. Entries of different keys may come in any order.
    pub(crate) fn apply(&mut self, entry: &SchemaEntry) {
        match &entry.kind {
            Some(Kind::Schema(record)) if entry.is_removed => self.remove_schema(record.id),
            Some(Kind::Schema(record)) => self.set_schema(record.id, Arc::new(Content::from_record(record))),
            Some(Kind::Version(record)) => self.apply_version(record, entry.is_removed),
            Some(Kind::Settings(record)) if entry.is_removed => drop(self.settings.remove(&record.subject)),
            Some(Kind::Settings(record)) => {
                self.settings.insert(record.subject.clone(), Settings::from_record(record));
            }
            None => {}
        }
    }

    pub(crate) fn set_schema(&mut self, id: i32, content: Arc<Content>) {
        self.remove_schema(id);
        self.guids.extend([(content.guid, id), (content.derived_guid, id)]);
        self.text_bytes += content.text.len();
        self.digests.insert((prefix(&content.digest), id));
        for reference in &content.references {
            self.referrers.entry(reference.subject.clone()).or_default().insert((reference.version, id));
        }
        self.schemas.insert(id, content);
    }

    fn remove_schema(&mut self, id: i32) {
        let Some(content) = self.schemas.remove(&id) else { return };
        self.guids.remove(&(content.guid, id));
        self.guids.remove(&(content.derived_guid, id));
        self.text_bytes -= content.text.len();
        self.digests.remove(&(prefix(&content.digest), id));
        for reference in &content.references {
            let Some(referrers) = self.referrers.get_mut(&reference.subject) else { continue };
            referrers.remove(&(reference.version, id));
            if referrers.is_empty() {
                self.referrers.remove(&reference.subject);
            }
        }
    }

    fn apply_version(&mut self, record: &SchemaVersionRecord, is_removed: bool) {
        let known = self.subjects.get_key_value(record.subject.as_str());
        let subject = known.map_or_else(|| Arc::from(record.subject.as_str()), |(name, _)| Arc::clone(name));
        let versions = self.subjects.entry(Arc::clone(&subject)).or_insert_with(|| Vec::with_capacity(1));
        let at = versions.partition_point(|other| other.version < record.version);
        if versions.get(at).is_some_and(|other| other.version == record.version) {
            self.uses.remove(&(versions.remove(at).id, Arc::clone(&subject), record.version));
        }
        if !is_removed {
            let is_deleted = record.is_soft_deleted;
            versions.insert(at, Versioned { version: record.version, id: record.id, is_deleted });
            self.uses.insert((record.id, subject, record.version), is_deleted);
        } else if versions.is_empty() {
            self.subjects.remove(&subject);
        }
    }

    /// Whether the entry has taken effect.
    pub(crate) fn shows(&self, entry: &SchemaEntry) -> bool {
        match &entry.kind {
            Some(Kind::Schema(record)) => match self.schemas.get(&record.id) {
                Some(content) => !entry.is_removed && content.digest[..] == record.digest[..],
                None => entry.is_removed,
            },
            Some(Kind::Version(record)) => match self.version(&record.subject, record.version) {
                Some(found) => !entry.is_removed && (found.id, found.is_deleted) == (record.id, record.is_soft_deleted),
                // A permanent deletion may have followed a soft one.
                None => entry.is_removed || record.is_soft_deleted,
            },
            Some(Kind::Settings(record)) => self.own_settings(&record.subject) == Settings::from_record(record),
            None => true,
        }
    }

    /// Schemas, subjects, and bytes of text.
    pub(crate) fn sizes(&self) -> [usize; 3] {
        [self.schemas.len(), self.subjects.len(), self.text_bytes]
    }

    pub(crate) fn version_count(&self) -> usize {
        self.uses.len()
    }

    pub(crate) fn schema(&self, id: i32) -> Result<&Arc<Content>> {
        self.schemas.get(&id).ok_or_else(|| Error::no_schema(id))
    }

    pub(crate) fn key(&self, id: i32) -> Result<Key> {
        Ok((id, self.schema(id)?.digest))
    }

    /// In ascending order. Only imports give a schema several ids.
    pub(crate) fn ids_of<'a>(&'a self, digest: &'a Digest) -> impl Iterator<Item = i32> + 'a {
        let ids = self.digests.range((prefix(digest), i32::MIN)..=(prefix(digest), i32::MAX)).map(|(_, id)| *id);
        ids.filter(move |id| self.schemas.get(id).is_some_and(|content| content.digest == *digest))
    }

    /// In ascending order. MD5 can be made to collide, so the schema with the lowest id keeps its GUID to itself.
    pub(crate) fn ids_with_guid(&self, guid: Guid) -> Vec<i32> {
        let keys = self.guids.range((guid, i32::MIN)..=(guid, i32::MAX)).filter_map(|(_, id)| self.key(*id).ok());
        let mut first = None;
        keys.filter(|(_, digest)| *first.get_or_insert(*digest) == *digest).map(|(id, _)| id).collect()
    }

    /// A link can copy ids above the last one that this registry assigned.
    pub(crate) fn greatest_id(&self) -> i32 {
        self.schemas.keys().next_back().map_or(self.last_id, |id| self.last_id.max(*id))
    }

    /// The subjects and versions that have this id, in order.
    pub(crate) fn uses(&self, id: i32) -> impl Iterator<Item = (&Arc<str>, Versioned)> {
        let uses = self.uses.range((id, Arc::<str>::default(), i32::MIN)..).take_while(move |(key, _)| key.0 == id);
        uses.map(move |((_, subject, version), &is_deleted)| (subject, Versioned { version: *version, id, is_deleted }))
    }

    /// Includes soft-deleted versions.
    pub(crate) fn has_id(&self, subject: &str, id: i32) -> bool {
        let Some((subject, _)) = self.subjects.get_key_value(subject) else { return false };
        self.uses.range((id, Arc::clone(subject), i32::MIN)..=(id, Arc::clone(subject), i32::MAX)).next().is_some()
    }

    /// The ids of the schemas that reference this version directly.
    pub(crate) fn referrers(&self, subject: &str, version: i32) -> impl Iterator<Item = i32> + use<'_> {
        let referrers = self.referrers.get(subject).into_iter();
        referrers.flat_map(move |all| all.range((version, i32::MIN)..=(version, i32::MAX))).map(|(_, id)| *id)
    }

    pub(crate) fn subjects(&self, start: Bound<&str>) -> impl Iterator<Item = (&Arc<str>, &[Versioned])> + use<'_> {
        self.subjects.range::<str, _>((start, Bound::Unbounded)).map(|(name, versions)| (name, &versions[..]))
    }

    /// Includes soft-deleted versions.
    pub(crate) fn versions(&self, subject: &str) -> &[Versioned] {
        self.subjects.get(subject).map_or(&[], Vec::as_slice)
    }

    /// The versions that are not soft-deleted, newest first.
    pub(crate) fn live_versions(&self, subject: &str) -> impl Iterator<Item = Versioned> + use<'_> {
        self.versions(subject).iter().rev().copied().filter(|found| !found.is_deleted)
    }

    pub(crate) fn version(&self, subject: &str, version: i32) -> Option<Versioned> {
        let versions = self.versions(subject);
        versions.binary_search_by_key(&version, |found| found.version).ok().map(|at| versions[at])
    }

    pub(crate) fn require_subject(&self, subject: &str, with_deleted: bool) -> Result<()> {
        let exists = self.versions(subject).iter().rev().any(|found| with_deleted || !found.is_deleted);
        if exists { Ok(()) } else { Err(Error::no_subject(subject)) }
    }

    /// The latest version is a soft-deleted one only if the subject has no other.
    pub(crate) fn select(&self, subject: &str, version: Version, with_deleted: bool) -> Result<Versioned> {
        self.require_subject(subject, with_deleted)?;
        let found = match version {
            Version::Latest => self.live_versions(subject).next().or(self.versions(subject).last().copied()),
            Version::Number(number) => self.version(subject, number),
        };
        found.filter(|found| with_deleted || !found.is_deleted).ok_or_else(|| Error::no_version(version))
    }

    pub(crate) fn referenced(&self, reference: &Reference) -> Result<Versioned> {
        let Reference { name, subject, version } = reference;
        self.version(subject, *version).ok_or_else(|| {
            let cause = format!("the reference '{name}' names version {version} of subject '{subject}'");
            Error::invalid_schema(format!("{cause}, which does not exist. Register it first.")).on_copy()
        })
    }

    pub(crate) fn sources(&self, references: &[Reference]) -> Result<Sources> {
        let mut steps: Vec<(&Reference, Option<&Arc<Content>>)> =
            references.iter().rev().map(|reference| (reference, None)).collect();
        let (mut sources, mut seen) = (Vec::new(), BTreeSet::new());
        while let Some((reference, visited)) = steps.pop() {
            if let Some(content) = visited {
                sources.push((reference.name.clone(), Arc::clone(content)));
            } else if seen.insert(reference) {
                if seen.len() > REFERENCES_MAX {
                    let cause = format!("it has more than {REFERENCES_MAX} direct and indirect references");
                    return Err(Error::invalid_schema(cause));
                }
                let content = self.schema(self.referenced(reference)?.id)?;
                steps.push((reference, Some(content)));
                steps.extend(content.references.iter().rev().map(|inner| (inner, None)));
            }
        }
        Ok(sources)
    }

    pub(crate) fn configured_subjects(&self) -> impl Iterator<Item = &str> {
        self.settings.keys().map(String::as_str)
    }

    pub(crate) fn own_settings(&self, subject: &str) -> Settings {
        self.settings.get(subject).copied().unwrap_or_default()
    }

    pub(crate) fn level(&self, subject: &str) -> Level {
        self.own_settings(subject).level.or(self.own_settings("").level).unwrap_or_default()
    }

    pub(crate) fn mode(&self, subject: &str) -> Mode {
        match self.own_settings("").mode.unwrap_or_default() {
            Mode::ReadOnlyOverride => Mode::ReadOnlyOverride,
            global => self.own_settings(subject).mode.unwrap_or(global),
        }
    }

    pub(crate) fn normalize(&self, subject: &str) -> Option<bool> {
        self.own_settings(subject).normalize.or(self.own_settings("").normalize)
    }
}

fn prefix(digest: &Digest) -> u64 {
    digest.first_chunk().copied().map_or(0, u64::from_be_bytes)
}
