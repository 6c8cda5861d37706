//! A listener's TLS files, reloaded when they change. Open connections keep their sessions.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use rustls::ServerConfig;
use thalweg_security::certified::Trust;
use thalweg_security::stores::{ClientStores, Passwords, Store};
use thalweg_security::subject::now;
use thalweg_security::tls::{FileStatus, SETTLE_TIME, Served, ServerFiles, TlsError};
use thalweg_world::lasting::Lasting;
use tracing::{error, info, warn};

#[derive(Debug)]
pub(crate) struct Certificates {
    files: ServerFiles,
    /// `None`: the port takes only unencrypted PEM files.
    passwords: Option<Passwords>,
    loaded: ArcSwap<Loaded>,
    /// The file that keeps the reload from succeeding.
    rejected: ArcSwapOption<PathBuf>,
}

#[derive(Debug)]
struct Loaded {
    fingerprint: Vec<u8>,
    served: Served,
}

impl Certificates {
    pub(crate) fn load(files: ServerFiles, passwords: Option<Passwords>) -> Result<Arc<Certificates>, TlsError> {
        let loaded = ArcSwap::from_pointee(Loaded::read(&files, passwords.as_ref(), None)?);
        Ok(Arc::new(Certificates { files, passwords, loaded, rejected: ArcSwapOption::empty() }))
    }

    pub(crate) fn current(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.loaded.load().served.config)
    }

    /// Whether clients refuse the certificate in use.
    pub(crate) fn has_expired(&self) -> bool {
        self.loaded.load().served.expires_at < now()
    }

    pub(crate) fn statuses(&self) -> Vec<FileStatus> {
        let served = &self.loaded.load_full().served;
        let own = (self.files.identity.certificate.clone(), served.chain_expires_at);
        let client_ca = self.files.client_ca.clone().zip(served.client_ca_expires_at(now()));
        let in_use =
            [own].into_iter().chain(client_ca).map(|(file, expires_at)| FileStatus::InUse { file, expires_at });
        in_use.chain(self.rejected.load_full().map(|file| FileStatus::Rejected { file: file.to_path_buf() })).collect()
    }

    /// Polls the files until it is cancelled. Files that do not load leave the previous ones in use.
    pub(crate) async fn watch(self: Arc<Self>, listener: String) {
        let failures = Lasting::new();
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let certificates = Arc::clone(&self);
            let Ok(outcome) = tokio::task::spawn_blocking(move || certificates.poll()).await else { continue };
            if outcome.is_ok()
                && let Some(lasted_seconds) = failures.ended()
            {
                info!(%listener, lasted_seconds, "the TLS files can be loaded again");
            }
            match outcome {
                Ok(true) => info!(target: "audit", %listener, event = "tls_reloaded", "TLS files reloaded"),
                // The first failure may be a look between the writes of the certificate and its key.
                Err(cause) => {
                    if let Some(lasted_seconds) = failures.failed_for(POLL_INTERVAL) {
                        error!(%listener, %cause, lasted_seconds, "TLS files cannot be reloaded; the previous ones stay in use");
                    }
                }
                Ok(false) => {}
            }
        }
    }

    fn poll(&self) -> Result<bool, TlsError> {
        let outcome = self.reload();
        let culprit = || {
            let client_ca = self.files.client_ca.as_ref().filter(|path| !self.opens_trust_store(path));
            Arc::new(client_ca.unwrap_or(&self.files.identity.certificate).clone())
        };
        self.rejected.store(outcome.is_err().then(culprit));
        outcome
    }

    fn opens_trust_store(&self, path: &Path) -> bool {
        let Some(passwords) = self.passwords.clone() else { return Trust::load(path).is_ok() };
        ClientStores { trust: Some(Store::File(path.to_owned())), passwords, ..ClientStores::default() }
            .trust_pem()
            .is_ok()
    }

    /// Whether it replaced the settings. Blocks.
    fn reload(&self) -> Result<bool, TlsError> {
        let fingerprint = self.files.fingerprint()?;
        // An unchanged file may hold a successor that was not valid yet.
        if fingerprint == self.loaded.load().fingerprint && !self.has_expired() {
            return Ok(false);
        }
        std::thread::sleep(SETTLE_TIME);
        let loaded = Loaded::read(&self.files, self.passwords.as_ref(), Some(&self.loaded.load_full().served))?;
        let is_settled = self.files.fingerprint()? == fingerprint;
        if is_settled {
            self.loaded.store(Arc::new(loaded));
        }
        Ok(is_settled)
    }
}

impl Loaded {
    fn read(files: &ServerFiles, passwords: Option<&Passwords>, previous: Option<&Served>) -> Result<Loaded, TlsError> {
        // The fingerprint comes first, so that the next poll notices a change between the two reads.
        let fingerprint = files.fingerprint()?;
        let mut served = passwords.map_or_else(|| files.load_served(), |passwords| files.load_stores(passwords))?;
        if let Some(previous) = previous {
            served = files.check_successor(served, previous)?;
        }

        let key = &files.identity.key;
        if key.metadata().is_ok_and(|metadata| metadata.permissions().mode() & 0o007 != 0) {
            warn!(path = %key.display(), "all users of this machine have access to the private key; chmod 600 it");
        }
        Ok(Loaded { fingerprint, served })
    }
}

const POLL_INTERVAL: Duration = Duration::from_secs(1);
