//! The web console and its JSON API (docs/develop/console.md).
//!
//! The console is a Kafka client of its own node. It uses the credentials of the person who logged in, so the brokers
//! authorize and audit every request.

mod assets;
mod call;
mod command_line;
mod error;
pub mod guard;
mod ingest;
mod routes;
mod schemas;
mod sessions;
mod upstream;

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use axum::extract::{ConnectInfo, Request, State};
use axum::http::uri::Scheme;
use axum::http::{Extensions, HeaderMap, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get};
use axum::{Json, Router};
use serde_json::json;
use thalweg_broker::{Broker, Groups};
use thalweg_coordinator::Coordinator;
use thalweg_schema_registry::{Caller, Registry};
use thalweg_world::Clock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use self::call::{Call, Input};
use self::error::{ApiError, Result};
use self::ingest::Intake;
pub use self::ingest::Writes as PostedWrites;
pub use self::schemas::OutsideRegistry;
use self::schemas::Schemas;
use self::sessions::{Link, Sessions, Token};
use self::upstream::{Login, Upstream};

pub struct Settings {
    /// `None`: on if the HTTP address is loopback, or with both HTTPS and a login.
    pub is_enabled: Option<bool>,
    pub http_address: SocketAddr,
    /// Host names that browsers may use, besides localhost and IP addresses.
    pub hosts: Vec<String>,
    /// The name of the Kafka listener to connect to.
    pub listener: Option<String>,
    /// The CA of that listener's certificates.
    pub ca: Option<PathBuf>,
    /// The CA to trust without `ca`; without either, the system's.
    pub default_ca: Option<PathBuf>,
    pub schemas: Option<LocalSchemas>,
    /// Takes the place of the registry in `schemas`, whose permissions still apply.
    pub outside_registry: Option<OutsideRegistry>,
    /// The node's guarded clock. It dates records, because retention would delete them early after a jump of the wall clock.
    pub clock: Clock,
}

/// The node's own schema registry.
pub struct LocalSchemas {
    pub registry: Registry,
    pub caller: CallerOf,
}

/// The permissions of a user at an address. The user is `None` on a console without a login.
/// Only one with an access token has groups. An error for a user means that the user was deleted.
pub type CallerOf =
    Arc<dyn Fn(Option<&str>, Option<&Groups>, IpAddr) -> std::result::Result<Caller, String> + Send + Sync>;

struct Console {
    settings: Arc<Settings>,
    is_loopback: bool,
    upstream: Upstream,
    sessions: Mutex<Sessions>,
    calls: Arc<Semaphore>,
    /// Apart from `calls`, so that failing logins do not delay users who are logged in.
    logins: Arc<Semaphore>,
    intake: Intake,
    stop: CancellationToken,
}

/// # Errors
/// The `[console]` section is not valid.
pub fn router(
    settings: Settings,
    broker: Option<&Broker>,
    coordinator: Option<&Coordinator>,
    posted_writes: PostedWrites,
    stop: CancellationToken,
) -> anyhow::Result<Router> {
    let is_name = |host: &str| host.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
    if let Some(host) = settings.hosts.iter().find(|host| !is_name(host)) {
        anyhow::bail!("console.hosts has '{host}'; give a host name without a scheme, port or wildcard");
    }
    let upstream = match (broker, coordinator) {
        (Some(broker), _) => Upstream::of_broker(&settings, broker)?,
        (None, Some(coordinator)) => Upstream::of_coordinator(coordinator),
        (None, None) => return Ok(Router::new()),
    };
    if broker.is_none() && (settings.listener.is_some() || settings.ca.is_some()) {
        warn!(target: LOG_TARGET, "console.listener and console.ca have no effect on a node without the broker role");
    }
    let is_loopback = settings.http_address.ip().is_loopback();
    if settings.is_enabled == Some(true) && !is_loopback && !upstream.needs_login() {
        warn!(target: LOG_TARGET, address = %settings.http_address, "the console has no login: anyone who reaches it can read and delete records");
    }
    let console = Arc::new(Console {
        settings: Arc::new(settings),
        is_loopback,
        upstream,
        sessions: Mutex::default(),
        calls: Arc::new(Semaphore::new(CALLS_MAX)),
        logins: Arc::new(Semaphore::new(LOGINS_MAX)),
        intake: Intake::new(broker.map(|broker| Arc::clone(broker.services())), posted_writes),
        stop,
    });
    tokio::spawn(Arc::clone(&console).keep_ticking());
    let pages = Router::new().route("/", get(handle)).route("/assets/{*path}", get(handle));
    Ok(pages.route("/api/v1/{*route}", any(handle)).with_state(console))
}

