//! Identifies this coordinator to the others: its id, store, process and cluster (REPLICATION R5).
//!
//! An id names a node in configuration; an identity is made at random with an empty store and names the data. Calls between
//! coordinators carry both, so a node that lost its data, or has another's, is told apart from the one that it stands for.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_model::{NodeId, TopicId};
use thalweg_proto::dismissal::Dismissal;
use thalweg_proto::v1::BrokerAccess;
use thalweg_proto::v1::RaftParties;
use tokio::sync::watch;

use super::addresses::Addresses;
use super::blocking::blocking;
use super::callers::{Caller, Callers};
use super::codec;
use super::stops::Stops;
use super::types::{CoordinatorNode, LogId, Membership};
use crate::error::CoordinatorError;
use crate::store::{Batch, KvStore, Space};

pub(crate) struct Identity {
    pub node_id: u64,
    /// 16 bytes.
    pub identity: Bytes,
    /// How many times this data has been opened.
    incarnation: u64,
    cluster: watch::Sender<Option<TopicId>>,
    /// Held while the cluster id is synced, so that readers of `cluster` do not wait for the disk.
    binding: Mutex<()>,
    /// The latest incarnation that each member has sent, by identity.
    incarnations: Mutex<BTreeMap<Bytes, u64>>,
    store: Arc<dyn KvStore>,
    failure: watch::Sender<Option<String>>,
    /// Set before the failure that it causes.
    pub(crate) dismissal: OnceLock<Dismissal>,
    pub(crate) positions: Arc<Positions>,
    voting: Mutex<Voting>,
    is_outdated: AtomicBool,
    pub(crate) callers: Callers,
    pub(crate) addresses: Addresses,
    pub(crate) stops: Stops,
    /// 0 without a certificate.
    pub(crate) certificate_expires_at_ms: AtomicI64,
    pub(crate) rack: OnceLock<String>,
    /// The broker in this process, which stops with the coordinator. Its id is negative while it starts.
    pub(crate) broker: Mutex<Option<NodeId>>,
    /// The settings of this node's new broker, until a leader has accepted the node.
    pub(crate) new_broker: watch::Sender<Option<BrokerAccess>>,
    /// Another coordinator has a newer membership without this node, whose own log may never say so.
    pub(crate) is_left_out: Arc<AtomicBool>,
    pub(crate) referral: watch::Sender<Option<Referral>>,
}

/// The leader that other coordinators have named to a spare, which Raft does not inform.
pub(crate) struct Referral {
    /// `id@host:port`.
    pub leader: String,
    /// Of the membership that lacks this node. A later one makes the referral void.
    pub membership_index: u64,
}

/// Which candidates this node may support.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Voting {
    /// None: it has not compared its log with the others yet.
    Suspended,
    /// Those with a log up to this entry, which its own log lacks.
    From(LogId),
    Free,
}

/// How far this node's data goes. Kept in memory, so that Identify waits for neither Raft nor the disk.
#[derive(Default)]
pub(crate) struct Positions {
    log_end: Mutex<Option<LogId>>,
    recovery_index: AtomicU64,
}

impl Positions {
    pub(crate) fn log_end(&self) -> Option<LogId> {
        *self.log_end.lock()
    }

    pub(crate) fn set_log_end(&self, end: Option<LogId>) {
        *self.log_end.lock() = end;
    }

    pub(crate) fn recovery_index(&self) -> u64 {
        self.recovery_index.load(Ordering::SeqCst)
    }

    pub(crate) fn set_recovery_index(&self, index: u64) {
        self.recovery_index.store(index, Ordering::SeqCst);
    }
}

/// Why a call from another coordinator is not answered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("the call does not say who asks whom")]
    Anonymous,
    #[error(
        "the address of coordinator {asked} now belongs to coordinator {ours}. If that node returned with an empty disk, it \
         replaces coordinator {asked}; otherwise check the advertised addresses"
    )]
    OtherNode { ours: u64, asked: u64 },
    #[error(
        "coordinator {node_id} here does not have the data that the cluster knows: its data directory was lost or replaced. \
         It has no vote until it is rebuilt from the others"
    )]
    OtherData { node_id: u64 },
    #[error("coordinator {node_id} that asks does not have the data that this cluster knows of it")]
    OtherSender { node_id: u64 },
    #[error("this coordinator belongs to another cluster")]
    OtherCluster,
    #[error(
        "a later start of coordinator {node_id}'s own data has been heard from: this process is an older one, or runs on a \
         copy of a data directory"
    )]
    Superseded { node_id: u64 },
    #[error("the cluster's id cannot be stored: {0}")]
    Store(String),
}

