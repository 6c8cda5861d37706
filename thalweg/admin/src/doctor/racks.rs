//! What stops if a rack fails now.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use thalweg_client::admin::Admin;
use thalweg_client::admin::placement::PlacementReport;
use thalweg_client::{ClientError, Metadata};
use thalweg_inspect::health::VoterRack;

use super::findings::Finding;
use crate::broker::obstacles::first_names;
use crate::commands::Commands;

/// Nothing for a cluster without racks, and for Apache Kafka.
pub(super) async fn examine(admin: &Admin, cluster: &Metadata, commands: &Commands) -> Vec<Finding> {
    if cluster.brokers.values().all(|broker| broker.rack.is_none()) {
        return Vec::new();
    }
    let report = match admin.placement().await {
        Ok(report) => report,
        Err(ClientError::UnsupportedApi { .. }) => return Vec::new(),
        Err(error) => return vec![Finding::unchecked(ABOUT, &error.to_string())],
    };
    let mut requests: FuturesUnordered<_> =
        cluster.brokers.keys().copied().take(BROKERS_ASKED).map(|id| thalweg_calls::voter_racks(admin, id)).collect();
    let mut cause = "the brokers' version does not report the coordinators' racks".to_owned();
    while let Some(response) = requests.next().await {
        match response {
            Ok(Some(voters)) => return findings(&report, &voters, commands),
            Ok(None) => {}
            Err(error) => cause = error.to_string(),
        }
    }
    vec![Finding::unchecked(ABOUT, &cause)]
}

fn findings(report: &PlacementReport, voters: &[VoterRack], commands: &Commands) -> Vec<Finding> {
    let brokers = report.brokers.iter().map(|one| (format!("broker {}", one.id), &one.rack));
    let responding = voters.iter().filter(|one| one.responds);
    let (mut racks, mut rackless) = (BTreeSet::new(), Vec::new());
    for (name, rack) in brokers.chain(responding.map(|one| (format!("coordinator {}", one.id), &one.rack))) {
        racks.extend(rack.as_deref());
        rackless.extend(rack.is_none().then_some(name));
    }
    let mut found = Vec::new();
    if !rackless.is_empty() {
        let what = format!("these name no rack, and are assumed to outlast every rack: {}", rackless.join(", "));
        found.push(Finding::warning(ABOUT, what, "start every node with --rack, also those that only coordinate"));
    } else if let Some(only) = racks.first().filter(|_| racks.len() == 1) {
        return vec![Finding::good(ABOUT, format!("every node is in rack {only}, so the cluster stops with it"))];
    }
    for rack in racks {
        let about = format!("rack {rack}");
        let mut stops = Vec::from_iter(lost_quorum(rack, voters, commands));
        stops.extend(lost_partitions(rack, report, commands));
        if stops.is_empty() {
            found.push(Finding::good(&about, "if it fails, nothing stops".to_owned()));
        }
        for (what, remedy) in stops {
            found.push(Finding::warning(&about, format!("if it fails, {what}"), remedy));
        }
    }
    found
}

/// The effect and the remedy.
fn lost_quorum(rack: &str, voters: &[VoterRack], commands: &Commands) -> Option<(String, String)> {
    let inside = voters.iter().filter(|one| one.rack.as_deref() == Some(rack));
    let inside = Vec::from_iter(inside.map(|one| one.id.to_string()));
    let left = voters.iter().filter(|one| one.responds).count().saturating_sub(inside.len());
    if inside.is_empty() || left * 2 > voters.len() {
        return None;
    }
    let remedy = if inside.len() * 2 < voters.len() {
        format!("start the voters that do not respond; {} shows them", commands.line("coordinator list"))
    } else {
        let command = commands.line("cluster config set coordinators 3");
        format!("run coordinators in three racks; the votes then move by themselves, at the latest after {command}")
    };
    let (ids, count) = (inside.join(", "), voters.len());
    Some((format!("everything stops: without coordinator(s) {ids}, only {left} of {count} voters are left"), remedy))
}

/// Why a partition depends on one rack.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    SharedRack,
    FewReplicas,
    OutOfSync,
}

