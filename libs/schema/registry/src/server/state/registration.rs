//! Decides the id and version of a schema, and the comparisons that it must pass.

use std::collections::BTreeSet;
use std::sync::Arc;

use thalweg_schema::naming::Guid;

use super::{Catalog, Content, Decision, Digest, Key, Mode, Outcome, Plan, Versioned, entries};
use crate::server::error::{Error, Result};

#[derive(Clone)]
pub(in crate::server) struct Registration {
    pub subject: String,
    pub content: Arc<Content>,
    /// Before normalization.
    pub plain_digest: Digest,
    pub wanted: Wanted,
    /// The schemas that the direct references named when the text was parsed.
    pub referenced: Vec<Key>,
    pub passed: BTreeSet<Comparison>,
}

/// The id and version that a request names.
#[derive(Clone, Copy, Default)]
pub(in crate::server) struct Wanted {
    pub id: Option<i32>,
    pub version: Option<i32>,
    /// Only with an id.
    pub guid: Option<Guid>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::server) enum Direction {
    /// The new schema reads records of the stored one.
    Backward,
    Forward,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::server) struct Comparison {
    pub version: i32,
    pub key: Key,
    pub direction: Direction,
    /// The level leaves this version out, but a scale must not change through a version that lacks it.
    pub is_only_of_scales: bool,
}

impl Catalog {
    /// The subject's newest version with the first of the digests that it has. Soft-deleted versions come last.
    pub(crate) fn find(
        &self,
        subject: &str,
        digests: &[Digest],
        wanted: Wanted,
        with_deleted: bool,
    ) -> Option<Versioned> {
        digests.iter().find_map(|digest| {
            let ids: Vec<i32> = self.ids_of(digest).filter(|id| wanted.id.is_none_or(|other| other == *id)).collect();
            let versions = self.versions(subject).iter().rev().copied();
            versions
                .filter(|found| ids.contains(&found.id) && (with_deleted || !found.is_deleted))
                .filter(|found| wanted.version.is_none_or(|version| version == found.version))
                .min_by_key(|found| found.is_deleted)
        })
    }

    /// The version that answers a registration. The last two digests are those of a Protobuf file's `map<>` form, which
    /// numbers nested messages differently. It answers only where a further version is impossible or would hide a newer one.
    pub(crate) fn find_registered(&self, subject: &str, digests: &[Digest; 4], wanted: Wanted) -> Option<Versioned> {
        let can_be_followed = |found: &Versioned| {
            self.mode(subject) == Mode::ReadWrite && self.live_versions(subject).next() == Some(*found)
        };
        self.find(subject, &digests[..2], wanted, false)
            .or_else(|| self.find(subject, &digests[2..], wanted, false).filter(|found| !can_be_followed(found)))
    }

    /// What the subject's level demands of a new schema, newest version first. `only` replaces the level's choice of versions.
    pub(crate) fn comparisons(&self, subject: &str, only: Option<Versioned>) -> Result<Vec<Comparison>> {
        let level = self.level(subject);
        let count = if level.is_transitive() { usize::MAX } else { VERSIONS_FOR_SCALES_MAX };
        let versions: Vec<Versioned> = match only {
            Some(only) => vec![only],
            None => self.live_versions(subject).take(count).collect(),
        };
        let mut comparisons = Vec::new();
        for (position, Versioned { version, id, .. }) in versions.into_iter().enumerate() {
            let (key, is_only_of_scales) = (self.key(id)?, position > 0 && !level.is_transitive());
            let towards = |&direction: &Direction| Comparison { version, key, direction, is_only_of_scales };
            comparisons.extend(level.directions().iter().map(towards));
        }
        Ok(comparisons)
    }
}

impl Registration {
    pub(crate) fn decide(&self, catalog: &Catalog, last_id: i32) -> Result<Decision> {
        let subject = self.subject.as_str();
        let plan = |entries, id, version| {
            let outcome = Outcome { id: Some(id), versions: vec![version], ..Outcome::default() };
            Ok(Decision::Ready(Plan { entries, outcome }))
        };
        if let Some(found) = catalog.find(subject, &[self.plain_digest, self.content.digest], self.wanted, false) {
            return plan(Vec::new(), found.id, found.version);
        }
        let is_import = catalog.require_writable(subject)? == Mode::Import;
        if is_import != self.wanted.id.is_some() {
            return Err(Error::not_permitted(if is_import {
                format!("Subject '{subject}' is in import mode. Give the schema's id, or set the mode READWRITE.")
            } else {
                format!("Subject '{subject}' is not in import mode. Leave out the id, or set the mode IMPORT.")
            }));
        }
        for (reference, key) in self.content.references.iter().zip(&self.referenced) {
            let found = catalog.referenced(reference)?;
            if catalog.key(found.id)? != *key {
                return Ok(Decision::ParseAgain);
            }
            if found.is_deleted && !is_import {
                let cause = format!("version {} of subject '{}' is deleted", found.version, reference.subject);
                return Err(Error::invalid_schema(format!("{cause}, so it cannot be referenced")).on_copy());
            }
        }
        let id = self.id(catalog, last_id)?;
        let version = self.version(catalog, id)?;
        if !is_import {
            let mut comparisons = catalog.comparisons(subject, None)?;
            comparisons.retain(|comparison| !self.passed.contains(comparison));
            if !comparisons.is_empty() {
                return Ok(Decision::Compare(comparisons));
            }
        }
        let schema = catalog.schema(id).is_err().then(|| entries::schema(id, &self.content));
        let added = entries::version(subject, Versioned { version, id, is_deleted: false });
        plan(schema.into_iter().chain([added]).collect(), id, version)
    }

