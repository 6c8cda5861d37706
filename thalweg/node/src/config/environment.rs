//! Reads the process's environment variables.

use std::collections::BTreeMap;
use std::path::PathBuf;

use thalweg_model::collect::CollectTree;

/// The variables that are not empty.
pub fn variables() -> BTreeMap<String, String> {
    let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
    let all = std::env::vars_os().map(|(name, value)| (text(name), text(value)));
    all.filter(|(_, value)| !value.trim().is_empty()).collect_tree()
}

/// The root of the container image's files, which deploy/Dockerfile sets. `None` outside the image.
pub fn image_root(variables: &BTreeMap<String, String>) -> Option<PathBuf> {
    variables.get("THALWEG_IMAGE_ROOT").map(PathBuf::from)
}

/// Whether Kubernetes or Docker set the variable to describe a service, such as `KAFKA_PORT=tcp://10.0.0.1:9092`.
pub fn is_service_link(name: &str, value: &str) -> bool {
    value.starts_with("tcp://") || ["_SERVICE_HOST", "_SERVICE_PORT", "_PORT_"].iter().any(|part| name.contains(part))
}
