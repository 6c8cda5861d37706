//! The address, login and CA of one schema registry, from flags, variables or a properties file.

use std::path::PathBuf;
use std::time::Duration;

use thalweg_admin::failure::Failure;
use thalweg_common::file_argument;
use thalweg_inspect::link::RegistryLogin;
use thalweg_schema_registry::client::Options;
use thalweg_security::Secret;
use thalweg_security::stores::{ClientStores, Store};
use thalweg_security::tls::TlsError;

use super::connection::credentials::properties::ClientProperties;
use super::connection::credentials::read_password_file;

#[derive(Clone, Debug, Default)]
pub(crate) struct Endpoint {
    /// Comma-separated.
    pub urls: Option<String>,
    pub user: Option<String>,
    pub password: Option<Secret>,
    pub password_file: Option<PathBuf>,
    pub ca: Option<PathBuf>,
    /// From a properties file. `ca` overrides its trust store.
    pub tls: Option<Box<ClientStores>>,
}

impl Endpoint {
    /// Reads the settings of Confluent's serializers.
    pub(crate) fn from_properties(file: &ClientProperties) -> Result<Endpoint, Failure> {
        let refuse = |cause: String| Failure::usage(format!("{}: {cause}", file.name()));
        let get = |key: &str| file.registry.get(key).filter(|value| !value.is_empty());
        let either = |key: &str| get(&format!("schema.registry.{key}")).or_else(|| get(key));
        if either("basic.auth.credentials.source").is_some_and(|source| source != "USER_INFO") {
            return Err(refuse(
                "basic.auth.credentials.source must be USER_INFO, with basic.auth.user.info".to_owned(),
            ));
        }
        let login = either("basic.auth.user.info").map(|info| {
            info.split_once(':').ok_or_else(|| refuse("basic.auth.user.info must be USER:PASSWORD".to_owned()))
        });
        let (user, password) = login.transpose()?.unzip();
        Ok(Endpoint {
            urls: get("schema.registry.url").cloned(),
            user: user.map(str::to_owned),
            password: password.map(|password| Secret::new(password.to_owned())),
            password_file: None,
            ca: None,
            tls: file.registry_tls.clone().transpose().map_err(refuse)?,
        })
    }

    /// The file's settings for the registry at `url`, by content. `None` if it has none, or names another registry.
    pub(crate) fn for_link(url: &str, file: &ClientProperties) -> Result<Option<Box<RegistryLogin>>, Failure> {
        let Endpoint { urls, user, password, tls, .. } = Endpoint::from_properties(file)?;
        let is_meant = |named: &str| named.trim().trim_end_matches('/') == url.trim_end_matches('/');
        if urls.is_some_and(|urls| !urls.split(',').any(is_meant)) || (user.is_none() && tls.is_none()) {
            return Ok(None);
        }
        let (tls, refuse) = (tls.unwrap_or_default(), |error: TlsError| Failure::usage(error.to_string()));
        Ok(Some(Box::new(RegistryLogin {
            url: url.to_owned(),
            ca_pem: tls.trust_pem().map_err(refuse)?,
            identity_pem: tls.identity_pem().map_err(refuse)?,
            accepts_any_name: tls.accepts_any_name,
            cipher_suites: tls.cipher_suites,
            user,
            password: password.map(|password| password.expose().to_owned()).unwrap_or_default(),
        })))
    }

    /// Fills the gaps from `fallback`, but never with the login for another URL or another user's password.
    #[must_use]
    pub(crate) fn or(self, mut fallback: Endpoint) -> Endpoint {
        let differ = |a: &Option<String>, b: &Option<String>| match (a, b) {
            (Some(a), Some(b)) => a.trim_end_matches('/') != b.trim_end_matches('/'),
            _ => false,
        };
        if differ(&self.urls, &fallback.urls) {
            return self;
        }
        if differ(&self.user, &fallback.user) {
            (fallback.password, fallback.password_file) = (None, None);
        }
        if self.tls.as_ref().is_some_and(|tls| tls.trust.is_some()) {
            fallback.ca = None;
        }
        Endpoint {
            urls: self.urls.or(fallback.urls),
            user: self.user.or(fallback.user),
            password: self.password.or(fallback.password),
            password_file: self.password_file.or(fallback.password_file),
            ca: self.ca.or(fallback.ca),
            tls: self.tls.or(fallback.tls),
        }
    }

    /// Reads the files. `remedy` says how to give a password.
    pub(crate) fn options(&self, timeout: Duration, remedy: &str) -> Result<Options, Failure> {
        let mut options = Options::default();
        options.timeout = timeout;
        if self.ca.is_some() || self.tls.is_some() {
            let ca = self.ca.as_deref().map(|path| file_argument::stored(path, file_argument::PEM_BYTES_MAX));
            let ca = ca.transpose().map_err(|cause| Failure::usage(format!("standard input: {cause}")))?;
            let mut tls = self.tls.clone().unwrap_or_default();
            if let Some(ca) = ca {
                (tls.trust, tls.accepts_any_name) = (Some(Store::File(ca)), false);
            }
            options.tls = Some(tls.config().map_err(|error| Failure::usage(error.to_string()))?);
        }
        options.login = match (&self.user, &self.password_file, &self.password) {
            // As typed for curl. The message must not repeat it.
            (Some(user), ..) if user.contains(':') => {
                return Err(Failure::usage(format!("a registry's user has no colon; for the password, {remedy}")));
            }
            (Some(user), Some(path), _) => Some((user.clone(), Secret::new(read_password_file(path)?))),
            (Some(user), None, Some(password)) => Some((user.clone(), password.clone())),
            (Some(user), None, None) => return Err(Failure::usage(format!("no password for user {user}; {remedy}"))),
            (None, Some(_), _) => return Err(Failure::usage("a password file for a registry needs a user too")),
            (None, None, _) => None,
        };
        Ok(options)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endpoint(url: Option<&str>, user: Option<&str>, password: Option<&str>) -> Endpoint {
        Endpoint {
            urls: url.map(str::to_owned),
            user: user.map(str::to_owned),
            password: password.map(|password| Secret::new(password.to_owned())),
            ..Endpoint::default()
        }
    }

    #[test]
    fn a_password_stays_with_its_url_and_user() {
        let stored = endpoint(Some("http://a/"), Some("al"), Some("p"));
        let has_password = |url, user| endpoint(url, user, None).or(stored.clone()).password.is_some();
        assert!(has_password(None, None) && has_password(Some("http://a"), Some("al")));
        assert!(!has_password(Some("http://b"), None) && !has_password(None, Some("bo")));
    }
}
