//! Asks about many groups with one request for each coordinator.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, NodeId};
use thalweg_wire::codec::Request;

use super::{Admin, missing};
use crate::client::{CoordinatorKind, Lane};
use crate::error::{ClientError, Result};

/// A result for each group that was asked for.
pub type ByGroup<T> = BTreeMap<String, Result<T>>;

/// A request that names groups or transactional ids, and that may be repeated.
pub(super) struct GroupsCall<R: Request, T> {
    pub(super) api: &'static str,
    pub(super) version_max: i16,
    /// The ids are never empty. A version that takes one group asks for the first.
    pub(super) request: fn(&[String]) -> R,
    /// Takes the coordinator and the first id.
    pub(super) results: fn(NodeId, &str, R::Response) -> ByGroup<T>,
}

impl Admin {
    pub(super) async fn call_coordinators<R: Request, T>(&self, ids: &[String], call: &GroupsCall<R, T>) -> ByGroup<T> {
        self.call_coordinators_of(CoordinatorKind::Group, ids, call).await
    }

    /// The ids of a coordinator that is not found, not ready or does not respond are tried again until the request timeout.
    pub(super) async fn call_coordinators_of<R: Request, T>(
        &self,
        kind: CoordinatorKind,
        ids: &[String],
        call: &GroupsCall<R, T>,
    ) -> ByGroup<T> {
        let (deadline, mut backoff) = (Instant::now() + self.timeout(), self.client.backoff());
        let (mut left, mut results): (BTreeSet<String>, _) = (ids.iter().cloned().collect_tree(), ByGroup::new());
        while !left.is_empty() {
            let (mut by_node, mut failed) = (BTreeMap::<NodeId, Vec<String>>::new(), Vec::new());
            let asked = Vec::from_iter(std::mem::take(&mut left));
            for (id, node) in self.client.locate_coordinators(kind, &asked).await {
                match node {
                    Ok(node) => by_node.entry(node).or_default().push(id),
                    Err(error) => failed.push((id, error)),
                }
            }

            let calls = Vec::from_iter(by_node.iter().map(|(node, ids)| self.call_one_coordinator(*node, ids, call)));
            for (ids, answer) in by_node.values().zip(join_all(calls).await) {
                match answer {
                    Ok(found) => {
                        for (id, result) in found {
                            match result {
                                Err(error) if lacks_coordinator(&error) => failed.push((id, error)),
                                result => drop(results.insert(id, result)),
                            }
                        }
                    }
                    Err(error) => failed.extend(ids.iter().map(|id| (id.clone(), error.clone()))),
                }
            }

            for (id, error) in failed {
                if error.is_retriable() && Instant::now() < deadline {
                    left.insert(id);
                } else {
                    results.insert(id, Err(error));
                }
            }
            if !left.is_empty() {
                tokio::time::sleep(backoff.next(rand::random())).await;
                // The next try reports a cluster that does not answer.
                let _ = self.client.refresh_metadata().await;
            }
        }
        results
    }

    async fn call_one_coordinator<R: Request, T>(
        &self,
        node: NodeId,
        mut ids: &[String],
        call: &GroupsCall<R, T>,
    ) -> Result<ByGroup<T>> {
        let (connection, mut results) = (self.client.connection(node, Lane::Control).await?, ByGroup::new());
        while let Some(first) = ids.first() {
            let request = (call.request)(&ids[..ids.len().min(GROUP_COUNT_MAX)]);
            let response = connection.call_at_most(&request, call.version_max, Duration::ZERO).await?;
            let mut found = (call.results)(node, first, response);
            found.entry(first.clone()).or_insert_with(|| Err(missing(call.api, first)));
            while let Some((id, result)) = ids.first().and_then(|id| found.remove_entry(id)) {
                results.insert(id, result);
                ids = &ids[1..];
            }
        }
        Ok(results)
    }
}

fn lacks_coordinator(error: &ClientError) -> bool {
    use ErrorCode::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
    matches!(error.code(), Some(CoordinatorLoadInProgress | CoordinatorNotAvailable | NotCoordinator))
}

/// The result for the one group that was asked for.
pub(super) fn only<T>(results: ByGroup<T>) -> Result<T> {
    results.into_values().next().expect("each group has a result")
}

/// With some thousand offsets each, their response stays below the limit of a broker.
const GROUP_COUNT_MAX: usize = 500;
