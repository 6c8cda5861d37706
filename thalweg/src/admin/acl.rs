//! ACLs in reports.

use serde_json::Value;
use thalweg_model::acl::Acl;

/// The fields of an ACL as text, in the order of [`KEYS`].
pub fn fields(acl: &Acl) -> [String; 7] {
    let fields: [&dyn ToString; 7] =
        [&acl.principal, &acl.permission, &acl.operation, &acl.resource_type, &acl.name, &acl.pattern, &acl.host];
    fields.map(ToString::to_string)
}

pub fn to_json(acl: &Acl) -> Value {
    KEYS.into_iter().zip(fields(acl)).collect()
}

const KEYS: [&str; 7] = ["principal", "permission", "operation", "resource_type", "name", "pattern", "host"];
