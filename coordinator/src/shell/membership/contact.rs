//! When the other members last acknowledged this node as their leader.
//!
//! A leader that loses its majority keeps the Raft state `Leader`, so the state alone does not show a working quorum.

use std::collections::BTreeMap;

use openraft::Instant;
use openraft::async_runtime::WatchReceiver;

use crate::shell::raft::proposer::Raft;

/// A snapshot of this node's contact with the other members.
#[derive(Clone, Debug)]
pub struct Contact {
    id: u64,
    voters: Vec<u64>,
    /// Empty unless this node leads; `u64::MAX` for a member that never responded in this term.
    pub(crate) silent_ms: BTreeMap<u64, u64>,
}

impl Contact {
    pub(crate) fn read(raft: &Raft) -> Contact {
        let metrics = raft.metrics();
        let now = metrics.borrow_watched();
        let others = now.heartbeat.iter().flatten().filter(|(id, _)| **id != now.id);
        let silent_ms = others.map(|(id, at)| {
            (*id, at.as_ref().and_then(|at| u64::try_from(at.elapsed().as_millis()).ok()).unwrap_or(u64::MAX))
        });
        Contact {
            id: now.id,
            voters: now.membership_config.membership().voter_ids().collect(),
            silent_ms: silent_ms.collect(),
        }
    }

    pub fn is_only_voter(&self) -> bool {
        self.voters == [self.id]
    }

    /// Voters that have not acknowledged this leader for five seconds; 0 on a node that does not lead.
    pub fn silent_voter_count(&self) -> usize {
        self.voters.iter().filter(|id| self.silent_ms.get(id).is_some_and(|ms| *ms > SILENT_MS_MAX)).count()
    }

    /// Whether this node leads and too many voters are silent for a commit.
    pub fn has_lost_majority(&self) -> bool {
        self.silent_voter_count() * 2 >= self.voters.len().max(1)
    }
}

const SILENT_MS_MAX: u64 = 5_000;
