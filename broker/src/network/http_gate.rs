//! Authenticates and authorizes the requests of a node's HTTP listener, with the users and ACLs of its Kafka listeners.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
use thalweg_security::Secret;
use thalweg_security::principal_rules::PrincipalRules;
use thalweg_security::sasl::{SaslMechanism, ServerExchange, ServerStep};
use thalweg_security::tls::{ServerFiles, TlsError};
use thalweg_world::Clock;
use tokio::time::{Instant, sleep_until};
use tracing::{info, warn};

use super::client_certificate;
use super::password_cache::PasswordCache;
use super::token_gate::TokenGate;
use super::users::Users;
use crate::api::caller::Caller;
use crate::api::services::Services;
use crate::api::{DenialLimit, HttpRoute};
use crate::config::exposure::Exposure;
use crate::config::{Properties, authorizer, keys};
use crate::machine::api::authorizer::Groups;
use crate::transport::certificates::Certificates;
use crate::transport::crypto_pool::CryptoPool;

/// One per secured HTTP listener.
pub struct HttpGate {
    /// `None` on a node that is only a coordinator. It checks neither passwords nor ACLs.
    services: Option<Arc<Services>>,
    certificates: Arc<Certificates>,
    principal_rules: PrincipalRules,
    /// `http.metrics.principals` and `super.users`.
    metrics_principals: BTreeSet<String>,
    failure_delay: Duration,
    tokens: Option<TokenGate>,
    /// The listener's name in the log.
    listener: &'static str,
    passwords: Arc<PasswordCache>,
    pool: CryptoPool,
    log_limit: DenialLimit,
    clock: Clock,
}

/// What a request offers as its identity.
pub enum HttpLogin {
    Password {
        user: String,
        password: Secret,
    },
    /// Verified by the TLS handshake.
    Certificate(CertificateDer<'static>),
}

#[derive(Debug)]
pub enum HttpRefusal {
    Unauthenticated,
    Denied(String),
}

impl HttpGate {
    /// # Errors
    /// The TLS files cannot be used; the operator's fault.
    pub fn new(
        properties: &Properties,
        files: ServerFiles,
        services: Option<Arc<Services>>,
    ) -> Result<HttpGate, TlsError> {
        let lists = [properties.read(keys::HTTP_METRICS_PRINCIPALS), properties.read(keys::SUPER_USERS)];
        Ok(HttpGate {
            tokens: services.clone().map(|services| TokenGate::new(services, None)),
            services,
            certificates: Certificates::load(files, None)?,
            principal_rules: properties
                .read(keys::SSL_PRINCIPAL_MAPPING_RULES)
                .parse()
                .expect("values are checked when they are set"),
            metrics_principals: lists.into_iter().flat_map(authorizer::super_users).map(str::to_owned).collect(),
            failure_delay: properties.read(keys::CONNECTION_FAILED_AUTHENTICATION_DELAY_MS),
            listener: "HTTP",
            passwords: Arc::new(PasswordCache::new()),
            pool: CryptoPool::new(1),
            log_limit: DenialLimit::default(),
            clock: Clock::real(),
        })
    }

    pub(super) fn named(self, listener: &'static str) -> HttpGate {
        HttpGate { listener, ..self }
    }

    pub fn tls(&self) -> Arc<ServerConfig> {
        self.certificates.current()
    }

    /// Makes `exposure` describe the certificates that this port uses.
    pub fn report_to(&self, exposure: &Exposure) {
        let certificates = Arc::clone(&self.certificates);
        exposure.observe(move || certificates.statuses());
    }

    /// Reloads the TLS files when they change, until it is cancelled.
    pub async fn watch_files(&self) {
        Arc::clone(&self.certificates).watch(self.listener.to_owned()).await;
    }

    /// # Errors
    /// The request must not be served.
    pub async fn admit(&self, path: &str, peer: SocketAddr, login: Option<HttpLogin>) -> Result<(), HttpRefusal> {
        self.authorize(path, peer, async { Some((self.log_in(peer, login?).await?, Groups::default())) }).await
    }

    /// As [`HttpGate::admit`], for an access token.
    ///
    /// # Errors
    /// The request must not be served.
    pub async fn admit_token(&self, path: &str, peer: SocketAddr, token: &str) -> Result<(), HttpRefusal> {
        self.authorize(path, peer, self.log_in_with_token(peer, token)).await
    }

