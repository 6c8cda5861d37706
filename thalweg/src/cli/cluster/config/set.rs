//! `thalweg cluster config set`.

use clap::Args;
use thalweg_client::ClientError;
use thalweg_client::admin::{ConfigChange, ConfigResource};
use thalweg_model::NodeId;

use crate::admin::broker::live_broker;
use crate::admin::configs::setting;
use crate::admin::failure::Failure;
use crate::cli::shared::configs::{Changes, warn_of_ignored_changes};
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::note;
use crate::node::config::why_not_a_property;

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
