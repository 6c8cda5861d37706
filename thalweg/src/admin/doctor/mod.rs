//! Checks for common faults, each with a remedy.

mod clients;
pub mod findings;
pub mod listeners;
mod queues;
mod security;
mod transactions;

use std::time::Instant;

use thalweg_client::admin::Admin;
use thalweg_client::{BrokerInfo, ClientError, Metadata};

use self::findings::Finding;
use crate::admin::commands::Commands;
use crate::admin::configs::why_untiered;
use crate::admin::failure::Failure;
use crate::admin::health::{self, Check};
use crate::common::time;

/// Every finding, in a fixed order.
pub async fn diagnose(admin: &Admin, cluster: &Metadata, commands: &Commands) -> Result<Vec<Finding>, Failure> {
    let mut found = Vec::new();
    for broker in cluster.brokers.values() {
        found.extend(examine_broker(admin, broker, commands).await?);
    }
    let names = cluster.topics.keys().map(String::as_str);
    let min_isrs = admin.describe_topics_number(names, "min.insync.replicas").await?;
    found.extend(findings::of_topics(cluster, &min_isrs, commands));
    found.extend(examine_tiering(admin, cluster, commands).await?);
    found.extend(transactions::examine(admin, cluster, commands).await);
    found.extend(queues::examine(admin, commands).await);
    let health = health::examine(admin, commands).await?;
    found.extend(health.checks.into_iter().map(of_check));
    found.extend(health.warnings.into_iter().map(|fault| Finding::warning("cluster", fault.problem, fault.remedy)));
    Ok(found)
}

/// Topics that ask for tiered storage in a cluster without a bucket.
async fn examine_tiering(admin: &Admin, cluster: &Metadata, commands: &Commands) -> Result<Option<Finding>, Failure> {
    let entries =
        admin.describe_topics_config(cluster.topics.keys().map(String::as_str), "remote.storage.enable").await?;
    let names: Vec<&str> =
        entries.iter().filter(|(_, entry)| why_untiered(entry).is_some()).map(|(name, _)| name.as_str()).collect();
    Ok((!names.is_empty()).then(|| {
        let shown = names[..names.len().min(10)].join(", ");
        let problem = format!("{} topic(s) enable tiered storage, and the cluster has no bucket: {shown}", names.len());
        let command = commands.line("cluster config set remote.storage.url URL");
        Finding::warning(
            "topics",
            problem,
            format!("the disks must hold their whole retention; name a bucket with {command}"),
        )
    }))
}

/// What a broker says of itself, and whether it can be reached where clients are told to.
async fn examine_broker(admin: &Admin, broker: &BrokerInfo, commands: &Commands) -> Result<Vec<Finding>, Failure> {
    let about = format!("broker {}", broker.node);
    let sent_at = time::now();
    let asked = Instant::now();
    match admin.explain_broker(broker.node).await {
        Ok(report) => {
            let round_trip_ms = i64::try_from(asked.elapsed().as_millis()).unwrap_or(i64::MAX);
            let mut found = findings::of_node(&about, &broker.address(), &report, sent_at, round_trip_ms, commands);
            found.extend(security::examine(admin, broker.node, &about).await);
            Ok(found)
        }
        Err(ClientError::UnsupportedApi { .. }) => Ok(vec![Finding::good(
            &about,
            format!("answers at {}; it is not Thalweg, so disks, limits and clients are not checked", broker.address()),
        )]),
        Err(
            error @ (ClientError::Disconnected { .. } | ClientError::TimedOut { .. } | ClientError::Unreachable { .. }),
        ) => Ok(vec![Finding::bad(
            &about,
            format!("the advertised address {} is not reachable from here: {error}", broker.address()),
            format!("start it if it is down; otherwise run {}", commands.line("doctor listeners")),
        )]),
        Err(error) => Err(error.into()),
    }
}

fn of_check(check: Check) -> Finding {
    match check.fault {
        None => Finding::good("cluster", check.summary()),
        Some(fault) => Finding::bad("cluster", fault.problem, fault.remedy),
    }
}
