//! Health checks of the coordinators.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use thalweg_broker::quorum_probe;
use thalweg_client::admin::Admin;
use thalweg_client::{ClientError, Metadata};
use thalweg_common::text::shell_word;
use thalweg_wire::health::{MemberHealth, MemberState, QuorumReport};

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
    Some(quorum_probe::survey(addresses.collect(), cluster.cluster_id.as_deref().unwrap_or_default()).await)
}

pub fn checks(report: &QuorumReport, commands: &Commands) -> Vec<Check> {
    let Some(leader) = report.leader else { return vec![no_quorum(report)] };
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
    vec![quorum, voters.failing(format!("{share} voter(s) are out of sync: {states}"), remedies.join(". "))]
}

pub fn is_lost(check: &Check) -> bool {
    check.name == HAS_QUORUM && check.fault.as_ref().is_some_and(|fault| fault.problem.starts_with(NO_QUORUM))
}

fn no_quorum(report: &QuorumReport) -> Check {
    let running: Vec<&str> = running(report).map(|voter| voter.address.as_str()).collect();
    let check = |detail: String, remedy: String| {
        let problem = format!("{NO_QUORUM}: {detail}");
        Check::new(HAS_QUORUM, detail).failing(problem, remedy)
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
                "start coordinator {id}, empty if its disk is lost; only to retire its id for good: {}",
                commands.line(&format!("coordinator remove {id}"))
            ),
        ),
        MemberState::Disconnected => (
            "runs but does not respond to the leader".to_owned(),
            format!("check the log of coordinator {id} and the leader's network path to it, then {list}"),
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

const HAS_QUORUM: &str = "the coordinators have a quorum";
const BROKERS_ASKED: usize = 3;
const SURVEY_TIMEOUT: Duration = Duration::from_secs(10);
