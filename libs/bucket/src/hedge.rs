//! Repeats a read that has become quiet, without giving up the first attempt. On a slow link, the first one still wins.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use thalweg_security::http::PROGRESS_BYTES_MIN;
use tokio::time::{Instant, sleep};

/// Learns how long answers take, so that a store which is slow for all does not get each request twice.
#[derive(Debug, Default)]
pub(crate) struct Hedge {
    /// The longest recent wait that ended in a success, and its end.
    slowest: Mutex<Option<(Duration, Instant)>>,
}

/// A body in parts that each count as progress, so that a read which gets single bytes is repeated like a quiet one.
pub(crate) struct Parts<E>(BoxStream<'static, Result<Bytes, E>>);

impl Hedge {
    /// The outcome of `first`, unless one of up to two calls of `again` gives a value before.
    pub(crate) async fn race<T, E, F>(
        &self,
        first: impl Future<Output = Result<T, E>>,
        again: impl Fn() -> F,
    ) -> Result<T, E>
    where
        F: Future<Output = Option<T>>,
    {
        let began = Instant::now();
        let delay = self.delay(began);
        let (value, began) = tokio::select! {
            biased;
            outcome = first => (outcome?, began),
            Some(won) = after(delay, &again) => won,
            Some(won) = after(delay * 3, &again) => won,
        };
        let now = Instant::now();
        self.note(now - began, now);
        Ok(value)
    }

    fn delay(&self, now: Instant) -> Duration {
        let slowest = *self.slowest.lock().unwrap_or_else(PoisonError::into_inner);
        let recent = slowest.filter(|(_, at)| now - *at < MEMORY);
        recent.map_or(DELAY_MIN, |(wait, _)| (wait * 2).clamp(DELAY_MIN, DELAY_MAX))
    }

    fn note(&self, wait: Duration, now: Instant) {
        let mut slowest = self.slowest.lock().unwrap_or_else(PoisonError::into_inner);
        if slowest.is_none_or(|(longest, at)| wait >= longest || now - at >= MEMORY) {
            *slowest = Some((wait, now));
        }
    }
}

impl<E: 'static> Parts<E> {
    pub(crate) fn new(chunks: BoxStream<'static, Result<Bytes, E>>) -> Parts<E> {
        Parts(chunks.fuse().boxed())
    }

    /// `None` at the end. Cancelling it loses bytes.
    pub(crate) async fn read(&mut self) -> Result<Option<Bytes>, E> {
        let mut part = Vec::new();
        while part.len() < PROGRESS_BYTES_MIN {
            let Some(chunk) = self.0.next().await.transpose()? else { break };
            if part.is_empty() && chunk.len() >= PROGRESS_BYTES_MIN {
                return Ok(Some(chunk));
            }
            part.extend_from_slice(&chunk);
        }
        Ok((!part.is_empty()).then(|| Bytes::from(part)))
    }
}

/// Also returns when the attempt began.
async fn after<T, F: Future<Output = Option<T>>>(delay: Duration, attempt: &impl Fn() -> F) -> Option<(T, Instant)> {
    sleep(delay).await;
    let began = Instant::now();
    // Few reads get here, so the others need no room for this future.
    Some((Box::pin(attempt()).await?, began))
}

/// Amazon advises a retry on a new connection after this time.
const DELAY_MIN: Duration = Duration::from_secs(2);
const DELAY_MAX: Duration = Duration::from_secs(8);
const MEMORY: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_answers_postpone_repetitions_for_a_minute() {
        let (hedge, start) = (Hedge::default(), Instant::now());
        for (second, wait_seconds, expected) in [(0, 0, 2), (1, 3, 6), (2, 0, 6), (3, 20, 8), (62, 0, 8), (63, 0, 2)] {
            let now = start + Duration::from_secs(second);
            hedge.note(Duration::from_secs(wait_seconds), now);
            assert_eq!(hedge.delay(now).as_secs(), expected, "at {second} s");
        }
    }
}
