//! A node's part of a debug bundle: its configuration, metrics and recent log. Secrets are removed before it leaves the process.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::Result;
use futures_util::FutureExt;
use serde_json::{Value, json};
use thalweg_broker::Services;
use thalweg_broker::config::properties::property;
use thalweg_broker::topic_metrics::MetricsDetail;
use thalweg_common::redact::{HIDDEN, is_secret_name, redact_all};
use thalweg_common::time;
use thalweg_coordinator::Coordinator;
use thalweg_model::collect::CollectTree;

use super::Status;
use super::metrics::Exposition;
use crate::node::config::{NodeConfig, Role};
use crate::node::process::recent_log;

/// Lets the node's broker and coordinator serve the document.
///
/// # Errors
/// The properties are malformed.
pub(crate) fn install(
    config: &NodeConfig,
    exposition: &Arc<Exposition>,
    broker: Option<&Services>,
    coordinator: Option<&Coordinator>,
) -> Result<()> {
    let fixed = Arc::new(json!({
        "version": env!("CARGO_PKG_VERSION"),
        "started_at": time::format(time::now()),
        "cpus": std::thread::available_parallelism().ok(),
        "configuration": configuration(config)?,
    }));
    // The exposition holds the broker and the coordinator, which hold this closure.
    let exposition = Arc::downgrade(exposition);
    let source = move || {
        let (mut document, exposition) = (Value::clone(&fixed), exposition.upgrade());
        async move {
            if let Some(exposition) = exposition {
                let page = exposition.metrics(MetricsDetail::Node).await;
                document["metrics"] = page.lines().filter(|line| !line.starts_with('#')).collect();
                document["readiness"] = exposition.ready().err().unwrap_or_else(|| "ready".to_owned()).into();
            }
            // Off the coordinator's only thread.
            let finish = move || {
                document["log"] = recent_log::entries().into();
                redact_all(&mut document, &secrets_in_environment());
                document.to_string()
            };
            tokio::task::spawn_blocking(finish).await.unwrap_or_default()
        }
        .boxed()
    };
    if let Some(broker) = broker {
        broker.set_diagnostics(source.clone());
    }
    if let Some(coordinator) = coordinator {
        coordinator.set_diagnostics(source);
    }
    Ok(())
}

/// Names each setting that it includes, so that a later one with a secret is left out by default.
fn configuration(config: &NodeConfig) -> Result<Value> {
    // A file from Kafka may have keys that are accepted and ignored, such as JAAS logins.
    let shown = |(key, value): (String, String)| {
        let is_safe = property(&key).is_some() && !is_secret_name(&key);
        (key, if is_safe { value } else { HIDDEN.to_owned() })
    };
    let properties: BTreeMap<String, String> = config.property_texts()?.into_iter().map(shown).collect_tree();
    let (broker, coordinator) = (&config.broker, &config.coordinator);
    Ok(json!({
        "data_dir": config.data_dir.display().to_string(),
        "has_joined_by_token": config.joined.is_some(),
        "has_node_identity": config.tls.is_some(),
        "broker": config.has_role(Role::Broker).then(|| json!({"id": broker.id, "coordinators": broker.coordinators})),
        "coordinator": config.has_role(Role::Coordinator).then(|| json!({
            "id": coordinator.number(),
            "listen": coordinator.listen,
            "advertised": coordinator.advertised,
            "peers": coordinator.peers,
        })),
        "http": config.http.listen,
        "schema_registry": config.schema_registry.listen.0,
        "log_level": config.log.level,
        "properties": properties,
    }))
}

/// Such as the keys of a bucket, which an error of the store may quote.
fn secrets_in_environment() -> Vec<String> {
    let variables =
        std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    let secrets = variables.filter(|(name, value)| is_secret_name(name) && value.len() >= SECRET_BYTES_MIN);
    secrets.map(|(_, value)| value).collect()
}

/// A shorter value would match ordinary text.
const SECRET_BYTES_MIN: usize = 8;
