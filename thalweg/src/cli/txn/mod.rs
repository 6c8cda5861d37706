//! `thalweg txn`: transactions.

mod abort;
mod describe;
mod list;

use std::collections::BTreeMap;

use clap::Subcommand;
use futures_util::future::join_all;
use thalweg_client::admin::{Admin, OpenTransaction, TransactionDescription};
use thalweg_client::consumer::topic_partition;
use thalweg_client::{ClientError, Metadata};
use thalweg_model::{ErrorCode, NodeId, Timestamp, TopicPartition};

use crate::admin::commands::Commands;
use crate::admin::failure::Failure;
use crate::common::text::{last_argument, shell_word};

#[derive(Debug, Subcommand)]
pub enum TxnCommand {
    /// List transactional ids
    List(list::List),
    /// Show a transaction's state, age and partitions, and where it blocks read_committed consumers
    Describe(describe::Describe),
    /// Abort an open transaction and fence its producer
    Abort(abort::Abort),
}

pub async fn run(command: TxnCommand) -> Result<(), Failure> {
    match command {
        TxnCommand::List(verb) => verb.run().await,
        TxnCommand::Describe(verb) => verb.run().await,
        TxnCommand::Abort(verb) => verb.run().await,
    }
}

async fn find(admin: &Admin, id: &str, commands: &Commands) -> Result<TransactionDescription, Failure> {
    match admin.describe_transaction(id).await {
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
    responses.into_iter().filter_map(Result::ok).flatten().collect()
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
