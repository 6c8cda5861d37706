//! The health checks of a cluster. It is unhealthy if some client cannot write or read, or if a failure has left no spare.

pub(crate) mod brokers;
mod bucket;
mod causes;
pub mod clocks;
#[cfg(test)]
pub(crate) mod fixture;
pub(crate) mod limits;
mod links;
pub(crate) mod obstacles;
pub(crate) mod partitions;
pub mod quorum;
mod replicas;
pub(crate) mod token_keys;
pub(crate) mod view;

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_client::admin::Admin;
use thalweg_client::{ClientError, Metadata};
use thalweg_common::format::list;
use thalweg_model::acl::ResourceType;
use thalweg_model::{ErrorCode, NodeId};
use tokio::time::timeout;

pub use self::causes::Problem;
use self::obstacles::Survey;
pub use self::partitions::without_arriving_replicas;
use self::quorum::survey_quorum;
use crate::acl::with_right;
use crate::commands::Commands;
use crate::failure::Failure;

/// One condition that should hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Check {
    /// The condition; scripts match on it.
    pub name: &'static str,
    /// What was counted, and which partitions or disks are meant if it does not hold.
    pub detail: String,
    pub fault: Option<Fault>,
    /// The check could not run, and `fault` says why.
    pub is_unknown: bool,
    /// The fault alone leaves the cluster healthy.
    is_tolerated: bool,
    /// The fault is that no coordinator leads.
    is_lost_quorum: bool,
    /// The brokers that the fault keeps from working.
    explains: BTreeSet<NodeId>,
    /// The fault is to be expected while these brokers do not work.
    follows_from: BTreeSet<NodeId>,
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
    /// The unfenced brokers that a check reports as silent or stuck.
    pub unavailable: BTreeSet<NodeId>,
}

impl Check {
    pub fn new(name: &'static str, detail: String) -> Check {
        Check { name, detail, ..Check::default() }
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
        Check { fault: Some(fault), is_unknown: true, ..Check::new(self.name, cause.to_owned()) }
    }

    #[must_use]
    pub fn failing(self, problem: String, remedy: String) -> Check {
        Check { fault: Some(Fault { problem, remedy }), ..self }
    }

    fn tolerated_if(self, is_tolerated: bool) -> Check {
        Check { is_tolerated, ..self }
    }

    fn explaining(self, brokers: impl IntoIterator<Item = NodeId>) -> Check {
        Check { explains: brokers.into_iter().collect(), ..self }
    }

    fn following_from(self, brokers: impl IntoIterator<Item = NodeId>) -> Check {
        Check { follows_from: brokers.into_iter().collect(), ..self }
    }

    /// These brokers do not work, and another check may know why.
    fn symptom_of(self, brokers: &[NodeId]) -> Check {
        self.explaining(brokers.iter().copied()).following_from(brokers.iter().copied())
    }
}

impl Examination {
    /// A line for each failure; without any, for each check that could not run. Empty if the cluster is healthy.
    pub fn problems(&self) -> Vec<String> {
        match self.failures().as_slice() {
            [] => self.unknown().map(|fault| fault.problem.clone()).collect(),
            failures => failures.iter().map(Problem::in_one_line).collect(),
        }
    }

    /// The problems that make the cluster unhealthy.
    pub fn failures(&self) -> Vec<Problem> {
        causes::group(&self.checks).into_iter().filter(|problem| !problem.is_tolerated).collect()
    }

    /// The other problems, and the warnings.
    pub fn tolerated(&self) -> Vec<Problem> {
        let problems = causes::group(&self.checks).into_iter().filter(|problem| problem.is_tolerated);
        problems.chain(self.warnings.iter().map(|fault| Problem::new(fault, true))).collect()
    }

    /// Why checks could not run.
    pub fn unknown(&self) -> impl Iterator<Item = &Fault> {
        self.checks.iter().filter(|check| check.is_unknown).filter_map(|check| check.fault.as_ref())
    }

    /// Makes every failed check a failure.
    pub fn tolerate_nothing(&mut self) {
        self.checks.iter_mut().for_each(|check| check.is_tolerated = false);
    }

    pub fn has_lost_quorum(&self) -> bool {
        self.checks.iter().any(|check| check.is_lost_quorum)
    }

    fn append(&mut self, other: Examination) {
        self.checks.extend(other.checks);
        self.warnings.extend(other.warnings);
    }

    /// Marks the passed checks as unknown, because they rest on incomplete reports.
    fn doubt_passed(&mut self, cause: &str) {
        for check in self.checks.iter_mut().filter(|check| check.fault.is_none()) {
            *check = check.clone().unknown(cause);
        }
    }
}

