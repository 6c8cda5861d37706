//! A group's recent rebalances.

use thalweg_client::admin::report::GroupReport;
use thalweg_client::admin::{Admin, GroupKind};

use crate::failure::Failure;

pub struct Rebalances {
    /// A share group has no rebalances.
    pub is_share: bool,
    pub report: GroupReport,
}

/// The newest `count` rebalances of a group.
pub async fn rebalances(admin: &Admin, group: &str, count: usize) -> Result<Rebalances, Failure> {
    let is_share = admin.group_details(group).await.is_ok_and(|group| group.kind == GroupKind::Share);
    let mut report = if is_share { GroupReport::default() } else { admin.explain_group(group).await? };
    report.rebalances.truncate(count);
    Ok(Rebalances { is_share, report })
}

pub const DEFAULT_COUNT: usize = 5;
