//! Checks whether a broker can stop without an outage.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thalweg_client::admin::Admin;
use thalweg_client::{Metadata, PartitionInfo};
use thalweg_common::format::list;
use thalweg_inspect::health::{BrokerHealth, MemberHealth, MemberState, QuorumReport};
use thalweg_model::collect::CollectTree;
use thalweg_model::{MinIsr, NodeId};

use crate::failure::{Failure, is_denial};
use crate::health::brokers::replacement;
use crate::health::obstacles::Survey;
use crate::health::partitions::without_arriving_replicas;
use crate::health::quorum::{ADD_VOTERS, VOTERS_MIN, survey_quorum};
use crate::health::token_keys;

/// How to treat a voter of a healthy quorum of one or two, which no restart can keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SmallQuorum {
    Refuse,
    Allow,
}

/// Whether a broker may stop.
#[derive(Debug, Default)]
pub struct Verdict {
    /// Why it must not stop now; empty if it may.
    pub reasons: Vec<String>,
    /// The topics that lack a replica to spare even with all of them in sync, except the accepted ones.
    pub blocking_topics: BTreeSet<String>,
    /// It runs one of so few voters that the quorum needs each.
    pub has_needed_voter: bool,
}

impl Verdict {
    /// Whether no waiting makes the stop safe.
    pub fn is_never(&self) -> bool {
        self.has_needed_voter || !self.blocking_topics.is_empty()
    }

    /// The failure for a stop that is never safe, with the ways out.
    pub fn refusal(&self, id: NodeId) -> Failure {
        let mut remedies = Vec::new();
        if !self.blocking_topics.is_empty() {
            let names = Vec::from_iter(self.blocking_topics.iter().map(String::as_str).take(TOPICS_SHOWN_MAX));
            let (shown, accepted) = match self.blocking_topics.len() - names.len() {
                0 => (names.join(", "), names.join(",")),
                more => (format!("{} and {more} more", names.join(", ")), format!("'{EVERY_TOPIC}'")),
            };
            remedies.push(format!(
                "give topic(s) {shown} more replicas than min.insync.replicas, or add --accept-outage={accepted}"
            ));
        }
        remedies.extend(self.has_needed_voter.then(|| ADD_VOTERS.to_owned()));
        let (reasons, remedies) = (self.reasons.join("; "), remedies.join("; "));
        Failure::never(format!("broker {id} is not safe to restart, however long you wait: {reasons}; {remedies}"))
    }
}

/// Judges the stop of a broker. The topics in `accepted` may have the outage that no waiting avoids; `*` stands for all.
///
/// # Errors
/// No broker answers, or the request is denied.
pub async fn judge(admin: &Admin, id: NodeId, small: SmallQuorum, accepted: &[String]) -> Result<Verdict, Failure> {
    // The survey would report a denial as a lost quorum.
    if let Err(error) = admin.explain_any_broker().await
        && error.code().is_some_and(is_denial)
    {
        return Err(error.into());
    }
    let mut cluster = admin.cluster().await?;
    let mut survey = Survey::of_unfenced(admin, &cluster).await;
    if let Some(wait) = time_to_notice_a_backlog(&survey, id) {
        tokio::time::sleep(wait).await;
        survey = Survey::of_unfenced(admin, &cluster).await;
    }
    cluster.brokers.retain(|id, _| !survey.is_unavailable(*id));
    let mut has_needed_voter = false;
    let of_quorum = match survey_quorum(admin, &cluster).await {
        // Without a quorum, the metadata does not show which replicas are in sync.
        Some(report) if report.leader.is_none() => {
            return Ok(Verdict { reasons: Vec::from_iter(quorum_reason(&report, None, small)), ..Verdict::default() });
        }
        Some(report) => {
            let broker = match survey.reports.get(&id) {
                Some(own) => Some(BrokerHealth { coordinator_id: own.coordinator_id, ..BrokerHealth::default() }),
                // A broker that hangs is a likely one to be restarted.
                None if survey.is_unavailable(id) => None,
                None => admin.broker_health(id).await.ok().flatten(),
            };
            let reason = quorum_reason(&report, broker.as_ref(), small);
            has_needed_voter =
                reason.is_some() && small == SmallQuorum::Refuse && runs_needed_voter(&report, broker.as_ref());
            reason
        }
        None => None,
    };
    // Read again: the survey can take seconds.
    let mut cluster = admin.cluster().await?;
    let settled = without_arriving_replicas(admin, &cluster).await;
    count_standbys(&mut cluster, &settled, &survey, id);
    let impaired = discount_impaired(&mut cluster, &survey, id);
    let names = cluster.topics.keys().map(String::as_str);
    let min_isrs = crate::topic::min_isr::of_topics(admin, names).await?;
    let Verdict { reasons: mut of_partitions, blocking_topics, .. } =
        judge_partitions(&cluster, &min_isrs, id, accepted);
    if !of_partitions.is_empty() && !impaired.is_empty() {
        let ids = list(impaired);
        of_partitions.push(format!("broker(s) {ids} do not respond, have a stuck disk or cannot reach a replica"));
    }
    let reasons = of_quorum.into_iter().chain(of_partitions).chain(token_keys::restart_reason(&survey, id)).collect();
    Ok(Verdict { reasons, blocking_topics, has_needed_voter })
}

