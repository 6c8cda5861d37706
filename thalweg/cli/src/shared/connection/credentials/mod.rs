//! The TLS and SASL settings of a verb, from flags, the environment and a profile.

pub(crate) mod properties;
pub(crate) mod tls_settings;

use std::path::{Path, PathBuf};

use clap::Args;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use thalweg_admin::failure::Failure;
use thalweg_client::{Identity, OAuthEndpoint, SaslMechanism, Security, TokenSource};
use thalweg_common::password_file::{outer_spaces_warning, password_in};
use thalweg_common::text::shell_word;
use thalweg_common::{file_argument, values};
use thalweg_inspect::link::LinkLogin;
use thalweg_schema_registry::client::Options;
use thalweg_security::Secret;
use thalweg_security::stores::ClientStores;
use thalweg_security::tls::TlsError;

use self::tls_settings::{TlsFiles, TlsSettings};
use super::variable;
use crate::shared::output::note;

// No flag takes the password, because other users of a machine can read command lines.
#[derive(Clone, Debug, Default, Args, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Credentials {
    /// Connect with TLS; the other --tls flags imply it
    #[arg(long, help_heading = HEADING)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    tls: bool,
    /// PEM file with the brokers' CA [default: the system's CAs]
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    tls_ca: Option<PathBuf>,
    /// PEM file with a client certificate
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    tls_cert: Option<PathBuf>,
    /// PEM file with its private key [default: the certificate's file]
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    tls_key: Option<PathBuf>,
    /// Log in as this user
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    sasl_user: Option<String>,
    /// File with the password [default: the variable THALWEG_SASL_PASSWORD]
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    sasl_password_file: Option<PathBuf>,
    /// SCRAM-SHA-256, SCRAM-SHA-512 or PLAIN [default: SCRAM-SHA-256]
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    sasl_mechanism: Option<String>,
    /// Log in with the OAuth access token in this file
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    oauth_token_file: Option<PathBuf>,
    /// Get access tokens from this URL, with the user and password as client id and secret
    #[arg(long, value_name = "URL", help_heading = HEADING)]
    oauth_token_url: Option<String>,
    /// The scope to request from that URL
    #[arg(long, value_name = "SCOPE", help_heading = HEADING)]
    oauth_scope: Option<String>,
    #[arg(skip)]
    #[serde(
        serialize_with = "write_password",
        deserialize_with = "read_password",
        skip_serializing_if = "Option::is_none"
    )]
    sasl_password: Option<Secret>,
    #[arg(skip)]
    #[serde(skip_serializing_if = "TlsSettings::is_empty")]
    tls_settings: Box<TlsSettings>,
}

impl Credentials {
    /// Each flag has a variable of its name, such as `THALWEG_TLS_CA`.
    pub(crate) fn from_environment() -> Result<Credentials, Failure> {
        let path = |name| variable(name).map(|text| values::path(text.into())).transpose().map_err(Failure::usage);
        let secret_path = |name| {
            let path = variable(name).map(|text| values::secret_path(text.into())).transpose();
            path.map_err(|cause| Failure::usage(cause).at(name))
        };
        Ok(Credentials {
            tls: match variable("THALWEG_TLS").map(|value| value.to_ascii_lowercase()).as_deref() {
                Some("true" | "1") => true,
                Some("false" | "0") | None => false,
                Some(other) => return Err(Failure::usage(format!("THALWEG_TLS is true or false, not '{other}'"))),
            },
            tls_ca: path("THALWEG_TLS_CA")?,
            tls_cert: path("THALWEG_TLS_CERT")?,
            tls_key: path("THALWEG_TLS_KEY")?,
            sasl_user: variable("THALWEG_SASL_USER"),
            sasl_password_file: secret_path("THALWEG_SASL_PASSWORD_FILE")?,
            sasl_mechanism: variable("THALWEG_SASL_MECHANISM"),
            oauth_token_file: secret_path("THALWEG_OAUTH_TOKEN_FILE")?,
            oauth_token_url: variable("THALWEG_OAUTH_TOKEN_URL"),
            oauth_scope: variable("THALWEG_OAUTH_SCOPE"),
            sasl_password: variable("THALWEG_SASL_PASSWORD").map(Secret::new),
            tls_settings: Box::default(),
        })
    }

