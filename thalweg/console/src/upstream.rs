//! The Kafka listener that the console connects to. It never presents the node's own credentials.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use axum::http::StatusCode;
use thalweg_broker::config::security::{Protocol, authenticates};
use thalweg_broker::{Advertised, Broker, Groups, Services, TokenGate};
use thalweg_client::{
    Client, ClientConfig, ClientError, ConnectionFault, ErrorCode, SaslMechanism, ScramMechanism, Security,
};
use thalweg_coordinator::Coordinator;
use thalweg_proto::v1::Endpoint;
use thalweg_world::net::own_address;

use super::Settings;
use super::error::{ApiError, Result};

pub(crate) enum Upstream {
    Own(OwnListener),
    /// On a node without a broker: the endpoints of each live broker.
    Registered(Box<dyn Fn() -> Vec<Vec<Endpoint>> + Send + Sync>),
    /// Clients authenticate by certificate only.
    NoLogin,
}

pub(crate) struct OwnListener {
    services: Arc<Services>,
    tokens: Box<TokenGate>,
    bound: SocketAddr,
    advertised: Option<Advertised>,
    has_tls: bool,
    has_sasl: bool,
    ca: Option<PathBuf>,
}

/// A user whose password or access token a broker has accepted.
#[derive(Clone)]
pub(crate) struct Login {
    pub user: String,
    /// `None` after a login by password.
    pub groups: Option<Groups>,
    pub mechanism: SaslMechanism,
    pub security: Security,
    /// False once this node knows that the password was changed or the user was deleted.
    pub is_current: Arc<dyn Fn() -> bool + Send + Sync>,
}

impl Upstream {
    /// # Errors
    /// The settings name a listener or a CA that does not exist.
    pub(crate) fn of_broker(settings: &Settings, broker: &Broker) -> anyhow::Result<Upstream> {
        let services = broker.services();
        let properties = &services.config.properties;
        let listeners = || services.config.listeners.iter().zip(broker.local_addrs());
        let with = |protocol| listeners().find(|(listener, _)| Protocol::of(properties, &listener.name) == protocol);
        let is_open = !listeners().any(|(listener, _)| authenticates(properties, &listener.name));
        let chosen = match &settings.listener {
            Some(name) => Some(
                listeners()
                    .find(|(listener, _)| listener.name.eq_ignore_ascii_case(name))
                    .with_context(|| format!("console.listener is {name}, but no Kafka listener has that name"))?,
            ),
            None if is_open => listeners().next(),
            None => with(Protocol::SaslSsl).or_else(|| with(Protocol::SaslPlaintext)),
        };
        let Some((listener, bound)) = chosen else { return Ok(Upstream::NoLogin) };
        let protocol = Protocol::of(properties, &listener.name);
        let has_tls = matches!(protocol, Protocol::Ssl | Protocol::SaslSsl);
        if let Some(ca) = &settings.ca {
            anyhow::ensure!(has_tls, "console.ca is set, but listener {} has no TLS; remove it", listener.name);
            Security::default().tls(Some(ca), None).context("console.ca")?;
        }

        Ok(Upstream::Own(OwnListener {
            services: Arc::clone(services),
            tokens: Box::new(TokenGate::new(Arc::clone(services), Some(listener.name.to_string()))),
            bound: *bound,
            advertised: listener.advertised.clone(),
            has_tls,
            has_sasl: matches!(protocol, Protocol::SaslPlaintext | Protocol::SaslSsl),
            ca: settings.ca.clone().or_else(|| settings.default_ca.clone()),
        }))
    }

    pub(crate) fn of_coordinator(coordinator: &Coordinator) -> Upstream {
        let shared = Arc::downgrade(coordinator.shared());
        Upstream::Registered(Box::new(move || {
            let Some(shared) = shared.upgrade() else { return Vec::new() };
            let machine = shared.machine();
            let live = machine.state().brokers().filter(|(_, broker)| !broker.fenced);
            live.map(|(_, broker)| broker.endpoints.clone()).collect()
        }))
    }

    pub(crate) fn needs_login(&self) -> bool {
        self.own().is_some_and(|own| own.has_sasl)
    }

