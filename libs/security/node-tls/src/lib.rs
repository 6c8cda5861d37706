//! Mutual TLS between nodes: the current certificate, the revocations, and gRPC channels that use both.

mod dial;
mod stream;
mod verifier;

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use parking_lot::RwLock;
use rustls::pki_types::CertificateDer;
use rustls::server::NoServerSessionStorage;
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ServerConfig};
use thalweg_security::authority::Authority;
use thalweg_security::certified::{Certified, Trust};
use thalweg_security::subject::{Claims, Role, Subject};
use tokio::sync::watch;

pub use dial::{channel, channel_to, is_refusal, pinned_channel, server_name};
pub use stream::{Limited, Stream};
use verifier::ServerVerifier;

/// The identity of a node or an admin. The roles of one process share it.
pub struct NodeTls {
    mode: Mode,
    lifetime: Duration,
    keys: RwLock<Arc<Keys>>,
    rejected: RwLock<Option<PathBuf>>,
    /// By role: holders that enrolled up to this Unix time in milliseconds have lost it.
    revocations: watch::Sender<BTreeMap<String, i64>>,
    /// When this process learned of the last one.
    revoked_at: RwLock<Option<Instant>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Uses TLS with peers that speak it, and plain text with the others.
    Optional,
    Required,
}

/// Everything that a reload or a renewal replaces.
pub struct Keys {
    pub trust: Trust,
    pub certified: Certified,
    /// `None` without the CA key.
    pub authority: Option<Arc<Authority>>,
    /// Admits clients without a certificate; see [`claimed`].
    pub server: Arc<ServerConfig>,
    /// Checks no name, so the caller must check the server's role before it sends anything.
    pub client: Arc<ClientConfig>,
}

impl NodeTls {
    /// `lifetime` is that of the certificates that this node issues.
    pub fn new(mode: Mode, lifetime: Duration, keys: Keys) -> Arc<NodeTls> {
        let keys = RwLock::new(Arc::new(keys));
        Arc::new(NodeTls {
            mode,
            lifetime,
            keys,
            rejected: RwLock::default(),
            revocations: watch::Sender::default(),
            revoked_at: RwLock::default(),
        })
    }

    /// For a process that only dials.
    pub fn client(trust: Trust, certified: Certified) -> Arc<NodeTls> {
        NodeTls::new(Mode::Required, Duration::ZERO, Keys::new(trust, certified, None))
    }

    pub fn mode(&self) -> Mode {
        self.mode
    }

    pub fn lifetime(&self) -> Duration {
        self.lifetime
    }

    /// Until when other nodes accept the certificate in use.
    pub fn expires_at(&self) -> SystemTime {
        let keys = self.keys();
        keys.trust.accepts_until(&keys.certified)
    }

    /// The file or directory whose present contents the last reload could not use.
    pub fn rejected(&self) -> Option<PathBuf> {
        self.rejected.read().clone()
    }

    pub fn set_rejected(&self, path: Option<PathBuf>) {
        *self.rejected.write() = path;
    }

    pub fn keys(&self) -> Arc<Keys> {
        Arc::clone(&self.keys.read())
    }

    /// Applies to new connections.
    pub fn replace(&self, keys: Keys) {
        *self.keys.write() = Arc::new(keys);
    }

    /// Never removes one, because the broker and the coordinator of a process learn of them at different times.
    pub fn add_revocations(&self, revocations: &BTreeMap<String, i64>) {
        self.revocations.send_if_modified(|known| {
            let mut has_changed = false;
            for (role, until_ms) in revocations {
                if known.get(role).is_none_or(|known| known < until_ms) {
                    known.insert(role.clone(), *until_ms);
                    has_changed = true;
                }
            }
            if has_changed {
                *self.revoked_at.write() = Some(Instant::now());
            }
            has_changed
        });
    }