async fn handle(
    State(console): State<Arc<Console>>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    request: Request,
) -> Response {
    let mut response = match request.uri().path().strip_prefix("/api/v1/ingest/").map(str::to_owned) {
        Some(topic) => ingest::respond(console, peer, topic, request).await,
        None => console.respond(peer, request).await.into_response(),
    };
    guard::add_response_headers(response.headers_mut());
    response
}

impl Console {
    /// Returns the caller's name for this machine, and whether it came by HTTPS.
    ///
    /// # Errors
    /// The console is off for this caller, or does not accept that name.
    fn check_reach(&self, headers: &HeaderMap, extensions: &Extensions) -> Result<(String, bool)> {
        let is_https = extensions.get::<Scheme>() == Some(&Scheme::HTTPS);
        let is_local = self.is_loopback && !guard::is_proxied(headers);
        if !self.settings.is_enabled.unwrap_or(is_local || (is_https && self.upstream.needs_login())) {
            let message = "the console is off; read docs/develop/console.md, then start the node with --console on";
            return Err(ApiError::new(StatusCode::NOT_FOUND, message));
        }
        Ok((guard::check_host(headers, &self.settings.hosts, is_https)?, is_https))
    }

    async fn respond(self: Arc<Self>, peer: SocketAddr, request: Request) -> Result<Response> {
        let (headers, needs_login) = (request.headers(), self.upstream.needs_login());
        let (host, is_https) = self.check_reach(headers, request.extensions())?;
        let Some(path) = request.uri().path().strip_prefix("/api/v1/") else {
            return assets::serve(request.uri().path());
        };
        guard::check_origin(headers, is_https)?;
        let (token, login) = self.session_of(peer, headers).await?.unzip();
        let token = token.unwrap_or_default();
        let has_access_token = login.as_ref().map_or(self.access_token(headers).is_some(), |one| one.groups.is_some());
        match (request.method(), path) {
            (&Method::GET, "session") => {
                self.upstream.addresses()?;
                let (user, version) = (login.map(|login| login.user), env!("CARGO_PKG_VERSION"));
                let session = json!({ "needs_login": needs_login, "user": user, "has_access_token": has_access_token, "version": version });
                return Ok(Json(json!({ "data": session })).into_response());
            }
            (&Method::POST, "login") if needs_login => return self.log_in(peer, request).await,
            (&Method::POST, "logout") => {
                self.sessions().end(&token);
                return Ok(Json(json!({ "data": null })).into_response());
            }
            _ if needs_login && login.is_none() => {
                let message = if has_access_token { TOKEN_REFUSED } else { "log in first: POST /api/v1/login" };
                return Err(ApiError::new(StatusCode::UNAUTHORIZED, message));
            }
            _ => {}
        }
        let route = routes::find(request.method(), path)?;
        let has_plan = path == "rebalance/apply";
        let permit = acquire(&self.calls).await?;
        let input = Input::read(request, BODY_BYTES_MAX).await?;
        let call = async move |console: &Console| {
            console.upstream.check_peer(login.as_ref(), peer.ip())?;
            let flags = console.upstream.flags(login.as_ref(), &host)?;
            let idle = console.sessions().take_link(&token);
            let result = async {
                let link = match idle {
                    Some(link) => link,
                    None => Link::new(console.upstream.connect(login.as_ref()).await?),
                };
                if has_plan {
                    // Only a user with rights on the cluster may make the node parse a large document.
                    link.client.admin().explain_any_broker().await?;
                }
                let parameters = input.parse(if has_plan { PLAN_ITEMS_MAX } else { ITEMS_MAX })?;
                let user = login.as_ref().map(|login| login.user.clone());
                let groups = login.as_ref().and_then(|login| login.groups.clone());
                let schemas = Schemas { settings: Arc::clone(&console.settings), user, groups, peer: peer.ip() };
                let mut call = Call { link, parameters, flags, schemas, clock: console.settings.clock.clone() };
                let reply = route.run(&mut call).await;
                console.sessions().return_link(token.clone(), call.link);
                Ok(Json(reply?).into_response())
            };
            result.await.inspect_err(|error: &ApiError| {
                if error.status == StatusCode::UNAUTHORIZED {
                    console.sessions().end(&token);
                }
            })
        };
        self.on_own_thread(permit, call).await
    }

