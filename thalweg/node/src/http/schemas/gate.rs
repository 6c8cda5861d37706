//! Admits the requests of the registry's listener: not from other web sites, and on a secured cluster only with a login.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::request::Parts;
use axum::http::uri::Scheme;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use serde_json::json;
use thalweg_broker::SchemaGate;
use thalweg_console::guard;
use thalweg_schema_registry::Caller;

use super::access::{ByAcls, Metadata, NEEDS_BROKER, STARTING, WithoutLogin};
use super::authorizer::AuthorizerCheck;
use crate::node::http::security::{self, CHALLENGE};

pub(super) struct Gate {
    pub logins: Logins,
    pub is_loopback: bool,
    /// Host names that browsers may use, besides localhost and IP addresses.
    pub hosts: Vec<String>,
}

pub(super) enum Logins {
    None(Metadata, AuthorizerCheck),
    Required(Arc<SchemaGate>),
}

/// The status, the registry's error code and a message.
struct Refusal(StatusCode, u32, String);

impl Gate {
    pub(super) fn around(self, routes: Router) -> Router {
        routes.layer(middleware::from_fn_with_state(Arc::new(self), handle)).with_state(())
    }

    async fn admit(&self, request: &Parts, peer: SocketAddr) -> Result<Caller, Refusal> {
        let is_https = request.extensions.get::<Scheme>() == Some(&Scheme::HTTPS);
        self.check_site(&request.headers, is_https).map_err(forbidden)?;
        let gate = match &self.logins {
            Logins::None(metadata, authorizer) => return admit_without_login(metadata, authorizer).await,
            Logins::Required(gate) => gate,
        };
        if !is_https {
            return Err(Refusal(StatusCode::BAD_REQUEST, 400, "this port needs TLS; use https://".to_owned()));
        }
        if !gate.is_ready() {
            return Err(starting());
        }
        // The command line compares the cluster id before it sends the cluster's password.
        if request.method == Method::GET && request.uri.path() == "/v1/metadata/id" {
            return Ok(Arc::new(WithoutLogin));
        }
        let authorization = request.headers.get(header::AUTHORIZATION);
        let access =
            match (guard::access_token(&request.headers), security::login(authorization, request.extensions.get())) {
                (Some(token), _) => gate.log_in_with_token(peer, token).await,
                (None, Some(login)) => gate.log_in(peer, login).await,
                (None, None) => None,
            };
        let Some(access) = access else {
            let message = "give a valid user and password, access token or client certificate";
            return Err(Refusal(StatusCode::UNAUTHORIZED, 401, message.to_owned()));
        };
        Ok(Arc::new(ByAcls(access, Some(peer))))
    }

    /// Serializers use the names of services, so beyond loopback only a browser's host name is checked.
    fn check_site(&self, headers: &HeaderMap, is_https: bool) -> Result<(), String> {
        guard::check_origin(headers, is_https).map_err(|refused| refused.message)?;
        let is_checked = is_from_browser(headers) || (self.is_loopback && !names_host_of_container(headers));
        if is_checked && guard::check_host(headers, &self.hosts, is_https).is_err() {
            return Err("the schema registry does not accept this host name; use localhost or an IP address, or add the name to \
                        --console-hosts"
                .to_owned());
        }
        Ok(())
    }
}

async fn admit_without_login(metadata: &Metadata, authorizer: &AuthorizerCheck) -> Result<Caller, Refusal> {
    if metadata.is_undecided() {
        return Err(starting());
    }

    // Read first, so that a secured broker among them makes `anonymous` fail.
    let brokers = metadata.remote_brokers();
    let caller = metadata.anonymous().map_err(forbidden)?;
    let Some(brokers) = brokers else { return Ok(caller) };
    match authorizer.is_enabled(brokers).await {
        Ok(false) => Ok(caller),
        Ok(true) => Err(forbidden(NEEDS_BROKER.to_owned())),
        Err(cause) => {
            let message = format!(
                "this node has no broker, and must ask one whether the cluster has an authorizer: {cause}; start a broker that \
                 this node can reach, or use the schema registry on a broker"
            );
            Err(Refusal(StatusCode::SERVICE_UNAVAILABLE, 503, message))
        }
    }
}

/// Clients retry this status, but not a refused login.
fn starting() -> Refusal {
    Refusal(StatusCode::SERVICE_UNAVAILABLE, 503, STARTING.to_owned())
}

async fn handle(
    State(gate): State<Arc<Gate>>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    request: Request,
    next: Next,
) -> Response {
    let (mut parts, body) = request.into_parts();
    let is_for_browser = is_from_browser(&parts.headers);
    let mut response = match gate.admit(&parts, peer).await {
        Ok(caller) => {
            parts.extensions.insert(caller);
            next.run(Request::from_parts(parts, body)).await
        }
        Err(refusal) => refusal.into_response(),
    };
    if is_for_browser {
        guard::add_response_headers(response.headers_mut());
    }
    response
}

/// Over plain HTTP, a browser sends `Origin` only with changes and with requests to another origin.
fn is_from_browser(headers: &HeaderMap) -> bool {
    ["origin", "sec-fetch-site", "referer"].into_iter().any(|name| headers.contains_key(name))
        || headers.get(header::USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/"))
}

/// Such as `host.docker.internal`, which leads to a loopback listener. No web site can have a name in that domain.
fn names_host_of_container(headers: &HeaderMap) -> bool {
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()?.split(':').next());
    host.is_some_and(|name| name.ends_with(".internal"))
}

fn forbidden(message: String) -> Refusal {
    Refusal(StatusCode::FORBIDDEN, 40301, message)
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let Refusal(status, error_code, message) = self;
        let body = json!({ "error_code": error_code, "message": message }).to_string();
        let mut response = (status, [(header::CONTENT_TYPE, MEDIA_TYPE)], body).into_response();
        if status == StatusCode::UNAUTHORIZED {
            response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static(CHALLENGE));
        }
        response
    }
}

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

#[cfg(test)]
mod tests {
    use std::sync::Weak;

    use super::*;

    #[test]
    fn host_names_are_checked_for_browsers_and_on_loopback() {
        // Whether the request is admitted on loopback, and beyond it.
        for (host, extra, expected) in [
            ("localhost:8081", ("user-agent", "Mozilla/5.0"), [true, true]),
            ("listed:8081", ("origin", "http://listed:8081"), [true, true]),
            ("host.docker.internal:8081", ("user-agent", "Java/21"), [true, true]),
            ("thalweg.kafka.svc:8081", ("sec-fetch-mode", "cors"), [false, true]),
            ("site.example:8081", ("user-agent", "Mozilla/5.0"), [false, false]),
            ("site.example:8081", ("origin", "http://site.example:8081"), [false, false]),
            ("localhost:8081", ("origin", "http://localhost:3000"), [false, false]),
            ("localhost:8081", ("sec-fetch-site", "cross-site"), [false, false]),
        ] {
            let mut headers = HeaderMap::new();
            for (name, value) in [("host", host), extra] {
                headers.insert(name, HeaderValue::from_static(value));
            }
            let admits = |is_loopback| {
                let logins = Logins::None(Metadata::Coordinator(Weak::new()), AuthorizerCheck::default());
                Gate { logins, is_loopback, hosts: vec!["listed".to_owned()] }.check_site(&headers, false).is_ok()
            };
            assert_eq!([true, false].map(admits), expected, "{host} {extra:?}");
        }
    }
}
