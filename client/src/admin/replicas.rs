//! The integrity of replicas. Thalweg only.

use std::collections::BTreeMap;
use std::ops::Range;

use futures_util::future::join_all;
use serde::de::DeserializeOwned;
use serde_json::json;
use thalweg_inspect::Question;
use thalweg_inspect::replicas::{
    AutomaticPlan, ReplicaChecksum, ReplicaExtent, ReplicaProblem, ReplicaProducers, ReplicaRequest,
};
use thalweg_model::{NodeId, Offset, TopicPartition};

use super::Admin;
use crate::client::Lane;
use crate::error::Result;

impl Admin {
    /// The replicas of a broker that are damaged or refuse to follow their leader.
    ///
    /// # Errors
    /// [`crate::ClientError::UnsupportedApi`] from Apache Kafka; error 42 from an earlier release; the broker does not respond.
    pub async fn replica_problems(&self, node: NodeId) -> Result<Vec<ReplicaProblem>> {
        self.call_replica(node, ReplicaRequest::Problems).await
    }

    /// The latest plans that `rebalance.auto` started, oldest first.
    ///
    /// # Errors
    /// As [`Admin::replica_problems`].
    pub async fn automatic_plans(&self, node: NodeId) -> Result<Vec<AutomaticPlan>> {
        self.call_replica(node, ReplicaRequest::AutomaticPlans).await
    }

    /// The offsets that a replica holds. With `survey`, a damaged one is read whole: call again while the result is pending.
    ///
    /// # Errors
    /// As [`Admin::replica_problems`]; the broker has no such replica.
    pub async fn replica_extent(&self, node: NodeId, tp: &TopicPartition, survey: bool) -> Result<ReplicaExtent> {
        self.call_replica(
            node,
            ReplicaRequest::Extent { topic: tp.topic.to_string(), partition: tp.partition.0, survey },
        )
        .await
    }

    /// As [`Admin::replica_extent`] for each replica. The replicas of a broker share their requests.
    pub async fn extents_of_replicas(
        &self,
        replicas: &[(NodeId, &TopicPartition)],
        survey: bool,
    ) -> Vec<Result<ReplicaExtent>> {
        self.call_each(replicas, |topic, partition| ReplicaRequest::Extent { topic, partition, survey }).await
    }

    /// Verifies the first batches of `offsets`. Equal replicas give equal results.
    ///
    /// # Errors
    /// As [`Admin::replica_extent`].
    pub async fn verify_replica(
        &self,
        node: NodeId,
        tp: &TopicPartition,
        offsets: Range<Offset>,
    ) -> Result<ReplicaChecksum> {
        let (topic, partition) = (tp.topic.to_string(), tp.partition.0);
        self.call_replica(node, ReplicaRequest::Verify { topic, partition, from: offsets.start.0, to: offsets.end.0 })
            .await
    }

    /// As [`Admin::verify_replica`] for each replica. The replicas of a broker share their requests.
    pub async fn verify_replicas(
        &self,
        replicas: &[(NodeId, &TopicPartition, Range<Offset>)],
    ) -> Vec<Result<ReplicaChecksum>> {
        let requests = replicas.iter().map(|(node, tp, offsets)| {
            let (topic, partition) = (tp.topic.to_string(), tp.partition.0);
            (*node, ReplicaRequest::Verify { topic, partition, from: offsets.start.0, to: offsets.end.0 })
        });
        self.call_replicas(requests.collect()).await
    }

    /// The producer state of a replica.
    ///
    /// # Errors
    /// As [`Admin::replica_extent`]; error 42 from releases up to 0.2.0.
    pub async fn replica_producers(&self, node: NodeId, tp: &TopicPartition) -> Result<ReplicaProducers> {
        self.producers_of_replicas(&[(node, tp)]).await.remove(0)
    }

    /// As [`Admin::replica_producers`] for each replica. The replicas of a broker share their requests.
    pub async fn producers_of_replicas(&self, replicas: &[(NodeId, &TopicPartition)]) -> Vec<Result<ReplicaProducers>> {
        let requests = Vec::from_iter(replicas.iter().map(|(node, tp)| (*node, producers_request(tp, -1))));
        let mut results = Vec::new();
        for ((node, tp), first) in replicas.iter().zip(self.call_replicas(requests).await) {
            results.push(match first {
                Ok(page) => self.with_further_producers(*node, tp, page).await,
                Err(error) => Err(error),
            });
        }
        results
    }

