//! The authenticated identity behind a request.

use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_model::NodeId;

use super::request::RequestContext;
use super::tally::Tally;
use crate::machine::api::authorizer::Groups;
use crate::machine::network::heartbeats::Heartbeats;
use crate::machine::network::libraries::Library;
use crate::machine::network::reading::Reading;

/// Fixed while the connection lasts.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    /// As ACLs name it: `User:alice`.
    pub principal: String,
    pub groups: Groups,
    /// The listener's protocol is not PLAINTEXT.
    pub is_secured: bool,
    /// The broker whose node certificate the connection has.
    pub broker: Option<NodeId>,
    /// The group members on the connection. Handlers record them, and the connection reports them when it ends.
    pub heartbeats: Arc<Mutex<Heartbeats>>,
    /// The connection sets it at each ApiVersions request.
    pub library: Arc<Mutex<Library>>,
    pub reading: Arc<Mutex<Reading>>,
    pub tally: Arc<Tally>,
}

tokio::task_local! {
    // Not a field of `RequestContext` or `ConnectionInfo`, because programs outside this crate build those by literal.
    static CALLER: Arc<Caller>;
}

impl Caller {
    /// The user of a connection without a login or client certificate.
    pub(crate) const ANONYMOUS: &str = "ANONYMOUS";

    pub(crate) fn new(user: Option<&str>, is_secured: bool) -> Caller {
        let principal = format!("User:{}", user.unwrap_or(Caller::ANONYMOUS));
        Caller {
            principal,
            groups: Groups::default(),
            is_secured,
            broker: None,
            heartbeats: Arc::default(),
            library: Arc::default(),
            reading: Arc::default(),
            tally: Arc::default(),
        }
    }

    pub(crate) fn of_broker(id: NodeId) -> Caller {
        Caller { principal: format!("Broker:{id}"), broker: Some(id), ..Caller::new(None, true) }
    }

    /// How reports of saturation and refusals name a client of this caller.
    pub(crate) fn client_name(&self, client_id: &str, peer: SocketAddr) -> String {
        let (id, address) = (if client_id.is_empty() { "a client" } else { client_id }, peer.ip().to_canonical());
        match self.principal.strip_prefix("User:") {
            Some(Caller::ANONYMOUS) => format!("{id:.64} at {address}"),
            Some(_) | None => format!("{id:.64} at {address} as {}", self.principal),
        }
    }

    /// Attributes the requests that `future` handles to this caller.
    pub(crate) fn scope<F: Future>(self, future: F) -> impl Future<Output = F::Output> {
        CALLER.scope(Arc::new(self), future)
    }
}

impl RequestContext {
    /// Call it in the connection's task. Elsewhere the result is an anonymous client of a secured listener.
    pub(crate) fn caller(&self) -> Arc<Caller> {
        CALLER.try_with(Arc::clone).unwrap_or_else(|_| Arc::new(Caller::new(None, true)))
    }

    /// Call it in the connection's task.
    pub(crate) fn client_name(&self) -> String {
        self.caller().client_name(self.client_id(), self.connection.peer)
    }
}
