//! The protocol of each listener, and its TLS and SASL settings.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use thalweg_security::principal_rules::PrincipalRules;
use thalweg_security::sasl::SaslMechanism;
use thalweg_security::stores::Passwords;
use thalweg_security::tls::{Identity, ServerFiles};

use thalweg_proto::v1::BrokerAccess;

use super::connections::{COUNT, RATE};
use super::key::{Key, Text};
use super::{BrokerConfig, ListenerConfig, Properties, authorizer, jaas, keys};

/// Kafka's `security.protocol`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Plaintext,
    Ssl,
    SaslPlaintext,
    SaslSsl,
}

/// The settings of a listener that is not PLAINTEXT.
#[derive(Debug)]
pub(crate) struct ListenerSecurity {
    pub protocol: Protocol,
    pub tls: Option<ServerFiles>,
    pub store_passwords: Passwords,
    pub principal_rules: PrincipalRules,
    /// Empty without SASL.
    pub mechanisms: Vec<SaslMechanism>,
    pub session_lifetime: Option<Duration>,
    pub login_timeout: Duration,
    pub failure_delay: Duration,
    pub login_frame_bytes_max: usize,
}

impl Protocol {
    /// By `listener.security.protocol.map`, else by the listener's name, else PLAINTEXT. Case is ignored.
    pub fn of(properties: &Properties, listener: &str) -> Protocol {
        Protocol::stated(properties, listener).unwrap_or(Protocol::Plaintext)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Protocol::Plaintext => "PLAINTEXT",
            Protocol::Ssl => "SSL",
            Protocol::SaslPlaintext => "SASL_PLAINTEXT",
            Protocol::SaslSsl => "SASL_SSL",
        }
    }

    pub(super) fn stated(properties: &Properties, listener: &str) -> Option<Protocol> {
        let map = protocol_map(properties.read(keys::LISTENER_SECURITY_PROTOCOL_MAP))
            .expect("values are checked when they are set");
        map.get(&listener.to_ascii_uppercase()).copied().or(Protocol::from_name(listener))
    }

    fn from_name(name: &str) -> Option<Protocol> {
        let all = [Protocol::Plaintext, Protocol::Ssl, Protocol::SaslPlaintext, Protocol::SaslSsl];
        all.into_iter().find(|protocol| protocol.name().eq_ignore_ascii_case(name))
    }

    pub fn has_tls(self) -> bool {
        matches!(self, Protocol::Ssl | Protocol::SaslSsl)
    }

    pub fn has_sasl(self) -> bool {
        matches!(self, Protocol::SaslPlaintext | Protocol::SaslSsl)
    }

    /// Whether a listener of this protocol reads `key`, one of [`is_per_listener`].
    fn uses(self, key: &str, is_prefixed: bool) -> bool {
        match key {
            COUNT | RATE => true,
            // KIP-684.
            CLIENT_AUTH if !is_prefixed => self == Protocol::Ssl,
            MAPPING_RULES => self == Protocol::Ssl,
            _ if key.starts_with("ssl.") => self.has_tls(),
            _ => self.has_sasl(),
        }
    }
}

impl ListenerSecurity {
    /// `None` for PLAINTEXT.
    ///
    /// # Errors
    /// The settings are incomplete or cannot work; says how to fix them.
    pub(crate) fn of(config: &BrokerConfig, listener: &str) -> Result<Option<ListenerSecurity>, String> {
        let is_mapped = !config.properties.read(keys::LISTENER_SECURITY_PROTOCOL_MAP).is_empty();
        let protocol = match Protocol::stated(&config.properties, listener) {
            // A typing error in the map must not leave a listener open.
            None if is_mapped => return Err(format!("{PROTOCOL_MAP} does not name it; add {listener}:PROTOCOL")),
            None | Some(Protocol::Plaintext) => return Ok(None),
            Some(protocol) => protocol,
        };
        let is_first = config.listeners.first().is_some_and(|first| first.name == listener);
        if let Some(obstacle) = replication_obstacle(config).filter(|_| is_first && !config.properties.is_alone) {
            return Err(obstacle);
        }
        let properties = &config.properties.of_listener(listener);
        let client_auth = client_auth(&config.properties, listener);
        Ok(Some(ListenerSecurity {
            protocol,
            tls: protocol.has_tls().then(|| server_files(properties, &client_auth)).transpose()?,
            store_passwords: store_passwords(properties, listener),
            principal_rules: properties.read(keys::SSL_PRINCIPAL_MAPPING_RULES).parse()?,
            mechanisms: if protocol.has_sasl() {
                mechanisms(properties.read(keys::SASL_ENABLED_MECHANISMS))?
            } else {
                Vec::new()
            },
            session_lifetime: Some(properties.read(keys::CONNECTIONS_MAX_REAUTH_MS))
                .filter(|lifetime| !lifetime.is_zero()),
            login_timeout: properties.read(keys::CONNECTION_AUTHENTICATION_TIMEOUT_MS),
            failure_delay: properties.read(keys::CONNECTION_FAILED_AUTHENTICATION_DELAY_MS),
            login_frame_bytes_max: properties.read(keys::SASL_SERVER_MAX_RECEIVE_SIZE),
        }))
    }
}