    /// `login` runs only if the path needs one.
    async fn authorize(
        &self,
        path: &str,
        peer: SocketAddr,
        login: impl Future<Output = Option<(String, Groups)>>,
    ) -> Result<(), HttpRefusal> {
        let Some(route) = HttpRoute::of(path) else {
            return Err(self.deny(path, peer, None, "no permission covers this path".to_owned()));
        };
        if route.is_public() {
            return Ok(());
        }
        let (principal, groups) = login.await.ok_or(HttpRefusal::Unauthenticated)?;
        let outcome = match &self.services {
            _ if path.starts_with("/metrics") && self.metrics_principals.contains(&principal) => Ok(()),
            Some(services) => route.authorize(services, &principal, &groups, peer.ip().to_canonical()),
            None => Err(format!("on a node without a broker, {principal} must be in http.metrics.principals")),
        };
        outcome.map_err(|reason| self.deny(path, peer, Some(&principal), reason))
    }

    /// Audits a failed TLS handshake or login. `principal` is the client's claim.
    pub fn login_failed(&self, peer: SocketAddr, principal: Option<&str>, cause: &str) {
        if let Some(services) = &self.services {
            services.metrics.logins_failed.inc();
        }
        if let Some(skipped_count) = self.log_limit.admit(self.clock.mono()) {
            let principal = principal.map(shortened);
            warn!(target: "audit", event = "login_failed", principal, %peer, listener = %self.listener, skipped_count, cause);
        }
    }

    /// Returns the principal. A failure is audited and delayed.
    pub(super) async fn log_in(&self, peer: SocketAddr, login: HttpLogin) -> Option<String> {
        let refuse_at = Instant::now() + self.failure_delay;
        let (outcome, user) = match login {
            HttpLogin::Password { user, password } => (self.check_password(&user, &password).await, Some(user)),
            HttpLogin::Certificate(certificate) => {
                (Ok(()), client_certificate::subject(&certificate).and_then(|name| self.principal_rules.user(&name)))
            }
        };
        let user = user.filter(|user| user != Caller::ANONYMOUS);
        if let (Ok(()), Some(user), Some(services)) = (&outcome, &user, &self.services) {
            services.note_http_login(self.listener, user, peer);
        }
        let principal = user.map(|user| format!("User:{user}"));
        let cause = match outcome {
            Ok(()) if principal.is_some() => return principal,
            Ok(()) => "the name is ANONYMOUS, or ssl.principal.mapping.rules gives none".to_owned(),
            Err(cause) => cause,
        };
        self.login_failed(peer, principal.as_deref(), &cause);
        sleep_until(refuse_at).await;
        None
    }

    /// As [`HttpGate::log_in`], with the user's groups.
    pub(super) async fn log_in_with_token(&self, peer: SocketAddr, token: &str) -> Option<(String, Groups)> {
        let Some(tokens) = &self.tokens else {
            self.login_failed(peer, None, "a node without a broker accepts only client certificates");
            return None;
        };
        let (user, groups) = tokens.log_in(self.listener, peer, token).await?;
        Some((format!("User:{user}"), groups))
    }

    async fn check_password(&self, user: &str, password: &Secret) -> Result<(), String> {
        let services = self.services.as_ref().ok_or("a node without a broker accepts only client certificates")?;
        let image = Arc::clone(&services.next_image());
        let token = format!("\0{user}\0{}", password.expose());
        let mut exchange = ServerExchange::new(SaslMechanism::Plain, String::new());
        let step = exchange.step(token.as_bytes(), &Users::stored(&image));
        let attempt = self.passwords.attempt(&Users::stored(&image), user, token.as_bytes());
        drop(image);
        let Ok(ServerStep::Check(check)) = step else { return Err("malformed credentials".to_owned()) };
        let checked = self.passwords.check(attempt, check, &self.pool).await.map_err(|error| error.to_string())?;
        checked.map_err(|error| error.to_string())
    }

    fn deny(&self, path: &str, peer: SocketAddr, principal: Option<&str>, reason: String) -> HttpRefusal {
        if let Some(skipped_count) = self.log_limit.admit(self.clock.mono()) {
            let path = shortened(path);
            info!(target: "audit", event = "denied", principal, %peer, listener = %self.listener, path, reason, skipped_count);
        }
        HttpRefusal::Denied(reason)
    }
}

fn shortened(text: &str) -> &str {
    text.char_indices().nth(LOGGED_CHARS_MAX).map_or(text, |(end, _)| &text[..end])
}

const LOGGED_CHARS_MAX: usize = 512;