impl Identity {
    /// Reads the store's identity, or creates one. Raises the store's incarnation.
    ///
    /// # Errors
    /// The store is another node's, or failed.
    pub(crate) fn claim(store: Arc<dyn KvStore>, node_id: u64) -> Result<Identity, CoordinatorError> {
        let value = |key| store.value(Space::Meta, key).map_err(CoordinatorError::Store);
        let number = |bytes: Vec<u8>| <[u8; 8]>::try_from(bytes.as_slice()).map(u64::from_be_bytes).unwrap_or(u64::MAX);
        if let Some(stored) = value(NODE_ID)?.map(number)
            && stored != node_id
        {
            return Err(CoordinatorError::WrongNode { stored, configured: node_id });
        }
        let identity = match value(IDENTITY)? {
            Some(bytes) => bytes,
            None => rand::random::<[u8; 16]>().to_vec(),
        };
        let incarnation = value(INCARNATION)?.map_or(0, number).saturating_add(1);
        let mut batch = Batch::default();
        batch.put(Space::Meta, NODE_ID, node_id.to_be_bytes());
        batch.put(Space::Meta, IDENTITY, identity.clone());
        batch.put(Space::Meta, INCARNATION, incarnation.to_be_bytes());
        store.write(batch).and_then(|()| store.sync()).map_err(CoordinatorError::Store)?;
        let damaged = || CoordinatorError::Store(codec::invalid("the stored cluster id is damaged".to_owned()));
        let cluster = value(CLUSTER)?.map(|bytes| cluster_id(&bytes).ok_or_else(damaged)).transpose()?;
        let cluster = watch::Sender::new(cluster);
        let (identity, incarnations) = (identity.into(), Mutex::default());
        Ok(Identity {
            node_id,
            identity,
            incarnation,
            cluster,
            binding: Mutex::default(),
            incarnations,
            store,
            failure: watch::Sender::new(None),
            dismissal: OnceLock::new(),
            positions: Arc::default(),
            voting: Mutex::new(Voting::Suspended),
            is_outdated: AtomicBool::new(false),
            callers: Callers::default(),
            addresses: Addresses::default(),
            stops: Stops::new(),
            certificate_expires_at_ms: AtomicI64::new(0),
            new_broker: watch::Sender::new(None),
            rack: OnceLock::new(),
            broker: Mutex::new(None),
            is_left_out: Arc::default(),
            referral: watch::Sender::new(None),
        })
    }

    /// 16 bytes; `None` until the node founds a cluster or is called by one.
    pub(crate) fn cluster(&self) -> Option<Bytes> {
        self.cluster_id().map(|id| Bytes::copy_from_slice(&id.0))
    }

    pub(crate) fn cluster_id(&self) -> Option<TopicId> {
        *self.cluster.borrow()
    }

    pub(crate) fn watch_cluster(&self) -> watch::Receiver<Option<TopicId>> {
        self.cluster.subscribe()
    }

    /// Binds this node to the cluster. Durable on return.
    ///
    /// # Errors
    /// It belongs to another one, or the store failed.
    pub(crate) fn bind(&self, cluster: &Bytes) -> Result<(), Refusal> {
        let known = match self.cluster() {
            Some(known) => known,
            None if cluster.len() != 16 => return Err(Refusal::Anonymous),
            None => blocking(|| self.store_cluster(cluster)).map_err(|cause| Refusal::Store(cause.to_string()))?,
        };
        if known == *cluster { Ok(()) } else { Err(Refusal::OtherCluster) }
    }

    /// Returns the stored id, which is another one if a concurrent call came first.
    fn store_cluster(&self, cluster: &Bytes) -> io::Result<Bytes> {
        let _binding = self.binding.lock();
        if let Some(known) = self.cluster() {
            return Ok(known);
        }
        let mut batch = Batch::default();
        batch.put(Space::Meta, CLUSTER, cluster.to_vec());
        self.store.write(batch)?;
        self.store.sync()?;
        self.cluster.send_replace(cluster_id(cluster));
        Ok(cluster.clone())
    }

    /// A store from before cluster ids were kept here takes the id in its registries.
    ///
    /// # Errors
    /// The registries are another cluster's, or their id is damaged.
    pub(crate) fn bind_to(&self, cluster_id: &str) -> io::Result<()> {
        let TopicId(bytes) = TopicId::from_base64(cluster_id)
            .ok_or_else(|| codec::invalid(format!("the stored cluster id '{cluster_id}' is damaged")))?;
        self.bind(&Bytes::copy_from_slice(&bytes)).map_err(|cause| codec::invalid(cause.to_string()))
    }