/// Why no other broker can replicate from this one, with the remedy.
pub(crate) fn replication_obstacle(config: &BrokerConfig) -> Option<String> {
    let protocol = Protocol::of(&config.properties, &config.listeners.first()?.name);
    (protocol != Protocol::Plaintext && !requires_node_identity(&config.properties)).then(|| {
        format!(
            "brokers cannot replicate over {} without node.authentication=required; set node.tls.dir \
             (docs/operate/certificates.md), or add a PLAINTEXT listener on a private address (for a single node, \
             PLAINTEXT://127.0.0.1:PORT) as the inter-broker listener",
            protocol.name()
        )
    })
}

/// The users that `sasl.jaas.config` gives to a listener for one mechanism. A key that names no mechanism is for PLAIN.
pub(crate) fn configured_users(properties: &Properties, listener: &str, mechanism: SaslMechanism) -> jaas::Users {
    let value = |prefix: Option<&str>| properties.secret(prefix, keys::SASL_JAAS_CONFIG);
    let general = value(Some(listener)).or(value(None)).filter(|_| mechanism == SaslMechanism::Plain);
    let chosen = value(Some(&format!("{listener}.{mechanism}"))).or(general);
    chosen.map(|text| jaas::users_in(text.expose()).expect("values are checked when they are set")).unwrap_or_default()
}

/// Whether the settings give `user` a login on any listener.
pub(crate) fn has_configured_user(config: &BrokerConfig, user: &str) -> bool {
    config.listeners.iter().any(|listener| {
        let has_user = |one| configured_users(&config.properties, &listener.name, one).contains_key(user);
        offered_mechanisms(&config.properties, &listener.name).into_iter().any(has_user)
    })
}

/// Whether the value of a property may have a password.
pub(crate) fn is_secret(key: &str) -> bool {
    let passwords = [
        keys::SSL_KEY_PASSWORD,
        keys::SSL_KEYSTORE_PASSWORD,
        keys::SSL_TRUSTSTORE_PASSWORD,
        // A node that has users does not open this file, so it runs with a password in the place of the path.
        keys::SECURITY_BOOTSTRAP_PASSWORD_FILE,
    ];
    key == JAAS || passwords.iter().any(|password| password.name() == key)
}

/// The node replaces `auto` with the mode in effect before it starts the broker.
pub(crate) fn requires_node_identity(properties: &Properties) -> bool {
    properties.read(keys::NODE_AUTHENTICATION).eq_ignore_ascii_case("required")
}

/// Whether every client of a listener must log in or present a certificate.
pub fn authenticates(properties: &Properties, listener: &str) -> bool {
    let protocol = Protocol::of(properties, listener);
    protocol.has_sasl() || (protocol.has_tls() && client_auth(properties, listener) == "required")
}

/// Whether a client of a listener can get its principal from a certificate.
pub(crate) fn takes_certificates(properties: &Properties, listener: &str) -> bool {
    Protocol::of(properties, listener) == Protocol::Ssl && client_auth(properties, listener) != "none"
}

/// Whether a listener has logins, and the node has neither an identity nor `node.authentication=off`.
pub fn lacks_node_choice(properties: &Properties, listeners: &[ListenerConfig]) -> bool {
    properties.read(keys::NODE_AUTHENTICATION).eq_ignore_ascii_case("auto")
        && listeners.iter().any(|listener| authenticates(properties, &listener.name))
}

/// The summary by which the coordinators refuse a new broker that would open a secured cluster.
pub fn access(properties: &Properties, listeners: &[ListenerConfig]) -> BrokerAccess {
    BrokerAccess {
        has_authorizer: authorizer::stated(properties),
        requires_login: listeners.iter().all(|listener| authenticates(properties, &listener.name)),
        is_private: properties.is_private,
        lacks_node_choice: !properties.is_private && lacks_node_choice(properties, listeners),
        opens_without_acls: authorizer::is_enabled(properties) && properties.read(keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND),
    }
}

