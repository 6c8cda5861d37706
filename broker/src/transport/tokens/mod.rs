//! Validates the access tokens of a listener. One task reloads the issuer's keys; a login with a known key never waits for it.

mod key_source;
mod stored_keys;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use thalweg_inspect::obstacles::{GroupsClaim, TokenKeys};
use thalweg_model::{Timestamp, jittered};
use thalweg_security::Secret;
use thalweg_security::oauth::{ClaimedGroups, Grant, KeySet, TokenError, TokenRefusal};
use thalweg_world::Clock;
use thalweg_world::lasting::Lasting;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::{error, info, warn};

use self::key_source::Jwks;
use self::stored_keys::StoredKeys;
use super::crypto_pool::CryptoPool;
use crate::config::oauth::OAuthSettings;
use crate::machine::api::authorizer::Groups;
use crate::machine::image::Image;
use crate::machine::network::reserved_names::ReservedNames;
use crate::metrics::Metrics;

#[derive(Debug)]
pub(crate) struct TokenValidator {
    pub listener: String,
    settings: OAuthSettings,
    /// `None` if the operator allows them.
    reserved: Option<ReservedNames>,
    stored: Option<StoredKeys>,
    loaded: watch::Sender<Loaded>,
    /// A token has named an unknown key.
    reload_wanted: Notify,
    /// Valid tokens with and without the claim for groups.
    claim_present_count: AtomicU64,
    claim_absent_count: AtomicU64,
}

#[derive(Debug)]
struct Loaded {
    /// `None` until a JWKS was loaded from its source or from the disk.
    jwks: Option<Arc<Jwks>>,
    /// When the last finished attempt began, whether or not it succeeded.
    attempted_at: Instant,
    /// Of that attempt.
    failure: Option<String>,
}

impl TokenValidator {
    /// An unreachable URL does not stop the start, because the broker's other clients do not depend on it.
    ///
    /// # Errors
    /// The keys are in a file that cannot be used.
    pub(crate) fn new(
        settings: OAuthSettings,
        reserved: Option<ReservedNames>,
        listener: &str,
    ) -> Result<Arc<TokenValidator>, String> {
        let source = &settings.jwks;
        if source.is_file() {
            let checked = Jwks::load(&settings, Timestamp(0)).and_then(|jwks| jwks.check_usable());
            checked.map_err(|cause| format!("{source}: {cause}"))?;
        }
        if source.is_unprotected() {
            warn!(listener, jwks = %source, "anyone who can alter this unencrypted response can forge logins; use https");
        }
        if settings.rules.issuer.is_none() || settings.rules.audiences.is_empty() {
            warn!(listener, "the issuer or audience of access tokens is not checked; see docs/operate/oauth.md");
        }

        Ok(Arc::new(TokenValidator {
            listener: listener.to_owned(),
            stored: settings.stored_age_max.map(|age_max| StoredKeys::new(listener, source.to_string(), age_max)),
            settings,
            reserved,
            loaded: watch::Sender::new(Loaded { jwks: None, attempted_at: Instant::now(), failure: None }),
            reload_wanted: Notify::new(),
            claim_present_count: AtomicU64::new(0),
            claim_absent_count: AtomicU64::new(0),
        }))
    }

    pub(crate) fn has_keys(&self) -> bool {
        self.loaded.borrow().usable().is_some()
    }

    pub(crate) fn reads_groups(&self) -> bool {
        self.settings.groups_claim.is_some()
    }

    pub(crate) fn clock_skew(&self) -> Duration {
        self.settings.rules.clock_skew
    }

    pub(crate) fn report(&self, clock: &Clock) -> TokenKeys {
        let (now, loaded) = (clock.bounds().latest, self.loaded.borrow());
        TokenKeys {
            listener: self.listener.clone(),
            age_ms: loaded.usable().map(|jwks| now.ms_since(jwks.loaded_at).max(0)),
            failure: loaded.failure.clone(),
            outlast_restart: match &self.stored {
                Some(stored) => stored.is_usable(now),
                None => self.settings.jwks.is_file() && loaded.failure.is_none(),
            },
            groups_claim: self.settings.groups_claim.clone().map(|name| GroupsClaim {
                name,
                present_count: self.claim_present_count.load(Relaxed),
                absent_count: self.claim_absent_count.load(Relaxed),
            }),
        }
    }

    /// Every port checks its tokens here. `image` has the users with passwords.
    pub(crate) async fn validate(
        &self,
        token: &Secret,
        image: &Image,
        clock: &Clock,
        pool: &CryptoPool,
    ) -> io::Result<Result<(Grant, Groups), TokenRefusal>> {
        Ok(self.check(token, clock, pool).await?.and_then(|(grant, claimed)| {
            if self.reserved.as_ref().is_some_and(|names| names.contains(&grant.user, image)) {
                return Err(TokenRefusal::reserved_name(&grant.user));
            }
            let is_absent = claimed == Some(ClaimedGroups::Absent);
            let count = if is_absent { &self.claim_absent_count } else { &self.claim_present_count };
            count.fetch_add(1, Relaxed);
            Ok((grant, Groups::of_claim(claimed)))
        }))
    }

