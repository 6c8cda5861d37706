//! Keeps one gRPC connection from delaying the others, or the shutdown.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, Stream, TryStreamExt};
use thalweg_world::descriptors::{Budget, Purpose};
use tokio::io::{AsyncBufRead, AsyncRead, AsyncWrite, BufReader, ReadBuf};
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
    stream: BufReader<S>,
    frames: FrameCounter,
    /// An empty task; reading resumes after it has run. One `Pending` is not enough: h2 polls again for each request.
    pause: Option<JoinHandle<()>>,
    preface_missing_bytes: usize,
    /// Completes when the preface is overdue or the server stops. `None` after that.
    preface_wait: Option<BoxFuture<'static, ()>>,
}

/// Wraps each connection of a listener. Only the newest may still owe their preface, so that silent ones cannot use up the
/// listener's descriptors and keep nodes out.
pub(crate) fn incoming<S: AsyncRead>(
    accepted: impl Stream<Item = io::Result<S>>,
    stop: CancellationToken,
) -> impl Stream<Item = io::Result<FairStream<S>>> {
    let mut newest = VecDeque::<CancellationToken>::new();
    accepted.map_ok(move |stream| {
        let count_max = (Budget::current().share(Purpose::Grpc) / 2).clamp(1, SILENT_COUNT_MAX) as usize;
        let overdue = stop.child_token();
        newest.push_back(overdue.clone());
        let excess = newest.len().saturating_sub(count_max);
        newest.drain(..excess).for_each(|older| older.cancel());
        FairStream::new(stream, overdue)
    })
}

impl<S: AsyncRead> FairStream<S> {
    fn new(stream: S, overdue: CancellationToken) -> FairStream<S> {
        let wait = tokio::time::timeout(PREFACE_TIMEOUT, overdue.cancelled_owned()).map(drop).boxed();
        FairStream {
            stream: BufReader::with_capacity(BUFFER_BYTES, stream),
            frames: FrameCounter { payload_bytes: PREFACE_BYTES, ..FrameCounter::default() },
            pause: None,
            preface_missing_bytes: PREFACE_BYTES,
            preface_wait: Some(wait),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for FairStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.frames.count >= TURN_FRAMES {
            let pause = self.pause.get_or_insert_with(|| tokio::spawn(async {}));
            ready!(pause.poll_unpin(cx))?;
            (self.frames.count, self.pause) = (0, None);
        }
        let this = &mut *self;
        let mut count = 0;
        let polled = Pin::new(&mut this.stream).poll_fill_buf(cx).map_ok(|bytes| {
            count = this.frames.advance(&bytes[..bytes.len().min(buf.remaining())]);
            buf.put_slice(&bytes[..count]);
        });
        Pin::new(&mut self.stream).consume(count);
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

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for FairStream<S> {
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

impl<S: AsyncRead + Connected> Connected for FairStream<S> {
    type ConnectInfo = S::ConnectInfo;

    fn connect_info(&self) -> S::ConnectInfo {
        self.stream.get_ref().connect_info()
    }
}

/// Counts HTTP/2 frames, which measure the work better than bytes do. It affects only when reading pauses.
#[derive(Default)]
struct FrameCounter {
    /// Frame headers in this turn.
    count: usize,
    /// Of the current header, so far.
    header_bytes: usize,
    /// The length field of the current header, so far.
    length: usize,
    /// Until the next header.
    payload_bytes: usize,
}

impl FrameCounter {
    /// Returns how many of `bytes` belong to this turn.
    fn advance(&mut self, bytes: &[u8]) -> usize {
        let mut position = 0;
        while position < bytes.len() && self.count < TURN_FRAMES {
            if self.payload_bytes > 0 {
                let skipped = self.payload_bytes.min(bytes.len() - position);
                self.payload_bytes -= skipped;
                position += skipped;
                continue;
            }
            if self.header_bytes < LENGTH_BYTES {
                self.length = (self.length << 8) | usize::from(bytes[position]);
            }
            position += 1;
            self.header_bytes += 1;
            if self.header_bytes == HEADER_BYTES {
                *self = FrameCounter { count: self.count + 1, payload_bytes: self.length, ..FrameCounter::default() };
            }
        }
        position
    }
}

/// About five small requests, or 256 KiB of a large one.
const TURN_FRAMES: usize = 16;
const BUFFER_BYTES: usize = 16 << 10;
/// RFC 9113, section 4.1.
const HEADER_BYTES: usize = 9;
const LENGTH_BYTES: usize = 3;
/// RFC 9113, section 3.4.
const PREFACE_BYTES: usize = 24;
const PREFACE_TIMEOUT: Duration = Duration::from_secs(30);
const SILENT_COUNT_MAX: u64 = 4_096;

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    #[tokio::test]
    async fn reading_pauses_after_a_turn_until_other_tasks_have_run() {
        let frame = [&[0, 16, 1][..], &[7; 6 + 4_097]].concat();
        let input = [vec![b'P'; PREFACE_BYTES], frame.repeat(TURN_FRAMES * 3)].concat();
        let mut stream = FairStream::new(&input[..], CancellationToken::new());
        let mut output = vec![0; PREFACE_BYTES + frame.len() * (TURN_FRAMES - 1) + HEADER_BYTES];
        stream.read_exact(&mut output).now_or_never().unwrap().unwrap();
        let other = tokio::spawn(async {});
        for _ in 0..3 {
            assert!(stream.read_u8().now_or_never().is_none());
        }
        stream.read_to_end(&mut output).await.unwrap();
        assert!(other.is_finished() && output == input);
    }
}
