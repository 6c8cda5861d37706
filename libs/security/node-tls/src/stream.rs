//! A connection that fails when its peer may no longer use it.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::server::Connected;

/// A connection with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> Stream for S {}

/// Unlimited until a limit is set. A gRPC server attaches `info` to each request.
pub struct Limited<I> {
    stream: Box<dyn Stream>,
    info: I,
    end: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    /// 0 once either limit is reached.
    readable_bytes: u64,
}

impl<I> Limited<I> {
    pub fn new(stream: Box<dyn Stream>, info: I) -> Limited<I> {
        Limited { stream, info, end: None, readable_bytes: u64::MAX }
    }

    /// Fails once `end` has completed.
    #[must_use]
    pub fn until(self, end: impl Future<Output = ()> + Send + 'static) -> Limited<I> {
        Limited { end: Some(Box::pin(end)), ..self }
    }

    /// Fails after the read that reaches `readable_bytes`.
    #[must_use]
    pub fn reading_at_most(self, readable_bytes: u64) -> Limited<I> {
        Limited { readable_bytes, ..self }
    }

    fn checked(&mut self, cx: &mut Context<'_>) -> io::Result<Pin<&mut dyn Stream>> {
        if self.end.take_if(|end| end.as_mut().poll(cx).is_ready()).is_some() {
            self.readable_bytes = 0;
        }
        if self.readable_bytes == 0 {
            return Err(io::Error::new(io::ErrorKind::ConnectionAborted, "the peer has no valid identity"));
        }
        Ok(Pin::new(&mut *self.stream))
    }
}

impl<I: Clone + Send + Sync + 'static> Connected for Limited<I> {
    type ConnectInfo = I;

    fn connect_info(&self) -> I {
        self.info.clone()
    }
}

impl<I: Unpin> AsyncRead for Limited<I> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let polled = self.checked(cx)?.poll_read(cx, buf);
        self.readable_bytes = self.readable_bytes.saturating_sub((buf.filled().len() - before) as u64);
        polled
    }
}

impl<I: Unpin> AsyncWrite for Limited<I> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.checked(cx)?.poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.checked(cx)?.poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.checked(cx)?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.checked(cx)?.poll_shutdown(cx)
    }
}
