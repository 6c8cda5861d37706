//! Limits on the partitions, replicas and bytes of the topics under some prefixes.

use thalweg_client::admin::Admin;
use thalweg_inspect::limit::LimitOrder;
pub use thalweg_inspect::limit::{Limit, LimitUsage};

use crate::commands::Commands;
use crate::failure::Failure;
use crate::{Notes, revert};

/// By name. Empty if the cluster's release or feature level has no limits.
pub async fn list(admin: &Admin) -> Result<Vec<LimitUsage>, Failure> {
    Ok(admin.retrying(|| thalweg_calls::limit_report(admin, None)).await?.limits)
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
