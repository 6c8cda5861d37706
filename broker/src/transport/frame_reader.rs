//! Cuts a connection's input into frames.
//!
//! Many small frames come with one read. Medium frames share the read's buffer, which is freed with the last of them.
//! Smaller ones are copied, so that no frame keeps much more memory than its own size. An idle connection holds no
//! buffer at all.

use std::cell::Cell;
use std::io;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use futures_util::FutureExt;
use thalweg_wire::Api;
use thalweg_wire::frame::{FrameDecoder, FrameError};
use thiserror::Error;
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::sync::Notify;

use super::request_budget::{BudgetShare, ByteBudget, RequestKind};
use super::socket::ByteSource;
use super::spare_buffers::{self, Loan};

/// The bytes that a connection has sent and the broker has not parsed yet.
#[derive(Debug)]
pub(crate) struct Input {
    decoder: FrameDecoder,
    budget: ByteBudget,
    buffer: BytesMut,
    /// Held for the frame at the front of `buffer` once its size is known.
    share: Option<BudgetShare>,
    /// Set while `buffer` is borrowed for that frame.
    loan: Option<Loan>,
    /// The size of the next read when it need not stop at a frame's end. It grows while the client fills the reads.
    read_bytes: usize,
    ended: bool,
    /// How long a partly received request may make no progress.
    patience: Duration,
    /// Whether the last produce request had to wait for the disk or the followers.
    pub(crate) is_pushed_back: bool,
}

/// One request, whole.
#[derive(Debug)]
pub(crate) struct Frame {
    /// Without the size prefix.
    pub bytes: Bytes,
    pub share: BudgetShare,
}

/// Why nothing more can be read.
#[derive(Debug, Error)]
pub(crate) enum InputError {
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the connection ended within a request")]
    Cut,
    #[error("nothing more of a request came for {seconds} s")]
    Stalled { seconds: u64 },
}

thread_local! {
    /// Small requests are copied out of their read buffer, so the connections of a thread can use one in turn.
    static SPARE_BUFFER: Cell<BytesMut> = Cell::default();
}

impl Input {
    pub(crate) fn new(frame_bytes_max: usize, budget: ByteBudget) -> Input {
        Input {
            decoder: FrameDecoder::new(frame_bytes_max),
            budget,
            buffer: BytesMut::new(),
            share: None,
            loan: None,
            read_bytes: READ_BYTES_MIN,
            ended: false,
            patience: STALL_MAX,
            is_pushed_back: false,
        }
    }

    /// The next request; `None` when the client will send no more. Cancellation loses nothing.
    ///
    /// # Errors
    /// The connection must end.
    pub(crate) async fn next(&mut self, stream: &impl ByteSource) -> Result<Option<Frame>, InputError> {
        loop {
            let missing = self.decoder.missing(&self.buffer)?;
            let size = self.buffer.first_chunk::<4>().map(|prefix| u32::from_be_bytes(*prefix) as usize);
            if let Some(size) = size {
                let kind = self.kind();
                // The share is taken after the first part of the frame has arrived, and before its memory is allocated.
                // A size prefix alone thus takes no room from others.
                if self.share.is_none() && self.buffer.len() >= SIZE_BYTES + size.min(FIRST_BYTES) {
                    self.share = Some(self.budget.begin(size, kind).await);
                    if size >= spare_buffers::BYTES_MIN && missing > 0 {
                        self.borrow_buffer(SIZE_BYTES + size);
                    }
                }
                let needed = size.min(self.buffer.len() - SIZE_BYTES + 1);
                while let Some(share) = self.share.as_mut().filter(|share| share.bytes() < needed) {
                    Box::pin(self.budget.grow(share, size, kind)).await;
                }
                if missing == 0 {
                    return Ok(Some(self.cut(size)));
                }
            }
            if self.ended {
                return if self.buffer.is_empty() { Ok(None) } else { Err(InputError::Cut) };
            }
            // A large frame is read exactly as far as its share covers, so that it ends with its buffer. Small frames
            // are read many at a time.
            let is_large = size.is_some_and(|size| SIZE_BYTES + size > SHARED_BYTES_MAX);
            let wanted = match is_large {
                true => SIZE_BYTES + self.share.as_ref().map_or(FIRST_BYTES, BudgetShare::bytes) - self.buffer.len(),
                // Only as much as fits into the last read's buffer, whose remaining bytes move to the front.
                false => self.read_bytes.saturating_sub(self.buffer.len()).max(missing),
            };
            self.more(stream).await?;
            self.read(stream, wanted)?;
        }
    }

