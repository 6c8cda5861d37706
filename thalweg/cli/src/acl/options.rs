//! The options that describe ACLs.

use clap::Args;
use thalweg_admin::acl::{self, principal};
use thalweg_model::acl::{CLUSTER_NAME, Operation, ResourceType};

#[derive(Debug, Args)]
pub(super) struct Resources {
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
    pub(super) fn all(&self) -> Vec<(ResourceType, &str)> {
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
pub(super) struct Selection {
    /// Such as User:alice, alice or Group:shop; 'User:*' is everyone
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
    pub(super) fn parsed(&self) -> acl::Selection {
        acl::Selection {
            principal: self.principal.clone(),
            resources: self.resources.all().into_iter().map(|(kind, name)| (kind, name.to_owned())).collect(),
            prefixed: self.prefixed,
            operation: self.operation.clone(),
            producer: self.producer,
            consumer: self.consumer,
            host: self.host.clone(),
            deny: self.deny,
        }
    }
}