    pub(crate) fn takes_tokens(&self) -> bool {
        self.own().is_some_and(|own| own.tokens.is_offered())
    }

    /// `None` if the token is refused, which is audited.
    ///
    /// # Errors
    /// The broker cannot judge the token now.
    pub(crate) async fn log_in_with_token(&self, peer: SocketAddr, token: &str) -> Result<Option<Login>> {
        let Some(OwnListener { tokens, .. }) = self.own() else { return Ok(None) };
        let Some((user, groups)) = tokens.log_in("console", peer, token).await else {
            let message = "this node has no keys of the identity provider; see `thalweg cluster health`";
            return if tokens.has_keys() { Ok(None) } else { Err(ApiError::unavailable(message)) };
        };
        let mechanism = SaslMechanism::OAuthBearer;
        let security = self.transport()?.sasl(mechanism, &user, token);
        Ok(Some(Login { user, groups: Some(groups), mechanism, security, is_current: Arc::new(|| true) }))
    }

    pub(crate) async fn log_in(&self, user: &str, password: &str) -> Result<(Login, Client)> {
        match self.try_mechanisms(user, password).await? {
            // The password changed meanwhile, and the broker may have checked either one.
            (login, _) if !(login.is_current)() => self.try_mechanisms(user, password).await,
            accepted => Ok(accepted),
        }
    }

    /// Tries each mechanism, because a user may have a credential for only one.
    async fn try_mechanisms(&self, user: &str, password: &str) -> Result<(Login, Client)> {
        let is_current = self.own().ok_or_else(|| ApiError::unavailable(USE_BROKER))?.services.watch_password(user);
        let (addresses, transport) = (self.addresses()?, self.transport()?);
        let mut is_refused = false;
        let scram = [ScramMechanism::Sha256, ScramMechanism::Sha512].map(SaslMechanism::Scram);
        for mechanism in scram.into_iter().chain([SaslMechanism::Plain]) {
            if is_refused && mechanism == SaslMechanism::Plain {
                break;
            }
            let security = transport.clone().sasl(mechanism, user, password);
            match self.dial(&addresses, security.clone()).await {
                Ok(client) => {
                    return Ok((
                        Login { user: user.to_owned(), groups: None, mechanism, security, is_current },
                        client,
                    ));
                }
                Err(error) if error.code() == Some(ErrorCode::SaslAuthenticationFailed) => is_refused = true,
                Err(error) if error.code() == Some(ErrorCode::UnsupportedSaslMechanism) => {}
                Err(error) => return Err(self.explain(error)),
            }
        }
        Err(match is_refused {
            true => ApiError::new(StatusCode::UNAUTHORIZED, "wrong user name or password"),
            false => ApiError::unavailable(NO_LOGIN),
        })
    }

    pub(crate) async fn connect(&self, login: Option<&Login>) -> Result<Client> {
        let security = login.map_or_else(|| self.transport(), |login| Ok(login.security.clone()))?;
        let client = self.dial(&self.addresses()?, security).await.map_err(|error| self.explain(error))?;
        // Without a broker, `check_peer` cannot read the ACLs.
        if self.own().is_none() {
            match client.admin().acls(&Default::default()).await {
                Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => {}
                Err(error) if error.code() != Some(ErrorCode::ClusterAuthorizationFailed) => return Err(error.into()),
                _ => return Err(ApiError::forbidden(format!("the cluster uses ACLs; {USE_BROKER}"))),
            }
        }
        Ok(client)
    }

    /// # Errors
    /// The user would gain rights, because brokers see this node's address and not `peer`.
    pub(crate) fn check_peer(&self, login: Option<&Login>, peer: IpAddr) -> Result<()> {
        let principal = format!("User:{}", login.map_or("ANONYMOUS", |login| &login.user));
        let groups = login.and_then(|login| login.groups.clone()).unwrap_or_default();
        if self.own().is_some_and(|own| own.services.proxy_would_widen_access(&principal, &groups, peer)) {
            return Err(ApiError::forbidden(format!(
                "the ACLs of {principal} allow less from {peer} than from this node; use the command line"
            )));
        }
        Ok(())
    }