    /// Whether the holder of a revoked certificate may not have learned of that yet.
    pub fn has_recent_revocation(&self) -> bool {
        self.revoked_at.read().is_some_and(|time| time.elapsed() < Duration::from_secs(30))
    }

    /// Removes the revoked roles from `subject` and returns them.
    pub fn take_revoked(&self, subject: &mut Subject) -> Vec<Role> {
        let (revocations, enrolled_at_ms) = (self.revocations.borrow(), subject.enrolled_at_ms);
        subject.roles.extract_if(.., |role| is_revoked(&revocations, role, enrolled_at_ms)).collect()
    }

    /// The subject of a verified certificate, with only the role that `is_wanted` selects.
    ///
    /// # Errors
    /// `PermissionDenied` if it has no such role, or the role is revoked.
    pub fn authenticate(
        &self,
        certificate: Option<&CertificateDer<'_>>,
        is_wanted: impl Fn(&Role) -> bool,
    ) -> io::Result<Subject> {
        let mut subject = with_role(certificate, is_wanted)?;
        match self.take_revoked(&mut subject).first() {
            Some(role) => Err(denied(format!("the certificate of {role} is revoked"))),
            None => Ok(subject),
        }
    }

    /// Completes when any role of `subject` is revoked.
    pub async fn revoked(self: Arc<Self>, subject: Subject) {
        let mut revocations = self.revocations.subscribe();
        // The sender lives as long as `self`.
        let _ = revocations
            .wait_for(|known| subject.roles.iter().any(|role| is_revoked(known, role, subject.enrolled_at_ms)))
            .await;
    }
}

impl fmt::Debug for NodeTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeTls").field("mode", &self.mode).finish_non_exhaustive()
    }
}

impl Keys {
    /// Completes the chain of `certified` from `trust`.
    pub fn new(trust: Trust, certified: Certified, authority: Option<Arc<Authority>>) -> Keys {
        let certified = certified.with_issuers(&trust);
        let mut presented = certified.key.clone();
        // A joining node knows only the CA's fingerprint.
        if !presented.cert.contains(trust.issuer()) {
            presented.cert.push(trust.issuer().clone());
        }
        let presented = Arc::new(SingleCertAndKey::from(presented));
        let mut server = ServerConfig::builder_with_provider(thalweg_security::tls::provider())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .expect("ring supports TLS 1.3")
            .with_client_cert_verifier(trust.client_verifier())
            .with_cert_resolver(presented.clone());
        // A resumed session would skip the check of a certificate that has expired since.
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        // Other gRPC clients require it.
        server.alpn_protocols = vec![b"h2".to_vec()];
        let client = ServerVerifier::Trusted(trust.clone()).into_builder().with_client_cert_resolver(presented);
        Keys { trust, certified, authority, server: Arc::new(server), client: Arc::new(client) }
    }
}

/// The subject of a peer's certificate, including revoked roles.
pub fn claimed(certificate: Option<&CertificateDer<'_>>) -> Option<Subject> {
    Some(Claims::parse(certificate?)?.subject)
}

fn with_role(certificate: Option<&CertificateDer<'_>>, is_wanted: impl Fn(&Role) -> bool) -> io::Result<Subject> {
    let subject = claimed(certificate).ok_or_else(|| denied("the peer presented no certificate".to_owned()))?;
    match subject.roles.iter().find(|role| is_wanted(role)).cloned() {
        Some(role) => Ok(Subject { roles: vec![role], ..subject }),
        None => Err(denied(format!("the peer's certificate is for {subject}, which is not the expected node"))),
    }
}

fn is_revoked(revocations: &BTreeMap<String, i64>, role: &Role, enrolled_at_ms: i64) -> bool {
    revocations.get(&role.to_string()).is_some_and(|until_ms| enrolled_at_ms <= *until_ms)
}

fn denied(cause: String) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, cause)
}

/// A gRPC status with this key says that the caller's certificate is revoked.
pub const REVOKED_KEY: &str = "thalweg-revoked";