/// An effect and a remedy for each group of partitions.
fn lost_partitions(rack: &str, report: &PlacementReport, commands: &Commands) -> Vec<(String, String)> {
    let inside = report.brokers.iter().filter(|one| one.rack.as_deref() == Some(rack));
    let inside = BTreeSet::from_iter(inside.map(|one| one.id));
    let outside = |ids: &[i32]| ids.iter().filter(|id| !inside.contains(*id)).count();
    let mut groups: BTreeMap<(&str, Cause), Vec<String>> = BTreeMap::new();
    for topic in &report.topics {
        for (index, partition) in topic.partitions.iter().enumerate() {
            let factor =
                partition.replicas.len().saturating_sub(partition.adding.len().max(partition.removing.len())).max(1);
            let needed = topic.min_isr_of(factor);
            let left = outside(&partition.isr);
            if left >= needed || left == partition.isr.len() {
                continue;
            }
            let cause = if outside(&partition.replicas) >= needed {
                Cause::OutOfSync
            } else if factor == needed {
                Cause::FewReplicas
            } else {
                Cause::SharedRack
            };
            let effect = if left == 0 { "go offline" } else { "refuse acks=all" };
            groups.entry((effect, cause)).or_default().push(format!("{}-{index}", topic.name));
        }
    }
    let stops = groups.into_iter().map(|((effect, cause), names)| {
        let (advice, command) = match cause {
            Cause::SharedRack => {
                ("run brokers in enough racks, then spread the replicas with", "rebalance plan --goals racks")
            }
            Cause::FewReplicas => {
                ("they need more replicas than min.insync.replicas; lower that, or see", "rebalance plan --grow-to 3")
            }
            Cause::OutOfSync => ("their replicas in other racks are not in sync; see", "cluster health"),
        };
        (
            format!("{} partition(s) ({}) {effect}", names.len(), first_names(&names)),
            format!("{advice} {}", commands.line(command)),
        )
    });
    stops.collect()
}

const ABOUT: &str = "racks";
/// Several, so that one that hangs does not decide.
const BROKERS_ASKED: usize = 3;

#[cfg(test)]
mod tests {
    use thalweg_client::admin::placement::{PlacedBroker, PlacedPartition, PlacedTopic};

    use super::*;

    /// Brokers 1 to 4 are in the racks a, a, b and c. Among `voters`, `-` has no rack and `?` does not respond.
    fn warnings(voters: &str, replicas: &[i32], isr: &[i32]) -> Vec<String> {
        let broker = |(id, rack): (i32, char)| PlacedBroker { id, rack: Some(rack.to_string()), ..Default::default() };
        let partitions = vec![PlacedPartition { replicas: replicas.into(), isr: isr.into(), ..Default::default() }];
        let report = PlacementReport {
            brokers: (1..).zip("aabc".chars()).map(broker).collect(),
            topics: vec![PlacedTopic { name: "t".into(), min_isr: 2, partitions, ..Default::default() }],
            ..Default::default()
        };
        let voter = |(id, rack): (u64, char)| VoterRack {
            id,
            responds: rack != '?',
            rack: rack.is_alphabetic().then(|| rack.to_string()),
        };
        let found = findings(&report, &Vec::from_iter((1..).zip(voters.chars()).map(voter)), &Commands::default());
        found.into_iter().filter_map(|one| Some(format!("{}: {}; {}", one.about, one.what, one.remedy?))).collect()
    }

    #[track_caller]
    fn assert_about(found: &[String], subjects: &[&str], text: &str) {
        assert_eq!(Vec::from_iter(found.iter().filter_map(|one| one.split(':').next())), subjects);
        assert!(found.iter().all(|one| one.contains(text)), "{found:?}");
    }

    #[test]
    fn a_rack_that_the_quorum_needs_is_named() {
        let of = |voters: &str| warnings(voters, &[1, 3, 4], &[1, 3, 4]);
        assert_about(&of("abc"), &[], "");
        assert_about(&of("aabbc"), &[], "");
        assert_about(&of("aab"), &["rack a"], "only 1 of 3 voters are left; run coordinators");
        assert_about(&of("ddbc"), &["rack d"], "only 2 of 4");
        assert_about(&of("ab?"), &["rack a", "rack b"], "start the voters");
        assert_about(&of("ab-"), &["racks"], "coordinator 3");
    }

    #[test]
    fn partitions_that_need_a_rack_are_named_with_their_cause() {
        assert_about(&warnings("abc", &[1, 2, 3], &[1, 2, 3]), &["rack a"], "(t-0) refuse acks=all; run brokers");
        assert_about(&warnings("abc", &[3], &[3]), &["rack b"], "go offline; they need more replicas");
        assert_about(&warnings("abc", &[1, 3, 4], &[1, 4]), &["rack a", "rack c"], "not in sync");
    }
}
