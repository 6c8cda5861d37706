//! Reads a small document from a file or an identity provider. The calls block.

use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::thread;
use std::time::Duration;

use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use http::{Request, Uri, request};
use thiserror::Error;
use url::form_urlencoded;

use crate::http::{CONNECT_TIMEOUT, Client, Proxies, Settings, Trust, is_loopback};
use crate::{Secret, secret_file_name, tls};

/// A `file:`, `http:` or `https:` URL.
#[derive(Clone, Debug)]
pub struct Endpoint(Location);

#[derive(Clone, Debug)]
enum Location {
    File(PathBuf),
    TokenFile(PathBuf),
    Web { uri: Uri, ca: Option<PathBuf> },
}

/// Names the endpoint and the reason of a refusal. It never quotes a document or a credential.
#[derive(Clone, Debug, Error)]
#[error("{message}")]
pub struct FetchError {
    message: String,
    /// The server was unreachable or overloaded.
    pub is_transient: bool,
    status: Option<u16>,
}

impl Endpoint {
    pub(super) fn token_file(path: PathBuf) -> Endpoint {
        Endpoint(Location::TokenFile(path))
    }

    /// Trusts the CAs in this PEM file in place of the system's.
    ///
    /// # Errors
    /// The file holds no certificate, or the URL is not `https:`.
    pub fn with_ca(self, ca: &Path) -> Result<Endpoint, String> {
        tls::certificates(ca).map_err(|error| error.to_string())?;
        match self.0 {
            Location::Web { uri, .. } if is_https(&uri) => Ok(Endpoint(Location::Web { uri, ca: Some(ca.to_owned()) })),
            Location::Web { .. } | Location::File(_) | Location::TokenFile(_) => {
                Err("a CA file needs an https: URL".to_owned())
            }
        }
    }

    pub fn is_file(&self) -> bool {
        matches!(self.0, Location::File(_) | Location::TokenFile(_))
    }

    /// Whether the document crosses a network without TLS.
    pub fn is_unprotected(&self) -> bool {
        matches!(&self.0, Location::Web { uri, .. } if !is_https(uri) && !is_loopback(uri))
    }

    /// # Errors
    /// No document of at most 1 MiB arrived within 8 s. Redirects are not followed.
    pub fn fetch(&self) -> Result<Vec<u8>, FetchError> {
        self.fetch_with(None)
    }

    /// As [`Endpoint::fetch`]. A server gets the token, also over plain HTTP.
    pub fn fetch_with(&self, bearer: Option<&Secret>) -> Result<Vec<u8>, FetchError> {
        match &self.0 {
            Location::File(path) | Location::TokenFile(path) => {
                let metadata = fs::metadata(path).map_err(|error| self.error(error))?;
                if !metadata.is_file() || metadata.len() > BYTES_MAX {
                    return Err(self.error("expected a regular file of at most 1 MiB"));
                }
                let bytes = fs::read(path).map_err(|error| self.error(error))?;
                let text = thalweg_world::text::decode(&bytes).ok_or_else(|| self.error("expected UTF-8 text"))?;
                Ok(text.into_owned().into_bytes())
            }
            Location::Web { uri, ca } => {
                let mut request = Request::get(uri).header(ACCEPT, KEY_MEDIA_TYPES);
                if let Some(token) = bearer {
                    request = request.header(AUTHORIZATION, format!("Bearer {}", token.expose()));
                }
                self.send(request, String::new(), ca.as_deref())
            }
        }
    }

    pub(super) fn post(&self, authorization: &str, form: Vec<(&str, &str)>) -> Result<Vec<u8>, FetchError> {
        let Location::Web { uri, ca } = &self.0 else { return Err(self.error("expected an https: or http: URL")) };
        let request = Request::post(uri)
            .header(ACCEPT, "application/json")
            .header(AUTHORIZATION, authorization)
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        self.send(request, form_urlencoded::Serializer::new(String::new()).extend_pairs(form).finish(), ca.as_deref())
    }