    async fn with_further_producers(
        &self,
        node: NodeId,
        tp: &TopicPartition,
        mut all: ReplicaProducers,
    ) -> Result<ReplicaProducers> {
        let mut asked_after = -1;
        while let Some(after) = all.producers.last().map(|last| last.id).filter(|id| all.has_more && *id > asked_after)
        {
            all.append(self.call_replica(node, producers_request(tp, after)).await?);
            asked_after = after;
        }
        Ok(all)
    }

    /// Makes a replica the leader of a partition that has none. Acknowledged records that it lacks are lost.
    ///
    /// # Errors
    /// As [`Admin::replica_extent`]; the partition has a leader.
    pub async fn elect_unclean(&self, node: NodeId, tp: &TopicPartition) -> Result<()> {
        self.call_replica(node, ReplicaRequest::Elect { topic: tp.topic.to_string(), partition: tp.partition.0 }).await
    }

    /// As [`Admin::elect_unclean`] for each replica. The replicas of a broker share their requests.
    pub async fn elect_replicas_unclean(&self, replicas: &[(NodeId, &TopicPartition)]) -> Vec<Result<()>> {
        self.call_each(replicas, |topic, partition| ReplicaRequest::Elect { topic, partition }).await
    }

    /// Sets a replica's files aside and has it copy the leader's log.
    ///
    /// # Errors
    /// As [`Admin::replica_extent`]; no other replica is in sync.
    pub async fn rebuild_replica(&self, node: NodeId, tp: &TopicPartition) -> Result<()> {
        self.call_replica(node, ReplicaRequest::Rebuild { topic: tp.topic.to_string(), partition: tp.partition.0 })
            .await
    }

    /// As [`Admin::rebuild_replica`] for each replica. The replicas of a broker share their requests.
    pub async fn rebuild_replicas(&self, replicas: &[(NodeId, &TopicPartition)]) -> Vec<Result<()>> {
        self.call_each(replicas, |topic, partition| ReplicaRequest::Rebuild { topic, partition }).await
    }

    /// `request` takes a topic and a partition.
    async fn call_each<T: DeserializeOwned>(
        &self,
        replicas: &[(NodeId, &TopicPartition)],
        request: impl Fn(String, i32) -> ReplicaRequest,
    ) -> Vec<Result<T>> {
        let requests = replicas.iter().map(|(node, tp)| (*node, request(tp.topic.to_string(), tp.partition.0)));
        let requests = Vec::from_iter(requests);
        self.call_replicas(requests).await
    }

    async fn call_replica<T: DeserializeOwned>(&self, node: NodeId, request: ReplicaRequest) -> Result<T> {
        let request = Question::Replicas.about(json!(request).to_string());
        let response = self.client.call_node(node, Lane::Control, &request, std::time::Duration::ZERO).await?;
        crate::raw::document(node, response, &format!("broker {node}"))
    }

    /// A result for each request, in their order. The brokers work at the same time.
    async fn call_replicas<T: DeserializeOwned>(&self, requests: Vec<(NodeId, ReplicaRequest)>) -> Vec<Result<T>> {
        let mut by_node = BTreeMap::<NodeId, (String, Vec<String>)>::new();
        for (node, request) in &requests {
            let (_, subjects) = by_node.entry(*node).or_insert_with(|| (format!("broker {node}"), Vec::new()));
            subjects.push(json!(request).to_string());
        }
        let mut calls = Vec::new();
        for (node, (what, subjects)) in &by_node {
            calls.push(self.inspect_each::<T>(*node, Question::Replicas, subjects, what));
        }
        let answers = join_all(calls).await;
        let mut answers = BTreeMap::from_iter(by_node.keys().zip(answers.into_iter().map(Vec::into_iter)));
        requests.iter().filter_map(|(node, _)| answers.get_mut(node)?.next()).collect()
    }
}

fn producers_request(tp: &TopicPartition, after: i64) -> ReplicaRequest {
    ReplicaRequest::Producers { topic: tp.topic.to_string(), partition: tp.partition.0, after }
}