    /// The login of a request with the token of a session, or with a valid access token.
    async fn session_of(&self, peer: SocketAddr, headers: &HeaderMap) -> Result<Option<(Token, Login)>> {
        let own = guard::bearer_token(headers).unwrap_or_default();
        if let Some(login) = self.sessions().find(own, Instant::now()) {
            return Ok(Some((own.to_owned(), login)));
        }

        let Some(token) = self.access_token(headers) else { return Ok(None) };
        let Some(login) = self.upstream.log_in_with_token(peer, token).await? else { return Ok(None) };
        if self.sessions().visit(token, &login, Instant::now()) {
            info!(target: "audit", event = "console_login", principal = format!("User:{}", login.user), %peer);
        }
        Ok(Some((token.to_owned(), login)))
    }

    fn access_token<'a>(&self, headers: &'a HeaderMap) -> Option<&'a str> {
        guard::access_token(headers).filter(|_| self.upstream.takes_tokens())
    }

    async fn log_in(self: Arc<Self>, peer: SocketAddr, request: Request) -> Result<Response> {
        let attempt = self.sessions().begin_login(peer.ip()).ok_or_else(too_many_logins)?;
        let mut parameters = Input::read(request, LOGIN_BYTES_MAX).await?.parse(ITEMS_MAX)?;
        let (user, password) = (parameters.required("user")?, parameters.required("password")?);
        parameters.finish()?;
        let permit = acquire(&self.logins).await?;
        let log_in = async move |console: &Console| {
            let _attempt = attempt;
            let (token, _) = console.start_session(peer, &user, &password).await?;
            Ok(Json(json!({ "data": { "token": token } })).into_response())
        };
        self.on_own_thread(permit, log_in).await
    }

    /// The caller holds a login attempt of `peer` and a permit of `logins`.
    async fn start_session(&self, peer: SocketAddr, user: &str, password: &str) -> Result<(Token, Login)> {
        let principal = format!("User:{user:.64}");
        let (login, client) = self.upstream.log_in(user, password).await.inspect_err(|error| {
            if error.status == StatusCode::UNAUTHORIZED {
                warn!(target: "audit", event = "console_login_failed", principal, %peer);
            }
        })?;
        self.upstream.check_peer(Some(&login), peer.ip())?;
        info!(target: "audit", event = "console_login", principal, %peer);

        let token = self.sessions().start(login.clone(), Instant::now());
        self.sessions().return_link(token.clone(), Link::new(client));
        Ok((token, login))
    }

    /// Planning, decompression and large JSON documents must not block the broker's network threads.
    async fn on_own_thread<T: Send + 'static>(
        self: Arc<Self>,
        permit: OwnedSemaphorePermit,
        work: impl AsyncFnOnce(&Console) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let thread = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            tokio::runtime::Handle::current().block_on(async {
                tokio::select! {
                    biased;
                    () = self.stop.cancelled() => Err(ApiError::unavailable("this node is shutting down")),
                    response = Box::pin(work(&self)) => response,
                    () = tokio::time::sleep(CALL_TIMEOUT) => Err(ApiError::new(
                        StatusCode::GATEWAY_TIMEOUT,
                        "the cluster did not respond within 30 s; a change may still take effect",
                    )),
                }
            })
        });
        thread.await.map_err(|error| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?
    }

    async fn keep_ticking(self: Arc<Self>) {
        while timeout(TICK_INTERVAL, self.stop.cancelled()).await.is_err() {
            self.sessions().expire(Instant::now());
            self.intake.tick(Instant::now());
        }
    }

    fn sessions(&self) -> MutexGuard<'_, Sessions> {
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn acquire(permits: &Arc<Semaphore>) -> Result<OwnedSemaphorePermit> {
    match timeout(QUEUE_TIMEOUT, Arc::clone(permits).acquire_owned()).await {
        Ok(Ok(permit)) => Ok(permit),
        Ok(Err(_)) | Err(_) => Err(ApiError::new(StatusCode::TOO_MANY_REQUESTS, "the console is busy; try again")),
    }
}

fn too_many_logins() -> ApiError {
    ApiError::new(StatusCode::TOO_MANY_REQUESTS, "too many logins from this address are in progress")
}

/// `log.level` filters name it.
const LOG_TARGET: &str = "thalweg::console";
const TOKEN_REFUSED: &str = "the access token has expired or is not accepted; the node's log has the cause";
const CALLS_MAX: usize = 16;
const LOGINS_MAX: usize = 2;
const BODY_BYTES_MAX: usize = 4 << 20;
const ITEMS_MAX: usize = 1_000;
const PLAN_ITEMS_MAX: usize = 300_000;
const LOGIN_BYTES_MAX: usize = 8 << 10;
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const TICK_INTERVAL: Duration = Duration::from_secs(2);
