//! The options that describe ACLs.

use std::collections::BTreeSet;

use clap::Args;
use thalweg_client::admin::Admin;
use thalweg_model::acl::{
    Acl, AclFilter, CLUSTER_NAME, Hosts, Operation, PatternType, Permission, ResourceType, WILDCARD,
};

use crate::admin::failure::Failure;
use crate::common::format;

#[derive(Debug, Args)]
pub struct Resources {
    /// A topic, or '*' for all; repeatable
    #[arg(long)]
    topic: Vec<String>,
    /// A consumer group, or '*' for all; repeatable
    #[arg(long)]
    group: Vec<String>,
    /// A transactional id, or '*' for all; repeatable
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,
    /// The cluster itself
    #[arg(long)]
    cluster: bool,
}

impl Resources {
    pub fn all(&self) -> Vec<(ResourceType, &str)> {
        let named = [
            (ResourceType::Topic, &self.topic),
            (ResourceType::Group, &self.group),
            (ResourceType::TransactionalId, &self.transactional_id),
        ];
        let named = named.into_iter().flat_map(|(kind, names)| names.iter().map(move |name| (kind, name.as_str())));
        named.chain(self.cluster.then_some((ResourceType::Cluster, CLUSTER_NAME))).collect()
    }
}

/// The options that describe ACLs to add, list or delete.
#[derive(Debug, Args)]
pub struct Selection {
    /// Such as User:alice or alice; 'User:*' is everyone
    #[arg(long, value_parser = principal)]
    pub principal: Option<String>,
    #[command(flatten)]
    pub resources: Resources,
    /// The resource names are prefixes
    #[arg(long, conflicts_with = "cluster")]
    prefixed: bool,
    /// read, write, create, delete, alter, describe, describe-configs, alter-configs, cluster-action, idempotent-write or all
    #[arg(long, value_delimiter = ',')]
    operation: Vec<Operation>,
    /// Write, Describe and Create on the topics; Write and Describe on the transactional ids
    #[arg(long, requires = "topic", conflicts_with = "operation")]
    producer: bool,
    /// Read and Describe on the topics; Read on the groups
    #[arg(long, requires_all = ["topic", "group"], conflicts_with = "operation")]
    consumer: bool,
    /// The client's IP address, or a network such as 10.0.0.0/8
    #[arg(long)]
    host: Option<String>,
    /// Deny ACLs instead of Allow ACLs; a Deny overrides every Allow
    #[arg(long)]
    deny: bool,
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

    pub fn pattern(&self) -> PatternType {
        if self.prefixed { PatternType::Prefixed } else { PatternType::Literal }
    }

    pub fn permission(&self) -> Permission {
        if self.deny { Permission::Deny } else { Permission::Allow }
    }

    pub fn new_acls(&self) -> Result<Vec<Acl>, String> {
        let principal = self.principal.as_ref().ok_or("name a --principal, such as User:alice")?;
        let host = self.host.as_deref().unwrap_or(WILDCARD);
        host.parse::<Hosts>()?;
        let mut acls = BTreeSet::new();
        for (resource_type, name) in self.resources.all() {
            if name.ends_with('*') && (self.prefixed || name != WILDCARD) {
                return Err(format!("{name:?} would not act as a pattern; use '*' alone, or --prefixed without a *"));
            }
            let operations = self.operations(resource_type);
            if operations.is_empty() {
                return Err(format!("no operation is given for {resource_type} {name:?}; use --operation or a preset"));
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

    /// The stored ACLs that match. `has_name` compares an ACL with a resource name on the command line.
    pub async fn find(&self, admin: &Admin, has_name: impl Fn(&Acl, &str) -> bool) -> Result<Vec<Acl>, Failure> {
        let permission = self.deny.then_some(Permission::Deny);
        let filter =
            AclFilter { principal: self.principal.clone(), host: self.host.clone(), permission, ..Default::default() };
        let mut acls = admin.acls(&filter).await?;
        let resources = self.resources.all();
        if !resources.is_empty() {
            acls.retain(|acl| resources.iter().any(|(kind, name)| *kind == acl.resource_type && has_name(acl, name)));
        }
        if self.producer || self.consumer || !self.operation.is_empty() {
            acls.retain(|acl| self.operations(acl.resource_type).contains(&acl.operation));
        }
        acls.retain(|acl| !self.prefixed || acl.pattern == PatternType::Prefixed);
        Ok(acls)
    }
}

pub fn principal(text: &str) -> Result<String, String> {
    match text.split_once(':') {
        None if !text.is_empty() => Ok(format!("User:{text}")),
        Some(("User", name)) if !name.is_empty() => Ok(text.to_owned()),
        _ => Err("expected User:NAME".to_owned()),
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

pub const NO_RESOURCE: &str = "name one resource with --topic, --group, --transactional-id or --cluster";
