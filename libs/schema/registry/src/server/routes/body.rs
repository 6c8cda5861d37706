//! Reads the JSON object of a request, within limits for size, time and the memory of all requests.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::body::Body;
use futures_util::StreamExt;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::RawValue;
use tokio::sync::SemaphorePermit;

use super::call::Call;
use crate::server::error::{self, Error, Result, excerpt};

/// The fields that no handler has taken yet.
pub(super) struct Fields<'a>(BTreeMap<String, &'a RawValue>);

/// `take` takes the fields that the route supports. The permit stands for the memory of its result.
pub(super) async fn read<'a, T>(
    call: &Call<'a>,
    body: Body,
    take: impl FnOnce(&mut Fields<'_>) -> Result<T>,
) -> Result<(T, SemaphorePermit<'a>)> {
    require_json(call)?;
    let slow = || Error::new(error::SLOW_BODY, format!("The body did not arrive within {} s.", TIMEOUT.as_secs()));
    let (bytes, memory) = tokio::time::timeout(TIMEOUT, receive(call, body)).await.map_err(|_| slow())??;
    let mut fields = Fields(serde_json::from_slice(&bytes).map_err(|cause| {
        Error::new(error::BAD_REQUEST, format!("The body is not a JSON object: {}", excerpt(&cause.to_string())))
    })?);
    let taken = take(&mut fields)?;
    if let Some((name, _)) = fields.0.iter().find(|(_, value)| !is_empty(value)) {
        let message = format!("This schema registry does not support '{}'. Leave it out.", excerpt(name));
        return Err(Error::new(error::UNSUPPORTED, message));
    }
    Ok((taken, memory))
}

impl Fields<'_> {
    /// `None` if the field is absent or null.
    pub(super) fn take<T: DeserializeOwned>(&mut self, name: &str) -> Result<Option<T>> {
        let Some(value) = self.0.remove(name) else { return Ok(None) };
        serde_json::from_str(value.get()).map_err(|cause| {
            Error::new(error::BAD_REQUEST, format!("The field '{name}' is not valid: {}", excerpt(&cause.to_string())))
        })
    }

    pub(super) fn skip(&mut self, names: &[&str]) {
        self.0.retain(|name, _| !names.contains(&name.as_str()));
    }
}

/// A page of another site can send a form, plain text, or a body without a type, without asking the server first.
fn require_json(call: &Call<'_>) -> Result<()> {
    let is_allowed = match call.header("content-type") {
        Some(value) => {
            let media_type = value.split(';').next().unwrap_or_default().trim();
            MEDIA_TYPES.iter().any(|known| known.eq_ignore_ascii_case(media_type))
        }
        None => call.header("origin").is_none(),
    };
    if is_allowed {
        return Ok(());
    }
    Err(Error::new(error::WRONG_MEDIA_TYPE, "Send the body with the header 'Content-Type: application/json'."))
}

async fn receive<'a>(call: &Call<'a>, body: Body) -> Result<(Vec<u8>, SemaphorePermit<'a>)> {
    let server = call.server;
    let reserve = |bytes: usize| server.body_memory.try_acquire_many(bytes as u32).map_err(|_| Error::busy());
    let (mut bytes, mut memory) = (Vec::new(), reserve(REQUEST_BYTES)?);
    let mut chunks = body.into_data_stream();
    while let Some(chunk) = chunks.next().await {
        let chunk =
            chunk.map_err(|cause| Error::new(error::BAD_REQUEST, format!("The body is incomplete: {cause}")))?;
        if bytes.len() + chunk.len() > BYTES_MAX {
            return Err(Error::new(error::LARGE_BODY, format!("The body has more than {} MiB.", BYTES_MAX >> 20)));
        }
        memory.merge(reserve(chunk.len())?);
        bytes.extend_from_slice(&chunk);
    }
    Ok((bytes, memory))
}

/// Clients send such values for features that they do not use, as in `"metadata": {"tags": {}}`.
fn is_empty(raw: &RawValue) -> bool {
    fn holds_nothing(value: &Value) -> bool {
        match value {
            Value::Null | Value::Bool(false) => true,
            Value::String(text) => text.is_empty(),
            Value::Array(items) => items.is_empty(),
            Value::Object(fields) => fields.values().all(holds_nothing),
            _ => false,
        }
    }
    raw.get().len() <= 1_024 && serde_json::from_str(raw.get()).is_ok_and(|value| holds_nothing(&value))
}

const MEDIA_TYPES: [&str; 4] =
    [super::reply::MEDIA_TYPE, "application/vnd.schemaregistry+json", "application/json", "application/octet-stream"];
/// Leaves room for the escapes in the longest schema.
const BYTES_MAX: usize = 4 << 20;
/// Charged for each request, which also limits the number that wait for a parser.
const REQUEST_BYTES: usize = 8 << 10;
const TIMEOUT: Duration = Duration::from_secs(20);
