//! The flags that name the cluster, and the wait for it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_broker::config::jaas;
use thalweg_client::Client;

use crate::shared::connection::credentials::properties::ClientProperties;
use crate::shared::connection::{Connection, variable};

#[derive(Args)]
pub(super) struct Target {
    #[arg(long, value_name = "ADDRESSES", required_unless_present = "zookeeper")]
    pub bootstrap_server: Option<String>,
    /// In a node's container, the value of its KAFKA_ZOOKEEPER_CONNECT stands for that node
    #[arg(long, value_name = "ADDRESSES", conflicts_with = "bootstrap_server")]
    pub zookeeper: Option<String>,
    /// A client.properties file
    #[arg(long, value_name = "FILE")]
    pub command_config: Option<String>,
}

impl Target {
    pub(super) async fn connect(&self) -> Result<Client, Failure> {
        self.connect_within(PATIENCE).await
    }

    pub(super) async fn connect_within(&self, patience: Duration) -> Result<Client, Failure> {
        let connection = self.connection(self.properties(BTreeMap::new())?)?;
        connection.note_unused();
        wait_for(&connection, patience).await
    }

    /// Reads the file, which may be a pipe, so a command calls this once.
    pub(super) fn properties(&self, overrides: BTreeMap<String, String>) -> Result<ClientProperties, Failure> {
        let path = self.command_config.as_deref();
        let name = path.unwrap_or("the client's properties");
        let mut properties =
            ClientProperties::combine(path, overrides).map_err(|cause| Failure::usage(cause).at(name))?;
        if let Some(file) = jaas::files_in(&variable("KAFKA_OPTS").unwrap_or_default()).next() {
            properties.complete_login(file).map_err(|cause| Failure::usage(cause).at(&file.display().to_string()))?;
        }
        Ok(properties)
    }

    pub(super) fn connection(&self, properties: ClientProperties) -> Result<Connection, Failure> {
        let connection = Connection::with_properties(self.bootstrap_server.clone(), properties);
        match &self.zookeeper {
            Some(address) if !(is_own_zookeeper(address) && connection.is_for_own_node()) => Err(Failure::usage(
                "replace --zookeeper with --bootstrap-server and a broker's address; it works only in the container of \
                 a running node that has the same KAFKA_ZOOKEEPER_CONNECT",
            )),
            _ => Ok(connection),
        }
    }
}

/// Another ZooKeeper, or another path in it, belongs to another cluster.
fn is_own_zookeeper(address: &str) -> bool {
    let own = variable("KAFKA_CFG_ZOOKEEPER_CONNECT").or_else(|| variable("KAFKA_ZOOKEEPER_CONNECT"));
    own.is_some_and(|own| own == address || (!own.contains('/') && own.split(',').any(|one| one == address)))
}

/// Connects, and like Kafka's tools waits for a broker that is still starting.
pub(super) async fn wait_for(connection: &Connection, patience: Duration) -> Result<Client, Failure> {
    connection.connect_until(Instant::now() + patience).await.map_err(|failure| {
        // The remedy may name flags of our own commands.
        let remark = "(for Kafka's scripts, TLS and login settings go into the file of --command-config)";
        Failure::failed(format!("{}\n{remark}", failure.message()))
    })
}

/// Kafka's `default.api.timeout.ms`.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);
