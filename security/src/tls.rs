//! rustls settings from PEM files. Errors name a file and never quote its contents.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ClientConfig, RootCertStore, ServerConfig};
use thiserror::Error;

/// A certificate chain, leaf first, and its unencrypted private key. Both may be in one file.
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

/// Why the files cannot be used; the operator's fault.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{0}")]
pub struct TlsError(pub(crate) String);

impl ServerFiles {
    /// # Errors
    /// A file is missing or not PEM, the key does not match, or the certificate is not valid now.
    pub fn load(&self) -> Result<Arc<ServerConfig>, TlsError> {
        let verifier = match &self.client_ca {
            None => WebPkiClientVerifier::no_client_auth(),
            Some(path) => {
                let builder = WebPkiClientVerifier::builder_with_provider(Arc::new(roots(path)?), provider());
                let builder = if self.requires_client_certificate { builder } else { builder.allow_unauthenticated() };
                builder.build().map_err(|error| invalid(path, error))?
            }
        };
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("ring supports the default versions")
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(self.identity.load()?);
        // A resumed session would skip the check of a client certificate that has expired since.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config))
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

/// Verifies servers against `ca`, or without it against the system's CAs.
///
/// # Errors
/// As [`ServerFiles::load`].
pub fn client_config(ca: Option<&Path>, identity: Option<&Identity>) -> Result<Arc<ClientConfig>, TlsError> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions")
        .with_root_certificates(ca.map_or_else(system_roots, roots)?);
    Ok(Arc::new(match identity {
        Some(identity) => builder.with_client_cert_resolver(identity.load()?),
        None => builder.with_no_client_auth(),
    }))
}

impl Identity {
    fn load(&self) -> Result<Arc<SingleCertAndKey>, TlsError> {
        let chain = certificates(&self.certificate)?;
        check_dates(&chain[0]).map_err(|cause| invalid(&self.certificate, cause))?;
        let key = PrivateKeyDer::from_pem_slice(&read(&self.key)?).map_err(|_| {
            invalid(
                &self.key,
                "no unencrypted PEM private key in it; name the key file, or decrypt it with openssl pkey",
            )
        })?;
        match CertifiedKey::from_der(chain, key, &provider()) {
            Ok(certified) => Ok(Arc::new(certified.into())),
            Err(rustls::Error::InconsistentKeys(_)) => Err(invalid(
                &self.key,
                format!("the key does not match the first certificate in {}", self.certificate.display()),
            )),
            Err(_) => Err(invalid(&self.key, "unsupported key; use RSA of 2048 to 4096 bits, P-256, P-384 or Ed25519")),
        }
    }
}

/// The verifier checks the dates before it looks for an issuer, so it needs no CA for this.
fn check_dates(certificate: &CertificateDer<'_>) -> Result<(), &'static str> {
    let parsed = ParsedCertificate::try_from(certificate)
        .map_err(|_| "not a valid X.509 version 3 certificate; issue it with an extension such as subjectAltName")?;
    let no_roots = RootCertStore::empty();
    match rustls::client::verify_server_cert_signed_by_trust_anchor(&parsed, &no_roots, &[], UnixTime::now(), &[]) {
        Err(rustls::Error::InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. })) => {
            Err("the certificate has expired; renew it")
        }
        Err(rustls::Error::InvalidCertificate(CertificateError::NotValidYetContext { .. })) => {
            Err("the certificate is not valid yet; check this machine's clock")
        }
        _ => Ok(()),
    }
}

fn roots(path: &Path) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(path)? {
        roots.add(certificate).map_err(|_| invalid(path, "a CA certificate in it is malformed"))?;
    }
    Ok(roots)
}

fn system_roots() -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if roots.is_empty() {
        Err(TlsError("this system has no CA certificates; name a CA file".to_owned()))
    } else {
        Ok(roots)
    }
}

/// At least one.
pub(crate) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    match CertificateDer::pem_slice_iter(&read(path)?).collect::<Result<Vec<_>, _>>() {
        Ok(found) if found.is_empty() => {
            Err(invalid(path, "no PEM certificate in it; convert a JKS, PKCS#12 or DER file to PEM"))
        }
        Ok(found) => Ok(found),
        Err(_) => Err(invalid(path, "a PEM section is truncated or malformed")),
    }
}

pub(crate) fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    if path.to_string_lossy().contains("-----BEGIN") {
        return Err(TlsError("PEM text was given in place of a file's path".to_owned()));
    }
    let metadata = fs::metadata(path).map_err(|error| invalid(path, error))?;
    if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
        return Err(invalid(path, "expected a regular file of at most 4 MiB"));
    }
    let bytes = fs::read(path).map_err(|error| invalid(path, error))?;
    Ok(bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes).to_vec())
}

/// The cryptography of every TLS connection.
#[allow(deprecated, reason = "ring has no post-quantum key exchange, but tonic links it and it is quick to build")]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

pub(crate) fn invalid(path: &Path, cause: impl std::fmt::Display) -> TlsError {
    TlsError(format!("{}: {cause}", path.display()))
}

const FILE_BYTES_MAX: u64 = 4 << 20;
