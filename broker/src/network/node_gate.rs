//! Recognizes the cluster's own connections on the inter-broker listener, and keeps room for them that clients cannot take.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use rustix::net::{RecvFlags, recv};
use thalweg_node_tls::Mode;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::connection::Connection;
use super::limits::{ConnectionLimits, Slot};
use super::node_login::NodeLogin;
use super::waiting_room::{Seat, WaitingRoom};
use crate::api::services::Services;
use crate::config::keys;
use crate::machine::network::connection_limits::Holder;
use crate::machine::network::peer_claim::{CLAIM_BYTES_MAX, Claim};
use crate::transport::open_files;
use crate::transport::request_budget::ByteBudget;

pub(super) struct NodeGate {
    services: Arc<Services>,
    /// `None` without node identity.
    login: Option<NodeLogin>,
    is_secured: bool,
    limits: Arc<ConnectionLimits>,
    budget: ByteBudget,
    silent: WaitingRoom,
    /// Apart from `silent`, so that a storm of clients does not interrupt a broker's handshake.
    handshakes: WaitingRoom,
}

pub(super) enum Verdict {
    /// Nothing has been read from the connection.
    Client,
    /// The connection now uses the nodes' request memory.
    Node(Slot),
    /// The connection must end.
    Failed,
}

impl NodeGate {
    pub(super) fn new(services: &Arc<Services>, is_secured: bool) -> NodeGate {
        let connections_max = open_files::for_nodes();
        let seat_count = (connections_max / 64).clamp(SEATS_MIN, SEATS_MAX);
        let budget_bytes = services.config.properties.read(keys::QUEUED_MAX_REQUEST_BYTES) / 4;
        NodeGate {
            services: Arc::clone(services),
            login: services.node_tls().map(NodeLogin::new),
            is_secured,
            limits: ConnectionLimits::new(connections_max, usize::MAX, BTreeMap::new()),
            budget: ByteBudget::new(budget_bytes.max(BUDGET_BYTES_MIN)),
            silent: WaitingRoom::new(seat_count),
            handshakes: WaitingRoom::new(seat_count),
        }
    }

    /// For a connection that exceeds a limit on clients. `None` if not even a node may have its descriptor.
    pub(super) async fn seat(&self, stream: &TcpStream, address: IpAddr) -> Option<Seat> {
        if open_files::leave_room_for_node(stream) { Some(self.silent.enter(address).await) } else { None }
    }

    /// A connection without a `seat` is within the limits on clients.
    pub(super) async fn examine(&self, connection: &mut Connection, address: IpAddr, seat: Option<Seat>) -> Verdict {
        let needs_proof = self.is_secured || self.services.node_tls().is_some_and(|tls| tls.mode() == Mode::Required);
        let claim = self.claim(connection.tcp(), seat.as_ref()).await;
        match (claim, &self.login) {
            (Claim::Certificate, Some(login)) => {
                if !self.log_in(connection, login, address, seat).await {
                    return Verdict::Failed;
                }
            }
            (Claim::ClientId, _) if !needs_proof => {}
            (Claim::Client | Claim::ClientId | Claim::Certificate, _) => return Verdict::Client,
        }
        let Ok(slot) = self.limits.admit(Holder::Broker, address) else {
            return if claim == Claim::ClientId { Verdict::Client } else { Verdict::Failed };
        };
        connection.use_budget(self.budget.clone());
        Verdict::Node(slot)
    }

    async fn claim(&self, tcp: &TcpStream, seat: Option<&Seat>) -> Claim {
        let patience = match seat.is_some() || self.is_secured {
            true => FIRST_BYTES_WAIT,
            false => self.services.config.properties.read(keys::CONNECTIONS_MAX_IDLE_MS),
        };
        let mut first = [0u8; CLAIM_BYTES_MAX];
        let evicted = seat.map(|seat| seat.evicted.clone()).unwrap_or_default();
        let _ = evicted.run_until_cancelled(timeout(patience, tcp.peek(&mut first))).await;
        // Asks the kernel, because a storm can evict a connection before the runtime has noticed its bytes.
        recv(tcp, &mut first, RecvFlags::PEEK).map_or(Claim::Client, |(length, _)| Claim::of(&first[..length]))
    }

    async fn log_in(
        &self,
        connection: &mut Connection,
        login: &NodeLogin,
        address: IpAddr,
        seat: Option<Seat>,
    ) -> bool {
        let logging_in = Box::pin(connection.log_in_broker(login));
        let Some(silent) = seat else { return logging_in.await };
        let seat = self.handshakes.enter(address).await;
        drop(silent);
        seat.evicted.run_until_cancelled(logging_in).await == Some(true)
    }
}

/// A node sends its first bytes at once.
const FIRST_BYTES_WAIT: Duration = Duration::from_secs(1);
const SEATS_MIN: usize = 2;
const SEATS_MAX: usize = 256;
const BUDGET_BYTES_MIN: usize = 4 << 20;
