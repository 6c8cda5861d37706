//! Connects the registry's permissions to the broker's authorizer.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Weak};

use thalweg_broker::api::{SchemaAccess, SchemaOperation};
use thalweg_broker::{Groups, Services};
use thalweg_coordinator::Shared;
use thalweg_schema_registry::{Access, Caller, Operation, Unrestricted};

use super::authorizer::LiveBrokers;

/// The source of a node's knowledge of the cluster.
#[derive(Clone)]
pub(super) enum Metadata {
    Broker(Arc<Services>),
    /// On a node without a broker.
    Coordinator(Weak<Shared>),
}

impl Metadata {
    pub(super) fn services(&self) -> Option<&Arc<Services>> {
        if let Metadata::Broker(services) = self { Some(services) } else { None }
    }

    pub(super) fn cluster_id(&self) -> Option<String> {
        match self {
            Metadata::Broker(services) => {
                Some(services.next_image().cluster_id.to_string()).filter(|id| !id.is_empty())
            }
            Metadata::Coordinator(shared) => {
                shared.upgrade().and_then(|shared| shared.machine().state().cluster_id().map(str::to_owned))
            }
        }
    }

    /// `None` on a node with a broker.
    pub(super) fn remote_brokers(&self) -> Option<LiveBrokers> {
        let Metadata::Coordinator(shared) = self else { return None };
        Some(shared.upgrade().map(|shared| LiveBrokers::of(shared.machine().state())).unwrap_or_default())
    }

    /// Whether this node does not know yet if the registry may be open.
    pub(super) fn is_undecided(&self) -> bool {
        self.services().is_some_and(|services| SchemaAccess::is_undecided(services))
    }

    /// `user` is `None` on a console without a login, and `groups` without an access token.
    ///
    /// # Errors
    /// The user may not use the registry at all.
    pub(super) fn console_user(
        &self,
        user: Option<&str>,
        groups: Option<&Groups>,
        host: IpAddr,
    ) -> Result<Caller, String> {
        if self.is_undecided() {
            return Err(STARTING.to_owned());
        }
        let Some(services) = self.services() else { return self.anonymous() };
        let access = match user.zip(groups) {
            Some((user, groups)) => SchemaAccess::of_console_token(Arc::clone(services), user, groups.clone(), host),
            None => SchemaAccess::of_console(Arc::clone(services), user, host)?,
        };
        Ok(Arc::new(ByAcls(access, None)))
    }

    /// The caller on a node whose own settings have no logins or ACLs. Without a broker, the node must also ask the brokers
    /// for their authorizer.
    ///
    /// # Errors
    /// The node has no broker, and the metadata shows that the brokers are secured.
    pub(super) fn anonymous(&self) -> Result<Caller, String> {
        match self {
            Metadata::Coordinator(shared)
                if shared.upgrade().is_none_or(|shared| shared.machine().state().is_secured()) =>
            {
                Err(NEEDS_BROKER.to_owned())
            }
            Metadata::Coordinator(_) | Metadata::Broker(_) => Ok(Arc::new(Unrestricted::default())),
        }
    }
}

/// With the peer of a request to the listener.
pub(super) struct ByAcls(pub SchemaAccess, pub Option<SocketAddr>);

impl Access for ByAcls {
    fn principal(&self) -> &str {
        self.0.principal()
    }

    fn peer(&self) -> Option<SocketAddr> {
        self.1
    }

    fn allows(&self, operation: Operation, subject: Option<&str>) -> bool {
        of_broker(operation).is_some_and(|operation| self.0.allows(operation, subject))
    }

    fn deny(&self, operation: Operation, subject: Option<&str>) -> String {
        of_broker(operation)
            .map_or_else(|| "no permission covers this request".to_owned(), |operation| self.0.deny(operation, subject))
    }
}

/// Has no permission.
pub(super) struct WithoutLogin;

impl Access for WithoutLogin {
    fn principal(&self) -> &str {
        "User:ANONYMOUS"
    }

    fn allows(&self, _: Operation, _: Option<&str>) -> bool {
        false
    }

    fn deny(&self, _: Operation, _: Option<&str>) -> String {
        "log in first".to_owned()
    }
}

fn of_broker(operation: Operation) -> Option<SchemaOperation> {
    match operation {
        Operation::Read => Some(SchemaOperation::Read),
        Operation::Register => Some(SchemaOperation::Register),
        Operation::Delete => Some(SchemaOperation::Delete),
        Operation::Configure => Some(SchemaOperation::Configure),
        _ => None,
    }
}

pub(super) const STARTING: &str = "this node is starting; try again";
pub(super) const NEEDS_BROKER: &str = "this cluster is secured, and a node without a broker cannot check logins; serve and use the schema registry on a broker";
