//! TLS and SASL settings.

use std::fmt;
use std::path::Path;

use thalweg_security::Secret;
use thalweg_security::oauth::TokenSource;
use thalweg_security::sasl::SaslMechanism;
use thalweg_security::stores::ClientStores;
use thalweg_security::tls::{self, Identity};
use tokio_rustls::TlsConnector;

use crate::error::{ClientError, Result};

/// How connections are encrypted and authenticated. The default is PLAINTEXT.
///
/// ```no_run
/// # async fn example(password: String) -> thalweg_client::Result<()> {
/// use thalweg_client::{Client, ClientConfig, SaslMechanism, ScramMechanism, Security};
///
/// let security = Security::default()
///     .tls(Some("ca.pem".as_ref()), None)?
///     .sasl(SaslMechanism::Scram(ScramMechanism::Sha256), "orders", password);
/// let client = Client::connect_secure(ClientConfig::new("localhost:9094"), security).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Default)]
pub struct Security {
    pub(crate) tls: Option<TlsConnector>,
    pub(crate) sasl: Option<SaslCredentials>,
}

#[derive(Clone, Debug)]
pub(crate) enum SaslCredentials {
    Password { mechanism: SaslMechanism, user: String, password: Secret },
    Token(TokenSource),
}

impl Security {
    /// Uses TLS. A broker's certificate must name its host and be signed by a CA in the PEM file `ca`, or without one by a CA
    /// of the system. `identity` is the client's own certificate. The files are read once, here.
    ///
    /// With `ca`, Java's rules apply: the broker's certificate may be in that file itself, and may name its host in the CN.
    ///
    /// # Errors
    /// [`ClientError::InvalidUse`]: a file is missing or not PEM, the key does not match, or the certificate has expired.
    pub fn tls(self, ca: Option<&Path>, identity: Option<&Identity>) -> Result<Security> {
        Ok(Security { tls: Some(tls::client_config(ca, identity).map_err(invalid_tls)?.into()), ..self })
    }

    /// As [`Security::tls`], with passwords, PEM text or without the check of host names.
    ///
    /// # Errors
    /// As [`Security::tls`].
    pub fn tls_from_stores(self, stores: &ClientStores) -> Result<Security> {
        Ok(Security { tls: Some(stores.config().map_err(invalid_tls)?.into()), ..self })
    }

    /// Logs in on every connection, and again before a session expires (KIP-368). Apache Kafka must be 2.2 or newer.
    /// With OAUTHBEARER, `password` is a fixed access token.
    #[must_use]
    pub fn sasl(self, mechanism: SaslMechanism, user: impl Into<String>, password: impl Into<String>) -> Security {
        let credentials =
            SaslCredentials::Password { mechanism, user: user.into(), password: Secret::new(password.into()) };
        Security { sasl: Some(credentials), ..self }
    }

    /// Logs in with OAUTHBEARER, with a current token from `source` each time.
    #[must_use]
    pub fn oauth(self, source: TokenSource) -> Security {
        Security { sasl: Some(SaslCredentials::Token(source)), ..self }
    }
}

fn invalid_tls(error: tls::TlsError) -> ClientError {
    ClientError::InvalidUse { what: "TLS cannot be set up".to_owned(), remedy: error.to_string() }
}

impl fmt::Debug for Security {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Security").field("tls", &self.tls.is_some()).field("sasl", &self.sasl).finish()
    }
}
