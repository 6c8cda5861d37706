//! Reads a connection's responses, and passes each to the oldest pending request.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use thalweg_wire::frame::FrameDecoder;
use thalweg_wire::header::read_response_header;
use tokio::io::AsyncReadExt;

use super::{Pending, Waiting, close, disconnected, lock, malformed};
use crate::cause::{ConnectionError, ConnectionFault};
use crate::error::Result;
use crate::net::stream::ReadHalf;

pub(super) async fn read_answers(mut read: ReadHalf, pending: Arc<Mutex<Pending>>, address: String, bytes_max: usize) {
    loop {
        let frame = match read_frame(&mut read, &address, bytes_max).await {
            Ok(frame) => frame,
            Err(error) => return close(&pending, error),
        };
        let waiting = lock(&pending).waiting.pop_front();
        let Some(waiting) = waiting else {
            return close(&pending, malformed("nothing", &address, "an answer that nobody asked for"));
        };
        match body_of(&frame, &waiting, &address) {
            Ok(body) => {
                // The caller may have gone away.
                let _ = waiting.reply.send(Ok(body));
            }
            Err(error) => {
                let _ = waiting.reply.send(Err(error.clone()));
                return close(&pending, error);
            }
        }
    }
}

async fn read_frame(read: &mut ReadHalf, address: &str, bytes_max: usize) -> Result<Bytes> {
    let mut prefix = [0; 4];
    read.read_exact(&mut prefix).await.map_err(|error| disconnected(address, ConnectionError::of_io(&error)))?;
    // With only the size read, what is missing is the frame.
    let length = FrameDecoder::new(bytes_max)
        .missing(&prefix)
        .map_err(|error| malformed("a request", address, format!("{error} (response_bytes_max)")))?;
    let mut frame = BytesMut::with_capacity(length);
    while frame.len() < length {
        let mut rest = (&mut *read).take((length - frame.len()) as u64);
        match rest.read_buf(&mut frame).await {
            Ok(0) => {
                let cause = ConnectionError::new(ConnectionFault::ClosedByBroker, "closed in the middle of an answer");
                return Err(disconnected(address, cause));
            }
            Ok(_) => {}
            Err(error) => return Err(disconnected(address, ConnectionError::of_io(&error))),
        }
    }
    Ok(frame.freeze())
}

/// Checks the header and strips it.
fn body_of(frame: &Bytes, waiting: &Waiting, address: &str) -> Result<Bytes> {
    let what = waiting.key.name();
    let (correlation_id, body) = read_response_header(frame, waiting.key, waiting.version)
        .map_err(|error| malformed(what, address, error.to_string()))?;
    if correlation_id != waiting.correlation_id {
        let detail = format!("it answers request {correlation_id}, due is {}", waiting.correlation_id);
        return Err(malformed(what, address, detail));
    }
    Ok(body)
}
