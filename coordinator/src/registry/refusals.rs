//! The phrases that start the refusals of a removed node.

use thalweg_proto::dismissal::Dismissal;

pub(crate) fn coordinator_removed(id: u64) -> String {
    Dismissal::CoordinatorRemoved(id).to_string()
}

pub(crate) fn broker_removed(id: i32) -> String {
    Dismissal::BrokerRemoved(id).to_string()
}

pub(crate) fn broker_certificate_revoked(id: i32) -> String {
    Dismissal::BrokerCertificateRevoked(id).to_string()
}
