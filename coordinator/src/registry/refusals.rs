//! The phrases that start the refusals of a removed node.
//!
//! Released coordinators give these refusals the same codes as others, so a node recognizes them by these phrases. The phrases
//! must never change; the advice after them may.

pub fn coordinator_removed(id: u64) -> String {
    format!("coordinator {id} was removed")
}

pub fn broker_removed(id: i32) -> String {
    format!("broker {id} was in this cluster")
}

pub fn broker_certificate_revoked(id: i32) -> String {
    format!("the certificate of broker {id} is revoked")
}
