//! gRPC headers that keep a node with its own cluster. Earlier releases ignore them.

use prost::Message;
use tonic::Request;
use tonic::metadata::MetadataValue;

use crate::v1::BrokerAccess;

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

/// A request with the security settings of the node's broker: a registration, a log report, or a coordinator's request to join.
pub fn with_access<T>(message: T, access: Option<BrokerAccess>) -> Request<T> {
    let mut request = Request::new(message);
    if let Some(access) = access {
        request.metadata_mut().insert_bin(ACCESS, MetadataValue::from_bytes(&access.encode_length_delimited_to_vec()));
    }
    request
}

/// Reads the header of [`with_access`].
pub fn access_of<T>(request: &Request<T>) -> Option<BrokerAccess> {
    BrokerAccess::decode_length_delimited(request.metadata().get_bin(ACCESS)?.to_bytes().ok()?).ok()
}

/// The length prefix keeps the value from being empty.
const ACCESS: &str = "thalweg-access-bin";
const PRODUCT: &str = "thalweg-cluster/";
