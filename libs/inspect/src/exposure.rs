//! The Inspect document about a node's open ports and certificates. Fields are only ever added.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct ExposureReport {
    pub open_ports: Vec<OpenPort>,
    pub certificates: Vec<CertificateReport>,
}

/// A port beyond loopback that lacks authentication, authorization or encryption.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct OpenPort {
    pub address: String,
    pub problem: String,
    pub remedy: String,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct CertificateReport {
    pub file: String,
    /// Of the certificates in use; negative after the expiry. A file that cannot be loaded has another entry, with `None`.
    pub remaining_ms: Option<i64>,
    /// The full lifetime, if the node renews this certificate itself.
    pub renewed_lifetime_ms: Option<i64>,
}
