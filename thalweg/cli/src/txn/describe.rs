//! `thalweg txn describe`.

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use thalweg_admin::failure::Failure;
use thalweg_admin::txn::{TransactionDetails, abort_command, open_ms, timeout_ms};
use thalweg_common::format::list;
use thalweg_common::text::shell_word;
use thalweg_common::time;

use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, note, print_line, print_reports};

#[derive(Debug, Args)]
pub(crate) struct Describe {
    #[arg(required = true, value_name = "TRANSACTIONAL_ID", value_parser = NonEmptyStringValueParser::new())]
    ids: Vec<String>,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Describe {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let commands = self.connection.commands();
        let cluster = admin.cluster().await?;
        let all = TransactionDetails::fetch_each(&admin, &cluster, &self.ids, &commands).await;
        if self.output.format.is_data() {
            if all.iter().any(Result::is_ok) {
                print_reports(self.output.format, all.iter().flatten().map(TransactionDetails::view))?;
            }
            return Failure::all(all).map(drop);
        }
        for (index, described) in all.iter().flatten().enumerate() {
            if index > 0 {
                print_line("")?;
            }
            print(described)?;
            if described.transaction.is_ongoing() {
                note(&format!(
                    "to abort it, run {}",
                    abort_command(&described.transaction.transactional_id, &commands)
                ));
            }
        }
        Failure::all(all).map(drop)
    }
}

fn print(details: &TransactionDetails) -> Result<(), Failure> {
    let transaction = &details.transaction;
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
        table.row(vec![tp.topic.as_str().to_owned(), tp.partition.0.to_string(), list(details.first_offsets.get(tp))]);
    }
    table.print()
}