    /// The files of `thalweg security init`.
    pub(crate) fn of_admin(user: &str, dir: &Path) -> Credentials {
        Credentials {
            tls_ca: Some(dir.join("ca.pem")),
            tls_cert: Some(dir.join("admin.pem")),
            tls_key: Some(dir.join("admin.key")),
            sasl_user: Some(user.to_owned()),
            sasl_password_file: Some(dir.join("admin.password")),
            ..Credentials::default()
        }
    }

    /// For messages. Only the broker knows the name that it gives a token or a certificate.
    pub(crate) fn principal(&self) -> String {
        match (&self.sasl_user, self.stores().certificate) {
            _ if self.uses_oauth() => "the token's principal".to_owned(),
            (Some(user), _) => format!("User:{user}"),
            (None, Some(store)) => format!("the principal of {}", store.name().display()),
            (None, None) => "User:ANONYMOUS".to_owned(),
        }
    }

    /// Fills the gaps from `fallback`, but never with another user's password or another certificate's key.
    pub(crate) fn or(self, mut fallback: Credentials) -> Credentials {
        if self.replaces_login_of(&fallback) {
            let Credentials { tls, tls_ca, tls_cert, tls_key, tls_settings, .. } = fallback;
            fallback = Credentials { tls, tls_ca, tls_cert, tls_key, tls_settings, ..Credentials::default() };
        }
        if self.has_password() || differ(self.sasl_user.as_ref(), fallback.sasl_user.as_ref()) {
            (fallback.sasl_password, fallback.sasl_password_file) = (None, None);
        }
        if differ(self.tls_cert.as_ref(), fallback.tls_cert.as_ref()) {
            fallback.tls_key = None;
        }
        if self.tls_settings.has_certificate() {
            (fallback.tls_cert, fallback.tls_key) = (None, None);
        }
        if self.tls_settings.has_trust() || (self.tls_ca.is_some() && self.tls_ca != fallback.tls_ca) {
            fallback.tls_ca = None;
            fallback.tls_settings.forget_trust();
        }
        Credentials {
            tls: self.tls || fallback.tls,
            tls_ca: self.tls_ca.or(fallback.tls_ca),
            tls_cert: self.tls_cert.or(fallback.tls_cert),
            tls_key: self.tls_key.or(fallback.tls_key),
            sasl_user: self.sasl_user.or(fallback.sasl_user),
            sasl_password_file: self.sasl_password_file.or(fallback.sasl_password_file),
            sasl_mechanism: self.sasl_mechanism.or(fallback.sasl_mechanism),
            oauth_token_file: self.oauth_token_file.or(fallback.oauth_token_file),
            oauth_token_url: self.oauth_token_url.or(fallback.oauth_token_url),
            oauth_scope: self.oauth_scope.or(fallback.oauth_scope),
            sasl_password: self.sasl_password.or(fallback.sasl_password),
            tls_settings: Box::new(self.tls_settings.or(*fallback.tls_settings)),
        }
    }

    /// Takes from the environment only the password that its user lacks.
    pub(crate) fn or_password_from_environment(self) -> Result<Credentials, Failure> {
        let Credentials { sasl_user, sasl_password, sasl_password_file, .. } = Credentials::from_environment()?;
        let password = Credentials { sasl_user, sasl_password, sasl_password_file, ..Credentials::default() };
        Ok(if self.sasl_user.is_some() { self.or(password) } else { self })
    }

