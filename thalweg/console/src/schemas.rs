//! The schema registry as one user sees it: the node's own, or an outside one under the same rules for subjects.

use std::net::IpAddr;
use std::sync::Arc;

use axum::http::StatusCode;
use thalweg_broker::Groups;
use thalweg_schema_registry::client::{Client, Resolver};
use thalweg_schema_registry::{Caller, Operation};

use super::Settings;
use super::error::{ApiError, Result};
use super::sessions::Link;

pub struct OutsideRegistry {
    pub url: String,
    /// Has the console's login, which is the same for all users.
    pub client: Client,
}

/// Sends no request by itself, so the node's registry stays unloaded until a call needs a schema.
pub(crate) struct Schemas {
    pub settings: Arc<Settings>,
    pub user: Option<String>,
    /// `None` without an access token.
    pub groups: Option<Groups>,
    pub peer: IpAddr,
}

impl Schemas {
    /// # Errors
    /// The user may not read `subject`. An outside registry does not know the user, so the console must check.
    pub(crate) fn client_for(&self, subject: &str) -> Result<Client> {
        self.client_to(Operation::Read, subject)
    }

    /// # Errors
    /// The user may not register, or the registry is an outside one, whose login the operator gave only for reading.
    pub(crate) fn client_to_register(&self, subject: &str) -> Result<Client> {
        if self.settings.outside_registry.is_some() {
            return Err(ApiError::invalid(
                "the console only reads an outside schema registry; register the schema there, with your own login",
            ));
        }
        self.client_to(Operation::Register, subject)
    }

    fn client_to(&self, operation: Operation, subject: &str) -> Result<Client> {
        let (client, caller) = self.open()?;
        if !caller.allows(operation, Some(subject)) {
            return Err(ApiError::forbidden(caller.deny(operation, Some(subject))));
        }
        Ok(client)
    }

    /// The client, and a test of whether the user may read a subject.
    pub(crate) fn client_with_filter(&self) -> Result<(Client, impl Fn(&str) -> bool + use<>)> {
        let (client, caller) = self.open()?;
        Ok((client, move |subject: &str| caller.allows(Operation::Read, Some(subject))))
    }

    /// Kept with `link`, which belongs to one user. Without a login, users differ only by their address.
    pub(crate) fn resolver(&self, link: &mut Link) -> Result<Arc<Resolver>> {
        if let Some((_, resolver)) = link.resolver.as_ref().filter(|(peer, _)| *peer == self.peer) {
            return Ok(Arc::clone(resolver));
        }
        let client = match &self.settings.outside_registry {
            Some(outside) => outside.client.clone(),
            None => self.open()?.0,
        };
        let resolver = Arc::new(Resolver::new(client));
        link.resolver = Some((self.peer, Arc::clone(&resolver)));
        Ok(resolver)
    }

    /// For the equivalent commands. `None` for the node's own registry.
    pub(crate) fn url(&self) -> Option<&str> {
        self.settings.outside_registry.as_ref().map(|outside| outside.url.as_str())
    }

    fn open(&self) -> Result<(Client, Caller)> {
        let local = self.settings.schemas.as_ref();
        let local =
            local.ok_or_else(|| ApiError::unavailable("this node has no schemas; open the console of a broker"))?;
        let status = if self.user.is_some() { StatusCode::UNAUTHORIZED } else { StatusCode::SERVICE_UNAVAILABLE };
        let caller = (local.caller)(self.user.as_deref(), self.groups.as_ref(), self.peer)
            .map_err(|reason| ApiError::new(status, reason))?;
        let client = match &self.settings.outside_registry {
            Some(outside) => outside.client.clone(),
            None => Client::local(&local.registry, Arc::clone(&caller)),
        };
        Ok((client, caller))
    }
}
