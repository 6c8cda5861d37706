//! Which servers a service's client accepts.

use std::path::Path;
use std::sync::Arc;

use rustls::ClientConfig;

use crate::chain::Certificate;
use crate::pem::Contents;
use crate::tls::{self, TlsError};
use crate::trust_store::{Rules, TrustStore};

#[derive(Clone, Debug)]
pub struct Trust(Source);

#[derive(Clone, Debug)]
enum Source {
    Listed { certificates: Vec<Certificate>, with_system: bool },
    Unchecked,
    Config(Arc<ClientConfig>),
}

impl Trust {
    /// The system's certificates, or those of `SSL_CERT_FILE` and `SSL_CERT_DIR`. A client reads them for its first handshake.
    pub fn system() -> Trust {
        Trust::empty().and_system()
    }

    pub fn empty() -> Trust {
        Trust(Source::Listed { certificates: Vec::new(), with_system: false })
    }

    /// Only the certificates in this PEM file.
    ///
    /// # Errors
    /// The file cannot be read, or holds none.
    pub fn file(path: &Path) -> Result<Trust, TlsError> {
        Ok(Trust(Source::Listed { certificates: tls::parsed_certificates(path)?, with_system: false }))
    }

    /// Accepts every certificate for every name.
    pub fn unchecked() -> Trust {
        Trust(Source::Unchecked)
    }

    /// The caller's trust store, and its client certificate if it has one.
    pub fn of_config(config: Arc<ClientConfig>) -> Trust {
        Trust(Source::Config(config))
    }

    /// Adds those of [`Trust::system`] to a list.
    pub fn and_system(mut self) -> Trust {
        if let Source::Listed { with_system, .. } = &mut self.0 {
            *with_system = true;
        }
        self
    }

    /// Adds certificates to a list.
    ///
    /// # Errors
    /// The text holds none.
    pub fn and_pem(mut self, pem: &str) -> Result<Trust, String> {
        let added = Contents::parse(pem.as_bytes())?.certificates;
        if added.is_empty() {
            return Err("expected a PEM certificate".to_owned());
        }
        if let Source::Listed { certificates, .. } = &mut self.0 {
            certificates.extend(added);
        }
        Ok(self)
    }

    /// Blocks while it reads the system's files.
    pub(super) fn config(self) -> Result<Arc<ClientConfig>, TlsError> {
        let (mut certificates, with_system) = match self.0 {
            Source::Listed { certificates, with_system } => (certificates, with_system),
            Source::Unchecked => return Ok(tls::client_config_of(TrustStore::of_usable(&[], Rules::Unchecked))),
            Source::Config(config) => return Ok(config),
        };
        if with_system {
            certificates.extend(Certificate::of_system());
        }
        if with_system && certificates.is_empty() {
            return Err(TlsError(
                "this system has no CA certificates; name a file of them in SSL_CERT_FILE".to_owned(),
            ));
        }
        Ok(tls::client_config_of(TrustStore::of_usable(&certificates, Rules::Web)))
    }
}
