//! `thalweg broker safe-to-restart`.

use clap::Args;
use serde_json::json;
use thalweg_admin::broker::live_broker;
use thalweg_admin::broker::safe_to_restart::{SmallQuorum, judge};
use thalweg_admin::failure::{Failure, is_denial};
use thalweg_client::Metadata;
use thalweg_model::NodeId;

use crate::shared::accepted_outage::AcceptedOutage;
use crate::shared::connection::Connection;
use crate::shared::output::{Output, note, print_value};

#[derive(Debug, Args)]
#[command(after_help = "The exit code is 0 if other brokers can lead its partitions, acks=all still succeeds, and\n\
                        the coordinators keep their majority. It is 1 if that does not hold yet, and 5 if waiting cannot\n\
                        help: a topic has too few replicas, the node runs one of fewer than three voters, or access is denied.")]
pub(crate) struct SafeToRestart {
    /// The broker's id, or its HOST or HOST:PORT as `broker list` shows it
    #[arg(value_name = "BROKER")]
    broker: String,
    #[command(flatten)]
    accepted: AcceptedOutage,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl SafeToRestart {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        // A loop would repeat a wrong password for ever.
        self.check().await.map_err(|failure| match failure.error_code() {
            Some(code) if is_denial(code) => Failure::never(failure.message()).with_error_code(code),
            Some(_) | None => failure,
        })
    }

    async fn check(self) -> Result<(), Failure> {
        let client = self.connection.open().await?;
        let id = match self.broker.parse() {
            Ok(id) => live_broker(&client, NodeId(id))?,
            Err(_) => live_broker_at(&client.metadata(), &self.broker)?,
        };
        let verdict = judge(&client.admin(), id, SmallQuorum::Refuse, &self.accepted.topics).await?;
        let reasons = &verdict.reasons;
        if self.output.format.is_data() {
            let view = json!({
                "broker": id.0,
                "safe": reasons.is_empty(),
                "reasons": reasons,
                "never": verdict.is_never(),
                "blocking_topics": verdict.blocking_topics,
            });
            print_value(self.output.format, &view)?;
        }
        if reasons.is_empty() {
            let exception = if self.accepted.topics.is_empty() { "" } else { ", except for any accepted outage" };
            note(&format!("broker {id} is safe to restart{exception}"));
            return Ok(());
        }
        if verdict.is_never() {
            return Err(verdict.refusal(id));
        }
        let health = self.connection.commands().line("cluster health");
        let remedy = format!("wait, or fix what {health} reports");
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
