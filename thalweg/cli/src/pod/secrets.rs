//! `thalweg pod secrets`: runs beside a node, and gives it the part of the release's Secret that its roles need.
//!
//! All pods of a StatefulSet have the same mounts, so Kubernetes cannot keep the CA's key from those that are only brokers.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_broker::config::keys;
use thalweg_node::config::{NodeConfig, Overrides, Role};
use thalweg_node::identity;
use thalweg_security::authority::CA_KEY;
use thalweg_security::subject::Subject;
use thalweg_world::whole_file::{self, Access};

use crate::shared::output::note;
use crate::shared::security_dir::{PASSWORD, SecurityDir};
use crate::shared::stop::Stop;

#[derive(Debug, Args)]
pub(crate) struct Secrets {
    /// The mounted Secret
    #[arg(long, value_name = "DIR")]
    from: PathBuf,
    /// The directory that the node reads; it must be empty at first
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    /// The node's configuration file
    #[arg(long, env = "THALWEG_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(flatten)]
    overrides: Overrides,
    /// Pass later changes on too, until SIGTERM
    #[arg(long)]
    follow: bool,
}

impl Secrets {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let failed = |cause: anyhow::Error| Failure::failed(format!("{cause:#}"));
        let mut stop = Stop::listen().context("cannot listen for signals").map_err(failed)?;
        let config = NodeConfig::read(self.config.as_deref(), self.overrides.clone()).map_err(failed)?;
        self.pass_on(&config).map_err(failed)?;
        while self.follow && tokio::time::timeout(POLL_INTERVAL, stop.asked()).await.is_err() {
            // An exit would make the pod unready, although its node still has the earlier files.
            if let Err(cause) = self.pass_on(&config) {
                note(&format!("{cause:#}"));
            }
        }
        Ok(())
    }

    fn pass_on(&self, config: &NodeConfig) -> Result<()> {
        let (from, to) = (SecurityDir::at(&self.from)?, SecurityDir::at(&self.to)?);
        let _lock = to.create_and_lock()?;
        if !to.has(MARKER) {
            ensure!(file_names(&to.path)?.is_empty(), "{} has other files; give an empty --to", to.path.display());
            fs::create_dir(to.file(MARKER)).with_context(|| format!("cannot write to {}", to.path.display()))?;
        }
        let is_coordinator = config.has_role(Role::Coordinator);
        let mut wanted = file_names(&from.path)?;
        wanted.retain(|name| is_coordinator || !WITHHELD.contains(&name.as_str()));
        for name in &wanted {
            copy_if_changed(&from.file(name), &to.file(name)).with_context(|| format!("cannot copy {name}"))?;
        }
        if !is_coordinator {
            // Once for each pod, or a revoked broker would get a valid certificate again. The coordinators renew it.
            if !to.has(CERTIFICATE) {
                to.write(CERTIFICATE, &broker_certificate(&from, config)?)?;
            }
            wanted.insert(CERTIFICATE.to_owned());
        }
        for name in file_names(&to.path)?.difference(&wanted) {
            fs::remove_file(to.file(name)).with_context(|| format!("cannot delete {name}"))?;
        }
        Ok(())
    }
}

/// Follows links, because each file of a Secret is one.
fn file_names(dir: &Path) -> Result<BTreeSet<String>> {
    let entries: io::Result<Vec<_>> = fs::read_dir(dir).and_then(Iterator::collect);
    let entries = entries.with_context(|| format!("cannot list {}", dir.display()))?;
    let files = entries.iter().filter(|entry| entry.path().is_file());
    Ok(files.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect())
}

/// The node reloads each file that was replaced.
fn copy_if_changed(from: &Path, to: &Path) -> io::Result<()> {
    let bytes = fs::read(from)?;
    if fs::read(to).is_ok_and(|stored| stored == bytes) {
        return Ok(());
    }
    whole_file::replace(to, &bytes, Access::Owner)
}

/// The chain and its key. This container has the node's host name and addresses.
fn broker_certificate(secret: &SecurityDir, config: &NodeConfig) -> Result<String> {
    let id = config.broker.id.context("the node's configuration has no broker.id")?;
    let lifetime = config.parsed_properties()?.read(keys::NODE_CERTIFICATE_LIFETIME_MS);
    let issued = secret.authority()?.issue(&Subject::node(Some(id), None), &identity::hosts(config)?, lifetime)?;
    Ok(issued.certificate_pem + issued.key_pem.expose())
}

/// A directory that marks the files beside it as copies, which may be replaced and deleted.
const MARKER: &str = "..copies";
const CERTIFICATE: &str = "node.pem";
/// An admin's certificate creates join tokens, which lead to the CA's key. The clients' files contain the password.
const WITHHELD: [&str; 8] =
    [CA_KEY, PASSWORD, "java.properties", "librdkafka.properties", "admin.pem", "admin.key", CERTIFICATE, "node.key"];
const POLL_INTERVAL: Duration = Duration::from_secs(2);
