//! gRPC headers that keep a node with its own cluster. Earlier releases ignore them.

/// The user agent of a broker that knows its cluster. It is the one header that a tonic channel adds to every request.
pub fn user_agent(cluster_id: &str) -> String {
    format!("{PRODUCT}{cluster_id}")
}

/// The cluster id in a [`user_agent`].
pub fn cluster_of(user_agent: &str) -> Option<&str> {
    user_agent.split(' ').find_map(|product| product.strip_prefix(PRODUCT))
}

/// The refusal for a broker of another cluster. It contains [`OTHER_CLUSTER`].
pub fn other_cluster(brokers_cluster: &str, cluster: &str) -> String {
    format!(
        "the broker belongs to cluster {brokers_cluster}, {OTHER_CLUSTER} {cluster}; keep the broker's data, and point the \
         broker at its own cluster, or bring the coordinators' data back (docs/operate/recovery.md, \"Lost node\")"
    )
}

/// Part of every refusal for a broker of another cluster, in all releases.
pub const OTHER_CLUSTER: &str = "the coordinators are those of cluster";

/// In the response to a broker's heartbeat: `host:port` of each coordinator, separated by commas.
pub const COORDINATORS: &str = "thalweg-coordinators";

/// In a request to join: `host:port` of the node's roles, separated by commas.
pub const ADDRESSES: &str = "thalweg-addresses";

/// In a broker's registration and heartbeats: `true` or `false`, or [`AUTHORIZER_UNSET`].
#[doc(hidden)]
pub const AUTHORIZER: &str = "thalweg-authorizer";

/// The authorizer is off because no setting names it.
#[doc(hidden)]
pub const AUTHORIZER_UNSET: &str = "unset";

const PRODUCT: &str = "thalweg-cluster/";
