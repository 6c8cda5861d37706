//! `thalweg broker safe-to-restart`.

use clap::Args;
use serde_json::json;
use thalweg_admin::broker::live_broker;
use thalweg_admin::broker::safe_to_restart::{SmallQuorum, reasons};
use thalweg_admin::failure::Failure;
use thalweg_client::Metadata;
use thalweg_model::NodeId;

use crate::shared::connection::Connection;
use crate::shared::output::{Output, note, print_value};

#[derive(Debug, Args)]
#[command(after_help = "The exit code is 0 if other brokers can lead its partitions, acks=all still succeeds, and\n\
                        the coordinators keep their majority.")]
pub struct SafeToRestart {
    /// The broker's id, or its HOST or HOST:PORT as `broker list` shows it
    #[arg(value_name = "BROKER")]
    broker: String,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl SafeToRestart {
    pub async fn run(self) -> Result<(), Failure> {
        let client = self.connection.open().await?;
        let id = match self.broker.parse() {
            Ok(id) => live_broker(&client, NodeId(id))?,
            Err(_) => live_broker_at(&client.metadata(), &self.broker)?,
        };
        let reasons = reasons(&client.admin(), id, SmallQuorum::Refuse).await?;
        if self.output.format.is_data() {
            print_value(self.output.format, &json!({"broker": id.0, "safe": reasons.is_empty(), "reasons": reasons}))?;
        }
        if reasons.is_empty() {
            note(&format!("broker {id} is safe to restart"));
            return Ok(());
        }
        let health = self.connection.commands().line("cluster health");
        let remedy = format!("fix what {health} reports; if it reports nothing, add replicas or coordinators");
        Err(Failure::failed(format!("broker {id} is not safe to restart: {}; {remedy}", reasons.join("; "))))
    }
}

fn live_broker_at(cluster: &Metadata, place: &str) -> Result<NodeId, Failure> {
    let mut there = cluster.brokers.values().filter(|broker| broker.host == place || broker.address() == place);
    let problem = match (there.next(), there.next()) {
        (Some(broker), None) => return Ok(broker.node),
        (Some(_), Some(_)) => "several brokers are",
        (None, _) => "no broker is",
    };
    let live: Vec<String> =
        cluster.brokers.values().map(|broker| format!("{} at {}", broker.node, broker.address())).collect();
    Err(Failure::not_found(format!("{problem} online at {place}; the live brokers are {}", live.join(", "))))
}