    fn borrow_buffer(&mut self, bytes: usize) {
        if let Some((mut buffer, loan)) = self.budget.spares.take(bytes) {
            buffer.extend_from_slice(&self.buffer);
            (self.buffer, self.loan) = (buffer, Some(loan));
        }
    }

    /// Of the frame at the front, whose size has arrived.
    fn kind(&self) -> RequestKind {
        match self.buffer[SIZE_BYTES..].first_chunk().and_then(|code| Api::from_code(i16::from_be_bytes(*code))) {
            Some(Api::Fetch) => RequestKind::Fetch,
            Some(Api::Produce) if self.is_pushed_back => RequestKind::PushedBack,
            Some(_) | None => RequestKind::Other,
        }
    }

    /// Waits for the first byte of the next frame, or the end of the input. Cancellation loses nothing.
    pub(crate) async fn first_byte(&mut self, stream: &impl ByteSource) -> io::Result<()> {
        while self.buffer.is_empty() && !self.ended {
            stream.wait_readable().await?;
            self.read(stream, self.read_bytes)?;
        }
        Ok(())
    }

    /// Waits for more input. Within a request the wait is limited, because its share may block other connections.
    async fn more(&self, stream: &impl ByteSource) -> Result<(), InputError> {
        if self.buffer.is_empty() {
            return Ok(stream.wait_readable().await?);
        }
        tokio::select! {
            biased;
            readable = tokio::time::timeout(self.patience, stream.wait_readable()) => match readable {
                Ok(readable) => Ok(readable?),
                Err(_) => Err(InputError::Stalled { seconds: self.patience.as_secs() }),
            },
            () = self.budget.reclaimed(self.share.as_ref()) => Err(io::Error::from(io::ErrorKind::OutOfMemory).into()),
        }
    }

    /// Returns the previous limits. Call it, and [`Input::restore_limits`], only between two frames.
    pub(crate) fn replace_limits(&mut self, frame_bytes_max: usize, budget: ByteBudget) -> (FrameDecoder, ByteBudget) {
        let decoder = std::mem::replace(&mut self.decoder, FrameDecoder::new(frame_bytes_max));
        (decoder, std::mem::replace(&mut self.budget, budget))
    }

    pub(crate) fn restore_limits(&mut self, limits: (FrameDecoder, ByteBudget)) {
        (self.decoder, self.budget) = limits;
    }

    pub(crate) fn budget(&self) -> &ByteBudget {
        &self.budget
    }

    /// The next request if all of it has arrived already and the budget has room for it; never waits.
    ///
    /// # Errors
    /// The connection must end.
    pub(crate) fn next_arrived(&mut self, stream: &impl ByteSource) -> Result<Option<Frame>, InputError> {
        self.next(stream).now_or_never().transpose().map(Option::flatten)
    }

    /// Waits, while a request is being answered, for the client to go away: resolves at the end of input, or with an
    /// error when the connection breaks. Reads ahead a little to see that end; `arrived` is notified when there is
    /// input.
    ///
    /// # Errors
    /// The connection is gone.
    pub(crate) async fn end(&mut self, stream: &impl ByteSource, arrived: &Notify) -> io::Result<()> {
        while !self.ended && self.buffer.len() < READ_AHEAD_BYTES {
            if !self.buffer.is_empty() {
                arrived.notify_one();
            }
            stream.wait_readable().await?;
            let room = READ_AHEAD_BYTES - self.buffer.len();
            self.read(stream, room.min(READ_BYTES_MIN))?;
        }
        if self.ended {
            return Ok(());
        }
        arrived.notify_one();
        broken(stream.tcp()).await
    }

    /// False if nothing of another request has arrived, as far as the runtime knows.
    pub(crate) fn may_have_more(&self, stream: &impl ByteSource) -> bool {
        !self.buffer.is_empty() || stream.may_have_input()
    }

