//! Keeps one gRPC connection from delaying the others, or the shutdown.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, Stream, TryStreamExt};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::transport::server::Connected;

/// An accepted connection that yields while it reads, and fails if the peer never starts HTTP/2.
///
/// h2 reads until the socket is empty and then spawns a task for each request. The joins of a large group would put thousands
/// of tasks ahead of Raft's and brokers' heartbeats.
///
/// hyper's graceful shutdown waits without a limit for a connection that has not sent its preface. A network partition just
/// after the TCP handshake leaves such a connection behind.
pub(crate) struct FairStream<S> {
    stream: S,
    /// Read since the task last yielded.
    turn_bytes: usize,
    /// An empty task; reading resumes after it has run. One `Pending` is not enough: h2 polls again for each request.
    pause: Option<JoinHandle<()>>,
    preface_missing_bytes: usize,
    /// Completes when the preface is overdue or the server stops. `None` after that.
    preface_wait: Option<BoxFuture<'static, ()>>,
}

/// Wraps each connection of a listener.
pub(crate) fn incoming<S>(
    accepted: impl Stream<Item = io::Result<S>>,
    stop: CancellationToken,
) -> impl Stream<Item = io::Result<FairStream<S>>> {
    accepted.map_ok(move |stream| FairStream::new(stream, stop.clone()))
}

impl<S> FairStream<S> {
    fn new(stream: S, stop: CancellationToken) -> FairStream<S> {
        let wait = tokio::time::timeout(PREFACE_TIMEOUT, stop.cancelled_owned()).map(drop).boxed();
        FairStream {
            stream,
            turn_bytes: 0,
            pause: None,
            preface_missing_bytes: PREFACE_BYTES,
            preface_wait: Some(wait),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for FairStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.turn_bytes >= TURN_BYTES {
            let pause = self.pause.get_or_insert_with(|| tokio::spawn(async {}));
            ready!(pause.poll_unpin(cx))?;
            (self.turn_bytes, self.pause) = (0, None);
        }
        let before = buf.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(cx, buf);
        let count = buf.filled().len() - before;
        self.turn_bytes += count;
        self.preface_missing_bytes = self.preface_missing_bytes.saturating_sub(count);
        if polled.is_pending()
            && self.preface_missing_bytes > 0
            && self.preface_wait.as_mut().is_none_or(|wait| wait.poll_unpin(cx).is_ready())
        {
            self.preface_wait = None;
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the peer sent no HTTP/2 preface")));
        }
        polled
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for FairStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

impl<S: Connected> Connected for FairStream<S> {
    type ConnectInfo = S::ConnectInfo;

    fn connect_info(&self) -> S::ConnectInfo {
        self.stream.connect_info()
    }
}

const TURN_BYTES: usize = 8 << 10;
/// RFC 9113, section 3.4.
const PREFACE_BYTES: usize = 24;
const PREFACE_TIMEOUT: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    #[tokio::test]
    async fn reading_pauses_after_a_turn_until_other_tasks_have_run() {
        let mut stream = FairStream::new(tokio::io::repeat(0), CancellationToken::new());
        let mut buffer = [0; TURN_BYTES];
        stream.read_exact(&mut buffer).await.unwrap();
        let other = tokio::spawn(async {});
        for _ in 0..3 {
            assert!(stream.read_u8().now_or_never().is_none());
        }
        stream.read_u8().await.unwrap();
        assert!(other.is_finished());
    }
}
