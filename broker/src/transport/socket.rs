//! A client's TCP connection, plain or with TLS.

use std::future::poll_fn;
use std::io;
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use thalweg_world::send::{self, Part, Sent};
use tokio::io::{AsyncWriteExt, Interest};
use tokio::net::TcpStream;

use super::tls::TlsSession;

/// What frames are read from.
pub(crate) trait ByteSource: Sync {
    fn tcp(&self) -> &TcpStream;
    /// Whether [`ByteSource::try_read_into`] may have something. Makes no system call.
    fn may_have_input(&self) -> bool;
    /// Resolves when it may. Only one task may wait at a time. Cancellation loses nothing.
    fn wait_readable(&self) -> impl Future<Output = io::Result<()>> + Send;
    /// Appends at most `wanted` bytes. 0 at the end of input, `WouldBlock` if nothing has arrived.
    fn try_read_into(&self, buffer: &mut BytesMut, wanted: usize) -> io::Result<usize>;
}

impl ByteSource for TcpStream {
    fn tcp(&self) -> &TcpStream {
        self
    }

    fn may_have_input(&self) -> bool {
        self.try_io(Interest::READABLE, || Ok(())).is_ok()
    }

    fn wait_readable(&self) -> impl Future<Output = io::Result<()>> + Send {
        poll_fn(|context| self.poll_read_ready(context))
    }

    fn try_read_into(&self, buffer: &mut BytesMut, wanted: usize) -> io::Result<usize> {
        buffer.reserve(wanted);
        try_receive(self, &mut buffer.limit(wanted))
    }
}

/// As [`TcpStream::try_read_buf`], and saves the further read that would find the socket empty.
///
/// A short read has drained a stream, so epoll reports the next bytes (epoll(7)). tokio's `AsyncRead` relies on the same. The end of
/// the input has its own readiness, which is never cleared. Urgent data (`MSG_OOB`) also shortens a read, so a client that sends
/// some may wait until its next bytes. No Kafka client is known to do that.
pub(super) fn try_receive(tcp: &TcpStream, buffer: &mut impl BufMut) -> io::Result<usize> {
    let (room, mut count) = (buffer.chunk_mut().len(), 0);
    // `WouldBlock` clears only the readiness from before the read, so an event that arrives meanwhile stays.
    let outcome = tcp.try_io(Interest::READABLE, || {
        count = tcp.try_read_buf(buffer)?;
        if 0 < count && count < room { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(count) }
    });
    if count > 0 { Ok(count) } else { outcome }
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
    pub(crate) fn new(tcp: TcpStream) -> Socket {
        Socket { tcp, tls: None }
    }

    /// Passes all further traffic through `session`.
    pub(crate) fn encrypt(&mut self, session: TlsSession) {
        self.tls = Some(Box::new(session));
    }

    /// Writes what needs no waiting and no encryption. The rest is for [`Socket::send`].
    pub(crate) fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        if self.tls.is_some() { Ok(0) } else { self.tcp.try_write(bytes) }
    }

    pub(crate) async fn send(&self, parts: &[Part]) -> io::Result<Sent> {
        match &self.tls {
            None => send::send(&self.tcp, parts).await,
            Some(tls) => tls.send(&self.tcp, parts).await,
        }
    }

    /// Half-closes the connection, and discards input until the peer closes too, for at most [`DRAIN_TIME_MAX`].
    ///
    /// Unread input turns a plain close into a reset. The kernel then drops what it has not sent, and clients drop what they have not
    /// read. A producer would send stored records again.
    pub(crate) async fn drain(mut self) {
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

impl ByteSource for Socket {
    fn tcp(&self) -> &TcpStream {
        &self.tcp
    }

    fn may_have_input(&self) -> bool {
        self.tcp.may_have_input() || self.tls.as_ref().is_some_and(|tls| tls.has_input())
    }

    async fn wait_readable(&self) -> io::Result<()> {
        if let Some(tls) = &self.tls {
            // Records without data must not keep the thread from other connections.
            tokio::task::coop::consume_budget().await;
            if tls.has_input() {
                return Ok(());
            }
        }
        self.tcp.wait_readable().await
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

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    async fn read(stream: &TcpStream, wanted: usize) -> BytesMut {
        let mut buffer = BytesMut::new();
        loop {
            stream.wait_readable().await.unwrap();
            match stream.try_read_into(&mut buffer, wanted) {
                Ok(_) => return buffer,
                Err(error) => assert_eq!(error.kind(), io::ErrorKind::WouldBlock),
            }
        }
    }

    #[tokio::test]
    async fn a_short_read_ends_the_readiness_and_hides_neither_later_bytes_nor_the_end() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (stream, _) = listener.accept().await.unwrap();

        client.write_all(b"abcde").await.unwrap();
        assert_eq!(read(&stream, 3).await, "abc");
        assert!(stream.may_have_input());
        assert_eq!(read(&stream, 3).await, "de");
        assert!(!stream.may_have_input());

        client.write_all(b"f").await.unwrap();
        drop(client);
        assert_eq!(read(&stream, 3).await, "f");
        assert_eq!(read(&stream, 3).await, "");
    }
}