    /// Whether the input has ended and every frame was taken.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.ended && self.buffer.is_empty()
    }

    /// Whether the input has ended. Some frames may still be buffered.
    pub(crate) fn has_ended(&self) -> bool {
        self.ended
    }

    fn read(&mut self, stream: &impl ByteSource, wanted: usize) -> io::Result<()> {
        if self.buffer.capacity() == 0 && wanted == READ_BYTES_MIN {
            self.buffer = SPARE_BUFFER.take();
        }

        match stream.try_read_into(&mut self.buffer, wanted) {
            Ok(0) => self.ended = true,
            Ok(read) if read == wanted => self.read_bytes = (self.read_bytes * 2).min(READ_BYTES_MAX),
            Ok(read) if read < self.read_bytes / 4 => self.read_bytes = READ_BYTES_MIN,
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
        self.release_empty_buffer();
        Ok(())
    }

    fn release_empty_buffer(&mut self) {
        if self.buffer.is_empty() {
            let mut buffer = std::mem::take(&mut self.buffer);
            if buffer.try_reclaim(READ_BYTES_MIN) && buffer.capacity() == READ_BYTES_MIN {
                SPARE_BUFFER.set(buffer);
            }
        }
    }

    /// Takes the whole frame of `size` bytes off the front.
    fn cut(&mut self, size: usize) -> Frame {
        let share = self.share.take().expect("a frame is cut only with its share");
        let end = SIZE_BYTES + size;
        let bytes = if end < SHARED_BYTES_MIN {
            let bytes = Bytes::copy_from_slice(&self.buffer[SIZE_BYTES..end]);
            self.buffer.advance(end);
            bytes
        } else if let Some(loan) = self.loan.take() {
            let after = BytesMut::from(&self.buffer[end..]);
            loan.freeze(std::mem::replace(&mut self.buffer, after)).slice(SIZE_BYTES..end)
        } else {
            self.buffer.split_to(end).freeze().slice(SIZE_BYTES..)
        };
        if end > SHARED_BYTES_MAX {
            // The following bytes are copied, so that they do not keep this frame's memory. The next read is kept small
            // for the same reason.
            self.read_bytes = self.read_bytes.min(READ_BEFORE_LARGE_MAX);
            self.buffer = BytesMut::from(&self.buffer[..]);
        } else {
            self.release_empty_buffer();
        }
        Frame { bytes, share }
    }
}

/// Resolves, with an error, when the connection is reset or otherwise broken; never on an orderly end of input.
pub(crate) async fn broken(stream: &TcpStream) -> io::Result<()> {
    stream.ready(Interest::ERROR).await?;
    Err(stream.take_error()?.unwrap_or_else(|| io::ErrorKind::ConnectionReset.into()))
}

