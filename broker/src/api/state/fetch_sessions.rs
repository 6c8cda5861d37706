//! The fetch sessions of this broker behind one lock; what they decide is in [`crate::machine::api::fetch_session`].

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard};

use thalweg_model::ErrorCode;

use super::session_watch::SessionWatch;
use crate::cluster::context::ClusterContext;
use crate::machine::api::fetch_session::{Answered, FetchPlan, FetchSessions, SessionRequest, Wanted};
use crate::partition::fetch::reader::ReadBounds;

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

    pub(crate) fn fitted_to(self, bytes: usize) -> SharedSessions {
        lock(&self.sessions).fit_to(bytes);
        self
    }

    /// # Errors
    /// As [`FetchSessions::begin`].
    pub fn begin(&self, cluster: &ClusterContext, request: SessionRequest) -> Result<FetchPlan, ErrorCode> {
        // The watch misses this request, and may be larger than the session that it leaves.
        drop(self.take_watch(request.session_id));
        self.change(cluster, |sessions| {
            sessions.begin(cluster.clock.mono(), request, || rand::random_range(1..=i32::MAX))
        })
    }

    /// Merges an incremental request into its session, and takes the session's watch out until [`SharedSessions::keep_watch`].
    pub(in crate::api) fn resume(
        &self,
        cluster: &ClusterContext,
        request: SessionRequest,
        bounds: ReadBounds,
    ) -> Result<SessionWatch, ErrorCode> {
        let (id, epoch) = (request.session_id, request.session_epoch);
        let mut kept = self.take_watch(id).and_then(|watch| watch.continued(&request, &bounds));
        let named = |slot: usize, wanted: &Wanted| {
            if let Some(watch) = &mut kept {
                watch.named(slot, wanted);
            }
        };

        let size = self.change(cluster, |sessions| {
            sessions.resume(cluster.clock.mono(), request, named).map(|()| sessions.size(id))
        })?;
        Ok(kept.filter(|watch| watch.size() == size).unwrap_or_else(|| SessionWatch::new(epoch, size, bounds)))
    }

    /// Also drops the watches of the sessions that `change` ends.
    fn change<T>(&self, cluster: &ClusterContext, change: impl FnOnce(&mut FetchSessions) -> T) -> T {
        let mut sessions = lock(&self.sessions);
        let ended_count = sessions.ended_count();
        let result = change(&mut sessions);
        cluster.metrics.fetch_sessions.set(i64::try_from(sessions.session_count()).unwrap_or(i64::MAX));
        if sessions.ended_count() != ended_count {
            lock(&self.watches).retain(|id, _| sessions.contains(*id));
        }
        result
    }

    pub(in crate::api) fn plan(&self, id: i32, watch: &mut SessionWatch) -> FetchPlan {
        lock(&self.sessions).plan(id, watch.ready())
    }

    fn take_watch(&self, id: i32) -> Option<SessionWatch> {
        lock(&self.watches).remove(&id)
    }

    pub(in crate::api) fn keep_watch(&self, id: i32, watch: SessionWatch) {
        let sessions = lock(&self.sessions);
        // Another request may have shrunk or ended the session meanwhile.
        if sessions.contains(id) && sessions.size(id) == watch.size() {
            lock(&self.watches).insert(id, watch);
        }
    }

    pub(crate) fn end(&self, cluster: &ClusterContext, session_id: i32) {
        self.change(cluster, |sessions| sessions.end(session_id));
    }

    pub fn finish(&self, plan: &FetchPlan, answers: &[Answered]) -> Vec<bool> {
        lock(&self.sessions).finish(plan, answers)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no code panics while it holds this lock")
}
