//! Keeps the node's copy of the registry, and brings it up to date on demand.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use futures_util::StreamExt;
use thalweg_model::lasting::{LEADER_CHANGE, LastingCause};
use thalweg_model::{Backoff, MonoTime};
use thalweg_proto::v1::SchemaPosition;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use super::error::{Error, Result};
use super::state::Catalog;
use crate::{Store, StoreError};

pub(super) struct Replica {
    store: Arc<dyn Store>,
    catalog: RwLock<Catalog>,
    progress: watch::Sender<Progress>,
    /// Counts the calls of [`Store::position`].
    probes: AtomicU64,
    /// The number and result of the last call that ended. It is locked during a call.
    probe: Mutex<(u64, std::result::Result<SchemaPosition, StoreError>)>,
    /// The last attempt to catch up failed.
    is_cut_off: AtomicBool,
}

#[derive(Clone, Default)]
struct Progress {
    /// `None` before the first load.
    position: Option<SchemaPosition>,
    /// The reason why the last stream ended, until another delivers an update.
    failure: Option<String>,
}

impl Replica {
    pub(super) fn new(store: Arc<dyn Store>) -> Replica {
        Replica {
            store,
            catalog: RwLock::default(),
            progress: watch::Sender::new(Progress::default()),
            probes: AtomicU64::new(0),
            probe: Mutex::new((0, Ok(SchemaPosition::default()))),
            is_cut_off: AtomicBool::new(false),
        }
    }

    pub(super) fn store(&self) -> &dyn Store {
        &*self.store
    }

    pub(super) fn read<T>(&self, read: impl FnOnce(&Catalog) -> T) -> T {
        read(&self.catalog.read().unwrap_or_else(PoisonError::into_inner))
    }

    pub(super) fn is_following(&self) -> bool {
        let progress = self.progress.borrow();
        progress.position.is_some() && progress.failure.is_none()
    }

    pub(super) fn set_failure(&self, cause: String) {
        self.progress.send_modify(|progress| progress.failure = Some(cause));
    }

    /// Runs until its task is aborted.
    pub(super) async fn follow(self: Arc<Self>) {
        let (mut backoff, mut outage, began) = (BACKOFF, LastingCause::NONE, Instant::now());
        loop {
            let cause = self.follow_stream().await;
            let now = MonoTime::ZERO.plus(began.elapsed());
            if self.is_following() {
                backoff.reset();
                // The stream has logged the end.
                outage.ended(now);
            }
            if let Some(lasted_seconds) = outage.failed(now, LEADER_CHANGE, 0) {
                warn!(cause, lasted_seconds, "the schema registry cannot follow the coordinators, and tries again");
            }
            self.set_failure(cause);
            sleep(backoff.next(rand::random())).await;
        }
    }

    /// Returns the reason for the end. An incomplete update leaves the copy as it was.
    async fn follow_stream(&self) -> String {
        let mut stream = self.store.follow(self.read(|catalog| catalog.position));
        let (mut replacement, mut entries) = (None::<Catalog>, Vec::new());
        loop {
            let update = match stream.next().await {
                Some(Ok(update)) => update,
                Some(Err(error)) => return error.to_string(),
                None => return "the coordinator ended the stream of changes".to_owned(),
            };
            if update.is_reset && replacement.is_none() {
                entries.clear();
                replacement = Some(Catalog::default());
            }
            match &mut replacement {
                Some(catalog) => update.entries.iter().for_each(|entry| catalog.apply(entry)),
                None => entries.extend(update.entries),
            }
            let Some(position) = update.position else {
                tokio::task::yield_now().await;
                continue;
            };
            let replaced = {
                let mut catalog = self.catalog.write().unwrap_or_else(PoisonError::into_inner);
                let replaced = replacement.take().map(|new| std::mem::replace(&mut *catalog, new));
                std::mem::take(&mut entries).iter().for_each(|entry| catalog.apply(entry));
                (catalog.position, catalog.last_id) = (position, update.last_id);
                replaced
            };
            drop(replaced);
            if self.progress.send_replace(Progress { position: Some(position), failure: None }).failure.is_some() {
                info!("the schema registry follows the coordinators");
            }
        }
    }

