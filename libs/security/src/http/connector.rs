//! Opens a connection: TCP, then the proxy's handshakes, then TLS.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http::header::{HOST, PROXY_AUTHORIZATION, USER_AGENT};
use http::{Request, Uri};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::dns::Name;
use hyper_util::client::proxy::matcher::Intercept;
use hyper_util::rt::TokioIo;
use rand::seq::SliceRandom;
use rustls::pki_types::ServerName;
use tokio::sync::OnceCell;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tower_service::Service;

use super::proxy::bare_host;
use super::socket::Stream;
use super::{AGENT, Error, Settings};

#[derive(Clone)]
pub(super) struct Connector(Arc<Shared>);

struct Shared {
    settings: Settings,
    /// Made for the first use, because a container may have no CA files, and plain HTTP needs none.
    tls: OnceCell<TlsConnector>,
}

#[derive(Clone)]
struct Resolver {
    shuffles: bool,
}

type Pending<T, E> = Pin<Box<dyn Future<Output = Result<T, E>> + Send>>;

impl Connector {
    pub(super) fn new(settings: Settings) -> Connector {
        Connector(Arc::new(Shared { settings, tls: OnceCell::new() }))
    }

    pub(super) fn settings(&self) -> &Settings {
        &self.0.settings
    }

    async fn open(&self, server: &Uri) -> Result<Stream, Error> {
        let proxies = &self.settings().proxies;
        let stream = match proxies.for_uri(server) {
            Some(proxy) => {
                let name = proxy.uri().authority().map_or("", |authority| authority.as_str());
                self.through(&proxy, server).await.map_err(|cause| format!("the proxy {name}: {cause}"))
            }
            None => self.dial(server).await.map_err(|cause| cause + proxies.advice(server)),
        };
        self.secure(stream.map_err(Error::connect)?, server).await
    }

    async fn dial(&self, peer: &Uri) -> Result<Stream, String> {
        let limit = self.settings().connect_timeout;
        let mut tcp = HttpConnector::new_with_resolver(Resolver { shuffles: self.settings().shuffles_addresses });
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        // It divides this time among the name's addresses.
        tcp.set_connect_timeout(Some(limit));
        tcp.set_keepalive(Some(KEEPALIVE));
        tcp.set_keepalive_interval(Some(KEEPALIVE));
        tcp.set_keepalive_retries(Some(3));
        let connecting: Pending<_, _> = Box::pin(tcp.call(peer.clone()));
        let stream = timeout(limit, connecting).await.map_err(|_| late("the connection", limit))?;
        Ok(Stream::new(stream.map_err(|cause| root(&cause))?.into_inner()))
    }

    async fn through(&self, proxy: &Intercept, server: &Uri) -> Result<Stream, String> {
        let mut stream =
            self.secure(self.dial(proxy.uri()).await?, proxy.uri()).await.map_err(|cause| cause.to_string())?;
        if !is_https(server) {
            stream.is_proxied = true;
            return Ok(stream);
        }
        let limit = self.handshake_timeout();
        timeout(limit, tunnel(stream, proxy, server)).await.map_err(|_| late("CONNECT", limit))?
    }

    /// Adds TLS if the URL of `peer` asks for it.
    async fn secure(&self, stream: Stream, peer: &Uri) -> Result<Stream, Error> {
        if !is_https(peer) {
            return Ok(stream);
        }
        let name = ServerName::try_from(bare_host(peer).to_owned()).map_err(Error::connect)?;
        let tls = self.0.tls.get_or_try_init(|| load(self.settings().trust.clone())).await.map_err(Error::connect)?;
        let (meter, limit) = (stream.meter.clone(), self.handshake_timeout());
        let secured = timeout(limit, tls.connect(name, stream)).await;
        let secured = secured.map_err(|_| Error::connect(late("the TLS handshake", limit)))?;
        Ok(Stream::layered(secured.map_err(Error::of_handshake)?, meter))
    }

    fn handshake_timeout(&self) -> Duration {
        self.settings().connect_timeout.saturating_mul(2)
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Stream>;
    type Error = Error;
    type Future = Pending<TokioIo<Stream>, Error>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, server: Uri) -> Self::Future {
        let connector = self.clone();
        Box::pin(async move { connector.open(&server).await.map(TokioIo::new) })
    }
}

impl Service<Name> for Resolver {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = Pending<Self::Response, io::Error>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        let (host, shuffles) = (format!("{name}:0"), self.shuffles);
        Box::pin(async move {
            let mut addresses = Vec::from_iter(tokio::net::lookup_host(host).await?);
            if shuffles {
                addresses.shuffle(&mut rand::rng());
            }
            Ok(addresses.into_iter())
        })
    }
}

async fn load(trust: super::Trust) -> Result<TlsConnector, String> {
    let loaded = tokio::task::spawn_blocking(move || trust.config()).await.map_err(|cause| cause.to_string())?;
    loaded.map(TlsConnector::from).map_err(|cause| cause.to_string())
}

/// hyper-util's `Tunnel` would not tell the status of a refusal.
async fn tunnel(stream: Stream, proxy: &Intercept, server: &Uri) -> Result<Stream, String> {
    let target = format!("{}:{}", server.host().unwrap_or_default(), server.port_u16().unwrap_or(443));
    let mut request = Request::connect(&target).header(HOST, &target).header(USER_AGENT, AGENT);
    if let Some(login) = proxy.basic_auth() {
        request = request.header(PROXY_AUTHORIZATION, login);
    }
    let request = request.body(String::new()).map_err(|cause| cause.to_string())?;

    let meter = stream.meter.clone();
    let mut builder = hyper::client::conn::http1::Builder::new();
    // Some proxies know only `Proxy-Authorization` in this spelling.
    let handshake = builder.title_case_headers(true).handshake::<_, String>(TokioIo::new(stream));
    let (mut sender, connection) = handshake.await.map_err(|cause| root(&cause))?;
    let driven = async { connection.with_upgrades().await.map_err(|cause| root(&cause)) };
    let upgraded = async {
        let response = sender.send_request(request).await.map_err(|cause| root(&cause))?;
        if !response.status().is_success() {
            return Err(format!("it answered CONNECT with {}; check its login, or NO_PROXY", response.status()));
        }
        hyper::upgrade::on(response).await.map_err(|cause| root(&cause))
    };
    let (upgraded, ()) = tokio::try_join!(upgraded, driven)?;
    Ok(Stream::layered(TokioIo::new(upgraded), meter))
}

fn is_https(uri: &Uri) -> bool {
    uri.scheme_str() == Some("https")
}

fn root(cause: &(dyn std::error::Error + 'static)) -> String {
    Error::of(cause).to_string()
}

fn late(step: &str, limit: Duration) -> String {
    format!("{step} timed out after {:.0} s", limit.as_secs_f64())
}

const KEEPALIVE: Duration = Duration::from_secs(15);
