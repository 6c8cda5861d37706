//! Binds a listener and accepts its connections.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::retry_on_intr;
use rustix::net::{RecvFlags, recv};
use thalweg_model::Backoff;
use thalweg_proto::stamp::Stamp;
use thalweg_wire::Api;
use thalweg_world::lasting::Lasting;
use thalweg_world::net::{BACKLOG, listen};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{info, warn};

use super::admission::Admission;
use super::authenticator::Authenticator;
use super::client_gate::ClientGate;
pub(crate) use super::limits::ConnectionLimits;
use super::node_gate::NodeGate;
use crate::api::services::Services;
use crate::config::{BrokerConfig, ListenerConfig, security};
use crate::transport::certificates::Certificates;
use crate::transport::crypto_pool::CryptoPool;
use crate::transport::request_budget::ByteBudget;
use crate::transport::tokens::TokenValidator;

/// An address that is bound but does not accept yet: clients that come early wait in the kernel's queue.
#[derive(Debug)]
pub(crate) struct BoundListener {
    pub config: Arc<ListenerConfig>,
    socket: TcpListener,
    bound_at: Instant,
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

    /// `None` without OAUTHBEARER.
    pub(crate) fn token_validator(&self) -> Option<Arc<TokenValidator>> {
        self.authenticator.as_ref()?.tokens.clone()
    }

    pub(super) fn protocol(&self) -> security::Protocol {
        self.authenticator.as_ref().map_or(security::Protocol::Plaintext, |secured| secured.settings.protocol)
    }

    /// Binds a PLAINTEXT listener.
    ///
    /// # Errors
    /// The address is in use, or does not belong to this machine.
    pub(crate) fn bind(config: ListenerConfig) -> io::Result<BoundListener> {
        let socket = listen(config.address)?;
        let local = socket.local_addr()?;
        Ok(BoundListener { config: Arc::new(config), socket, bound_at: Instant::now(), local, authenticator: None })
    }

    /// Accepts until `stop`; each connection is a task of `tracker`.
    pub(crate) async fn run(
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
        stop.run_until_cancelled(self.accept_all(&admission)).await;
    }

    /// Gives each connection a stamp that was known before the connection was made.
    ///
    /// The stamp at the time of `accept` would not do: 1. the broker pauses, and the kernel queues a connection with a request;
    /// 2. the broker is fenced; 3. it resumes and learns of that; 4. it accepts the connection as a new one.
    async fn accept_all(&self, admission: &Arc<Admission>) {
        let fencing = &admission.services.coordinators.fencing;
        let mut stamp = Stamp { broker_id: admission.services.node_id().0, fencing_index: fencing.latest() };
        // A client that must log in has sent no request yet.
        if self.authenticator.is_none() && self.bound_at.elapsed() >= LONG_START {
            let unregistered = Stamp { fencing_index: 0, ..stamp };
            self.accept_queued(admission, |stream| if has_only_greeted(stream) { stamp } else { unregistered }).await;
        }

        loop {
            tokio::select! {
                biased;
                () = fencing.until_past(stamp) => {
                    let next_index = fencing.latest();
                    self.accept_queued(admission, |_| stamp).await;
                    stamp.fencing_index = next_index;
                }
                (stream, peer) = self.accept() => admission.take(stream, peer, stamp).await,
            }
        }
    }

    /// Accepts at least the connections that are in the kernel's queue now.
    async fn accept_queued(&self, admission: &Arc<Admission>, stamp_of: impl Fn(&TcpStream) -> Stamp) {
        for _ in 0..=BACKLOG {
            // Asks the kernel, because the runtime may not have polled the socket since a pause.
            let mut queue = [PollFd::new(&self.socket, PollFlags::IN)];
            if retry_on_intr(|| poll(&mut queue, Some(&Timespec::default()))) == Ok(0) {
                return;
            }
            let (stream, peer) = self.accept().await;
            let stamp = stamp_of(&stream);
            admission.take(stream, peer, stamp).await;
        }
    }

    async fn accept(&self) -> (TcpStream, SocketAddr) {
        let mut backoff = Backoff::from_millis(10, 1_000);
        static FAILURES: Lasting = Lasting::new();
        loop {
            match self.socket.accept().await {
                Ok(accepted) => {
                    if let Some(lasted_seconds) = FAILURES.ended() {
                        info!(listener = %self.config.name, lasted_seconds, "connections are accepted again");
                    }
                    return accepted;
                }
                // The peer closed the connection before it was accepted.
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    // Most likely out of file descriptors: accepting again at once would only spin.
                    if let Some(lasted_seconds) = FAILURES.failed() {
                        warn!(%error, listener = %self.config.name, lasted_seconds, "cannot accept connections, waiting");
                    }
                    tokio::time::sleep(backoff.next(rand::random())).await;
                }
            }
        }
    }
}

/// Whether the client has sent at most one ApiVersions or Metadata request. Its changes then follow our response, and are new.
fn has_only_greeted(stream: &TcpStream) -> bool {
    let mut buffer = [0_u8; GREETING_BYTES_MAX];
    let Ok((count, _)) = recv(stream, &mut buffer[..], RecvFlags::PEEK) else { return true };
    let Some((size, frame)) = buffer[..count].split_first_chunk() else { return false };
    let api = frame.first_chunk().and_then(|code| Api::from_code(i16::from_be_bytes(*code)));
    count < buffer.len()
        && u32::from_be_bytes(*size) as usize == frame.len()
        && matches!(api, Some(Api::ApiVersions | Api::Metadata))
}

/// No client gives up a request during a shorter start.
const LONG_START: Duration = Duration::from_secs(3);
const GREETING_BYTES_MAX: usize = 4 << 10;
