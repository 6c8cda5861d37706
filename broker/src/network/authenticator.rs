//! The authentication state that all logins on one secured listener share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_security::sasl::SaslMechanism;
use thalweg_security::scram::Mechanism;
use tracing::warn;

use super::limits::ConnectionLimits;
use super::password_cache::PasswordCache;
use super::users::ConfiguredUsers;
use crate::api::DenialLimit;
use crate::config::oauth::OAuthSettings;
use crate::config::security::{ListenerSecurity, Protocol, authenticates, configured_users, takes_certificates};
use crate::config::{BrokerConfig, authorizer, connections, keys};
use crate::machine::network::reserved_names::ReservedNames;
use crate::transport::certificates::Certificates;
use crate::transport::crypto_pool::CryptoPool;
use crate::transport::open_files;
use crate::transport::tokens::TokenValidator;

#[derive(Debug)]
pub(crate) struct Authenticator {
    pub settings: ListenerSecurity,
    pub certificates: Option<Arc<Certificates>>,
    /// `Some` if the listener offers OAUTHBEARER.
    pub tokens: Option<Arc<TokenValidator>>,
    pub pool: CryptoPool,
    pub(super) users: ConfiguredUsers,
    pub(super) passwords: Arc<PasswordCache>,
    /// Counts the connections that have not logged in yet.
    pub pending: Arc<ConnectionLimits>,
    /// For the audit lines that a stranger can cause.
    pub log_limit: DenialLimit,
}

impl Authenticator {
    /// `None` for a PLAINTEXT listener.
    ///
    /// # Errors
    /// The listener cannot speak its protocol; says how to fix that.
    pub(super) fn new(
        config: &BrokerConfig,
        listener: &str,
        pool: &CryptoPool,
    ) -> Result<Option<Arc<Authenticator>>, String> {
        let Some(settings) = ListenerSecurity::of(config, listener)? else { return Ok(None) };
        let load = |files| Certificates::load(files, Some(settings.store_passwords.clone()));
        let certificates = settings.tls.clone().map(load).transpose().map_err(|error| error.to_string())?;
        if certificates.is_none() && settings.mechanisms.contains(&SaslMechanism::Plain) {
            warn!(listener, "PLAIN without TLS sends passwords unencrypted; use SASL_SSL");
        }
        let validator = || {
            TokenValidator::new(
                OAuthSettings::of(&config.properties, listener)?,
                reserved_names(config, listener),
                listener,
            )
        };
        let tokens = settings.mechanisms.contains(&SaslMechanism::OAuthBearer).then(validator).transpose()?;
        if certificates.is_none() && tokens.is_some() {
            warn!(listener, "OAUTHBEARER without TLS sends access tokens unencrypted; use SASL_SSL");
        }
        if !authorizer::is_enabled(&config.properties) {
            warn!(listener, "every admitted client has full access; set authorizer.enable=true to enforce ACLs");
        }
        let mut super_users = authorizer::super_users(config.properties.read(keys::SUPER_USERS));
        if !authenticates(&config.properties, listener) && super_users.any(|user| user == "User:ANONYMOUS") {
            warn!(listener, "clients without a certificate are super users; remove User:ANONYMOUS from super.users");
        }
        // Strangers must leave connections for users, and one address must leave logins for the others.
        let connections_max = config.properties.read(keys::MAX_CONNECTIONS).min(open_files::for_connections());
        let protocols = config.listeners.iter().map(|listener| Protocol::of(&config.properties, &listener.name));
        let secured_count = protocols.filter(|protocol| *protocol != Protocol::Plaintext).count().max(1);
        let own_max =
            connections::of_listener(&config.properties, listener, keys::MAX_CONNECTIONS).unwrap_or(usize::MAX);
        let pending_max = (own_max.min(connections_max / secured_count) / 2).clamp(PENDING_MIN, PENDING_MAX);
        let pending = ConnectionLimits::new(pending_max, pending_max / 2, BTreeMap::new());
        Ok(Some(Arc::new(Authenticator {
            users: ConfiguredUsers::new(&config.properties, listener, &settings.mechanisms),
            settings,
            certificates,
            tokens,
            pool: pool.clone(),
            passwords: Arc::new(PasswordCache::new()),
            pending,
            log_limit: DenialLimit::default(),
        })))
    }
}

fn reserved_names(config: &BrokerConfig, listener: &str) -> Option<ReservedNames> {
    let properties = &config.properties;
    if properties.of_listener(listener).read(keys::SASL_OAUTHBEARER_ALLOW_RESERVED_NAMES) {
        return None;
    }
    let lists = [properties.read(keys::SUPER_USERS), properties.read(keys::HTTP_METRICS_PRINCIPALS)];
    let privileged = lists.into_iter().flat_map(authorizer::super_users).filter_map(|one| one.strip_prefix("User:"));
    let mut names = ReservedNames {
        privileged: privileged.map(str::to_owned).collect(),
        configured: BTreeSet::new(),
        has_certificate_logins: config.listeners.iter().any(|any| takes_certificates(properties, &any.name)),
    };
    for mechanism in Mechanism::ALL.map(SaslMechanism::Scram).into_iter().chain([SaslMechanism::Plain]) {
        let users = config.listeners.iter().flat_map(|any| configured_users(properties, &any.name, mechanism));
        names.configured.extend(users.map(|(name, _)| name));
    }
    Some(names)
}

const PENDING_MIN: usize = 8;
const PENDING_MAX: usize = 4_096;
