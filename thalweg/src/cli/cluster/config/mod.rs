//! `thalweg cluster config`: the defaults of all brokers, or of one.

use clap::{Args, Subcommand};
use thalweg_client::admin::{ConfigChange, ConfigEntry, ConfigResource};
use thalweg_client::{Client, ClientError};
use thalweg_model::NodeId;

use crate::admin::failure::Failure;
use crate::cli::shared::configs::{Changes, config_value, print_configs, setting, warn_of_ignored_changes};
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::{Output, note, print_line, print_value};
use crate::node::config::why_not_a_property;

#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// List a broker's effective settings
    List(List),
    /// Print one setting's value
    Get(Get),
    /// Change settings of all brokers, or of one
    Set(Set),
}

#[derive(Debug, Args)]
pub struct List {
    /// The broker to query [default: the controller]
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// Include default values
    #[arg(short = 'a', long)]
    all: bool,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Args)]
pub struct Get {
    key: String,
    /// The broker to query [default: the controller]
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Args)]
pub struct Set {
    /// Settings such as log.retention.ms=7d, or one KEY and its VALUE
    #[arg(value_name = "KEY=VALUE", group = "Changes", allow_negative_numbers = true)]
    pairs: Vec<String>,
    #[command(flatten)]
    changes: Changes,
    /// Change only this broker [default: all brokers]
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// Validate the request and change nothing
    #[arg(short = 'd', long)]
    dry_run: bool,
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(command: ConfigCommand) -> Result<(), Failure> {
    match command {
        ConfigCommand::List(verb) => verb.run().await,
        ConfigCommand::Get(verb) => verb.run().await,
        ConfigCommand::Set(verb) => verb.run().await,
    }
}

impl List {
    async fn run(self) -> Result<(), Failure> {
        let configs = configs(&self.connection.open().await?, self.broker).await?;
        if self.output.format.is_data() {
            return print_value(self.output.format, &configs.iter().map(config_value).collect());
        }
        print_configs(&configs, self.all || self.output.format.is_wide())
    }
}

impl Get {
    async fn run(self) -> Result<(), Failure> {
        let configs = configs(&self.connection.open().await?, self.broker).await?;
        let found = configs.iter().find(|entry| entry.name == self.key).ok_or_else(|| {
            Failure::not_found(format!("there is no setting {}; see `thalweg cluster config list -a`", self.key))
        })?;
        print_line(found.value.as_deref().unwrap_or_default())
    }
}

impl Set {
    async fn run(self) -> Result<(), Failure> {
        let mut changes = self.changes.list();
        let pairs = match &self.pairs[..] {
            [key, value] if !key.contains('=') => vec![format!("{key}={value}")],
            pairs => pairs.to_vec(),
        };
        for pair in pairs {
            let (key, value) = setting(&pair).map_err(Failure::usage)?;
            changes.push(ConfigChange::Set(key, value));
        }
        let client = self.connection.open().await?;
        let resource = match self.broker {
            Some(id) => ConfigResource::Broker(known(&client, NodeId(id))?),
            None => ConfigResource::AllBrokers,
        };
        let altered = client.admin().alter_configs(&resource, &changes, self.dry_run).await;
        altered.map_err(|error| explain_kafka_setting(error, &changes))?;
        warn_of_ignored_changes(&changes);
        let whose = self.broker.map_or("all brokers".to_owned(), |id| format!("broker {id}"));
        note(&format!("{} the configuration of {whose}", if self.dry_run { "could change" } else { "changed" }));
        Ok(())
    }
}

/// Replaces the broker's spelling suggestion if the unknown key is one of Kafka's. The broker is asked first, because
/// it may be Kafka or a newer release.
fn explain_kafka_setting(mut error: ClientError, changes: &[ConfigChange]) -> ClientError {
    let ClientError::Broker { detail: Some(detail), .. } = &mut error else { return error };
    for change in changes {
        let (key, value) = match change {
            ConfigChange::Set(key, value) | ConfigChange::Append(key, value) | ConfigChange::Subtract(key, value) => {
                (key, value.as_str())
            }
            ConfigChange::Delete(key) => (key, ""),
        };
        if detail.starts_with(&format!("unknown property '{key}'"))
            && let Some(reason) = why_not_a_property(key, value)
        {
            *detail = reason;
        }
    }
    error
}

async fn configs(client: &Client, broker: Option<i32>) -> Result<Vec<ConfigEntry>, Failure> {
    let metadata = client.metadata();
    let node = match broker {
        Some(id) => known(client, NodeId(id))?,
        None => {
            let any = metadata.controller.or_else(|| metadata.brokers.keys().next().copied());
            any.ok_or_else(|| Failure::failed("the cluster has no live broker; see `thalweg cluster health`"))?
        }
    };
    Ok(client.admin().describe_configs(&ConfigResource::Broker(node)).await?)
}

/// The broker, if it is there.
pub fn known(client: &Client, node: NodeId) -> Result<NodeId, Failure> {
    let metadata = client.metadata();
    if metadata.brokers.contains_key(&node) {
        return Ok(node);
    }
    let ids: Vec<String> = metadata.brokers.keys().map(ToString::to_string).collect();
    Err(Failure::not_found(format!("there is no broker {node} online; the live brokers are {}", ids.join(", "))))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        set: Set,
    }

    #[test]
    fn a_key_and_its_value_are_a_change_as_flags_are() {
        let set = |line: &str| Line::try_parse_from(line.split(' ')).map(|line| line.set);
        assert_eq!(set("x coordinators 3").unwrap().pairs, ["coordinators", "3"]);
        assert_eq!(set("x --set a=b").unwrap().changes.list().len(), 1);
        assert!(setting("coordinators").is_err() && set("x").is_err());
    }
}