    /// The sender and the receiver, as a call to another coordinator names them.
    pub(crate) fn parties(&self, to: u64, node: &CoordinatorNode) -> RaftParties {
        RaftParties {
            cluster_id: self.cluster().unwrap_or_default(),
            from: self.node_id,
            from_identity: self.identity.clone(),
            from_incarnation: self.incarnation,
            to,
            to_identity: node.identity.clone(),
        }
    }

    /// Whether a call may be answered. `sender` is the node that the membership knows under the sender's id.
    ///
    /// A caller that names this node's data identity has the node in its membership. So a node without a cluster
    /// belongs to the caller's cluster from then on.
    ///
    /// # Errors
    /// See [`Refusal`].
    pub(crate) fn admit(&self, parties: Option<&RaftParties>, sender: Option<&CoordinatorNode>) -> Result<(), Refusal> {
        let parties = parties.ok_or(Refusal::Anonymous)?;
        if let Some(cluster) = cluster_id(&parties.cluster_id).filter(|id| Some(*id) != self.cluster_id()) {
            self.callers.note(Caller::Cluster(cluster));
        }
        if parties.to != self.node_id {
            return Err(Refusal::OtherNode { ours: self.node_id, asked: parties.to });
        }
        if parties.to_identity != self.identity {
            return Err(Refusal::OtherData { node_id: self.node_id });
        }
        self.bind(&parties.cluster_id)?;
        let Some(sender) = sender else { return Ok(()) };
        let mut incarnations = self.incarnations.lock();
        if sender.identity != parties.from_identity {
            // An identity that was a member before has been replaced. An unknown one is a member that was rebuilt while this
            // node was away, and is treated like any member that was added meanwhile.
            let is_replaced = incarnations.contains_key(&parties.from_identity);
            return if is_replaced { Err(Refusal::OtherSender { node_id: parties.from }) } else { Ok(()) };
        }
        let latest = incarnations.entry(sender.identity.clone()).or_default();
        if parties.from_incarnation < *latest {
            return Err(Refusal::Superseded { node_id: parties.from });
        }
        *latest = parties.from_incarnation;
        Ok(())
    }

    pub(crate) fn voting(&self) -> Voting {
        *self.voting.lock()
    }

    pub(crate) fn set_voting(&self, voting: Voting) {
        *self.voting.lock() = voting;
    }

    pub(crate) fn may_vote_for(&self, candidate_log_end: Option<LogId>) -> bool {
        match self.voting() {
            Voting::Suspended => self.positions.log_end().is_none(),
            Voting::From(floor) => candidate_log_end >= Some(floor),
            Voting::Free => true,
        }
    }

    /// Whether this node may start an election. A node that is being rebuilt replays memberships in which its id stands for
    /// the lost data, and its own vote must not count as that data's.
    pub(super) fn may_campaign(&self, membership: &Membership) -> bool {
        self.voting() == Voting::Free && self.is_listed_in(membership)
    }

    pub(crate) fn is_listed_in(&self, membership: &Membership) -> bool {
        membership
            .get_node(&self.node_id)
            .is_some_and(|node| node.identity.is_empty() || node.identity == self.identity)
    }

    /// The node cannot go on with this store, and can with an empty one.
    pub(crate) fn fail_as_outdated(&self, reason: String) {
        self.set_voting(Voting::Suspended);
        self.is_outdated.store(true, Ordering::SeqCst);
        self.fail(reason);
    }

    pub(crate) fn is_outdated(&self) -> bool {
        self.is_outdated.load(Ordering::SeqCst)
    }

    /// Decodes another coordinator's final refusal, and returns it as the reason to fail with.
    pub(crate) fn refused(&self, message: String) -> String {
        if let Some(dismissal) = Dismissal::decode(&message) {
            self.dismissal.get_or_init(|| dismissal);
        }
        message
    }

    /// The node cannot go on, for this reason.
    pub(crate) fn fail(&self, reason: String) {
        self.failure.send_if_modified(|failure| {
            let is_first = failure.is_none();
            if is_first {
                *failure = Some(reason);
            }
            is_first
        });
    }