impl BrokerConfig {
    pub(crate) fn access(&self) -> BrokerAccess {
        access(&self.properties, &self.listeners)
    }
}

/// The settings of listeners that were given and that no listener reads.
pub(crate) fn unused_settings(config: &BrokerConfig) -> Vec<String> {
    let properties = &config.properties;
    let is_used = |only: Option<&str>, key: &str| {
        let mut names = config.listeners.iter().map(|listener| &listener.name);
        if key == JAAS {
            return names.any(|name| reads_jaas(properties, name, only));
        }
        let mut names = names.filter(|name| only.is_none_or(|only| only.eq_ignore_ascii_case(name)));
        let needs_client_auth = key == MAPPING_RULES || key.starts_with("ssl.truststore.");
        names.any(|name| {
            Protocol::of(properties, name).uses(key, only.is_some())
                && (!needs_client_auth || client_auth(properties, name) != "none")
                && (!key.starts_with(super::oauth::PREFIX) || offers_oauth(properties, name))
        })
    };
    let unused = properties.given_keys().filter(|(only, key)| is_per_listener(key) && !is_used(*only, key));
    unused.map(|(only, key)| only.map_or(key.to_owned(), |name| format!("listener.name.{name}.{key}"))).collect()
}

/// `max.connections.per.ip.overrides`.
pub(crate) fn connection_overrides(properties: &Properties) -> BTreeMap<IpAddr, usize> {
    overrides(properties.read(keys::MAX_CONNECTIONS_PER_IP_OVERRIDES)).expect("values are checked when they are set")
}

/// Whether `listener.name.NAME.` may stand before a key.
pub(super) fn is_per_listener(key: &str) -> bool {
    key.starts_with("ssl.") || key.starts_with("sasl.") || [REAUTH, COUNT, RATE].contains(&key)
}

/// Checks the syntax of this module's properties. The error is what was expected.
pub(super) fn check(key: &str, value: &str) -> Result<(), String> {
    let one_of = |words: &[&str]| {
        if words.iter().any(|word| word.eq_ignore_ascii_case(value)) { Ok(()) } else { Err(words.join(" or ")) }
    };
    match key {
        PROTOCOL_MAP => protocol_map(value).map(drop),
        MECHANISMS => mechanisms(value).map(drop),
        OVERRIDES => overrides(value).map(drop),
        MAPPING_RULES => value.parse::<PrincipalRules>().map(drop).map_err(|cause| format!("valid rules ({cause})")),
        NODE_AUTHENTICATION => one_of(&["auto", "off", "optional", "required"]),
        CLIENT_AUTH => one_of(&["none", "requested", "required"]),
        "ssl.keystore.type" | "ssl.truststore.type" => one_of(&["PEM", "JKS", "PKCS12"]),
        JAAS => jaas::users_in(value)
            .map(drop)
            .map_err(|cause| format!("PlainLoginModule required user_NAME=\"PASSWORD\" ...; ({cause})")),
        _ => Ok(()),
    }
}

fn offers_oauth(properties: &Properties, listener: &str) -> bool {
    offered_mechanisms(properties, listener).contains(&SaslMechanism::OAuthBearer)
}

/// Whether a listener has a use for the `sasl.jaas.config` with `prefix` after `listener.name.`.
fn reads_jaas(properties: &Properties, listener: &str, prefix: Option<&str>) -> bool {
    offered_mechanisms(properties, listener).into_iter().any(|mechanism| match prefix {
        _ if mechanism == SaslMechanism::OAuthBearer => false,
        Some(prefix) if !prefix.eq_ignore_ascii_case(listener) => {
            prefix.eq_ignore_ascii_case(&format!("{listener}.{mechanism}"))
        }
        Some(_) | None => {
            let own = properties.secret(Some(&format!("{listener}.{mechanism}")), keys::SASL_JAAS_CONFIG);
            mechanism == SaslMechanism::Plain && own.is_none()
        }
    })
}

fn offered_mechanisms(properties: &Properties, listener: &str) -> Vec<SaslMechanism> {
    let listed = mechanisms(properties.of_listener(listener).read(keys::SASL_ENABLED_MECHANISMS));
    listed.ok().filter(|_| Protocol::of(properties, listener).has_sasl()).unwrap_or_default()
}

