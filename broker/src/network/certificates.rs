//! A listener's TLS files, reloaded when they change. Open connections keep their sessions.

use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use rustls::ServerConfig;
use thalweg_security::tls::{ServerFiles, TlsError};
use tracing::{error, info, warn};

#[derive(Debug)]
pub(crate) struct Certificates {
    files: ServerFiles,
    loaded: ArcSwap<Loaded>,
}

#[derive(Debug)]
struct Loaded {
    fingerprint: Vec<u8>,
    config: Arc<ServerConfig>,
}

impl Certificates {
    pub fn load(files: ServerFiles) -> Result<Arc<Certificates>, TlsError> {
        let loaded = ArcSwap::from_pointee(Loaded::read(&files)?);
        Ok(Arc::new(Certificates { files, loaded }))
    }

    pub fn current(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.loaded.load().config)
    }

    /// Polls the files until it is cancelled. Files that do not load leave the previous ones in use.
    pub async fn watch(self: Arc<Self>, listener: String) {
        let mut failure_count = 0_u64;
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let certificates = Arc::clone(&self);
            let Ok(outcome) = tokio::task::spawn_blocking(move || certificates.reload()).await else { continue };
            failure_count = if outcome.is_err() { failure_count + 1 } else { 0 };
            match outcome {
                Ok(true) => info!(target: "audit", %listener, event = "tls_reloaded", "TLS files reloaded"),
                // The first failure may be a look between the writes of the certificate and its key.
                Err(cause) if failure_count % POLLS_PER_REMINDER == 2 => {
                    error!(%listener, %cause, "TLS files cannot be reloaded; the previous ones stay in use");
                }
                Ok(false) | Err(_) => {}
            }
        }
    }

    /// Whether the files had changed.
    fn reload(&self) -> Result<bool, TlsError> {
        let has_changed = self.files.fingerprint()? != self.loaded.load().fingerprint;
        if has_changed {
            self.loaded.store(Arc::new(Loaded::read(&self.files)?));
        }
        Ok(has_changed)
    }
}

impl Loaded {
    fn read(files: &ServerFiles) -> Result<Loaded, TlsError> {
        // The fingerprint comes first, so that the next poll notices a change between the two reads.
        let loaded = Loaded { fingerprint: files.fingerprint()?, config: files.load()? };
        let key = &files.identity.key;
        if key.metadata().is_ok_and(|metadata| metadata.permissions().mode() & 0o007 != 0) {
            warn!(path = %key.display(), "all users of this machine have access to the private key; chmod 600 it");
        }
        Ok(loaded)
    }
}

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const POLLS_PER_REMINDER: u64 = 600;
