//! Reads the process's environment variables.

use std::collections::BTreeMap;

/// The variables that are not empty.
pub fn variables() -> BTreeMap<String, String> {
    let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
    let all = std::env::vars_os().map(|(name, value)| (text(name), text(value)));
    all.filter(|(_, value)| !value.trim().is_empty()).collect()
}

/// Whether Kubernetes or Docker set the variable to describe a service, such as `KAFKA_PORT=tcp://10.0.0.1:9092`.
pub fn is_service_link(name: &str, value: &str) -> bool {
    value.starts_with("tcp://") || ["_SERVICE_HOST", "_SERVICE_PORT", "_PORT_"].iter().any(|part| name.contains(part))
}