    /// Expands `~` in the paths of a profile that was edited by hand.
    pub(crate) fn with_expanded_paths(mut self) -> Result<Credentials, Failure> {
        for path in [&mut self.tls_ca, &mut self.tls_cert, &mut self.tls_key].into_iter().flatten() {
            *path = values::path(std::mem::take(path)).map_err(Failure::usage)?;
        }
        for path in [&mut self.sasl_password_file, &mut self.oauth_token_file].into_iter().flatten() {
            *path = values::secret_path(std::mem::take(path)).map_err(Failure::usage)?;
        }
        Ok(self)
    }

    /// Replaces `-` in the paths that the client library opens.
    pub(crate) fn with_standard_input(mut self) -> Result<Credentials, Failure> {
        let refuse = |cause| Failure::usage(format!("standard input: {cause}"));
        for secret in self.tls_key.iter().chain(&self.oauth_token_file) {
            file_argument::check_secret_input(secret).map_err(refuse)?;
        }
        let paths = [&mut self.tls_ca, &mut self.tls_cert, &mut self.tls_key, &mut self.oauth_token_file];
        for path in paths.into_iter().flatten() {
            *path = file_argument::stored(path, file_argument::PEM_BYTES_MAX).map_err(refuse)?;
        }
        Ok(self)
    }

    /// Checked and with absolute paths; `None` if nothing is set.
    pub(crate) fn for_profile(self) -> Result<Option<Credentials>, Failure> {
        let mut kept = self.or_password_from_environment()?;
        let paths = [&mut kept.tls_ca, &mut kept.tls_cert, &mut kept.tls_key, &mut kept.sasl_password_file];
        for path in paths.into_iter().flatten().chain(&mut kept.oauth_token_file) {
            *path = std::path::absolute(&*path)?;
        }
        // The password may come later, from the environment.
        Credentials { sasl_password: Some(Secret::new(String::new())), ..kept.clone() }.load()?;
        Ok((kept.uses_tls() || kept.uses_sasl()).then_some(kept))
    }

    /// The files of the CA and the client certificate, if both are given.
    pub(crate) fn certificate(self) -> Option<(PathBuf, Identity)> {
        let identity = self.identity()?;
        Some((self.tls_ca?, identity))
    }

    /// Reads the files.
    pub(crate) fn load(&self) -> Result<Security, Failure> {
        let mut security = Security::default();
        if self.tls_key.is_some() && self.stores().certificate.is_none() {
            return Err(Failure::usage("--tls-key needs --tls-cert"));
        }
        if self.uses_tls() {
            let with_tls = security.tls_from_stores(&self.stores());
            security = with_tls.map_err(|error| Failure::usage(error.to_string()))?;
        }
        let mechanism = self.mechanism()?;
        if let Some(path) = &self.oauth_token_file {
            let source = TokenSource::file(path);
            source.token().map_err(|error| Failure::usage(error.to_string()))?;
            return Ok(security.oauth(source));
        }
        let Some(user) = &self.sasl_user else {
            if self.sasl_mechanism.is_some() || self.sasl_password_file.is_some() || self.uses_oauth() {
                return Err(Failure::usage("a token URL, a SASL mechanism or password file needs --sasl-user"));
            }
            return Ok(security);
        };
        let password = self.password(user)?;
        Ok(match self.token_endpoint(user, &password)? {
            Some(tokens) => security.oauth(tokens),
            None => security.sasl(mechanism, user, password),
        })
    }

    fn token_endpoint(&self, user: &str, secret: &str) -> Result<Option<TokenSource>, Failure> {
        let Some(url) = &self.oauth_token_url else { return Ok(None) };
        let endpoint = url.parse::<OAuthEndpoint>().ok().filter(|endpoint| !endpoint.is_file());
        let endpoint = endpoint
            .ok_or_else(|| Failure::usage("--oauth-token-url takes an https: or http: URL without a password"))?;
        Ok(Some(TokenSource::client_credentials(endpoint, user, secret, self.oauth_scope.as_deref())))
    }

