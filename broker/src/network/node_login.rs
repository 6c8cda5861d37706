//! Authenticates other brokers on the inter-broker listener, whatever protocol it speaks with clients.

use std::io::{self, ErrorKind};
use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use thalweg_node_tls::{NodeTls, claimed};
use thalweg_security::subject::{Role, Subject};
use tokio::time::timeout;
use tracing::{debug, info, warn};

use crate::api::services::Services;
use crate::api::{ConnectionInfo, DenialLimit};
use crate::config::keys;
use crate::transport::crypto_pool::CryptoPool;
use crate::transport::socket::{ByteSource, Socket};
use crate::transport::tls::TlsSession;

#[derive(Debug)]
pub(super) struct NodeLogin {
    tls: Arc<NodeTls>,
    /// Its own, so that followers do not wait behind the logins of clients.
    pool: CryptoPool,
    log_limit: DenialLimit,
}

impl NodeLogin {
    pub(super) fn new(tls: &Arc<NodeTls>) -> NodeLogin {
        NodeLogin { tls: Arc::clone(tls), pool: CryptoPool::new(1), log_limit: DenialLimit::default() }
    }

    /// For a connection whose node marker has arrived. After an error the connection must end.
    pub(super) async fn run(
        &self,
        socket: &mut Socket,
        services: &Services,
        info: &ConnectionInfo,
    ) -> io::Result<Subject> {
        let limit = services.config.properties.read(keys::CONNECTION_AUTHENTICATION_TIMEOUT_MS);
        let late = |_| Err(io::Error::new(ErrorKind::TimedOut, "no login within connection.authentication.timeout.ms"));
        let mut is_revoked = false;
        let outcome = timeout(limit, self.handshake(socket)).await.unwrap_or_else(late).and_then(|certificate| {
            // Checked after the refusal, because a revocation can arrive between the two.
            self.tls.authenticate(certificate.as_ref(), |role| matches!(role, Role::Broker(_))).inspect_err(|_| {
                let subject = claimed(certificate.as_ref());
                is_revoked = subject.is_some_and(|mut subject| !self.tls.take_revoked(&mut subject).is_empty());
            })
        });
        let (peer, listener, mechanism) = (info.peer, &info.listener.name, "node certificate");
        match &outcome {
            Ok(principal) => {
                services.metrics.logins.inc();
                info!(target: "audit", event = "login", %principal, %peer, %listener, mechanism);
            }
            // A follower closes a connection that it no longer needs, as after a change of leader.
            Err(cause)
                if matches!(
                    cause.kind(),
                    ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe
                ) =>
            {
                debug!(%peer, %cause, "connection ended during its login");
            }
            Err(cause) => {
                services.metrics.logins_failed.inc();
                if let Some(count) = self.log_limit.admit(services.clock.mono()) {
                    let skipped_count = (count > 0).then_some(count);
                    // A removed broker's followers reconnect until it learns of its removal.
                    if is_revoked && self.tls.has_recent_revocation() {
                        info!(target: "audit", event = "login_failed", %peer, %listener, mechanism, skipped_count, %cause);
                    } else {
                        warn!(target: "audit", event = "login_failed", %peer, %listener, mechanism, skipped_count, %cause);
                    }
                }
            }
        }
        outcome
    }

    /// Returns the peer's certificate.
    async fn handshake(&self, socket: &mut Socket) -> io::Result<Option<CertificateDer<'static>>> {
        // Skips the marker.
        socket.tcp().readable().await?;
        socket.tcp().try_read(&mut [0])?;
        let session = TlsSession::accept(socket.tcp(), Arc::clone(&self.tls.keys().server), &self.pool).await?;
        let certificate = session.peer_certificate();
        socket.encrypt(session);
        Ok(certificate)
    }
}
