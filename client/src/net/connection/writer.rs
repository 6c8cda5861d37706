//! Writes a connection's requests. It also logs in, because no other request may be written during a login.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use thalweg_model::ErrorCode;
use thalweg_security::Secret;
use thalweg_security::oauth::TokenSource;
use thalweg_security::sasl::{ClientExchange, SaslMechanism};
use thalweg_security::scram::random_nonce;
use thalweg_wire::codec::Request;
use thalweg_wire::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use tokio::io::AsyncWriteExt;
use tokio::sync::{mpsc, oneshot};

use super::{
    Completion, Outgoing, Pending, Waiting, close, decode, disconnected, encode, lock, throttled_until,
    timeout_unthrottled,
};
use crate::cause::{ConnectionError, ConnectionFault};
use crate::error::{ClientError, Result};
use crate::net::stream::WriteHalf;
use crate::security::SaslCredentials;

pub(super) struct Writer {
    pub stream: WriteHalf,
    pub pending: Arc<Mutex<Pending>>,
    pub address: String,
    pub client_id: String,
    /// Limits each login.
    pub request_timeout: Duration,
}

impl Writer {
    /// Runs until the connection closes.
    pub(super) async fn run(mut self, mut queue: mpsc::Receiver<Outgoing>, sasl: Option<SaslCredentials>) {
        let mut login_at = Some(Instant::now());
        while let Some(outgoing) = queue.recv().await {
            while let Some(end) = throttled_until(&self.pending).filter(|end| *end > tokio::time::Instant::now()) {
                tokio::time::sleep_until(end).await;
            }
            if let Some(credentials) = &sasl
                && login_at.is_some_and(|at| at <= Instant::now())
            {
                let after = self.request_timeout;
                let timed_out = ClientError::TimedOut { what: "the login", address: self.address.clone(), after };
                let pending = Arc::clone(&self.pending);
                match timeout_unthrottled(&pending, after, self.log_in(credentials)).await.unwrap_or(Err(timed_out)) {
                    Ok(next) => login_at = next,
                    Err(error) => {
                        // Replaces the disconnect that follows a refusal, which the reader may have seen first.
                        lock(&self.pending).closed = Some(error.clone());
                        return close(&self.pending, error);
                    }
                }
            }
            if let Err(error) = self.write(outgoing).await {
                return close(&self.pending, error);
            }
        }
    }

    /// Returns when the next login is due.
    async fn log_in(&mut self, credentials: &SaslCredentials) -> Result<Option<Instant>> {
        let (mechanism, user, password) = match credentials {
            SaslCredentials::Password { mechanism, user, password } => (*mechanism, user.as_str(), password.clone()),
            SaslCredentials::Token(source) => {
                (SaslMechanism::OAuthBearer, "the token's user", access_token(source.clone(), &self.address).await?)
            }
        };
        let subject = format!("login of {user} at {}", self.address);
        let handshake = self.call(&SaslHandshakeRequest { mechanism: mechanism.to_string() }).await?;
        let offered = match handshake.mechanisms.as_slice() {
            [] => "this listener does not use SASL".to_owned(),
            names => format!("this listener offers {}", names.join(", ")),
        };
        ClientError::check(handshake.error_code, || subject.clone(), Some(offered))?;
        let (mut exchange, mut token) = ClientExchange::start(mechanism, user, &password, random_nonce());
        loop {
            let sent_at = Instant::now();
            let response = self.call(&SaslAuthenticateRequest { auth_bytes: token.into() }).await?;
            ClientError::check(response.error_code, || subject.clone(), response.error_message)?;
            let challenge = response.auth_bytes;
            let hashing = tokio::task::spawn_blocking(move || (exchange.step(&challenge), exchange));
            match hashing.await.map_err(|_| ClientError::Closed)? {
                (Ok(Some(next)), continued) => (token, exchange) = (next, continued),
                (Ok(None), _) => {
                    // Early, because the broker may read a request long after it was written.
                    let lifetime_ms = u64::try_from(response.session_lifetime_ms).ok().filter(|ms| *ms > 0);
                    return Ok(lifetime_ms.and_then(|ms| sent_at.checked_add(Duration::from_millis(ms / 2))));
                }
                (Err(cause), _) => {
                    let code = ErrorCode::SaslAuthenticationFailed;
                    return Err(ClientError::Broker { code, subject, detail: Some(cause.to_string()) });
                }
            }
        }
    }

    async fn call<R: Request>(&mut self, request: &R) -> Result<R::Response> {
        let (version, correlation_id) = (SASL_VERSION, i32::MAX);
        let frame = encode(request, version, correlation_id, &self.client_id, 0)?;
        let (reply, response) = oneshot::channel();
        let (queued_at, timeout) = (tokio::time::Instant::now(), self.request_timeout);
        let waiting = Waiting { correlation_id, key: R::API, version, reply, queued_at, timeout, _permit: None };
        self.write(Outgoing { frame, completion: Completion::Answered(waiting) }).await?;
        let body = response.await.map_err(|_| disconnected(&self.address, ConnectionError::closed_here()))??;
        decode(&body, version, R::API.name(), &self.address)
    }

    async fn write(&mut self, Outgoing { frame, completion }: Outgoing) -> Result<()> {
        let written = {
            let mut pending = lock(&self.pending);
            if let Some(error) = &pending.closed {
                return Err(error.clone());
            }
            match completion {
                // Before the bytes leave, for the answer may be faster than we are.
                Completion::Answered(waiting) => {
                    pending.waiting.push_back(waiting);
                    None
                }
                Completion::Written(reply) => Some(reply),
            }
        };

        let broken = |error: std::io::Error| disconnected(&self.address, ConnectionError::of_io(&error));
        self.stream.write_all(&frame).await.map_err(broken)?;
        self.stream.flush().await.map_err(broken)?;
        if let Some(reply) = written {
            // The producer may have gone.
            let _ = reply.send(());
        }
        Ok(())
    }
}

async fn access_token(source: TokenSource, address: &str) -> Result<Secret> {
    let token = tokio::task::spawn_blocking(move || source.token()).await.map_err(|_| ClientError::Closed)?;
    token.map_err(|error| {
        let message = format!("no access token from {error}");
        if error.is_transient {
            return disconnected(address, ConnectionError::new(ConnectionFault::NoToken, message));
        }
        let code = ErrorCode::SaslAuthenticationFailed;
        ClientError::Broker { code, subject: format!("login at {address}"), detail: Some(message) }
    })
}

/// Of both SASL APIs. The first login precedes the negotiation of versions.
const SASL_VERSION: i16 = 1;
