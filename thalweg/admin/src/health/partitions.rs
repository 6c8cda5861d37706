//! Health checks of partitions, from metadata alone.

use std::collections::BTreeMap;

use thalweg_client::{Metadata, PartitionInfo};

use super::Check;
use crate::commands::Commands;

/// `min_isrs`: `min.insync.replicas` by topic.
pub fn checks(cluster: &Metadata, min_isrs: &BTreeMap<String, i64>, commands: &Commands) -> [Check; 3] {
    let is_short = |topic: &str, partition: &PartitionInfo| {
        let least = min_isrs.get(topic).and_then(|least| usize::try_from(*least).ok());
        // A topic with fewer copies than that takes writes from them all.
        least.is_some_and(|least| partition.isr.len() < least.min(partition.replicas.len()))
    };
    let list = commands.line("partition list --unhealthy");
    let elect = commands.line("partition elect --unclean --dry-run");
    let start = format!("start the brokers that hold their replicas: {list} names them; if they are gone, see {elect}");
    let wait = format!("start the brokers that are down, or wait while they catch up: {list} names them");
    let short = "are below min.insync.replicas and refuse acks=all";
    let mut has_minimum = check(cluster, "every partition has min.insync.replicas", short, &wait, is_short);
    let mut unread = cluster.topics.values().filter(|topic| !min_isrs.contains_key(&topic.name));
    if has_minimum.fault.is_none()
        && let Some(topic) = unread.find(|topic| topic.partitions.iter().any(|one| one.isr.len() < one.replicas.len()))
    {
        has_minimum = has_minimum.unknown(&format!("the configuration of topic {} could not be read", topic.name));
    }
    [
        check(cluster, "every partition has a leader", "have no leader", &start, |_, one| one.leader.is_none()),
        check(cluster, "every replica is in sync", "have a replica out of sync", &wait, |_, one| {
            one.isr.len() < one.replicas.len()
        }),
        has_minimum,
    ]
}

fn check(
    cluster: &Metadata,
    name: &'static str,
    problem: &str,
    remedy: &str,
    is_bad: impl Fn(&str, &PartitionInfo) -> bool,
) -> Check {
    let all = cluster.topics.values().flat_map(|topic| topic.partitions.iter().map(move |p| (topic.name.as_str(), p)));
    let count = all.clone().count();
    let bad: Vec<String> =
        all.filter(|(topic, one)| is_bad(topic, one)).map(|(topic, one)| format!("{topic}-{}", one.index)).collect();
    if bad.is_empty() {
        return Check::new(name, format!("{count} partition(s)"));
    }
    let mut names = bad[..bad.len().min(SHOWN_MAX)].join(", ");
    if bad.len() > SHOWN_MAX {
        names += &format!(" and {} more", bad.len() - SHOWN_MAX);
    }
    let share = format!("{} of {count}", bad.len());
    Check::new(name, format!("{share}: {names}"))
        .failing(format!("{share} partition(s) {problem}: {names}"), remedy.to_owned())
}

const SHOWN_MAX: usize = 10;

#[cfg(test)]
mod tests {
    use thalweg_client::TopicInfo;
    use thalweg_model::{LeaderEpoch, NodeId, TopicId};

    use super::*;

    fn cluster(leader: Option<i32>, isr: &[i32]) -> Metadata {
        let partition = PartitionInfo {
            index: 0,
            leader: leader.map(NodeId),
            leader_epoch: LeaderEpoch(0),
            replicas: vec![NodeId(1), NodeId(2)],
            isr: isr.iter().copied().map(NodeId).collect(),
            offline: Vec::new(),
        };
        let topic = TopicInfo {
            name: "t".to_owned(),
            id: TopicId::ZERO,
            is_internal: false,
            error: None,
            partitions: vec![partition],
        };
        Metadata {
            cluster_id: None,
            controller: Some(NodeId(1)),
            brokers: BTreeMap::new(),
            topics: [("t".to_owned(), topic)].into(),
        }
    }

    #[test]
    fn each_kind_of_bad_partition_is_named() {
        let checked = |cluster: &Metadata| checks(cluster, &[("t".to_owned(), 3)].into(), &Commands::default());
        let good = |cluster: &Metadata| checked(cluster).map(|check| check.fault.is_none());
        assert_eq!(good(&cluster(Some(1), &[1, 2])), [true, true, true]);
        assert_eq!(good(&cluster(None, &[1, 2])), [false, true, true]);
        assert_eq!(good(&cluster(Some(1), &[1])), [true, false, false]);
        let [.., unread] = checks(&cluster(Some(1), &[1]), &BTreeMap::new(), &Commands::default());
        assert!(unread.is_unknown && unread.fault.is_some());
        let [leader, ..] = checked(&cluster(None, &[]));
        assert_eq!(leader.detail, "1 of 1: t-0");
        assert_eq!(leader.fault.unwrap().problem, "1 of 1 partition(s) have no leader: t-0");
    }
}
