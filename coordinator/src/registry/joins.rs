//! Whether a broker joined the cluster at another one's address, and so may replace it (REPLICATION R10).

use thalweg_proto::v1::{BrokerRecord, Endpoint, RegisterBrokerRequest};

/// Whether `new` joined at the address of `old`, has stayed there, and `old` has not registered since.
pub(crate) fn has_joined_in_place_of(new: &BrokerRecord, old: &BrokerRecord) -> bool {
    is_same_address(&new.endpoints, &old.endpoints) && joined_epoch(new) > old.epoch
}

/// The `joined_epoch` of a broker that registers again. A change of address ends it: brokers that restart together may swap theirs.
pub(super) fn kept_epoch(stored: &BrokerRecord, request: &RegisterBrokerRequest) -> i64 {
    if is_same_address(&stored.endpoints, &request.endpoints) { joined_epoch(stored) } else { 0 }
}

pub(crate) fn is_same_address(one: &[Endpoint], other: &[Endpoint]) -> bool {
    address(one).eq(address(other))
}

/// A registration from below [`thalweg_proto::LEVEL_OF_JOINS`] shows a join only in the broker's first incarnation.
fn joined_epoch(broker: &BrokerRecord) -> i64 {
    broker.joined_epoch.unwrap_or(if broker.incarnation == 1 { broker.epoch } else { 0 })
}

/// All endpoints of the listener that other brokers use. A single one, such as a container bridge's, may exist on every machine.
fn address(endpoints: &[Endpoint]) -> impl Iterator<Item = (&str, u32)> {
    let first = endpoints.first().map(|endpoint| &endpoint.listener);
    let endpoints = endpoints.iter().filter(move |endpoint| Some(&endpoint.listener) == first);
    endpoints.map(|endpoint| (endpoint.host.as_str(), endpoint.port))
}
