//! Chooses the id of a broker that has a `broker.preferred_id`.
//!
//! A fixed id on empty log directories replaces whichever broker has that id. A preferred id never takes the id of a broker at
//! another address, so it can be added to a cluster whose ids were assigned.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use thalweg_broker::CoordinatorClient;
use thalweg_broker::{BrokerConfig, ListenerConfig};
use thalweg_model::NodeId;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::registry_client::RegistryClient;
use thalweg_proto::v1::{BrokerRecord, FeedRequest};
use thalweg_world::disk::RealDisk;
use thalweg_world::lasting::{LEADER_CHANGE, Lasting};
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;
use tonic::{Response, Status};
use tracing::{info, warn};

/// The value for `config.broker_id`. With empty log directories, waits until the coordinators have a leader.
///
/// # Errors
/// The log directories cannot be read.
pub(super) async fn choose(config: &BrokerConfig, preferred: Option<u16>) -> Result<Option<NodeId>> {
    // A node with a certificate always has an id by now, so the call below needs no TLS.
    let (None, Some(preferred)) = (config.broker_id, preferred.map(i32::from)) else { return Ok(config.broker_id) };
    let id = match thalweg_broker::stored_identity(&RealDisk, &config.log_dirs)? {
        Some(stored) => Some(stored.node_id.0),
        None => {
            let address = config.listeners.first().and_then(stable_address);
            for_empty_directories(&registered_brokers(config).await, address, preferred)
        }
    };
    match id {
        Some(id) if id == preferred => {}
        Some(id) => info!(id, preferred, "this broker keeps its earlier id instead of broker.preferred_id"),
        None => warn!(preferred, "a broker at another address has broker.preferred_id; the cluster assigns a new id"),
    }
    Ok(id.map(NodeId))
}

/// The id of the newest broker at `address`, or else the preferred one if it is free.
fn for_empty_directories(
    brokers: &BTreeMap<i32, BrokerRecord>,
    address: Option<(String, u32)>,
    preferred: i32,
) -> Option<i32> {
    let is_here = |broker: &&BrokerRecord| {
        broker.endpoints.first().is_some_and(|first| Some((first.host.clone(), first.port)) == address)
    };
    let predecessor = brokers.values().filter(is_here).max_by_key(|broker| broker.epoch);
    predecessor.map(|broker| broker.id).or((!brokers.contains_key(&preferred)).then_some(preferred))
}

/// `None` for the addresses of the machine's interfaces, which containers swap among themselves.
fn stable_address(listener: &ListenerConfig) -> Option<(String, u32)> {
    let bound = listener.address;
    match &listener.advertised {
        Some(advertised) => Some((advertised.host.clone(), advertised.port.into())),
        None => (!bound.ip().is_unspecified()).then(|| (bound.ip().to_canonical().to_string(), bound.port().into())),
    }
}

async fn registered_brokers(config: &BrokerConfig) -> BTreeMap<i32, BrokerRecord> {
    let coordinators = CoordinatorClient::new(config.coordinators.clone());
    let outage = Lasting::new();
    loop {
        match coordinators.call(PATIENCE, brokers_in_image).await {
            Ok(brokers) => return brokers,
            Err(error) => {
                if let Some(lasted_seconds) = outage.failed_for(LEADER_CHANGE) {
                    warn!(%error, lasted_seconds, "no coordinator lists the brokers, trying again");
                }
            }
        }
        sleep(thalweg_model::jittered(RETRY_INTERVAL, rand::random())).await;
    }
}

async fn brokers_in_image(channel: Channel) -> Result<Response<BTreeMap<i32, BrokerRecord>>, Status> {
    let late = |_| Status::deadline_exceeded("the coordinator does not answer");
    let request = FeedRequest { broker_id: NodeId::NONE.0, broker_epoch: -1, ..FeedRequest::default() };
    // As for the broker's own feed: a stored record may have any size.
    let mut client = RegistryClient::new(channel).max_decoding_message_size(i32::MAX as usize);
    let mut feed = timeout(PATIENCE, client.feed(request)).await.map_err(late)??.into_inner();
    let mut brokers = BTreeMap::new();
    while let Some(item) = timeout(PATIENCE, feed.message()).await.map_err(late)?? {
        for record in item.records {
            if let Some(Kind::Broker(broker)) = record.kind {
                brokers.insert(broker.id, broker);
            }
        }
        if item.image_complete {
            return Ok(Response::new(brokers));
        }
    }
    Err(Status::aborted("the feed ended before its image"))
}

const PATIENCE: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
