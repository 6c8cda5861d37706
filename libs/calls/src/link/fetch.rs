//! Connections of a link's own to the source's brokers. None reconnects by itself, and each checks the cluster id first.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use thalweg_client::raw::{Connection, ConnectionConfig};
use thalweg_client::{BrokerInfo, Client, ClientError, ConnectionError, ConnectionFault, Metadata, Result};
use thalweg_model::NodeId;
use thalweg_wire::messages::MetadataRequest;
use thalweg_wire::messages::metadata::MetadataRequestTopic;
use thalweg_world::race::{HANDSHAKE_HEAD_START, first_success};

/// A source cluster.
#[derive(Debug)]
pub struct LinkSource {
    config: ConnectionConfig,
    cluster_id: String,
    bootstrap: Vec<String>,
    /// As last listed.
    brokers: Mutex<Vec<BrokerInfo>>,
}

impl LinkSource {
    /// With the addresses and the login of `client`.
    pub fn new(client: &Client, cluster_id: &str) -> LinkSource {
        LinkSource {
            config: client.connection_config(),
            cluster_id: cluster_id.to_owned(),
            bootstrap: client.config().bootstrap.clone(),
            brokers: Mutex::new(client.metadata().brokers.values().cloned().collect()),
        }
    }

    /// Asks a random broker, and a further one whenever that has failed or stays silent.
    ///
    /// # Errors
    /// No broker responds.
    pub async fn look_up(&self, topics: &[String]) -> Result<Metadata> {
        let mut addresses: Vec<String> = self.brokers().iter().take(BROKERS_MAX).map(BrokerInfo::address).collect();
        let shift = rand::random::<u32>() as usize % addresses.len().max(1);
        addresses.rotate_left(shift);
        addresses.extend_from_slice(&self.bootstrap);

        let attempts = addresses.iter().map(|address| self.open(address, topics)).collect();
        let answered = first_success(attempts, HANDSHAKE_HEAD_START).await;
        let (_, metadata) = answered.map_err(|mut errors| errors.pop().unwrap_or(ClientError::Closed))?;
        *self.brokers() = metadata.brokers.values().cloned().collect();
        Ok(metadata)
    }

    /// Connects to a broker of the last lookup.
    ///
    /// # Errors
    /// It does not respond, or belongs to another cluster.
    pub async fn connect(&self, node: NodeId) -> Result<Connection> {
        let address = self.brokers().iter().find(|broker| broker.node == node).map(BrokerInfo::address);
        let address = address.ok_or_else(|| ClientError::unlisted(node))?;
        Ok(self.open(&address, &[]).await?.0)
    }

    async fn open(&self, address: &str, topics: &[String]) -> Result<(Connection, Metadata)> {
        let connection = Connection::open(address, self.config.clone()).await?;
        let named = |name: &String| MetadataRequestTopic { name: Some(name.clone()), ..Default::default() };
        let topics = Some(topics.iter().map(named).collect());
        let request = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
        let response = connection.call(&request, Duration::ZERO).await?;
        ClientError::check(response.error_code, || format!("Metadata at {address}"), None)?;
        if response.cluster_id.as_ref() != Some(&self.cluster_id) {
            let message = format!("that broker does not belong to the cluster {}", self.cluster_id);
            let cause = ConnectionError::new(ConnectionFault::Other, message);
            return Err(ClientError::Disconnected { address: address.to_owned(), cause });
        }
        Ok((connection, Metadata::from_answer(&response)))
    }

    fn brokers(&self) -> MutexGuard<'_, Vec<BrokerInfo>> {
        self.brokers.lock()
    }
}

/// That one lookup tries.
const BROKERS_MAX: usize = 16;