    fn id(&self, catalog: &Catalog, last_id: i32) -> Result<i32> {
        let unused = || (last_id..=i32::MAX).skip(1).find(|id| catalog.schema(*id).is_err());
        match self.wanted.id {
            Some(id) if catalog.schema(id).is_ok_and(|other| other.digest != self.content.digest) => {
                Err(Error::not_permitted(format!("The id {id} belongs to another schema, and cannot be overwritten.")))
            }
            Some(id) if id > IMPORTED_ID_MAX.max(last_id) => Err(Error::not_permitted(format!(
                "The id {id} would leave too few ids for new schemas. An imported id can be at most {IMPORTED_ID_MAX}."
            ))),
            Some(id) => Ok(id),
            None => catalog.ids_of(&self.content.digest).next().or_else(unused).ok_or_else(|| {
                Error::not_permitted(format!("The registry has used the id {}, and has no greater one.", i32::MAX))
            }),
        }
    }

    fn version(&self, catalog: &Catalog, id: i32) -> Result<i32> {
        let subject = self.subject.as_str();
        let versions = catalog.versions(subject);
        let next = versions.last().map_or(0, |last| last.version).checked_add(1);
        let Some(version) = self.wanted.version.or(next) else {
            return Err(Error::not_permitted(format!("Subject '{subject}' has the greatest possible version.")));
        };
        if self.wanted.id.is_none() && Some(version) != next {
            let cause = format!("version {version} is not the next version of subject '{subject}'");
            return Err(Error::invalid_schema(cause).on_copy());
        }
        match catalog.version(subject, version) {
            Some(other) if other.id != id => Err(Error::not_permitted(format!(
                "Version {version} of subject '{subject}' has the id {}, and cannot be overwritten.",
                other.id
            ))),
            None if versions.len() >= versions_max(subject) => Err(Error::not_permitted(format!(
                "Subject '{subject}' has {} versions, which is the limit. Delete old versions permanently.",
                versions.len()
            ))),
            _ => Ok(version),
        }
    }
}

/// Deleting a subject must fit into one change of 10,000 entries and 2 MiB. Each version takes two entries and the name.
pub(super) fn versions_max(subject: &str) -> usize {
    (2_000_000 / (subject.len() + 100)).min(4_000)
}

/// New ids lie above every id that was ever used, so one import could otherwise use them all up.
pub(super) const IMPORTED_ID_MAX: i32 = 2_000_000_000;
const VERSIONS_FOR_SCALES_MAX: usize = 100;

#[cfg(test)]
mod tests {
    use thalweg_schema::Format;

    use super::*;
    use crate::client::Reference;
    use crate::server::state::Deletion;

    #[test]
    fn a_subject_at_its_limit_of_versions_can_be_deleted_in_one_change() {
        for subject in ["s".to_owned(), "s".repeat(1_024)] {
            let content = Content::new(Format::Avro, "", Vec::new(), [0; 32]);
            let mut catalog = Catalog::default();
            for id in 1..=versions_max(&subject) as i32 {
                catalog.apply(&entries::schema(id, &content));
                catalog.apply(&entries::version(&subject, Versioned { version: id, id, is_deleted: true }));
            }
            let registration = Registration {
                subject: subject.clone(),
                content: Arc::new(content),
                plain_digest: [0; 32],
                wanted: Wanted::default(),
                referenced: Vec::new(),
                passed: BTreeSet::new(),
            };
            assert!(registration.decide(&catalog, 0).is_err_and(|error| error.message.contains("the limit")));
            let plan =
                Deletion { subject: subject.clone(), version: None, is_permanent: true }.decide(&catalog).unwrap();
            assert!(plan.entries.len() < 10_000 && plan.entries.len() / 2 * (subject.len() + 50) < 2 << 20);
            plan.entries.iter().for_each(|entry| catalog.apply(entry));
            assert_eq!(catalog.sizes(), [0; 3]);
        }
    }

    #[test]
    fn the_digest_is_the_same_in_every_release() {
        let references = [Reference::new("b", "s", 2), Reference::new("a", "t", 1)];
        let digest = Content::digest_of(Format::Json, &references, b"{}");
        assert_eq!(
            digest.map(|byte| format!("{byte:02x}")).concat(),
            "b3503dca38901625a6fff400e23c07233328ffda5bc9a85eafc20126bd5fd049"
        );
    }
}