const SIZE_BYTES: usize = 4;
const READ_BYTES_MIN: usize = 16 << 10;
const READ_BYTES_MAX: usize = 256 << 10;
const READ_BEFORE_LARGE_MAX: usize = 64 << 10;
/// Smaller frames are copied out of the memory of their read.
const SHARED_BYTES_MIN: usize = 8 << 10;
/// Larger frames get memory and reads of their own.
const SHARED_BYTES_MAX: usize = 20 << 10;
const READ_AHEAD_BYTES: usize = 64 << 10;
/// This many bytes of a frame are read before it takes its share of the budget.
const FIRST_BYTES: usize = 16 << 10;
/// Clients themselves give up a request after this long.
const STALL_MAX: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::io::AsyncWriteExt;
    use tokio::net::TcpListener;

    use super::*;

    async fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        (client, listener.accept().await.unwrap().0)
    }

    fn input() -> Input {
        Input::new(1 << 20, ByteBudget::new(8 << 20))
    }

    #[tokio::test]
    async fn frames_come_out_whole_and_small_and_large_ones_in_memory_of_their_own() {
        let (mut client, server) = pair().await;
        let large = vec![7; 300_000];
        let medium = [10_000u32.to_be_bytes().as_slice(), &[5; 10_000]].concat();
        let pieces: [&[u8]; 6] =
            [&[0, 0, 0, 2, 1, 2, 0, 0, 0, 1, 3], &medium, &medium, &300_000u32.to_be_bytes(), &large, &[0, 0, 0, 1, 9]];
        let stream = pieces.concat();
        let writer = tokio::spawn(async move {
            client.write_all(&stream).await.unwrap();
            client
        });
        let mut input = input();
        let mut frames = Vec::new();
        for _ in 0..6 {
            frames.push(input.next(&server).await.unwrap().unwrap().bytes);
        }
        assert_eq!(frames[0][..], [1, 2]);
        assert_eq!(frames[1][..], [3]);
        for medium in frames.drain(2..4) {
            assert!(medium[..] == [5; 10_000]);
        }
        assert!(frames[2][..] == large[..]);
        assert_eq!(frames[3][..], [9]);
        let address = frames.remove(2).as_ptr();
        assert_eq!(
            input.budget.spares.take(300_000).unwrap().0.as_ptr(),
            address.wrapping_sub(SIZE_BYTES),
            "it keeps its buffer"
        );
        for frame in frames {
            assert!(frame.is_unique(), "it keeps more than its own size");
        }
        drop(writer.await.unwrap());
        assert!(input.next(&server).await.unwrap().is_none());
    }

    #[tokio::test]
    async fn requests_that_have_arrived_together_need_no_waiting_but_for_the_budget() {
        let (mut client, server) = pair().await;
        client.write_all(&[0, 0, 0, 1, 1, 0, 0, 0, 1, 2, 0, 0, 0, 1, 3, 0, 0, 0, 1]).await.unwrap();
        let budget = ByteBudget::new(2 << 10);
        let mut input = Input::new(1 << 20, budget);
        let first = input.next(&server).await.unwrap().unwrap();
        let second = input.next_arrived(&server).unwrap().unwrap();
        assert_eq!((&first.bytes[..], &second.bytes[..]), (&[1][..], &[2][..]));
        assert!(input.next_arrived(&server).unwrap().is_none(), "both shares are taken");
        drop(first);
        assert_eq!(input.next_arrived(&server).unwrap().unwrap().bytes[..], [3]);
        assert!(input.next_arrived(&server).unwrap().is_none(), "the last one is not whole");
    }

    /// The socket still counts as readable after a read that filled its buffer exactly.
    #[tokio::test]
    async fn a_read_that_finds_nothing_keeps_no_buffer() {
        let (mut client, server) = pair().await;
        client.write_all(&[0, 0, 0, 1, 1]).await.unwrap();
        let mut input = input();
        input.next(&server).await.unwrap().unwrap();
        input.read(&server, READ_BYTES_MIN).unwrap();
        assert_eq!(input.buffer.capacity(), 0);
    }

    #[tokio::test]
    async fn an_end_within_a_frame_is_an_error() {
        let (mut client, server) = pair().await;
        client.write_all(&[0, 0, 0, 5, 1]).await.unwrap();
        drop(client);
        assert!(matches!(input().next(&server).await, Err(InputError::Cut)));
    }

    /// Goal: a client that announces a large frame and sends nothing takes no memory from others, and one that stops
    /// midway holds it only for a while. Method: a frame of the whole budget; first its size arrives, then a part of
    /// it.
    #[tokio::test]
    async fn a_stalled_frame_blocks_other_connections_only_briefly() {
        let (mut client, server) = pair().await;
        let budget = ByteBudget::new(1 << 20);
        let mut input = Input::new(1 << 20, budget.clone());
        input.patience = Duration::from_millis(1);
        client.write_all(&(1u32 << 20).to_be_bytes()).await.unwrap();
        server.readable().await.unwrap();
        assert!(input.next(&server).now_or_never().is_none());
        assert!(budget.take(1 << 20).now_or_never().is_some(), "only its size has come");
        client.write_all(&[0; FIRST_BYTES]).await.unwrap();
        while input.share.is_none() {
            assert!(input.next(&server).now_or_never().is_none());
            tokio::task::yield_now().await;
        }
        assert!(budget.take(1 << 20).now_or_never().is_none());
        assert!(budget.take(900 << 10).now_or_never().is_some(), "it holds little more than what has come");
        assert!(matches!(input.next(&server).await, Err(InputError::Stalled { .. })));
        drop(input);
        assert!(budget.take(1 << 20).now_or_never().is_some());
    }

    #[tokio::test]
    async fn a_frame_waits_for_its_share_of_the_budget_before_it_gets_memory() {
        let (mut client, server) = pair().await;
        let budget = ByteBudget::new(4 << 10);
        let held = budget.take(4 << 10).await;
        let mut input = Input::new(1 << 20, budget);
        client.write_all(&[0, 0, 0x80, 0]).await.unwrap();
        client.write_all(&[1; 0x8000]).await.unwrap();
        while input.buffer.len() < SIZE_BYTES + FIRST_BYTES {
            assert!(input.next(&server).now_or_never().is_none());
            tokio::task::yield_now().await;
        }
        assert!(input.next(&server).now_or_never().is_none());
        assert!(input.buffer.capacity() <= 2 * READ_BYTES_MIN);
        drop(held);
        assert_eq!(input.next(&server).await.unwrap().unwrap().bytes.len(), 0x8000);
    }

    #[tokio::test]
    async fn the_end_of_input_and_a_reset_are_distinguished() {
        let (client, server) = pair().await;
        let mut half = input();
        let mut client = client;
        client.shutdown().await.unwrap();
        half.end(&server, &Notify::new()).await.unwrap();
        assert!(half.has_ended());

        let (client, server) = pair().await;
        client.set_zero_linger().unwrap();
        drop(client);
        assert!(input().end(&server, &Notify::new()).await.is_err());
    }
}
