//! Transactions, and the partitions that they keep open.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use serde::Serialize;
use thalweg_client::admin::{Admin, OpenTransaction, TransactionDescription, TransactionListing};
use thalweg_client::consumer::topic_partition;
use thalweg_client::{ClientError, Metadata};
use thalweg_common::text::{last_argument, shell_word};
use thalweg_common::time;
use thalweg_model::{ErrorCode, NodeId, Timestamp, TopicPartition};

use crate::commands::Commands;
use crate::failure::Failure;

pub struct TransactionDetails {
    pub transaction: TransactionDescription,
    /// Absent for a partition that has no record of the transaction yet, or no leader.
    pub first_offsets: BTreeMap<TopicPartition, i64>,
}

impl TransactionDetails {
    pub async fn fetch(
        admin: &Admin,
        cluster: &Metadata,
        id: &str,
        commands: &Commands,
    ) -> Result<TransactionDetails, Failure> {
        TransactionDetails::fetch_each(admin, cluster, &[id.to_owned()], commands).await.remove(0)
    }

    /// A result for each id, in their order. The ids share their requests.
    pub async fn fetch_each(
        admin: &Admin,
        cluster: &Metadata,
        ids: &[String],
        commands: &Commands,
    ) -> Vec<Result<TransactionDetails, Failure>> {
        let described = admin.describe_transactions(ids).await;
        let transactions = Vec::from_iter(ids.iter().map(|id| explain(described[id].clone(), id, commands)));
        let partitions = BTreeSet::from_iter(transactions.iter().flatten().flat_map(|one| &one.partitions));
        let open = open_in(admin, cluster, |tp| partitions.contains(tp)).await;
        let open = BTreeMap::from_iter(open.iter().map(|one| ((one.producer_id, &one.tp), one.first_offset.0)));
        let details = |transaction: TransactionDescription| {
            let first = |tp: &TopicPartition| Some((tp.clone(), *open.get(&(transaction.producer_id, tp))?));
            let first_offsets = transaction.partitions.iter().filter_map(first).collect();
            TransactionDetails { transaction, first_offsets }
        };
        transactions.into_iter().map(|found| found.map(details)).collect()
    }

    pub fn view(&self) -> TransactionView<'_> {
        let transaction = &self.transaction;
        let partitions = transaction.partitions.iter().map(|tp| PartitionView {
            topic: tp.topic.as_str(),
            partition: tp.partition.0,
            first_offset: self.first_offsets.get(tp).copied(),
        });
        TransactionView {
            transactional_id: &transaction.transactional_id,
            state: &transaction.state,
            producer_id: transaction.producer_id.0,
            producer_epoch: transaction.producer_epoch.0,
            coordinator: transaction.coordinator.0,
            timeout_ms: timeout_ms(transaction),
            start_time_ms: transaction.start_time.map(|start| start.0),
            open_ms: open_ms(transaction, time::now()),
            partitions: partitions.collect(),
        }
    }
}

#[derive(Serialize)]
pub struct TransactionView<'a> {
    pub transactional_id: &'a str,
    pub state: &'a str,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub coordinator: i32,
    pub timeout_ms: i64,
    pub start_time_ms: Option<i64>,
    pub open_ms: Option<i64>,
    pub partitions: Vec<PartitionView<'a>>,
}

#[derive(Serialize)]
pub struct PartitionView<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub first_offset: Option<i64>,
}

pub async fn find(admin: &Admin, id: &str, commands: &Commands) -> Result<TransactionDescription, Failure> {
    explain(admin.describe_transaction(id).await, id, commands)
}

fn explain(
    described: Result<TransactionDescription, ClientError>,
    id: &str,
    commands: &Commands,
) -> Result<TransactionDescription, Failure> {
    match described {
        Err(ClientError::Broker { code: ErrorCode::TransactionalIdNotFound, .. }) => Err(Failure::not_found(format!(
            "transactional id {} does not exist; see {}",
            shell_word(id),
            commands.line("txn list")
        ))),
        result => Ok(result?),
    }
}

/// The open transactions in the wanted partitions whose leaders respond.
pub async fn open_in(
    admin: &Admin,
    cluster: &Metadata,
    is_wanted: impl Fn(&TopicPartition) -> bool,
) -> Vec<OpenTransaction> {
    ask_leaders(admin, cluster, is_wanted).await.0
}

/// As [`open_in`], and counts the partitions whose leaders have answered.
pub async fn ask_leaders(
    admin: &Admin,
    cluster: &Metadata,
    is_wanted: impl Fn(&TopicPartition) -> bool,
) -> (Vec<OpenTransaction>, usize) {
    let mut by_leader: BTreeMap<NodeId, Vec<TopicPartition>> = BTreeMap::new();
    for topic in cluster.topics.values() {
        for partition in &topic.partitions {
            if let (Some(leader), Ok(tp)) = (partition.leader, topic_partition(&topic.name, partition.index))
                && is_wanted(&tp)
            {
                by_leader.entry(leader).or_default().push(tp);
            }
        }
    }
    let responses = join_all(by_leader.iter().map(|(leader, led)| admin.open_transactions(*leader, led))).await;
    let answered = by_leader.values().zip(&responses).filter(|(_, response)| response.is_ok());
    let count = answered.map(|(led, _)| led.len()).sum();
    (responses.into_iter().filter_map(Result::ok).flatten().collect(), count)
}

/// Whether a transaction in this state still blocks `read_committed` consumers.
pub fn is_open(state: &str) -> bool {
    state == "Ongoing" || state.starts_with("Prepare")
}

/// `None` unless the transaction is open.
pub fn open_ms(transaction: &TransactionDescription, now: Timestamp) -> Option<i64> {
    transaction.start_time.filter(|_| is_open(&transaction.state)).map(|start| now.0.saturating_sub(start.0).max(0))
}

pub fn timeout_ms(transaction: &TransactionDescription) -> i64 {
    i64::try_from(transaction.timeout.as_millis()).unwrap_or(i64::MAX)
}

pub fn abort_command(id: &str, commands: &Commands) -> String {
    commands.line(&format!("txn abort {}", last_argument(id)))
}

#[derive(Serialize)]
pub struct ListingView<'a> {
    pub transactional_id: &'a str,
    pub state: &'a str,
    pub producer_id: i64,
}

impl ListingView<'_> {
    pub fn of(listing: &TransactionListing) -> ListingView<'_> {
        ListingView {
            transactional_id: &listing.transactional_id,
            state: &listing.state,
            producer_id: listing.producer_id.0,
        }
    }
}