    /// A token with an unknown key waits for one reload, because clients do not retry a refused login.
    async fn check(
        &self,
        token: &Secret,
        clock: &Clock,
        pool: &CryptoPool,
    ) -> io::Result<Result<(Grant, Option<ClaimedGroups>), TokenRefusal>> {
        let (began, mut loaded) = (Instant::now(), self.loaded.subscribe());
        // Set after the first check, so that a wait for the pool does not use up the time for the reload.
        let mut asked_at: Option<Instant> = None;
        loop {
            let (jwks, is_current) = {
                let loaded = loaded.borrow_and_update();
                (loaded.jwks.clone(), loaded.attempted_at >= began)
            };
            let (token, rules, clock) = (token.clone(), self.settings.rules.clone(), clock.clone());
            let groups_claim = self.settings.groups_claim.clone();
            let check = move || {
                let (no_keys, now) = (KeySet::default(), Duration::from_millis(clock.bounds().latest.0.unsigned_abs()));
                let keys = jwks.as_ref().map_or(&no_keys, |jwks| &jwks.keys);
                keys.check_member(token.expose(), &rules, groups_claim.as_deref(), now)
            };
            let outcome = pool.run(check).await?;
            if is_current || !outcome.as_ref().is_err_and(|refusal| refusal.error == TokenError::UnknownKey) {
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
    pub(crate) async fn watch(self: Arc<Self>, log_dirs: Vec<PathBuf>, clock: Clock, metrics: Arc<Metrics>) {
        let (listener, source) = (self.listener.as_str(), &self.settings.jwks);
        let failures = Lasting::new();
        loop {
            match self.reload(&log_dirs, &clock, !failures.is_failing()).await {
                Ok(()) => {
                    if let Some(lasted_seconds) = failures.ended() {
                        info!(listener, lasted_seconds, "the JWKS is available again");
                    }
                }
                Err(cause) => {
                    metrics.jwks_failures.inc();
                    if let Some(lasted_seconds) = failures.failed() {
                        let TokenKeys { age_ms, .. } = self.report(&clock);
                        let has_keys = age_ms.is_some();
                        error!(listener, jwks = %source, has_keys, age_ms, %cause, lasted_seconds, "the JWKS cannot be loaded");
                    }
                }
            }

            let interval = if source.is_file() { Duration::ZERO } else { self.settings.refresh_interval };
            let interval =
                if failures.is_failing() { jittered(interval.min(RETRY_INTERVAL), rand::random()) } else { interval };
            sleep(RELOAD_INTERVAL_MIN).await;
            // A reload is due either way.
            let _ = timeout(interval.saturating_sub(RELOAD_INTERVAL_MIN), self.reload_wanted.notified()).await;
        }
    }

    /// Copies each new JWKS to the disk until it is cancelled. It is a task of its own, so that no login waits for a disk.
    pub(crate) async fn keep_stored(self: Arc<Self>, log_dirs: Vec<PathBuf>) {
        let Some(stored) = &self.stored else { return stored_keys::discard(&self.listener, &log_dirs).await };
        let (mut loaded, failures) = (self.loaded.subscribe(), Lasting::new());
        loop {
            let jwks = loaded.borrow_and_update().jwks.clone();
            if let Some(jwks) = jwks {
                if let Err(cause) = stored.write(&log_dirs, jwks).await {
                    if let Some(lasted_seconds) = failures.failed() {
                        warn!(listener = self.listener, %cause, lasted_seconds, "the JWKS cannot be stored for the next start");
                    }
                } else if let Some(lasted_seconds) = failures.ended() {
                    info!(listener = self.listener, lasted_seconds, "the JWKS is stored again");
                }
            }
            if failures.is_failing() {
                sleep(RETRY_INTERVAL).await;
            } else if loaded.changed().await.is_err() {
                return;
            }
        }
    }

    /// A JWKS without usable keys is an error, but it still revokes the previous keys.
    ///
    /// The stored keys are used only after a failure, because the provider may have withdrawn one while the broker was down.
    async fn reload(self: &Arc<Self>, log_dirs: &[PathBuf], clock: &Clock, is_reported: bool) -> Result<(), String> {
        let (attempted_at, now, validator) = (Instant::now(), clock.bounds().latest, Arc::clone(self));
        let loading = tokio::task::spawn_blocking(move || Jwks::load(&validator.settings, now));
        let downloaded = loading.await.unwrap_or_else(|error| Err(error.to_string()));

        let previous = self.loaded.borrow().jwks.clone();
        let (jwks, outcome) = match (downloaded, &self.stored) {
            (Ok(jwks), _) => {
                jwks.log_changes(previous.as_deref(), &self.listener);
                let outcome = jwks.check_usable();
                (Some(Arc::new(jwks)), outcome)
            }
            (Err(cause), Some(stored)) if previous.is_none() => {
                (stored.read(log_dirs, clock.bounds().latest, is_reported).await, Err(cause))
            }
            (Err(cause), _) => (previous, Err(cause)),
        };
        self.loaded.send_replace(Loaded { jwks, attempted_at, failure: outcome.clone().err() });
        outcome
    }
}

impl Loaded {
    fn usable(&self) -> Option<&Jwks> {
        self.jwks.as_deref().filter(|jwks| !jwks.keys.is_empty())
    }
}

/// Holds however many tokens name unknown keys.
const RELOAD_INTERVAL_MIN: Duration = Duration::from_secs(2);
const RELOAD_WAIT_MAX: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
