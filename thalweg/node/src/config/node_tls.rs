//! Decides whether a node authenticates with a node certificate, and where its files are.

use std::path::{Path, PathBuf};

use thalweg_broker::config::{Properties, keys};
use thalweg_node_tls::Mode;
use thalweg_security::authority::CA_CERTIFICATE;

use super::NodeConfig;

/// `None` if node authentication is off. `has_ca`: the node has a CA certificate, or is about to get one by joining.
pub fn mode(properties: &Properties, has_ca: bool) -> Option<Mode> {
    match properties.read(keys::NODE_AUTHENTICATION).to_ascii_lowercase().as_str() {
        "off" => None,
        "optional" => Some(Mode::Optional),
        "auto" if !has_ca && properties.read(keys::NODE_TLS_DIR).is_empty() => None,
        _ => Some(Mode::Required),
    }
}

/// The folder that the operator writes, and the one that the node writes. By default they are the same.
pub(crate) fn dirs(config: &NodeConfig, properties: &Properties) -> (PathBuf, PathBuf) {
    let own = config.data_dir.join(OWN_DIR);
    let provided = match properties.read(keys::NODE_TLS_DIR) {
        "" => own.clone(),
        dir => PathBuf::from(dir),
    };
    (provided, own)
}

/// Whether the node has a CA certificate or had one. A lost file or a forgotten flag must not open its ports.
pub(crate) fn has_ca(provided: &Path, own: &Path) -> bool {
    [provided.join(CA_CERTIFICATE), own.join(CURRENT)].iter().any(|path| may_exist(path))
}

pub(crate) fn may_exist(path: &Path) -> bool {
    thalweg_world::fs::exists(path).unwrap_or(true)
}

pub(crate) const OWN_DIR: &str = "identity";
pub(crate) const CURRENT: &str = "current.pem";
