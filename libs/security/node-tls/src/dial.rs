//! Lazy gRPC channels to coordinators. Each new connection uses the current certificate.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::iter::successors;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::{CertificateDer, ServerName};
use thalweg_security::subject::Role;
use thalweg_world::names;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Code, Status};
use tower::service_fn;

use crate::verifier::ServerVerifier;
use crate::{Limited, Mode, NodeTls, with_role};

/// A channel to any coordinator; in plain text without `tls`. The endpoint's scheme is `http` either way.
pub fn channel(endpoint: Endpoint, tls: Option<&Arc<NodeTls>>) -> Channel {
    channel_to(endpoint, tls, None)
}

/// As [`channel`]. With `id`, the server must prove that it is that coordinator.
pub fn channel_to(endpoint: Endpoint, tls: Option<&Arc<NodeTls>>, id: Option<u64>) -> Channel {
    let Some(tls) = tls.cloned() else { return lazy(endpoint, tcp) };
    lazy(endpoint, move |uri| connect(uri, Arc::clone(&tls), id))
}

/// A channel without a client certificate, to a coordinator of the CA with this fingerprint.
pub fn pinned_channel(endpoint: Endpoint, pin: [u8; 32]) -> Channel {
    let config = Arc::new(ServerVerifier::Pinned(pin).into_builder().with_no_client_auth());
    lazy(endpoint, move |uri| connect_pinned(uri, Arc::clone(&config)))
}

/// Whether the server is running, and one side did not accept the other's identity.
pub fn is_refusal(status: &Status) -> bool {
    let is_refused = |cause: &(dyn Error + 'static)| {
        let kind = cause.downcast_ref::<io::Error>().map(io::Error::kind);
        matches!(kind, Some(ErrorKind::InvalidData | ErrorKind::PermissionDenied | ErrorKind::Unsupported))
    };
    matches!(status.code(), Code::Unauthenticated | Code::PermissionDenied)
        || successors(status.source(), |cause| (*cause).source()).any(is_refused)
}

/// A placeholder: it is neither sent nor checked.
pub fn server_name() -> ServerName<'static> {
    Ipv4Addr::UNSPECIFIED.into()
}

/// Applies the endpoint's connect timeout before tonic does. Only the connector's own errors tell a caller that nothing was sent.
fn lazy<S, F>(endpoint: Endpoint, dial: impl Fn(Uri) -> F + Send + 'static) -> Channel
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    F: Future<Output = io::Result<S>> + Send + 'static,
{
    let limit = endpoint.get_connect_timeout().unwrap_or(Duration::MAX);
    let connector = service_fn(move |uri: Uri| {
        let dialing = dial(uri);
        async move {
            let late = |_| Err(io::Error::new(ErrorKind::TimedOut, "connection timed out"));
            timeout(limit, dialing).await.unwrap_or_else(late).map(TokioIo::new)
        }
    });
    endpoint.connect_timeout(Duration::MAX).connect_with_connector_lazy(connector)
}

async fn connect(uri: Uri, tls: Arc<NodeTls>, id: Option<u64>) -> io::Result<Limited<()>> {
    let stream = match handshake(uri.clone(), Arc::clone(&tls.keys().client)).await {
        Err(error) if error.kind() == ErrorKind::Unsupported && tls.mode() == Mode::Optional => {
            return Ok(Limited::new(Box::new(tcp(uri).await?), ()));
        }
        other => other?,
    };
    let is_wanted = |role: &Role| matches!(role, Role::Coordinator(found) if id.is_none_or(|id| id == *found));
    let subject = tls.authenticate(certificate(&stream), is_wanted)?;
    Ok(Limited::new(Box::new(stream), ()).until(tls.revoked(subject)))
}

async fn connect_pinned(uri: Uri, config: Arc<ClientConfig>) -> io::Result<Limited<()>> {
    let stream = handshake(uri, config).await?;
    with_role(certificate(&stream), |role| matches!(role, Role::Coordinator(_)))?;
    Ok(Limited::new(Box::new(stream), ()))
}

/// `Unsupported` if the server responds in plain text.
async fn handshake(uri: Uri, config: Arc<ClientConfig>) -> io::Result<TlsStream<TcpStream>> {
    TlsConnector::from(config).connect(server_name(), tcp(uri).await?).await.map_err(|error| {
        match error.get_ref().and_then(|cause| cause.downcast_ref()) {
            Some(rustls::Error::InvalidMessage(_)) => {
                io::Error::new(ErrorKind::Unsupported, "the server does not speak TLS; its node.authentication is off")
            }
            _ => error,
        }
    })
}

async fn tcp(uri: Uri) -> io::Result<TcpStream> {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let stream = names::connect(host, uri.port_u16().unwrap_or(HTTP_PORT)).await?;
    stream.set_nodelay(true)?;
    // Closing discards unsent requests. Otherwise the kernel delivers them when a cut heals, long after their callers gave up.
    stream.set_zero_linger()?;
    Ok(stream)
}

fn certificate(stream: &TlsStream<TcpStream>) -> Option<&CertificateDer<'static>> {
    stream.get_ref().1.peer_certificates()?.first()
}

const HTTP_PORT: u16 = 80;

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;
    use tonic::body::Body;
    use tonic::codegen::http::Request;
    use tower::ServiceExt;

    use super::*;

    #[tokio::test]
    async fn a_connect_timeout_says_that_nothing_was_sent() {
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = Endpoint::from_shared(format!("http://{}", silent.local_addr().unwrap())).unwrap();
        let channel = pinned_channel(endpoint.connect_timeout(Duration::from_millis(10)), [0; 32]);

        let status = Status::from_error(channel.oneshot(Request::new(Body::empty())).await.unwrap_err().into());
        assert_eq!(status.code(), Code::Unavailable);
        assert!(successors(status.source(), |cause| (*cause).source()).any(|cause| cause.is::<tonic::ConnectError>()));
    }

    #[tokio::test]
    async fn a_closed_connection_does_not_deliver_its_unsent_bytes() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = tcp(format!("http://{}", listener.local_addr().unwrap()).parse().unwrap()).await.unwrap();
        let (mut server, _) = listener.accept().await.unwrap();
        client.writable().await.unwrap();
        let written: usize = std::iter::from_fn(|| client.try_write(&[0; 4096]).ok()).sum();
        drop(client);
        let mut received = Vec::new();
        assert_eq!(server.read_to_end(&mut received).await.unwrap_err().kind(), ErrorKind::ConnectionReset);
        assert!(received.len() < written);
    }
}
