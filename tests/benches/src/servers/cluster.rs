//! Brokers that speak Kafka's protocol: one node or several.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use thalweg_wire::messages::metadata::MetadataRequest;

use super::spawned::Spawned;
use crate::load::{Connection, Target};
use crate::process::Processes;

/// Running nodes of Thalweg or Kafka. Dropping it ends them.
#[derive(Debug)]
pub(crate) struct Cluster {
    name: String,
    nodes: Vec<Spawned>,
    addresses: Vec<SocketAddr>,
    is_thalweg: bool,
    /// From just before the first spawn until the last broker listed all of them to a client.
    pub ready_after: Duration,
}

impl Cluster {
    pub(crate) fn new(name: &str, nodes: Vec<Spawned>, addresses: Vec<SocketAddr>, is_thalweg: bool) -> Cluster {
        Cluster { name: name.to_owned(), nodes, addresses, is_thalweg, ready_after: Duration::ZERO }
    }

    /// Waits until each broker names all of them.
    pub(crate) fn await_ready(&mut self) -> Result<()> {
        let addresses = &self.addresses;
        for (node, address) in self.nodes.iter_mut().zip(addresses) {
            let took = node.await_ready(|| broker_count(*address).is_ok_and(|count| count == addresses.len()))?;
            self.ready_after = self.ready_after.max(took);
        }
        Ok(())
    }

    pub(crate) fn target(&self) -> Target {
        Target {
            name: self.name.clone(),
            address: self.addresses[0],
            processes: self.processes(),
            is_thalweg: self.is_thalweg,
        }
    }

    pub(crate) fn processes(&self) -> Processes {
        Processes(self.nodes.iter().map(Spawned::process).collect())
    }

    pub(crate) fn is_running(&mut self) -> bool {
        self.nodes.iter_mut().all(Spawned::is_running)
    }

    /// SIGTERM to each, then waits.
    pub(crate) fn stop(self) -> Result<()> {
        self.nodes.into_iter().try_for_each(Spawned::stop)
    }

    /// SIGKILL to each.
    pub(crate) fn kill(self) -> Result<()> {
        self.nodes.into_iter().try_for_each(Spawned::kill)
    }
}

fn broker_count(address: SocketAddr) -> Result<usize> {
    let request = MetadataRequest { topics: Some(Vec::new()), ..MetadataRequest::default() };
    Ok(Connection::open(address)?.call(&request, 9)?.brokers.len())
}
