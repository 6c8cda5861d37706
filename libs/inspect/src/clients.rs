//! The clients that a broker has seen. Brokers also store this report, so fields are only ever added, and each has a default.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// Which clients to report. The default selects all.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct ClientQuery {
    /// The request is denied unless the caller may see its clients.
    pub topic: Option<String>,
    /// Unless it is empty, only these topics, as far as the caller may see their clients.
    pub among: BTreeSet<String>,
    /// Without `User:`, and cut to [`USER_BYTES_MAX`].
    pub user: Option<String>,
    /// Leaves out what was last seen longer ago.
    pub age_ms_max: Option<i64>,
    /// Only this many entries, those with the highest rates.
    pub entry_count_max: Option<usize>,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct ClientsReport {
    /// The broker's wall clock.
    pub now_ms: i64,
    /// No client of this last span of the broker's running time is missing. At most [`REMEMBERED_MS`].
    pub complete_ms: i64,
    /// That span begins with a loss of entries, and not with the record itself.
    pub has_lost: bool,
    /// All registered brokers, including those that are down. Each has clients that no other knows.
    pub broker_ids: Vec<i32>,
    /// The caller may see only the clients of some topics.
    pub is_restricted: bool,
    pub clients: Vec<SeenClient>,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct SeenClient {
    pub identity: ClientIdentity,
    pub seen: LastSeen,
    pub topics: Vec<TopicUse>,
}

/// Connections that agree in all of this count as one client.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(default)]
pub struct ClientIdentity {
    pub user: String,
    /// Over HTTP, the service in parentheses, such as [`INGEST_CLIENT_ID`].
    pub client_id: String,
    /// Without a port.
    pub address: String,
    /// Its name and version. Empty if the client gives none.
    pub library: String,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct TopicUse {
    pub topic: String,
    pub role: Role,
    pub bytes_per_second: u64,
    /// The periods of the last day, oldest first: how many milliseconds ago each began, and its bytes.
    pub periods: Vec<(i64, u64)>,
    pub seen: LastSeen,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    #[default]
    Reader,
    Writer,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct LastSeen {
    /// By the broker's wall clock, for display.
    pub time_ms: i64,
    /// In the broker's running time, by which entries expire.
    pub age_ms: i64,
}

/// How long a broker remembers a client.
pub const REMEMBERED_MS: i64 = 24 * 3_600_000;
/// Longer names are cut.
pub const USER_BYTES_MAX: usize = 256;
/// Stands for the client id of a sender that posts records over HTTP.
pub const INGEST_CLIENT_ID: &str = "(ingest)";
