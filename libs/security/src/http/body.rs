//! The body of a response.

use std::pin::Pin;
use std::task::{Context, Poll};

use http_body_util::BodyExt;
use hyper::body::{Bytes, Frame, Incoming};

use super::progress::Watch;
use super::{Error, ErrorKind};

/// Fails if its connection stalls. It gives no hint of its size, because readers would allocate what the server announces.
pub struct Body {
    incoming: Incoming,
    watch: Watch,
}

impl Body {
    pub(super) fn new(incoming: Incoming, watch: Watch) -> Body {
        Body { incoming, watch }
    }

    /// `None` at the end.
    ///
    /// # Errors
    /// The connection broke or stalled.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, Error> {
        while let Some(frame) = self.frame().await {
            if let Ok(chunk) = frame?.into_data() {
                return Ok(Some(chunk));
            }
        }
        Ok(None)
    }

    /// Appends the rest to `bytes`. What has arrived stays there after an error.
    ///
    /// # Errors
    /// As [`Body::chunk`], or `bytes` would exceed `bytes_max`.
    pub async fn read_into(&mut self, bytes: &mut Vec<u8>, bytes_max: usize) -> Result<(), Error> {
        while let Some(chunk) = self.chunk().await? {
            let room = bytes_max.saturating_sub(bytes.len());
            bytes.extend_from_slice(&chunk[..chunk.len().min(room)]);
            if chunk.len() > room {
                return Err(Error::too_long(bytes_max));
            }
        }
        Ok(())
    }
}

impl hyper::body::Body for Body {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        match Pin::new(&mut self.incoming).poll_frame(context) {
            Poll::Ready(frame) => Poll::Ready(frame.map(|frame| frame.map_err(interrupted))),
            Poll::Pending => self.watch.poll_stall(context).map(|error| Some(Err(error))),
        }
    }
}

fn interrupted(cause: hyper::Error) -> Error {
    Error::new(ErrorKind::Interrupted, Error::of(&cause))
}
