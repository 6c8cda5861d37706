//! What one connection has done since it was last collected for the record of clients.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use thalweg_inspect::clients::{ClientIdentity, Role, USER_BYTES_MAX};
use thalweg_model::TopicName;
use thalweg_model::limits::prefix;

use crate::machine::api::client_record::{ClientRecord, Now};
use crate::machine::network::peer_claim::CLIENT_IDS;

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
    is_anonymous: bool,
    /// When the connection logged in, until the record has it.
    login_ms: Option<i64>,
    /// By [`Role`].
    bytes: BTreeMap<TopicName, [Option<u64>; 2]>,
}

impl Tally {
    /// `login_ms` is `None` for an anonymous client.
    pub(super) fn begin(&self, user: &str, peer: SocketAddr, has_broker_certificate: bool, login_ms: Option<i64>) {
        let mut counts = self.counts.lock();
        counts.client = identity(user, &counts.client.client_id, peer, &counts.client.library);
        (counts.has_broker_certificate, counts.is_anonymous) = (has_broker_certificate, login_ms.is_none());
        counts.login_ms = login_ms;
        // Its fetch session may be older than the connection.
        self.want_all_partitions();
    }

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

    pub(super) fn want_all_partitions(&self) {
        self.wants_all_partitions.store(true, Ordering::Relaxed);
    }

    /// Whether this fetch is to examine the idle partitions of its session too.
    pub(crate) fn takes_all_partitions(&self) -> bool {
        self.wants_all_partitions.swap(false, Ordering::Relaxed)
    }

    /// A login without a request counts after `login_wait_ms`. Until then, the client may still name itself.
    pub(super) fn move_to(&self, record: &mut ClientRecord, now: Now, since_ms: i64, login_wait_ms: i64) {
        let mut counts = self.counts.lock();
        let has_request = self.has_request.swap(false, Ordering::Relaxed);
        let has_login = counts.login_ms.take_if(|ms| has_request || now.running_ms - *ms >= login_wait_ms).is_some();
        let bytes = std::mem::take(&mut counts.bytes);
        // Anyone can send a node's client id, so it hides neither a login nor the use of a topic.
        let is_node = || {
            counts.has_broker_certificate
                || (counts.is_anonymous && CLIENT_IDS.contains(&counts.client.client_id.as_str()))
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
