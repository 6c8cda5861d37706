//! One API call: its parameters, its equivalent command and its reply.

use std::fmt::Display;
use std::str::FromStr;
use std::time::Duration;

use axum::extract::{Query, Request};
use axum::http::{Method, StatusCode, Uri};
use bytes::Bytes;
use serde::Serialize;
use serde_json::{Map, Value};

use super::error::{ApiError, Result};
use super::guard;
use super::sessions::Link;
use crate::admin::commands::Commands;
use crate::common::text::shell_word;

pub struct Call {
    pub link: Link,
    pub parameters: Parameters,
    /// Connection flags; the value of a switch is empty.
    pub flags: Vec<(&'static str, String)>,
}

#[derive(Default, Serialize)]
pub struct Reply {
    pub data: Value,
    pub command: Option<String>,
    pub notes: Vec<String>,
}

/// From the query of a GET or the body of a POST. Reading one removes it.
pub struct Parameters(Map<String, Value>);

/// A command line in which no value can be mistaken for a flag.
#[derive(Clone, Default)]
pub struct CommandLine {
    verb: &'static str,
    operand: Option<String>,
    options: Vec<String>,
}

impl Call {
    /// `verb` is a route's path, such as `topic/list`.
    pub fn command(&self, verb: &'static str, operand: Option<String>) -> CommandLine {
        let mut line = CommandLine { verb, operand, options: Vec::new() };
        for (flag, value) in &self.flags {
            if value.is_empty() { line.switch(flag, true) } else { line.option(flag, Some(value)) }
        }
        line
    }

    /// Adds the connection flags to the commands that a message suggests.
    pub fn complete(&self, message: &str) -> String {
        self.commands().complete(message)
    }

    pub fn commands(&self) -> Commands {
        let flags = self.command("", None).options.into_iter().map(|word| format!(" {}", shell_word(&word)));
        Commands::new(flags.collect())
    }
}

impl CommandLine {
    /// Repeats the flag for each value.
    pub fn option(&mut self, flag: &str, values: impl IntoIterator<Item = impl Display>) {
        for value in values.into_iter().map(|value| value.to_string()) {
            match value.starts_with('-') {
                true => self.options.push(format!("{flag}={value}")),
                false => self.options.extend([flag.to_owned(), value]),
            }
        }
    }

    pub fn switch(&mut self, flag: &str, is_set: bool) {
        self.options.extend(is_set.then(|| flag.to_owned()));
    }

    pub fn words(&self) -> Vec<String> {
        let (verb, options) = (self.verb.split('/').map(str::to_owned), self.options.iter().cloned());
        match self.operand.clone() {
            Some(operand) if operand.starts_with('-') => {
                verb.chain(options).chain(["--".to_owned(), operand]).collect()
            }
            operand => verb.chain(operand).chain(options).collect(),
        }
    }

    /// Quoted for a shell.
    pub fn text(&self) -> String {
        self.words().iter().fold("thalweg".to_owned(), |text, word| text + " " + &shell_word(word))
    }

    pub fn reply(&self, data: Value, notes: Vec<String>) -> Reply {
        Reply { data, command: Some(self.text()), notes }
    }
}

/// Parameters that have arrived and are not parsed yet.
pub enum Input {
    Query(Uri),
    Body(Bytes),
}

impl Input {
    pub async fn read(request: Request, bytes_max: usize) -> Result<Input> {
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
        let too_large = format!("the body is incomplete or larger than {bytes_max} bytes");
        let body = tokio::time::timeout(BODY_TIMEOUT, axum::body::to_bytes(request.into_body(), bytes_max))
            .await
            .map_err(|_| ApiError::new(StatusCode::REQUEST_TIMEOUT, "the body did not arrive within 10 s"))?
            .map_err(|_| ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, too_large))?;
        Ok(Input::Body(body))
    }

    /// `items_max` bounds the memory: a parsed item can be a hundred times as large as its text.
    pub fn parse(self, items_max: usize) -> Result<Parameters> {
        let body = match self {
            Input::Body(body) => body,
            Input::Query(uri) => {
                let query = Query::try_from_uri(&uri).map_err(|error| ApiError::invalid(error.body_text()))?;
                return Ok(Parameters(query.0));
            }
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
    pub fn value(&mut self, name: &str) -> Value {
        self.0.remove(name).unwrap_or_default()
    }

    pub fn text(&mut self, name: &str) -> Result<Option<String>> {
        Some(self.value(name)).filter(|value| !value.is_null()).map(|value| scalar(name, value)).transpose()
    }

    pub fn required(&mut self, name: &str) -> Result<String> {
        self.text(name)?.ok_or_else(|| ApiError::invalid(format!("the parameter {name} is missing")))
    }

    pub fn parsed<T: FromStr<Err: Display>>(&mut self, name: &str) -> Result<Option<T>> {
        let parsed = self.text(name)?.map(|text| text.parse::<T>()).transpose();
        parsed.map_err(|error| ApiError::invalid(format!("{name}: {error}")))
    }

    pub fn switch(&mut self, name: &str) -> Result<bool> {
        Ok(self.parsed(name)?.unwrap_or(false))
    }

    /// An array, or a single value.
    pub fn list(&mut self, name: &str) -> Result<Vec<String>> {
        match self.value(name) {
            Value::Null => Ok(Vec::new()),
            Value::Array(items) => items.into_iter().map(|item| scalar(name, item)).collect(),
            single => Ok(vec![scalar(name, single)?]),
        }
    }

    /// # Errors
    /// A parameter was not read. Call this before any change: a misspelled `dry_run` must not be ignored.
    pub fn finish(&self) -> Result<()> {
        self.0.keys().next().map_or(Ok(()), |name| Err(ApiError::invalid(format!("unknown parameter {name:.64}"))))
    }
}

fn scalar(name: &str, value: Value) -> Result<String> {
    match value {
        Value::String(text) => Ok(text),
        Value::Number(_) | Value::Bool(_) => Ok(value.to_string()),
        _ => Err(ApiError::invalid(format!("{name} must be a string, a number or a boolean"))),
    }
}

const BODY_TIMEOUT: Duration = Duration::from_secs(10);
