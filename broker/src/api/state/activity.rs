//! Feeds the [`ClientRecord`]. A request only adds to the [`Tally`] of its own connection, and the tallies are collected
//! periodically, before a report, and when a connection ends.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use thalweg_inspect::clients::{ClientIdentity, Role, USER_BYTES_MAX};
use thalweg_model::TopicName;
use thalweg_model::limits::prefix;
use thalweg_world::Clock;

use crate::api::caller::Caller;
use crate::machine::api::client_record::{ClientRecord, Now};
use crate::machine::network::peer_claim::CLIENT_IDS;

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

/// What one connection has done since the last collection.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    has_request: AtomicBool,
    wants_all_partitions: AtomicBool,
    counts: Mutex<Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    client: Arc<ClientIdentity>,
    has_broker_certificate: bool,
    /// When the connection logged in, until the record has it.
    login_ms: Option<i64>,
    /// By [`Role`].
    bytes: BTreeMap<TopicName, [Option<u64>; 2]>,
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
        {
            let mut counts = tally.counts.lock();
            counts.client = identity(user, &counts.client.client_id, peer, &counts.client.library);
            counts.has_broker_certificate = caller.broker.is_some();
            counts.login_ms = (user != Caller::ANONYMOUS).then(|| self.now().running_ms);
        }
        // Its fetch session may be older than the connection.
        tally.wants_all_partitions.store(true, Ordering::Relaxed);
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
        self.state.lock().open.values().for_each(|tally| tally.wants_all_partitions.store(true, Ordering::Relaxed));
    }

    fn now(&self) -> Now {
        Now { running_ms: (self.clock.mono().0 / 1_000_000).cast_signed(), wall_ms: self.clock.wall().0 }
    }
}

impl Tally {
    pub(crate) fn set_client_id(&self, client_id: &str) {
        Arc::make_mut(&mut self.counts.lock().client).client_id = prefix(client_id, LABEL_BYTES_MAX).to_owned();
    }

    pub(crate) fn set_library(&self, name: &str, version: &str) {
        let library = format!("{} {}", prefix(name, LABEL_BYTES_MAX / 2), prefix(version, LABEL_BYTES_MAX / 2));
        Arc::make_mut(&mut self.counts.lock().client).library = library.trim().to_owned();
    }

    /// Not for ApiVersions, which has yet to name the library.
    pub(crate) fn note_request(&self) {
        self.has_request.store(true, Ordering::Relaxed);
    }

    /// Only for a topic that exists, and that the client may use. `bytes` may be 0.
    pub(crate) fn add(&self, topic: &TopicName, role: Role, bytes: u64) {
        let mut counts = self.counts.lock();
        let of_topic = match counts.bytes.get_mut(topic) {
            Some(known) => known,
            None => counts.bytes.entry(topic.clone()).or_default(),
        };
        *of_topic[role as usize].get_or_insert(0) += bytes;
    }

    /// See [`Activity::ask_for_all_partitions`].
    pub(crate) fn takes_all_partitions(&self) -> bool {
        self.wants_all_partitions.swap(false, Ordering::Relaxed)
    }

    /// A login without a request counts after `login_wait_ms`. Until then, the client may still name itself.
    fn move_to(&self, record: &mut ClientRecord, now: Now, since_ms: i64, login_wait_ms: i64) {
        let mut counts = self.counts.lock();
        let has_request = self.has_request.swap(false, Ordering::Relaxed);
        let has_login = counts.login_ms.take_if(|ms| has_request || now.running_ms - *ms >= login_wait_ms).is_some();
        let bytes = std::mem::take(&mut counts.bytes);
        // Anyone can send a node's client id, so it hides neither a login nor the use of a topic.
        let is_node = || {
            let ClientIdentity { user, client_id, .. } = &*counts.client;
            counts.has_broker_certificate || (user == Caller::ANONYMOUS && CLIENT_IDS.contains(&client_id.as_str()))
        };
        if bytes.is_empty() && (!(has_request || has_login) || is_node()) {
            return;
        }
        let uses = bytes.iter().flat_map(|(topic, by_role)| {
            let by_role = [Role::Reader, Role::Writer].into_iter().zip(by_role);
            by_role.filter_map(|(role, bytes)| Some((topic.clone(), role, (*bytes)?)))
        });
        record.add(now, since_ms, &counts.client, uses);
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

/// Cuts each name to its limit.
pub(crate) fn identity(user: &str, client_id: &str, peer: SocketAddr, library: &str) -> Arc<ClientIdentity> {
    Arc::new(ClientIdentity {
        user: prefix(user, USER_BYTES_MAX).to_owned(),
        client_id: prefix(client_id, LABEL_BYTES_MAX).to_owned(),
        address: peer.ip().to_canonical().to_string(),
        library: prefix(library, LABEL_BYTES_MAX).to_owned(),
    })
}

/// Of a client id and of a library.
const LABEL_BYTES_MAX: usize = 128;
const LOGIN_WAIT_MS: i64 = 1_000;
