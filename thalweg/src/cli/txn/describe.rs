//! `thalweg txn describe`.

use std::collections::BTreeMap;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use serde_json::{Value, json};
use thalweg_client::admin::TransactionDescription;
use thalweg_model::TopicPartition;

use super::{abort_command, find, open_in, open_ms, timeout_ms};
use crate::admin::failure::Failure;
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::{Output, Table, note, print_line, print_value};
use crate::common::format::list;
use crate::common::text::shell_word;
use crate::common::time;

#[derive(Debug, Args)]
pub struct Describe {
    #[arg(required = true, value_name = "TRANSACTIONAL_ID", value_parser = NonEmptyStringValueParser::new())]
    ids: Vec<String>,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

struct Described {
    transaction: TransactionDescription,
    /// Absent for a partition that has no record of the transaction yet, or no leader.
    first_offsets: BTreeMap<TopicPartition, i64>,
}

impl Describe {
    pub async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let commands = self.connection.commands();
        let cluster = admin.cluster().await?;
        let mut all = Vec::new();
        for id in &self.ids {
            let transaction = find(&admin, id, &commands).await?;
            let open = open_in(&admin, &cluster, |tp| transaction.partitions.contains(tp)).await;
            let own = open.into_iter().filter(|open| open.producer_id == transaction.producer_id);
            let first_offsets = own.map(|open| (open.tp, open.first_offset.0)).collect();
            all.push(Described { transaction, first_offsets });
        }
        if self.output.format.is_data() {
            return print_value(self.output.format, &all.iter().map(Described::to_json).collect());
        }
        for (index, described) in all.iter().enumerate() {
            if index > 0 {
                print_line("")?;
            }
            described.print()?;
            if described.transaction.is_ongoing() {
                note(&format!(
                    "to abort it, run {}",
                    abort_command(&described.transaction.transactional_id, &commands)
                ));
            }
        }
        Ok(())
    }
}

impl Described {
    fn to_json(&self) -> Value {
        let transaction = &self.transaction;
        let partition = |tp: &TopicPartition| json!({ "topic": tp.topic.as_str(), "partition": tp.partition.0, "first_offset": self.first_offsets.get(tp) });
        json!({
            "transactional_id": transaction.transactional_id,
            "state": transaction.state,
            "producer_id": transaction.producer_id.0,
            "producer_epoch": transaction.producer_epoch.0,
            "coordinator": transaction.coordinator.0,
            "timeout_ms": timeout_ms(transaction),
            "start_time_ms": transaction.start_time.map(|start| start.0),
            "open_ms": open_ms(transaction, time::now()),
            "partitions": transaction.partitions.iter().map(partition).collect::<Value>(),
        })
    }

    fn print(&self) -> Result<(), Failure> {
        let transaction = &self.transaction;
        let mut table = Table::new(&["TRANSACTIONAL-ID", "STATE", "PRODUCER-ID", "EPOCH", "OPEN-FOR", "TIMEOUT"]);
        table.row(vec![
            shell_word(&transaction.transactional_id),
            transaction.state.clone(),
            transaction.producer_id.0.to_string(),
            transaction.producer_epoch.0.to_string(),
            list(open_ms(transaction, time::now()).map(time::span)),
            time::span(timeout_ms(transaction)),
        ]);
        table.print()?;
        if transaction.partitions.is_empty() {
            return Ok(());
        }
        print_line("")?;
        let mut table = Table::new(&["TOPIC", "PARTITION", "FIRST-OFFSET"]);
        for tp in &transaction.partitions {
            table.row(vec![tp.topic.as_str().to_owned(), tp.partition.0.to_string(), list(self.first_offsets.get(tp))]);
        }
        table.print()
    }
}
