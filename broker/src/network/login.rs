//! Authenticates a connection: the TLS handshake, then SASL (KIP-43, KIP-152), and SASL again for a new session (KIP-368).
//!
//! A login reads the connection's frames itself, so no request but ApiVersions reaches a handler before it succeeds.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_inspect::obstacles::{RefusalCause, Resource};
use thalweg_model::ErrorCode;
use thalweg_security::oauth::{TokenError, TokenRefusal};
use thalweg_security::sasl::{CredentialStore, SaslError, SaslMechanism, ServerExchange, ServerStep};
use thalweg_security::{Secret, scram};
use thalweg_wire::Api;
use thalweg_wire::header::{self, HeaderError};
use thalweg_wire::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use thalweg_world::send::Part;
use thiserror::Error;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::{debug, info, warn};

use super::authenticator::Authenticator;
use super::client_certificate;
use crate::api::caller::Caller;
use crate::api::request::{CloseReason, ConnectionInfo, Reply, RequestContext};
use crate::api::services::Services;
use crate::api::tally::Tally;
use crate::api::{self, dispatch};
use crate::machine::api::authorizer::Groups;
use crate::machine::network::libraries::Library;
use crate::machine::network::password_login::PasswordLogin;
use crate::transport::frame_reader::{Input, InputError};
use crate::transport::request_budget::ByteBudget;
use crate::transport::socket::{ByteSource, Socket, abandoned};
use crate::transport::tls::TlsSession;

/// The result of a login.
pub(super) struct Session {
    pub authenticator: Arc<Authenticator>,
    /// `None`: TLS without a client certificate.
    pub user: Option<String>,
    pub groups: Groups,
    pub mechanism: Option<SaslMechanism>,
    pub expires_at: Option<Instant>,
    /// Set for a stored password, until the connection takes it.
    pub password: Option<PasswordLogin>,
}

/// A login in progress.
pub(super) struct Login<'a> {
    socket: &'a mut Socket,
    input: &'a mut Input,
    /// Receives the client's library.
    library: &'a mut Option<Library>,
    tally: &'a Tally,
    services: &'a Services,
    info: &'a Arc<ConnectionInfo>,
    /// Holds the client's claims, which are unproven until the login succeeds.
    session: Session,
    /// The response to a failed login, which is sent after the delay.
    refusal: Option<Reply>,
    last_frame_at: Instant,
}

/// A request for a new session on an open connection.
pub(super) struct Renewal<'a> {
    pub previous: &'a Session,
    pub handshake: Bytes,
}