    /// The flags with which a command reaches the same listener. `host` is the browser's name for this machine.
    pub(crate) fn flags(&self, login: Option<&Login>, host: &str) -> Result<Vec<(&'static str, String)>> {
        let Some(own) = self.own() else { return Ok(vec![("-b", self.addresses()?)]) };
        let address = match &own.advertised {
            Some(advertised) => advertised.to_string(),
            None if own.bound.ip().is_unspecified() => format!("{host}:{}", own.bound.port()),
            None => own.bound.to_string(),
        };
        let mut flags = vec![("-b", address)];
        // The path of this node's CA means nothing where the command is pasted. THALWEG_TLS_CA supplies it there.
        if own.has_tls {
            flags.push(("--tls", String::new()));
        }
        if login.is_some_and(|login| login.groups.is_some()) {
            flags.push(("--oauth-token-file", "TOKEN_FILE".to_owned()));
        } else if let Some(login) = login {
            flags.push(("--sasl-user", login.user.clone()));
            if login.mechanism != SaslMechanism::Scram(ScramMechanism::Sha256) {
                flags.push(("--sasl-mechanism", login.mechanism.name().to_owned()));
            }
        }
        Ok(flags)
    }

    /// # Errors
    /// This node has no listener that the console may use.
    pub(crate) fn addresses(&self) -> Result<String> {
        let brokers = match self {
            Upstream::NoLogin => return Err(ApiError::unavailable(NO_LOGIN)),
            // The certificate lists the advertised name.
            Upstream::Own(OwnListener { has_tls: true, advertised: Some(name), .. }) => return Ok(name.to_string()),
            Upstream::Own(own) => return Ok(own_address(own.bound).to_string()),
            Upstream::Registered(brokers) => brokers(),
        };
        // With several listeners, a private one without a login may stand beside a secured one.
        if brokers.iter().any(|all| all.iter().any(|endpoint| endpoint.listener != all[0].listener)) {
            return Err(ApiError::unavailable(format!("the brokers have several listeners; {USE_BROKER}")));
        }
        let address = |endpoints: &Vec<Endpoint>| {
            let first = endpoints.first()?;
            Some(Advertised { host: first.host.clone(), port: first.port.try_into().ok()? }.to_string())
        };
        match brokers.iter().filter_map(address).collect::<Vec<_>>().join(",") {
            addresses if addresses.is_empty() => Err(ApiError::unavailable("no broker is running; start one")),
            addresses => Ok(addresses),
        }
    }

    async fn dial(&self, addresses: &str, security: Security) -> thalweg_client::Result<Client> {
        let mut config = ClientConfig::new(addresses).client_id(CLIENT_ID).request_timeout(REQUEST_TIMEOUT);
        config.connect_timeout = CONNECT_TIMEOUT;
        let client = Client::connect_secure(config, security).await?;
        // In a container, the advertised address may be reachable only from outside.
        if let Some(own) = self.own().filter(|own| !own.has_tls) {
            client.set_broker_address(own.services.node_id(), own_address(own.bound).to_string());
        }
        Ok(client)
    }

    fn transport(&self) -> Result<Security> {
        let Some(own) = self.own().filter(|own| own.has_tls) else { return Ok(Security::default()) };
        Ok(Security::default().tls(own.ca.as_deref(), None)?)
    }

    fn explain(&self, error: ClientError) -> ApiError {
        let remedy = match self.own() {
            _ if error.code().is_some() => return error.into(),
            None => USE_BROKER,
            Some(_) if matches!(error.connection_fault(), Some(ConnectionFault::Certificate(_))) => {
                "start the node with --console-ca FILE"
            }
            Some(_) => "see /health/ready and the node's log",
        };
        ApiError::unavailable(format!("{error}; {remedy}"))
    }

    fn own(&self) -> Option<&OwnListener> {
        if let Upstream::Own(own) = self { Some(own) } else { None }
    }
}

pub(crate) const CLIENT_ID: &str = thalweg_admin::clients::CONSOLE_CLIENT_ID;
const NO_LOGIN: &str = "the console logs in by password or access token; add a SASL listener with SCRAM, or name one with --console-listener";
const USE_BROKER: &str = "this node is only a coordinator and cannot log in, so open the console of a broker";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
