//! Authenticates the requests of the schema registry's listener as the HTTP port does.

use std::net::SocketAddr;
use std::sync::Arc;

use thalweg_security::tls::{ServerFiles, TlsError};

use super::http_gate::{HttpGate, HttpLogin};
use crate::api::SchemaAccess;
use crate::api::services::Services;
use crate::config::Properties;
use crate::machine::api::authorizer::Groups;

pub struct SchemaGate {
    services: Arc<Services>,
    http: Arc<HttpGate>,
}

impl SchemaGate {
    /// As [`HttpGate::new`], with the registry's name in the audit log.
    ///
    /// # Errors
    /// The TLS files cannot be used.
    pub fn http_gate(
        properties: &Properties,
        files: ServerFiles,
        services: Option<Arc<Services>>,
    ) -> Result<HttpGate, TlsError> {
        Ok(HttpGate::new(properties, files, services)?.named(SchemaAccess::LISTENER))
    }

    pub fn new(services: Arc<Services>, http: Arc<HttpGate>) -> SchemaGate {
        SchemaGate { services, http }
    }

    /// False until the broker has received the users and ACLs, and knows whether it must enforce them.
    pub fn is_ready(&self) -> bool {
        self.services.next_image().level() > 0 && !SchemaAccess::is_undecided(&self.services)
    }

    /// A failure is audited and delayed.
    pub async fn log_in(&self, peer: SocketAddr, login: HttpLogin) -> Option<SchemaAccess> {
        let principal = self.http.log_in(peer, login).await?;
        Some(SchemaAccess::new(Arc::clone(&self.services), principal, Groups::default(), peer.ip()))
    }

    /// As [`SchemaGate::log_in`], with the rules and keys of the first listener that offers OAUTHBEARER.
    pub async fn log_in_with_token(&self, peer: SocketAddr, token: &str) -> Option<SchemaAccess> {
        let (principal, groups) = self.http.log_in_with_token(peer, token).await?;
        Some(SchemaAccess::new(Arc::clone(&self.services), principal, groups, peer.ip()))
    }
}
