//! A node's open ports and certificate files, for the startup warning, `thalweg doctor` and metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use thalweg_inspect::exposure::{CertificateReport, ExposureReport, OpenPort};
use thalweg_model::Timestamp;
use thalweg_security::authority;
use thalweg_security::tls::FileStatus;

use super::security::{Protocol, authenticates, client_auth};
use super::{ListenerConfig, Properties, authorizer, keys};

#[derive(Debug, Default)]
pub struct Exposure {
    open_ports: Vec<OpenPort>,
    /// With the lifetime of a certificate that the node renews itself.
    certificates: BTreeMap<PathBuf, Option<Duration>>,
    users: Mutex<Vec<CertificateUser>>,
}

/// A listener or the node's identity, which reports the certificates that it has loaded.
struct CertificateUser(Box<dyn Fn() -> Vec<FileStatus> + Send>);

impl Exposure {
    /// Adds a Kafka listener's port, if it is open, and its certificate.
    pub fn add_listener(&mut self, properties: &Properties, listener: &ListenerConfig) {
        let name = &listener.name;
        let has_tls = matches!(Protocol::of(properties, name), Protocol::Ssl | Protocol::SaslSsl);
        let own = properties.of_listener(name);
        let truststore = (client_auth(properties, name) != "none").then_some(keys::SSL_TRUSTSTORE_LOCATION);
        for key in [keys::SSL_KEYSTORE_LOCATION].into_iter().chain(truststore) {
            let path = own.read(key);
            if has_tls && !path.is_empty() {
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

    /// Reports the files that `statuses` names by what was loaded from them. It must not block.
    pub fn observe(&self, statuses: impl Fn() -> Vec<FileStatus> + Send + 'static) {
        self.users.lock().push(CertificateUser(Box::new(statuses)));
    }

    /// Reads only the certificate files that nothing has loaded yet.
    pub fn report(&self, now: Timestamp) -> ExposureReport {
        let (mut expiries, mut rejected) = (BTreeMap::<PathBuf, SystemTime>::new(), BTreeSet::new());
        for status in self.users.lock().iter().flat_map(|user| user.0()) {
            if let FileStatus::InUse { file, expires_at } = status {
                expiries.entry(file).and_modify(|first| *first = expires_at.min(*first)).or_insert(expires_at);
            } else if let FileStatus::Rejected { file } = status {
                rejected.insert(file);
            }
        }
        for file in self.certificates.keys() {
            if !expiries.contains_key(file) {
                match authority::expires_at(file) {
                    Ok(expiry) => drop(expiries.insert(file.clone(), expiry)),
                    Err(_) => drop(rejected.insert(file.clone())),
                }
            }
        }
        let millis = |span: Duration| i64::try_from(span.as_millis()).unwrap_or(i64::MAX);
        let remaining_ms =
            |expiry: SystemTime| millis(expiry.duration_since(UNIX_EPOCH).unwrap_or_default()).saturating_sub(now.0);
        let in_use = expiries.into_iter().map(|(file, expiry)| (file, Some(remaining_ms(expiry))));
        let files = in_use.chain(rejected.into_iter().map(|file| (file, None)));
        let certificates = files.map(|(file, remaining_ms)| CertificateReport {
            file: file.display().to_string(),
            remaining_ms,
            renewed_lifetime_ms: self.certificates.get(&file).copied().flatten().map(millis),
        });
        ExposureReport { open_ports: self.open_ports.clone(), certificates: certificates.collect() }
    }
}

impl fmt::Debug for CertificateUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CertificateUser")
    }
}

const SECURE: &str = "listen on 127.0.0.1, add a firewall, or use SASL_SSL; see `thalweg security init --help`";
