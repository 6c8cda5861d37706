//! Reads the headers that [`crate::registry::admission`] decides on.

use std::sync::{MutexGuard, PoisonError};

use thalweg_proto::headers;
use thalweg_proto::v1::{KafkaError, RegisterBrokerRequest};
use tonic::Request;

use super::Services;
use crate::registry::admission::{AuthorizerReports, UnconfiguredBroker, has_plaintext};
use crate::shell::membership::formation::UNCONFIGURED_BROKER_HEADER;

impl Services {
    pub(super) fn authorizers(&self) -> MutexGuard<'_, AuthorizerReports> {
        self.shared.authorizers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The caller has confirmed that this node leads.
    pub(super) fn admission_error(&self, broker: UnconfiguredBroker) -> Option<KafkaError> {
        let machine = self.shared.machine();
        self.authorizers().admit(machine.state(), broker).err()
    }

    /// For a coordinator's request to join. Its node stops if the broker is refused, so no quorum may depend on it.
    pub(super) fn node_admission_error<T>(&self, request: &Request<T>) -> Option<KafkaError> {
        let has_plaintext = request.metadata().get(UNCONFIGURED_BROKER_HEADER)? == "plaintext";
        self.admission_error(UnconfiguredBroker { has_plaintext })
    }
}

/// `None` for a restart, so that a rolling restart can turn the authorizer on or off.
pub(super) fn unconfigured_broker(request: &Request<RegisterBrokerRequest>) -> Option<UnconfiguredBroker> {
    let is_unset = request.metadata().get(headers::AUTHORIZER)? == headers::AUTHORIZER_UNSET;
    let RegisterBrokerRequest { cluster_id, endpoints, .. } = request.get_ref();
    (is_unset && cluster_id.is_empty()).then(|| UnconfiguredBroker { has_plaintext: has_plaintext(endpoints) })
}

/// `None` from a release that does not report it.
pub(super) fn has_authorizer<T>(request: &Request<T>) -> Option<bool> {
    request.metadata().get(headers::AUTHORIZER).map(|value| value == "true")
}
