//! The health checks of a cluster.

pub mod brokers;
mod bucket;
pub mod clocks;
mod links;
mod partitions;
pub mod quorum;
mod replicas;

use futures_util::future::join_all;
use serde_json::json;
use thalweg_client::ClientError;
use thalweg_client::admin::Admin;

use self::quorum::survey_quorum;
use crate::admin::commands::Commands;
use crate::admin::failure::Failure;

/// One condition that should hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    /// The condition; scripts match on it.
    pub name: &'static str,
    /// What was counted, and which partitions or disks are meant if it does not hold.
    pub detail: String,
    pub fault: Option<Fault>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// What is wrong, with its figure.
    pub problem: String,
    /// What to do and type.
    pub remedy: String,
}

#[derive(Debug, Default)]
pub struct Examination {
    pub checks: Vec<Check>,
    /// These need an operator at some time, but the cluster is healthy with them.
    pub warnings: Vec<Fault>,
}

impl Check {
    pub fn new(name: &'static str, detail: String) -> Check {
        Check { name, detail, fault: None }
    }

    /// The condition and its figures, for people.
    pub fn summary(&self) -> String {
        let condition = if self.name == ADMIN_BROKER { "a broker accepts admin requests" } else { self.name };
        format!("{condition}: {}", self.detail)
    }

    #[must_use]
    pub fn failing(self, problem: String, remedy: String) -> Check {
        Check { fault: Some(Fault { problem, remedy }), ..self }
    }
}

impl Examination {
    pub fn problems(&self) -> Vec<String> {
        self.checks.iter().filter_map(|check| Some(check.fault.as_ref()?.problem.clone())).collect()
    }

    pub fn to_json(&self) -> serde_json::Value {
        let check = |check: &Check| {
            let (problem, remedy) = check.fault.as_ref().map(|fault| (&fault.problem, &fault.remedy)).unzip();
            json!({
                "check": check.name,
                "good": check.fault.is_none(),
                "detail": check.detail,
                "problem": problem,
                "remedy": remedy,
            })
        };
        let warning = |fault: &Fault| json!({"problem": fault.problem, "remedy": fault.remedy});
        json!({
            "healthy": self.problems().is_empty(),
            "checks": self.checks.iter().map(check).collect::<Vec<_>>(),
            "warnings": self.warnings.iter().map(warning).collect::<Vec<_>>(),
        })
    }
}

/// Every check, in a fixed order.
///
/// # Errors
/// No broker answers.
pub async fn examine(admin: &Admin, commands: &Commands) -> Result<Examination, Failure> {
    let cluster = admin.cluster().await?;
    let lags = join_all(cluster.brokers.keys().map(|id| brokers::metadata_lag(admin, *id))).await;
    let (lags, has_stopped): (Vec<Check>, Vec<bool>) = lags.into_iter().flatten().unzip();
    if has_stopped.contains(&true) {
        // That broker refuses the other requests, and the list of brokers may be its own outdated one.
        return Ok(Examination { checks: lags, warnings: Vec::new() });
    }
    let names = cluster.topics.keys().map(String::as_str);
    let min_isrs = admin.describe_topics_number(names, "min.insync.replicas").await?;
    let mut found = Examination::default();
    found.checks.push(brokers::controller(&cluster, commands));
    found.checks.extend(partitions::checks(&cluster, &min_isrs, commands));
    match admin.explain_any_broker().await {
        Err(ClientError::UnsupportedApi { .. }) => {}
        report => found.checks.push(brokers::registered(&report?.brokers, &cluster, commands)),
    }
    found.checks.extend(lags);
    let brokers = join_all(cluster.brokers.keys().map(|id| brokers::examine(admin, *id, commands)));
    let (brokers, clocks, bucket, links) = tokio::join!(
        brokers,
        clocks::examine(admin, &cluster, commands),
        bucket::examine(admin, &cluster, commands),
        links::examine(admin, &cluster, commands)
    );
    for one in brokers.into_iter().chain([clocks, bucket, links]) {
        found.checks.extend(one.checks);
        found.warnings.extend(one.warnings);
    }
    if let Some(report) = survey_quorum(admin, &cluster).await {
        found.checks.extend(quorum::checks(&report, commands));
    }
    Ok(found)
}

/// Kafka's metadata calls a broker that accepts admin requests the controller. It need not run a coordinator.
const ADMIN_BROKER: &str = "a controller leads";
