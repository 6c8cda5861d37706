//! Opens the byte stream to a broker, plain or with TLS.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use thalweg_world::names;
use thalweg_world::net::end_after_silence;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::tcp::OwnedWriteHalf;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

use crate::cause::{ConnectionError, ConnectionFault};

pub(super) type ReadHalf = Box<dyn AsyncRead + Send + Unpin>;
pub(super) type WriteHalf = Box<dyn AsyncWrite + Send + Unpin>;

/// The caller limits the time.
pub(super) async fn connect(
    address: &str,
    tls: Option<&TlsConnector>,
) -> Result<(ReadHalf, WriteHalf, SocketHandle), ConnectionError> {
    let invalid = |reason: &str| ConnectionError::new(ConnectionFault::Other, reason);
    let (host, port) = address.rsplit_once(':').ok_or_else(|| invalid("invalid socket address"))?;
    let (host, port) = (host.trim_matches(['[', ']']), port.parse::<u16>().map_err(|_| invalid("invalid port value"))?);
    let stream = Box::pin(names::connect(host, port)).await.map_err(|error| ConnectionError::of_io(&error))?;
    // Only latency is lost without it.
    let _ = stream.set_nodelay(true);
    // Without it the request timeout ends what waits in vain.
    let _ = end_after_silence(&stream, SILENCE_MAX);
    let (read, write) = stream.into_split();
    let write = SharedWrite(Arc::new(Mutex::new(write)));
    let socket = SocketHandle(Arc::downgrade(&write.0));
    let Some(tls) = tls else {
        return Ok((Box::new(read), Box::new(write), socket));
    };
    let name = ServerName::try_from(host.to_owned()).map_err(|error| invalid(&error.to_string()))?;
    // Boxed, because every caller's future would carry the session.
    let stream = Box::pin(tls.connect(name, tokio::io::join(read, write))).await;
    let (read, write) = tokio::io::split(stream.map_err(|error| ConnectionError::of_handshake(&error))?);
    Ok((Box::new(read), Box::new(write), socket))
}

/// Sets options of a socket without keeping it open.
#[derive(Debug)]
pub(super) struct SocketHandle(Weak<Mutex<OwnedWriteHalf>>);

impl SocketHandle {
    /// A broker that throttles stops reading, and the kernel counts a full receive window as silence.
    pub(super) fn allow_stall(&self, time: Duration) {
        if let Some(write) = self.0.upgrade().map(SharedWrite) {
            let _ = end_after_silence(write.half().as_ref(), SILENCE_MAX + time.min(STALL_MAX));
        }
    }
}

struct SharedWrite(Arc<Mutex<OwnedWriteHalf>>);

impl SharedWrite {
    fn half(&self) -> MutexGuard<'_, OwnedWriteHalf> {
        self.0.lock()
    }
}

impl AsyncWrite for SharedWrite {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.half()).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.half()).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.half()).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.half()).poll_shutdown(cx)
    }
}

/// Of the broker's machine: about as long as a cluster takes to replace one that is silent.
const SILENCE_MAX: Duration = Duration::from_secs(10);
const STALL_MAX: Duration = Duration::from_secs(3_600);
