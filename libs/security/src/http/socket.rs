//! A TCP stream that tells how many bytes have crossed the network, and the layers of TLS above it.

use std::io::{self, IoSlice};
use std::net::Shutdown;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use hyper_util::client::legacy::connect::{Connected, Connection};
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// A connection to a server or a proxy.
pub(super) struct Stream {
    io: Box<dyn Io>,
    pub meter: Meter,
    /// The peer is a proxy that takes whole URLs.
    pub is_proxied: bool,
}

/// Does not keep the socket open.
#[derive(Clone)]
pub(super) struct Meter(Weak<Mutex<Counted>>);

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Reading {
    /// Received, or sent and acknowledged.
    pub moved_bytes: u64,
    pub unacknowledged_bytes: u64,
}

pub(super) trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

struct Socket(Arc<Mutex<Counted>>);

struct Counted {
    stream: TcpStream,
    /// Read and written.
    passed_bytes: u64,
}

impl Stream {
    pub(super) fn new(stream: TcpStream) -> Stream {
        let counted = Arc::new(Mutex::new(Counted { stream, passed_bytes: 0 }));
        let meter = Meter(Arc::downgrade(&counted));
        Stream::layered(Socket(counted), meter)
    }

    /// `io` runs over the socket of `meter`.
    pub(super) fn layered(io: impl Io + 'static, meter: Meter) -> Stream {
        Stream { io: Box::new(io), meter, is_proxied: false }
    }
}

impl Meter {
    /// `None` if the socket is closed.
    pub(super) fn read(&self) -> Option<Reading> {
        let counted = self.0.upgrade()?;
        let counted = lock(&counted);
        // A write returns when the kernel has the bytes, and the kernel takes megabytes ahead of a slow link.
        let unacknowledged_bytes = unacknowledged_bytes(&counted.stream);
        Some(Reading { moved_bytes: counted.passed_bytes.saturating_sub(unacknowledged_bytes), unacknowledged_bytes })
    }

    /// Fails the socket's reads and writes, and has the kernel discard what it has not sent.
    pub(super) fn abort(&self) {
        let Some(counted) = self.0.upgrade() else { return };
        let counted = lock(&counted);
        let socket = SockRef::from(&counted.stream);
        // Both fail only if the connection has ended.
        let _ = socket.set_linger(Some(Duration::ZERO));
        let _ = socket.shutdown(Shutdown::Both);
    }
}

fn lock(counted: &Mutex<Counted>) -> MutexGuard<'_, Counted> {
    counted.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "no crate we have wraps SIOCOUTQ")]
fn unacknowledged_bytes(stream: &TcpStream) -> u64 {
    let mut bytes: libc::c_int = 0;
    // SAFETY: the descriptor is open, and the kernel writes one `int`, or nothing on an error. SIOCOUTQ equals TIOCOUTQ.
    unsafe { libc::ioctl(std::os::fd::AsRawFd::as_raw_fd(stream), libc::TIOCOUTQ, &raw mut bytes) };
    u64::try_from(bytes).unwrap_or(0)
}

/// Only the client runs elsewhere, and it uploads nothing large.
#[cfg(not(target_os = "linux"))]
fn unacknowledged_bytes(_: &TcpStream) -> u64 {
    0
}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let (mut counted, before) = (lock(&self.0), buffer.filled().len());
        ready!(Pin::new(&mut counted.stream).poll_read(context, buffer))?;
        counted.passed_bytes += (buffer.filled().len() - before) as u64;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut counted = lock(&self.0);
        let written = ready!(Pin::new(&mut counted.stream).poll_write_vectored(context, parts))?;
        counted.passed_bytes += written as u64;
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut counted = lock(&self.0);
        Pin::new(&mut counted.stream).poll_shutdown(context)
    }
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_proxied).extra(self.meter.clone())
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(context, buffer)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// Method: one write takes more than the peer's small buffer holds. The peer then reads it, and nothing more is written.
    #[tokio::test]
    async fn bytes_count_when_the_peer_has_them_and_not_when_they_are_written() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        SockRef::from(&listener).set_recv_buffer_size(4 << 10).unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        SockRef::from(&stream).set_send_buffer_size(128 << 10).unwrap();
        let (mut stream, mut peer) = (Stream::new(stream), listener.accept().await.unwrap().0);

        let written = stream.write(&vec![0; 1 << 20]).await.unwrap();
        assert!(stream.meter.read().unwrap().moved_bytes < written as u64 / 2, "{written}");

        peer.read_exact(&mut vec![0; written]).await.unwrap();
        peer.write_all(b"!").await.unwrap();
        stream.read_u8().await.unwrap();
        assert_eq!(stream.meter.read().unwrap().moved_bytes, written as u64 + 1);
    }
}