    /// For the cluster's own schema registry.
    pub(crate) fn for_registry(&self) -> Result<Options, Failure> {
        let mut options = Options::default();
        if self.uses_tls() {
            options.tls = Some(self.stores().config().map_err(|error| Failure::usage(error.to_string()))?);
        }
        if let Some(path) = &self.oauth_token_file {
            options.tokens = Some(TokenSource::file(path));
        } else if let Some(user) = &self.sasl_user {
            let password = self.password(user)?;
            options.tokens = self.token_endpoint(user, &password)?;
            options.login = options.tokens.is_none().then(|| (user.clone(), Secret::new(password)));
        }
        Ok(options)
    }

    fn stores(&self) -> ClientStores {
        let files = TlsFiles { ca: self.tls_ca.clone(), certificate: self.tls_cert.clone(), key: self.tls_key.clone() };
        self.tls_settings.stores(files)
    }

    fn identity(&self) -> Option<Identity> {
        let certificate = self.tls_cert.clone()?;
        Some(Identity { key: self.tls_key.clone().unwrap_or_else(|| certificate.clone()), certificate })
    }

    fn password(&self, user: &str) -> Result<String, Failure> {
        match (&self.sasl_password_file, &self.sasl_password) {
            (Some(path), _) => read_password_file(path),
            (None, Some(password)) => Ok(password.expose().to_owned()),
            (None, None) => {
                let remedy = "set THALWEG_SASL_PASSWORD, or give --sasl-password-file";
                // As typed for curl: NAME:PASSWORD.
                let user = user.split_once(':').map_or_else(|| user.to_owned(), |(name, _)| format!("{name}:(hidden)"));
                Err(Failure::usage(format!("no password for user {user}; {remedy}")))
            }
        }
    }

    /// With the contents of the files, for brokers that log in to the source of a link.
    pub(crate) fn for_link(&self) -> Result<LinkLogin, Failure> {
        if self.oauth_token_file.is_some() {
            return Err(Failure::usage("a link cannot renew a token from a file; give it the URL of a token endpoint"));
        }
        if self.sasl_user.is_some() && self.sasl_password.is_none() {
            return Err(Failure::usage("the login has no password; add it to sasl.jaas.config"));
        }
        self.load()?;
        let (stores, refuse) = (self.stores(), |error: TlsError| Failure::usage(error.to_string()));
        let mechanism = self.mechanism()?;
        Ok(LinkLogin {
            registry: None,
            uses_tls: self.uses_tls(),
            ca_pem: stores.trust_pem().map_err(refuse)?,
            identity_pem: stores.identity_pem().map_err(refuse)?,
            accepts_any_name: stores.accepts_any_name,
            cipher_suites: stores.cipher_suites,
            mechanism: self.sasl_user.as_ref().map(|_| mechanism.name().to_owned()),
            user: self.sasl_user.clone().unwrap_or_default(),
            password: self.sasl_password.as_ref().map(Secret::expose).unwrap_or_default().to_owned(),
            token_url: self.oauth_token_url.clone(),
            token_scope: self.oauth_scope.clone(),
        })
    }

    /// Also checks that the login's settings fit together.
    fn mechanism(&self) -> Result<SaslMechanism, Failure> {
        let default = if self.uses_oauth() { "OAUTHBEARER" } else { "SCRAM-SHA-256" };
        let mechanism =
            self.sasl_mechanism.as_deref().unwrap_or(default).parse::<SaslMechanism>().map_err(Failure::usage)?;
        if (mechanism == SaslMechanism::OAuthBearer) != self.uses_oauth() {
            return Err(Failure::usage(
                "OAUTHBEARER needs --oauth-token-file or --oauth-token-url, and no other mechanism takes them",
            ));
        }
        if self.oauth_token_file.is_some() && (self.sasl_user.is_some() || self.oauth_token_url.is_some()) {
            return Err(Failure::usage("--oauth-token-file takes no --sasl-user or --oauth-token-url"));
        }
        if self.oauth_scope.is_some() && self.oauth_token_url.is_none() {
            return Err(Failure::usage("--oauth-scope needs --oauth-token-url"));
        }
        Ok(mechanism)
    }

