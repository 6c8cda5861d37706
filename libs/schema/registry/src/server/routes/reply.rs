//! The bodies of responses.

use std::convert::Infallible;

use axum::body::Body;
use axum::http::{HeaderValue, header};
use axum::response::Response;
use serde::Serialize;
use thalweg_schema::Format;

use crate::client::Reference;
use crate::server::error::Error;
use crate::server::state::{Content, Versioned};

/// Leaves out fields with their default value, because old clients refuse fields that they do not know.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SchemaBody<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    guid: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_type: Option<Format>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    references: &'a [Reference],
    schema: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_id: Option<i32>,
}

impl<'a> SchemaBody<'a> {
    pub(super) fn new(
        content: &'a Content,
        text: &'a str,
        used: Option<(&'a str, Versioned)>,
        with_guid: bool,
    ) -> SchemaBody<'a> {
        SchemaBody {
            subject: used.map(|(subject, _)| subject),
            version: used.map(|(_, found)| found.version),
            id: used.map(|(_, found)| found.id),
            guid: with_guid.then(|| content.guid.to_string()),
            schema_type: Some(content.format).filter(|format| *format != Format::Avro),
            references: &content.references,
            schema: text,
            deleted: used.and_then(|(_, found)| found.is_deleted.then_some(true)),
            max_id: None,
        }
    }
}

pub(super) fn raw(body: impl Into<Body>) -> Response {
    let mut response = Response::new(body.into());
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
    response
}

pub(super) fn json(value: &impl Serialize) -> Response {
    let mut bytes = Vec::with_capacity(1_024);
    append(&mut bytes, value);
    raw(bytes)
}

pub(super) fn append(bytes: &mut Vec<u8>, value: &impl Serialize) {
    serde_json::to_writer(bytes, value).expect("bodies have only string keys");
}

/// An array that is written as the client reads it, because it can be as large as the registry.
pub(super) fn array<T: Send + 'static>(items: Vec<T>, write: impl Fn(&mut Vec<u8>, &T) + Send + 'static) -> Response {
    let mut items = items.into_iter().enumerate();
    let mut start = Some(vec![b'[']);
    let chunks = std::iter::from_fn(move || {
        let mut chunk = start.take()?;
        for (index, item) in items.by_ref() {
            if index > 0 {
                chunk.push(b',');
            }
            write(&mut chunk, &item);
            if chunk.len() >= CHUNK_BYTES {
                start = Some(Vec::new());
                return Some(Ok::<_, Infallible>(chunk));
            }
        }
        chunk.push(b']');
        Some(Ok(chunk))
    });
    raw(Body::from_stream(futures_util::stream::iter(chunks)))
}

pub(in crate::server) fn refusal(error: &Error) -> Response {
    let mut response = json(&serde_json::json!({"error_code": error.code, "message": error.message}));
    *response.status_mut() = error.status();
    response
}

pub(super) const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const CHUNK_BYTES: usize = 64 << 10;
