//! One API call: its parameters and its reply.

use std::fmt::Display;
use std::str::FromStr;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::{Method, StatusCode, Uri};
use bytes::Bytes;
use percent_encoding::percent_decode_str;
use serde::Serialize;
use serde_json::{Map, Value};
use thalweg_admin::commands::Commands;
use thalweg_client::admin::Admin;
use thalweg_model::limits::STRING_BYTES_MAX;
use thalweg_world::Clock;
use url::form_urlencoded;

use super::command_line::CommandLine;
use super::error::{ApiError, Result};
use super::guard;
use super::schemas::Schemas;
use super::sessions::Link;

pub(crate) struct Call {
    pub link: Link,
    pub parameters: Parameters,
    /// Connection flags; the value of a switch is empty.
    pub flags: Vec<(&'static str, String)>,
    pub schemas: Schemas,
    pub clock: Clock,
}

#[derive(Default, Serialize)]
pub(crate) struct Reply {
    pub data: Value,
    pub command: Option<String>,
    pub notes: Vec<String>,
}

/// From the query of a GET or the body of a POST. Reading one removes it.
pub(crate) struct Parameters(Map<String, Value>);

impl Call {
    /// `verb` is a route's path, such as `topic/list`.
    pub(crate) fn command(&self, verb: &'static str, operand: Option<&str>) -> CommandLine {
        CommandLine::new(verb, operand, &self.flags)
    }

    /// For a command that uses the schema registry.
    pub(crate) fn schema_command(&self, verb: &'static str, operand: Option<&str>) -> CommandLine {
        let mut line = self.command(verb, operand);
        line.option("--schema-registry", self.schemas.url());
        line
    }

    pub(crate) fn admin(&self) -> Admin {
        self.link.client.admin()
    }

    /// Adds the connection flags to the commands that a message suggests.
    pub(crate) fn complete(&self, message: &str) -> String {
        self.commands().complete(message)
    }

    pub(crate) fn commands(&self) -> Commands {
        self.command("", None).into_commands()
    }
}

/// Parameters that have arrived and are not parsed yet.
pub(crate) enum Input {
    Query(Uri),
    Body(Bytes),
}

impl Input {
    pub(crate) async fn read(request: Request, bytes_max: usize) -> Result<Input> {
        if request.method() == Method::GET {
            return Ok(Input::Query(request.uri().clone()));
        }
        if !guard::is_json(request.headers()) {
            return Err(ApiError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "send Content-Type: application/json"));
        }
        // An ignored `?dry_run=true` would make the change.
        if request.uri().query().is_some() {
            return Err(ApiError::invalid("a POST takes its parameters in the body, not in the query"));
        }
        read_body(request.into_body(), bytes_max).await.map(Input::Body)
    }

    /// `items_max` bounds the memory: a parsed item can be a hundred times as large as its text.
    pub(crate) fn parse(self, items_max: usize) -> Result<Parameters> {
        let body = match self {
            Input::Body(body) => body,
            Input::Query(uri) => return parse_query(uri.query().unwrap_or_default()),
        };
        if item_count(&body) > items_max {
            return Err(ApiError::new(
                StatusCode::PAYLOAD_TOO_LARGE,
                format!("the body has more than {items_max} items"),
            ));
        }
        let invalid = |error| ApiError::invalid(format!("the body is not a JSON object: {error}"));
        serde_json::from_slice(&body).map(Parameters).map_err(invalid)
    }
}

/// Refuses what the decoder would change without a word: it replaces bytes that are not UTF-8, and a map keeps one value.
fn parse_query(query: &str) -> Result<Parameters> {
    if percent_decode_str(query).decode_utf8().is_err() {
        return Err(ApiError::invalid("the query has escapes that are not UTF-8"));
    }
    let mut parameters = Map::new();
    for (name, value) in form_urlencoded::parse(query.as_bytes()) {
        if parameters.insert(name.to_string(), Value::String(value.into_owned())).is_some() {
            return Err(ApiError::invalid(format!("the query repeats {name:.64}; give it once")));
        }
    }
    Ok(Parameters(parameters))
}

