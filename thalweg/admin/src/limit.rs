//! Limits on the partitions, replicas and bytes of the topics under some prefixes.

use thalweg_client::ClientError;
use thalweg_client::admin::Admin;
pub use thalweg_inspect::limit::{Limit, LimitUsage};
use thalweg_inspect::limit::{LimitOrder, OwnLimits};
use thalweg_model::acl::{CLUSTER_NAME, ResourceType};
use thalweg_model::{ErrorCode, NodeId};

use crate::acl::with_right;
use crate::commands::Commands;
use crate::failure::Failure;
use crate::{Notes, revert};

/// By name. Empty if the cluster's release or feature level has no limits.
pub async fn list(admin: &Admin) -> Result<Vec<LimitUsage>, Failure> {
    Ok(admin.retrying(|| thalweg_calls::limit_report(admin, None)).await?.limits)
}

/// As [`list`]. A user who may not list all limits gets those of the topics that it may write or read, and a note.
pub async fn visible(admin: &Admin, notes: &mut Notes) -> Result<Vec<LimitUsage>, Failure> {
    // A denial would be a line in the audit log.
    let allowed = with_right(admin, "describe_configs", ResourceType::Cluster, [CLUSTER_NAME.to_owned()]).await;
    if allowed.is_ok_and(|allowed| allowed.is_empty())
        && let Ok(own) = thalweg_calls::own_limits(admin, None).await
    {
        notes.push(ONLY_OWN.to_owned());
        return Ok(own.limits);
    }
    match admin.retrying(|| thalweg_calls::limit_report(admin, None)).await {
        Ok(report) => Ok(report.limits),
        Err(error) => Ok(own_instead(admin, None, error, notes).await?.limits),
    }
}

/// What applies to the caller, if `error` denies it the whole list. Otherwise, and from an earlier release, it returns `error`.
pub(crate) async fn own_instead(
    admin: &Admin,
    node: Option<NodeId>,
    error: ClientError,
    notes: &mut Notes,
) -> Result<OwnLimits, ClientError> {
    if error.code() != Some(ErrorCode::ClusterAuthorizationFailed) {
        return Err(error);
    }
    let own = thalweg_calls::own_limits(admin, node).await.map_err(|_| error)?;
    if !notes.iter().any(|note| note == ONLY_OWN) {
        notes.push(ONLY_OWN.to_owned());
    }
    Ok(own)
}

/// Creates the limit, or replaces the one of its name.
pub async fn set(admin: &Admin, limit: &Limit) -> Result<Notes, Failure> {
    limit.check().map_err(Failure::usage)?;
    let (limit, name) = (limit.clone().sorted(), &limit.name);
    let before = find(admin, name).await.ok();
    thalweg_calls::change_limit(admin, &LimitOrder::Set(limit.clone())).await?;

    let way_back = match before {
        Some(Some(before)) => (before != limit).then(|| command(&before)),
        Some(None) => Some(format!("limit delete {name}")),
        None => None,
    };
    Ok([format!("set limit {name}")].into_iter().chain(revert::note(way_back)).collect())
}

pub async fn delete(admin: &Admin, name: &str, commands: &Commands) -> Result<Notes, Failure> {
    let Some(before) = find(admin, name).await? else {
        return Err(Failure::not_found(format!("there is no limit {name}; see {}", commands.line("limit list"))));
    };
    thalweg_calls::change_limit(admin, &LimitOrder::Delete(name.to_owned())).await?;
    Ok([format!("deleted limit {name}")].into_iter().chain(revert::note([command(&before)])).collect())
}

async fn find(admin: &Admin, name: &str) -> Result<Option<Limit>, Failure> {
    Ok(list(admin).await?.into_iter().map(|usage| usage.limit).find(|limit| limit.name == name))
}

fn command(limit: &Limit) -> String {
    format!("limit set {} {limit}", limit.name)
}

/// Such as `12 of 100`, or only the usage without a cap.
pub fn share(used: Option<u64>, cap: Option<u64>, shown: impl Fn(u64) -> String) -> String {
    let used = used.map_or_else(|| "unknown".to_owned(), &shown);
    match cap {
        Some(cap) => format!("{used} of {}", shown(cap)),
        None => used,
    }
}

const ONLY_OWN: &str = "this shows only what applies to you; the rest needs DescribeConfigs on the cluster";
