//! A broker's identity, and whether it reaches the others. Fields are only ever added, and each has a default.

use serde::{Deserialize, Serialize};

/// The identity of the broker on a connection. A fenced broker reports it too.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct BrokerIdentity {
    pub cluster_id: String,
    pub node_id: i32,
}

/// One attempt to reach another broker as its follower would.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct TriedPath {
    pub node_id: i32,
    /// Its candidates, as `host:port`.
    pub addresses: Vec<String>,
    /// `None` if one of them works.
    pub error: Option<String>,
}
