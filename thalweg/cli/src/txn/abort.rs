//! `thalweg txn abort`.

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use serde_json::json;
use thalweg_admin::failure::Failure;
use thalweg_admin::txn::{find, is_open, open_ms};
use thalweg_common::text::shell_word;
use thalweg_common::time;

use crate::shared::confirm::Confirm;
use crate::shared::connection::Connection;
use crate::shared::output::{Output, note, print_value};

#[derive(Debug, Args)]
pub(crate) struct Abort {
    #[arg(value_name = "TRANSACTIONAL_ID", value_parser = NonEmptyStringValueParser::new())]
    id: String,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Abort {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let commands = self.connection.commands();
        let transaction = find(&admin, &self.id, &commands).await?;
        let (id, state) = (shell_word(&self.id), &transaction.state);
        if !is_open(state) {
            return Err(Failure::failed(format!("{id} has no open transaction ({state}); nothing was changed")));
        }
        if !transaction.is_ongoing() {
            return Err(Failure::failed(format!(
                "the transaction of {id} is already decided ({state}) and ends when its partitions are writable; see {}",
                commands.line("cluster health")
            )));
        }
        note(&format!(
            "The transaction of {id} has been open for {} in {} partition(s). Aborting discards its records and offsets \
             and fences its producer. An application that would commit it after a restart, such as Flink, loses these records.",
            time::span(open_ms(&transaction, time::now()).unwrap_or(0)),
            transaction.partitions.len()
        ));
        self.confirm.ask()?;
        if !admin.abort_transaction(&transaction).await? {
            return Err(Failure::failed(format!("the transaction of {id} has ended meanwhile; nothing was changed")));
        }
        note(&format!("aborted the transaction of {id}"));
        if self.output.format.is_data() {
            let aborted = json!({
                "transactional_id": self.id,
                "producer_id": transaction.producer_id.0,
                "producer_epoch": transaction.producer_epoch.0,
            });
            print_value(self.output.format, &aborted)?;
        }
        Ok(())
    }
}
