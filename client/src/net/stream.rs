//! Opens the byte stream to a broker, plain or with TLS.

use std::io;
use std::time::Duration;

use thalweg_world::net::end_after_silence;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

pub(super) type ReadHalf = Box<dyn AsyncRead + Send + Unpin>;
pub(super) type WriteHalf = Box<dyn AsyncWrite + Send + Unpin>;

/// The caller limits the time.
pub(super) async fn connect(address: &str, tls: Option<&TlsConnector>) -> io::Result<(ReadHalf, WriteHalf)> {
    let stream = TcpStream::connect(address).await?;
    // Only latency is lost without it.
    let _ = stream.set_nodelay(true);
    // Without it the request timeout ends what waits in vain.
    let _ = end_after_silence(&stream, SILENCE_MAX);
    let Some(tls) = tls else {
        let (read, write) = stream.into_split();
        return Ok((Box::new(read), Box::new(write)));
    };
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    // Boxed, because every caller's future would carry the session.
    let stream = Box::pin(tls.connect(name, stream)).await;
    let (read, write) =
        tokio::io::split(stream.map_err(|error| io::Error::other(format!("TLS handshake failed: {error}")))?);
    Ok((Box::new(read), Box::new(write)))
}

/// Of the broker's machine: about as long as a cluster takes to replace one that is silent.
const SILENCE_MAX: Duration = Duration::from_secs(10);
