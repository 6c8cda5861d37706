//! Conversions of stored ACLs, and `Debug` output that leaves out secrets.

use std::fmt;

use thalweg_model::acl::{Acl, AclFilter, Operation, PatternFilter, PatternType, Permission, ResourceType};

use crate::v1;

impl v1::AclRecord {
    /// `None` if a number is unknown.
    pub fn to_acl(&self) -> Option<Acl> {
        Some(Acl {
            resource_type: ResourceType::from_code(self.resource_type)?,
            name: self.name.clone(),
            pattern: PatternType::from_code(self.pattern)?,
            principal: self.principal.clone(),
            host: self.host.clone(),
            operation: Operation::from_code(self.operation)?,
            permission: Permission::from_code(self.permission)?,
        })
    }
}

impl From<&Acl> for v1::AclRecord {
    fn from(acl: &Acl) -> v1::AclRecord {
        v1::AclRecord {
            resource_type: acl.resource_type.code().into(),
            name: acl.name.clone(),
            pattern: acl.pattern.code().into(),
            principal: acl.principal.clone(),
            host: acl.host.clone(),
            operation: acl.operation.code().into(),
            permission: acl.permission.code().into(),
            removed: false,
        }
    }
}

impl v1::AclFilter {
    /// `None` if a number is unknown.
    pub fn to_filter(&self) -> Option<AclFilter> {
        Some(AclFilter {
            resource_type: ResourceType::from_filter_code(self.resource_type)?,
            name: self.name.clone(),
            pattern: PatternFilter::from_code(self.pattern)?,
            principal: self.principal.clone(),
            host: self.host.clone(),
            operation: Operation::from_filter_code(self.operation)?,
            permission: Permission::from_filter_code(self.permission)?,
        })
    }
}

impl fmt::Debug for v1::ScramCredentialRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramCredentialRecord").field("user", &self.user).finish_non_exhaustive()
    }
}

impl fmt::Debug for v1::DecoyKeyRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DecoyKeyRecord").finish_non_exhaustive()
    }
}

impl fmt::Debug for crate::v1::FetchCaKeyResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FetchCaKeyResponse").finish_non_exhaustive()
    }
}
