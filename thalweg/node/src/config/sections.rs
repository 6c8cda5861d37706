//! The sections of the configuration file, with their defaults.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Result, anyhow, bail};
use serde::Deserialize;
use thalweg_coordinator::CoordinatorPeer;
use thalweg_model::collect::CollectTree;

use super::listeners::{Advertise, Listen};

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct BrokerSection {
    pub id: Option<i32>,
    pub preferred_id: Option<u16>,
    #[serde(deserialize_with = "super::listeners::words")]
    pub listen: Vec<Listen>,
    #[serde(deserialize_with = "super::listeners::words")]
    pub advertised: Vec<Advertise>,
    pub inter_broker_listener: Option<String>,
    pub log_dirs: Vec<PathBuf>,
    pub rack: Option<String>,
    pub coordinators: Vec<String>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct CoordinatorSection {
    pub id: Option<u64>,
    #[serde(deserialize_with = "super::listeners::address")]
    pub listen: SocketAddr,
    pub advertised: Option<String>,
    pub peers: Vec<String>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct HttpSection {
    #[serde(deserialize_with = "super::listeners::address")]
    pub listen: SocketAddr,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LogSection {
    pub level: String,
    pub format: LogFormat,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    Text,
    Json,
}

impl CoordinatorSection {
    /// The coordinator's id, which is 1 by default.
    pub fn number(&self) -> u64 {
        self.id.unwrap_or(1)
    }

    /// The coordinators that this node forms a cluster with or joins.
    ///
    /// # Errors
    /// One that is not `id@host:port`; the file's fault.
    pub fn parsed_peers(&self) -> Result<Vec<CoordinatorPeer>> {
        let parse = |text: &String| text.parse().map_err(|cause| anyhow!("coordinator.peers: {cause}"));
        self.peers.iter().map(parse).collect()
    }

    pub fn check(&self) -> Result<()> {
        if self.id == Some(0) {
            bail!("coordinator.id must be 1 or more");
        }
        if let Some(advertised) = &self.advertised
            && format!("1@{advertised}").parse::<CoordinatorPeer>().is_err()
        {
            bail!("coordinator.advertised must be host:port, such as a.example:9093, not '{advertised}'");
        }
        let peers = self.parsed_peers()?;
        let ids: BTreeSet<u64> = peers.iter().map(|peer| peer.id).collect_tree();
        if ids.len() < peers.len() {
            bail!("coordinator.peers names an id twice; each coordinator has its own");
        }
        let addresses: BTreeSet<&str> = peers.iter().map(|peer| peer.address.as_str()).collect_tree();
        if addresses.len() < peers.len() {
            bail!("coordinator.peers names an address twice");
        }
        Ok(())
    }
}

impl Default for BrokerSection {
    fn default() -> BrokerSection {
        BrokerSection {
            id: None,
            preferred_id: None,
            listen: vec![loopback(9092).into()],
            advertised: Vec::new(),
            inter_broker_listener: None,
            log_dirs: Vec::new(),
            rack: None,
            coordinators: Vec::new(),
        }
    }
}

impl Default for CoordinatorSection {
    fn default() -> CoordinatorSection {
        CoordinatorSection { id: None, listen: loopback(9093), advertised: None, peers: Vec::new() }
    }
}

impl Default for HttpSection {
    fn default() -> HttpSection {
        HttpSection { listen: loopback(9644) }
    }
}

impl Default for LogSection {
    fn default() -> LogSection {
        LogSection { level: "info,openraft=error".to_owned(), format: LogFormat::Text }
    }
}

fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}