    /// Keeps a password for the brokers from going to a token URL, and a client secret from going to another one.
    fn replaces_login_of(&self, other: &Credentials) -> bool {
        let has_other_user = self.sasl_user.is_some() && self.sasl_user != other.sasl_user;
        let has_other_url = self.oauth_token_url.is_some() && self.oauth_token_url != other.oauth_token_url;
        self.oauth_token_file.is_some()
            || ((has_other_user || has_other_url) && other.oauth_token_file.is_some())
            || (has_other_user && other.uses_oauth() && other.sasl_user.is_some())
            || (has_other_url && other.sasl_user.is_some())
    }

    fn uses_oauth(&self) -> bool {
        self.oauth_token_file.is_some() || self.oauth_token_url.is_some()
    }

    /// The settings as flags, each after a space. The password is never among them.
    pub(crate) fn flags(&self) -> String {
        let path = |path: &Option<PathBuf>| path.as_ref().map(|path| path.display().to_string());
        let values = [
            ("tls-ca", path(&self.tls_ca)),
            ("tls-cert", path(&self.tls_cert)),
            ("tls-key", path(&self.tls_key)),
            ("sasl-user", self.sasl_user.clone()),
            ("sasl-password-file", self.sasl_password_file.as_deref().map(file_argument::secret_argument)),
            ("sasl-mechanism", self.sasl_mechanism.clone()),
            ("oauth-token-file", self.oauth_token_file.as_deref().map(file_argument::secret_argument)),
            ("oauth-token-url", self.oauth_token_url.clone()),
            ("oauth-scope", self.oauth_scope.clone()),
        ];
        let flags = values.into_iter().filter_map(|(name, value)| Some(format!(" --{name} {}", shell_word(&value?))));
        self.tls.then(|| " --tls".to_owned()).into_iter().chain(flags).collect()
    }

    pub(crate) fn uses_sasl(&self) -> bool {
        self.sasl_user.is_some() || self.uses_oauth()
    }

    pub(crate) fn uses_tls(&self) -> bool {
        self.tls || self.tls_ca.is_some() || self.tls_cert.is_some() || !self.tls_settings.is_empty()
    }

    /// Never connects with less security than a protocol such as `SASL_SSL` names.
    pub(crate) fn for_protocols(mut self, protocols: &[String]) -> Result<Credentials, Failure> {
        let find = |names: [&str; 2]| protocols.iter().find(|protocol| names.contains(&protocol.as_str()));
        self.tls |= find(["SSL", "SASL_SSL"]).is_some();
        match find(["SASL_PLAINTEXT", "SASL_SSL"]) {
            Some(protocol) if !self.uses_sasl() => Err(Failure::usage(format!(
                "{protocol} needs a login; add --sasl-user, or a username in sasl.jaas.config"
            ))),
            _ => Ok(self),
        }
    }

    fn has_password(&self) -> bool {
        self.sasl_password.is_some() || self.sasl_password_file.is_some()
    }
}

fn differ<T: PartialEq>(a: Option<T>, b: Option<T>) -> bool {
    a.zip(b).is_some_and(|(a, b)| a != b)
}

fn write_password<S: Serializer>(password: &Option<Secret>, to: S) -> Result<S::Ok, S::Error> {
    password.as_ref().map(Secret::expose).serialize(to)
}

fn read_password<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Secret>, D::Error> {
    String::deserialize(from).map(|text| Some(Secret::new(text)))
}

pub(crate) fn read_password_file(path: &Path) -> Result<String, Failure> {
    let password = password_in(path).map_err(Failure::usage)?;
    outer_spaces_warning(&password).into_iter().for_each(note);
    Ok(password)
}

const HEADING: &str = "TLS and login";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_in_a_profile_may_start_with_a_tilde() {
        let stored: Credentials = toml::from_str("tls_ca = '~/ca.pem'").unwrap();
        assert_eq!(stored.with_expanded_paths().unwrap().tls_ca, std::env::home_dir().map(|home| home.join("ca.pem")));
    }
}
