//! The health documents of the Inspect API. Fields are only ever added, and each has a default.

use serde::{Deserialize, Serialize};

/// The coordinators, as seen from the node that queried them.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct QuorumReport {
    /// The leader, if it responds and a majority of the voters acknowledges it.
    pub leader: Option<u64>,
    /// Voters and learners; empty if no coordinator responded.
    pub members: Vec<MemberHealth>,
    /// The addresses that were queried.
    pub addresses: Vec<String>,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct MemberHealth {
    pub id: u64,
    pub address: String,
    pub is_voter: bool,
    pub state: MemberState,
    /// Raft entries that the leader had when the query began and this member has not applied.
    pub lag_count: u64,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberState {
    Ok,
    /// It lacks entries and makes progress.
    Behind,
    /// It lacks entries and made no progress during the query.
    Stuck,
    /// It responds, but is not part of a working quorum.
    Disconnected,
    /// It responds neither to the query nor to the leader.
    #[default]
    #[serde(other)]
    Unreachable,
}

/// A voting coordinator and its rack.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct VoterRack {
    pub id: u64,
    pub responds: bool,
    pub rack: Option<String>,
}

/// A broker's own state.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct BrokerHealth {
    /// The coordinator that runs in the same process.
    pub coordinator_id: Option<u64>,
    /// Its lease has expired, so it leads no partition.
    pub is_cut_off: bool,
    /// `log.dir.reserve.bytes`.
    pub reserve_bytes: u64,
    /// The resource that it has run out of.
    pub shortage: Option<String>,
    pub strays: Vec<Stray>,
}

/// How far a broker's metadata is behind the coordinators'.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct MetadataLag {
    /// Since the broker heard of the oldest change that it lacks.
    pub lag_ms: u64,
    /// The lag has reached a tenth of `metadata.max.lag.ms`.
    pub is_behind: bool,
    /// The lag has reached `metadata.max.lag.ms`, and the broker serves no client until it has caught up.
    pub has_stopped: bool,
}

/// A partition directory that was set aside.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct Stray {
    pub log_dir: String,
    pub name: String,
    pub size_bytes: u64,
}

impl QuorumReport {
    pub fn voters(&self) -> impl Iterator<Item = &MemberHealth> {
        self.members.iter().filter(|member| member.is_voter)
    }

    /// How many voters a commit needs.
    pub fn majority(&self) -> usize {
        self.voters().count() / 2 + 1
    }

    pub fn member(&self, id: u64) -> Option<&MemberHealth> {
        self.members.iter().find(|member| member.id == id)
    }
}

impl MemberState {
    pub fn name(self) -> &'static str {
        match self {
            MemberState::Ok => "ok",
            MemberState::Behind => "behind",
            MemberState::Stuck => "stuck",
            MemberState::Disconnected => "disconnected",
            MemberState::Unreachable => "unreachable",
        }
    }
}
