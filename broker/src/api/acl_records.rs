//! Converts the ACLs and filters of Kafka requests to the coordinators' form.

use thalweg_proto::v1;
use thalweg_wire::messages::create_acls::AclCreation;
use thalweg_wire::messages::delete_acls::DeleteAclsFilter;

pub(super) fn record(creation: &AclCreation) -> v1::AclRecord {
    v1::AclRecord {
        resource_type: creation.resource_type.into(),
        name: creation.resource_name.clone(),
        pattern: creation.resource_pattern_type.into(),
        principal: creation.principal.clone(),
        host: creation.host.clone(),
        operation: creation.operation.into(),
        permission: creation.permission_type.into(),
        removed: false,
    }
}

pub(super) fn filter(filter: &DeleteAclsFilter) -> v1::AclFilter {
    v1::AclFilter {
        resource_type: filter.resource_type_filter.into(),
        name: filter.resource_name_filter.clone(),
        pattern: filter.pattern_type_filter.into(),
        principal: filter.principal_filter.clone(),
        host: filter.host_filter.clone(),
        operation: filter.operation.into(),
        permission: filter.permission_type.into(),
    }
}
