//! What the groups of `retention.groups` keep from expiring.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_client::admin::Admin;
use thalweg_inspect::holds::GroupHold;
use thalweg_model::NodeId;
use tokio::time::timeout;

use crate::Notes;

/// Sorted. With an empty `topic`, only the groups that hold or have lost records, in all topics.
pub(crate) async fn fetch(admin: &Admin, brokers: BTreeSet<NodeId>, topic: &str, notes: &mut Notes) -> Vec<GroupHold> {
    let calls = brokers.iter().map(|node| timeout(RESPONSE_TIMEOUT, thalweg_calls::group_holds(admin, *node, topic)));
    let mut holds: Vec<GroupHold> = Vec::new();
    for (node, response) in brokers.iter().zip(join_all(calls).await) {
        match response {
            Ok(Ok(found)) => holds.extend(found),
            Ok(Err(error)) => notes.push(format!("broker {node} does not show its retention.groups: {error}")),
            Err(_) => notes.push(format!("broker {node} does not show its retention.groups in time")),
        }
    }
    holds.sort_by(|a, b| (&a.topic, &a.group, a.partition).cmp(&(&b.topic, &b.group, b.partition)));
    holds
}

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