async fn read_body(body: Body, bytes_max: usize) -> Result<Bytes> {
    let too_large = format!("the body is incomplete or larger than {bytes_max} bytes");
    tokio::time::timeout(BODY_TIMEOUT, axum::body::to_bytes(body, bytes_max))
        .await
        .map_err(|_| ApiError::new(StatusCode::REQUEST_TIMEOUT, "the body did not arrive within 10 s"))?
        .map_err(|_| ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, too_large))
}

/// Counts the brackets and commas that start an item.
fn item_count(json: &[u8]) -> usize {
    let (mut count, mut is_in_string, mut is_escaped) = (0, false, false);
    for byte in json {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_in_string = !is_in_string,
            b'{' | b'[' | b',' if !is_in_string => count += 1,
            _ => {}
        }
    }
    count
}

impl Parameters {
    pub(crate) fn value(&mut self, name: &str) -> Value {
        self.0.remove(name).unwrap_or_default()
    }

    pub(crate) fn text(&mut self, name: &str) -> Result<Option<String>> {
        Some(self.value(name)).filter(|value| !value.is_null()).map(|value| scalar(name, value)).transpose()
    }

    pub(crate) fn required(&mut self, name: &str) -> Result<String> {
        self.text(name)?.ok_or_else(|| ApiError::invalid(format!("the parameter {name} is missing")))
    }

    pub(crate) fn parsed<T: FromStr<Err: Display>>(&mut self, name: &str) -> Result<Option<T>> {
        let parsed = self.text(name)?.map(|text| text.parse::<T>()).transpose();
        parsed.map_err(|error| ApiError::invalid(format!("{name}: {error}")))
    }

    pub(crate) fn switch(&mut self, name: &str) -> Result<bool> {
        Ok(self.parsed(name)?.unwrap_or(false))
    }

    /// An array, or a single value.
    pub(crate) fn list(&mut self, name: &str) -> Result<Vec<String>> {
        match self.value(name) {
            Value::Null => Ok(Vec::new()),
            Value::Array(items) => items.into_iter().map(|item| scalar(name, item)).collect(),
            single => Ok(vec![scalar(name, single)?]),
        }
    }

    /// Reads `dry_run` and calls [`Parameters::finish`].
    pub(crate) fn finish_with_dry_run(&mut self) -> Result<bool> {
        let is_dry_run = self.switch("dry_run")?;
        self.finish().map(|()| is_dry_run)
    }

    /// # Errors
    /// A parameter was not read. Call this before any change: a misspelled `dry_run` must not be ignored.
    pub(crate) fn finish(&self) -> Result<()> {
        self.0.keys().next().map_or(Ok(()), |name| Err(ApiError::invalid(format!("unknown parameter {name:.64}"))))
    }
}

fn scalar(name: &str, value: Value) -> Result<String> {
    match value {
        Value::String(text)
            if text.len() > STRING_BYTES_MAX && matches!(name, "topic" | "group" | "id" | "subject" | "link") =>
        {
            Err(ApiError::invalid(format!("{name} has {} bytes, and the limit is {STRING_BYTES_MAX}", text.len())))
        }
        Value::String(text) => Ok(text),
        Value::Number(_) | Value::Bool(_) => Ok(value.to_string()),
        _ => Err(ApiError::invalid(format!("{name} must be a string, a number or a boolean"))),
    }
}

const BODY_TIMEOUT: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_no_request_can_carry_is_invalid() {
        assert!(scalar("group", "g".repeat(STRING_BYTES_MAX).into()).is_ok());
        let refused = scalar("group", "g".repeat(STRING_BYTES_MAX + 1).into()).unwrap_err();
        assert_eq!(refused.status, StatusCode::BAD_REQUEST);
    }
}
