//! Health checks of the coordinators.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use thalweg_broker::quorum_probe;
use thalweg_client::admin::Admin;
use thalweg_client::admin::report::BrokerReport;
use thalweg_client::{ClientError, Metadata};
use thalweg_common::text::shell_word;
use thalweg_inspect::health::{MemberHealth, MemberState, QuorumReport};
use thalweg_model::NodeId;

use super::obstacles::Survey;
use super::{Check, NO_QUORUM};
use crate::commands::Commands;

/// The coordinators' state; `None` for Apache Kafka.
///
/// Brokers do the querying, because the coordinators' port is often closed to clients. Several are asked, so that one that
/// hangs or is cut off does not decide. If none of them can, the coordinators are queried from here.
pub async fn survey_quorum(admin: &Admin, cluster: &Metadata) -> Option<QuorumReport> {
    if matches!(admin.explain_any_broker().await, Err(ClientError::UnsupportedApi { .. })) {
        return None;
    }
    let request = |id| tokio::time::timeout(SURVEY_TIMEOUT, admin.quorum_health(id));
    let mut requests: FuturesUnordered<_> = cluster.brokers.keys().copied().take(BROKERS_ASKED).map(request).collect();
    let mut leaderless = Vec::new();
    while let Some(response) = requests.next().await {
        match response {
            Ok(Ok(Some(report))) if report.leader.is_some() => return Some(report),
            Ok(Ok(report)) => leaderless.extend(report),
            // The check of that broker reports it.
            Ok(Err(_)) | Err(_) => {}
        }
    }
    if !leaderless.is_empty() {
        return leaderless.into_iter().max_by_key(|report| running(report).count());
    }
    let addresses = admin.quorum().await.unwrap_or_default().into_iter().map(|member| member.address);
    Some(quorum_probe::survey(addresses.collect(), cluster.cluster_id.as_deref().unwrap_or_default(), None).await)
}

pub(super) fn checks(
    report: &QuorumReport,
    brokers: &[BrokerReport],
    survey: &Survey,
    commands: &Commands,
) -> Vec<Check> {
    let Some(leader) = report.leader else {
        return vec![no_quorum(report).explaining(brokers.iter().map(|broker| NodeId(broker.node_id)))];
    };
    let mut quorum = Check::new(HAS_QUORUM, format!("coordinator {leader} leads"));
    if let Some(stalled) = report.member(leader).filter(|own| own.state == MemberState::Stuck) {
        quorum = quorum.failing(
            format!("coordinator {leader} leads but commits nothing: {} entries are waiting", stalled.lag_count),
            format!(
                "check the coordinators' disks and logs; {} transfers leadership",
                commands.line("coordinator transfer")
            ),
        );
    }
    let (name, count) = ("every voter is in sync", report.voters().count());
    let bad: Vec<&MemberHealth> = report.voters().filter(|voter| voter.state != MemberState::Ok).collect();
    if bad.is_empty() {
        return vec![quorum, Check::new(name, format!("{count} voter(s)"))];
    }
    let (states, remedies): (Vec<_>, Vec<_>) = bad.iter().map(|voter| state_and_remedy(voter, commands)).unzip();
    let (share, states) = (format!("{} of {count}", bad.len()), states.join(", "));
    let voters = Check::new(name, format!("{share}: {states}"));
    let voters = voters.failing(format!("{share} voter(s) are out of sync: {states}"), remedies.join(". "));
    let hosts: Option<Vec<NodeId>> = bad.iter().map(|voter| broker_beside(voter, brokers, survey)).collect();
    vec![quorum, voters.following_from(hosts.unwrap_or_default()).tolerated_if(count - bad.len() > report.majority())]
}

/// The broker on a voter's node. Only a broker that responds can tell, so the others are matched by host, or by id in a cluster
/// whose nodes have one id for both roles. A wrong match only lists the voter below another problem.
fn broker_beside(voter: &MemberHealth, brokers: &[BrokerReport], survey: &Survey) -> Option<NodeId> {
    if let Some((id, _)) = survey.reports.iter().find(|(_, report)| report.coordinator_id == Some(voter.id)) {
        return Some(*id);
    }
    let host = |address: &str| address.rsplit_once(':').map(|(host, _)| host.to_owned());
    let shares_ids = survey.reports.iter().any(|(id, report)| report.coordinator_id == u64::try_from(id.0).ok());
    let is_beside = |broker: &&BrokerReport| {
        broker.endpoints.iter().any(|endpoint| host(&endpoint.address) == host(&voter.address))
            || (shares_ids && u64::try_from(broker.node_id) == Ok(voter.id))
    };
    let down = brokers.iter().filter(|broker| broker.is_fenced || survey.silent.contains_key(&NodeId(broker.node_id)));
    down.filter(is_beside).map(|broker| NodeId(broker.node_id)).find(|id| !survey.reports.contains_key(id))
}

