//! rustls settings from PEM files. Errors name a file and never quote its contents.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ServerConfig};
use thalweg_world::fs;
use thiserror::Error;

use crate::algorithms;
use crate::chain::{self, Certificate};
use crate::client_verifier::ClientVerifier;
use crate::key_store::{KeyEntry, KeyError};
use crate::pem::Contents;
use crate::server_verifier::ServerVerifier;
use crate::stores::{ClientStores, Passwords, Store};
use crate::subject::now;
use crate::trust_store::{Rules, TrustStore};

/// A certificate with its issuers, in any order, and its unencrypted private key. Both may be in one file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub certificate: PathBuf,
    pub key: PathBuf,
}

/// The files of a TLS listener.
#[derive(Clone, Debug)]
pub struct ServerFiles {
    pub identity: Identity,
    /// The CAs of client certificates. `None`: clients are not asked for one.
    pub client_ca: Option<PathBuf>,
    pub requires_client_certificate: bool,
}

/// The settings of a TLS listener, and the dates of the certificates in them.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Served {
    pub config: Arc<ServerConfig>,
    /// Of the listener's own certificate.
    pub expires_at: SystemTime,
    /// Of the first to expire among that certificate and the issuers that are served with it.
    pub chain_expires_at: SystemTime,
    /// Invariant: ascending.
    client_ca_expiries: Vec<SystemTime>,
    may_serve: bool,
}

/// What a node does with a certificate file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FileStatus {
    /// It uses certificates that it loaded from the file, whatever the file holds now.
    InUse { file: PathBuf, expires_at: SystemTime },
    /// It cannot load the present contents.
    Rejected { file: PathBuf },
}

/// Why the files cannot be used; the operator's fault.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{0}")]
pub struct TlsError(pub(crate) String);

impl ServerFiles {
    /// # Errors
    /// A file is missing or not PEM, the key does not match, or the certificate is not valid now.
    pub fn load(&self) -> Result<Arc<ServerConfig>, TlsError> {
        Ok(self.load_served()?.config)
    }

    /// # Errors
    /// As [`ServerFiles::load`].
    pub fn load_served(&self) -> Result<Served, TlsError> {
        let trusted = self.client_ca.as_deref().map(parsed_certificates).transpose()?;
        self.serve(self.identity.load()?, trusted)
    }

    /// As [`ServerFiles::load_served`], and also opens JKS, PKCS #12 and encrypted keys.
    ///
    /// # Errors
    /// As [`ServerFiles::load`], or a password does not match.
    pub fn load_stores(&self, passwords: &Passwords) -> Result<Served, TlsError> {
        let Identity { certificate, key } = &self.identity;
        let stores = ClientStores {
            trust: self.client_ca.clone().map(Store::File),
            certificate: Some(Store::File(certificate.clone())),
            key: (key != certificate).then(|| Store::File(key.clone())),
            passwords: passwords.clone(),
            ..ClientStores::default()
        };
        let trusted = stores.trusted_certificates()?;
        self.serve(stores.entry()?.expect("the stores have a certificate"), trusted)
    }

    /// `trusted` are the certificates in `client_ca`.
    fn serve(&self, entry: KeyEntry, trusted: Option<Vec<Certificate>>) -> Result<Served, TlsError> {
        let mut client_ca_expiries = Vec::new();
        let verifier = match self.client_ca.as_ref().zip(trusted) {
            None => WebPkiClientVerifier::no_client_auth(),
            Some((path, trusted)) => {
                let store = Arc::new(trust_store(path, &trusted)?);
                client_ca_expiries = chain::expiries(&trusted);
                Arc::new(ClientVerifier { store, is_mandatory: self.requires_client_certificate })
            }
        };
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("ring supports the default versions")
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(resolver(&entry));
        // A resumed session would skip the check of a client certificate that has expired since.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Served {
            config: Arc::new(config),
            expires_at: entry.chain[0].not_after,
            chain_expires_at: chain::expiries(&entry.chain)[0],
            client_ca_expiries,
            may_serve: entry.chain[0].may_serve,
        })
    }

    /// Loads the successor of `previous`.
    ///
    /// # Errors
    /// As [`ServerFiles::load`], or a certificate or chain that clients reject would replace a valid one.
    pub fn reload(&self, previous: &Served) -> Result<Served, TlsError> {
        self.check_successor(self.load_served()?, previous)
    }

    /// Returns `served` if it may replace `previous`.
    ///
    /// # Errors
    /// A certificate or chain that clients reject would replace a valid one.
    pub fn check_successor(&self, served: Served, previous: &Served) -> Result<Served, TlsError> {
        if (served.chain_expires_at..previous.chain_expires_at).contains(&now()) {
            return Err(invalid(
                &self.identity.certificate,
                "a CA in the certificate's chain has expired; replace or remove it",
            ));
        }
        if previous.may_serve && !served.may_serve {
            let cause = "the certificate's extended key usage lacks serverAuth; request a server certificate";
            return Err(invalid(&self.identity.certificate, cause));
        }
        Ok(served)
    }

    /// Changes when the contents of any file change.
    ///
    /// # Errors
    /// A file cannot be read.
    pub fn fingerprint(&self) -> Result<Vec<u8>, TlsError> {
        let mut digest = ring::digest::Context::new(&ring::digest::SHA256);
        for path in [&self.identity.certificate, &self.identity.key].into_iter().chain(&self.client_ca) {
            digest.update(&read(path)?);
        }
        Ok(digest.finish().as_ref().to_vec())
    }
}

