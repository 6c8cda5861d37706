//! What keeps a running broker from serving. Fields are only ever added, and each has a default.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::limit::LimitReport;

/// A broker answers from memory, so also while it is fenced or its disks hang.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct Obstacles {
    /// The responding broker. Another broker may have taken over the address of a fenced one.
    pub node_id: i32,
    /// The coordinator that runs in the same process.
    pub coordinator_id: Option<u64>,
    /// Where the caller reaches each fenced broker. Metadata leaves them out.
    pub fenced_addresses: BTreeMap<i32, String>,
    pub disks: Vec<DiskDelay>,
    /// The unfenced brokers that it cannot fetch from.
    pub unreached: Vec<i32>,
    pub limits: Vec<ReachedLimit>,
    pub saturated: Vec<Saturated>,
    pub refusals: Vec<RefusedRequests>,
    /// The requests that were served through an old message format. Their cause is `Version`.
    pub conversions: Vec<RefusedRequests>,
    pub slowness: Option<Slowness>,
    /// The excluded brokers that are too far behind this one. `None` from an earlier release, which lets them fall behind.
    pub lagging_brokers: Option<Vec<i32>>,
    /// One for each listener that takes access tokens. `None` from an earlier release, which stores no keys.
    pub token_keys: Option<Vec<TokenKeys>>,
    /// The log directories that stored records in the last 30 s.
    pub writes: Vec<DirWrites>,
    pub usage: LimitReport,
    pub overruled_settings: Vec<OverruledSetting>,
}

/// A property in the broker's file that has no effect, because the cluster has another value.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct OverruledSetting {
    pub property: String,
    pub in_file: String,
    pub in_effect: String,
}

/// A log directory's recent rates.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct DirWrites {
    pub path: String,
    /// What was appended to logs.
    pub stored_bytes_per_second: u64,
    /// What syncs brought to the disk, including the journal.
    pub written_bytes_per_second: u64,
    pub syncs_per_second: u64,
}

/// The state of the keys with which a listener checks access tokens.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct TokenKeys {
    pub listener: String,
    /// The time since the keys were loaded from their source. `None`: the listener has no keys.
    pub age_ms: Option<i64>,
    /// Why the last attempt to load them failed.
    pub failure: Option<String>,
    /// The broker would have them after a restart, even if the provider is down.
    pub outlast_restart: bool,
    /// `None`: the listener reads no groups, or the broker is older than 0.8.0.
    pub groups_claim: Option<GroupsClaim>,
}

/// What a listener has seen of the claim with the groups, since its broker started.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct GroupsClaim {
    pub name: String,
    /// Valid tokens with the claim, even an empty one.
    pub present_count: u64,
    /// Valid tokens without it.
    pub absent_count: u64,
}

/// A directory whose file operations are slow or do not return.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct DiskDelay {
    pub path: String,
    pub operation: String,
    pub waited_ms: u64,
    /// The node has stopped relying on the directory.
    pub is_stuck: bool,
}

/// The coordinators have found that the broker replicates much more slowly than its peers.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct Slowness {
    /// Its time to copy a write when they did.
    pub median_ms: u32,
    pub peers_median_ms: u32,
    /// It is kept from leading, and out of the ISRs that can spare it.
    pub is_excluded: bool,
}

/// A limit that refuses clients now.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct ReachedLimit {
    pub setting: String,
    /// Such as `listener EXTERNAL` or `address 10.0.0.1`; empty for the whole broker.
    pub subject: String,
    /// It also refuses clients that have used none of it.
    pub affects_all: bool,
}

/// The recent refusals with one cause, topic and client.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct RefusedRequests {
    pub cause: RefusalCause,
    /// Empty if they concern no topic.
    pub topic: String,
    pub client: String,
    /// Of the latest refusal, like `age_ms`.
    pub reason: String,
    pub count: u64,
    pub age_ms: u64,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum RefusalCause {
    /// A produced batch breaks a rule of the protocol or of its topic.
    Records,
    /// A producer writes to a topic that a link copies.
    LinkedTopic,
    /// The API or its version is not served.
    Version,
    /// The request cannot be read, or is too large.
    Malformed,
    Denied,
    Login,
    /// A topic could not be created on demand.
    Creation,
    /// Records came over HTTP, and got a status after which log shippers drop them.
    Post,
    /// Records came over HTTP, and got a status after which log shippers try again.
    PostToRetry,
    /// A limit on the topic's prefix is full.
    FullLimit,
    /// Of a later version.
    #[default]
    #[serde(other)]
    Other,
}

/// A resource that work has waited for during most of the last seconds.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct Saturated {
    pub resource: Resource,
    /// Such as a log directory or `broker 2`; empty if the broker has only one such resource.
    pub subject: String,
    /// The heaviest first.
    pub clients: Vec<ClientShare>,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Resource {
    Disk,
    Cpu,
    Logins,
    Replication,
    /// Of a later version.
    #[default]
    #[serde(other)]
    Other,
}

/// A client's part of the recent use of a resource.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct ClientShare {
    pub client: String,
    pub percent: u8,
}

impl Resource {
    pub fn name(self) -> &'static str {
        match self {
            Resource::Disk => "disk",
            Resource::Cpu => "cpu",
            Resource::Logins => "logins",
            Resource::Replication => "replication",
            Resource::Other => "other",
        }
    }
}