fn store_passwords(properties: &Properties, listener: &str) -> Passwords {
    let password = |key| {
        let given = properties.secret(Some(listener), key).or(properties.secret(None, key));
        given.filter(|password| !password.expose().is_empty()).cloned()
    };
    Passwords {
        trust_store: password(keys::SSL_TRUSTSTORE_PASSWORD),
        key_store: password(keys::SSL_KEYSTORE_PASSWORD),
        key: password(keys::SSL_KEY_PASSWORD),
    }
}

pub(super) fn client_auth(properties: &Properties, listener: &str) -> String {
    let is_own = |only: Option<&str>| only.is_some_and(|only| only.eq_ignore_ascii_case(listener));
    let is_prefixed = properties.given_keys().any(|(only, key)| key == CLIENT_AUTH && is_own(only));
    match Protocol::of(properties, listener).uses(CLIENT_AUTH, is_prefixed) {
        true => properties.of_listener(listener).read(keys::SSL_CLIENT_AUTH).to_ascii_lowercase(),
        false => "none".to_owned(),
    }
}

fn server_files(properties: &Properties, client_auth: &str) -> Result<ServerFiles, String> {
    let path = |key: Key<Text>| Some(properties.read(key)).filter(|path| !path.is_empty()).map(PathBuf::from);
    let certificate = path(keys::SSL_KEYSTORE_LOCATION).ok_or(
        "TLS needs a certificate; set ssl.keystore.location to its key store or PEM file, and ssl.key.location if the key is in another",
    )?;
    let key = path(keys::SSL_KEY_LOCATION).unwrap_or_else(|| certificate.clone());
    let client_ca = path(keys::SSL_TRUSTSTORE_LOCATION)
        .ok_or("ssl.client.auth needs the clients' CA; set ssl.truststore.location to its trust store or PEM file");
    Ok(ServerFiles {
        identity: Identity { certificate, key },
        client_ca: (client_auth != "none").then_some(client_ca).transpose()?,
        requires_client_certificate: client_auth == "required",
    })
}

fn protocol_map(value: &str) -> Result<BTreeMap<String, Protocol>, String> {
    let mut map = BTreeMap::new();
    for item in items(value) {
        let pair = item
            .split_once(':')
            .and_then(|(name, protocol)| Some((name.trim(), Protocol::from_name(protocol.trim())?)));
        let (name, protocol) = pair.ok_or("a list of NAME:PROTOCOL with PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")?;
        if Protocol::from_name(name).is_some_and(|named| named != Protocol::Plaintext && named != protocol) {
            return Err(format!("{name} to keep the protocol of its name"));
        }
        if map.insert(name.to_ascii_uppercase(), protocol).is_some() {
            return Err(format!("{name} only once"));
        }
    }
    Ok(map)
}

fn mechanisms(value: &str) -> Result<Vec<SaslMechanism>, String> {
    let parsed: Option<Vec<SaslMechanism>> = items(value).map(|item| item.parse().ok()).collect();
    parsed
        .filter(|list| !list.is_empty())
        .ok_or_else(|| "a list of SCRAM-SHA-256, SCRAM-SHA-512, PLAIN and OAUTHBEARER".to_owned())
}

fn overrides(value: &str) -> Result<BTreeMap<IpAddr, usize>, String> {
    let pair = |item: &str| {
        let (address, count) = item.rsplit_once(':')?;
        Some((address.trim_matches(['[', ']']).parse::<IpAddr>().ok()?.to_canonical(), count.parse::<usize>().ok()?))
    };
    items(value).map(pair).collect::<Option<_>>().ok_or_else(|| "a list of IP:COUNT, such as 10.0.0.7:200".to_owned())
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

const PROTOCOL_MAP: &str = keys::LISTENER_SECURITY_PROTOCOL_MAP.name();
const NODE_AUTHENTICATION: &str = keys::NODE_AUTHENTICATION.name();
const MECHANISMS: &str = keys::SASL_ENABLED_MECHANISMS.name();
const JAAS: &str = keys::SASL_JAAS_CONFIG.name();
const MAPPING_RULES: &str = keys::SSL_PRINCIPAL_MAPPING_RULES.name();
const CLIENT_AUTH: &str = keys::SSL_CLIENT_AUTH.name();
const REAUTH: &str = keys::CONNECTIONS_MAX_REAUTH_MS.name();
const OVERRIDES: &str = keys::MAX_CONNECTIONS_PER_IP_OVERRIDES.name();
