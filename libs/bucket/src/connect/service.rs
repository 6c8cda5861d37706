//! Sends the requests of `object_store`. It repeats quiet reads, and adapts the responses that the crate handles badly.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::StreamExt;
use http::header::USER_AGENT;
use http::{HeaderValue, Response, StatusCode};
use http_body_util::BodyExt;
use object_store::client::{HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService};
use thalweg_security::http::{Body, Client, Credentials, Error, ErrorKind};

use super::{KEY_WRITE_INTERVAL, listing, redirect};
use crate::hedge::{Hedge, Parts};

#[derive(Debug)]
pub(super) struct Service {
    pub client: Client,
    /// For repetitions, because the other idle connections may be as dead as the first.
    pub unpooled: Client,
    pub hedge: Hedge,
    pub allows_http: bool,
    pub user_agent: Option<HeaderValue>,
    /// From the environment. It replaces [`PATIENCE`].
    pub patience: Option<Duration>,
}

/// What came next while a listing's page was read.
enum Arrival {
    Chunk(Bytes),
    End,
    /// From a repetition.
    Page(Vec<u8>),
}

tokio::task_local! {
    /// How long a request of this task may make no progress. `object_store` passes no options to listings and deletions.
    pub(crate) static PATIENCE: Duration;
}

#[async_trait]
impl HttpService for Service {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if let Some(agent) = &self.user_agent {
            request.headers_mut().insert(USER_AGENT, agent.clone());
        }
        self.exchange(&request).await.map_err(translated)
    }
}

impl Service {
    async fn exchange(&self, request: &HttpRequest) -> Result<HttpResponse, Error> {
        if !self.allows_http && request.uri().scheme_str() != Some("https") {
            return Err(Error::new(ErrorKind::Invalid, "the URL does not start with https:"));
        }
        let is_read = request.method().is_safe();
        let first = self.send(&self.client, request);
        let response = if is_read { self.hedge.race(first, || self.repeat(request)).await } else { first.await };
        let (head, body) = response?.into_parts();

        if !is_read && head.status == StatusCode::TOO_MANY_REQUESTS {
            // Otherwise all the quick retries can fall into one interval.
            tokio::time::sleep(KEY_WRITE_INTERVAL).await;
        }
        let body: HttpResponseBody = if !head.status.is_success() {
            refusal(request, head.status, body).await?.into()
        } else if listing::is_asked_by(request) {
            listing::without_foreign_keys(&String::from_utf8_lossy(&self.page(request, body).await?)).into()
        } else {
            HttpResponseBody::new(body.map_err(translated))
        };
        Ok(HttpResponse::from_parts(head, body))
    }

    async fn send(&self, client: &Client, request: &HttpRequest) -> Result<Response<Body>, Error> {
        let patience = self.patience.or(PATIENCE.try_with(|patience| *patience).ok()).unwrap_or(crate::store::TIMEOUT);
        let mut request = request.clone();
        for _ in 0..=REDIRECTS_MAX {
            let response = client.send(request.clone(), patience).await?;
            if !redirect::follow(&mut request, response.status(), response.headers()) {
                return Ok(response);
            }
        }
        Err(Error::new(ErrorKind::Invalid, format!("more than {REDIRECTS_MAX} redirects")))
    }

    /// `None` also if the store is overloaded, because the first attempt may still succeed.
    async fn repeat(&self, request: &HttpRequest) -> Option<Response<Body>> {
        let response = self.send(&self.unpooled, request).await.ok()?;
        let is_overloaded = response.status().is_server_error() || response.status() == StatusCode::TOO_MANY_REQUESTS;
        (!is_overloaded).then_some(response)
    }

    async fn page(&self, request: &HttpRequest, body: Body) -> Result<Vec<u8>, Error> {
        let (mut parts, mut page) = (Parts::new(StreamExt::boxed(body.into_data_stream())), Vec::new());
        while page.len() <= PAGE_BYTES_MAX {
            let next = async { Ok::<_, Error>(parts.read().await?.map_or(Arrival::End, Arrival::Chunk)) };
            match self.hedge.race(next, || self.repeat_page(request)).await? {
                Arrival::Chunk(chunk) => page.extend_from_slice(&chunk),
                Arrival::End => return Ok(page),
                Arrival::Page(whole) => return Ok(whole),
            }
        }
        Err(Error::too_long(PAGE_BYTES_MAX))
    }

    async fn repeat_page(&self, request: &HttpRequest) -> Option<Arrival> {
        let mut body = self.repeat(request).await.filter(|response| response.status().is_success())?.into_body();
        let mut page = Vec::new();
        body.read_into(&mut page, PAGE_BYTES_MAX).await.ok()?;
        Some(Arrival::Page(page))
    }
}

/// The start of the body, without the request's credentials.
async fn refusal(request: &HttpRequest, status: StatusCode, mut body: Body) -> Result<String, Error> {
    let mut bytes = Vec::new();
    if let Err(error) = body.read_into(&mut bytes, REFUSAL_BYTES_MAX).await {
        // Only the body tells a missing object from a missing bucket.
        if status == StatusCode::NOT_FOUND && error.kind != ErrorKind::TooLong {
            return Err(error);
        }
    }
    let form = request.body().as_bytes().map_or(&[][..], |bytes| &bytes[..]);
    Ok(Credentials::of(request, form).hide(&String::from_utf8_lossy(&bytes)))
}

/// The kind decides whether `object_store` retries: always, only an idempotent request, or never.
fn translated(error: Error) -> HttpError {
    let kind = match error.kind {
        ErrorKind::Connect => HttpErrorKind::Connect,
        ErrorKind::Closed => HttpErrorKind::Request,
        ErrorKind::Interrupted => HttpErrorKind::Interrupted,
        ErrorKind::Invalid | ErrorKind::Stalled | ErrorKind::TooLong => HttpErrorKind::Unknown,
    };
    HttpError::new(kind, error)
}

const REDIRECTS_MAX: usize = 10;
const REFUSAL_BYTES_MAX: usize = 64 << 10;
const PAGE_BYTES_MAX: usize = 64 << 20;
