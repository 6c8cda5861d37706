//! Access control lists.

use serde_json::json;
use thalweg_inspect::access::{AccessReport, AccessRequest};
use thalweg_inspect::{TypedQuestion, typed};
use thalweg_model::NodeId;
use thalweg_model::acl::{ANY, Acl, AclFilter, Operation, PatternType, Permission, ResourceType};
use thalweg_wire::messages::create_acls::AclCreation;
use thalweg_wire::messages::delete_acls::DeleteAclsFilter;
use thalweg_wire::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};

use super::{Admin, missing};
use crate::error::{ClientError, Result};

impl Admin {
    /// The matching ACLs, sorted by resource.
    ///
    /// # Errors
    /// The broker has no authorizer (54), or the caller lacks Describe on the cluster (31).
    pub async fn acls(&self, filter: &AclFilter) -> Result<Vec<Acl>> {
        let filter = encode(filter);
        let request = DescribeAclsRequest {
            resource_type_filter: filter.resource_type_filter,
            resource_name_filter: filter.resource_name_filter,
            pattern_type_filter: filter.pattern_type_filter,
            principal_filter: filter.principal_filter,
            host_filter: filter.host_filter,
            operation: filter.operation,
            permission_type: filter.permission_type,
        };
        let response = self.client.call_controller(&request, self.timeout()).await?;
        ClientError::check(response.error_code, || "ACLs".to_owned(), response.error_message)?;
        let mut acls = Vec::new();
        for resource in response.resources {
            for entry in resource.acls {
                acls.push(Acl {
                    resource_type: known(ResourceType::from_code(resource.resource_type))?,
                    name: resource.resource_name.clone(),
                    pattern: known(PatternType::from_code(resource.pattern_type))?,
                    principal: entry.principal,
                    host: entry.host,
                    operation: known(Operation::from_code(entry.operation))?,
                    permission: known(Permission::from_code(entry.permission_type))?,
                });
            }
        }
        acls.sort();
        Ok(acls)
    }

    /// Creating an ACL that exists is not an error.
    ///
    /// # Errors
    /// The first refusal; the other ACLs may have been created. The caller needs Alter on the cluster.
    pub async fn create_acls(&self, acls: &[Acl]) -> Result<()> {
        let creations = acls.iter().map(|acl| AclCreation {
            resource_type: acl.resource_type.code(),
            resource_name: acl.name.clone(),
            resource_pattern_type: acl.pattern.code(),
            principal: acl.principal.clone(),
            host: acl.host.clone(),
            operation: acl.operation.code(),
            permission_type: acl.permission.code(),
        });
        let request = CreateAclsRequest { creations: creations.collect() };
        let results = self.change(&request, |response| Some(response.results.first()?.error_code)).await?.results;
        if results.len() != acls.len() {
            return Err(missing("CreateAcls", "some ACLs"));
        }
        acls.iter().zip(results).try_for_each(|(acl, result)| {
            ClientError::check(result.error_code, || acl.to_string(), result.error_message)
        })
    }

    /// Deletes the ACLs that match any of the filters, and returns them.
    ///
    /// # Errors
    /// As [`Admin::create_acls`].
    pub async fn delete_acls(&self, filters: &[AclFilter]) -> Result<Vec<Acl>> {
        let request = DeleteAclsRequest { filters: filters.iter().map(encode).collect() };
        let mut acls = Vec::new();
        for result in
            self.change(&request, |response| Some(response.filter_results.first()?.error_code)).await?.filter_results
        {
            ClientError::check(result.error_code, || "ACLs".to_owned(), result.error_message)?;
            for entry in result.matching_acls {
                ClientError::check(entry.error_code, || "ACLs".to_owned(), entry.error_message)?;
                acls.push(Acl {
                    resource_type: known(ResourceType::from_code(entry.resource_type))?,
                    name: entry.resource_name,
                    pattern: known(PatternType::from_code(entry.pattern_type))?,
                    principal: entry.principal,
                    host: entry.host,
                    operation: known(Operation::from_code(entry.operation))?,
                    permission: known(Permission::from_code(entry.permission_type))?,
                });
            }
        }
        acls.sort();
        acls.dedup();
        Ok(acls)
    }

    /// Asks a broker whether it would allow an operation, and which rule decides.
    ///
    /// # Errors
    /// [`ClientError::UnsupportedApi`] from Apache Kafka; the caller lacks Describe on the cluster (31).
    pub async fn explain_access(&self, request: &AccessRequest) -> Result<AccessReport> {
        self.explain_access_of_member(request, &[]).await
    }

    /// As [`Admin::explain_access`], for a user whose access token names `groups`.
    ///
    /// # Errors
    /// The same.
    pub async fn explain_access_of_member(&self, request: &AccessRequest, groups: &[String]) -> Result<AccessReport> {
        let mut subject = json!(request);
        subject["groups"] = json!(groups);
        let request = typed::Access::about(subject.to_string());
        let response = self.client.call_controller(&request, self.timeout()).await?;
        crate::raw::document(NodeId::NONE, response, "ACLs")
    }
}

fn encode(filter: &AclFilter) -> DeleteAclsFilter {
    DeleteAclsFilter {
        resource_type_filter: filter.resource_type.map_or(ANY, ResourceType::code),
        resource_name_filter: filter.name.clone(),
        pattern_type_filter: filter.pattern.code(),
        principal_filter: filter.principal.clone(),
        host_filter: filter.host.clone(),
        operation: filter.operation.map_or(ANY, Operation::code),
        permission_type: filter.permission.map_or(ANY, Permission::code),
    }
}

fn known<T>(value: Option<T>) -> Result<T> {
    value.ok_or_else(|| ClientError::InvalidUse {
        what: "the broker has an ACL of an unknown kind".to_owned(),
        remedy: "upgrade this client".to_owned(),
    })
}