impl Served {
    /// The next expiry among the clients' CAs, or the last one if all have expired. Trust stores collect expired CAs, and those
    /// do no harm.
    pub fn client_ca_expires_at(&self, now: SystemTime) -> Option<SystemTime> {
        let expiries = &self.client_ca_expiries;
        expiries.iter().find(|expiry| **expiry > now).or(expiries.last()).copied()
    }
}

/// Verifies servers against `ca` by Java's rules, or without it strictly against the system's CAs.
///
/// # Errors
/// As [`ServerFiles::load`].
pub fn client_config(ca: Option<&Path>, identity: Option<&Identity>) -> Result<Arc<ClientConfig>, TlsError> {
    let stores = ClientStores {
        trust: ca.map(|path| Store::File(path.to_owned())),
        certificate: identity.map(|files| Store::File(files.certificate.clone())),
        key: identity.map(|files| Store::File(files.key.clone())),
        ..ClientStores::default()
    };
    stores.config()
}

/// Whether a peer was refused because it presented the certificate of a CA as its own.
pub fn is_of_authority(cause: &rustls::CertificateError) -> bool {
    let rustls::CertificateError::Other(other) = cause else { return false };
    matches!(other.0.downcast_ref::<webpki::Error>(), Some(webpki::Error::CaUsedAsEndEntity))
}

pub(crate) fn client_config_of(store: TrustStore) -> Arc<ClientConfig> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(ServerVerifier { store, accepts_any_name: false }));
    Arc::new(builder.with_no_client_auth())
}

pub(crate) fn check_dates(path: &Path, entry: KeyEntry) -> Result<KeyEntry, TlsError> {
    let now = now();
    if now > entry.chain[0].not_after {
        return Err(invalid(path, "the certificate has expired; renew it"));
    }
    if now < entry.chain[0].not_before {
        return Err(invalid(path, "the certificate is not valid yet; check this machine's clock"));
    }
    Ok(entry)
}

impl Identity {
    /// Also checks the dates of the key's certificate.
    fn load(&self) -> Result<KeyEntry, TlsError> {
        check_dates(&self.certificate, self.entry()?)
    }

    pub(crate) fn entry(&self) -> Result<KeyEntry, TlsError> {
        let certificates = parsed_certificates(&self.certificate)?;
        KeyEntry::find(&certificates, &contents(&self.key)?.keys, now()).map_err(|cause| match cause {
            KeyError::Mismatch => invalid(&self.key, format!("{cause} in {}", self.certificate.display())),
            KeyError::Missing | KeyError::Unsupported(_) => invalid(&self.key, cause),
        })
    }
}

pub(crate) fn resolver(entry: &KeyEntry) -> Arc<SingleCertAndKey> {
    Arc::new(entry.certified_key().into())
}

pub(crate) fn trust_store(path: &Path, certificates: &[Certificate]) -> Result<TrustStore, TlsError> {
    TrustStore::new(certificates, Rules::Java).ok_or_else(|| invalid(path, "a CA certificate in it is malformed"))
}

pub(crate) fn system_store() -> Result<TrustStore, TlsError> {
    let store = TrustStore::of_usable(&Certificate::of_system(), Rules::Web);
    if store.is_empty() {
        Err(TlsError("this system has no CA certificates; name a CA file".to_owned()))
    } else {
        Ok(store)
    }
}

/// At least one.
pub(crate) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    Ok(chain::ders(&parsed_certificates(path)?))
}

pub(crate) fn parsed_certificates(path: &Path) -> Result<Vec<Certificate>, TlsError> {
    let found = contents(path)?.certificates;
    if found.is_empty() {
        return Err(invalid(path, "no PEM certificate in it; convert a JKS, PKCS#12 or DER file to PEM"));
    }
    Ok(found)
}

fn contents(path: &Path) -> Result<Contents, TlsError> {
    Contents::parse(&read(path)?).map_err(|cause| invalid(path, cause))
}

pub(crate) fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    if path.to_string_lossy().contains("-----BEGIN") {
        return Err(TlsError("PEM text was given in place of a file's path".to_owned()));
    }
    let metadata = fs::metadata(path).map_err(|error| invalid(path, error))?;
    if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
        return Err(invalid(path, "expected a regular file of at most 4 MiB"));
    }
    fs::read(path).map_err(|error| invalid(path, error))
}

/// The cryptography of every TLS connection.
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider { signature_verification_algorithms: algorithms::supported(), ..ring_provider() })
}

#[allow(deprecated, reason = "ring has no post-quantum key exchange, but tonic links it and it is quick to build")]
pub(crate) fn ring_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

pub(crate) fn invalid(path: &Path, cause: impl std::fmt::Display) -> TlsError {
    TlsError(format!("{}: {cause}", path.display()))
}

/// How long changed files must stay the same before they are loaded. A writer may be between two certificates of a chain.
pub const SETTLE_TIME: std::time::Duration = std::time::Duration::from_millis(200);
const FILE_BYTES_MAX: u64 = 4 << 20;
