//! A node's open ports and certificate files, for the startup warning, `thalweg doctor` and metrics.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use thalweg_model::Timestamp;
use thalweg_security::authority;
use thalweg_wire::exposure::{CertificateReport, ExposureReport, OpenPort};

use super::security::{Protocol, authenticates};
use super::{ListenerConfig, Properties, authorizer};

#[derive(Debug, Default)]
pub struct Exposure {
    open_ports: Vec<OpenPort>,
    /// With the lifetime of a certificate that the node renews itself.
    certificates: BTreeMap<PathBuf, Option<Duration>>,
}

impl Exposure {
    /// Adds a Kafka listener's port, if it is open, and its certificate.
    pub fn add_listener(&mut self, properties: &Properties, listener: &ListenerConfig) {
        let name = &listener.name;
        let has_tls = matches!(Protocol::of(properties, name), Protocol::Ssl | Protocol::SaslSsl);
        let own = properties.of_listener(name);
        for key in ["ssl.keystore.location", "ssl.truststore.location"] {
            if let Some((path, _)) = own.text(key).filter(|(path, _)| has_tls && !path.is_empty()) {
                self.add_certificate(path.into(), None);
            }
        }
        let (problem, remedy) = match (authenticates(properties, name), authorizer::is_enabled(properties)) {
            (false, false) => ("WITHOUT AUTHENTICATION: anyone can read, write and delete all data", SECURE),
            (false, true) => ("WITHOUT AUTHENTICATION: anyone has the permissions of User:ANONYMOUS", SECURE),
            (true, false) => ("without authorization: every user has full access", "set authorizer.enable=true"),
            (true, true) if has_tls => return,
            (true, true) => ("without encryption", "use SASL_SSL"),
        };
        self.add_port(listener.address, &format!("the Kafka listener {name} is open {problem}"), remedy);
    }

    /// Ignores a loopback address.
    pub fn add_port(&mut self, address: SocketAddr, problem: &str, remedy: &str) {
        if !address.ip().to_canonical().is_loopback() {
            let (problem, remedy) = (problem.to_owned(), remedy.to_owned());
            self.open_ports.push(OpenPort { address: address.to_string(), problem, remedy });
        }
    }

    /// The first call for a file decides its `renewed_lifetime`.
    pub fn add_certificate(&mut self, file: PathBuf, renewed_lifetime: Option<Duration>) {
        self.certificates.entry(file).or_insert(renewed_lifetime);
    }

    /// Reads the certificate files.
    pub fn report(&self, now: Timestamp) -> ExposureReport {
        let millis = |span: Duration| i64::try_from(span.as_millis()).unwrap_or(i64::MAX);
        let certificates = self.certificates.iter().map(|(file, renewed_lifetime)| {
            let expiry = authority::expires_at(file).ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
            CertificateReport {
                file: file.display().to_string(),
                remaining_ms: expiry.map(|expiry| millis(expiry).saturating_sub(now.0)),
                renewed_lifetime_ms: renewed_lifetime.map(millis),
            }
        });
        ExposureReport { open_ports: self.open_ports.clone(), certificates: certificates.collect() }
    }
}

const SECURE: &str = "listen on 127.0.0.1, add a firewall, or use SASL_SSL; see `thalweg security init --help`";