fn no_quorum(report: &QuorumReport) -> Check {
    let running: Vec<&str> = running(report).map(|voter| voter.address.as_str()).collect();
    let check = |detail: String, remedy: String| {
        let problem = format!("{NO_QUORUM}: {detail}");
        Check { is_lost_quorum: true, ..Check::new(HAS_QUORUM, detail).failing(problem, remedy) }
    };
    if running.is_empty() {
        let tried =
            if report.addresses.is_empty() { "any known address".to_owned() } else { report.addresses.join(", ") };
        let remedy = "start the coordinators; if all their data is lost, see `thalweg cluster restore --help`";
        return check(format!("no voter responds at {tried}"), remedy.to_owned());
    }
    let detail = format!(
        "{} of {} voter(s) respond, and {} must agree on a leader",
        running.len(),
        report.voters().count(),
        report.majority()
    );
    let list = format!("`thalweg coordinator list --coordinators {}`", shell_word(&running.join(",")));
    if running.len() >= report.majority() {
        return check(detail, format!("check their logs and the network between them, then {list}"));
    }
    let dead = report.voters().filter(|voter| voter.state == MemberState::Unreachable);
    let dead = dead.map(|voter| format!("{} at {}", voter.id, voter.address)).collect::<Vec<_>>().join(" and ");
    check(
        detail,
        format!(
            "start coordinator {dead}, then check {list}; if they are gone for good, see `thalweg coordinator recover --help`"
        ),
    )
}

fn running(report: &QuorumReport) -> impl Iterator<Item = &MemberHealth> {
    report.voters().filter(|voter| voter.state != MemberState::Unreachable)
}

fn state_and_remedy(voter: &MemberHealth, commands: &Commands) -> (String, String) {
    let MemberHealth { id, address, lag_count, .. } = voter;
    let list = commands.line("coordinator list");
    let (state, remedy) = match voter.state {
        MemberState::Unreachable => (
            "does not respond".to_owned(),
            format!(
                "start coordinator {id}, empty if its disk is lost, and watch {list}; only to retire its id for good: {}",
                commands.line(&format!("coordinator remove {id}"))
            ),
        ),
        MemberState::Disconnected => (
            "runs but does not respond to the leader".to_owned(),
            format!("check the disk and log of coordinator {id} and the leader's network path to it, then {list}"),
        ),
        MemberState::Stuck => (
            format!("is stuck {lag_count} entries behind"),
            format!("check the disk and log of coordinator {id}; restart it if {list} keeps showing it stuck"),
        ),
        MemberState::Behind | MemberState::Ok => {
            (format!("is {lag_count} entries behind"), format!("wait until {list} shows coordinator {id} as ok"))
        }
    };
    (format!("coordinator {id} at {address} {state}"), remedy)
}

/// The warning for fewer than [`VOTERS_MIN`] voters.
pub fn survive_no_failure(voter_count: usize) -> String {
    format!("{voter_count} voter(s) survive no failure: the coordinators lose their quorum if one stops")
}

/// The fewest voters whose quorum survives a failure.
pub const VOTERS_MIN: usize = 3;
pub const ADD_VOTERS: &str =
    "start nodes with the coordinator role until there are three, and do not set coordinators=1";
const HAS_QUORUM: &str = "the coordinators have a quorum";
const BROKERS_ASKED: usize = 3;
const SURVEY_TIMEOUT: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The check of the voters, of which the first is dead and has the host `a`.
    fn with_dead_voter(count: u64, brokers: &[BrokerReport]) -> Check {
        let voter = |id| {
            let state = if id == 1 { MemberState::Unreachable } else { MemberState::Ok };
            MemberHealth { id, address: "a:9093".to_owned(), is_voter: true, state, lag_count: 0 }
        };
        let report = QuorumReport { leader: Some(2), members: (1..=count).map(voter).collect(), addresses: Vec::new() };
        checks(&report, brokers, &Survey::default(), &Commands::default()).remove(1)
    }

    #[test]
    fn a_dead_voter_is_tolerated_if_the_quorum_survives_another() {
        assert_eq!([3, 4, 5].map(|count| with_dead_voter(count, &[]).is_tolerated), [false, false, true]);
    }

    #[test]
    fn a_dead_voter_follows_only_from_a_dead_broker_on_its_host() {
        for (address, is_fenced, follows) in [("a:9092", true, true), ("b:9092", true, false), ("a:9092", false, false)]
        {
            let broker = json!({"node_id": 1, "is_fenced": is_fenced, "endpoints": [{"address": address}]});
            let check = with_dead_voter(3, &[serde_json::from_value(broker).unwrap()]);
            assert_eq!(check.follows_from.contains(&NodeId(1)), follows, "{address}");
        }
    }
}
