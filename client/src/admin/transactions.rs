//! Listing, describing and aborting transactions (KIP-664).

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use thalweg_model::{ErrorCode, NodeId, Offset, ProducerEpoch, ProducerId, Timestamp, TopicPartition};
use thalweg_wire::messages::describe_producers::TopicRequest;
use thalweg_wire::messages::describe_transactions::TransactionState;
use thalweg_wire::messages::{
    DescribeProducersRequest, DescribeTransactionsRequest, EndTxnRequest, ListTransactionsRequest,
};

use super::Admin;
use super::coordinators::{GroupsCall, only};
use crate::client::{CoordinatorKind, Lane};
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
    /// Empty once all markers are written.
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
                let response = self.client.read_node(node, &request).await?;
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
    /// [`ErrorCode::TransactionalIdNotFound`] for an unknown id.
    pub async fn describe_transaction(&self, transactional_id: &str) -> Result<TransactionDescription> {
        only(self.describe_transactions(&[transactional_id.to_owned()]).await)
    }

    /// As [`Admin::describe_transaction`] for each id. The ids of a coordinator share their requests.
    pub async fn describe_transactions(&self, ids: &[String]) -> BTreeMap<String, Result<TransactionDescription>> {
        let call = GroupsCall {
            api: "DescribeTransactions",
            version_max: i16::MAX,
            request: |ids| DescribeTransactionsRequest { transactional_ids: ids.to_vec() },
            results: |node, _, response| {
                let entries = response.transaction_states.into_iter();
                entries.map(|entry| (entry.transactional_id.clone(), describe(entry, node))).collect()
            },
        };
        self.call_coordinators_of(CoordinatorKind::Transaction, ids, &call).await
    }

    /// Aborts a described transaction and fences its producer. Returns `false`, with nothing changed, if that transaction
    /// is not ongoing any more.
    ///
    /// Protocol v1 has no epoch per transaction, so its producer may commit unnoticed during this call.
    ///
    /// # Errors
    /// The id has expired, or the abort has not finished within the request timeout.
    pub async fn abort_transaction(&self, transaction: &TransactionDescription) -> Result<bool> {
        let deadline = Instant::now() + self.timeout();
        loop {
            let current = self.describe_transaction(&transaction.transactional_id).await?;
            let key = |of: &TransactionDescription| (of.producer_id, of.producer_epoch, of.start_time);
            if !current.is_ongoing() || key(&current) != key(transaction) {
                return Ok(false);
            }
            let Err(error) = self.abort_epoch(&current).await else { break };
            match error.code() {
                Some(ErrorCode::InvalidTxnState | ErrorCode::ProducerFenced) => return Ok(false),
                Some(ErrorCode::ConcurrentTransactions) if Instant::now() < deadline => {
                    tokio::time::sleep(self.client.config().backoff).await;
                }
                _ => return Err(error),
            }
        }
        // Every `transaction.max.timeout.ms` allows this timeout, and the next producer sets its own.
        let config = TransactionConfig::new(&transaction.transactional_id).timeout(Duration::from_millis(1));
        TransactionalProducer::init(&self.client, config, ProducerConfig::default()).await?;
        Ok(true)
    }

    /// Unlike fencing, EndTxn fails if the transaction has just committed. Versions before 5 are of no use here: they keep
    /// the epoch, so the producer could commit the rest of its records.
    async fn abort_epoch(&self, transaction: &TransactionDescription) -> Result<()> {
        let connection = self.client.connection(transaction.coordinator, Lane::Control).await?;
        if connection.transaction_version() < 2 {
            return Ok(());
        }
        let request = EndTxnRequest {
            transactional_id: transaction.transactional_id.clone(),
            producer_id: transaction.producer_id.0,
            producer_epoch: transaction.producer_epoch.0,
            committed: false,
        };
        let version = connection.version_in::<EndTxnRequest>(&(5..=5))?;
        let response = connection.submit(&request, version, Duration::ZERO).await?.wait().await?;
        ClientError::check(response.error_code, || format!("transactional id {}", request.transactional_id), None)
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

fn describe(entry: TransactionState, coordinator: NodeId) -> Result<TransactionDescription> {
    ClientError::check(entry.error_code, || format!("transactional id {}", entry.transactional_id), None)?;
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
}