/// `None` unless a broker other than `id` is excluded. Leaders report its backlog only once that is older than its limit (REPLICATION D5),
/// so right after a burst of writes it would pass for close.
fn time_to_notice_a_backlog(survey: &Survey, id: NodeId) -> Option<Duration> {
    let others = survey.reports.iter().filter(|(other, _)| **other != id);
    let excluded = others.filter_map(|(_, report)| report.slowness).find(|slowness| slowness.is_excluded)?;
    let limit = Duration::from_secs(3).max(Duration::from_millis(excluded.median_ms.into()) * 2);
    // Leaders check once a second.
    Some(limit.min(Duration::from_secs(10)) + Duration::from_secs(1))
}

/// Adds an excluded broker to the ISRs that it rejoins before the stop of `id` is approved. `settled` is `cluster` without the
/// replicas that moves are still copying.
fn count_standbys(cluster: &mut Metadata, settled: &Metadata, survey: &Survey, id: NodeId) {
    let partitions = cluster.topics.values_mut().flat_map(|topic| &mut topic.partitions);
    for (partition, settled) in partitions.zip(settled.topics.values().flat_map(|topic| &topic.partitions)) {
        // A lone member has no successor for its handover, and no exclusion leaves one.
        let counts = |standby: &NodeId| *standby != id && partition.isr.len() > 1 && !partition.isr.contains(standby);
        let standby = survey.standby_of(settled).filter(counts);
        partition.isr.extend(standby);
    }
}

/// Removes the brokers other than `id` from the ISRs that they are about to leave, and returns them.
fn discount_impaired(cluster: &mut Metadata, survey: &Survey, id: NodeId) -> BTreeSet<NodeId> {
    let mut impaired = BTreeSet::new();
    for partition in cluster.topics.values_mut().flat_map(|topic| &mut topic.partitions) {
        // If `id` leads, any member of the ISR may be its successor.
        let leaders = if partition.leader == Some(id) { partition.isr.as_slice() } else { partition.leader.as_slice() };
        let cut: BTreeSet<NodeId> = leaders.iter().flat_map(|leader| survey.cut_from(*leader)).collect_tree();
        let is_impaired = |node: &NodeId| *node != id && (survey.is_unavailable(*node) || cut.contains(node));
        impaired.extend(partition.isr.iter().copied().filter(is_impaired));
        partition.isr.retain(|node| !is_impaired(node));
    }
    impaired
}

