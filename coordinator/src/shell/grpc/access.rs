//! Authorizes gRPC calls: the method before the request is read, and node ids in the handlers.

use std::net::SocketAddr;
use std::sync::Arc;

use thalweg_model::NodeId;
use thalweg_node_tls::{Mode, NodeTls, REVOKED_KEY};
use thalweg_proto::dismissal::{Dismissal, REVOKED_BY_REMOVAL};
use thalweg_security::subject::{Role, Subject};
use tonic::body::Body;
use tonic::codegen::http;
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Status};
use tracing::info;

use super::audit::Refusals;
use super::connections::Connection;
use super::permissions::{self, TOKEN};
use crate::registry::refusals::{broker_certificate_revoked, coordinator_removed};
use crate::registry::revocations;
use crate::registry::state::State;
use crate::shell::raft::state_machine::Shared;

/// The peer of a connection to a node that has an identity. A revocation closes the connection, so this stays true.
pub(crate) struct Caller {
    pub address: SocketAddr,
    pub is_encrypted: bool,
    /// Without its revoked roles. `None` without a certificate.
    pub subject: Option<Subject>,
    pub revoked: Vec<Role>,
    pub tls: Arc<NodeTls>,
    pub refusals: Arc<Refusals>,
}

impl Caller {
    /// `None` for plain text, which reaches a handler only where authentication is off or optional.
    pub(crate) fn of<T>(request: &Request<T>) -> Option<&Arc<Caller>> {
        request.extensions().get::<Connection>()?.caller().filter(|caller| caller.is_encrypted)
    }

    pub(crate) fn roles(&self) -> &[Role] {
        self.subject.as_ref().map_or(&[], |subject| &subject.roles)
    }

    pub(crate) fn is_admin(&self) -> bool {
        self.subject.as_ref().is_some_and(Subject::is_admin)
    }

    pub(crate) fn audit(&self, event: &str, detail: &str) {
        info!(target: "audit", event, principal = self.principal(), peer = %self.address, listener = "gRPC", detail);
    }

    pub(crate) fn audit_denial(&self, cause: &str) {
        self.refusals.log("denied", self.address, self.principal().as_deref(), cause);
    }

    /// An audited PERMISSION_DENIED.
    pub(crate) fn deny(&self, message: String) -> Status {
        self.audit_denial(&message);
        Status::permission_denied(message)
    }

    /// Whether the holder of a revoked certificate is learning of its removal, or may be.
    fn is_routine(&self, refusal: &Status) -> bool {
        match refusal.code() {
            Code::Unavailable => self.tls.has_recent_revocation(),
            _ => refusal.metadata().contains_key(REVOKED_KEY) && Dismissal::is_removal(refusal.message()),
        }
    }

    fn principal(&self) -> Option<String> {
        self.subject.as_ref().map(Subject::to_string)
    }

    fn authorize(&self, path: &str, shared: &Shared) -> Result<(), Status> {
        if !self.is_encrypted && self.tls.mode() == Mode::Optional {
            return Ok(());
        }
        // Newer nodes recognize an older one by this code.
        let allowed = permissions::allowed(path).ok_or_else(|| Status::unimplemented("unknown method"))?;
        let is_allowed = |role: &&Role| permissions::includes(allowed, role);
        if (allowed == TOKEN && self.is_encrypted) || self.roles().iter().any(|role| is_allowed(&role)) {
            if self.is_admin() {
                self.audit("admin", path);
            }
            return Ok(());
        }
        if let Some(role) = self.revoked.iter().find(is_allowed) {
            let enrolled_at_ms = self.subject.as_ref().map_or(0, |subject| subject.enrolled_at_ms);
            return Err(refuse_revoked(role, enrolled_at_ms, shared.machine().state()));
        }
        let needed = permissions::describe(allowed);
        Err(match &self.subject {
            Some(subject) => Status::permission_denied(format!("{path} is for: {needed}; the caller is {subject}")),
            None => Status::unauthenticated(format!("{path} needs TLS and an identity: {needed}")),
        })
    }
}

