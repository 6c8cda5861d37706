//! The connections of a client: one for each node and lane, and the choice of a broker for calls that any can serve.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::MutexGuard;
use thalweg_model::{Backoff, NodeId};
use thalweg_world::race::{HANDSHAKE_HEAD_START, first_success};
use tracing::debug;

use super::{Client, Lane, OwnerId};
use crate::cause::{ConnectionError, ConnectionFault};
use crate::error::{ClientError, Result};
use crate::net::{Connection, ConnectionConfig};

pub(super) type Slots = BTreeMap<(Target, Lane), Arc<tokio::sync::Mutex<Slot>>>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Target {
    Node(NodeId),
    Bootstrap(String),
}

/// One connection, or the wait until it may be tried again.
#[derive(Debug)]
pub(super) struct Slot {
    connection: Option<Connection>,
    backoff: Backoff,
    retry_at: Option<Instant>,
    /// When the last attempt to connect began, unless it succeeded. It may have lost a race.
    attempted_at: Option<Instant>,
}

impl Client {
    /// A connection to a node of the snapshot; made if there is none, after the wait that earlier failures demand.
    pub(crate) async fn connection(&self, node: NodeId, lane: Lane) -> Result<Connection> {
        let address = self.inner.broker_addresses.lock().get(&node).cloned();
        let address = address.or_else(|| self.metadata().brokers.get(&node).map(crate::metadata::BrokerInfo::address));
        let address = address.ok_or_else(|| ClientError::unlisted(node))?;
        tokio::select! {
            biased;
            connection = self.connect_to(Target::Node(node), lane, &address) => connection,
            error = self.until_unlisted(node) => Err(error),
        }
    }

    /// Runs beside a wait for `node`, and ends once the cluster has given that broker up. A broker that is only slow stays listed.
    pub(super) async fn until_unlisted(&self, node: NodeId) -> ClientError {
        loop {
            tokio::time::sleep(LISTING_INTERVAL).await;
            if !self.metadata().brokers.contains_key(&node) && !self.inner.broker_addresses.lock().contains_key(&node) {
                return ClientError::unlisted(node);
            }
            // With no other broker to ask, the question would only queue behind the silent request.
            if self.metadata().brokers.len() > 1 {
                self.request_refresh_avoiding(node);
            }
        }
    }

    pub(super) async fn controller_connection(&self) -> Result<Connection> {
        match self.metadata().controller {
            Some(node) => self.connection(node, Lane::Control).await,
            None => self.any_connection().await,
        }
    }

    /// Closes the connections of a producer or consumer that has ended, once no request waits on them.
    pub(crate) fn release(&self, owner: OwnerId) {
        self.slots().retain(|(_, lane), _| lane.owner() != Some(owner));
    }

    /// Their tasks, or an attempt to open one, may be on a runtime that has stopped.
    pub(super) fn release_control_connections(&self) {
        self.slots().retain(|(_, lane), _| *lane != Lane::Control);
    }

    /// Whether the broker at the other end could say what it was asked.
    pub(super) fn note(&self, connection: &Connection, knows: bool) {
        let address = (!knows).then(|| connection.address().to_owned());
        *self.inner.at_a_loss.lock() = address;
    }

    /// Has the metadata refreshed, by another broker than `silent` if there is one.
    pub(crate) fn request_refresh_avoiding(&self, silent: NodeId) {
        if let Some(broker) = self.metadata().brokers.get(&silent) {
            *self.inner.at_a_loss.lock() = Some(broker.address());
            self.request_refresh();
        }
    }

    /// An open connection if there is one, else the first that can be made; to a broker at a loss only if no other answers soon.
    pub(super) async fn any_connection(&self) -> Result<Connection> {
        let metadata = self.metadata();
        let mut targets: Vec<(Target, String)> =
            metadata.brokers.values().map(|broker| (Target::Node(broker.node), broker.address())).collect();
        // Spread the load of many clients over the brokers; connections that exist come first anyway.
        if !targets.is_empty() {
            let shift = rand::random::<u32>() as usize % targets.len();
            targets.rotate_left(shift);
        }
        let bootstrap = self.inner.config.bootstrap.iter();
        targets.extend(bootstrap.map(|address| (Target::Bootstrap(address.clone()), address.clone())));
        let at_a_loss = self.inner.at_a_loss.lock().clone();
        if let Some(at_a_loss) = at_a_loss
            && let Some(connection) = self.connection_avoiding(&at_a_loss, &targets).await
        {
            return Ok(connection);
        }
        if let Some(connection) = self.preferred_open_connection(&targets) {
            return Ok(connection);
        }

        let attempt = |(target, address): (Target, String)| async move {
            let connected = self.connect_to(target, Lane::Control, &address).await;
            connected
                .inspect_err(|error| debug!(%address, %error, "broker not reached"))
                .map_err(|error| (address, error))
        };
        let attempts = self.starting_order(&targets).into_iter().map(attempt).collect();
        let causes = match first_success(attempts, HANDSHAKE_HEAD_START).await {
            Ok(connection) => return Ok(connection),
            Err(causes) => BTreeMap::from_iter(causes),
        };
        // A refused login is not retriable, and must not look like an outage.
        Err(causes.values().find(|error| error.is_refused_login()).cloned().unwrap_or_else(|| unreachable(&causes)))
    }