/// `broker` is `None` if it does not say whether it runs a coordinator; then it may run any healthy voter.
fn quorum_reason(report: &QuorumReport, broker: Option<&BrokerHealth>, small: SmallQuorum) -> Option<String> {
    if report.leader.is_none() {
        return Some("the coordinators have no quorum, so it could neither hand over nor register again".to_owned());
    }
    let healthy: Vec<&MemberHealth> = report.voters().filter(|voter| voter.state == MemberState::Ok).collect();
    let (count, majority) = (report.voters().count(), report.majority());
    if healthy.len() == count && (small == SmallQuorum::Allow || broker.is_none()) {
        return None;
    }
    let stops_one = broker.is_none_or(|broker| healthy.iter().any(|voter| Some(voter.id) == broker.coordinator_id));
    let left = healthy.len().saturating_sub(usize::from(stops_one));
    let condition = if broker.is_some() { "without it" } else { "if it runs a coordinator," };
    (left < majority).then(|| {
        format!("{condition} {left} of {count} coordinator(s) would be in sync, and a quorum needs {majority}")
    })
}

/// A member without a vote that responds is about to get one.
fn runs_needed_voter(report: &QuorumReport, broker: Option<&BrokerHealth>) -> bool {
    let own = broker.and_then(|broker| broker.coordinator_id);
    let expected = report.members.iter().filter(|member| member.is_voter || member.state != MemberState::Unreachable);
    expected.count() < VOTERS_MIN && report.voters().any(|voter| Some(voter.id) == own)
}

fn judge_partitions(
    cluster: &Metadata,
    min_isrs: &BTreeMap<String, MinIsr>,
    id: NodeId,
    accepted: &[String],
) -> Verdict {
    let mut blocking_topics = BTreeSet::new();
    let mut only_copy = Vec::new();
    let mut too_few = Vec::new();
    let mut unread = Vec::new();
    for topic in cluster.topics.values() {
        let min_isr = min_isrs.get(&topic.name);
        let is_accepted = accepted.iter().any(|name| *name == topic.name || name == EVERY_TOPIC);
        for partition in topic.partitions.iter().filter(|partition| partition.isr.contains(&id)) {
            let name = || format!("{}-{}", topic.name, partition.index);
            let rest = others(cluster, partition, id);
            let least = min_isr.map(|min_isr| min_isr.of(partition.replicas.len()));
            // The replicas include those that a move is still copying.
            let rest_max = partition.replicas.len().saturating_sub(1);
            let has_no_spare = rest_max < least.unwrap_or(1);
            if has_no_spare && !is_accepted {
                blocking_topics.insert(topic.name.clone());
            } else if has_no_spare && rest == rest_max {
                continue;
            }

            if rest == 0 {
                only_copy.push(name());
            } else if least.is_none() {
                unread.push(name());
            } else if least.is_some_and(|least| rest < least) {
                too_few.push(name());
            }
        }
    }
    let said = |names: &[String], what: &str| {
        let shown = names.iter().take(SHOWN_MAX).cloned().collect::<Vec<_>>().join(", ");
        let more = names.len().saturating_sub(SHOWN_MAX);
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        (!names.is_empty()).then(|| format!("{what} {shown}{more}"))
    };
    let missing = "without it these partitions fall below min.insync.replicas and refuse acks=all:";
    let unknown = said(&unread, "min.insync.replicas could not be read for");
    let reasons = [said(&only_copy, "it has the only copy in sync of"), said(&too_few, missing), unknown];
    Verdict { reasons: reasons.into_iter().flatten().collect(), blocking_topics, has_needed_voter: false }
}

/// In-sync replicas on other brokers that live.
fn others(cluster: &Metadata, partition: &PartitionInfo, id: NodeId) -> usize {
    let is_running = |node: &&NodeId| {
        **node != id
            && cluster.brokers.contains_key(node)
            && !partition.offline.contains(node)
            && replacement(cluster, **node).is_none()
    };
    partition.isr.iter().filter(is_running).count()
}

