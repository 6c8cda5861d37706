//! HTTP: metrics, health and the console for operators, and the schema registry.

pub(crate) mod console;
pub(crate) mod diagnostics;
pub(crate) mod exposure;
pub(crate) mod metrics;
mod readiness;
pub(crate) mod schemas;
pub(crate) mod security;

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Context, Result};
use axum::Router;
use axum::extract::{ConnectInfo, Path, Query, Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use futures_util::future::BoxFuture;
use serde::Deserialize;
use thalweg_broker::topic_metrics::MetricsDetail;
use thalweg_world::descriptors::{BudgetedListener, Purpose};
use thalweg_world::net;
use thalweg_world::socket_owner::is_own_user;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use self::security::{HttpSecurity, LocalAddress};

/// What the pages show; the node implements it over its parts.
pub(super) trait Status: Send + Sync + 'static {
    /// Metrics in the OpenMetrics text form, as many as `tier` has.
    fn metrics(&self, tier: MetricsDetail) -> BoxFuture<'_, String>;

    /// `Err` with the reason, one sentence, while the node does not serve.
    fn ready(&self) -> Result<(), String>;
}

/// Serves until `stop`; returns where. `has_private_metrics`: other users and machines are refused the metrics.
///
/// # Errors
/// The address cannot be bound; names it and the key that sets it.
pub(super) async fn start(
    listen: SocketAddr,
    status: Arc<dyn Status>,
    console: Router,
    stop: CancellationToken,
    security: Option<HttpSecurity>,
    has_private_metrics: bool,
) -> Result<SocketAddr> {
    let listener = net::listen(listen).with_context(|| {
        format!("cannot listen on {listen} for HTTP; choose another address with --http or http.listen")
    })?;
    let address = listener.local_addr()?;
    let listener = BudgetedListener::new(listener, Purpose::Http);
    let pages = Router::new()
        .route("/metrics", get(metrics))
        .route("/metrics/{tier}", get(metrics_of_tier))
        .route_layer(middleware::from_fn_with_state(has_private_metrics, check_peer))
        .route("/health/live", get(|| async { "live\n" }))
        .route("/health/ready", get(ready))
        .with_state(status)
        .merge(console);
    tokio::spawn(security::serve(listener, pages, security, stop));
    Ok(address)
}

/// Metrics name topics, groups and clients, which the Kafka port shows only after a login.
async fn check_peer(
    State(has_private_metrics): State<bool>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    request: Request,
    next: Next,
) -> Response {
    let local = request.extensions().get::<LocalAddress>().copied();
    if has_private_metrics && !local.is_some_and(|local| is_own_user(net::canonical(peer), net::canonical(local.0))) {
        let reason = "this node has logins, so only its own user and root may read its metrics, over loopback; set \
                      http.ssl.keystore.location to serve them with TLS and a login, or http.security=off to serve them to \
                      everyone\n";
        return (StatusCode::FORBIDDEN, reason).into_response();
    }
    next.run(request).await
}

/// A page by topic or partition can take a network thread and many megabytes, so further scrapes wait.
static DETAILED_SCRAPES: Semaphore = Semaphore::const_new(1);

#[derive(Deserialize)]
struct Asked {
    tier: Option<String>,
}

async fn metrics(State(status): State<Arc<dyn Status>>, Query(asked): Query<Asked>) -> Response {
    match asked.tier.as_deref().map_or(Ok(MetricsDetail::Node), str::parse) {
        Ok(tier) => {
            let _permit = if tier == MetricsDetail::Node { None } else { Some(DETAILED_SCRAPES.acquire().await) };
            let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
            ([(header::CONTENT_TYPE, kind)], status.metrics(tier).await).into_response()
        }
        Err(reason) => (StatusCode::BAD_REQUEST, format!("{reason}\n")).into_response(),
    }
}

/// For scrapers that can be given a path but no query, such as those configured by pod annotations.
async fn metrics_of_tier(status: State<Arc<dyn Status>>, Path(tier): Path<String>) -> Response {
    metrics(status, Query(Asked { tier: Some(tier) })).await
}

async fn ready(State(status): State<Arc<dyn Status>>) -> impl IntoResponse {
    match status.ready() {
        Ok(()) => (StatusCode::OK, "ready\n".to_owned()),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;

    use super::*;

    #[derive(Default)]
    struct Fake {
        ready: AtomicBool,
    }

    impl Status for Fake {
        fn metrics(&self, tier: MetricsDetail) -> BoxFuture<'_, String> {
            Box::pin(async move { format!("thalweg_test{{tier=\"{tier:?}\"}} 1\n# EOF\n") })
        }

        fn ready(&self) -> Result<(), String> {
            if self.ready.load(Ordering::SeqCst) { Ok(()) } else { Err("recovering 3 of 7 partitions".to_owned()) }
        }
    }

    async fn get(address: SocketAddr, path: &str) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream
            .write_all(format!("GET {path} HTTP/1.1\r\nHost: t\r\nConnection: close\r\n\r\n").as_bytes())
            .await
            .unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer
    }

    #[tokio::test]
    async fn readiness_tells_why_not() {
        let status = Arc::new(Fake::default());
        let stop = CancellationToken::new();
        let address =
            start(SocketAddr::from(([127, 0, 0, 1], 0)), status.clone(), Router::new(), stop.clone(), None, false)
                .await
                .unwrap();
        let answer = get(address, "/health/ready").await;
        assert!(answer.starts_with("HTTP/1.1 503") && answer.ends_with("recovering 3 of 7 partitions\n"), "{answer}");
        status.ready.store(true, Ordering::SeqCst);
        assert!(get(address, "/health/ready").await.starts_with("HTTP/1.1 200"));
        assert!(get(address, "/metrics").await.contains("Node"));
        assert!(get(address, "/metrics?tier=partition").await.contains("Partition"));
        let unknown = get(address, "/metrics?tier=all").await;
        assert!(unknown.starts_with("HTTP/1.1 400") && unknown.contains("node, topic and partition"), "{unknown}");
        stop.cancel();
    }
}
