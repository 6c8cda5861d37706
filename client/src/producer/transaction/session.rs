//! A transactional producer's requests to its coordinators.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use thalweg_model::{Backoff, ErrorCode, NodeId, Offset, ProducerEpoch, ProducerId, TopicPartition};
use thalweg_wire::codec::Request;
use thalweg_wire::messages::add_partitions_to_txn::AddPartitionsToTxnTopic;
use thalweg_wire::messages::txn_offset_commit::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use thalweg_wire::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest, TxnOffsetCommitRequest,
};
use tracing::debug;

use super::TransactionConfig;
use super::machine::{Decision, Machine};
use crate::client::{Client, CoordinatorKey, Lane, OwnerId};
use crate::consumer::GroupMetadata;
use crate::error::{ClientError, Result};
use crate::net::Connection;
use crate::producer::batch::Identity;
use crate::producer::lane::millis;

/// One initialization of a transactional id. Each request is retried until the request timeout.
#[derive(Debug)]
pub(crate) struct Session {
    client: Client,
    owner: OwnerId,
    config: TransactionConfig,
    is_v2: bool,
    machine: Mutex<Machine>,
    coordinators: Mutex<BTreeMap<CoordinatorKey, NodeId>>,
    /// Held during AddPartitionsToTxn, so that one request serves the batches for all brokers.
    registering: tokio::sync::Mutex<()>,
}

impl Session {
    /// Fences earlier producers of the transactional id and aborts their open transaction.
    pub(crate) async fn open(client: &Client, config: TransactionConfig) -> Result<Session> {
        let mut session = Session {
            client: client.clone(),
            owner: client.new_owner(),
            config,
            is_v2: false,
            machine: Mutex::new(Machine::new(identity(-1, -1))),
            coordinators: Mutex::default(),
            registering: tokio::sync::Mutex::default(),
        };
        let key = session.key();
        let connection = session.retrying(&key, || session.connect(&key)).await?;
        session.is_v2 = session.config.allows_v2 && connection.transaction_version() >= 2;
        session.machine = Mutex::new(Machine::new(session.init_producer_id().await?));
        Ok(session)
    }

    pub(crate) fn transactional_id(&self) -> &str {
        &self.config.transactional_id
    }

    pub(crate) fn is_v2(&self) -> bool {
        self.is_v2
    }

