//! This coordinator's own address, and hints of where the others are (REPLICATION R5).
//!
//! Hints travel in headers of Identify, which earlier releases ignore. A hint is only an address to try, and proves no
//! identity.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::OnceLock;

use parking_lot::Mutex;
use thalweg_model::TopicId;
use thalweg_proto::v1::IdentifyResponse;
use thalweg_world::names;
use tokio::sync::Notify;
use tonic::metadata::MetadataMap;
use tracing::info;

/// A coordinator's id, and `host:port`.
pub(crate) type Hint = (u64, String);

#[derive(Default)]
pub(crate) struct Addresses {
    /// Of `--join`.
    pub seed: OnceLock<String>,
    /// Signalled when this node's own address changes.
    pub corrected: Notify,
    own: Mutex<Own>,
    hints: Mutex<BTreeSet<Hint>>,
    /// The coordinators that answered elsewhere than expected in the latest search.
    found: Mutex<BTreeSet<Hint>>,
}

/// This node's address. One that was guessed from the interfaces changes at most once, at the first contact with a peer.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Own {
    pub address: String,
    /// What it may still change to. Empty if it is configured or has been verified.
    candidates: Vec<SocketAddr>,
}

impl Own {
    /// `recorded` is this node's address in the membership. It stays while the machine has it; other members have verified it.
    pub(crate) fn new(
        guess: String,
        mut candidates: Vec<SocketAddr>,
        recorded: Option<&str>,
        has_members: bool,
    ) -> Own {
        let kept = recorded.filter(|address| address.parse().is_ok_and(|address| candidates.contains(&address)));
        if kept.is_some() && has_members {
            candidates.clear();
        }
        Own { address: kept.map_or(guess, str::to_owned), candidates }
    }

    fn called_at(&mut self, address: &str) {
        if self.address == address {
            self.candidates.clear();
        }
    }

    /// Returns whether the address has changed.
    fn reached_peer_from(&mut self, local: IpAddr) -> bool {
        let Some(candidate) = self.candidates.iter().find(|candidate| candidate.ip() == local) else { return false };
        let before = std::mem::replace(&mut self.address, candidate.to_string());
        self.candidates.clear();
        before != self.address
    }
}

/// What the caller of Identify says of itself.
pub(crate) struct Introduction {
    pub cluster_id: TopicId,
    pub id: u64,
    pub recovery_index: u64,
    pub address: String,
    /// The address that it has called.
    pub called: String,
}

impl Introduction {
    pub(crate) fn write(&self, headers: &mut MetadataMap) {
        let Introduction { cluster_id, id, recovery_index, address, called } = self;
        if let Ok(value) = format!("{} {id} {recovery_index} {address} {called}", cluster_id.to_base64()).parse() {
            headers.insert(INTRODUCTION, value);
        }
    }

    pub(crate) fn read(headers: &MetadataMap) -> Option<Introduction> {
        let mut words = headers.get(INTRODUCTION)?.to_str().ok()?.split(' ');
        Some(Introduction {
            cluster_id: TopicId::from_base64(words.next()?)?,
            id: words.next()?.parse().ok()?,
            recovery_index: words.next()?.parse().ok()?,
            address: words.next()?.to_owned(),
            called: words.next()?.to_owned(),
        })
    }
}

impl Addresses {
    pub(crate) fn set_own(&self, own: Own) {
        *self.own.lock() = own;
    }

    /// This node's address now; `initial` if none was set.
    pub(crate) fn own_or(&self, initial: &str) -> String {
        let own = self.own.lock();
        if own.address.is_empty() { initial.to_owned() } else { own.address.clone() }
    }

    /// Another coordinator of this cluster has called. The response tells it which coordinators this node has found.
    pub(crate) fn introduced(&self, caller: Introduction, recovery_index: u64, response: &mut MetadataMap) {
        self.own.lock().called_at(&caller.called);
        // Else: 1. an operator rehearses a recovery on a copy of member 3; 2. the copy calls its old peers while member 3 is down;
        // 3. they take it for member 3, and their own stores for outdated.
        if caller.recovery_index == recovery_index {
            self.note([(caller.id, caller.address)]);
        }

        let found = Vec::from_iter(self.found().into_iter().map(|(id, address)| format!("{id}@{address}")));
        // The comma keeps the value from being empty.
        if let Ok(value) = format!("{},", found.join(",")).parse() {
            response.insert(FOUND, value);
        }
    }

