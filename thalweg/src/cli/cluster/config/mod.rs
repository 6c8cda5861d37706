//! `thalweg cluster config`: the defaults of all brokers, or of one.

mod get;
mod list;
mod set;

use clap::Subcommand;
use thalweg_client::Client;
use thalweg_client::admin::{ConfigEntry, ConfigResource};
use thalweg_model::NodeId;

use crate::admin::broker::live_broker;
use crate::admin::failure::Failure;

#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// List a broker's effective settings
    List(list::List),
    /// Print one setting's value
    Get(get::Get),
    /// Change settings of all brokers, or of one
    Set(set::Set),
}

pub async fn run(command: ConfigCommand) -> Result<(), Failure> {
    match command {
        ConfigCommand::List(verb) => verb.run().await,
        ConfigCommand::Get(verb) => verb.run().await,
        ConfigCommand::Set(verb) => verb.run().await,
    }
}

async fn configs(client: &Client, broker: Option<i32>) -> Result<Vec<ConfigEntry>, Failure> {
    let metadata = client.metadata();
    let node = match broker {
        Some(id) => live_broker(client, NodeId(id))?,
        None => {
            let any = metadata.controller.or_else(|| metadata.brokers.keys().next().copied());
            any.ok_or_else(|| Failure::failed("the cluster has no live broker; see `thalweg cluster health`"))?
        }
    };
    Ok(client.admin().describe_configs(&ConfigResource::Broker(node)).await?)
}
