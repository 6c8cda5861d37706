//! Decides what a caller may read without a permission for the subject.
//!
//! A consumer needs all references of a schema, so they can be read with it. Their subjects' other versions cannot.

use std::collections::BTreeSet;

use super::Catalog;
use crate::server::error::{Error, Result};
use crate::{Access, Operation};

impl Catalog {
    /// `hint` is a subject that probably has the schema, which saves a search among all that have it.
    pub(crate) fn require_readable_id(&self, caller: &dyn Access, id: i32, hint: &str) -> Result<()> {
        self.schema(id)?;
        let is_hint_right = self.versions(hint).iter().any(|found| found.id == id);
        if (is_hint_right && caller.allows(Operation::Read, Some(hint)))
            || self.is_readable_id(&|subject| caller.allows(Operation::Read, Some(subject)), id)
        {
            return Ok(());
        }
        // Only the audit log gets the subject's name.
        let denied = Error::denied(Operation::Read, self.uses(id).next().map(|(subject, _)| &**subject));
        let message = format!("{} may not read any subject that has schema {id}.", caller.principal());
        Err(Error { message, ..denied.on_copy() })
    }

    /// The error does not depend on whether the version exists.
    pub(crate) fn require_readable_version(&self, caller: &dyn Access, subject: &str, version: i32) -> Result<()> {
        if self.is_readable_version(&|subject| caller.allows(Operation::Read, Some(subject)), subject, version) {
            return Ok(());
        }
        Err(Error::denied(Operation::Read, Some(subject)).on_copy())
    }

    pub(crate) fn is_readable_id(&self, may_read: &dyn Fn(&str) -> bool, id: i32) -> bool {
        self.reaches(may_read, id, &mut BTreeSet::new())
    }

    pub(crate) fn is_readable_version(&self, may_read: &dyn Fn(&str) -> bool, subject: &str, version: i32) -> bool {
        let mut seen = BTreeSet::new();
        may_read(subject) || self.referrers(subject, version).any(|id| self.reaches(may_read, id, &mut seen))
    }

    /// Whether the caller may read a subject that has this schema, or a schema that references it at any depth.
    fn reaches(&self, may_read: &dyn Fn(&str) -> bool, id: i32, seen: &mut BTreeSet<i32>) -> bool {
        let mut pending = Vec::new();
        let mut next = Some(id);
        while let Some(id) = next {
            if self.uses(id).any(|(subject, _)| may_read(subject)) {
                return true;
            }
            for (subject, found) in self.uses(id) {
                pending.extend(self.referrers(subject, found.version).filter(|referrer| seen.insert(*referrer)));
            }
            next = pending.pop();
        }
        false
    }
}
