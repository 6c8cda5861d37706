//! A lean Kafka client: what it sends is encoded beforehand and what it receives is thrown away, so that the broker
//! and not the client is what is measured.

mod batch;
pub(crate) mod client;
mod connection;
mod franz_go;
mod input;
mod produce;
mod stock;
mod threads;
mod topic;

pub(crate) use batch::Batch;
pub(crate) use connection::Connection;
pub(crate) use franz_go::FranzGo;
pub(crate) use produce::ProduceLoad;
pub(crate) use produce::produce;
pub(crate) use stock::{Sample, StockLoad};
pub(crate) use topic::{Topic, Wanted};

use std::net::SocketAddr;
use std::time::Duration;

use crate::process::Processes;

/// A broker that a load can be put on.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    pub name: String,
    /// Of one of its brokers.
    pub address: SocketAddr,
    pub processes: Processes,
    /// Whether it knows `durability`; a peer is given Kafka's nearest setting instead.
    pub is_thalweg: bool,
}

/// When a run of a load ends: at whichever comes first.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub duration: Duration,
    /// Of record values, over all connections.
    pub bytes: u64,
}