    /// Waits for the first load.
    pub(super) async fn loaded(&self) -> Result<()> {
        if self.progress.borrow().position.is_some() { Ok(()) } else { self.catch_up().await }
    }

    /// Waits until the copy has every change that any node acknowledged before this call.
    pub(super) async fn catch_up(&self) -> Result<()> {
        let started = Instant::now();
        let attempts = async {
            loop {
                match self.try_catch_up().await {
                    Err(_) if started.elapsed() < ELECTION_PATIENCE => sleep(BACKOFF.wait(2, rand::random())).await,
                    result => return result,
                }
            }
        };
        timeout(CATCH_UP_TIMEOUT, attempts).await.unwrap_or_else(|_| {
            let failure = self.progress.borrow().failure.clone();
            Err(Error::unavailable(failure.as_deref().unwrap_or("they did not answer in time")))
        })
    }

    /// Like [`Replica::catch_up`], but soon settles for the copy as it is. Returns whether it caught up.
    pub(super) async fn refresh(&self) -> Result<bool> {
        if self.progress.borrow().position.is_none() {
            return self.catch_up().await.map(|()| true);
        }
        let patience = if self.is_cut_off.load(Ordering::Relaxed) { REFRESH_TIMEOUT / 10 } else { REFRESH_TIMEOUT };
        let is_current = matches!(timeout(patience, self.try_catch_up()).await, Ok(Ok(())));
        if !is_current {
            self.is_cut_off.store(true, Ordering::Relaxed);
        }
        Ok(is_current)
    }

    async fn try_catch_up(&self) -> Result<()> {
        let known = self.read(|catalog| catalog.position);
        let target = self.leader_position().await.map_err(Error::unavailable)?;
        self.reach(known, target).await;
        self.is_cut_off.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// All callers that arrive during one call share the next.
    async fn leader_position(&self) -> std::result::Result<SchemaPosition, StoreError> {
        let started_before = self.probes.load(Ordering::SeqCst);
        let mut probe = self.probe.lock().await;
        if probe.0 <= started_before {
            let number = self.probes.fetch_add(1, Ordering::SeqCst) + 1;
            *probe = (number, self.store.position().await);
        }
        probe.1.clone()
    }

    /// Waits, without a limit, for the copy to include `target`. `known` is its position before the leader named `target`.
    pub(super) async fn reach(&self, known: SchemaPosition, target: SchemaPosition) {
        // Coordinators that lost their state can be behind the copy, whose revision then proves nothing.
        let has_diverged = known != target && known.revision >= target.revision;
        let is_reached = |progress: &Progress| {
            progress.position.is_some_and(|position| {
                position == target || (position.revision > target.revision && !(has_diverged && position == known))
            })
        };
        let _ = self.progress.subscribe().wait_for(is_reached).await;
    }

    /// Runs `attempt` on the copy. A refusal that a newer copy might not give counts only after catching up.
    pub(super) async fn confirmed<T, F: Future<Output = Result<T>>>(&self, attempt: impl Fn() -> F) -> Result<T> {
        self.loaded().await?;
        let position = self.read(|catalog| catalog.position);
        let refusal = match attempt().await {
            Err(error) if error.depends_on_copy => error,
            result => return result,
        };
        self.catch_up().await?;
        if self.read(|catalog| catalog.position) == position { Err(refusal) } else { attempt().await }
    }

    /// For answers that later changes rarely affect. Only a miss asks the coordinators.
    pub(super) async fn find<T>(&self, read: impl Fn(&Catalog) -> Result<T>) -> Result<T> {
        self.confirmed(|| std::future::ready(self.read(&read))).await
    }

    /// For answers that should include the latest changes.
    pub(super) async fn find_recent<T>(&self, read: impl Fn(&Catalog) -> Result<T>) -> Result<T> {
        if self.refresh().await? { self.read(read) } else { self.find(read).await }
    }
}

const BACKOFF: Backoff = Backoff::from_millis(25, 1_000);
const ELECTION_PATIENCE: Duration = Duration::from_secs(2);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);