/// Every check, with causes before their effects: coordinators, brokers, partitions, and what depends on those.
///
/// # Errors
/// No broker answers, or the request is denied.
pub async fn examine(admin: &Admin, commands: &Commands) -> Result<Examination, Failure> {
    let cluster = admin.cluster().await?;
    let stopped = join_all(cluster.brokers.keys().map(|id| brokers::stopped_by_lag(admin, *id))).await;
    let stopped: Vec<Check> = stopped.into_iter().flatten().collect();
    let mut survey = Survey::of_unfenced(admin, &cluster).await;
    let unavailable = cluster.brokers.keys().copied().filter(|id| survey.is_unavailable(*id)).collect();
    let mut found = Examination { unavailable, ..Examination::default() };
    if !stopped.is_empty() || found.unavailable.iter().any(|id| survey.is_stuck(*id)) {
        // That broker refuses the other requests, and the list of brokers may be its own outdated one.
        found.checks = stopped;
        found.append(survey.judge(&cluster, commands));
        let rest = Check::new("all other conditions hold", String::new());
        found.checks.push(rest.unknown("a broker that has stopped serving refuses the requests"));
        return Ok(found);
    }
    let visible = with_right(admin, "describe_configs", ResourceType::Topic, cluster.topics.keys().cloned()).await;
    let names = visible.iter().flatten().map(String::as_str);
    let min_isrs = crate::topic::min_isr::of_topics(admin, names).await.unwrap_or_else(|error| {
        let problem = format!("min.insync.replicas is not checked, because it cannot be read: {error}");
        found.warnings.push(Fault { problem, remedy: "run the command again".to_owned() });
        Default::default()
    });
    let registered = match admin.explain_any_broker().await {
        Err(ClientError::UnsupportedApi { .. }) => None,
        report => {
            let report = report?;
            found.warnings.extend(brokers::without_listener(&report.asker, commands));
            Some(report.brokers)
        }
    };
    let mut of_brokers = vec![brokers::controller(&cluster, commands)];
    of_brokers.extend(registered.as_ref().map(|registered| brokers::registered(registered, &cluster, commands)));
    let mut settled = partitions::without_arriving_replicas(admin, &cluster).await;
    let mut of_partitions = partitions::checks(&settled, &min_isrs, &survey, commands).to_vec();
    settled.brokers.retain(|id, _| !found.unavailable.contains(id));
    let (brokers, mut clocks, bucket, links, ()) = tokio::join!(
        join_all(settled.brokers.keys().map(|id| brokers::examine(admin, *id, commands))),
        clocks::examine(admin, &settled, commands),
        bucket::examine(admin, &settled, commands),
        links::examine(admin, &settled, commands),
        survey.add_fenced(admin)
    );
    // A wrong clock only delays expiry.
    clocks.checks.iter_mut().for_each(|check| check.is_tolerated = true);
    let mut features = [clocks, bucket, links];
    if !found.unavailable.is_empty() {
        let gap = format!("broker {} gave no report", list(&found.unavailable));
        features.iter_mut().for_each(|one| one.doubt_passed(&gap));
    }
    // Last, because a survey can hold up the other requests to a broker for seconds.
    let quorum = survey_quorum(admin, &settled).await;
    // If this machine reaches no node at its advertised address, that says nothing about the quorum.
    let reaches_a_broker = !settled.brokers.is_empty() || found.unavailable.is_empty();
    if let Some(report) = quorum.filter(|report| reaches_a_broker || !report.members.is_empty()) {
        found.checks.extend(quorum::checks(&report, &registered.unwrap_or_default(), &survey, commands));
    }
    if found.has_lost_quorum() {
        // The brokers' metadata is frozen, and shows the loss of their leases as partitions without a leader.
        for check in of_brokers.iter_mut().chain(&mut of_partitions) {
            *check = check.clone().unknown(NO_QUORUM);
        }
        features.iter_mut().for_each(|one| one.doubt_passed(NO_QUORUM));
    }
    found.checks.extend(of_brokers);
    brokers.into_iter().for_each(|one| found.append(one));
    found.append(survey.judge(&cluster, commands));
    found.checks.extend(of_partitions);
    features.into_iter().for_each(|one| found.append(one));
    Ok(found)
}

/// A broker's error, or a timeout.
#[derive(Debug, Default)]
pub(crate) struct RequestError {
    code: Option<ErrorCode>,
    message: String,
}

async fn in_time<T>(request: impl Future<Output = Result<T, ClientError>>) -> Result<T, RequestError> {
    match timeout(RESPONSE_TIMEOUT, request).await {
        Ok(response) => response.map_err(|error| RequestError { code: error.code(), message: error.to_string() }),
        Err(_) => {
            Err(RequestError { code: None, message: format!("timed out after {} s", RESPONSE_TIMEOUT.as_secs()) })
        }
    }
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