/// For the log only.
#[derive(Debug, Error)]
enum LoginError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Input(#[from] InputError),
    #[error(transparent)]
    Sasl(#[from] SaslError),
    #[error(transparent)]
    Token(#[from] TokenRefusal),
    #[error(transparent)]
    Close(#[from] CloseReason),
    #[error("{0} before the login; the client must be configured for SASL")]
    Unexpected(Api),
    #[error("no login within connection.authentication.timeout.ms")]
    TimedOut,
    #[error("the new token has other groups")]
    OtherGroups,
    #[error("{0}")]
    Refused(&'static str),
}

impl<'a> Login<'a> {
    pub(super) fn new(
        authenticator: Arc<Authenticator>,
        socket: &'a mut Socket,
        input: &'a mut Input,
        library: &'a mut Option<Library>,
        tally: &'a Tally,
        services: &'a Services,
        info: &'a Arc<ConnectionInfo>,
    ) -> Login<'a> {
        let session = Session {
            authenticator,
            user: None,
            groups: Groups::default(),
            mechanism: None,
            expires_at: None,
            password: None,
        };
        Login { socket, input, library, tally, services, info, session, refusal: None, last_frame_at: Instant::now() }
    }

    /// Writes the outcome to the audit log. After `None` the connection must end.
    pub(super) async fn run(mut self, renewal: Option<Renewal<'_>>) -> Option<Session> {
        let authenticator = Arc::clone(&self.session.authenticator);
        let settings = &authenticator.settings;
        // A budget of its own, so that strangers take no request memory from users.
        let bytes_max = settings.login_frame_bytes_max;
        let usual_limits = self.input.replace_limits(bytes_max, ByteBudget::new(4 * bytes_max));
        let is_renewal = renewal.is_some();
        let outcome = timeout(settings.login_timeout, self.authenticate(renewal)).await;
        let outcome = outcome.unwrap_or(Err(LoginError::TimedOut));
        if matches!(outcome, Err(LoginError::TimedOut | LoginError::Io(_))) {
            // The credentials were not judged. Clients retry after a disconnect, but not after a refusal.
            self.refusal = None;
        }
        self.report_load();
        self.input.restore_limits(usual_limits);
        match outcome {
            Ok(()) => {
                self.audit(is_renewal, None);
                return Some(self.session);
            }
            // A refusal would stop the client. After a disconnect, it logs in again and gets its new rights.
            Err(cause @ LoginError::OtherGroups) => {
                info!(peer = %self.info.peer, user = self.session.user, %cause, "connection ended at its re-authentication");
            }
            // Such as a load balancer's health check.
            Err(cause) if cause.is_disconnect() && self.session.user.is_none() => {
                debug!(peer = %self.info.peer, %cause, "connection ended before its login");
            }
            // A client that needs one of several connections closes the others. SCRAM has judged no password by then.
            Err(cause)
                if cause.is_disconnect()
                    && !is_renewal
                    && self.session.mechanism.is_some_and(|used| used.name().starts_with("SCRAM")) =>
            {
                debug!(peer = %self.info.peer, %cause, "connection ended during its login");
            }
            Err(cause) => {
                self.audit(is_renewal, Some(&cause));
                if let Some(refusal) = self.refusal.take() {
                    // Counted from the request, so that the delay hides how long the check took.
                    sleep_until(self.last_frame_at + settings.failure_delay).await;
                    let _ = timeout(settings.login_timeout, self.send(refusal)).await;
                } else {
                    // Also lets the client read a TLS alert before the connection is reset.
                    sleep(settings.failure_delay).await;
                }
            }
        }
        None
    }

    async fn authenticate(&mut self, renewal: Option<Renewal<'_>>) -> Result<(), LoginError> {
        if let Some(Renewal { previous, handshake }) = renewal {
            // For the audit log, until the client names a user.
            self.session.user.clone_from(&previous.user);
            return self.sasl(&handshake, Some(previous)).await;
        }
        let authenticator = Arc::clone(&self.session.authenticator);
        let has_sasl = !authenticator.settings.mechanisms.is_empty();
        if let Some(certificates) = &authenticator.certificates {
            let tcp = self.socket.tcp();
            let tls =
                unless_abandoned(tcp, TlsSession::accept(tcp, certificates.current(), &authenticator.pool)).await?;
            let certificate = tls.peer_certificate().filter(|_| !has_sasl);
            self.socket.encrypt(tls);
            if let Some(certificate) = certificate {
                let subject = client_certificate::subject(&certificate);
                self.map_subject(subject.ok_or(LoginError::Refused("the certificate's subject is malformed"))?)?;
            }
        }
        if has_sasl {
            let handshake = self.serve_api_versions().await?;
            self.sasl(&handshake, None).await?;
        }
        Ok(())
    }

    fn map_subject(&mut self, subject: String) -> Result<(), LoginError> {
        let Some(user) = self.session.authenticator.settings.principal_rules.user(&subject) else {
            self.session.user = Some(subject);
            return Err(LoginError::Refused("ssl.principal.mapping.rules gives no name for the certificate's subject"));
        };
        self.session.user = Some(user);
        self.check_user(None)
    }

    /// Returns the first frame that is not ApiVersions.
    async fn serve_api_versions(&mut self) -> Result<Bytes, LoginError> {
        for _ in 0..=API_VERSIONS_MAX {
            let frame = self.next_frame().await?;
            let reply = match header::read_request_header(&frame) {
                Ok((header, _)) if header.api == Api::ApiVersions => {
                    let (cx, body) = self.request(&frame, Api::ApiVersions)?;
                    *self.library = Some(api::api_versions::library(&cx, &body, self.tally));
                    dispatch::answer(self.services, &cx, &body, None).await?
                }
                Err(HeaderError::UnsupportedVersion { api: api @ Api::ApiVersions, correlation_id, .. }) => {
                    let response = api::api_versions::unsupported(correlation_id);
                    Reply::Frame(response.map_err(|source| CloseReason::Unwritable { api, source })?)
                }
                Ok(_) | Err(_) => return Ok(frame),
            };
            self.send(reply).await?;
        }
        Err(LoginError::Refused("too many ApiVersions requests before the login"))
    }

    async fn sasl(&mut self, handshake: &Bytes, previous: Option<&Session>) -> Result<(), LoginError> {
        let (cx, body) = self.request(handshake, Api::SaslHandshake)?;
        let mechanism = self.choose_mechanism(&cx, &body, previous).await?;
        self.services.until_first_user().await;
        let mut exchange = ServerExchange::new(mechanism, scram::random_nonce());
        // The salt that the client was given, if the user exists.
        let mut given_salt = None;
        loop {
            let frame = self.next_frame().await?;
            // After version 0 of the handshake, tokens travel without a request around them.
            let (cx, token) = if cx.version() == 0 { (None, frame) } else { self.unwrap_token(&frame, mechanism)? };
            let image = Arc::clone(&self.services.next_image());
            let users = self.session.authenticator.users.beside(&image, mechanism);
            let step = exchange.step(&token, &users);
            self.session.user = exchange.user().map(str::to_owned);
            let user = exchange.user().unwrap_or_default();
            self.session.password = users.login(user, mechanism);
            if let SaslMechanism::Scram(hash) = mechanism
                && let Some(credential) = users.credential(user, hash)
                && *given_salt.get_or_insert_with(|| credential.salt.clone()) != credential.salt
            {
                // The password may be the same. Clients retry after a disconnect, but not after a refusal.
                self.refusal = None;
                return Err(LoginError::Refused("the password was set during the login"));
            }
            let last_token = match step? {
                ServerStep::Challenge(token) => {
                    self.send_token(cx, token, 0).await?;
                    continue;
                }
                ServerStep::Check(check) => {
                    let Authenticator { users, passwords, pool, .. } = &*self.session.authenticator;
                    let attempt = passwords.attempt(&users.beside(&image, mechanism), user, &token);
                    drop(image);
                    unless_abandoned(self.socket.tcp(), passwords.check(attempt, check, pool)).await??;
                    Vec::new()
                }
                ServerStep::Validate(token) => return self.validate(cx, &token, previous).await,
                ServerStep::Authenticated(token) => token,
            };
            self.check_user(previous)?;
            let lifetime = self.session.authenticator.settings.session_lifetime;
            self.session.expires_at = lifetime.and_then(|lifetime| Instant::now().checked_add(lifetime));
            let lifetime_ms = i64::try_from(lifetime.unwrap_or_default().as_millis()).unwrap_or(i64::MAX);
            return self.send_token(cx, last_token, lifetime_ms).await;
        }
    }

    /// Completes an OAUTHBEARER login. The session ends when the access token is no longer accepted.
    async fn validate(
        &mut self,
        cx: Option<RequestContext>,
        token: &Secret,
        previous: Option<&Session>,
    ) -> Result<(), LoginError> {
        let authenticator = Arc::clone(&self.session.authenticator);
        let validator = authenticator.tokens.as_ref().expect("a listener that offers OAUTHBEARER has a validator");
        let image = Arc::clone(&self.services.next_image());
        let validating = validator.validate(token, &image, &self.services.clock, &authenticator.pool);
        let validated = unless_abandoned(self.socket.tcp(), validating).await?;
        let (grant, groups) = match validated {
            Ok(accepted) => accepted,
            Err(TokenRefusal { error: TokenError::UnknownKey, .. }) if !validator.has_keys() => {
                // Clients retry after a disconnect, but not after a refusal.
                self.refusal = None;
                return Err(LoginError::Refused("the broker has no keys from the JWKS"));
            }
            Err(cause) => {
                // The log gets this cause even if the client never acknowledges it.
                let _ = timeout(ACKNOWLEDGEMENT_TIMEOUT, self.challenge_with_error(cx)).await;
                return Err(cause.into());
            }
        };
        if self.session.user.replace(grant.user.clone()).is_some_and(|claimed| claimed != grant.user) {
            return Err(LoginError::Refused("the authorization identity is not the token's user"));
        }
        self.check_user(previous)?;
        if previous.is_some_and(|previous| previous.groups != groups) {
            return Err(LoginError::OtherGroups);
        }
        self.session.groups = groups;
        let lifetime = grant.lifetime.min(authenticator.settings.session_lifetime.unwrap_or(TOKEN_SESSION_MAX));
        self.session.expires_at = Instant::now().checked_add(lifetime);
        // The client should renew before the token's own expiry. A lifetime of 0 would mean no limit.
        let announced = grant.lifetime.checked_sub(validator.clock_skew()).unwrap_or(lifetime).min(lifetime);
        self.send_token(cx, Vec::new(), i64::try_from(announced.as_millis()).unwrap_or(i64::MAX).max(1)).await
    }

    /// RFC 7628, 3.2.2: the refusal is the response to the client's acknowledgement of this challenge.
    async fn challenge_with_error(&mut self, cx: Option<RequestContext>) -> Result<(), LoginError> {
        let is_wrapped = cx.is_some();
        self.send_token(cx, br#"{"status":"invalid_token"}"#.to_vec(), 0).await?;
        let frame = self.next_frame().await?;
        if is_wrapped {
            self.unwrap_token(&frame, SaslMechanism::OAuthBearer)?;
        }
        Ok(())
    }

    async fn choose_mechanism(
        &mut self,
        cx: &RequestContext,
        body: &Bytes,
        previous: Option<&Session>,
    ) -> Result<SaslMechanism, LoginError> {
        let wanted = cx.decode::<SaslHandshakeRequest>(body)?.mechanism;
        let offered = match previous {
            Some(previous) => previous.mechanism.as_slice(),
            None => self.session.authenticator.settings.mechanisms.as_slice(),
        };
        let chosen = offered.iter().copied().find(|mechanism| mechanism.name() == wanted);
        let code = if chosen.is_some() { ErrorCode::None } else { ErrorCode::UnsupportedSaslMechanism };
        let mechanisms = offered.iter().map(ToString::to_string).collect();
        self.send(cx.encode(SaslHandshakeResponse { error_code: code.code(), mechanisms })?).await?;
        self.session.mechanism = chosen;
        chosen.ok_or(LoginError::Refused("the client's SASL mechanism is not offered on this connection"))
    }

    /// Also prepares the refusal, which is the same for every cause.
    fn unwrap_token(
        &mut self,
        frame: &Bytes,
        mechanism: SaslMechanism,
    ) -> Result<(Option<RequestContext>, Bytes), LoginError> {
        let (cx, body) = self.request(frame, Api::SaslAuthenticate)?;
        let token = cx.decode::<SaslAuthenticateRequest>(&body)?.auth_bytes;
        self.refusal = Some(cx.encode(SaslAuthenticateResponse {
            error_code: ErrorCode::SaslAuthenticationFailed.code(),
            error_message: Some(format!("Authentication failed: invalid credentials with SASL mechanism {mechanism}")),
            ..Default::default()
        })?);
        Ok((Some(cx), token))
    }

    fn check_user(&self, previous: Option<&Session>) -> Result<(), LoginError> {
        // Operators give this name rights for the sake of the private listener.
        if self.session.user.as_deref() == Some(Caller::ANONYMOUS) {
            return Err(LoginError::Refused("the name ANONYMOUS is reserved"));
        }
        if previous.is_some_and(|previous| previous.user != self.session.user) {
            return Err(LoginError::Refused("re-authentication may not change the user"));
        }
        Ok(())
    }

    async fn send_token(
        &mut self,
        cx: Option<RequestContext>,
        token: Vec<u8>,
        lifetime_ms: i64,
    ) -> Result<(), LoginError> {
        self.refusal = None;
        let reply = match cx {
            Some(cx) => cx.encode(SaslAuthenticateResponse {
                auth_bytes: token.into(),
                session_lifetime_ms: lifetime_ms,
                ..Default::default()
            })?,
            None => Reply::Frame([&(token.len() as u32).to_be_bytes()[..], &token[..]].concat().into()),
        };
        Ok(self.send(reply).await?)
    }

    fn request(&self, frame: &Bytes, expected: Api) -> Result<(RequestContext, Bytes), LoginError> {
        // The decoder's error would quote bytes of what may be a password.
        let (header, body) = header::read_request_header(frame)
            .map_err(|_| LoginError::Refused("a malformed or unsupported request before the login"))?;
        if header.api != expected {
            return Err(LoginError::Unexpected(header.api));
        }
        self.services.metrics.count_api(expected);
        Ok((RequestContext { header, connection: Arc::clone(self.info) }, body))
    }

    async fn next_frame(&mut self) -> Result<Bytes, LoginError> {
        let frame = self.input.next(&*self.socket).await?.ok_or(io::Error::from(io::ErrorKind::UnexpectedEof))?;
        self.services.metrics.request_bytes.inc_by(frame.bytes.len() as u64 + 4);
        self.last_frame_at = Instant::now();
        Ok(frame.bytes)
    }

    async fn send(&self, reply: Reply) -> io::Result<()> {
        if let Reply::Frame(frame) = reply {
            let sent = self.socket.send(&[Part::Bytes(frame)]).await?;
            self.services.metrics.response_bytes.inc_by(sent.total_bytes);
        }
        Ok(())
    }

    fn report_load(&self) {
        let saturation = &self.services.saturation;
        if let Some(delay) = self.session.authenticator.pool.backlog() {
            saturation.waited(Resource::Logins, "", delay);
        }
        saturation.used(Resource::Logins, "", 1, || self.info.peer.ip().to_canonical().to_string());
    }

    fn audit(&self, is_renewal: bool, failure: Option<&LoginError>) {
        let principal = Caller::new(self.session.user.as_deref(), true).principal;
        let principal: String = principal.chars().take(LOGGED_CHARS_MAX).collect();
        let mechanism = self.session.mechanism.map(SaslMechanism::name);
        let (peer, listener, metrics) = (self.info.peer, &self.info.listener.name, &self.services.metrics);
        let counter = if failure.is_some() { &metrics.logins_failed } else { &metrics.logins };
        counter.inc();
        if failure.is_some() {
            // Without the user and the cause, which would tell `doctor` whether a user exists.
            let (client, reason) =
                (Caller::new(None, true).client_name("", peer), format!("its login on {listener} failed"));
            self.services.note_refusal(RefusalCause::Login, "", &client, &reason);
        }

        let mut skipped_count = None;
        if failure.is_some() || self.session.user.is_none() {
            let Some(count) = self.session.authenticator.log_limit.admit(self.services.clock.mono()) else { return };
            skipped_count = (count > 0).then_some(count);
        }
        if let Some(cause) = failure {
            warn!(target: "audit", event = "login_failed", principal, %peer, %listener, mechanism, is_renewal, skipped_count, %cause);
        } else {
            let groups = Some(self.session.groups.principals().join(",")).filter(|groups| !groups.is_empty());
            let groups = groups.map(|groups| format!("{groups:.LOGGED_CHARS_MAX$}"));
            info!(target: "audit", event = "login", principal, %peer, %listener, mechanism, is_renewal, skipped_count, groups);
        }
    }
}

impl LoginError {
    fn is_disconnect(&self) -> bool {
        let (LoginError::Io(error) | LoginError::Input(InputError::Io(error))) = self else { return false };
        error.kind() != io::ErrorKind::InvalidData
    }
}

async fn unless_abandoned<T>(tcp: &TcpStream, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::select! {
        biased;
        outcome = work => outcome,
        () = abandoned(tcp) => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the client left while its login waited")),
    }
}

/// A client needs two if it starts with a version that is too new.
const API_VERSIONS_MAX: usize = 4;
const ACKNOWLEDGEMENT_TIMEOUT: Duration = Duration::from_secs(4);
/// Clients overflow on lifetimes of centuries.
const TOKEN_SESSION_MAX: Duration = Duration::from_secs(7 * 24 * 3_600);
const LOGGED_CHARS_MAX: usize = 512;
