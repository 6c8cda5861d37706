//! The node's certificate: whether it has one, and for which ids and hosts. See docs/operate/certificates.md.

mod files;
mod renewal;

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use thalweg_broker::config::key::{Key, Text};
use thalweg_broker::config::keys;
use thalweg_broker::config::security::Protocol;
use thalweg_node_tls::{Mode, NodeTls};
use thalweg_security::authority::{Authority, CA_CERTIFICATE, CA_KEY, HOSTS_MAX, LIFETIME_MAX, is_host};
use thalweg_security::certified::{Certified, Trust};
use thalweg_security::subject::Subject;
use thalweg_security::tls::Identity;
use thalweg_world::disk::RealDisk;
use tracing::info;

pub use self::files::Files;
use self::files::Wanted;
pub use crate::node::config::node_tls::mode;
use crate::node::config::{NodeConfig, Role, node_tls};
use crate::node::data_dir::coordinator::CoordinatorDir;
use crate::node::recovery::restored_id;

/// Loads or issues the certificate, sets `config.tls` and the properties that follow from it, and starts the renewal.
///
/// # Errors
/// The node needs a certificate and has no valid one; says how to get one.
pub fn start(config: &mut NodeConfig) -> Result<()> {
    let properties = config.parsed_properties()?;
    let files = Files::of(config)?;
    let Some(mode) = mode(&properties, files.has_ca()) else {
        let hosts = properties.is_given(HOSTS).then_some(HOSTS.name());
        if let Some(key) = hosts.or(properties.is_given(LIFETIME).then_some(LIFETIME.name())) {
            tracing::warn!(key, "this setting has no effect, because node.authentication is off");
        }
        return Ok(());
    };
    let lifetime = properties.read(LIFETIME);
    ensure!(lifetime <= LIFETIME_MAX, "{LIFETIME} is at most 20 years");
    if config.has_role(Role::Broker) && config.broker.id.is_none() {
        config.broker.id = Some(broker_id(config, &files)?);
    }
    let broker = config.broker.id.filter(|_| config.has_role(Role::Broker));
    let coordinator = config.has_role(Role::Coordinator).then(|| config.coordinator.number());
    let wanted = Wanted { subject: Subject::node(broker, coordinator), hosts: hosts(config)?, lifetime };
    // Taken first, so that the renewal task notices a change during the load.
    let digest = files.digest();
    let keys = files.load(&wanted, files.current(), true)?;
    files.save_current(&keys.certified)?;
    let mode_name = if mode == Mode::Required { "required" } else { "optional" };
    info!(identity = %keys.certified.claims.subject, mode = mode_name, has_ca_key = keys.authority.is_some(), "node identity loaded");

    let mut implied = vec![format!("{MODE}={mode_name}")];
    let has_tls = |name: &str| matches!(Protocol::of(&properties, name), Protocol::Ssl | Protocol::SaslSsl);
    if properties.read(KEYSTORE).is_empty() && config.listeners()?.iter().any(|listener| has_tls(&listener.name)) {
        implied.push(format!("{KEYSTORE}={}", certificate_path(config).display()));
    }
    config.set_properties(&implied)?;
    let tls = NodeTls::new(mode, lifetime, keys);
    config.tls = Some(Arc::clone(&tls));
    // Ends with the runtime; every write is atomic.
    tokio::spawn(renewal::Renewal { config: config.clone(), files, wanted, tls }.run(digest));
    Ok(())
}

/// The PEM file with the chain and the key in use.
pub fn certificate_path(config: &NodeConfig) -> PathBuf {
    config.data_dir.join(node_tls::OWN_DIR).join(node_tls::CURRENT)
}

