//! The refusals that a node acts on: it restarts, or joins again.
//!
//! Coordinators of release 0.7.0 give these refusals the same codes as others, so each is encoded as a phrase in the message. The phrases
//! must never change; the advice around them may. A role decodes them where the answer arrives.

use std::fmt;
use std::str::FromStr;

use crate::RESTART_AFTER_RECOVERY;

/// Why the coordinators refuse a node. It is displayed as its phrase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dismissal {
    CoordinatorRemoved(u64),
    BrokerRemoved(i32),
    BrokerCertificateRevoked(i32),
    /// The metadata was recovered, and the broker must restart to report its logs.
    Recovered,
}

impl Dismissal {
    /// `None` for any other refusal.
    pub fn decode(message: &str) -> Option<Dismissal> {
        COORDINATOR_REMOVED
            .id_in(message)
            .map(Dismissal::CoordinatorRemoved)
            .or_else(|| BROKER_REMOVED.id_in(message).map(Dismissal::BrokerRemoved))
            .or_else(|| CERTIFICATE_REVOKED.id_in(message).map(Dismissal::BrokerCertificateRevoked))
            .or_else(|| message.contains(RESTART_AFTER_RECOVERY).then_some(Dismissal::Recovered))
    }

    /// Whether a refusal says that the node was removed. A certificate may also be revoked while its broker stays a member.
    pub fn is_removal(message: &str) -> bool {
        match Dismissal::decode(message) {
            Some(Dismissal::CoordinatorRemoved(_) | Dismissal::BrokerRemoved(_)) => true,
            Some(Dismissal::BrokerCertificateRevoked(_)) => message.contains(REVOKED_BY_REMOVAL),
            Some(Dismissal::Recovered) | None => false,
        }
    }
}

impl fmt::Display for Dismissal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Dismissal::CoordinatorRemoved(id) => COORDINATOR_REMOVED.write(f, id),
            Dismissal::BrokerRemoved(id) => BROKER_REMOVED.write(f, id),
            Dismissal::BrokerCertificateRevoked(id) => CERTIFICATE_REVOKED.write(f, id),
            Dismissal::Recovered => f.write_str(RESTART_AFTER_RECOVERY),
        }
    }
}

/// The words around a node's id.
struct Phrase {
    before: &'static str,
    after: &'static str,
}

impl Phrase {
    fn id_in<T: FromStr>(&self, message: &str) -> Option<T> {
        message.split(self.before).skip(1).find_map(|rest| rest.split_once(self.after)?.0.parse().ok())
    }

    fn write(&self, f: &mut fmt::Formatter<'_>, id: &dyn fmt::Display) -> fmt::Result {
        write!(f, "{}{id}{}", self.before, self.after)
    }
}

/// Follows the phrase of [`Dismissal::BrokerCertificateRevoked`].
pub const REVOKED_BY_REMOVAL: &str = "because it was removed";
const COORDINATOR_REMOVED: Phrase = Phrase { before: "coordinator ", after: " was removed" };
const BROKER_REMOVED: Phrase = Phrase { before: "broker ", after: " was in this cluster" };
const CERTIFICATE_REVOKED: Phrase = Phrase { before: "the certificate of broker ", after: " is revoked" };

#[cfg(test)]
mod tests {
    use super::Dismissal::{self, BrokerCertificateRevoked, BrokerRemoved, CoordinatorRemoved, Recovered};

    #[test]
    fn a_phrase_is_decoded_whatever_surrounds_it() {
        for sent in [CoordinatorRemoved(1_003), BrokerRemoved(0), BrokerCertificateRevoked(12), Recovered] {
            assert_eq!(Dismissal::decode(&format!("coordinator 7 tells broker 8: {sent}; advice")), Some(sent));
        }
        for other in ["", "coordinator 3 belongs to data that was removed", "the certificate of admin 3 is revoked"] {
            assert_eq!(Dismissal::decode(other), None, "{other}");
        }
    }
}
