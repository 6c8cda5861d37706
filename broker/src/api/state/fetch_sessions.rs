//! The fetch sessions of this broker behind one lock; what they decide is in [`crate::machine::fetch_session`].

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard};

use thalweg_model::ErrorCode;

use super::session_watch::SessionWatch;
use crate::cluster::context::ClusterContext;
use crate::machine::fetch_session::{Answered, FetchPlan, FetchSessions, PartitionKey, SessionRequest};

/// Shared by every connection.
#[derive(Debug)]
pub struct SharedSessions {
    sessions: Mutex<FetchSessions>,
    /// Locked after `sessions`.
    watches: Mutex<HashMap<i32, SessionWatch>>,
}

impl SharedSessions {
    pub fn new(slots: usize) -> SharedSessions {
        SharedSessions { sessions: Mutex::new(FetchSessions::new(slots)), watches: Mutex::default() }
    }

    /// # Errors
    /// As [`FetchSessions::begin`].
    pub fn begin(&self, cluster: &ClusterContext, request: SessionRequest) -> Result<FetchPlan, ErrorCode> {
        let mut sessions = lock(&self.sessions);
        let plan = sessions.begin(cluster.clock.mono(), request, || rand::random_range(1..=i32::MAX));
        self.note_count(cluster, &sessions);
        plan
    }

    pub(in crate::api) fn resume(&self, cluster: &ClusterContext, request: SessionRequest) -> Result<(), ErrorCode> {
        let mut sessions = lock(&self.sessions);
        let resumed = sessions.resume(cluster.clock.mono(), request);
        self.note_count(cluster, &sessions);
        resumed
    }

    fn note_count(&self, cluster: &ClusterContext, sessions: &FetchSessions) {
        cluster.metrics.fetch_sessions.set(i64::try_from(sessions.session_count()).unwrap_or(i64::MAX));
        let mut watches = lock(&self.watches);
        if watches.len() > sessions.session_count() {
            watches.retain(|id, _| sessions.contains(*id));
        }
    }

    pub(in crate::api) fn keys(&self, id: i32) -> Vec<PartitionKey> {
        lock(&self.sessions).keys(id)
    }

    pub(in crate::api) fn plan<'a>(
        &self,
        id: i32,
        keys: impl Iterator<Item = (&'a PartitionKey, usize)>,
    ) -> (FetchPlan, Vec<usize>) {
        lock(&self.sessions).plan(id, keys)
    }

    pub(in crate::api) fn take_watch(&self, id: i32) -> Option<SessionWatch> {
        lock(&self.watches).remove(&id)
    }

    pub(in crate::api) fn keep_watch(&self, id: i32, watch: SessionWatch) {
        lock(&self.watches).insert(id, watch);
    }

    pub(crate) fn end(&self, session_id: i32) {
        lock(&self.sessions).end(session_id);
    }

    pub fn finish(&self, plan: &FetchPlan, answers: &[Answered]) -> Vec<bool> {
        lock(&self.sessions).finish(plan, answers)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no code panics while it holds this lock")
}
