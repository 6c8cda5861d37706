//! Derives the web console's settings from a node's configuration.

use std::path::{Path, PathBuf};

use anyhow::Result;
use thalweg_broker::config::Properties;

use crate::console::Settings;
use crate::node::config::NodeConfig;
use crate::node::identity;

/// # Errors
/// A property is not valid.
pub fn settings(config: &NodeConfig, properties: &Properties) -> Result<Settings> {
    let text = |key| properties.text(key).unwrap_or_default().0;
    let default_ca = if Path::new(text("ssl.keystore.location")) == identity::certificate_path(config) {
        Some(identity::Files::of(config)?.provided.join("ca.pem"))
    } else {
        Some(text("ssl.truststore.location")).filter(|path| !path.is_empty()).map(PathBuf::from)
    };
    let section = config.console.clone();
    Ok(Settings {
        is_enabled: section.is_enabled(),
        http_address: config.http.listen,
        hosts: section.hosts,
        listener: section.listener,
        ca: section.ca,
        default_ca,
    })
}
