//! Binds a listener and accepts its connections.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::warn;

use super::admission::Admission;
use super::authenticator::Authenticator;
use super::client_gate::ClientGate;
pub use super::limits::ConnectionLimits;
use super::node_gate::NodeGate;
use crate::api::services::Services;
use crate::config::{BrokerConfig, ListenerConfig, security};
use crate::transport::certificates::Certificates;
use crate::transport::crypto_pool::CryptoPool;
use crate::transport::request_budget::ByteBudget;

/// An address that is bound but does not accept yet: clients that come early wait in the kernel's queue.
#[derive(Debug)]
pub struct BoundListener {
    pub config: Arc<ListenerConfig>,
    socket: TcpListener,
    pub local: SocketAddr,
    /// `None`: PLAINTEXT.
    authenticator: Option<Arc<Authenticator>>,
}

impl BoundListener {
    /// Binds a listener with the protocol that the broker's configuration gives it.
    pub(crate) fn open(broker: &BrokerConfig, config: &ListenerConfig, pool: &CryptoPool) -> io::Result<BoundListener> {
        let authenticator = Authenticator::new(broker, &config.name, pool)
            .map_err(|cause| io::Error::other(format!("listener {}: {cause}", config.name)))?;
        Ok(BoundListener { authenticator, ..BoundListener::bind(config.clone())? })
    }

    /// `None` without TLS.
    pub(crate) fn certificates(&self) -> Option<Arc<Certificates>> {
        self.authenticator.as_ref()?.certificates.clone()
    }

    pub(super) fn protocol(&self) -> security::Protocol {
        self.authenticator.as_ref().map_or(security::Protocol::Plaintext, |secured| secured.settings.protocol)
    }

    /// Binds a PLAINTEXT listener.
    ///
    /// # Errors
    /// The address is in use or not ours.
    pub fn bind(config: ListenerConfig) -> io::Result<BoundListener> {
        let address = config.address;
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
        socket.set_reuse_address(true)?;
        if address.is_ipv6() && address.ip().is_unspecified() {
            // One socket for both families, as clients expect of a wildcard.
            socket.set_only_v6(false)?;
        }
        socket.bind(&address.into())?;
        socket.listen(BACKLOG)?;
        socket.set_nonblocking(true)?;
        let socket = TcpListener::from_std(socket.into())?;
        let local = socket.local_addr()?;
        Ok(BoundListener { config: Arc::new(config), socket, local, authenticator: None })
    }

    /// Accepts until `stop`; each connection is a task of `tracker`.
    pub async fn run(
        self,
        services: Arc<Services>,
        limits: Arc<ConnectionLimits>,
        budget: ByteBudget,
        tracker: TaskTracker,
        stop: CancellationToken,
    ) {
        if let Some(certificates) = self.certificates() {
            tracker.spawn(stop.clone().run_until_cancelled_owned(certificates.watch(self.config.name.clone())));
        }
        if let Some(tokens) = self.authenticator.as_ref().and_then(|secured| secured.tokens.clone()) {
            let reloads = tokens.watch(self.config.name.clone(), Arc::clone(&services.metrics));
            tracker.spawn(stop.clone().run_until_cancelled_owned(reloads));
        }
        let is_first = services.config.listeners.first().is_some_and(|first| first.name == self.config.name);
        let admission = Arc::new(Admission {
            clients: ClientGate::new(&services.config, &self.config.name, limits, self.authenticator.clone()),
            nodes: is_first.then(|| NodeGate::new(&services, self.authenticator.is_some())),
            listener: Arc::clone(&self.config),
            services,
            budget,
            tracker,
            stop: stop.clone(),
        });
        let mut backoff = BACKOFF_FIRST;
        loop {
            let accepted = tokio::select! {
                biased;
                () = stop.cancelled() => return,
                accepted = self.socket.accept() => accepted,
            };
            match accepted {
                Ok((stream, peer)) => {
                    backoff = BACKOFF_FIRST;
                    admission.take(stream, peer).await;
                }
                // The peer was gone before we came to it.
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    // Most likely out of file descriptors: accepting again at once would only spin.
                    warn!(%error, listener = %self.config.name, "cannot accept connections, waiting");
                    tokio::select! {
                        () = stop.cancelled() => return,
                        () = tokio::time::sleep(backoff) => backoff = (backoff * 2).min(BACKOFF_MAX),
                    }
                }
            }
        }
    }
}

const BACKLOG: i32 = 1_024;
const BACKOFF_FIRST: Duration = Duration::from_millis(10);
const BACKOFF_MAX: Duration = Duration::from_secs(1);