    pub(super) fn error(&self, cause: impl fmt::Display) -> FetchError {
        FetchError { message: format!("{self}: {cause}"), is_transient: false, status: None }
    }

    fn transient(&self, cause: impl fmt::Display) -> FetchError {
        FetchError { is_transient: true, ..self.error(cause) }
    }

    /// Uses a thread of its own, because the caller's may be driving another runtime.
    fn send(&self, head: request::Builder, body: String, ca: Option<&Path>) -> Result<Vec<u8>, FetchError> {
        let request = head.body(body).map_err(|_| self.error("the credentials contain a control character"))?;
        let trust = ca.map_or(Ok(Trust::system()), Trust::file).map_err(|error| self.error(error))?;
        let exchange = || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let runtime = runtime.map_err(|error| self.transient(error))?;
            let document = runtime.block_on(self.download(request, trust));
            // Dropping the runtime would wait for a name look-up that has outlasted the timeout.
            runtime.shutdown_background();
            document
        };
        thread::scope(|scope| {
            let thread = thread::Builder::new().name("oauth".to_owned()).spawn_scoped(scope, exchange);
            let ended = thread.map_err(|error| self.transient(error))?.join();
            ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    async fn download(&self, request: Request<String>, trust: Trust) -> Result<Vec<u8>, FetchError> {
        // The connection's own error says more, so it must come first.
        let connect_timeout = TIMEOUT - Duration::from_millis(500);
        let proxies = Proxies::of_process_for_any_scheme();
        let client = Client::new(Settings { connect_timeout, proxies, ..Settings::new(trust) });
        let reply = tokio::time::timeout(TIMEOUT, client.fetch(request, TIMEOUT, BYTES_MAX as usize)).await;
        let reply =
            reply.map_err(|_| self.transient(format!("the request timed out after {} s", TIMEOUT.as_secs())))?;
        let reply = reply.map_err(|error| self.transient(error))?;
        if reply.status.is_success() {
            return Ok(reply.body);
        }
        Err(FetchError {
            is_transient: reply.status.is_server_error() || reply.status == 429,
            status: Some(reply.status.as_u16()),
            ..self.error(format!("HTTP status {}{}", reply.status, reply.reason_suffix()))
        })
    }
}

impl FetchError {
    /// The HTTP status of a refusal.
    pub fn status(&self) -> Option<u16> {
        self.status
    }
}

impl FromStr for Endpoint {
    /// What was expected.
    type Err = String;

    fn from_str(url: &str) -> Result<Endpoint, String> {
        if let Some(path) = url.strip_prefix("file://").or(url.strip_prefix("file:")) {
            return Ok(Endpoint(Location::File(path.into())));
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
            Location::TokenFile(path) => write!(f, "the token file {}", secret_file_name(path)),
            Location::Web { uri, .. } => uri.fmt(f),
        }
    }
}

fn is_https(uri: &Uri) -> bool {
    uri.scheme_str() == Some("https")
}

/// Kubernetes offers its keys only as the first type (RFC 7517), and other providers use any type.
const KEY_MEDIA_TYPES: &str = "application/jwk-set+json, application/json, */*;q=0.1";
const BYTES_MAX: u64 = 1 << 20;
const TIMEOUT: Duration = CONNECT_TIMEOUT;

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;
    use std::sync::Arc;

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
    fn a_request_for_keys_suits_kubernetes_and_its_refusal_has_the_status_and_the_reason() {
        let (endpoint, server) = serve("403 Forbidden", 3);
        let error = endpoint.fetch_with(Some(&Secret::new("token".to_owned()))).unwrap_err();
        assert!(error.status() == Some(403) && error.to_string().ends_with("403 Forbidden: xxx"), "{error}");
        let request = server.join().unwrap();
        assert!(request.contains("accept: application/jwk-set+json, ") && request.contains(": Bearer token\r\n"));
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
