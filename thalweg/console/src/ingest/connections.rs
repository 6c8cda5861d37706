//! The Kafka connections of each session that posts records.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use thalweg_client::{Client, Producer};
use thalweg_model::NodeId;
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore};

use crate::error::Result;
use crate::sessions::{LINK_AGE_MAX, Token};
use crate::upstream::{Login, Upstream};

pub(super) struct Pool {
    sessions: Mutex<HashMap<Token, (Instant, Slot)>>,
    /// A permit for each idle producer.
    idle_room: Arc<Semaphore>,
}

type Slot = Arc<OnceCell<Arc<Connections>>>;

/// All requests share the client. A producer serves one at a time, because a broker refuses a whole batch for one bad record.
pub(super) struct Connections {
    pub client: Client,
    idle: Mutex<Vec<(ProducerFit, Producer, OwnedSemaphorePermit)>>,
    idle_room: Arc<Semaphore>,
}

/// The requests that an idle producer suits.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct ProducerFit {
    /// The one that it is connected to.
    pub broker: NodeId,
    pub batch_bytes: usize,
}

impl Pool {
    pub(super) fn new() -> Pool {
        Pool { sessions: Mutex::default(), idle_room: Arc::new(Semaphore::new(IDLE_PRODUCERS_MAX)) }
    }

    pub(super) async fn of(
        &self,
        token: &Token,
        login: Option<&Login>,
        upstream: &Upstream,
    ) -> Result<Arc<Connections>> {
        let new = || (Instant::now(), Slot::default());
        let slot = Arc::clone(&lock(&self.sessions).entry(token.clone()).or_insert_with(new).1);
        let connect = || async {
            let (client, idle_room) = (upstream.connect(login).await, Arc::clone(&self.idle_room));
            client.map(|client| Arc::new(Connections { client, idle: Mutex::default(), idle_room }))
        };
        slot.get_or_try_init(connect).await.cloned()
    }

    pub(super) fn expire(&self, now: Instant) {
        lock(&self.sessions).retain(|_, (opened, _)| now - *opened < LINK_AGE_MAX);
    }
}

impl Connections {
    pub(super) fn take_producer(&self, wanted: ProducerFit) -> Option<Producer> {
        let mut idle = lock(&self.idle);
        let position = idle.iter().rposition(|(fit, ..)| *fit == wanted)?;
        Some(idle.remove(position).1)
    }

    pub(super) fn return_producer(&self, fit: ProducerFit, producer: Producer) {
        if let Ok(permit) = Arc::clone(&self.idle_room).try_acquire_owned() {
            lock(&self.idle).push((fit, producer, permit));
        }
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

const IDLE_PRODUCERS_MAX: usize = 256;
