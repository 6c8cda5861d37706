//! The servers' protobuf codec. A coordinator's runtime has one thread, which must keep sending Raft's heartbeats while a large
//! message is encoded or decoded.

use bytes::Buf;
use prost::Message;
use tokio::runtime::{Handle, RuntimeFlavor};
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic_prost::{ProstDecoder, ProstEncoder};

/// Encodes `T` and decodes `U`.
pub(crate) struct ServerCodec<T, U>(ProstEncoder<T>, ProstDecoder<U>);

impl<T, U> Default for ServerCodec<T, U> {
    fn default() -> Self {
        ServerCodec(ProstEncoder::default(), ProstDecoder::default())
    }
}

impl<T: Message + Send + 'static, U: Message + Default + Send + 'static> Codec for ServerCodec<T, U> {
    type Encode = T;
    type Decode = U;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self::default()
    }

    fn decoder(&mut self) -> Self {
        Self::default()
    }
}

impl<T: Message, U> Encoder for ServerCodec<T, U> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, message: T, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        run(message.encoded_len(), || self.0.encode(message, buffer))
    }
}

impl<T, U: Message + Default> Decoder for ServerCodec<T, U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        run(buffer.remaining(), || self.1.decode(buffer))
    }
}

/// For a large message, the runtime's other tasks continue on another thread.
fn run<R>(bytes: usize, work: impl FnOnce() -> R) -> R {
    let has_threads = |runtime: Handle| runtime.runtime_flavor() == RuntimeFlavor::MultiThread;
    if bytes > QUICK_BYTES_MAX && Handle::try_current().is_ok_and(has_threads) {
        tokio::task::block_in_place(work)
    } else {
        work()
    }
}

/// Takes a few milliseconds at most.
const QUICK_BYTES_MAX: usize = 256 << 10;
