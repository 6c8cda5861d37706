//! Health checks of partitions, from metadata alone.

use std::collections::BTreeMap;

use thalweg_client::admin::Admin;
use thalweg_client::{ClientError, Metadata, PartitionInfo};
use thalweg_model::acl::{CLUSTER_NAME, ResourceType};
use thalweg_model::{MinIsr, NodeId};

use super::Check;
use super::obstacles::Survey;
use crate::acl::with_right;
use crate::commands::Commands;

/// Leaves out the replicas that a move adds and that are not in sync yet. They stay if the moves cannot be read.
pub async fn without_arriving_replicas(admin: &Admin, cluster: &Metadata) -> Metadata {
    let mut settled = cluster.clone();
    if !cluster.topics.values().flat_map(|topic| &topic.partitions).any(lacks_replica) {
        return settled;
    }
    let described = with_right(admin, "describe", ResourceType::Cluster, [CLUSTER_NAME.to_owned()]).await;
    if described.is_ok_and(|names| names.is_empty()) {
        return settled;
    }
    let nodes = |ids: Vec<i32>| ids.into_iter().map(NodeId).collect::<Vec<_>>();
    match admin.placement().await {
        Ok(placement) => {
            for placed in placement.topics {
                let Some(topic) = settled.topics.get_mut(&placed.name) else { continue };
                for (partition, placed) in topic.partitions.iter_mut().zip(placed.partitions) {
                    // Both come from this report, because the move may have ended since the metadata was read.
                    if lacks_replica(partition) {
                        (partition.replicas, partition.isr) = (nodes(placed.replicas), nodes(placed.isr));
                        remove_arriving(partition, &nodes(placed.adding));
                    }
                }
            }
        }
        Err(ClientError::UnsupportedApi { .. }) => {
            for (tp, moving) in admin.reassignments().await.unwrap_or_default() {
                let Some(topic) = settled.topics.get_mut(tp.topic.as_str()) else { continue };
                if let Some(partition) = topic.partitions.iter_mut().find(|one| one.index == tp.partition.0) {
                    remove_arriving(partition, &moving.adding);
                }
            }
        }
        Err(_) => {}
    }
    settled
}

fn remove_arriving(partition: &mut PartitionInfo, adding: &[NodeId]) {
    partition.replicas.retain(|id| !adding.contains(id) || partition.isr.contains(id));
}

fn lacks_replica(partition: &PartitionInfo) -> bool {
    partition.isr.len() < partition.replicas.len()
}

