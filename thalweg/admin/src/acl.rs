//! Selects, checks and deletes ACLs, and shows them in reports.

use std::collections::BTreeSet;

use serde::Serialize;
use thalweg_client::admin::{AccessRequest, Admin};
use thalweg_common::format;
use thalweg_common::text::{printable, shell_word};
use thalweg_model::acl::{
    Acl, AclFilter, CLUSTER_NAME, GROUP_PREFIX, Hosts, Operation, PatternType, Permission, ResourceType, WILDCARD,
};
use thalweg_proto::SECURITY_CHANGES_MAX;

use crate::commands::Commands;
use crate::failure::Failure;

/// The ACLs to add, list or delete. The fields are the flags of `thalweg acl`.
pub struct Selection {
    pub principal: Option<String>,
    pub resources: Vec<(ResourceType, String)>,
    pub prefixed: bool,
    pub operation: Vec<Operation>,
    pub producer: bool,
    pub consumer: bool,
    pub host: Option<String>,
    pub deny: bool,
}

impl Selection {
    fn operations(&self, resource_type: ResourceType) -> Vec<Operation> {
        use Operation::{Create, Describe, Read, Write};
        let (producer, consumer): (&[Operation], &[Operation]) = match resource_type {
            ResourceType::Topic => (&[Write, Describe, Create], &[Read, Describe]),
            ResourceType::Group => (&[], &[Read]),
            ResourceType::TransactionalId => (&[Write, Describe], &[]),
            ResourceType::Cluster | ResourceType::DelegationToken | ResourceType::User => (&[], &[]),
        };
        let presets = producer.iter().filter(|_| self.producer).chain(consumer.iter().filter(|_| self.consumer));
        presets.chain(&self.operation).copied().collect()
    }

    fn pattern(&self) -> PatternType {
        if self.prefixed { PatternType::Prefixed } else { PatternType::Literal }
    }

    fn permission(&self) -> Permission {
        if self.deny { Permission::Deny } else { Permission::Allow }
    }

    pub fn new_acls(&self) -> Result<Vec<Acl>, String> {
        let principal = self.principal.as_ref().ok_or("name a --principal, such as User:alice")?;
        let host = self.host.as_deref().unwrap_or(WILDCARD);
        host.parse::<Hosts>()?;
        let mut acls = BTreeSet::new();
        for (resource_type, name) in self.resources.iter().map(|(kind, name)| (*kind, name.as_str())) {
            if name.ends_with('*') && (self.prefixed || name != WILDCARD) {
                return Err(format!(
                    "{} would not act as a pattern; use '*' alone, or --prefixed without a *",
                    shell_word(name)
                ));
            }
            let operations = self.operations(resource_type);
            if operations.is_empty() {
                return Err(format!(
                    "no operation is given for {resource_type} {}; use --operation or a preset",
                    shell_word(name)
                ));
            }
            for operation in operations {
                check_operation(resource_type, operation)?;
                let acl = Acl::allow(principal, operation, resource_type, name);
                let acl = Acl { pattern: self.pattern(), host: host.to_owned(), permission: self.permission(), ..acl };
                acl.check()?;
                acls.insert(acl);
            }
        }
        if acls.is_empty() { Err(NO_RESOURCE.to_owned()) } else { Ok(acls.into_iter().collect()) }
    }

    /// The stored ACLs that match. `has_name` compares an ACL with a selected name.
    pub async fn find(&self, admin: &Admin, has_name: impl Fn(&Acl, &str) -> bool) -> Result<Vec<Acl>, Failure> {
        let permission = self.deny.then_some(Permission::Deny);
        let filter =
            AclFilter { principal: self.principal.clone(), host: self.host.clone(), permission, ..Default::default() };
        let mut acls = admin.acls(&filter).await?;
        let resources = &self.resources;
        if !resources.is_empty() {
            acls.retain(|acl| resources.iter().any(|(kind, name)| *kind == acl.resource_type && has_name(acl, name)));
        }
        if self.producer || self.consumer || !self.operation.is_empty() {
            acls.retain(|acl| self.operations(acl.resource_type).contains(&acl.operation));
        }
        acls.retain(|acl| !self.prefixed || acl.pattern == PatternType::Prefixed);
        Ok(acls)
    }

    /// The stored ACLs that a deletion removes: those with exactly these names.
    pub async fn find_to_delete(&self, admin: &Admin, commands: &Commands) -> Result<Vec<Acl>, Failure> {
        let mut acls = self.find(admin, |acl, name| acl.name == name && acl.pattern == self.pattern()).await?;
        // Deleting a Deny grants access, so it must be asked for.
        acls.retain(|acl| acl.permission == self.permission());
        if acls.is_empty() {
            let list = commands.line("acl list");
            return Err(Failure::not_found(format!("no {} ACL matches; see {list}", self.permission())));
        }
        Ok(acls)
    }

    /// # Errors
    /// A deletion would remove the ACLs of every principal and resource.
    pub fn check_limited(&self) -> Result<(), Failure> {
        if self.principal.is_none() && self.resources.is_empty() {
            return Err(Failure::usage("name a --principal or a resource"));
        }
        Ok(())
    }
}

