//! The HTTP/1.1 client for outside services: buckets, identity providers, schema registries and Iceberg catalogs.
//!
//! It follows no redirect. docs/reference/outbound-http.md has its rules for trust, proxies, time limits and error bodies.

mod body;
mod connector;
mod error;
mod progress;
mod proxy;
mod refusal;
mod socket;
#[cfg(test)]
mod tests;
mod trust;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::task::Poll;
use std::time::Duration;

use http::header::{ACCEPT, CONTENT_LENGTH, PROXY_AUTHORIZATION, TRANSFER_ENCODING, USER_AGENT};
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::BodyExt;
use http_body_util::combinators::BoxBody;
use hyper::body::{Body as _, Bytes};
use hyper_util::client::legacy;
use hyper_util::client::legacy::connect::capture_connection;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use url::Url;

pub use self::body::Body;
use self::connector::Connector;
pub use self::error::{Error, ErrorKind};
pub use self::progress::PROGRESS_BYTES_MIN;
use self::progress::{Upload, Watch};
pub use self::proxy::Proxies;
pub(crate) use self::proxy::is_loopback;
pub use self::refusal::{Credentials, one_line, xml_element};
pub use self::trust::Trust;

/// Clones share their connections. Requests need a Tokio runtime.
#[derive(Clone)]
pub struct Client {
    pool: legacy::Client<Connector, Payload>,
    connector: Connector,
    /// The requests with a body that have no response yet.
    upload_count: Arc<AtomicU64>,
}

pub struct Settings {
    pub trust: Trust,
    pub proxies: Proxies,
    /// For the name look-up and TCP's handshake. The handshakes of a proxy and of TLS get twice as long.
    pub connect_timeout: Duration,
    pub idle_timeout: Duration,
    /// For each host.
    pub idle_count_max: usize,
    /// Spreads the connections over all addresses of a name.
    pub shuffles_addresses: bool,
}

/// A whole response.
pub struct Reply {
    pub status: StatusCode,
    /// That of a refusal may lack its end.
    pub body: Vec<u8>,
    /// Of the request.
    pub credentials: Credentials,
}

type Payload = BoxBody<Bytes, Error>;

impl Client {
    pub fn new(settings: Settings) -> Client {
        let idle_count_max = settings.idle_count_max;
        Client::with_pool(Connector::new(settings), idle_count_max, Arc::default())
    }

    /// A client with the same settings that opens a connection for each request.
    pub fn without_pool(&self) -> Client {
        Client::with_pool(self.connector.clone(), 0, Arc::clone(&self.upload_count))
    }

    fn with_pool(connector: Connector, idle_count_max: usize, upload_count: Arc<AtomicU64>) -> Client {
        let pool = legacy::Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(connector.settings().idle_timeout)
            .pool_max_idle_per_host(idle_count_max)
            .build(connector.clone());
        Client { pool, connector, upload_count }
    }

    /// Sends a request and reads its response. `patience` is as for [`Client::send`].
    ///
    /// # Errors
    /// No response came, or the body of a success is broken or longer than `bytes_max`.
    pub async fn fetch(&self, request: Request<String>, patience: Duration, bytes_max: usize) -> Result<Reply, Error> {
        let credentials = Credentials::of(&request, request.body().as_bytes());
        let (head, mut rest) = self.send(request, patience).await?.into_parts();
        let mut body = Vec::new();
        if !head.status.is_success() {
            // The status is worth reporting without its body.
            let _ = tokio::time::timeout(REFUSAL_TIMEOUT, rest.read_into(&mut body, bytes_max)).await;
            return Ok(Reply { status: head.status, body, credentials });
        }

        let is_framed = [CONTENT_LENGTH, TRANSFER_ENCODING].iter().any(|name| head.headers.contains_key(name));
        match rest.read_into(&mut body, bytes_max).await {
            // Some servers end the body by closing without TLS's close_notify. Truncated JSON does not parse.
            Err(error) if is_framed || error.kind != ErrorKind::Interrupted => Err(error),
            Ok(()) | Err(_) => Ok(Reply { status: head.status, body, credentials }),
        }
    }

    /// Returns when the response's head has arrived. There is no deadline: the request and the response's body fail once
    /// less than [`PROGRESS_BYTES_MIN`] has moved within `patience`. Dropping the future discards what is not sent yet.
    ///
    /// # Errors
    /// No response came.
    pub async fn send<B>(&self, request: Request<B>, patience: Duration) -> Result<Response<Body>, Error>
    where
        B: hyper::body::Body<Data = Bytes> + Send + Sync + 'static,
        B::Error: fmt::Display,
    {
        let request = request.map(|body| Payload::new(body.map_err(Error::invalid::<B::Error>)));
        self.exchange(request, patience).await
    }

    async fn exchange(&self, mut request: Request<Payload>, patience: Duration) -> Result<Response<Body>, Error> {
        self.complete(&mut request)?;
        let upload = Upload::begin(request.body().size_hint().lower(), &self.upload_count);
        let connection = capture_connection(&mut request);

        // The watch is declared last, so that it ends an abandoned connection before the pool can hand that out again.
        let mut response = Box::pin(self.pool.request(request));
        let mut watch = Watch::new(connection, patience, upload);
        let outcome = std::future::poll_fn(|context| match response.as_mut().poll(context) {
            Poll::Ready(outcome) => Poll::Ready(outcome.map_err(|cause| Error::of(&cause))),
            Poll::Pending => watch.poll_stall(context).map(Err),
        });
        let response = outcome.await?;

        watch.note_response();
        Ok(response.map(|incoming| Body::new(incoming, watch)))
    }

    /// Checks the URL, and adds the headers of every request.
    fn complete(&self, request: &mut Request<Payload>) -> Result<(), Error> {
        let url = Url::parse(&request.uri().to_string()).map_err(Error::invalid)?;
        *request.uri_mut() = url.as_str().parse().map_err(Error::invalid::<http::uri::InvalidUri>)?;

        // For `https:`, the proxy gets its login with the tunnel's request, and the server must not get it.
        let proxy = self.connector.settings().proxies.for_uri(request.uri()).filter(|_| url.scheme() == "http");
        let headers = request.headers_mut();
        if let Some(login) = proxy.as_ref().and_then(|proxy| proxy.basic_auth()) {
            headers.insert(PROXY_AUTHORIZATION, login.clone());
        }
        headers.entry(USER_AGENT).or_insert(HeaderValue::from_static(AGENT));
        headers.entry(ACCEPT).or_insert(HeaderValue::from_static("*/*"));
        Ok(())
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Client").finish_non_exhaustive()
    }
}

impl Settings {
    /// With the proxies of the process's environment.
    pub fn new(trust: Trust) -> Settings {
        Settings {
            trust,
            proxies: Proxies::of_process(),
            connect_timeout: CONNECT_TIMEOUT,
            idle_timeout: Duration::from_secs(90),
            idle_count_max: usize::MAX,
            shuffles_addresses: false,
        }
    }
}

impl Reply {
    /// `: REASON` to follow the status in a message, or nothing. See [`Credentials::reason`].
    pub fn reason_suffix(&self) -> String {
        self.credentials.reason(&self.body).map(|reason| format!(": {reason}")).unwrap_or_default()
    }
}

/// Includes the name look-up, which takes 5 s while the first name server is down.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Some firewalls refuse a request without it.
const AGENT: &str = concat!("thalweg/", env!("CARGO_PKG_VERSION"));
