//! Repeats the comparisons that a restart or a move has disturbed, and leaves out deleted topics.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use thalweg_admin::broker::obstacles::first_names;
use thalweg_admin::failure::Failure;
use thalweg_client::Metadata;
use thalweg_client::admin::Admin;
use thalweg_model::{NodeId, TopicPartition};

use super::{Comparison, Problem, batches, state};
use crate::partition::partitions;
use crate::shared::outage::read_with_retries;
use crate::shared::output::note;

/// Where the replicas are at one time.
struct Layout {
    cluster: Metadata,
    /// The replicas that moves are still copying.
    adding: BTreeMap<TopicPartition, Vec<NodeId>>,
}

/// Gives up when no further partition has got its result for `patience`. `selected` is `None` for all partitions.
pub(super) async fn compare_all(
    admin: &Admin,
    selected: Option<&BTreeSet<TopicPartition>>,
    patience: Duration,
) -> Result<Vec<(TopicPartition, Comparison)>, Failure> {
    let first = Layout::read(admin).await?;
    let all = partitions(&first.cluster)?.into_iter().map(|(tp, _)| tp);
    let wanted = all.filter(|tp| selected.is_none_or(|selected| selected.contains(tp)));
    let mut results = first.compare(admin, wanted.collect()).await;

    let (mut progressed_at, mut is_reported, mut deleted) = (Instant::now(), false, BTreeSet::<String>::new());
    while results.values().any(|result| !result.problems.is_empty()) {
        let now = Layout::read(admin).await?;
        let is_deleted =
            |name: &str| now.cluster.topic(name).map(|one| one.id) != first.cluster.topic(name).map(|one| one.id);
        let failed = results.iter().filter(|(_, result)| !result.problems.is_empty()).map(|(tp, _)| tp.topic.as_str());
        deleted.extend(failed.filter(|name| is_deleted(name)).map(str::to_owned));
        results.retain(|tp, _| !deleted.contains(tp.topic.as_str()));

        let open = Vec::from_iter(results.iter().filter(|(_, result)| result.may_pass()));
        let Some((tp, result)) = open.first().filter(|_| progressed_at.elapsed() < patience) else { break };
        if progressed_at.elapsed() >= QUIET_TIME && !std::mem::replace(&mut is_reported, true) {
            note(&format!("waiting for up to --timeout: {tp}: {}", result.problem_texts().join("; ")));
        }

        // An attempt reads the whole partition.
        let ready = open.iter().map(|(tp, _)| *tp).filter(|tp| now.is_ready(tp));
        let again = now.compare(admin, ready.cloned().collect()).await;
        if again.values().any(|result| !result.may_pass()) {
            progressed_at = Instant::now();
        } else {
            tokio::time::sleep(PAUSE).await;
        }
        results.extend(again);
    }

    if !deleted.is_empty() {
        note(&format!("skipped topics that were deleted meanwhile: {}", first_names(&Vec::from_iter(deleted))));
    }
    Ok(results.into_iter().collect())
}

impl Layout {
    async fn read(admin: &Admin) -> Result<Layout, Failure> {
        let cluster = read_with_retries(|| admin.cluster()).await?;
        // A user who may not list moves waits for their replicas as for any other.
        let moves = admin.reassignments().await.unwrap_or_default();
        Ok(Layout { cluster, adding: moves.into_iter().map(|(tp, one)| (tp, one.adding)).collect() })
    }

    /// Each with whether it is in sync. An unfinished copy has nothing to compare yet.
    fn replicas(&self, tp: &TopicPartition) -> Vec<(NodeId, bool)> {
        let partition = self.cluster.topic(tp.topic.as_str()).and_then(|topic| topic.partition(tp.partition.0));
        let all = partition.into_iter().flat_map(|one| one.replicas.iter().map(|node| (*node, one.isr.contains(node))));
        let adding = self.adding.get(tp).map_or(&[][..], Vec::as_slice);
        all.filter(|(node, is_in_sync)| *is_in_sync || !adding.contains(node)).collect()
    }

    fn is_ready(&self, tp: &TopicPartition) -> bool {
        let replicas = self.replicas(tp);
        !replicas.is_empty() && replicas.iter().all(|(node, is_in_sync)| *is_in_sync && self.is_up(*node))
    }

    fn is_up(&self, node: NodeId) -> bool {
        self.cluster.brokers.contains_key(&node)
    }

    async fn compare(&self, admin: &Admin, partitions: Vec<TopicPartition>) -> BTreeMap<TopicPartition, Comparison> {
        let mut results = Vec::from_iter(partitions.into_iter().map(|tp| (tp, Comparison::default())));
        for some in results.chunks_mut(PARTITIONS_AT_ONCE) {
            self.include_replicas(admin, some).await;
            batches::compare(admin, some).await;
            state::compare_producers(admin, some).await;
        }
        state::compare_log_starts(admin, &mut results).await;
        results.into_iter().collect()
    }

    async fn include_replicas(&self, admin: &Admin, results: &mut [(TopicPartition, Comparison)]) {
        let all = results.iter().flat_map(|(tp, _)| self.replicas(tp).into_iter().map(move |(node, _)| (node, tp)));
        let asked = Vec::from_iter(all.filter(|(node, _)| self.is_up(*node)));
        let mut extents = admin.extents_of_replicas(&asked, false).await.into_iter();
        for (tp, comparison) in results {
            for (node, is_in_sync) in self.replicas(tp) {
                match self.is_up(node).then(|| extents.next()).flatten() {
                    Some(extent) => comparison.include(node, extent, is_in_sync),
                    None => comparison.problems.push(Problem::Passing(format!("broker {node} is down"))),
                }
            }
        }
    }
}

impl Comparison {
    fn may_pass(&self) -> bool {
        !self.problems.is_empty() && self.problems.iter().all(|problem| matches!(problem, Problem::Passing(_)))
    }
}

/// They share their requests, and their producer states are in memory together.
const PARTITIONS_AT_ONCE: usize = 500;
const PAUSE: Duration = Duration::from_secs(1);
const QUIET_TIME: Duration = Duration::from_secs(2);
