//! Checks the access tokens of HTTP requests, with the rules and keys of a Kafka listener.

use std::net::SocketAddr;
use std::sync::Arc;

use thalweg_security::Secret;
use tokio::time::{Instant, sleep_until};
use tracing::warn;

use crate::api::DenialLimit;
use crate::api::caller::Caller;
use crate::api::services::Services;
use crate::config::keys;
use crate::machine::api::authorizer::Groups;
use crate::transport::crypto_pool::CryptoPool;
use crate::transport::tokens::TokenValidator;

pub struct TokenGate {
    services: Arc<Services>,
    /// `None`: the first that offers OAUTHBEARER.
    listener: Option<String>,
    pool: CryptoPool,
    log_limit: DenialLimit,
}

impl TokenGate {
    pub fn new(services: Arc<Services>, listener: Option<String>) -> TokenGate {
        TokenGate { services, listener, pool: CryptoPool::default(), log_limit: DenialLimit::default() }
    }

    pub fn is_offered(&self) -> bool {
        self.validator().is_some()
    }

    /// Without keys, even a valid token is refused.
    pub fn has_keys(&self) -> bool {
        self.validator().is_some_and(|validator| validator.has_keys())
    }

    /// Returns the user's name and groups. A failure is delayed, and audited with `port` as the listener.
    pub async fn log_in(&self, port: &str, peer: SocketAddr, token: &str) -> Option<(String, Groups)> {
        let services = &self.services;
        let refuse_at =
            Instant::now() + services.config.properties.read(keys::CONNECTION_FAILED_AUTHENTICATION_DELAY_MS);
        let cause = match self.check(token).await {
            Ok((user, groups)) => {
                services.note_http_login(port, &user, peer);
                return Some((user, groups));
            }
            Err(cause) => cause,
        };

        services.metrics.logins_failed.inc();
        if let Some(skipped_count) = self.log_limit.admit(services.clock.mono()) {
            warn!(target: "audit", event = "login_failed", %peer, listener = %port, skipped_count, cause);
        }
        sleep_until(refuse_at).await;
        None
    }

    async fn check(&self, token: &str) -> Result<(String, Groups), String> {
        let validator = self.validator().ok_or("no listener of this broker offers OAUTHBEARER")?;
        let (token, image) = (Secret::new(token.to_owned()), Arc::clone(&self.services.next_image()));
        let validated = validator.validate(&token, &image, &self.services.clock, &self.pool).await;
        let (grant, groups) = validated.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
        if grant.user == Caller::ANONYMOUS {
            return Err("the token's user is ANONYMOUS".to_owned());
        }
        Ok((grant.user, groups))
    }

    fn validator(&self) -> Option<&Arc<TokenValidator>> {
        let mut all = self.services.token_validators().iter();
        all.find(|validator| self.listener.as_ref().is_none_or(|name| *name == validator.listener))
    }
}