/// `min_isrs`: `min.insync.replicas` by topic.
pub(super) fn checks(
    cluster: &Metadata,
    min_isrs: &BTreeMap<String, MinIsr>,
    survey: &Survey,
    commands: &Commands,
) -> [Check; 3] {
    let min_isr = |topic: &str, one: &PartitionInfo| min_isrs.get(topic).map(|least| least.of(one.replicas.len()));
    let is_short = |topic: &str, one: &PartitionInfo| min_isr(topic, one).is_some_and(|least| one.isr.len() < least);
    let list = commands.line("partition list --unhealthy");
    let elect = commands.line("partition elect --unclean --dry-run");
    let start = format!("start the brokers that hold their replicas: {list} names them; if they are gone, see {elect}");
    let wait = format!("start the brokers that are down, or wait while they catch up: {list} names them");
    let short = "are below min.insync.replicas and refuse acks=all";
    let mut has_minimum = check(cluster, "every partition has min.insync.replicas", short, &wait, is_short);
    let mut unread = cluster.topics.values().filter(|topic| !min_isrs.contains_key(&topic.name));
    if has_minimum.fault.is_none()
        && let Some(topic) = unread.find(|topic| topic.partitions.iter().any(lacks_replica))
    {
        has_minimum = has_minimum.unknown(&format!("the configuration of topic {} could not be read", topic.name));
    }
    let has_spares = cluster.topics.values().all(|topic| {
        let mut lacking = topic.partitions.iter().filter(|one| lacks_replica(one));
        let copy_count = |one: &PartitionInfo| one.isr.len() + usize::from(survey.standby_of(one).is_some());
        lacking.all(|one| min_isr(&topic.name, one).is_some_and(|least| copy_count(one) > least))
    });
    [
        check(cluster, "every partition has a leader", "have no leader", &start, |_, one| one.leader.is_none()),
        check(cluster, "every replica is in sync", "have a replica out of sync", &wait, |_, one| lacks_replica(one))
            .tolerated_if(has_spares),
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
    let bad: Vec<_> = all.filter(|(topic, one)| is_bad(topic, one)).collect();
    if bad.is_empty() {
        return Check::new(name, format!("{count} partition(s)"));
    }
    let shown = bad.iter().take(SHOWN_MAX).map(|(topic, one)| format!("{topic}-{}", one.index));
    let mut names = shown.collect::<Vec<_>>().join(", ");
    if bad.len() > SHOWN_MAX {
        names += &format!(" and {} more", bad.len() - SHOWN_MAX);
    }
    let share = format!("{} of {count}", bad.len());
    Check::new(name, format!("{share}: {names}"))
        .failing(format!("{share} partition(s) {problem}: {names}"), remedy.to_owned())
        .following_from(bad.iter().flat_map(|(_, one)| awaited(cluster, one)))
}

/// The brokers that a partition waits for. Without a leader, its running replicas cannot be in sync either.
fn awaited(cluster: &Metadata, partition: &PartitionInfo) -> Vec<NodeId> {
    let is_awaited = |id: &NodeId| match partition.leader {
        Some(_) => !partition.isr.contains(id),
        None => !cluster.brokers.contains_key(id) || partition.offline.contains(id),
    };
    let awaited: Vec<NodeId> = partition.replicas.iter().copied().filter(is_awaited).collect();
    if awaited.is_empty() { partition.replicas.clone() } else { awaited }
}

const SHOWN_MAX: usize = 10;

#[cfg(test)]
mod tests {
    use thalweg_inspect::obstacles::{Obstacles, Slowness};

    use super::*;
    use crate::health::fixture;

    fn cluster(leader: Option<i32>, isr: &[i32]) -> Metadata {
        let mut cluster = fixture::cluster(&[], &[1, 2], isr);
        cluster.topics.get_mut("t").unwrap().partitions[0].leader = leader.map(NodeId);
        cluster
    }

    #[test]
    fn a_missing_replica_is_tolerated_while_the_isr_is_above_its_minimum() {
        for (isr, min_isr, is_tolerated) in [(&[1, 2][..], 1, true), (&[1, 2], 2, false), (&[1], 1, false)] {
            let cluster = fixture::cluster(&[1, 2, 3], &[1, 2, 3], isr);
            let [_, in_sync, _] = checks(
                &cluster,
                &[("t".to_owned(), MinIsr::Set(min_isr))].into(),
                &Survey::default(),
                &Commands::default(),
            );
            assert_eq!((in_sync.has_failed(), in_sync.is_tolerated), (true, is_tolerated), "{isr:?} {min_isr}");
        }
    }

    /// Goal: in a topic that is gaining replicas, the partitions that still have two do not count as stopped.
    #[test]
    fn an_unset_minimum_follows_the_replicas_of_each_partition() {
        for (replicas, is_short) in [(&[1, 2][..], false), (&[1, 2, 3], true)] {
            let (cluster, min_isrs) =
                (fixture::cluster(&[1], replicas, &[1]), [("t".to_owned(), MinIsr::Unset)].into());
            let [_, _, has_minimum] = checks(&cluster, &min_isrs, &Survey::default(), &Commands::default());
            assert_eq!(has_minimum.has_failed(), is_short, "{replicas:?}");
        }
    }

    #[test]
    fn an_excluded_replica_that_stays_close_is_a_spare() {
        for (lagging_brokers, is_tolerated) in [(Vec::new(), true), (vec![3], false)] {
            let of_leader = Obstacles { lagging_brokers: Some(lagging_brokers), ..Obstacles::default() };
            let slowness = Some(Slowness { is_excluded: true, ..Slowness::default() });
            let reports = [(NodeId(1), of_leader), (NodeId(3), Obstacles { slowness, ..Obstacles::default() })].into();
            let (survey, cluster) =
                (Survey { reports, ..Survey::default() }, fixture::cluster(&[], &[1, 2, 3], &[1, 2]));

            let [_, in_sync, _] =
                checks(&cluster, &[("t".to_owned(), MinIsr::Set(2))].into(), &survey, &Commands::default());
            assert_eq!((in_sync.has_failed(), in_sync.is_tolerated), (true, is_tolerated));
        }
    }

    #[test]
    fn each_kind_of_bad_partition_is_named() {
        let checked = |cluster: &Metadata| {
            checks(cluster, &[("t".to_owned(), MinIsr::Set(3))].into(), &Survey::default(), &Commands::default())
        };
        let good = |cluster: &Metadata| checked(cluster).map(|check| check.fault.is_none());
        assert_eq!(good(&cluster(Some(1), &[1, 2])), [true, true, true]);
        assert_eq!(good(&cluster(None, &[1, 2])), [false, true, true]);
        assert_eq!(good(&cluster(Some(1), &[1])), [true, false, false]);
        let [.., unread] = checks(&cluster(Some(1), &[1]), &BTreeMap::new(), &Survey::default(), &Commands::default());
        assert!(unread.is_unknown && unread.fault.is_some());
        let [leader, ..] = checked(&cluster(None, &[]));
        assert_eq!(leader.detail, "1 of 1: t-0");
        assert_eq!(leader.fault.unwrap().problem, "1 of 1 partition(s) have no leader: t-0");
    }
}
