//! Thalweg: a node as `thalweg dev` runs it, or three as processes of their own.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use super::certificate::Certificate;
use super::cluster::Cluster;
use super::spawned::{Spawned, free_addresses};

#[derive(Debug)]
pub(crate) struct Thalweg;

impl Thalweg {
    /// One node. Data that is there is kept.
    pub(crate) fn start(binary: &Path, folder: &Path) -> Result<Cluster> {
        Thalweg::start_with(binary, folder, &[])
    }

    /// With more properties, each `key=value`.
    pub(crate) fn start_with(binary: &Path, folder: &Path, settings: &[&str]) -> Result<Cluster> {
        Thalweg::start_on(binary, folder, settings, &free_addresses(2)?)
    }

    /// One node with a second listener, for TLS, and that listener's address.
    pub(crate) fn start_with_tls(
        binary: &Path,
        folder: &Path,
        certificate: &Certificate,
    ) -> Result<(Cluster, SocketAddr)> {
        let (addresses, settings) = (free_addresses(3)?, certificate.settings());
        let settings = settings.each_ref().map(String::as_str);
        Ok((Thalweg::start_on(binary, folder, &settings, &addresses)?, addresses[2]))
    }

    /// `addresses` are for clients, for HTTP, and optionally for clients with TLS.
    fn start_on(binary: &Path, folder: &Path, settings: &[&str], addresses: &[SocketAddr]) -> Result<Cluster> {
        fs::create_dir_all(folder)?;
        let (client, http) = (addresses[0], addresses[1]);
        let mut command = Command::new(binary);
        command.arg("dev").arg("--data-dir").arg(folder.join("data"));
        command.args(["--listen", &client.to_string(), "--http", &http.to_string()]);
        command.args(addresses.get(2).map(|tls| format!("--listen=SSL://{tls}")));
        command.args(settings.iter().flat_map(|setting| ["--set", setting]));
        let node = Spawned::start(command, &folder.join("log"))?;
        let mut cluster = Cluster::new("Thalweg", vec![node], vec![client], true);
        cluster.await_ready()?;
        Ok(cluster)
    }

    /// By default, the files of each turn's topic would stay on the disk for a day.
    pub(crate) fn make_deletions_final(binary: &Path, cluster: &Cluster) -> Result<()> {
        let mut command = Command::new(binary);
        command.args(["cluster", "config", "set", "delete.topic.grace.ms=0"]);
        let output = command.args(["-b", &cluster.target().address.to_string()]).output()?;
        ensure!(output.status.success(), "{command:?} failed: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    /// Three nodes, each a broker and a coordinator, on a folder without data.
    pub(crate) fn start_three(binary: &Path, folder: &Path, settings: &[&str]) -> Result<Cluster> {
        fs::create_dir_all(folder)?;
        let addresses = free_addresses(9)?;
        let (clients, rest) = addresses.split_at(3);
        let (coordinators, https) = rest.split_at(3);
        let peers: Vec<String> =
            coordinators.iter().enumerate().map(|(index, address)| format!("{}@{address}", index + 1)).collect();
        let mut nodes = Vec::new();
        for index in 0..3 {
            let id = (index + 1).to_string();
            let mut command = Command::new(binary);
            command.args(["start", "--roles", "broker,coordinator", "--broker-id", &id, "--coordinator-id", &id]);
            command.arg("--data-dir").arg(folder.join(&id));
            command.args(["--http", &https[index].to_string()]);
            command.args(["--listen", &clients[index].to_string()]);
            command.args(["--coordinator-listen", &coordinators[index].to_string()]);
            command.args(["--coordinator-peers", &peers.join(",")]);
            command.args(["--set", "group.initial.rebalance.delay.ms=0"]);
            command.args(settings.iter().flat_map(|setting| ["--set", setting]));
            nodes.push(Spawned::start(command, &folder.join(format!("log-{id}")))?);
        }
        let mut cluster = Cluster::new("Thalweg", nodes, clients.to_vec(), true);
        cluster.await_ready()?;
        Ok(cluster)
    }
}