    /// Another coordinator of this cluster has answered at `address`.
    pub(crate) async fn answered(&self, address: &str, node: &IdentifyResponse, headers: &MetadataMap) {
        let members = node.membership.iter().flat_map(|membership| &membership.nodes);
        self.note(members.map(|member| (member.id, member.address.clone())));
        // An earlier release does not say at which address it reaches this node, so that address must stay.
        let Some(found) = headers.get(FOUND).and_then(|value| value.to_str().ok()) else { return };
        self.note(found.split(',').filter_map(parse_hint));

        let is_guessed = !self.own.lock().candidates.is_empty();
        if is_guessed
            && let Some(local) = local_address(address).await
            && self.own.lock().reached_peer_from(local)
        {
            info!(address = %local, "this coordinator advertises the address from which it reaches the others");
            self.corrected.notify_one();
        }
    }

    /// The hints since the last call, and the result of the last search.
    pub(crate) fn take_hints(&self) -> BTreeSet<Hint> {
        let mut hints = std::mem::take(&mut *self.hints.lock());
        hints.extend(self.found());
        hints
    }

    pub(crate) fn found(&self) -> BTreeSet<Hint> {
        self.found.lock().clone()
    }

    pub(crate) fn set_found(&self, found: BTreeSet<Hint>) {
        *self.found.lock() = found;
    }

    fn note(&self, heard: impl IntoIterator<Item = Hint>) {
        let mut hints = self.hints.lock();
        for hint in heard {
            if hints.len() < HINT_COUNT_MAX && (1..=ADDRESS_BYTES_MAX).contains(&hint.1.len()) {
                hints.insert(hint);
            }
        }
    }
}

fn parse_hint(text: &str) -> Option<Hint> {
    let (id, address) = text.split_once('@')?;
    Some((id.parse().ok()?, address.to_owned()))
}

/// The address from which this machine reaches another; `None` if `to` is on this one. Nothing is sent.
async fn local_address(to: &str) -> Option<IpAddr> {
    let (host, port) = to.rsplit_once(':')?;
    let port: u16 = port.parse().ok()?;
    names::resolve(host.trim_matches(['[', ']'])).await.ok()?.into_iter().find_map(|remote| {
        let any: IpAddr = if remote.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let socket = UdpSocket::bind((any, 0)).ok()?;
        socket.connect((remote.ip(), port)).ok()?;
        Some(socket.local_addr().ok()?.ip()).filter(|local| *local != remote.ip())
    })
}

const INTRODUCTION: &str = "thalweg-introduction";
const FOUND: &str = "thalweg-found";
const HINT_COUNT_MAX: usize = 1_024;
/// The longest DNS name, and a port.
const ADDRESS_BYTES_MAX: usize = 260;

#[cfg(test)]
mod tests {
    use super::*;

    fn guessed(recorded: Option<&str>, has_members: bool) -> Own {
        Own::new(FIRST.to_owned(), [FIRST, SECOND].map(|text| text.parse().unwrap()).to_vec(), recorded, has_members)
    }

    fn ip(address: &str) -> IpAddr {
        address.parse::<SocketAddr>().unwrap().ip()
    }

    #[test]
    fn a_guess_gives_way_once_to_the_address_that_leads_to_a_peer() {
        for mut own in [guessed(None, false), guessed(Some(FIRST), false), guessed(Some("10.9.1.99:9093"), true)] {
            own.called_at("a.example:9093");
            assert!(own.reached_peer_from(ip(SECOND)));
            assert!(!own.reached_peer_from(ip(FIRST)));
            assert_eq!(own.address, SECOND);
        }
    }

    #[test]
    fn an_address_that_is_configured_or_works_stays() {
        let mut configured = Own::new("a.example:9093".to_owned(), Vec::new(), Some(FIRST), false);
        assert!(!configured.reached_peer_from(ip(SECOND)));
        assert_eq!(configured.address, "a.example:9093");

        let mut called = guessed(None, false);
        called.called_at(FIRST);
        assert!(!called.reached_peer_from(ip(SECOND)));

        let mut restarted = guessed(Some(SECOND), true);
        assert!(!restarted.reached_peer_from(ip(FIRST)));
        assert_eq!(restarted.address, SECOND);
    }

    #[test]
    fn a_recovered_copy_of_a_member_leaves_no_hint() {
        let addresses = Addresses::default();
        for (recovery_index, address) in [(0, FIRST), (7, SECOND)] {
            let (cluster_id, mut headers) = (TopicId([1; 16]), MetadataMap::new());
            Introduction { cluster_id, id: 3, recovery_index, address: address.into(), called: "a:1".into() }
                .write(&mut headers);
            addresses.introduced(Introduction::read(&headers).unwrap(), 0, &mut headers);
        }
        assert_eq!(addresses.take_hints(), BTreeSet::from([(3, FIRST.to_owned())]));
    }

    const FIRST: &str = "172.17.0.1:9093";
    const SECOND: &str = "10.9.1.10:9093";
}
