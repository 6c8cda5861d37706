//! Takes an accepted connection to its first request: as a node's, as a client's, or not at all.

use std::net::SocketAddr;
use std::sync::Arc;

use thalweg_proto::stamp::Stamp;
use thalweg_world::net::{canonical, keep_alive};
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::debug;

use super::client_gate::{ClientGate, Ticket};
use super::connection::Connection;
use super::limits::Slot;
use super::node_gate::{NodeGate, Verdict};
use super::waiting_room::Seat;
use crate::api::ConnectionInfo;
use crate::api::services::Services;
use crate::config::{ListenerConfig, keys};
use crate::machine::network::connection_limits::Limit;
use crate::transport::frame_reader::Input;
use crate::transport::request_budget::ByteBudget;

/// One for each listener.
pub(super) struct Admission {
    pub services: Arc<Services>,
    pub listener: Arc<ListenerConfig>,
    pub clients: ClientGate,
    /// On the inter-broker listener.
    pub nodes: Option<NodeGate>,
    /// The clients' request memory.
    pub budget: ByteBudget,
    pub tracker: TaskTracker,
    pub stop: CancellationToken,
}

impl Admission {
    /// Starts the connection's task or closes it. Never waits for a peer.
    pub(super) async fn take(self: &Arc<Self>, stream: TcpStream, peer: SocketAddr, stamp: Stamp) {
        // It fails if the peer is gone already.
        let configured = stream.set_nodelay(true).and_then(|()| keep_alive(&stream));
        let Ok(local) = configured.and_then(|()| stream.local_addr()) else { return };
        let (peer, local) = (canonical(peer), canonical(local));
        let (services, address) = (&self.services, peer.ip());
        let ticket = self.clients.admit(services, &stream, address);
        let seat = match &self.nodes {
            Some(nodes) if ticket.is_err() => nodes.seat(&stream, address).await,
            Some(_) | None => None,
        };
        if let (Err(limit), None) = (&ticket, &seat) {
            self.refuse(peer, *limit);
            return;
        }
        let info = ConnectionInfo { peer, local, listener: Arc::clone(&self.listener) };
        let arrived = services.arrivals.arrive(&info);
        let input = Input::new(services.config.properties.read(keys::SOCKET_REQUEST_MAX_BYTES), self.budget.clone());
        let mut connection = Connection::new(stream, Arc::clone(services), info, input);
        connection.stamp = Some(stamp);
        let this = Arc::clone(self);
        self.tracker.spawn(async move {
            this.services.metrics.connections.inc();
            // Boxed, so that an established connection does not carry the state of its admission.
            let slots = this.stop.run_until_cancelled(Box::pin(this.open(&mut connection, peer, ticket, seat))).await;
            if let Some(Some(_slots)) = slots {
                connection.run(this.stop.clone()).await;
            }
            this.services.metrics.connections.dec();
            drop(arrived);
        });
    }

    /// What the connection holds while it is served. `None`: it must end.
    async fn open(
        &self,
        connection: &mut Connection,
        peer: SocketAddr,
        ticket: Result<Ticket, Limit>,
        seat: Option<Seat>,
    ) -> Option<Vec<Slot>> {
        let accepted = &self.services.metrics.connections_accepted;
        accepted.inc_by(u64::from(ticket.is_ok()));
        if let Some(nodes) = &self.nodes {
            match nodes.examine(connection, peer.ip(), seat).await {
                Verdict::Client => {}
                Verdict::Node(slot) => {
                    accepted.inc_by(u64::from(ticket.is_err()));
                    return Some(vec![slot]);
                }
                Verdict::Failed => return None,
            }
        }
        let Ticket { slots, login, turn } = ticket.inspect_err(|limit| self.refuse(peer, *limit)).ok()?;
        if let Some(turn) = turn {
            tokio::time::sleep_until(turn).await;
        }
        let is_admitted = match login {
            None => true,
            Some((authenticator, _unfinished)) => Box::pin(connection.log_in(authenticator, None, &self.stop)).await,
        };
        is_admitted.then(|| Vec::from(slots))
    }

    fn refuse(&self, peer: SocketAddr, limit: Limit) {
        debug!(%peer, ?limit, "connection refused");
        self.services.refusals.note(&self.services, limit);
    }
}
