//! Calls from another cluster. They tell a founder that lost its disk from a node that is new (REPLICATION R9).

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use thalweg_model::TopicId;
use thalweg_model::lasting::REMINDER_INTERVAL;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::error;

#[derive(Default)]
pub(crate) struct Callers {
    founding: watch::Sender<Founding>,
    /// The latest one for this node's id.
    pub recall: watch::Sender<Option<Recall>>,
}

/// `Off` -> `Listening` -> `Off` or `Held`. Only a restart leaves `Held`, because the callers may be stopped for a recovery.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Founding {
    #[default]
    Off,
    Listening,
    Held(Caller),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Caller {
    Cluster(TopicId),
    /// A TLS client, on a node without an identity.
    Secured,
}

/// A leader's request that a coordinator returns to its cluster. It proves nothing until that leader confirms it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Recall {
    pub cluster_id: TopicId,
    /// The coordinator that is expected at the address that was called.
    pub coordinator_id: u64,
    pub leader_id: u64,
    /// `host:port`.
    pub leader_address: String,
}

impl Callers {
    pub(crate) fn listen(&self) {
        self.founding.send_replace(Founding::Listening);
    }

    /// Whether this node is a founder that has not founded its cluster.
    pub(crate) fn is_waiting(&self) -> bool {
        *self.founding.borrow() != Founding::Off
    }

    /// Has no effect on a node that has a cluster.
    pub(crate) fn note(&self, caller: Caller) {
        self.leave_listening(Founding::Held(caller));
    }

    /// Returns after `wait` if no cluster has called by then, and otherwise never. `is_private`: the node's gRPC port is.
    pub(crate) async fn until_free_to_found(&self, wait: Duration, is_private: bool) {
        // In steps, so that a pause of this process, in which it hears no call, does not use up the time.
        let mut remaining = wait;
        while !remaining.is_zero() && *self.founding.borrow() == Founding::Listening {
            sleep(remaining.min(LISTENING_STEP)).await;
            remaining = remaining.saturating_sub(LISTENING_STEP);
        }
        self.leave_listening(Founding::Off);
        let Founding::Held(caller) = self.founding.borrow().clone() else { return };
        let (cause, remedy) = match caller {
            Caller::Cluster(id) => (
                format!("nodes of cluster {} call this address", id.to_base64()),
                if is_private {
                    "It has logins and no node identity, so it cannot tell them from strangers. If they are its cluster, start it \
                     with node.authentication=off"
                } else {
                    "It rejoins them once their coordinators have a leader"
                },
            ),
            Caller::Secured => (
                "nodes with certificates call this address".to_owned(),
                "To rejoin them, put their ca.pem and ca.key into node.tls.dir, and start it with its --broker-id",
            ),
        };
        loop {
            error!(
                "this node has no data, and founds no cluster because {cause}. {remedy}; see docs/operate/recovery.md, \"Lost node\". \
                 To found a new cluster here, stop those nodes and start this one again"
            );
            sleep(REMINDER_INTERVAL).await;
        }
    }

    fn leave_listening(&self, next: Founding) {
        self.founding.send_if_modified(|now| {
            let is_listening = *now == Founding::Listening;
            if is_listening {
                *now = next;
            }
            is_listening
        });
    }
}

impl fmt::Display for Recall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Recall { cluster_id, coordinator_id, leader_id, leader_address } = self;
        write!(f, "{} {coordinator_id} {leader_id} {leader_address}", cluster_id.to_base64())
    }
}

impl FromStr for Recall {
    type Err = ();

    fn from_str(text: &str) -> Result<Recall, ()> {
        let mut words = text.split(' ');
        let mut word = || words.next().ok_or(());
        Ok(Recall {
            cluster_id: TopicId::from_base64(word()?).ok_or(())?,
            coordinator_id: word()?.parse().map_err(drop)?,
            leader_id: word()?.parse().map_err(drop)?,
            leader_address: word()?.to_owned(),
        })
    }
}

/// The header of an Identify request that carries a [`Recall`]. Earlier versions ignore it.
pub(crate) const RECALL: &str = "thalweg-recall";
const LISTENING_STEP: Duration = Duration::from_millis(500);
