//! Apache Kafka: combined nodes (broker and controller) with defaults, but for what lets it run alone on loopback.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::certificate::Certificate;
use super::cluster::Cluster;
use super::software::Found;
use super::spawned::{Spawned, free_addresses};

#[derive(Debug)]
pub(crate) struct Kafka;

impl Kafka {
    /// One node or three. Data that is there is kept. Formatting is not part of the time to ready.
    pub(crate) fn start(software: &Found, folder: &Path, node_count: usize) -> Result<Cluster> {
        Kafka::start_with(software, folder, node_count, &[])
    }

    /// With more properties, each `key=value`. They apply only to a folder without data.
    pub(crate) fn start_with(software: &Found, folder: &Path, node_count: usize, settings: &[&str]) -> Result<Cluster> {
        let addresses = ports(folder, 2 * node_count)?;
        let (clients, controllers) = addresses[..2 * node_count].split_at(node_count);
        let class_path = &software.place;
        if !folder.join("1/server.properties").exists() {
            let id = tool(class_path, &["random-uuid"])?;
            let id = id.split_ascii_whitespace().last().context("Kafka's tool gave no cluster id")?.to_owned();
            for node in 1..=node_count {
                let home = folder.join(node.to_string());
                fs::create_dir_all(&home)?;
                let file = home.join("server.properties");
                let text = properties(&home, node, clients[node - 1], controllers);
                fs::write(&file, text + &settings.join("\n"))?;
                tool(class_path, &["format", "-t", &id, "-c", &file.to_string_lossy()])?;
            }
        }
        let mut nodes = Vec::new();
        for node in 1..=node_count {
            let home = folder.join(node.to_string());
            let mut command = Command::new("java");
            command.args(HEAP).args(QUIET).args(["-cp", class_path, "kafka.Kafka"]).arg(home.join("server.properties"));
            nodes.push(Spawned::start(command, &home.join("log"))?);
        }
        let mut cluster = Cluster::new(&format!("Kafka {}", software.version), nodes, clients.to_vec(), false);
        cluster.await_ready()?;
        Ok(cluster)
    }

    /// One node with a second listener, for TLS, and that listener's address. The folder has no data.
    pub(crate) fn start_with_tls(
        software: &Found,
        folder: &Path,
        certificate: &Certificate,
    ) -> Result<(Cluster, SocketAddr)> {
        let addresses = ports(folder, 3)?;
        let (client, controller, tls) = (addresses[0], addresses[1], addresses[2]);
        // Of two lines with the same key, Kafka takes the later one.
        let listeners = format!(
            "listeners=PLAINTEXT://{client},SSL://{tls},CONTROLLER://{controller}\n\
             advertised.listeners=PLAINTEXT://{client},SSL://{tls}\n\
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT"
        );
        Ok((Kafka::start_with(software, folder, 1, &[&listeners, &certificate.settings().join("\n")])?, tls))
    }
}

/// The addresses of an earlier start on this folder, or free ones.
fn ports(folder: &Path, count: usize) -> Result<Vec<SocketAddr>> {
    let file = folder.join("addresses");
    if let Ok(text) = fs::read_to_string(&file) {
        return text.lines().map(|line| Ok(line.parse()?)).collect();
    }
    let addresses = free_addresses(count)?;
    fs::create_dir_all(folder)?;
    fs::write(&file, addresses.iter().map(|address| format!("{address}\n")).collect::<String>())?;
    Ok(addresses)
}

fn properties(home: &Path, node: usize, client: SocketAddr, controllers: &[SocketAddr]) -> String {
    let voters: Vec<String> =
        controllers.iter().enumerate().map(|(index, address)| format!("{}@{address}", index + 1)).collect();
    let (replicas, in_sync) = if controllers.len() == 1 { (1, 1) } else { (3, 2) };
    format!(
        "process.roles=broker,controller\nnode.id={node}\ncontroller.quorum.voters={}\n\
         listeners=PLAINTEXT://{client},CONTROLLER://{}\nadvertised.listeners=PLAINTEXT://{client}\n\
         controller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT\nlog.dirs={}\n\
         offsets.topic.replication.factor={replicas}\ntransaction.state.log.replication.factor={replicas}\n\
         transaction.state.log.min.isr={in_sync}\nshare.coordinator.state.topic.replication.factor={replicas}\n\
         share.coordinator.state.topic.min.isr={in_sync}\ngroup.initial.rebalance.delay.ms=0\n\
         max.connections.per.ip=2147483647\n",
        voters.join(","),
        controllers[node - 1],
        home.join("data").display(),
    )
}

/// Runs Kafka's storage tool; what it printed.
fn tool(class_path: &str, arguments: &[&str]) -> Result<String> {
    let mut command = Command::new("java");
    command.args(["-Xmx256m"]).args(QUIET).args(["-cp", class_path, "kafka.tools.StorageTool"]).args(arguments);
    let output = command.output().context("cannot run java")?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    ensure!(output.status.success(), "StorageTool failed: {text}{}", String::from_utf8_lossy(&output.stderr));
    Ok(text)
}

/// As Kafka's own start script sets it, with the collector's settings that it recommends.
const HEAP: [&str; 5] =
    ["-Xms1g", "-Xmx1g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35"];
const QUIET: [&str; 1] = ["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"];
