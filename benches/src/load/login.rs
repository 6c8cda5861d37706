//! Connections over SASL_SSL.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Result, ensure};
use rustls::{ClientConfig, ClientConnection};
use thalweg_security::sasl::{ClientExchange, SaslMechanism};
use thalweg_security::{Secret, scram};
use thalweg_wire::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};

use super::Connection;

/// A listener, and how to log in there as [`Login::USER`].
#[derive(Clone, Debug)]
pub struct Login {
    pub address: SocketAddr,
    pub tls: Arc<ClientConfig>,
    pub mechanism: SaslMechanism,
    pub password: Secret,
}

impl Login {
    pub const USER: &str = "bench";

    pub fn connect(&self, buffer_bytes: usize) -> Result<Connection> {
        let session = ClientConnection::new(Arc::clone(&self.tls), self.address.ip().into())?;
        let mut connection = Connection::with(self.address, buffer_bytes, Some(session))?;
        let handshake = connection.call(&SaslHandshakeRequest { mechanism: self.mechanism.to_string() }, 1)?;
        ensure!(handshake.error_code == 0, "{} is not offered", self.mechanism);
        let (mut exchange, first) =
            ClientExchange::start(self.mechanism, Login::USER, &self.password, scram::random_nonce());
        let mut next = Some(first);
        while let Some(token) = next {
            let response = connection.call(&SaslAuthenticateRequest { auth_bytes: token.into() }, 1)?;
            ensure!(response.error_code == 0, "the login failed: {:?}", response.error_message);
            next = exchange.step(&response.auth_bytes)?;
        }
        Ok(connection)
    }
}
