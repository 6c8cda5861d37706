//! A store with the coordinators' rules, and with faults on demand.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt};
use thalweg_proto::v1::schema_entry::Kind;
use thalweg_proto::v1::{SchemaChange, SchemaChangeResult, SchemaEntry, SchemaPosition, SchemaUpdate};
use thalweg_schema_registry::{Store, StoreError};
use tokio::sync::{Mutex, watch};

#[derive(Clone, Default)]
pub(crate) struct MemoryStore(watch::Sender<State>);

#[derive(Default)]
pub(crate) struct State {
    pub entries: BTreeMap<(u8, String, i32), SchemaEntry>,
    pub position: SchemaPosition,
    pub last_id: i32,
    /// Each change with the position before it. A follower at any other position gets a reset.
    pub log: Vec<(SchemaPosition, SchemaUpdate)>,
    /// Raising it breaks all streams.
    pub epoch: u32,
    pub has_no_leader: bool,
    /// Streams deliver nothing.
    pub is_feed_held: bool,
    /// Changes wait before they apply.
    pub are_changes_held: bool,
    /// The next changes apply, and their replies are lost.
    pub lost_replies: u32,
    /// An empty change follows each lost reply, so that a resend cannot tell that it was applied.
    pub hides_lost_changes: bool,
    /// The next resets break before their last part.
    pub broken_resets: u32,
    /// Changes that name this subject are refused.
    pub refused_subject: Option<String>,
    /// Changes take this long, one after another, as in a Raft log.
    pub latency: Option<Duration>,
    queue: Arc<Mutex<()>>,
    pub follow_calls: u32,
    pub position_calls: u32,
    pub change_calls: u32,
}

impl MemoryStore {
    pub(crate) fn with<T>(&self, act: impl FnOnce(&mut State) -> T) -> T {
        let mut result = None;
        self.0.send_modify(|state| result = Some(act(state)));
        result.unwrap()
    }

    pub(crate) async fn until(&self, condition: impl Fn(&State) -> bool) {
        let mut states = self.0.subscribe();
        let reached = tokio::time::timeout(Duration::from_secs(60), states.wait_for(|state| condition(state))).await;
        reached.expect("the store reaches the state").unwrap();
    }
}

impl State {
    fn apply(&mut self, nonce: u64, entries: Vec<SchemaEntry>, last_id: Option<i32>) {
        self.last_id = self.last_id.max(last_id.unwrap_or(0));
        for entry in &entries {
            let key = match entry.kind.as_ref().unwrap() {
                // Versions sort first, so a reset names ids before their schemas.
                Kind::Version(record) => (0, record.subject.clone(), record.version),
                Kind::Settings(record) => (1, record.subject.clone(), 0),
                Kind::Schema(record) => {
                    self.last_id = self.last_id.max(last_id.unwrap_or(record.id));
                    (2, String::new(), record.id)
                }
            };
            if entry.is_removed {
                self.entries.remove(&key);
            } else {
                let replaced = self.entries.insert(key.clone(), entry.clone());
                assert!(key.0 != 2 || replaced.is_none(), "the id {} was given twice", key.2);
            }
        }
        let (before, revision) = (self.position, self.position.revision + 1);
        self.position = SchemaPosition { revision, nonce };
        self.log.push((before, SchemaUpdate { entries, ..self.heartbeat() }));
    }

    fn heartbeat(&self) -> SchemaUpdate {
        SchemaUpdate { position: Some(self.position), last_id: self.last_id, ..Default::default() }
    }

    /// The parts of the next update, one for each entry.
    fn next_update(&mut self, after: SchemaPosition) -> Vec<Result<SchemaUpdate, StoreError>> {
        let whole = match self.log.iter().rev().find(|(before, _)| *before == after) {
            Some((_, update)) => update.clone(),
            None if after == self.position => self.heartbeat(),
            None => {
                SchemaUpdate { is_reset: true, entries: self.entries.values().cloned().collect(), ..self.heartbeat() }
            }
        };
        let mut parts = vec![Ok(SchemaUpdate { is_reset: whole.is_reset, ..Default::default() })];
        let part = |entry| Ok(SchemaUpdate { entries: vec![entry], ..Default::default() });
        parts.extend(whole.entries.into_iter().map(part));
        if whole.is_reset && self.broken_resets > 0 {
            self.broken_resets -= 1;
            parts.truncate(2);
            parts.push(Err(no_leader()));
        } else {
            parts.push(Ok(SchemaUpdate { position: whole.position, last_id: whole.last_id, ..Default::default() }));
        }
        parts
    }

    fn change(&mut self, change: SchemaChange) -> Result<SchemaChangeResult, StoreError> {
        let is_refused = |entry: &SchemaEntry| matches!(&entry.kind, Some(Kind::Version(record)) if Some(&record.subject) == self.refused_subject.as_ref());
        if self.has_no_leader {
            return Err(no_leader());
        }
        if change.entries.iter().any(is_refused) {
            return Err(StoreError::Refused("over the limit".to_owned()));
        }
        let is_applied = change.expected == Some(self.position);
        if is_applied {
            self.apply(change.nonce, change.entries, change.last_id);
            if self.lost_replies > 0 {
                self.lost_replies -= 1;
                if self.hides_lost_changes {
                    self.apply(7, Vec::new(), None);
                }
                return Err(no_leader());
            }
        }
        Ok(SchemaChangeResult { error: None, is_applied, position: Some(self.position) })
    }
}

impl Store for MemoryStore {
    fn follow(&self, after: SchemaPosition) -> BoxStream<'static, Result<SchemaUpdate, StoreError>> {
        let epoch = self.with(|state| {
            state.follow_calls += 1;
            state.epoch
        });
        let next = move |(store, after, is_first): (MemoryStore, SchemaPosition, bool)| async move {
            let is_broken = move |state: &State| state.has_no_leader || state.epoch != epoch;
            store
                .until(|state| is_broken(state) || (!state.is_feed_held && (is_first || state.position != after)))
                .await;
            let parts =
                store.with(|state| if is_broken(state) { vec![Err(no_leader())] } else { state.next_update(after) });
            let position = parts.last()?.as_ref().ok().and_then(|part| part.position).unwrap_or(after);
            Some((stream::iter(parts), (store, position, false)))
        };
        stream::unfold((self.clone(), after, true), next).flatten().boxed()
    }

    fn position(&self) -> BoxFuture<'_, Result<SchemaPosition, StoreError>> {
        async {
            let result = self.with(|state| {
                state.position_calls += 1;
                if state.has_no_leader { Err(no_leader()) } else { Ok(state.position) }
            });
            tokio::task::yield_now().await;
            result
        }
        .boxed()
    }

    fn change(&self, change: SchemaChange) -> BoxFuture<'_, Result<SchemaChangeResult, StoreError>> {
        async {
            self.with(|state| state.change_calls += 1);
            tokio::task::yield_now().await;
            self.until(|state| !state.are_changes_held).await;
            let (latency, queue) = self.with(|state| (state.latency, Arc::clone(&state.queue)));
            let _turn = queue.lock().await;
            if let Some(latency) = latency {
                tokio::time::sleep(latency).await;
            }
            self.with(|state| state.change(change))
        }
        .boxed()
    }
}

fn no_leader() -> StoreError {
    StoreError::Unavailable("no leader".to_owned())
}
