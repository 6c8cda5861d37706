//! The `KAFKA_*` variables of the Apache, Confluent and Bitnami images.

use std::collections::BTreeMap;

use thalweg_broker::config::kafka_keys::{Support, matches_any, support};

use super::Settings;
use crate::node::config::environment::is_service_link;

#[derive(Default)]
pub struct Variables {
    pub settings: Settings,
    /// The variables in `settings`.
    pub names: Vec<String>,
    /// For the JVM or an image's scripts.
    pub not_needed: Vec<String>,
    pub unknown: Vec<String>,
}

impl Variables {
    pub fn of(environment: &BTreeMap<String, String>) -> Variables {
        let mut found = Variables::default();
        for (name, value) in environment.iter().filter(|(name, value)| !is_service_link(name, value)) {
            if matches_any(NOT_NEEDED, name) {
                found.not_needed.push(name.clone());
            } else if let Some(key) = property_name(name) {
                if support(&key, value) == Support::Unknown {
                    found.unknown.push(name.clone());
                } else {
                    found.settings.0.insert(key, value.trim().to_owned());
                    found.names.push(name.clone());
                }
            }
        }
        found
    }
}

/// `_` is a dot, `__` an underscore and `___` a hyphen.
fn property_name(variable: &str) -> Option<String> {
    let name = variable.strip_prefix("KAFKA_CFG_").or(variable.strip_prefix("KAFKA_"))?;
    Some(name.to_ascii_lowercase().replace('_', ".").replace("...", "-").replace("..", "_"))
}

const NOT_NEEDED: &str = "KAFKA_*OPTS KAFKA_JMX_* KAFKA_LOG4J_* KAFKA_TOOLS_* KAFKA_HOME KAFKA_VERSION KAFKA_ENABLE_KRAFT \
                          KAFKA_*CLUSTER_ID CLUSTER_ID";
