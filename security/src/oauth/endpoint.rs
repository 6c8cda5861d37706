//! Reads a small document from a file or an identity provider. The calls block.

use std::fmt;
use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use thiserror::Error;
use ureq::http::{Response, Uri};
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use ureq::{Agent, Body, Proxy};

use crate::tls;

/// A `file:`, `http:` or `https:` URL.
#[derive(Clone, Debug)]
pub struct Endpoint(Location);

#[derive(Clone, Debug)]
enum Location {
    File(PathBuf),
    Web { uri: Uri, ca: Option<PathBuf> },
}

/// Names the endpoint and never quotes a document.
#[derive(Clone, Debug, Error)]
#[error("{message}")]
pub struct FetchError {
    message: String,
    /// The server was unreachable or overloaded.
    pub is_transient: bool,
}

impl Endpoint {
    pub(super) fn file(path: PathBuf) -> Endpoint {
        Endpoint(Location::File(path))
    }

    /// Trusts the CAs in this PEM file in place of the system's.
    ///
    /// # Errors
    /// The file holds no certificate, or the URL is not `https:`.
    pub fn with_ca(self, ca: &Path) -> Result<Endpoint, String> {
        tls::certificates(ca).map_err(|error| error.to_string())?;
        match self.0 {
            Location::Web { uri, .. } if is_https(&uri) => Ok(Endpoint(Location::Web { uri, ca: Some(ca.to_owned()) })),
            Location::Web { .. } | Location::File(_) => Err("a CA file needs an https: URL".to_owned()),
        }
    }

    pub fn is_file(&self) -> bool {
        matches!(self.0, Location::File(_))
    }

    /// Whether the document crosses a network without TLS.
    pub fn is_unprotected(&self) -> bool {
        matches!(&self.0, Location::Web { uri, .. } if !is_https(uri) && !is_loopback(uri))
    }

    /// # Errors
    /// No document of at most 1 MiB arrived within 8 s. Redirects are not followed.
    pub fn fetch(&self) -> Result<Vec<u8>, FetchError> {
        match &self.0 {
            Location::File(path) => {
                let metadata = fs::metadata(path).map_err(|error| self.error(error))?;
                if !metadata.is_file() || metadata.len() > BYTES_MAX {
                    return Err(self.error("expected a regular file of at most 1 MiB"));
                }
                let bytes = fs::read(path).map_err(|error| self.error(error))?;
                Ok(bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes).to_vec())
            }
            Location::Web { uri, ca } => self.body(self.agent(uri, ca.as_deref())?.get(uri).call()),
        }
    }

    pub(super) fn post(&self, authorization: &str, form: Vec<(&str, &str)>) -> Result<Vec<u8>, FetchError> {
        let Location::Web { uri, ca } = &self.0 else { return Err(self.error("expected an https: or http: URL")) };
        let request = self.agent(uri, ca.as_deref())?.post(uri).header("Authorization", authorization);
        self.body(request.send_form(form))
    }

    pub(super) fn error(&self, cause: impl fmt::Display) -> FetchError {
        FetchError { message: format!("{self}: {cause}"), is_transient: false }
    }

    fn agent(&self, uri: &Uri, ca: Option<&Path>) -> Result<Agent, FetchError> {
        let roots = match ca {
            Some(path) => tls::certificates(path).map_err(|error| self.error(error))?,
            None if is_https(uri) => rustls_native_certs::load_native_certs().certs,
            None => Vec::new(),
        };
        let roots = RootCerts::from(roots.iter().map(|der| Certificate::from_der(der).to_owned()));
        let config = Agent::config_builder()
            .tls_config(
                TlsConfig::builder().unversioned_rustls_crypto_provider(tls::provider()).root_certs(roots).build(),
            )
            .proxy(Proxy::try_from_env().filter(|_| !is_loopback(uri)))
            .accept("application/json")
            .max_redirects(0)
            .http_status_as_error(false)
            .timeout_global(Some(TIMEOUT));
        Ok(config.build().new_agent())
    }

    fn body(&self, response: Result<Response<Body>, ureq::Error>) -> Result<Vec<u8>, FetchError> {
        let transient = |error: ureq::Error| FetchError { is_transient: true, ..self.error(error) };
        let response = response.map_err(transient)?;
        let status = response.status();
        if !status.is_success() {
            let is_transient = status.is_server_error() || status == 429;
            return Err(FetchError { is_transient, ..self.error(format!("HTTP status {status}")) });
        }
        response.into_body().into_with_config().limit(BYTES_MAX).read_to_vec().map_err(transient)
    }
}

impl FromStr for Endpoint {
    /// What was expected.
    type Err = String;

    fn from_str(url: &str) -> Result<Endpoint, String> {
        if let Some(path) = url.strip_prefix("file://").or(url.strip_prefix("file:")) {
            return Ok(Endpoint::file(path.into()));
        }
        let is_usable = |uri: &Uri| {
            matches!(uri.scheme_str(), Some("http" | "https"))
                && uri.authority().is_some_and(|authority| !authority.as_str().contains('@'))
        };
        let uri = url.parse().ok().filter(is_usable).ok_or("an https:, http: or file: URL without a password")?;
        Ok(Endpoint(Location::Web { uri, ca: None }))
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Location::File(path) => path.display().fmt(f),
            Location::Web { uri, .. } => uri.fmt(f),
        }
    }
}

fn is_https(uri: &Uri) -> bool {
    uri.scheme_str() == Some("https")
}

fn is_loopback(uri: &Uri) -> bool {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

const BYTES_MAX: u64 = 1 << 20;
/// Includes the name look-up, which takes 5 s while the first name server is down.
const TIMEOUT: Duration = Duration::from_secs(8);