const SHOWN_MAX: usize = 5;
const TOPICS_SHOWN_MAX: usize = 20;
const EVERY_TOPIC: &str = "*";

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::health::fixture::cluster;

    fn partition_reasons(cluster: &Metadata, min_isrs: &BTreeMap<String, MinIsr>, id: NodeId) -> Vec<String> {
        judge_partitions(cluster, min_isrs, id, &[]).reasons
    }

    #[test]
    fn only_an_outage_that_no_waiting_avoids_is_never_and_can_be_accepted() {
        for (replicas, isr, least, accepted, expected) in [
            (&[1][..], &[1][..], 1, "other", "never"),
            (&[1], &[1], 2, "t", "safe"),
            (&[1, 2], &[1, 2], 2, "other", "never"),
            (&[1, 2], &[1, 2], 2, "*", "safe"),
            (&[1, 2], &[1], 2, "t", "not yet"),
            (&[1, 2], &[1], 1, "other", "not yet"),
            (&[1, 2, 3], &[1, 2], 2, "*", "not yet"),
            (&[2], &[2], 1, "other", "safe"),
        ] {
            let (cluster, min_isrs) =
                (cluster(&[1, 2, 3], replicas, isr), [("t".to_owned(), MinIsr::Set(least))].into());
            let verdict = judge_partitions(&cluster, &min_isrs, NodeId(1), &[accepted.to_owned()]);
            let found = match (verdict.is_never(), verdict.reasons.is_empty()) {
                (true, false) => "never",
                (false, false) => "not yet",
                (false, true) => "safe",
                (true, true) => "never, without a reason",
            };
            assert_eq!(found, expected, "{replicas:?} {isr:?} {least} {accepted}");
        }
    }

    #[test]
    fn a_voter_is_never_spared_unless_three_vote_or_are_about_to() {
        use MemberState::{Behind, Ok, Unreachable};
        let is_needed = |third: Option<(bool, MemberState)>, coordinator_id| {
            let member = |(id, (is_voter, state))| MemberHealth { id, is_voter, state, ..Default::default() };
            let members = (1..).zip([(true, Ok); 2].into_iter().chain(third)).map(member).collect();
            let broker = BrokerHealth { coordinator_id, ..Default::default() };
            runs_needed_voter(&QuorumReport { members, ..Default::default() }, Some(&broker))
        };
        assert!(is_needed(None, Some(1)) && is_needed(Some((false, Unreachable)), Some(1)));
        assert!(!is_needed(None, None), "it runs no coordinator");
        assert!(!is_needed(Some((true, Unreachable)), Some(1)) && !is_needed(Some((false, Behind)), Some(1)));
    }

    #[test]
    fn a_member_of_the_isr_that_is_silent_stuck_or_cut_off_does_not_count() {
        let is_safe = |survey: Survey, id| {
            let mut cluster = cluster(&[1, 2, 3], &[1, 2, 3], &[1, 2, 3]);
            let impaired = discount_impaired(&mut cluster, &survey, NodeId(id));
            let is_safe =
                partition_reasons(&cluster, &[("t".to_owned(), MinIsr::Set(2))].into(), NodeId(id)).is_empty();
            assert_eq!(impaired.is_empty(), is_safe);
            is_safe
        };
        let with = |report| Survey {
            reports: [(NodeId(2), serde_json::from_value(report).unwrap())].into(),
            ..Survey::default()
        };
        assert!(!is_safe(Survey { silent: [(NodeId(2), Default::default())].into(), ..Survey::default() }, 3));
        assert!(!is_safe(with(json!({"disks": [{"is_stuck": true}]})), 3));
        assert!(!is_safe(with(json!({"unreached": [1]})), 3));
        assert!(!is_safe(with(json!({"unreached": [3]})), 1), "broker 3 may lead next");
        assert!(is_safe(with(json!({"unreached": [3]})), 3));
        assert!(is_safe(with(json!({"disks": [{"is_stuck": true}]})), 2), "the impaired broker itself");
        assert!(is_safe(with(json!({"disks": [{"is_stuck": false}]})), 3));
    }

    #[test]
    fn an_excluded_broker_counts_only_while_its_leader_finds_it_close() {
        let is_safe = |of_leader, of_third, isr: &[i32]| {
            let reports = [(1, of_leader), (3, of_third)];
            let reports = reports.map(|(id, report)| (NodeId(id), serde_json::from_value(report).unwrap())).into();
            let (survey, mut cluster) = (Survey { reports, ..Survey::default() }, cluster(&[1, 2, 3], &[1, 2, 3], isr));
            let settled = cluster.clone();
            count_standbys(&mut cluster, &settled, &survey, NodeId(1));
            discount_impaired(&mut cluster, &survey, NodeId(1));
            partition_reasons(&cluster, &[("t".to_owned(), MinIsr::Set(isr.len() as i32))].into(), NodeId(1)).is_empty()
        };
        let (close, excluded) = (|| json!({"lagging_brokers": []}), || json!({"slowness": {"is_excluded": true}}));

        assert!(is_safe(close(), excluded(), &[1, 2]));
        assert!(!is_safe(close(), excluded(), &[1]));
        assert!(!is_safe(json!({"lagging_brokers": [3]}), excluded(), &[1, 2]));
        assert!(!is_safe(json!({}), excluded(), &[1, 2]), "an earlier release leads");
        assert!(!is_safe(close(), json!({"slowness": {}}), &[1, 2]), "it is recalled and still behind");
        assert!(!is_safe(close(), json!({"slowness": {"is_excluded": true}, "unreached": [2]}), &[1, 2]));
    }

    #[test]
    fn a_broker_is_spared_only_if_enough_others_are_in_sync_and_live() {
        let judged = |brokers: &[i32], replicas: &[i32], isr: &[i32], least| {
            partition_reasons(
                &cluster(brokers, replicas, isr),
                &[("t".to_owned(), MinIsr::Set(least))].into(),
                NodeId(1),
            )
        };
        assert_eq!(judged(&[1, 2, 3], &[1, 2, 3], &[1, 2, 3], 2), [""; 0]);
        assert_eq!(judged(&[1, 2, 3], &[1, 2, 3], &[2, 3], 2), [""; 0], "it is not in sync, so nobody counts on it");
        assert!(judged(&[1, 2, 3], &[1, 2, 3], &[1, 2], 2)[0].contains("refuse acks=all"));
        assert!(judged(&[1, 3], &[1, 2, 3], &[1, 2, 3], 2)[0].contains("t-0"), "broker 2 is down");
        assert!(judged(&[1, 2, 3, 12], &[1, 2, 3], &[1, 2, 3], 2)[0].contains("t-0"), "broker 12 has the address of 2");
        assert!(judged(&[1, 2, 3], &[1], &[1], 1)[0].contains("the only copy in sync of t-0"));
        assert_eq!(judged(&[1, 2, 3], &[2], &[2], 1), [""; 0], "it has nothing to do with it");
        let unread = partition_reasons(&cluster(&[1, 2, 3], &[1, 2, 3], &[1, 2, 3]), &BTreeMap::new(), NodeId(1));
        assert_eq!(unread, ["min.insync.replicas could not be read for t-0"]);
    }

    #[test]
    fn a_broker_is_spared_only_if_a_majority_of_healthy_voters_is_left() {
        use MemberState::{Ok, Stuck, Unreachable};
        let is_safe = |states: &[MemberState], runs: Option<Option<u64>>, small| {
            let voter = |(id, state): (u64, &MemberState)| MemberHealth {
                id,
                is_voter: true,
                state: *state,
                ..Default::default()
            };
            let report =
                QuorumReport { leader: Some(1), members: (1..).zip(states).map(voter).collect(), ..Default::default() };
            let broker = runs.map(|coordinator_id| BrokerHealth { coordinator_id, ..Default::default() });
            quorum_reason(&report, broker.as_ref(), small).is_none()
        };
        let refuse = SmallQuorum::Refuse;
        assert!(is_safe(&[Ok, Ok, Ok], Some(Some(1)), refuse));
        assert!(!is_safe(&[Ok, Ok, Stuck], Some(Some(1)), SmallQuorum::Allow));
        assert!(is_safe(&[Ok, Ok, Stuck], Some(Some(3)), refuse), "the stuck voter itself");
        assert!(is_safe(&[Ok, Ok, Unreachable], Some(None), refuse), "it runs no coordinator");
        assert!(!is_safe(&[Ok, Ok, Unreachable], None, refuse), "it may run one");
        assert!(is_safe(&[Ok, Ok, Ok, Ok, Unreachable], Some(Some(1)), refuse));
        assert!(!is_safe(&[Ok], Some(Some(1)), refuse) && is_safe(&[Ok], Some(Some(1)), SmallQuorum::Allow));
    }
}
