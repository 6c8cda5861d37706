//! Connects to the source of a link.

use std::time::Duration;

use thalweg_client::{Client, ClientConfig, ClientError, OAuthEndpoint, SaslMechanism, Security, TokenSource};
use thalweg_inspect::link::LinkLogin;
use thalweg_proto::v1;
use thalweg_security::stores::ClientStores;

/// Does not check which cluster answers.
pub(crate) async fn connect(name: &str, bootstrap: &[String], login: Option<&LinkLogin>) -> Result<Client, String> {
    let mut config = ClientConfig::new(&bootstrap.join(",")).client_id(format!("thalweg-link-{name}"));
    config.connect_timeout = CONNECT_TIMEOUT;
    let security = match login.cloned() {
        // The system's CAs are read from files.
        Some(login) => {
            tokio::task::spawn_blocking(move || security(&login)).await.map_err(|error| error.to_string())??
        }
        None => Security::default(),
    };
    Client::connect_secure(config, security).await.map_err(|error| {
        let remedy = match (&error, login.is_some()) {
            (ClientError::Broker { .. }, _) => "check the user, password and mechanism in the file of --source-config",
            (_, true) => "the brokers must reach that address, and the file of --source-config must fit its listener",
            (_, false) => "the brokers must reach that address; a listener with TLS or a login needs --source-config",
        };
        format!("cannot connect to the source: {error}; {remedy}")
    })
}

/// # Errors
/// Another cluster answers at the source's address.
pub(crate) fn check_cluster_id(link: &v1::LinkRecord, found: Option<&str>) -> Result<(), String> {
    if found == Some(&link.source_cluster_id) {
        return Ok(());
    }
    let (address, expected, found) =
        (link.bootstrap.join(","), &link.source_cluster_id, found.unwrap_or("without an id"));
    Err(format!("the cluster at {address} is {found:.100}, but the link's source is {expected}"))
}

fn security(login: &LinkLogin) -> Result<Security, String> {
    let mut security = Security::default();
    if login.uses_tls {
        let stores = ClientStores {
            cipher_suites: login.cipher_suites.clone(),
            ..ClientStores::from_pem(login.ca_pem.as_deref(), login.identity_pem.as_deref(), login.accepts_any_name)
        };
        security = security.tls_from_stores(&stores).map_err(|error| error.to_string())?;
    }
    let Some(mechanism) = &login.mechanism else { return Ok(security) };
    let Some(url) = &login.token_url else {
        return Ok(security.sasl(mechanism.parse::<SaslMechanism>()?, &login.user, &login.password));
    };
    // A request must not make the broker read a file.
    let endpoint = url.parse::<OAuthEndpoint>().ok().filter(|endpoint| !endpoint.is_file());
    let endpoint = endpoint.ok_or("the token endpoint must be an https: or http: URL without a password")?;
    let scope = login.token_scope.as_deref();
    Ok(security.oauth(TokenSource::client_credentials(endpoint, &login.user, &login.password, scope)))
}

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
