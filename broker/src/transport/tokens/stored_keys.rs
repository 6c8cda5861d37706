//! The copy of a listener's last JWKS in each log directory, for a start while the provider is down.
//!
//! Dates and ages use the latest bound of the guarded clock, as the expiry of tokens does. So a wall clock that jumps back does
//! not make a copy younger. One that jumps ahead makes it unusable only until it is corrected, because age deletes no file.

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Value, json};
use thalweg_model::Timestamp;
use thalweg_world::fs;
use thalweg_world::whole_file::{self, Access};
use tokio::task::spawn_blocking;
use tracing::warn;

use super::key_source::Jwks;
use crate::config::keys;

#[derive(Debug)]
pub(super) struct StoredKeys {
    listener: String,
    url: String,
    age_max: Duration,
    /// The copy that is known to be on a disk.
    written: Mutex<Option<Arc<Jwks>>>,
}

impl StoredKeys {
    pub(super) fn new(listener: &str, url: String, age_max: Duration) -> StoredKeys {
        StoredKeys { listener: listener.to_owned(), url, age_max, written: Mutex::default() }
    }

    /// Whether a start at `now` would use the copy.
    pub(super) fn is_usable(&self, now: Timestamp) -> bool {
        self.written.lock().as_ref().is_some_and(|copy| distance(copy.loaded_at, now) <= self.age_max)
    }

    /// The newest copy for the URL, unless it is too old. A copy of another listener counts too, since listeners get renamed.
    pub(super) async fn read(&self, log_dirs: &[PathBuf], now: Timestamp, is_reported: bool) -> Option<Arc<Jwks>> {
        let (log_dirs, url, listener) = (log_dirs.to_vec(), self.url.clone(), self.listener.as_str());
        let newest = move || {
            let files =
                log_dirs.iter().flat_map(|dir| fs::names(dir).into_iter().flatten().map(move |name| (dir, name)));
            let copies = files.filter(|(_, name)| name.to_string_lossy().starts_with(PREFIX));
            copies.filter_map(|(dir, name)| read_copy(&dir.join(name), &url)).max_by_key(|copy| copy.loaded_at)
        };
        let copy = spawn_blocking(newest).await.ok()??;

        // A date far ahead came from a wrong clock, so the age is unknown.
        let age_ms = now.ms_since(copy.loaded_at);
        if distance(copy.loaded_at, now) > self.age_max {
            if is_reported {
                let limit = keys::SASL_OAUTHBEARER_JWKS_STORED_MAX_AGE_MS;
                warn!(listener, age_ms, %limit, "the stored JWKS is too old to be used, or a clock is wrong");
            }
            return None;
        }
        warn!(listener, age_ms, keys = %copy.keys.names().join(", "), "using the stored JWKS until a download succeeds");
        Some(Arc::new(copy))
    }

    /// # Errors
    /// No directory has the keys of `jwks` now.
    pub(super) async fn write(&self, log_dirs: &[PathBuf], jwks: Arc<Jwks>) -> io::Result<()> {
        // Any client can cause a download, so an unchanged JWKS gets a new date only now and then.
        let unchanged = self.written.lock().clone().filter(|copy| copy.text == jwks.text);
        let interval = REDATING_INTERVAL_MAX.min(self.age_max / 10);
        if unchanged.as_ref().is_some_and(|copy| distance(copy.loaded_at, jwks.loaded_at) <= interval) {
            return Ok(());
        }

        let paths = paths_of(&self.listener, log_dirs);
        let (url, copy) = (self.url.clone(), Arc::clone(&jwks));
        let write_all = move || paths.iter().map(|path| write_copy(path, &url, &copy)).reduce(Result::or);
        let outcome = spawn_blocking(write_all).await?.unwrap_or_else(|| Err(io::ErrorKind::NotFound.into()));
        *self.written.lock() = if outcome.is_ok() { Some(jwks) } else { unchanged };
        outcome
    }
}

/// For a listener that stores no keys now. Its copy would miss each withdrawal, and count again once the settings are changed back.
pub(super) async fn discard(listener: &str, log_dirs: &[PathBuf]) {
    for path in paths_of(listener, log_dirs) {
        match spawn_blocking(move || fs::remove_file(&path)).await {
            Ok(Err(cause)) if cause.kind() != io::ErrorKind::NotFound => {
                warn!(listener, %cause, "the stored JWKS is no longer renewed, but cannot be removed");
            }
            _ => {}
        }
    }
}

fn paths_of(listener: &str, log_dirs: &[PathBuf]) -> Vec<PathBuf> {
    // Without the ending, a listener such as `oauth-9093` would give the name of a partition's directory.
    let name = format!("{PREFIX}{}.json", listener.to_ascii_lowercase());
    log_dirs.iter().map(|dir| dir.join(&name)).collect()
}

fn write_copy(path: &Path, url: &str, jwks: &Jwks) -> io::Result<()> {
    let bytes = json!({ "url": url, "downloaded_ms": jwks.loaded_at.0, "jwks": jwks.text }).to_string();
    // The URL's query may hold a secret.
    whole_file::replace(path, bytes.as_bytes(), Access::Owner).inspect_err(|_| {
        // The earlier copy may hold a key that the provider has withdrawn. A full disk still allows its removal.
        if read_copy(path, url).is_some_and(|earlier| earlier.text != jwks.text) {
            let _ = fs::remove_file(path);
        }
    })
}

/// `None` for a file that is damaged or belongs to another URL.
fn read_copy(path: &Path, url: &str) -> Option<Jwks> {
    let mut bytes = Vec::new();
    fs::open(path).ok()?.take(FILE_BYTES_MAX).read_to_end(&mut bytes).ok()?;
    let copy = serde_json::from_slice::<Value>(&bytes).ok().filter(|copy| copy["url"] == url)?;
    Jwks::parse(copy["jwks"].as_str()?.to_owned(), Timestamp(copy["downloaded_ms"].as_i64()?)).ok()
}

fn distance(one: Timestamp, other: Timestamp) -> Duration {
    Duration::from_millis(one.0.abs_diff(other.0))
}

const PREFIX: &str = "thalweg.jwks.";
/// Holds the largest JWKS with its escapes.
const FILE_BYTES_MAX: u64 = 4 << 20;
const REDATING_INTERVAL_MAX: Duration = Duration::from_secs(600);
