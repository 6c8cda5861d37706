//! Decides soft and permanent deletions.

use std::collections::BTreeSet;

use thalweg_proto::v1::SchemaEntry;

use super::{Catalog, Outcome, Plan, Settings, Versioned, entries};
use crate::client::Version;
use crate::server::error::{self, Error, Result};

pub(in crate::server) struct Deletion {
    pub subject: String,
    /// `None` deletes the whole subject.
    pub version: Option<Version>,
    pub is_permanent: bool,
}

impl Deletion {
    pub(super) fn decide(&self, catalog: &Catalog) -> Result<Plan> {
        let subject = self.subject.as_str();
        catalog.require_subject(subject, true)?;
        catalog.require_writable(subject)?;
        let targets = match self.version {
            Some(version) => vec![self.one_version(catalog, version)?],
            None => self.all_versions(catalog)?,
        };
        let versions: Vec<i32> = targets.iter().map(|target| target.version).collect();
        // Records of a soft-deleted schema can still be read, so only its permanent deletion releases its references.
        let remains = |id: i32| {
            catalog.uses(id).any(|(name, other)| {
                let is_target = **name == *subject && versions.binary_search(&other.version).is_ok();
                !is_target && (self.is_permanent || !other.is_deleted)
            })
        };
        for version in &versions {
            if let Some(id) = catalog.referrers(subject, *version).find(|id| remains(*id)) {
                let how = if self.is_permanent { " permanently" } else { "" };
                let message = format!(
                    "One or more references exist to version {version} of subject '{subject}', such as in schema \
                     {id}. Delete the versions with those schemas{how} first."
                );
                return Err(Error::new(error::REFERENCED, message).on_copy());
            }
        }
        let entry = |target: &Versioned| SchemaEntry {
            is_removed: self.is_permanent,
            ..entries::version(subject, Versioned { is_deleted: true, ..*target })
        };
        let mut entries: Vec<SchemaEntry> = targets.iter().map(entry).collect();
        if self.is_permanent {
            let ids: BTreeSet<i32> = targets.iter().map(|target| target.id).collect();
            entries.extend(ids.into_iter().filter(|id| !remains(*id)).map(entries::removed_schema));
            if self.version.is_none() && catalog.own_settings(subject) != Settings::default() {
                entries.push(entries::settings(subject, Settings::default()));
            }
        }
        Ok(Plan { entries, outcome: Outcome { versions, ..Outcome::default() } })
    }

    fn one_version(&self, catalog: &Catalog, version: Version) -> Result<Versioned> {
        let subject = self.subject.as_str();
        let found = match (version, catalog.versions(subject).last()) {
            (Version::Latest, Some(last)) if self.is_permanent => *last,
            _ => catalog.select(subject, version, true)?,
        };
        let codes = [error::VERSION_SOFT_DELETED, error::VERSION_NOT_SOFT_DELETED];
        self.require_order(found.is_deleted, &format!("Subject '{subject}' Version {}", found.version), codes)?;
        Ok(found)
    }

    fn all_versions(&self, catalog: &Catalog) -> Result<Vec<Versioned>> {
        let versions = catalog.versions(&self.subject);
        let is_deleted = versions.iter().all(|found| found.is_deleted);
        let codes = [error::SUBJECT_SOFT_DELETED, error::SUBJECT_NOT_SOFT_DELETED];
        self.require_order(is_deleted, &format!("Subject '{}'", self.subject), codes)?;
        Ok(versions.iter().copied().filter(|found| found.is_deleted == is_deleted).collect())
    }

    /// A soft deletion comes first, and only once.
    fn require_order(&self, is_deleted: bool, target: &str, [repeated, skipped]: [u32; 2]) -> Result<()> {
        let (code, cause) = match (is_deleted, self.is_permanent) {
            (true, false) => (repeated, "was soft deleted. Add permanent=true to delete it permanently."),
            (false, true) => (skipped, "was not deleted first. Delete it without permanent=true, then with it."),
            _ => return Ok(()),
        };
        Err(Error::new(code, format!("{target} {cause}")).on_copy())
    }
}
