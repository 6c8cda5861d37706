//! Checks for common faults, each with a remedy.

mod access;
mod clients;
mod compression;
mod files;
pub mod findings;
mod groups;
mod holds;
mod limits;
pub mod listeners;
mod paths;
mod queues;
mod racks;
mod refusals;
mod security;
mod transactions;

use std::time::Instant;

use thalweg_client::admin::Admin;
use thalweg_client::{BrokerInfo, ClientError, Metadata};
use thalweg_common::time;
use thalweg_inspect::obstacles::Resource;

use self::findings::{Finding, Level};
use crate::commands::Commands;
use crate::configs::why_untiered;
use crate::failure::Failure;
use crate::health::{self, Examination, NO_QUORUM, Problem};

/// Every finding. The cluster's health comes first, because its faults explain those of brokers and topics.
pub async fn diagnose(admin: &Admin, cluster: &Metadata, commands: &Commands) -> Result<Vec<Finding>, Failure> {
    diagnose_after(&health::examine(admin, commands).await?, admin, cluster, commands).await
}

/// [`diagnose`] for a caller that has examined the health already.
pub async fn diagnose_after(
    health: &Examination,
    admin: &Admin,
    cluster: &Metadata,
    commands: &Commands,
) -> Result<Vec<Finding>, Failure> {
    let mut found = of_health(health);
    let (mut refused, mut converted, mut usage) = (Vec::new(), Vec::new(), Vec::new());
    let (mut is_explained, mut saturated_dirs) = (false, Vec::new());
    for broker in cluster.brokers.values().filter(|broker| !health.unavailable.contains(&broker.node)) {
        found.extend(examine_broker(admin, broker, commands).await?);
        match thalweg_calls::obstacles(admin, broker.node).await {
            Ok(report) => {
                let report = report.unwrap_or_default();
                is_explained |= !report.unreached.is_empty() || !report.saturated.is_empty();
                found.extend(report.writes.iter().map(|writes| findings::of_writes(broker.node, writes)));
                found.extend(report.overruled_settings.iter().map(|one| files::of_setting(broker.node, one, commands)));
                let disks = report.saturated.into_iter().filter(|one| one.resource == Resource::Disk);
                saturated_dirs.extend(disks.map(|disk| (broker.node, disk.subject)));
                refused.extend(report.refusals);
                converted.extend(report.conversions);
                usage.push(report.usage);
            }
            Err(error) => found.push(Finding::unchecked("clients", &error.to_string())),
        }
    }
    found.extend(compression::examine(admin, &saturated_dirs, commands).await);
    found.extend(refusals::examine(refused, commands));
    found.extend(refusals::examine_conversions(converted));
    found.extend(limits::examine(&usage, commands));

    if health.has_lost_quorum() {
        let skipped = |about| Finding::unchecked(about, NO_QUORUM);
        found.extend(["topics", "transactions", "groups", "queues"].map(skipped));
        return Ok(found);
    }
    match examine_topics(admin, cluster, commands).await {
        Ok(of_topics) => found.extend(of_topics),
        Err(failure) => found.push(Finding::unchecked("topics", failure.message())),
    }
    if let Ok((quorum, _)) = admin.quorum_state().await {
        found.extend(findings::of_voters(quorum.current_voters.len(), cluster.brokers.len()));
    }
    found.extend(racks::examine(admin, cluster, commands).await);
    found.extend(transactions::examine(admin, cluster, commands).await);
    found.extend(groups::examine(admin, commands).await);
    found.extend(queues::examine(admin, commands).await);
    let available = cluster.brokers.keys().copied().filter(|node| !health.unavailable.contains(node)).collect();
    found.extend(paths::examine(admin, &available, is_explained).await);
    found.extend(access::examine(admin, &available, commands).await);
    found.extend(access::examine_groups(admin, &available).await);
    found.extend(holds::examine(admin, available, commands).await);
    Ok(found)
}

async fn examine_topics(admin: &Admin, cluster: &Metadata, commands: &Commands) -> Result<Vec<Finding>, Failure> {
    let names = cluster.topics.keys().map(String::as_str);
    let min_isrs = admin.describe_topics_number(names, "min.insync.replicas").await?;
    let mut found = findings::of_topics(cluster, &min_isrs, commands);
    found.extend(examine_tiering(admin, cluster, commands).await?);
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

/// What a broker says of itself, and whether it can be reached at its advertised address.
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

/// A check that could not run is bad unless a failed one explains it, so that the exit code is that of `cluster health`.
fn of_health(health: &Examination) -> Vec<Finding> {
    let failures = health.failures();
    let is_explained = !failures.is_empty();
    let unknown =
        health.unknown().map(|fault| Problem { cause: fault.clone(), effects: Vec::new(), is_tolerated: is_explained });
    let of_problem = |Problem { cause, effects, is_tolerated }| {
        let level = if is_tolerated { Level::Warning } else { Level::Bad };
        Finding { level, about: "cluster".to_owned(), what: cause.problem, effects, remedy: Some(cause.remedy) }
    };
    let problems = failures.into_iter().chain(health.tolerated()).chain(unknown).map(of_problem);
    let passed = health.checks.iter().filter(|check| check.fault.is_none());
    problems.chain(passed.map(|check| Finding::good("cluster", check.summary()))).collect()
}
