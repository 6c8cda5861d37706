//! A client's TCP connection, plain or with TLS.

use std::io;
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use thalweg_world::send::{self, Part, Sent};
use tokio::io::{AsyncWriteExt, Interest};
use tokio::net::TcpStream;

use super::tls::TlsSession;

/// What frames are read from.
pub(crate) trait Source: Sync {
    fn tcp(&self) -> &TcpStream;
    /// Resolves when [`Source::try_read_into`] may have something. Cancellation loses nothing.
    fn wait_readable(&self) -> impl Future<Output = io::Result<()>> + Send;
    /// Appends at most `wanted` bytes. 0 at the end of input, `WouldBlock` if nothing has arrived.
    fn try_read_into(&self, buffer: &mut BytesMut, wanted: usize) -> io::Result<usize>;
}

impl Source for TcpStream {
    fn tcp(&self) -> &TcpStream {
        self
    }

    fn wait_readable(&self) -> impl Future<Output = io::Result<()>> + Send {
        self.readable()
    }

    fn try_read_into(&self, buffer: &mut BytesMut, wanted: usize) -> io::Result<usize> {
        buffer.reserve(wanted);
        self.try_read_buf(&mut buffer.limit(wanted))
    }
}

/// Resolves when the peer has closed the connection, even if input is unread. It first looks after a second, so a client that only
/// ends its output is still served by a broker that has time.
pub(crate) async fn abandoned(tcp: &TcpStream) {
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        if !tcp.ready(Interest::READABLE).await.is_ok_and(|ready| !ready.is_read_closed()) {
            return;
        }
    }
}

pub(crate) struct Socket {
    tcp: TcpStream,
    tls: Option<Box<TlsSession>>,
}

impl Socket {
    pub fn new(tcp: TcpStream) -> Socket {
        Socket { tcp, tls: None }
    }

    /// Passes all further traffic through `session`.
    pub fn encrypt(&mut self, session: TlsSession) {
        self.tls = Some(Box::new(session));
    }

    /// Writes what needs no waiting and no encryption. The rest is for [`Socket::send`].
    pub fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        if self.tls.is_some() { Ok(0) } else { self.tcp.try_write(bytes) }
    }

    pub async fn send(&self, parts: &[Part]) -> io::Result<Sent> {
        match &self.tls {
            None => send::send(&self.tcp, parts).await,
            Some(tls) => tls.send(&self.tcp, parts).await,
        }
    }

    /// Half-closes the connection, and discards input until the peer closes too, for at most [`DRAIN_TIME_MAX`].
    ///
    /// Unread input turns a plain close into a reset. The kernel then drops what it has not sent, and clients drop what they have not
    /// read. A producer would send stored records again.
    pub async fn drain(mut self) {
        let draining = async {
            if let Some(tls) = self.tls.take() {
                tls.end_output(&self.tcp).await?;
            }
            self.tcp.shutdown().await?;
            // An idle connection allocates no buffer.
            self.tcp.readable().await?;
            tokio::io::copy(&mut self.tcp, &mut tokio::io::sink()).await
        };
        // The connection ends whatever the outcome.
        let _ = tokio::time::timeout(DRAIN_TIME_MAX, draining).await;
    }
}

impl Source for Socket {
    fn tcp(&self) -> &TcpStream {
        &self.tcp
    }

    async fn wait_readable(&self) -> io::Result<()> {
        if let Some(tls) = &self.tls {
            // Records without data must not keep the thread from other connections.
            tokio::task::coop::consume_budget().await;
            if tls.has_input() {
                return Ok(());
            }
        }
        self.tcp.readable().await
    }

    fn try_read_into(&self, buffer: &mut BytesMut, wanted: usize) -> io::Result<usize> {
        match &self.tls {
            None => self.tcp.try_read_into(buffer, wanted),
            Some(tls) => tls.try_read_into(&self.tcp, buffer, wanted),
        }
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        if let Some(tls) = &self.tls {
            tls.close(&self.tcp);
        }
    }
}

const DRAIN_TIME_MAX: Duration = Duration::from_secs(1);