/// Refuses a call that the permission table does not allow.
pub(super) fn check(request: &http::Request<Body>, shared: &Shared) -> Result<(), Status> {
    match request.extensions().get::<Connection>().map(Connection::caller) {
        Some(Some(caller)) => caller.authorize(request.uri().path(), shared).inspect_err(|status| {
            if caller.is_routine(status) {
                caller.refusals.log_removed(caller.address, caller.principal().as_deref(), status.message());
            } else {
                caller.audit_denial(status.message());
            }
        }),
        Some(None) => Ok(()),
        None => Err(Status::internal("the request has no connection")),
    }
}

/// Denies a request that is made in the name of another broker.
pub(crate) fn require_broker<T>(request: &Request<T>, id: i32) -> Result<(), Status> {
    require(request, &Role::Broker(id))
}

/// Denies a request that is made in the name of another coordinator.
pub(crate) fn require_coordinator<T>(request: &Request<T>, id: u64) -> Result<(), Status> {
    require(request, &Role::Coordinator(id))
}

fn require<T>(request: &Request<T>, role: &Role) -> Result<(), Status> {
    match Caller::of(request).filter(|caller| !caller.roles().contains(role)) {
        Some(caller) => Err(caller.deny(format!("the request names {role}, and the caller's certificate does not"))),
        None => Ok(()),
    }
}

/// A node ends on this refusal, and its exit code depends on the reason.
fn refuse_revoked(role: &Role, enrolled_at_ms: i64, state: &State) -> Status {
    let message = match role {
        // The broker of this process can learn of a revocation first. Until `state` has it, the reason is unknown.
        Role::Broker(_) if !revocations::covers(state, role, enrolled_at_ms) => {
            return Status::unavailable(format!(
                "{role} is refused, and this coordinator has not yet applied the reason"
            ));
        }
        Role::Broker(id) if state.broker(NodeId(*id)).is_none() => format!(
            "{} {REVOKED_BY_REMOVAL}; move its data directory aside and join again",
            broker_certificate_revoked(*id)
        ),
        Role::Broker(id) => format!(
            "{}. If the broker was removed, move its data directory aside and \
             join again; otherwise give it a new certificate with `thalweg security issue`",
            broker_certificate_revoked(*id)
        ),
        Role::Coordinator(id) => format!(
            "{} and its certificate is revoked; start this node without the coordinator role, \
             or move its data directory aside and join again",
            coordinator_removed(*id)
        ),
        Role::Admin(name) => {
            format!("the certificate of admin {name} is revoked; `thalweg security issue` creates a new one")
        }
    };
    let mut status = Status::permission_denied(message);
    status.metadata_mut().insert(REVOKED_KEY, MetadataValue::from_static("1"));
    status
}

#[cfg(test)]
mod tests {
    use thalweg_proto::v1::record::Kind;
    use thalweg_proto::v1::{Record, RevocationRecord};

    use super::{Code, Dismissal, REVOKED_KEY, Role, State, refuse_revoked};

    #[test]
    fn only_a_coordinator_that_has_applied_a_revocation_gives_its_reason() {
        let (mut state, role) = (State::default(), Role::Broker(1));
        // The first is an earlier revocation, of another certificate.
        for enrolled_until_ms in [99, 100] {
            let refusal = refuse_revoked(&role, 100, &state);
            assert_eq!((refusal.code(), Dismissal::decode(refusal.message())), (Code::Unavailable, None));
            assert!(!refusal.metadata().contains_key(REVOKED_KEY));
            let kind = Kind::Revocation(RevocationRecord { role: role.to_string(), enrolled_until_ms });
            state.replay_record(&Record { kind: Some(kind) }).unwrap();
        }
        let refusal = refuse_revoked(&role, 100, &state);
        assert!(refusal.metadata().contains_key(REVOKED_KEY) && Dismissal::is_removal(refusal.message()));
    }
}
