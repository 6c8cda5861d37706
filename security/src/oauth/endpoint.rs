//! Reads a small document from a file or an identity provider. The calls block.

use std::fmt;
use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use http::{Method, Uri, header};
use reqwest::{Client, Proxy, RequestBuilder, redirect};
use thiserror::Error;
use url::form_urlencoded;

use super::proxy;
use crate::tls;
use crate::trust_store::{Rules, TrustStore};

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
            Location::Web { uri, ca } => self.send(self.request(Method::GET, uri, ca.as_deref())?),
        }
    }

    pub(super) fn post(&self, authorization: &str, form: Vec<(&str, &str)>) -> Result<Vec<u8>, FetchError> {
        let Location::Web { uri, ca } = &self.0 else { return Err(self.error("expected an https: or http: URL")) };
        let request = self
            .request(Method::POST, uri, ca.as_deref())?
            .header(header::AUTHORIZATION, authorization)
            .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
        self.send(request.body(form_urlencoded::Serializer::new(String::new()).extend_pairs(form).finish()))
    }

    pub(super) fn error(&self, cause: impl fmt::Display) -> FetchError {
        FetchError { message: format!("{self}: {cause}"), is_transient: false }
    }

    fn transient(&self, mut cause: &dyn std::error::Error) -> FetchError {
        while let Some(source) = cause.source() {
            cause = source;
        }
        FetchError { is_transient: true, ..self.error(cause) }
    }

    fn request(&self, method: Method, uri: &Uri, ca: Option<&Path>) -> Result<RequestBuilder, FetchError> {
        let store = match ca {
            Some(path) => {
                TrustStore::of_usable(&tls::parsed_certificates(path).map_err(|error| self.error(error))?, Rules::Web)
            }
            None if is_https(uri) => TrustStore::of_system(),
            None => TrustStore::of_usable(&[], Rules::Web),
        };
        let mut builder = Client::builder()
            .tls_backend_preconfigured(Arc::unwrap_or_clone(tls::client_config_of(store)))
            // Some firewalls refuse a request without it.
            .user_agent(concat!("thalweg/", env!("CARGO_PKG_VERSION")))
            .redirect(redirect::Policy::none())
            .timeout(TIMEOUT)
            .no_proxy();
        if !is_loopback(uri)
            && let Some(proxy) = proxy::for_host(uri.host().unwrap_or_default(), |name| std::env::var(name).ok())
        {
            builder = builder.proxy(Proxy::all(proxy).map_err(|error| self.transient(&error))?);
        }
        let client = builder.build().map_err(|error| self.transient(&error))?;
        Ok(client.request(method, uri.to_string()).header(header::ACCEPT, "application/json"))
    }

    /// Uses a thread of its own, because the caller's may be driving another runtime.
    fn send(&self, request: RequestBuilder) -> Result<Vec<u8>, FetchError> {
        let exchange = || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let runtime = runtime.map_err(|error| self.transient(&error))?;
            let document = runtime.block_on(self.download(request));
            // Dropping the runtime would wait for a name look-up that has outlasted the timeout.
            runtime.shutdown_background();
            document
        };
        thread::scope(|scope| {
            let thread = thread::Builder::new().name("oauth".to_owned()).spawn_scoped(scope, exchange);
            let ended = thread.map_err(|error| self.transient(&error))?.join();
            ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    async fn download(&self, request: RequestBuilder) -> Result<Vec<u8>, FetchError> {
        let mut response = request.send().await.map_err(|error| self.transient(&error))?;
        let status = response.status();
        if !status.is_success() {
            let is_transient = status.is_server_error() || status == 429;
            return Err(FetchError { is_transient, ..self.error(format!("HTTP status {status}")) });
        }
        let mut document = Vec::new();
        let is_framed = [header::CONTENT_LENGTH, header::TRANSFER_ENCODING]
            .iter()
            .any(|name| response.headers().contains_key(name));
        loop {
            let chunk = match response.chunk().await {
                Ok(Some(chunk)) => chunk,
                Ok(None) => break,
                // Some servers end the body by closing without TLS's close_notify. Truncated JSON does not parse.
                Err(error) if !is_framed && !error.is_timeout() => break,
                Err(error) => return Err(self.transient(&error)),
            };
            if (document.len() + chunk.len()) as u64 > BYTES_MAX {
                return Err(FetchError { is_transient: true, ..self.error("the response is longer than 1 MiB") });
            }
            document.extend_from_slice(&chunk);
        }
        Ok(document)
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

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;

    use super::*;

    /// Answers one request. The thread returns the request once the client has closed the connection.
    fn serve(status: &str, body_bytes: u64) -> (Endpoint, thread::JoinHandle<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("http://{}/keys", listener.local_addr().unwrap()).parse().unwrap();
        let body = "x".repeat(body_bytes as usize);
        let response = format!("HTTP/1.1 {status}\r\nLocation: /other\r\nContent-Length: {body_bytes}\r\n\r\n{body}");
        let server = thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            stream.peek(&mut [0]).unwrap();
            let mut request = String::new();
            let _ = stream.write_all(response.as_bytes()).and_then(|()| stream.read_to_string(&mut request));
            request
        });
        (endpoint, server)
    }

    #[test]
    fn a_document_may_have_one_mebibyte() {
        assert_eq!(serve("200 OK", BYTES_MAX).0.fetch().unwrap().len(), 1 << 20);
        assert!(serve("200 OK", BYTES_MAX + 1).0.fetch().unwrap_err().to_string().ends_with("longer than 1 MiB"));
    }

    #[test]
    fn a_redirect_is_refused_and_only_overload_is_transient() {
        for (status, is_transient) in
            [("302 Found", false), ("404 Not Found", false), ("429 Too Many Requests", true), ("502 Bad Gateway", true)]
        {
            let error = serve(status, 0).0.fetch().unwrap_err();
            assert!(error.to_string().ends_with(status), "{error}");
            assert_eq!(error.is_transient, is_transient, "{error}");
        }
    }

    #[test]
    fn a_close_without_close_notify_ends_only_a_body_without_a_length() {
        let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let ca = tempfile::NamedTempFile::new().unwrap();
        fs::write(ca.path(), own.cert.pem()).unwrap();
        let config = rustls::ServerConfig::builder_with_provider(tls::provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![own.cert.der().clone()], own.signing_key.serialize_der().try_into().unwrap())
            .unwrap();
        for (rest, expected) in [
            ("\r\n{}", Ok(b"{}".to_vec())),
            ("Content-Length: 3\r\n\r\n{}", Err(true)),
            ("Transfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n", Err(true)),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let endpoint: Endpoint = format!("https://{}/", listener.local_addr().unwrap()).parse().unwrap();
            let session = rustls::ServerConnection::new(Arc::new(config.clone())).unwrap();
            let server = thread::spawn(move || {
                let mut stream = rustls::StreamOwned::new(session, listener.accept().unwrap().0);
                stream.read_exact(&mut [0]).unwrap();
                stream.write_all(format!("HTTP/1.1 200 OK\r\n{rest}").as_bytes()).unwrap();
                stream.flush().unwrap();
            });
            let fetched = endpoint.with_ca(ca.path()).unwrap().fetch();
            assert_eq!(fetched.map_err(|error| error.is_transient), expected, "{rest:?}");
            server.join().unwrap();
        }
    }

    #[tokio::test]
    async fn a_form_can_be_posted_from_inside_a_runtime() {
        let (endpoint, server) = serve("200 OK", 1);
        assert_eq!(endpoint.post("Basic YTpi", vec![("a", "b"), ("scope", "c d&e")]).unwrap(), b"x");
        let request = server.join().unwrap();
        assert!(request.contains("authorization: Basic YTpi\r\n"), "{request}");
        assert!(request.ends_with("\r\n\r\na=b&scope=c+d%26e"), "{request}");
    }
}
