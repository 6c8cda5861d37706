//! Passes the brokers' security settings to [`crate::registry::admission`].

use std::sync::MutexGuard;

use thalweg_proto::headers::access_of;
use thalweg_proto::v1::KafkaError;
use tonic::Request;

use super::Services;
use crate::registry::admission::AccessReports;

impl Services {
    pub(super) fn access_reports(&self) -> MutexGuard<'_, AccessReports> {
        self.shared.access_reports.lock()
    }

    /// For the request of a new broker, or of its node's coordinator: the node stops if its broker is refused, so no quorum may
    /// depend on it. The caller has confirmed that this node leads.
    pub(super) fn admission_error<T>(&self, request: &Request<T>) -> Option<KafkaError> {
        let machine = self.shared.machine();
        self.access_reports().admit(machine.state(), access_of(request)?).err()
    }
}
