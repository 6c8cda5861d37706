//! `thalweg broker safe-to-restart`.

use clap::Args;
use serde_json::json;
use thalweg_model::NodeId;

use crate::admin::broker::live_broker;
use crate::admin::broker::safe_to_restart::{SmallQuorum, reasons};
use crate::admin::failure::Failure;
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::{Output, note, print_value};

#[derive(Debug, Args)]
#[command(after_help = "The exit code is 0 if other brokers can lead its partitions, acks=all still succeeds, and\n\
                        the coordinators keep their majority.")]
pub struct SafeToRestart {
    #[arg(value_name = "BROKER")]
    id: i32,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl SafeToRestart {
    pub async fn run(self) -> Result<(), Failure> {
        let client = self.connection.open().await?;
        live_broker(&client, NodeId(self.id))?;
        let reasons = reasons(&client.admin(), NodeId(self.id), SmallQuorum::Refuse).await?;
        if self.output.format.is_data() {
            print_value(
                self.output.format,
                &json!({"broker": self.id, "safe": reasons.is_empty(), "reasons": reasons}),
            )?;
        }
        if reasons.is_empty() {
            note(&format!("broker {} is safe to restart", self.id));
            return Ok(());
        }
        let health = self.connection.commands().line("cluster health");
        let remedy = format!("fix what {health} reports; if it reports nothing, add replicas or coordinators");
        Err(Failure::failed(format!("broker {} is not safe to restart: {}; {remedy}", self.id, reasons.join("; "))))
    }
}