    async fn connection_avoiding(&self, avoided: &str, targets: &[(Target, String)]) -> Option<Connection> {
        // Every broker is at a loss while a partition has no leader. Each call would then wait for a dead bootstrap address.
        let is_gone = |target: &Target| matches!(target, Target::Bootstrap(_)) && self.is_suspect(target);
        let mut others = self.starting_order(targets);
        others.retain(|(target, address)| address != avoided && !is_gone(target));

        let attempt = |(target, address): (Target, String)| async move {
            let connecting = self.connect_to(target, Lane::Control, &address);
            tokio::time::timeout(ELSEWHERE_WITHIN, connecting).await.map_err(drop)?.map_err(drop)
        };
        let attempts = others.into_iter().map(attempt).collect();
        first_success(attempts, HANDSHAKE_HEAD_START).await.ok()
    }

    /// Each address once, and the suspect ones last.
    fn starting_order(&self, targets: &[(Target, String)]) -> Vec<(Target, String)> {
        let mut seen = BTreeSet::new();
        let mut distinct = Vec::from_iter(targets.iter().filter(|(_, address)| seen.insert(address)).cloned());
        distinct.sort_by_cached_key(|(target, _)| self.is_suspect(target));
        distinct
    }

    /// Whether an attempt to connect is under way, or a recent one has not succeeded.
    fn is_suspect(&self, target: &Target) -> bool {
        let Some(slot) = self.slots().get(&(target.clone(), Lane::Control)).cloned() else { return false };
        slot.try_lock().ok().is_none_or(|slot| slot.attempted_at.is_some_and(|at| at.elapsed() < SUSPECT_FOR))
    }

    /// To the broker that was asked last, else to the first of `targets` that has one.
    fn preferred_open_connection(&self, targets: &[(Target, String)]) -> Option<Connection> {
        let last_asked = self.last_asked().clone();
        let same = targets.iter().filter(|(_, address)| last_asked.as_ref() == Some(address));
        same.chain(targets).find_map(|(target, _)| self.open_connection(target))
    }

    fn open_connection(&self, target: &Target) -> Option<Connection> {
        let slot = Arc::clone(self.slots().get(&(target.clone(), Lane::Control))?);
        let slot = slot.try_lock().ok()?;
        slot.connection.clone().filter(|connection| !connection.is_closed())
    }

    /// A metadata task whose runtime has stopped may hold the lock. Its successor replaces the slot.
    async fn lock_slot(&self, target: Target, lane: Lane) -> tokio::sync::OwnedMutexGuard<Slot> {
        self.ensure_metadata_task();
        let mut active = self.inner.metadata.active.subscribe();
        loop {
            let backoff = self.backoff();
            let new = || {
                Arc::new(tokio::sync::Mutex::new(Slot {
                    connection: None,
                    backoff,
                    retry_at: None,
                    attempted_at: None,
                }))
            };
            let slot = Arc::clone(self.slots().entry((target.clone(), lane)).or_insert_with(new));
            tokio::select! {
                biased;
                slot = slot.lock_owned() => return slot,
                _ = active.changed() => {}
            }
        }
    }

    async fn connect_to(&self, target: Target, lane: Lane, address: &str) -> Result<Connection> {
        let mut slot = self.lock_slot(target, lane).await;
        if let Some(connection) = &slot.connection
            && !connection.is_closed()
            && connection.address() == address
        {
            return Ok(connection.clone());
        }
        slot.connection = None;
        if let Some(retry_at) = slot.retry_at {
            tokio::time::sleep_until(retry_at.into()).await;
        }
        slot.attempted_at = Some(Instant::now());
        match Connection::open(address, self.connection_config()).await {
            Ok(connection) => {
                connection.notify_on_close(Arc::clone(&self.inner.metadata.connection_closed));
                slot.backoff.reset();
                (slot.retry_at, slot.attempted_at) = (None, None);
                slot.connection = Some(connection.clone());
                Ok(connection)
            }
            Err(error) => {
                slot.retry_at = Some(Instant::now() + slot.backoff.next(rand::random()));
                Err(error)
            }
        }
    }

    /// The timeouts and the login for a [`Connection`] of the caller's own.
    pub fn connection_config(&self) -> ConnectionConfig {
        let config = &self.inner.config;
        ConnectionConfig {
            client_id: config.client_id.clone(),
            connect_timeout: config.connect_timeout,
            request_timeout: config.request_timeout,
            in_flight_max: config.in_flight_max,
            response_bytes_max: config.response_bytes_max,
            security: self.inner.security.clone(),
        }
    }

    fn slots(&self) -> MutexGuard<'_, Slots> {
        self.inner.slots.lock()
    }
}

/// One error for all addresses that were tried.
fn unreachable(causes: &BTreeMap<String, ClientError>) -> ClientError {
    let addresses = causes.keys().cloned().collect::<Vec<_>>().join(", ");
    let mut reasons: Vec<String> = causes
        .values()
        .map(|error| match error {
            ClientError::Disconnected { cause, .. } => cause.to_string(),
            other => other.to_string(),
        })
        .collect();
    reasons.dedup();
    let fault = causes.values().filter_map(ClientError::connection_fault).min().unwrap_or(ConnectionFault::Other);
    ClientError::Unreachable { addresses, cause: ConnectionError::new(fault, reasons.join("; ")) }
}

/// How long a connection to each other broker may take where one is at a loss.
const ELSEWHERE_WITHIN: Duration = Duration::from_secs(1);
const SUSPECT_FOR: Duration = Duration::from_secs(5);
/// How often the other brokers are asked about a silent one.
const LISTING_INTERVAL: Duration = Duration::from_secs(1);
