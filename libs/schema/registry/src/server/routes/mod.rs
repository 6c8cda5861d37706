//! Maps requests to their handlers.

mod body;
mod call;
mod candidate;
mod reply;
mod schemas;
mod settings;
mod subjects;

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderValue, header};
use axum::response::Response;
use serde_json::json;
use thalweg_schema::Format;

use self::call::{Call, decode_segment, no_contexts, scope, subject, version};
use self::reply::json;
pub(super) use self::reply::refusal;
use self::subjects::Part;
use super::Server;
use super::error::{self, Error, Result};
use super::state::Setting;
use crate::Caller;

pub(super) async fn answer(server: &Server, request: Request) -> Response {
    let (head, body) = request.into_parts();
    let Some(caller) = head.extensions.get::<Caller>().map(Arc::clone) else {
        return refusal(&Error::new(error::NO_CALLER, "The request has no login."));
    };
    let call = Call::new(server, caller, &head);
    let result = tokio::time::timeout(REQUEST_TIMEOUT, route(&call, body)).await.unwrap_or_else(|_| {
        let message =
            format!("The request took more than {} s. A change may still be applied.", REQUEST_TIMEOUT.as_secs());
        Err(Error::new(error::TIMED_OUT, message))
    });
    let mut response = result.unwrap_or_else(|mut error| {
        if let Some((operation, subject)) = &error.denial {
            let message = call.caller.deny(*operation, subject.as_deref());
            if error.message.is_empty() {
                error.message = message;
            }
        }
        refusal(&error)
    });
    let accepted = call.header(header::ACCEPT.as_str()).unwrap_or_default();
    if accepted.contains("application/json") && !accepted.contains(reply::MEDIA_TYPE) {
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    }
    response
}

async fn route(call: &Call<'_>, body: Body) -> Result<Response> {
    let segments = call.head.uri.path().trim_matches('/').splitn(SEGMENTS_MAX, '/');
    let segments = segments.map(decode_segment).collect::<Result<Vec<_>>>()?;
    let segments: Vec<&str> = segments.iter().map(|segment| &**segment).collect();
    let path = match &segments[..] {
        ["contexts", "." | ":.:", path @ ..] => path,
        ["contexts", _, _, ..] => return Err(no_contexts()),
        path => path,
    };
    let method = match call.head.method.as_str() {
        "HEAD" => "GET",
        method => method,
    };
    match (method, path) {
        ("GET", [""]) => Ok(json(&json!({}))),
        ("GET", ["contexts"]) => Ok(json(&["."])),
        ("GET", ["v1", "metadata", "id"]) => {
            let id = (call.server.cluster_id)().ok_or_else(|| Error::unavailable("the node has not joined yet"))?;
            let clusters = json!({"kafka-cluster": id, "schema-registry-cluster": "schema-registry"});
            Ok(json(&json!({"id": "", "scope": {"path": [], "clusters": clusters}})))
        }
        ("GET", ["v1", "metadata", "version"]) => {
            Ok(json(&json!({"version": env!("CARGO_PKG_VERSION"), "commitId": "thalweg"})))
        }

        ("GET", ["schemas"]) => schemas::list(call).await,
        ("GET", ["schemas", "types"]) => Ok(json(&Format::ALL)),
        ("GET", ["schemas", "guids", guid]) => schemas::by_guid(call, guid).await,
        ("GET", ["schemas", "guids", guid, "ids"]) => schemas::ids_of_guid(call, guid).await,
        ("GET", ["schemas", "ids", id]) => schemas::by_id(call, id, Part::All).await,
        ("GET", ["schemas", "ids", id, "schema"]) => schemas::by_id(call, id, Part::Text).await,
        ("GET", ["schemas", "ids", id, "subjects"]) => schemas::subjects(call, id).await,
        ("GET", ["schemas", "ids", id, "versions"]) => schemas::versions(call, id).await,

        ("GET", ["subjects"]) => subjects::list(call).await,
        ("POST", ["subjects", name]) => candidate::look_up(call, subject(name)?, body).await,
        ("DELETE", ["subjects", name]) => subjects::delete(call, subject(name)?, None).await,
        ("GET", ["subjects", name, "versions"]) => subjects::versions(call, subject(name)?).await,
        // Boxed, so that the far more frequent reads need no room for its state.
        ("POST", ["subjects", name, "versions"]) => Box::pin(candidate::register(call, subject(name)?, body)).await,
        ("GET", ["subjects", name, "versions", number]) => {
            subjects::version(call, subject(name)?, version(number)?, Part::All).await
        }
        ("DELETE", ["subjects", name, "versions", number]) => {
            subjects::delete(call, subject(name)?, Some(version(number)?)).await
        }
        ("GET", ["subjects", name, "versions", number, "schema"]) => {
            subjects::version(call, subject(name)?, version(number)?, Part::Text).await
        }
        ("GET", ["subjects", name, "versions", number, "referencedby"]) => {
            subjects::referenced_by(call, subject(name)?, version(number)?).await
        }
        ("POST", ["compatibility", "subjects", name, "versions", number @ ..]) if number.len() <= 1 => {
            let number = number.first().copied().map(version).transpose()?;
            Box::pin(candidate::check(call, subject(name)?, number, body)).await
        }

        (_, [kind @ ("config" | "mode"), name @ ..]) if name.len() <= 1 => match (method, *kind, scope(name)?) {
            ("GET", "config", scope) => settings::config(call, scope).await,
            ("PUT", "config", scope) => settings::set_config(call, scope, body).await,
            ("DELETE", "config", scope) => settings::reset(call, scope, Setting::NoConfig).await,
            ("GET", _, scope) => settings::mode(call, scope).await,
            ("PUT", _, scope) => settings::set_mode(call, scope, body).await,
            ("DELETE", _, scope) => settings::reset(call, scope, Setting::NoMode).await,
            _ => Err(wrong_method()),
        },

        (_, ["subjects"] | ["subjects", _] | ["subjects", _, "versions"] | ["subjects", _, "versions", _])
        | (_, ["schemas"] | ["schemas", "ids", _] | ["compatibility", "subjects", _, "versions", _]) => {
            Err(wrong_method())
        }
        _ => Err(Error::new(error::NO_ROUTE, "HTTP 404 Not Found: this schema registry has no such route")),
    }
}

/// Whether a request could name it.
pub(super) fn is_subject(name: &str) -> bool {
    subject(name) == Ok(name)
}

fn wrong_method() -> Error {
    Error::new(error::WRONG_METHOD, "HTTP 405 Method Not Allowed")
}

const REQUEST_TIMEOUT: Duration = Duration::from_secs(50);
/// More than any route has.
const SEGMENTS_MAX: usize = 10;