/// Returns how many of them still existed.
pub async fn delete(admin: &Admin, acls: &[Acl]) -> Result<usize, Failure> {
    let filters: Vec<AclFilter> = acls.iter().cloned().map(AclFilter::from).collect();
    let mut count = 0;
    for chunk in filters.chunks(SECURITY_CHANGES_MAX) {
        count += admin.delete_acls(chunk).await?.len();
    }
    Ok(count)
}

/// Leaves out the names on which the brokers say that the user lacks `right`. Asking for those would be audited as denials.
pub(crate) async fn with_right(
    admin: &Admin,
    right: &str,
    resource_type: ResourceType,
    names: impl IntoIterator<Item = String>,
) -> thalweg_client::Result<BTreeSet<String>> {
    let names = Vec::from_iter(names);
    let rights = thalweg_calls::rights(admin, resource_type, &names).await?;
    let kept = names.into_iter().zip(rights).filter(|(_, rights)| rights.get(right) != Some(&false));
    Ok(kept.map(|(name, _)| name).collect())
}

pub fn principal(text: &str) -> Result<String, String> {
    match text.split_once(':') {
        // A Deny for such a name would miss the user that was meant.
        None if text.starts_with(['“', '”', '„', '‘', '’', '«']) => {
            Err("the name begins with a typographic quote; use plain quotes, or User:NAME if it is meant".to_owned())
        }
        None if !text.is_empty() => Ok(format!("User:{text}")),
        Some(("User", name)) if !name.is_empty() => Ok(text.to_owned()),
        Some(("Group", WILDCARD)) => Err("a group has no wildcard; User:* is everyone".to_owned()),
        Some(("Group", name)) if !name.is_empty() => Ok(text.to_owned()),
        _ => Err("expected User:NAME or Group:NAME".to_owned()),
    }
}

/// Refuses an operation that no request needs on this type of resource.
pub fn check_operation(resource_type: ResourceType, operation: Operation) -> Result<(), String> {
    use Operation::{
        All, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, IdempotentWrite, Read,
        Write,
    };
    let known: &[Operation] = match resource_type {
        ResourceType::Topic => &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs, All],
        ResourceType::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs, All],
        ResourceType::TransactionalId => &[Write, Describe, All],
        ResourceType::Cluster => {
            &[Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs, ClusterAction, IdempotentWrite, All]
        }
        ResourceType::DelegationToken | ResourceType::User => &[],
    };
    if known.contains(&operation) {
        Ok(())
    } else {
        Err(format!("{operation} does not apply to a {resource_type}; use one of {}", format::list(known)))
    }
}

/// A sentence for each ACL that denies something to all users.
pub fn lockouts(acls: &[Acl]) -> Vec<String> {
    let sentence = |acl: &Acl| {
        let Acl { operation, resource_type, .. } = acl;
        let prefix = if acl.pattern == PatternType::Prefixed { " with the prefix" } else { "" };
        let host = if acl.host == WILDCARD { String::new() } else { format!(" at {}", acl.host) };
        format!(
            "This denies {operation} on {resource_type}{prefix} {} to all users{host} but super users, whatever other \
             ACLs allow.",
            shell_word(&acl.name)
        )
    };
    acls.iter().filter(|acl| acl.permission == Permission::Deny && acl.principal == "User:*").map(sentence).collect()
}

/// A sentence if some of `acls` are for groups, and the broker says that it reads no groups from access tokens.
pub async fn unread_groups(admin: &Admin, acls: &[Acl]) -> Option<String> {
    let group = &acls.iter().find(|acl| acl.principal.starts_with(GROUP_PREFIX))?.principal;
    let request = AccessRequest {
        principal: group.clone(),
        host: None,
        operation: Operation::Describe.code(),
        resource_type: ResourceType::Cluster.code(),
        name: CLUSTER_NAME.to_owned(),
    };
    let (key, report) = ("sasl.oauthbearer.groups.claim.name", admin.explain_access(&request).await.ok()?);
    report.reason.contains(key).then(|| {
        format!(
            "ACLs name {}, but {key} is not set: an Allow for a group has no effect, and a Deny applies to every \
             access token",
            printable(group)
        )
    })
}

#[derive(Serialize)]
pub struct AclView {
    pub principal: String,
    pub permission: String,
    pub operation: String,
    pub resource_type: String,
    pub name: String,
    pub pattern: String,
    pub host: String,
}

impl AclView {
    pub fn of(acl: &Acl) -> AclView {
        AclView {
            principal: acl.principal.clone(),
            permission: acl.permission.to_string(),
            operation: acl.operation.to_string(),
            resource_type: acl.resource_type.to_string(),
            name: acl.name.clone(),
            pattern: acl.pattern.to_string(),
            host: acl.host.clone(),
        }
    }
}

pub const NO_RESOURCE: &str = "name one resource with --topic, --group, --transactional-id or --cluster";
