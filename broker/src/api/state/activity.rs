//! Feeds the [`ClientRecord`]. A request only adds to the [`Tally`] of its own connection, and the tallies are collected
//! periodically, before a report, and when a connection ends.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_inspect::clients::{ClientIdentity, Role};
use thalweg_model::TopicName;
use thalweg_world::Clock;

use crate::api::caller::Caller;
use crate::api::tally::Tally;
use crate::machine::api::client_record::{ClientRecord, Now};

pub(crate) struct Activity {
    clock: Clock,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    record: ClientRecord,
    /// By address in memory.
    open: BTreeMap<usize, Arc<Tally>>,
    collected_ms: i64,
}

/// Keeps a tally in the collections until it is dropped.
pub(crate) struct OpenTally(Arc<Activity>, Arc<Tally>);

impl Activity {
    pub(crate) fn new(clock: Clock) -> Activity {
        Activity { clock, state: Mutex::default() }
    }

    /// Call it after the login.
    pub(crate) fn open(self: &Arc<Self>, caller: &Caller, peer: SocketAddr) -> OpenTally {
        let (tally, user) = (&caller.tally, caller.principal.strip_prefix("User:").unwrap_or(&caller.principal));
        let login_ms = (user != Caller::ANONYMOUS).then(|| self.now().running_ms);
        tally.begin(user, peer, caller.broker.is_some(), login_ms);
        self.state.lock().open.insert(Arc::as_ptr(tally).addr(), Arc::clone(tally));
        OpenTally(Arc::clone(self), Arc::clone(tally))
    }

    /// Notes a client of an HTTP service, and the bytes that it has posted to a topic.
    pub(crate) fn note_http(&self, client: &Arc<ClientIdentity>, written: Option<(TopicName, u64)>) {
        let mut state = self.state.lock();
        let (since_ms, uses) = (state.collected_ms, written.map(|(topic, bytes)| (topic, Role::Writer, bytes)));
        state.record.add(self.now(), since_ms, client, uses);
    }

    /// Collects all tallies, and then lets `act` use the record.
    pub(crate) fn collect<T>(&self, act: impl FnOnce(&mut ClientRecord, Now) -> T) -> T {
        let State { record, open, collected_ms } = &mut *self.state.lock();
        let now = self.now();
        let since_ms = std::mem::replace(collected_ms, now.running_ms);
        open.values().for_each(|tally| tally.move_to(record, now, since_ms, LOGIN_WAIT_MS));
        act(record, now)
    }

    /// A fetch session skips idle partitions, so the reader of a quiet topic would seem to have left. Each connection's next
    /// fetch examines all its partitions.
    pub(crate) fn ask_for_all_partitions(&self) {
        self.state.lock().open.values().for_each(|tally| tally.want_all_partitions());
    }

    fn now(&self) -> Now {
        Now { running_ms: (self.clock.mono().0 / 1_000_000).cast_signed(), wall_ms: self.clock.wall().0 }
    }
}

impl Drop for OpenTally {
    fn drop(&mut self) {
        let OpenTally(activity, tally) = self;
        let State { record, open, collected_ms } = &mut *activity.state.lock();
        open.remove(&Arc::as_ptr(tally).addr());
        tally.move_to(record, activity.now(), *collected_ms, 0);
    }
}

const LOGIN_WAIT_MS: i64 = 1_000;
