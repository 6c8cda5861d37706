//! Sends one request, over HTTP or to a registry in this process.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{HeaderValue, Method, Request, StatusCode, header};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use thalweg_security::Secret;
use thalweg_security::http::{Client, Credentials, Error, ErrorKind, Reply, Settings, Trust};
use thalweg_security::oauth::TokenSource;
use tower::ServiceExt;
use url::Url;

use crate::Caller;

#[derive(Clone)]
#[non_exhaustive]
pub struct Options {
    /// The user and password for basic authentication.
    pub login: Option<(String, Secret)>,
    /// For bearer authentication, if there is no `login`.
    pub tokens: Option<TokenSource>,
    /// `None` trusts the system's CAs.
    pub tls: Option<Arc<rustls::ClientConfig>>,
    pub timeout: Duration,
}

impl Default for Options {
    fn default() -> Options {
        Options { login: None, tokens: None, tls: None, timeout: Duration::from_secs(30) }
    }
}

#[derive(Clone)]
pub(super) enum Transport {
    Http(Arc<Remote>),
    Local { router: Router, caller: Caller },
}

pub(super) struct Remote {
    client: Client,
    options: Options,
}

impl Transport {
    pub(super) fn http(options: Options) -> Transport {
        let trust = options.tls.clone().map_or_else(Trust::system, Trust::of_config);
        let settings = Settings { connect_timeout: options.timeout.min(CONNECT_TIMEOUT), ..Settings::new(trust) };
        Transport::Http(Arc::new(Remote { client: Client::new(settings), options }))
    }

    /// # Errors
    /// The cause, if no whole response came.
    pub(super) async fn send(&self, method: Method, url: Url, body: Option<String>) -> Result<Reply, Error> {
        let target = match self {
            Transport::Http(_) => &url[..url::Position::AfterQuery],
            Transport::Local { .. } => &url[url::Position::BeforePath..],
        };
        let mut request = Request::builder().method(method).uri(target);
        if body.is_some() {
            request = request.header(header::CONTENT_TYPE, MEDIA_TYPE);
        }
        let body = body.unwrap_or_default();

        match self {
            Transport::Http(remote) => {
                let request = request.header(header::ACCEPT, MEDIA_TYPE).header(ACCEPT_UNKNOWN, "true");
                remote.send(request.body(body).map_err(invalid)?).await
            }
            Transport::Local { router, caller } => {
                let request = request.extension(Arc::clone(caller)).body(Body::from(body)).map_err(invalid)?;
                let Ok(response) = router.clone().oneshot(request).await;
                let status = response.status();
                let body = to_bytes(response.into_body(), RESPONSE_BYTES_MAX).await.map_err(invalid)?;
                Ok(Reply { status, body: body.into(), credentials: Credentials::default() })
            }
        }
    }
}

impl Remote {
    async fn send(&self, request: Request<String>) -> Result<Reply, Error> {
        match (&self.options.login, &self.options.tokens) {
            (Some((user, password)), _) => {
                let pair = STANDARD.encode(format!("{user}:{}", password.expose()));
                self.attempt(request, Some(format!("Basic {pair}"))).await
            }
            (None, Some(tokens)) => self.send_with_token(request, tokens).await,
            (None, None) => self.attempt(request, None).await,
        }
    }

    /// Repeats the request once with another token, because a server can refuse one before its end.
    async fn send_with_token(&self, request: Request<String>, tokens: &TokenSource) -> Result<Reply, Error> {
        let bearer = |token: &Secret| Some(format!("Bearer {}", token.expose()));
        let token = next_token(tokens.clone(), None).await?;
        let reply = self.attempt(request.clone(), bearer(&token)).await?;
        if reply.status != StatusCode::UNAUTHORIZED {
            return Ok(reply);
        }
        let token = next_token(tokens.clone(), Some(token)).await?;
        self.attempt(request, bearer(&token)).await
    }

    async fn attempt(&self, mut request: Request<String>, authorization: Option<String>) -> Result<Reply, Error> {
        if let Some(authorization) = authorization {
            request.headers_mut().insert(header::AUTHORIZATION, HeaderValue::try_from(authorization).map_err(invalid)?);
        }
        let limit = self.options.timeout;
        let reply = tokio::time::timeout(limit, self.client.fetch(request, limit, RESPONSE_BYTES_MAX)).await;
        reply.map_err(|_| {
            Error::new(ErrorKind::Stalled, format!("the request timed out after {:.0} s", limit.as_secs_f64()))
        })?
    }
}

async fn next_token(tokens: TokenSource, refused: Option<Secret>) -> Result<Secret, Error> {
    let fetched = tokio::task::spawn_blocking(move || {
        if let Some(refused) = &refused {
            tokens.discard(refused);
        }
        tokens.token()
    });
    fetched.await.map_err(invalid)?.map_err(|cause| Error::new(ErrorKind::Connect, cause))
}

fn invalid(cause: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::Invalid, cause)
}

const ACCEPT_UNKNOWN: &str = "confluent-accept-unknown-properties";
const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: usize = 128 << 20;
