//! `thalweg cluster config set`.

use clap::Args;
use thalweg_broker::config::kafka_keys::{Support, support, why_not_a_property};
use thalweg_client::admin::{Admin, ConfigChange, ConfigResource};
use thalweg_model::NodeId;

use crate::admin::broker::live_broker;
use crate::admin::configs::{key_and_value, setting};
use crate::admin::failure::Failure;
use crate::cli::shared::configs::{Changes, warn_of_ignored_changes};
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::note;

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

impl Set {
    pub async fn run(self) -> Result<(), Failure> {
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
            Some(id) => ConfigResource::Broker(live_broker(&client, NodeId(id))?),
            None => ConfigResource::AllBrokers,
        };
        refuse_needless(&client.admin(), &changes).await?;
        client.admin().alter_configs(&resource, &changes, self.dry_run).await?;
        warn_of_ignored_changes(&changes);
        let whose = self.broker.map_or("all brokers".to_owned(), |id| format!("broker {id}"));
        note(&format!("{} the configuration of {whose}", if self.dry_run { "could change" } else { "changed" }));
        Ok(())
    }
}

/// A broker accepts Kafka's needless keys for the sake of tools, and only logs a warning. It may also be Kafka or a newer
/// release, which lists the key.
async fn refuse_needless(admin: &Admin, changes: &[ConfigChange]) -> Result<(), Failure> {
    for (key, value) in changes.iter().map(key_and_value) {
        if support(key, value) == Support::NotNeeded
            && let Some(broker) = admin.cluster().await?.brokers.keys().next().copied()
        {
            let entries = admin.describe_configs(&ConfigResource::Broker(broker)).await?;
            let is_listed = |key: &str| entries.iter().any(|entry| entry.name == key);
            if is_listed("log.durability") && !is_listed(key) {
                return Err(Failure::failed(why_not_a_property(key, value).unwrap_or_default()));
            }
        }
    }
    Ok(())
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