    /// Returns when the node cannot go on, and why.
    pub(crate) async fn failed(&self) -> String {
        let mut failure = self.failure.subscribe();
        match failure.wait_for(Option::is_some).await.as_deref() {
            Ok(Some(reason)) => reason.clone(),
            // The sender lives as long as this.
            Ok(None) | Err(_) => std::future::pending().await,
        }
    }
}

/// The coordinator id that a store belongs to, if it can be read.
pub fn stored_node_id(store: &dyn KvStore) -> Option<u64> {
    store.value(Space::Meta, NODE_ID).ok()??.try_into().ok().map(u64::from_be_bytes)
}

fn cluster_id(bytes: &[u8]) -> Option<TopicId> {
    bytes.try_into().ok().map(TopicId)
}

const NODE_ID: &[u8] = b"node";
const IDENTITY: &[u8] = b"identity";
const INCARNATION: &[u8] = b"life";
const CLUSTER: &[u8] = b"cluster";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::MemStore;

    fn node(identity: &Bytes) -> CoordinatorNode {
        CoordinatorNode { address: "h:1".into(), identity: identity.clone() }
    }

    fn cluster(byte: u8) -> Bytes {
        vec![byte; 16].into()
    }

    #[test]
    fn a_store_keeps_its_identity_and_counts_its_incarnations() {
        let store = Arc::new(MemStore::new());
        let open = |store: &Arc<MemStore>, id| Identity::claim(Arc::clone(store) as Arc<dyn KvStore>, id);
        let first = open(&store, 1).unwrap();
        first.bind(&cluster(1)).unwrap();
        let cut = Arc::new(store.power_cut());
        let again = open(&cut, 1).unwrap();
        assert_eq!((&again.identity, again.incarnation, again.cluster()), (&first.identity, 2, Some(cluster(1))));
        assert!(matches!(open(&store, 2), Err(CoordinatorError::WrongNode { stored: 1, configured: 2 })));
        let other = open(&Arc::new(MemStore::new()), 1).unwrap();
        assert_ne!(other.identity, first.identity);
    }

    /// Goal: only the intended node answers, and only to a sender with the right identity. Method: change one field at
    /// a time.
    #[test]
    fn a_call_that_does_not_fit_is_refused_for_its_own_reason() {
        let [one, two] = [1, 2].map(|id| Identity::claim(Arc::new(MemStore::new()), id).unwrap());
        two.bind(&cluster(1)).unwrap();
        let good = RaftParties { cluster_id: cluster(1), ..one.parties(2, &node(&two.identity)) };
        let admit = |parties: &RaftParties| two.admit(Some(parties), Some(&node(&one.identity)));
        assert_eq!(admit(&good), Ok(()));
        assert_eq!(two.admit(None, None), Err(Refusal::Anonymous));
        let cases = [
            (RaftParties { to: 3, ..good.clone() }, Refusal::OtherNode { ours: 2, asked: 3 }),
            (RaftParties { to_identity: cluster(9), ..good.clone() }, Refusal::OtherData { node_id: 2 }),
            (RaftParties { to_identity: Bytes::new(), ..good.clone() }, Refusal::OtherData { node_id: 2 }),
            (RaftParties { cluster_id: cluster(2), ..good.clone() }, Refusal::OtherCluster),
        ];
        for (parties, refusal) in cases {
            assert_eq!(admit(&parties), Err(refusal), "{parties:?}");
        }
        assert_eq!(admit(&RaftParties { from_identity: cluster(9), ..good.clone() }), Ok(()), "node 1 was rebuilt");
        assert_eq!(two.admit(Some(&good), Some(&node(&cluster(9)))), Err(Refusal::OtherSender { node_id: 1 }));
        assert_eq!(admit(&RaftParties { from_incarnation: 7, ..good.clone() }), Ok(()));
        assert_eq!(admit(&good), Err(Refusal::Superseded { node_id: 1 }), "a copy of node 1's data was started since");
    }

    #[test]
    fn a_node_joins_the_cluster_that_first_makes_it_a_member() {
        let [one, two] = [1, 2].map(|id| Identity::claim(Arc::new(MemStore::new()), id).unwrap());
        let from = |cluster_id| RaftParties { cluster_id, ..one.parties(2, &node(&two.identity)) };
        assert_eq!(two.admit(Some(&from(Bytes::new())), None), Err(Refusal::Anonymous));
        assert_eq!(two.admit(Some(&from(cluster(1))), None), Ok(()));
        assert_eq!(two.admit(Some(&from(cluster(2))), None), Err(Refusal::OtherCluster));
    }
}