    pub(crate) fn machine(&self) -> MutexGuard<'_, Machine> {
        self.machine.lock()
    }

    /// Gets the next epoch. The request names the current one, so a fenced producer gets none (KIP-360).
    pub(super) async fn init_producer_id(&self) -> Result<Identity> {
        let current = self.machine().identity();
        let request = InitProducerIdRequest {
            transactional_id: Some(self.transactional_id().to_owned()),
            transaction_timeout_ms: millis(self.config.timeout),
            producer_id: current.producer_id.0,
            producer_epoch: current.epoch.0,
        };
        self.call(&self.key(), &request, 3..=5, |response| {
            self.check(response.error_code)?;
            Ok(identity(response.producer_id, response.producer_epoch))
        })
        .await
    }

    /// Registers the partitions of all records so far, as protocol v1 requires before Produce.
    pub(crate) async fn add_partitions(&self) -> Result<()> {
        let _registering = self.registering.lock().await;
        let partitions = self.machine().unregistered();
        if partitions.is_empty() {
            return Ok(());
        }
        let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for tp in &partitions {
            topics.entry(tp.topic.as_str()).or_default().push(tp.partition.0);
        }
        let current = self.machine().identity();
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.transactional_id().to_owned(),
            v3_and_below_producer_id: current.producer_id.0,
            v3_and_below_producer_epoch: current.epoch.0,
            v3_and_below_topics: topics
                .into_iter()
                .map(|(name, partitions)| AddPartitionsToTxnTopic { name: name.to_owned(), partitions })
                .collect(),
            ..AddPartitionsToTxnRequest::default()
        };
        self.call(&self.key(), &request, 0..=3, |response| {
            self.check_partitions(response.results_by_topic_v3_and_below.iter().flat_map(|topic| {
                topic.results_by_partition.iter().map(|p| (&topic.name, p.partition_index, p.partition_error_code))
            }))
        })
        .await?;
        self.machine().on_registered(&partitions);
        Ok(())
    }

    pub(super) async fn send_offsets(
        &self,
        offsets: &BTreeMap<TopicPartition, Offset>,
        group: &GroupMetadata,
    ) -> Result<()> {
        let current = self.machine().identity();
        if !self.is_v2 {
            let request = AddOffsetsToTxnRequest {
                transactional_id: self.transactional_id().to_owned(),
                producer_id: current.producer_id.0,
                producer_epoch: current.epoch.0,
                group_id: group.group_id.clone(),
            };
            self.call(&self.key(), &request, 0..=4, |response| self.check(response.error_code)).await?;
        }
        let request = TxnOffsetCommitRequest {
            transactional_id: self.transactional_id().to_owned(),
            group_id: group.group_id.clone(),
            producer_id: current.producer_id.0,
            producer_epoch: current.epoch.0,
            generation_id_or_member_epoch: group.generation_id,
            member_id: group.member_id.clone(),
            group_instance_id: group.group_instance_id.clone(),
            topics: offset_topics(offsets),
        };
        // Versions before 3 would drop the generation.
        let versions = if self.is_v2 { 5..=5 } else { 3..=4 };
        self.call(&CoordinatorKey::Group(group.group_id.clone()), &request, versions, |response| {
            self.check_partitions(
                response
                    .topics
                    .iter()
                    .flat_map(|topic| topic.partitions.iter().map(|p| (&topic.name, p.partition_index, p.error_code))),
            )
        })
        .await
    }

    /// Returns the identity of the next transaction under protocol v2.
    pub(super) async fn end_txn(&self, decision: Decision) -> Result<Option<Identity>> {
        let current = self.machine().identity();
        let request = EndTxnRequest {
            transactional_id: self.transactional_id().to_owned(),
            producer_id: current.producer_id.0,
            producer_epoch: current.epoch.0,
            committed: decision == Decision::Commit,
        };
        self.call(&self.key(), &request, if self.is_v2 { 5..=5 } else { 0..=4 }, |response| {
            self.check(response.error_code)?;
            let next = identity(response.producer_id, response.producer_epoch);
            Ok((response.producer_id >= 0 && next != current).then_some(next))
        })
        .await
    }

    async fn call<R: Request, T>(
        &self,
        key: &CoordinatorKey,
        request: &R,
        versions: RangeInclusive<i16>,
        read: impl Fn(R::Response) -> Result<T>,
    ) -> Result<T> {
        self.retrying(key, || async {
            let connection = self.connect(key).await?;
            let version = connection.version_in::<R>(&versions)?;
            self.machine().on_request();
            let result = read(connection.submit(request, version, Duration::ZERO).await?.wait().await?);
            self.machine().on_response(result.as_ref().err());
            result
        })
        .await
    }

    async fn retrying<T, F>(&self, key: &CoordinatorKey, attempt: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let mut backoff = self.client.backoff();
        let mut marker_backoff = Backoff::around(MARKER_WAIT, self.client.config().backoff_max);
        let deadline = Instant::now() + self.client.config().request_timeout;
        loop {
            let error = match attempt().await {
                Err(error) if error.is_retriable() => error,
                result => return result,
            };
            let pause = if error.code() == Some(ErrorCode::ConcurrentTransactions) {
                marker_backoff.next(rand::random())
            } else {
                self.coordinators().remove(key);
                backoff.next(rand::random())
            };
            if Instant::now() >= deadline {
                return Err(error);
            }
            debug!(transactional_id = self.transactional_id(), %error, "retrying");
            tokio::time::sleep(pause).await;
        }
    }

    async fn connect(&self, key: &CoordinatorKey) -> Result<Connection> {
        let known = self.coordinators().get(key).copied();
        let node = match known {
            Some(node) => node,
            None => {
                let node = self.client.find_coordinator(key).await?;
                self.coordinators().insert(key.clone(), node);
                node
            }
        };
        let connection = self.client.connection(node, Lane::Transaction(self.owner)).await;
        if connection.is_err() {
            // The broker may have a new address.
            self.client.refresh_metadata().await?;
        }
        connection
    }

    fn check(&self, code: i16) -> Result<()> {
        let detail = (code == ErrorCode::InvalidTransactionTimeout as i16)
            .then(|| "use a timeout from 1 ms to the broker's transaction.max.timeout.ms".to_owned());
        ClientError::check(code, || format!("transactional id {}", self.transactional_id()), detail)
    }

    /// Reports the partition that caused a failure rather than one that was skipped because of it.
    fn check_partitions<'a>(&self, results: impl Iterator<Item = (&'a String, i32, i16)>) -> Result<()> {
        let failed = results.filter(|(_, _, code)| *code != 0);
        let cause = failed.min_by_key(|(_, _, code)| *code == ErrorCode::OperationNotAttempted as i16);
        cause.map_or(Ok(()), |(topic, partition, code)| {
            let subject = format!("{topic}-{partition} in the transaction of {}", self.transactional_id());
            Err(ClientError::from_code(code, subject, None))
        })
    }

    fn key(&self) -> CoordinatorKey {
        CoordinatorKey::Transaction(self.transactional_id().to_owned())
    }

    fn coordinators(&self) -> MutexGuard<'_, BTreeMap<CoordinatorKey, NodeId>> {
        self.coordinators.lock()
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.client.release(self.owner);
    }
}

fn identity(producer_id: i64, epoch: i16) -> Identity {
    Identity { producer_id: ProducerId(producer_id), epoch: ProducerEpoch(epoch) }
}

fn offset_topics(offsets: &BTreeMap<TopicPartition, Offset>) -> Vec<TxnOffsetCommitRequestTopic> {
    let mut topics: BTreeMap<&str, Vec<TxnOffsetCommitRequestPartition>> = BTreeMap::new();
    for (tp, offset) in offsets {
        topics.entry(tp.topic.as_str()).or_default().push(TxnOffsetCommitRequestPartition {
            partition_index: tp.partition.0,
            committed_offset: offset.0,
            ..TxnOffsetCommitRequestPartition::default()
        });
    }
    let topic = |(name, partitions): (&str, _)| TxnOffsetCommitRequestTopic {
        name: name.to_owned(),
        partitions,
        ..TxnOffsetCommitRequestTopic::default()
    };
    topics.into_iter().map(topic).collect()
}

/// The first pause while the markers of the previous transaction are being written.
const MARKER_WAIT: Duration = Duration::from_millis(2);
