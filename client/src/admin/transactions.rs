//! Listing, describing and aborting transactions (KIP-664).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thalweg_model::{NodeId, Offset, ProducerEpoch, ProducerId, Timestamp, TopicPartition};
use thalweg_wire::messages::describe_producers::TopicRequest;
use thalweg_wire::messages::{DescribeProducersRequest, DescribeTransactionsRequest, ListTransactionsRequest};

use super::{Admin, missing};
use crate::client::{CoordinatorKey, Lane};
use crate::consumer::topic_partition;
use crate::error::{ClientError, Result};
use crate::producer::{ProducerConfig, TransactionConfig, TransactionalProducer};

/// A transactional id that a coordinator knows.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionListing {
    pub transactional_id: String,
    pub producer_id: ProducerId,
    /// Kafka's name: `Empty`, `Ongoing`, `PrepareCommit`, `PrepareAbort`, `CompleteCommit` or `CompleteAbort`.
    pub state: String,
}

/// A transactional id and its latest transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionDescription {
    pub transactional_id: String,
    /// As [`TransactionListing::state`].
    pub state: String,
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub timeout: Duration,
    /// By the coordinator's clock; `None` before the first transaction.
    pub start_time: Option<Timestamp>,
    /// Partitions of the transaction that have no marker yet.
    pub partitions: BTreeSet<TopicPartition>,
    pub coordinator: NodeId,
}

/// A transaction without a marker, as a partition's leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OpenTransaction {
    pub tp: TopicPartition,
    pub producer_id: ProducerId,
    /// `read_committed` consumers stop before this offset.
    pub first_offset: Offset,
}

impl TransactionDescription {
    /// Whether the transaction has started and is neither committed nor aborted.
    pub fn is_ongoing(&self) -> bool {
        self.state == "Ongoing"
    }
}

impl Admin {
    /// All transactional ids, sorted.
    ///
    /// # Errors
    /// A broker does not respond within the request timeout.
    pub async fn transactions(&self) -> Result<Vec<TransactionListing>> {
        let request = ListTransactionsRequest::default();
        let list = || async {
            let mut found = BTreeMap::new();
            for node in self.client.ask_topics(Vec::new()).await?.brokers.into_keys() {
                let response = self.client.call_node(node, Lane::Control, &request, Duration::ZERO).await?;
                ClientError::check(response.error_code, || format!("transactions of broker {node}"), None)?;
                for entry in response.transaction_states {
                    let listing = TransactionListing {
                        transactional_id: entry.transactional_id.clone(),
                        producer_id: ProducerId(entry.producer_id),
                        state: entry.transaction_state,
                    };
                    found.insert(entry.transactional_id, listing);
                }
            }
            Ok(found.into_values().collect())
        };
        self.client.retrying(list).await
    }

    /// # Errors
    /// [`ErrorCode::TransactionalIdNotFound`](thalweg_model::ErrorCode::TransactionalIdNotFound) for an unknown id.
    pub async fn describe_transaction(&self, transactional_id: &str) -> Result<TransactionDescription> {
        let key = CoordinatorKey::Transaction(transactional_id.to_owned());
        let request = DescribeTransactionsRequest { transactional_ids: vec![transactional_id.to_owned()] };
        let describe = || async {
            let coordinator = self.client.find_coordinator(&key).await?;
            let mut response = self.client.call_node(coordinator, Lane::Control, &request, Duration::ZERO).await?;
            let entry =
                response.transaction_states.pop().ok_or_else(|| missing("DescribeTransactions", transactional_id))?;
            ClientError::check(entry.error_code, || format!("transactional id {transactional_id}"), None)?;
            let partitions = entry
                .topics
                .iter()
                .flat_map(|topic| topic.partitions.iter().map(|partition| topic_partition(&topic.topic, *partition)));
            Ok(TransactionDescription {
                partitions: partitions.collect::<Result<_>>()?,
                transactional_id: entry.transactional_id,
                state: entry.transaction_state,
                producer_id: ProducerId(entry.producer_id),
                producer_epoch: ProducerEpoch(entry.producer_epoch),
                timeout: Duration::from_millis(u64::try_from(entry.transaction_timeout_ms).unwrap_or(0)),
                start_time: Some(Timestamp(entry.transaction_start_time_ms)).filter(|time| time.0 >= 0),
                coordinator,
            })
        };
        self.client.retrying(describe).await
    }

    /// Fences the producer of a described transaction, which aborts it. Returns `false`, with nothing changed, if that
    /// transaction is not ongoing any more. A commit that reaches the coordinator during this call may still win.
    ///
    /// # Errors
    /// The id has expired, or the abort has not finished within the request timeout.
    pub async fn abort_transaction(&self, transaction: &TransactionDescription) -> Result<bool> {
        let current = self.describe_transaction(&transaction.transactional_id).await?;
        let key = |of: &TransactionDescription| (of.producer_id, of.producer_epoch, of.start_time);
        if !current.is_ongoing() || key(&current) != key(transaction) {
            return Ok(false);
        }
        // Every `transaction.max.timeout.ms` allows this timeout, and the next producer sets its own.
        let config = TransactionConfig::new(current.transactional_id).timeout(Duration::from_millis(1));
        TransactionalProducer::init(&self.client, config, ProducerConfig::default()).await?;
        Ok(true)
    }

    /// The open transactions in these partitions. Partitions that `leader` does not serve are left out.
    ///
    /// # Errors
    /// The broker does not respond.
    pub async fn open_transactions(
        &self,
        leader: NodeId,
        partitions: &[TopicPartition],
    ) -> Result<Vec<OpenTransaction>> {
        let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for tp in partitions {
            topics.entry(tp.topic.as_str()).or_default().push(tp.partition.0);
        }
        let topic = |(name, partition_indexes): (&str, _)| TopicRequest { name: name.to_owned(), partition_indexes };
        let request = DescribeProducersRequest { topics: topics.into_iter().map(topic).collect() };
        let mut found = Vec::new();
        for topic in self.client.call_node(leader, Lane::Control, &request, Duration::ZERO).await?.topics {
            for partition in topic.partitions {
                for producer in partition.active_producers.iter().filter(|p| p.current_txn_start_offset >= 0) {
                    found.push(OpenTransaction {
                        tp: topic_partition(&topic.name, partition.partition_index)?,
                        producer_id: ProducerId(producer.producer_id),
                        first_offset: Offset(producer.current_txn_start_offset),
                    });
                }
            }
        }
        Ok(found)
    }
}
