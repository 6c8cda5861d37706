//! The health checks of a cluster.

pub mod brokers;
mod bucket;
pub mod clocks;
mod links;
mod partitions;
pub mod quorum;
mod replicas;

use std::time::Duration;

use futures_util::future::join_all;
use serde_json::json;
use thalweg_client::admin::Admin;
use thalweg_client::{ClientError, Metadata};
use thalweg_model::NodeId;
use tokio::time::timeout;

use self::quorum::survey_quorum;
use crate::commands::Commands;
use crate::failure::Failure;

/// One condition that should hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    /// The condition; scripts match on it.
    pub name: &'static str,
    /// What was counted, and which partitions or disks are meant if it does not hold.
    pub detail: String,
    pub fault: Option<Fault>,
    /// The check could not run, and `fault` says why.
    pub is_unknown: bool,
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
        Check { name, detail, fault: None, is_unknown: false }
    }

    /// The condition and its figures, for people.
    pub fn summary(&self) -> String {
        format!("{}: {}", self.condition(), self.detail)
    }

    fn condition(&self) -> &'static str {
        if self.name == ADMIN_BROKER { "a broker accepts admin requests" } else { self.name }
    }

    pub fn has_failed(&self) -> bool {
        self.fault.is_some() && !self.is_unknown
    }

    /// Replaces the result: the check could not run, for this cause.
    #[must_use]
    pub fn unknown(self, cause: &str) -> Check {
        let problem = format!("not checked whether {}: {cause}", self.condition());
        let fault = Fault { problem, remedy: "fix that cause, then check again".to_owned() };
        Check { name: self.name, detail: cause.to_owned(), fault: Some(fault), is_unknown: true }
    }

    #[must_use]
    pub fn failing(self, problem: String, remedy: String) -> Check {
        Check { fault: Some(Fault { problem, remedy }), ..self }
    }
}

impl Examination {
    /// Those of the failed checks; without any, those of the checks that could not run.
    pub fn problems(&self) -> Vec<String> {
        let has_failures = self.checks.iter().any(Check::has_failed);
        let shown = self.checks.iter().filter(|check| check.has_failed() == has_failures);
        shown.filter_map(|check| Some(check.fault.as_ref()?.problem.clone())).collect()
    }

    pub fn has_lost_quorum(&self) -> bool {
        self.checks.iter().any(quorum::is_lost)
    }

    /// Marks the passed checks as unknown, because they rest on incomplete reports.
    fn doubt_passed(&mut self, cause: &str) {
        for check in self.checks.iter_mut().filter(|check| check.fault.is_none()) {
            *check = check.clone().unknown(cause);
        }
    }

    pub fn to_json(&self) -> serde_json::Value {
        let check = |check: &Check| {
            let (problem, remedy) = check.fault.as_ref().map(|fault| (&fault.problem, &fault.remedy)).unzip();
            let status = match (&check.fault, check.is_unknown) {
                (None, _) => "ok",
                (Some(_), false) => "bad",
                (Some(_), true) => "unknown",
            };
            json!({
                "check": check.name,
                "good": check.fault.is_none(),
                "status": status,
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

/// Every check, with causes before their effects: coordinators, brokers, partitions, and what depends on those.
///
/// # Errors
/// No broker answers, or the request is denied.
pub async fn examine(admin: &Admin, commands: &Commands) -> Result<Examination, Failure> {
    let cluster = admin.cluster().await?;
    let stopped = join_all(cluster.brokers.keys().map(|id| brokers::stopped_by_lag(admin, *id))).await;
    let mut found = Examination { checks: stopped.into_iter().flatten().collect(), warnings: Vec::new() };
    if !found.checks.is_empty() {
        // That broker refuses the other requests, and the list of brokers may be its own outdated one.
        let rest = Check::new("all other conditions hold", String::new());
        found.checks.push(rest.unknown("a broker with outdated metadata refuses the requests"));
        return Ok(found);
    }
    let names = cluster.topics.keys().map(String::as_str);
    let min_isrs = admin.describe_topics_number(names, "min.insync.replicas").await.unwrap_or_default();
    let mut of_brokers = vec![brokers::controller(&cluster, commands)];
    match admin.explain_any_broker().await {
        Err(ClientError::UnsupportedApi { .. }) => {}
        report => of_brokers.push(brokers::registered(&report?.brokers, &cluster, commands)),
    }
    let mut of_partitions = partitions::checks(&cluster, &min_isrs, commands).to_vec();
    let (brokers, clocks, bucket, links) = tokio::join!(
        join_all(cluster.brokers.keys().map(|id| brokers::examine(admin, *id, commands))),
        clocks::examine(admin, &cluster, commands),
        bucket::examine(admin, &cluster, commands),
        links::examine(admin, &cluster, commands)
    );
    let mut features = [clocks, bucket, links];
    // Last, because a survey can hold up the other requests to a broker for seconds.
    if let Some(report) = survey_quorum(admin, &cluster).await {
        found.checks.extend(quorum::checks(&report, commands));
    }
    if found.has_lost_quorum() {
        // The brokers' metadata is frozen, and shows the loss of their leases as partitions without a leader.
        for check in of_brokers.iter_mut().chain(&mut of_partitions) {
            *check = check.clone().unknown(NO_QUORUM);
        }
        features.iter_mut().for_each(|one| one.doubt_passed(NO_QUORUM));
    }
    let part = |checks| Examination { checks, warnings: Vec::new() };
    for one in [part(of_brokers)].into_iter().chain(brokers).chain([part(of_partitions)]).chain(features) {
        found.checks.extend(one.checks);
        found.warnings.extend(one.warnings);
    }
    Ok(found)
}

/// The report of each broker that has one, and a cause for [`Check::unknown`] if some brokers fail to respond.
async fn reports<T, F: Future<Output = Result<Option<T>, ClientError>>>(
    cluster: &Metadata,
    ask: impl Fn(NodeId) -> F,
) -> (Vec<(NodeId, T)>, Option<String>) {
    let requests: Vec<_> = cluster.brokers.keys().map(|id| timeout(RESPONSE_TIMEOUT, ask(*id))).collect();
    let responses = join_all(requests).await;
    let (mut found, mut silent) = (Vec::new(), Vec::new());
    for (id, response) in cluster.brokers.keys().zip(responses) {
        match response {
            Ok(Ok(report)) => found.extend(report.map(|report| (*id, report))),
            Ok(Err(_)) | Err(_) => silent.push(id.to_string()),
        }
    }
    (found, (!silent.is_empty()).then(|| format!("broker {} gave no report", silent.join(", "))))
}

pub const NO_QUORUM: &str = "the coordinators have no quorum";
/// Kafka's metadata calls a broker that accepts admin requests the controller. It need not run a coordinator.
const ADMIN_BROKER: &str = "a controller leads";
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
