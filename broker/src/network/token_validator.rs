//! Validates the access tokens of a listener. One task reloads the issuer's keys; a login with a known key never waits for it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use thalweg_security::Secret;
use thalweg_security::oauth::{Endpoint, Grant, KeySet, TokenError};
use thalweg_world::Clock;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::{error, info, warn};

use crate::config::oauth::OAuthSettings;
use crate::metrics::Metrics;
use crate::transport::crypto_pool::CryptoPool;

#[derive(Debug)]
pub(crate) struct TokenValidator {
    settings: OAuthSettings,
    loaded: watch::Sender<Loaded>,
    /// A token has named an unknown key.
    reload_wanted: Notify,
}

#[derive(Debug)]
struct Loaded {
    keys: Arc<KeySet>,
    /// When the last finished attempt began, whether or not it succeeded.
    attempted_at: Instant,
}

impl TokenValidator {
    /// An unreachable URL does not stop the start, because the broker's other clients do not depend on it.
    ///
    /// # Errors
    /// The keys are in a file that cannot be used.
    pub fn new(settings: OAuthSettings, listener: &str) -> Result<Arc<TokenValidator>, String> {
        let jwks = &settings.jwks;
        let keys = if jwks.is_file() { load(jwks)? } else { KeySet::default() };
        if jwks.is_file() && keys.is_empty() {
            return Err(format!("{jwks}: {NO_KEYS}"));
        }
        if jwks.is_unprotected() {
            warn!(listener, %jwks, "anyone who can alter this unencrypted response can forge logins; use https");
        }
        if settings.rules.issuer.is_none() || settings.rules.audiences.is_empty() {
            warn!(listener, "the issuer or audience of access tokens is not checked; see docs/operate/oauth.md");
        }
        let loaded = watch::Sender::new(Loaded { keys: Arc::new(keys), attempted_at: Instant::now() });
        Ok(Arc::new(TokenValidator { settings, loaded, reload_wanted: Notify::new() }))
    }

    pub fn has_keys(&self) -> bool {
        !self.loaded.borrow().keys.is_empty()
    }

    pub fn clock_skew(&self) -> Duration {
        self.settings.rules.clock_skew
    }

    /// A token with an unknown key waits for one reload, because clients do not retry a refused login.
    pub async fn validate(
        &self,
        token: &Secret,
        clock: &Clock,
        pool: &CryptoPool,
    ) -> io::Result<Result<Grant, TokenError>> {
        let (began, mut loaded) = (Instant::now(), self.loaded.subscribe());
        // Set after the first check, so that a wait for the pool does not use up the time for the reload.
        let mut asked_at: Option<Instant> = None;
        loop {
            let (keys, is_current) = {
                let loaded = loaded.borrow_and_update();
                (Arc::clone(&loaded.keys), loaded.attempted_at >= began)
            };
            let (token, rules, clock) = (token.clone(), self.settings.rules.clone(), clock.clone());
            let check = move || {
                keys.validate(token.expose(), &rules, Duration::from_millis(clock.bounds().latest.0.unsigned_abs()))
            };
            let outcome = pool.run(check).await?;
            if outcome != Err(TokenError::UnknownKey) || is_current {
                return Ok(outcome);
            }
            self.reload_wanted.notify_one();
            let waited = asked_at.get_or_insert_with(Instant::now).elapsed();
            if timeout(RELOAD_WAIT_MAX.saturating_sub(waited), loaded.changed()).await.is_err() {
                return Ok(outcome);
            }
        }
    }

    /// Reloads the keys until it is cancelled. After a failure the previous ones stay in use.
    pub async fn watch(self: Arc<Self>, listener: String, metrics: Arc<Metrics>) {
        let mut failure_count = 0_u64;
        loop {
            match self.reload().await {
                Ok(()) if std::mem::take(&mut failure_count) > 0 => info!(listener, "the JWKS is available again"),
                Ok(()) => {}
                Err(cause) => {
                    metrics.jwks_failures.inc();
                    if failure_count.is_multiple_of(FAILURES_PER_REMINDER) {
                        error!(listener, %cause, "the JWKS cannot be loaded");
                    }
                    failure_count += 1;
                }
            }
            let interval = if self.settings.jwks.is_file() { Duration::ZERO } else { self.settings.refresh_interval };
            let interval = if failure_count > 0 { interval.min(RETRY_INTERVAL) } else { interval };
            sleep(RELOAD_INTERVAL_MIN).await;
            // A reload is due either way.
            let _ = timeout(interval.saturating_sub(RELOAD_INTERVAL_MIN), self.reload_wanted.notified()).await;
        }
    }

    /// A JWKS without usable keys is an error, but it still revokes the previous keys.
    async fn reload(&self) -> Result<(), String> {
        let (attempted_at, jwks) = (Instant::now(), self.settings.jwks.clone());
        let loading = tokio::task::spawn_blocking(move || load(&jwks).map(Arc::new));
        let outcome = loading.await.unwrap_or_else(|error| Err(error.to_string()));
        let keys = outcome.clone().unwrap_or_else(|_| Arc::clone(&self.loaded.borrow().keys));
        self.loaded.send_replace(Loaded { keys, attempted_at });
        if outcome?.is_empty() { Err(format!("{}: {NO_KEYS}", self.settings.jwks)) } else { Ok(()) }
    }
}

fn load(jwks: &Endpoint) -> Result<KeySet, String> {
    KeySet::parse(&jwks.fetch().map_err(|error| error.to_string())?).map_err(|cause| format!("{jwks}: {cause}"))
}

const NO_KEYS: &str = "the JWKS has no RSA, P-256, P-384 or Ed25519 signing key";
/// Holds however many tokens name unknown keys.
const RELOAD_INTERVAL_MIN: Duration = Duration::from_secs(2);
const RELOAD_WAIT_MAX: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
const FAILURES_PER_REMINDER: u64 = 60;
