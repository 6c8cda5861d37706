//! Reads a request's body.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, BodyDataStream, HttpBody};
use axum::http::StatusCode;
use bytes::Bytes;
use futures_util::StreamExt;
use tokio::time::{Instant, timeout, timeout_at};

use super::admission::{PROGRESS_TIMEOUT, Source};
use super::body::too_large;
use super::memory::{Budget, Holder, Reservation};
use crate::BODY_BYTES_MAX;
use crate::error::{ApiError, Result};

pub(crate) struct Arrival {
    chunks: BodyDataStream,
    declared_bytes: Option<u64>,
    has_ended: bool,
}

impl Arrival {
    pub(crate) fn new(body: Body) -> Arrival {
        Arrival { declared_bytes: body.size_hint().exact(), chunks: body.into_data_stream(), has_ended: false }
    }

    /// `None` for a chunked body.
    ///
    /// # Errors
    /// The body is too large.
    pub(crate) fn declared_bytes(&self) -> Result<Option<usize>> {
        match self.declared_bytes {
            Some(bytes) if bytes > BODY_BYTES_MAX as u64 => Err(oversized()),
            declared => Ok(declared.map(|bytes| bytes as usize)),
        }
    }

    /// Reserves the memory first, so that no body waits for others that are half read.
    ///
    /// # Errors
    /// The body is too large, too slow or cut off, or there is no memory for it.
    pub(crate) async fn read(&mut self, budget: &Arc<Budget>, source: &Source) -> Result<(Bytes, Reservation)> {
        // Large bodies on slow links must leave room for small ones.
        let reserve =
            |bytes| budget.reserve(Holder { source: source.clone(), class: i32::from(bytes > SMALL_BYTES_MAX) }, bytes);
        let mut room = self.declared_bytes()?.unwrap_or(SMALL_BYTES_MAX);
        let mut reservation = reserve(room).await?;
        let mut bytes = Vec::with_capacity(room);

        let mut deadline = Deadline::new(Instant::now());
        while let Some(chunk) = timeout_at(deadline.at(), self.chunks.next()).await.map_err(|_| too_slow())? {
            let chunk = chunk.map_err(|_| incomplete("was cut off"))?;
            deadline.extend(Instant::now(), chunk.len());
            if bytes.len() + chunk.len() > BODY_BYTES_MAX {
                return Err(oversized());
            }
            if bytes.len() + chunk.len() > room {
                room = BODY_BYTES_MAX;
                reservation = reserve(room).await?;
                bytes.reserve_exact(room - bytes.len());
                deadline = Deadline::new(Instant::now());
            }
            bytes.extend_from_slice(&chunk);
        }
        self.has_ended = true;
        bytes.shrink_to_fit();
        reservation.shrink_to(bytes.len());
        Ok((bytes.into(), reservation))
    }

    /// Drops the rest of the body while the response leaves. Else a sender that is still writing would see a reset instead of the status.
    pub(crate) fn discard(mut self) {
        if !self.has_ended {
            let discarding = async move { while let Some(Ok(_)) = self.chunks.next().await {} };
            tokio::spawn(timeout(PROGRESS_TIMEOUT, discarding));
        }
    }
}

/// When the next part of a body must have arrived.
struct Deadline {
    by_rate: Instant,
    by_pause: Instant,
}

impl Deadline {
    fn new(now: Instant) -> Deadline {
        Deadline { by_rate: now + PROGRESS_TIMEOUT, by_pause: now + PROGRESS_TIMEOUT }
    }

    fn extend(&mut self, now: Instant, bytes: usize) {
        self.by_rate += Duration::from_secs_f64(bytes as f64 / f64::from(BYTES_PER_SECOND_MIN));
        self.by_pause = now + PROGRESS_TIMEOUT;
    }

    fn at(&self) -> Instant {
        self.by_rate.min(self.by_pause)
    }
}

fn oversized() -> ApiError {
    too_large(&format!("the body is larger than {BODY_BYTES_MAX} bytes"))
}

fn too_slow() -> ApiError {
    let seconds = PROGRESS_TIMEOUT.as_secs();
    incomplete(&format!("paused for {seconds} s or came at less than {BYTES_PER_SECOND_MIN} bytes a second"))
}

/// The sender should try again, so a body that was cut off must not get the status of one that is too large.
fn incomplete(cause: &str) -> ApiError {
    ApiError::new(StatusCode::REQUEST_TIMEOUT, format!("the body {cause}, so no record was stored; try again"))
}

const SMALL_BYTES_MAX: usize = 256 << 10;
const BYTES_PER_SECOND_MIN: u32 = 1_024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_is_read_for_as_long_as_it_keeps_the_least_rate() {
        let start = Instant::now();
        let seconds_read = |interval: usize, bytes| {
            let mut deadline = Deadline::new(start);
            (0..1_000).step_by(interval).find(|seconds| {
                let now = start + Duration::from_secs(*seconds);
                let is_late = now > deadline.at();
                deadline.extend(now, bytes);
                is_late
            })
        };
        assert_eq!(seconds_read(1, 1_024), None);
        assert_eq!(seconds_read(20, 20 * 1_024), None);
        assert_eq!(seconds_read(1, 512), Some(41));
        assert_eq!(seconds_read(21, 1 << 20), Some(21));
    }
}
