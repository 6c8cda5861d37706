//! Checks that the user who applies a plan may make its changes, and may still apply the next one. Makes no request.

use std::collections::BTreeSet;

use thalweg_common::text::shell_word;
use thalweg_inspect::access::CallerReport;
use thalweg_model::acl::Operation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
use thalweg_model::acl::ResourceType::{Cluster, Group, Topic};
use thalweg_model::acl::{Acl, CLUSTER_NAME, Hosts, Operation, Permission, ResourceType};

use super::Definitions;
use super::step::Step;

/// Puts the user's own new permissions first: the first ACL of a resource can close it to everyone else.
pub(super) fn order(caller: &CallerReport, steps: &mut [Step]) {
    let is_added = |step: &Step| matches!(step, Step::AddAcl(_));
    let start = steps.iter().position(is_added).unwrap_or(0);
    let count = steps.iter().filter(|step| is_added(step)).count();
    let is_own = |step: &Step| matches!(step, Step::AddAcl(acl) if acl.resource_type == Cluster && acl.permission == Permission::Allow && names(caller, acl));
    steps[start..start + count].sort_by_key(|step| !is_own(step));
}

/// A preview needs no right to make the changes.
pub(super) fn objections(
    caller: &CallerReport,
    before: &BTreeSet<Acl>,
    steps: &[Step],
    is_preview: bool,
) -> Vec<String> {
    let (mut after, mut found, own) = (before.clone(), BTreeSet::new(), &caller.principal);
    let mut needs = BTreeSet::new();
    for step in steps {
        let needed = match step {
            Step::SetQuota { .. } => AlterConfigs,
            Step::CreateTopic(..) | Step::AddPartitions { .. } | Step::Configure { .. } | Step::DeleteTopic(_) => {
                continue;
            }
            Step::AddAcl(acl) => {
                after.insert(acl.clone());
                Alter
            }
            Step::DeleteAcl(acl) => {
                after.remove(acl);
                Alter
            }
            Step::DeleteUser(name) if own.strip_prefix("User:") == Some(name) => {
                found.insert(format!("this would delete {own}, which runs the command; list it under users"));
                Alter
            }
            Step::SetLimit { .. }
            | Step::DeleteLimit(_)
            | Step::CreateUser(_)
            | Step::SetPassword(_)
            | Step::DeleteUser(_) => Alter,
        };
        needs.insert(needed);
    }
    for needed in
        needs.into_iter().filter(|needed| !is_preview && !allows(caller, before, (*needed, Cluster, CLUSTER_NAME)))
    {
        found.insert(format!("{own} needs {needed} on the cluster for these changes"));
    }
    for right @ (operation, kind, _) in RIGHTS {
        if allows(caller, before, right) && !allows(caller, &after, right) {
            let resource = if kind == Cluster { "the cluster".to_owned() } else { format!("{kind} '*'") };
            found.insert(taken(caller, operation, &resource));
        }
    }
    found.into_iter().collect()
}

/// Objects if the next run could no longer read a topic or a group of the files.
pub(super) fn hidden(
    caller: &CallerReport,
    before: &BTreeSet<Acl>,
    steps: &[Step],
    wanted: &Definitions,
) -> Option<String> {
    let mut after = before.clone();
    for step in steps {
        if let Step::AddAcl(acl) = step {
            after.insert(acl.clone());
        } else if let Step::DeleteAcl(acl) = step {
            after.remove(acl);
        }
    }
    if after == *before {
        return None;
    }
    let topics =
        wanted.topics.keys().flat_map(|name| [Describe, DescribeConfigs].map(|one| (one, Topic, name.as_str())));
    let mut rights = topics.chain(wanted.groups.keys().map(|id| (DescribeConfigs, Group, id.as_str())));
    let (operation, kind, name) =
        rights.find(|right| allows(caller, before, *right) && !allows(caller, &after, *right))?;
    Some(taken(caller, operation, &format!("{kind} {}", shell_word(name))))
}

fn taken(caller: &CallerReport, operation: Operation, resource: &str) -> String {
    format!(
        "this would take {operation} on {resource} from {}, which runs the command; keep that right in the files, or run \
         it as another user",
        caller.principal
    )
}

/// The broker's decision, for the operations of [`RIGHTS`].
fn allows(
    caller: &CallerReport,
    acls: &BTreeSet<Acl>,
    (operation, kind, name): (Operation, ResourceType, &str),
) -> bool {
    if !caller.is_restricted {
        return true;
    }
    let covering = Vec::from_iter(acls.iter().filter(|acl| acl.resource_type == kind && acl.covers(name)));
    let implying: &[Operation] = match operation {
        Describe => &[Read, Write, Delete, Alter],
        DescribeConfigs => &[AlterConfigs],
        _ => &[],
    };
    let has = |permission: Permission, others: &[Operation]| {
        let fits = |acl: &Acl| [All, operation].contains(&acl.operation) || others.contains(&acl.operation);
        covering.iter().any(|acl| acl.permission == permission && names(caller, acl) && fits(acl))
    };
    (covering.is_empty() && caller.is_open_without_acl)
        || (has(Permission::Allow, implying) && !has(Permission::Deny, &[]))
}

fn names(caller: &CallerReport, acl: &Acl) -> bool {
    let is_from_host =
        acl.host.parse::<Hosts>().is_ok_and(|hosts| caller.host.is_some_and(|host| hosts.contains(host)));
    is_from_host
        && (acl.principal == "User:*" || acl.principal == caller.principal || caller.groups.contains(&acl.principal))
}

/// What the next run needs. The empty name stands for every topic or group.
const RIGHTS: [(Operation, ResourceType, &str); 7] = [
    (Alter, Cluster, CLUSTER_NAME),
    (Describe, Cluster, CLUSTER_NAME),
    (AlterConfigs, Cluster, CLUSTER_NAME),
    (DescribeConfigs, Cluster, CLUSTER_NAME),
    (Describe, Topic, ""),
    (DescribeConfigs, Topic, ""),
    (DescribeConfigs, Group, ""),
];
