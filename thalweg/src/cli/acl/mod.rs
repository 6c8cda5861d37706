//! `thalweg acl`: access control lists.

use std::collections::BTreeSet;
use std::net::IpAddr;

use clap::{Args, Subcommand};
use serde_json::json;
use thalweg_client::admin::{AccessRequest, Admin};
use thalweg_model::acl::{
    Acl, AclFilter, CLUSTER_NAME, Hosts, Operation, PatternType, Permission, ResourceType, WILDCARD,
};
use thalweg_proto::SECURITY_CHANGES_MAX;

use crate::admin::failure::Failure;
use crate::cli::shared::confirm::Confirm;
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::{self, Output, Table};

#[derive(Debug, Subcommand)]
pub enum AclCommand {
    /// Allow or deny operations
    #[command(visible_alias = "create")]
    Add(Add),
    /// List ACLs; a resource selects every ACL that applies to it, including prefixes and wildcards
    List(List),
    /// Delete the ACLs that match all given options
    Delete(Delete),
    /// Show whether an operation is allowed and which rule decides; exit code 1 if it is denied
    Explain(Explain),
}

pub async fn run(command: AclCommand) -> Result<(), Failure> {
    match command {
        AclCommand::Add(verb) => verb.run().await,
        AclCommand::List(verb) => verb.run().await,
        AclCommand::Delete(verb) => verb.run().await,
        AclCommand::Explain(verb) => verb.run().await,
    }
}

#[derive(Debug, Args)]
struct Resources {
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
    fn all(&self) -> Vec<(ResourceType, &str)> {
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
struct Selection {
    /// Such as User:alice or alice; 'User:*' is everyone
    #[arg(long, value_parser = principal)]
    principal: Option<String>,
    #[command(flatten)]
    resources: Resources,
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

    fn pattern(&self) -> PatternType {
        if self.prefixed { PatternType::Prefixed } else { PatternType::Literal }
    }

    fn permission(&self) -> Permission {
        if self.deny { Permission::Deny } else { Permission::Allow }
    }

    fn new_acls(&self) -> Result<Vec<Acl>, String> {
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
    async fn find(&self, admin: &Admin, has_name: impl Fn(&Acl, &str) -> bool) -> Result<Vec<Acl>, Failure> {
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

#[derive(Debug, Args)]
pub struct Add {
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Add {
    async fn run(self) -> Result<(), Failure> {
        let acls = self.selection.new_acls().map_err(Failure::usage)?;
        self.connection.open().await?.admin().create_acls(&acls).await?;
        print(&acls, self.output)
    }
}

#[derive(Debug, Args)]
pub struct List {
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl List {
    async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        print(&self.selection.find(&admin, Acl::covers).await?, self.output)
    }
}

#[derive(Debug, Args)]
pub struct Delete {
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Delete {
    async fn run(self) -> Result<(), Failure> {
        let selection = &self.selection;
        if selection.principal.is_none() && selection.resources.all().is_empty() {
            return Err(Failure::usage("name a --principal or a resource"));
        }
        let admin = self.connection.open().await?.admin();
        let mut acls =
            selection.find(&admin, |acl, name| acl.name == name && acl.pattern == selection.pattern()).await?;
        // Deleting a Deny grants access, so it must be asked for.
        acls.retain(|acl| acl.permission == selection.permission());
        if acls.is_empty() {
            let list = self.connection.commands().line("acl list");
            return Err(Failure::not_found(format!("no {} ACL matches; see {list}", selection.permission())));
        }
        print(&acls, self.output)?;
        output::note("These ACLs will be deleted.");
        self.confirm.ask()?;
        let filters: Vec<AclFilter> = acls.into_iter().map(AclFilter::from).collect();
        let mut count = 0;
        for chunk in filters.chunks(SECURITY_CHANGES_MAX) {
            count += admin.delete_acls(chunk).await?.len();
        }
        output::note(&format!("deleted {count}"));
        Ok(())
    }
}

#[derive(Debug, Args)]
pub struct Explain {
    /// Such as User:alice or alice
    #[arg(long, value_parser = principal)]
    principal: String,
    #[command(flatten)]
    resources: Resources,
    /// Such as read, write or describe
    #[arg(long)]
    operation: Operation,
    /// The client's IP address; by default this machine's, as the broker sees it
    #[arg(long)]
    host: Option<IpAddr>,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Explain {
    async fn run(self) -> Result<(), Failure> {
        let Explain { principal, operation, host, .. } = self;
        let [(resource_type, name)] = self.resources.all()[..] else { return Err(Failure::usage(NO_RESOURCE)) };
        if operation == Operation::All {
            return Err(Failure::usage("no request needs All; name one operation, such as read"));
        }
        check_operation(resource_type, operation).map_err(Failure::usage)?;
        let question = format!("{operation} on {resource_type} {name:?} for {principal}");
        let request = AccessRequest {
            principal,
            host,
            operation: operation.code(),
            resource_type: resource_type.code(),
            name: name.to_owned(),
        };
        let report = self.connection.open().await?.admin().explain_access(&request).await?;
        if self.output.format.is_data() {
            output::print_value(self.output.format, &json!(report))?;
        } else {
            let verdict = if report.allowed { "allowed" } else { "denied" };
            output::print_line(&format!("{verdict}: {question} from {}\nreason: {}", report.host, report.reason))?;
        }
        if report.allowed { Ok(()) } else { Err(Failure::failed("the operation is denied")) }
    }
}

fn principal(text: &str) -> Result<String, String> {
    match text.split_once(':') {
        None if !text.is_empty() => Ok(format!("User:{text}")),
        Some(("User", name)) if !name.is_empty() => Ok(text.to_owned()),
        _ => Err("expected User:NAME".to_owned()),
    }
}

/// Refuses an operation that no request needs on this type of resource.
fn check_operation(resource_type: ResourceType, operation: Operation) -> Result<(), String> {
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
        Err(format!("{operation} does not apply to a {resource_type}; use one of {}", output::list(known)))
    }
}

fn print(acls: &[Acl], output: Output) -> Result<(), Failure> {
    const KEYS: [&str; 7] = ["principal", "permission", "operation", "resource_type", "name", "pattern", "host"];
    let rows = acls.iter().map(|acl| {
        let cells: [&dyn ToString; 7] =
            [&acl.principal, &acl.permission, &acl.operation, &acl.resource_type, &acl.name, &acl.pattern, &acl.host];
        cells.map(ToString::to_string)
    });
    if output.format.is_data() {
        let entries = rows.map(|row| KEYS.into_iter().zip(row).collect::<serde_json::Value>());
        return output::print_value(output.format, &entries.collect());
    }
    let mut table = Table::new(&["PRINCIPAL", "PERMISSION", "OPERATION", "RESOURCE", "NAME", "PATTERN", "HOST"]);
    for row in rows {
        table.row(row.into());
    }
    table.print()
}

const NO_RESOURCE: &str = "name one resource with --topic, --group, --transactional-id or --cluster";
