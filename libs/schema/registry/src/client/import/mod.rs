//! Copies one registry into another, with its ids and version numbers.

mod apply;
mod plan;
pub(crate) mod snapshot;

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::http::Method;
use serde::de::DeserializeOwned;
use serde_json::Value;
use thalweg_model::Backoff;

pub use self::apply::Outcome;
pub use self::plan::Plan;
use super::{Client, Error, Result};

pub struct Import {
    source: Client,
    target: Client,
    progress: AtomicUsize,
}

/// Something of the source that is not copied.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Omission {
    pub message: String,
    /// Whether a schema is missing, rather than a setting or an annotation.
    pub is_schema: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct VersionKey {
    pub subject: String,
    pub version: i32,
}

impl Import {
    pub fn new(source: Client, target: Client) -> Import {
        Import { source, target, progress: AtomicUsize::new(0) }
    }

    /// Reads both registries, and changes neither.
    ///
    /// # Errors
    /// A registry is unavailable or refuses the login.
    pub async fn plan(&self) -> Result<Plan> {
        // Without retries, so that a wrong address fails at once.
        for (client, role) in [(&self.target, "the target"), (&self.source, "the source")] {
            let listed = client.call::<Vec<String>>(Method::GET, &["subjects"], &[("limit", "1")], None).await;
            listed.map_err(|error| about(error, role))?;
        }
        let mut source = snapshot::read(&self.source, &self.progress).await?;
        let mut target = snapshot::read(&self.target, &self.progress).await?;
        let scopes = source.scopes();
        source.configs = snapshot::settings(&self.source, "config", &scopes, &mut source.omissions).await?;
        target.configs = snapshot::settings(&self.target, "config", &scopes, &mut target.omissions).await?;
        target.modes = snapshot::settings(&self.target, "mode", &scopes, &mut target.omissions).await?;
        if !target.modes.contains_key(&None) {
            return Err(Error::Invalid("the target does not tell its mode, which an import must change".to_owned()));
        }
        let planned = tokio::task::spawn_blocking(move || Plan::new(source, &target)).await;
        planned.map_err(|error| Error::Invalid(error.to_string()))
    }

    /// The versions that the running [`Import::plan`] has read, or that the running [`Import::apply`] has written.
    pub fn progress(&self) -> usize {
        self.progress.load(Ordering::Relaxed)
    }
}

impl Omission {
    fn schema(message: String) -> Omission {
        Omission { message, is_schema: true }
    }

    fn detail(message: String) -> Omission {
        Omission { message, is_schema: false }
    }
}

impl fmt::Display for VersionKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "version {} of {}", self.version, self.subject)
    }
}

/// A subject, or `None` for the whole registry.
type Scope = Option<String>;

fn scope_name(scope: &Scope) -> String {
    scope.as_ref().map_or_else(|| "the registry".to_owned(), |subject| format!("subject {subject}"))
}

fn scope_path<'a>(route: &'a str, scope: &'a Scope) -> Vec<&'a str> {
    [route].into_iter().chain(scope.as_deref()).collect()
}

/// Names the registry or version of a refusal. Other errors name their registry already.
fn about(error: Error, what: &str) -> Error {
    match error {
        Error::Refused { status, code, message } => {
            Error::Refused { status, code, message: format!("{what}: {message}") }
        }
        error => error,
    }
}

/// Repeats a request through a failover or a rate limit. Every request of an import is idempotent.
async fn call<T: DeserializeOwned>(
    client: &Client,
    method: Method,
    path: &[&str],
    query: &[(&str, &str)],
    body: Option<&Value>,
) -> Result<T> {
    let mut retries = 0;
    loop {
        let result = client.call(method.clone(), path, query, body).await;
        let retries_max = match &result {
            Err(Error::Refused { status: 429, .. }) => RATE_LIMIT_RETRIES,
            Err(Error::Unreachable { .. } | Error::Refused { status: 500.., .. }) => RETRIES,
            _ => 0,
        };
        if retries >= retries_max {
            return result;
        }
        drop(result);
        tokio::time::sleep(BACKOFF.wait(retries, rand::random())).await;
        retries += 1;
    }
}

const REQUESTS_IN_FLIGHT: usize = 16;
const BACKOFF: Backoff = Backoff::from_millis(120, 7_700);
const RETRIES: u32 = 6;
const RATE_LIMIT_RETRIES: u32 = 30;
