//! Limits the requests that store records at one time, and the memory of those that wait.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use axum::body::Body;
use axum::http::StatusCode;
use bytes::Bytes;
use futures_util::StreamExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout, timeout_at};

use super::body::too_large;
use crate::error::{ApiError, Result};
use crate::{BODY_BYTES_MAX, QUEUE_TIMEOUT};

/// The topic's permit and the node's.
type Turn = (OwnedSemaphorePermit, OwnedSemaphorePermit);

/// Apart from the console's other calls, so that its pages still load while senders wait for a broker.
/// One topic gets half of the turns, so that its outage or its quota does not stop the others.
pub struct Turns {
    all: Arc<Semaphore>,
    /// An entry lives while a request holds or awaits one of its permits.
    by_topic: Mutex<HashMap<String, Weak<Semaphore>>>,
    /// A permit for each byte that has arrived for a request without a turn.
    waiting_bytes: Semaphore,
}

impl Turns {
    pub fn new() -> Turns {
        Turns {
            all: Arc::new(Semaphore::new(TURNS_MAX)),
            by_topic: Mutex::default(),
            waiting_bytes: Semaphore::new(WAITING_BYTES_MAX),
        }
    }

    /// Reads the body before it takes a turn, so that a slow sender delays no other. If the waiting bodies have used
    /// up their memory, it takes the turn first and then reads the rest.
    pub async fn receive(&self, topic: &str, body: Body) -> Result<(Bytes, Turn)> {
        let (mut chunks, mut bytes) = (body.into_data_stream(), Vec::new());
        let (mut room, mut turn) = (self.waiting_bytes.try_acquire_many(0).ok(), None);
        let mut deadline = Instant::now() + ARRIVAL_TIMEOUT;
        while let Some(chunk) = timeout_at(deadline, chunks.next()).await.map_err(|_| incomplete())? {
            let chunk = chunk.map_err(|_| incomplete())?;
            if bytes.len() + chunk.len() > BODY_BYTES_MAX {
                return Err(too_large(&format!("the body is larger than {BODY_BYTES_MAX} bytes")));
            }
            if let Some(held) = &mut room {
                if let Ok(more) = self.waiting_bytes.try_acquire_many(chunk.len() as u32) {
                    held.merge(more);
                } else {
                    let start = Instant::now();
                    turn = Some(self.take(topic).await?);
                    room = None;
                    deadline += start.elapsed();
                }
            }
            bytes.extend_from_slice(&chunk);
        }

        let turn = match turn {
            Some(turn) => turn,
            None => self.take(topic).await?,
        };
        Ok((bytes.into(), turn))
    }

    async fn take(&self, topic: &str) -> Result<Turn> {
        let both = async {
            let of_topic = self.of_topic(topic).acquire_owned().await.ok()?;
            Some((of_topic, Arc::clone(&self.all).acquire_owned().await.ok()?))
        };
        let message = "this node is busy with other records, and stored none of these; try again";
        let permits = timeout(QUEUE_TIMEOUT, both).await.ok().flatten();
        permits.ok_or_else(|| ApiError::new(StatusCode::TOO_MANY_REQUESTS, message))
    }

    fn of_topic(&self, topic: &str) -> Arc<Semaphore> {
        let mut by_topic = self.by_topic.lock().unwrap_or_else(PoisonError::into_inner);
        by_topic.get(topic).and_then(Weak::upgrade).unwrap_or_else(|| {
            by_topic.retain(|_, permits| permits.strong_count() > 0);
            let permits = Arc::new(Semaphore::new(TURNS_MAX / 2));
            by_topic.insert(topic.to_owned(), Arc::downgrade(&permits));
            permits
        })
    }
}

/// The sender should try again, so a body that was cut off must not get the status of one that is too large.
fn incomplete() -> ApiError {
    let message = "the whole body did not arrive within 10 s, so no record was stored; try again";
    ApiError::new(StatusCode::REQUEST_TIMEOUT, message)
}

const TURNS_MAX: usize = 8;
const WAITING_BYTES_MAX: usize = 32 << 20;
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn one_topic_leaves_turns_for_the_others() {
        let turns = Turns::new();
        let take = |topic: &str| -> Vec<_> { (0..10).filter_map(|_| turns.take(topic).now_or_never()?.ok()).collect() };
        let held = ["stuck", "second", "third"].map(take);
        assert_eq!(held.each_ref().map(Vec::len), [4, 4, 0]);

        drop(held);
        assert_eq!(take("fourth").len(), 4);
        assert_eq!(turns.by_topic.lock().unwrap().len(), 1);
    }
}