/// The names under which Kafka and HTTP clients may reach this node.
///
/// # Errors
/// `node.tls.hosts` is malformed.
pub fn hosts(config: &NodeConfig) -> Result<Vec<String>> {
    let properties = config.parsed_properties()?;
    let given = properties.read(HOSTS).split(',').map(str::trim).filter(|host| !host.is_empty());
    let mut found: Vec<String> = given.map(str::to_owned).collect();
    if let Some(host) = found.iter().find(|host| !is_host(host)) {
        bail!("{HOSTS}: '{host}' is not a DNS name or an IP address");
    }
    ensure!(found.len() <= HOSTS_MAX / 2, "{HOSTS} lists at most {} hosts", HOSTS_MAX / 2);
    found.extend(config.broker.advertised.iter().map(|advertised| advertised.address.host.clone()));
    found.extend(["localhost", "127.0.0.1", "::1"].map(str::to_owned));
    found.push(rustix::system::uname().nodename().to_string_lossy().into_owned());
    let bound = config.broker.listen.iter().map(|listen| listen.address.ip()).chain([config.http.listen.ip()]);
    let addresses = bound.chain(thalweg_broker::interfaces().into_iter().map(|interface| interface.address));
    found.extend(addresses.filter(|address| !address.is_unspecified()).map(|address| address.to_string()));
    let mut hosts = Vec::new();
    for host in found.into_iter().filter(|host| is_host(host)) {
        let host = host.parse::<IpAddr>().map_or(host, |address| address.to_string());
        if !hosts.contains(&host) && hosts.len() < HOSTS_MAX {
            hosts.push(host);
        }
    }
    Ok(hosts)
}

/// An admin's identity from `admin.pem` and `admin.key` in `dir`, or else a short-lived one from `ca.key`.
///
/// # Errors
/// The files are missing or not valid.
pub fn admin_tls(dir: &Path) -> Result<Arc<NodeTls>> {
    let ca = dir.join(CA_CERTIFICATE);
    if let Some(admin) = files::pair(dir, "admin") {
        let missing = || format!("{} is not an admin's certificate", admin.certificate.display());
        return tls_if_admin(&ca, &admin)?.with_context(missing);
    }
    ensure!(dir.join(CA_KEY).exists(), "{} has no readable admin.pem or ca.key", dir.display());
    let authority = Authority::load(dir)?;
    let certified = authority.issue(&Subject::admin("ca-key"), &[], ADMIN_LIFETIME)?.certified()?;
    Ok(NodeTls::client(authority.trust().clone(), certified))
}

/// `None` if the certificate has no admin role.
///
/// # Errors
/// The files are unreadable, or an admin's certificate is not valid.
pub fn tls_if_admin(ca: &Path, files: &Identity) -> Result<Option<Arc<NodeTls>>> {
    let certified = Certified::load(files)?;
    if !certified.claims.subject.is_admin() {
        return Ok(None);
    }
    let trust = Trust::load(ca)?;
    trust.verify(&certified).with_context(|| files.certificate.display().to_string())?;
    Ok(Some(NodeTls::client(trust, certified)))
}

/// The certificate names the broker, so the coordinators cannot assign the id at registration.
fn broker_id(config: &NodeConfig, files: &Files) -> Result<i32> {
    let stored = thalweg_broker::stored_identity(&RealDisk, &crate::node::config::log_dirs(config))?;
    let founds_alone = config.has_role(Role::Coordinator)
        && config.coordinator.parsed_peers()?.iter().all(|peer| peer.id == config.coordinator.number())
        && thalweg_world::fs::metadata(&CoordinatorDir::new(&config.data_dir).store_path()).is_err();
    let id = match stored {
        Some(stored) => Some(stored.node_id.0),
        None => files.broker_id()?.or_else(|| restored_id::read(&config.data_dir)).or(founds_alone.then_some(1)),
    };
    id.context("the node's certificate must name its broker id; give --broker-id, or join with a token")
}

const MODE: Key<Text> = keys::NODE_AUTHENTICATION;
const HOSTS: Key<Text> = keys::NODE_TLS_HOSTS;
const LIFETIME: Key<Duration> = keys::NODE_CERTIFICATE_LIFETIME_MS;
const KEYSTORE: Key<Text> = keys::SSL_KEYSTORE_LOCATION;
const ADMIN_LIFETIME: Duration = Duration::from_secs(10 * 3_600);
