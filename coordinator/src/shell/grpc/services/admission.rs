//! Passes the brokers' security settings to [`crate::registry::admission`].

use parking_lot::MutexGuard;
use thalweg_model::ErrorCode;
use thalweg_proto::headers::access_of;
use thalweg_proto::v1::{BrokerAccess, KafkaError};
use tonic::Request;

use super::Services;
use crate::registry::admission::{AccessReports, node_choice};
use crate::registry::error;
use crate::shell::grpc::access::Caller;
use crate::shell::grpc::private;

impl Services {
    pub(super) fn access_reports(&self) -> MutexGuard<'_, AccessReports> {
        self.shared.access_reports.lock()
    }

    /// For the request of a new broker, or of its node's coordinator: the node stops if its broker is refused, so no quorum may
    /// depend on it. The caller has confirmed that this node leads.
    pub(super) fn admission_error<T>(&self, request: &Request<T>) -> Option<KafkaError> {
        let access = access_of(request)?;
        self.node_choice_error(access).or_else(|| {
            let machine = self.shared.machine();
            self.access_reports().admit(machine.state(), access).err()
        })
    }

    /// For every registration, because a restart can add logins or drop `node.authentication`.
    pub(super) fn node_choice_error(&self, access: BrokerAccess) -> Option<KafkaError> {
        if self.is_private && !access.is_private {
            return Some(error(ErrorCode::InvalidRegistration, private::takes_no_nodes()));
        }
        node_choice::check_broker(self.shared.machine().state(), access).err()
    }

    /// Why the cluster may not rise to `level` yet.
    pub(super) fn node_choice_demand<T>(&self, request: &Request<T>, level: u32) -> Option<String> {
        let machine = self.shared.machine();
        node_choice::demand(machine.state(), &self.access_reports(), level, Caller::of(request).is_some())
    }
}
