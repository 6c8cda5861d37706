//! The settings of one broker or of all.

use thalweg_broker::config::kafka_keys::{Support, support, why_not_a_property};
use thalweg_client::Client;
use thalweg_client::admin::{Admin, ConfigChange, ConfigEntry, ConfigResource};
use thalweg_model::NodeId;

use super::live_broker;
use crate::Notes;
use crate::configs::{ignored_warnings, key_and_value, unit_warning};
use crate::failure::Failure;

/// The effective settings of a broker, or of any live one.
pub async fn list(client: &Client, broker: Option<i32>) -> Result<Vec<ConfigEntry>, Failure> {
    Ok(client.admin().describe_configs(&ConfigResource::Broker(described_broker(client, broker)?)).await?)
}

/// The named broker, or any live one.
pub(crate) fn described_broker(client: &Client, broker: Option<i32>) -> Result<NodeId, Failure> {
    if let Some(id) = broker {
        return live_broker(client, NodeId(id));
    }
    let metadata = client.metadata();
    let any = metadata.controller.or_else(|| metadata.brokers.keys().next().copied());
    any.ok_or_else(|| Failure::failed("the cluster has no live broker; see `thalweg cluster health`"))
}

/// Without a `broker`, changes the default of all.
pub async fn change(
    client: &Client,
    broker: Option<i32>,
    changes: &[ConfigChange],
    is_dry_run: bool,
) -> Result<Notes, Failure> {
    let resource = match broker {
        Some(id) => ConfigResource::Broker(live_broker(client, NodeId(id))?),
        None => ConfigResource::AllBrokers,
    };
    refuse_needless(&client.admin(), changes).await?;
    let way_back =
        if is_dry_run { None } else { crate::revert::of_settings(&client.admin(), &resource, changes).await };
    client.admin().alter_configs(&resource, changes, is_dry_run).await?;
    let whose = broker.map_or("all brokers".to_owned(), |id| format!("broker {id}"));
    let (verb, reason) = if is_dry_run { ("could change", ": --dry-run") } else { ("changed", "") };
    let done = format!("{verb} the configuration of {whose}{reason}");
    Ok(ignored_warnings(changes)
        .chain(changes.iter().map(key_and_value).filter_map(unit_warning))
        .chain([done])
        .chain(way_back)
        .collect())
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
