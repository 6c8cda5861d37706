//! A client for any registry with Confluent's REST API.

mod error;
pub mod import;
mod resolver;
mod transport;
mod types;

use axum::http::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use thalweg_security::http::{Error as HttpError, ErrorKind};
use url::Url;

pub use self::error::Error;
pub use self::resolver::{Decoded, Resolver};
pub use self::transport::Options;
use self::transport::Transport;
pub use self::types::{Definition, Reference, SubjectVersion, Version};
use crate::{Caller, Registry};

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Clone)]
pub struct Client {
    base: Url,
    /// For messages.
    name: String,
    transport: Transport,
}

impl Client {
    /// # Errors
    /// `url` is not an HTTP address, or holds a login. The message does not repeat it.
    pub fn new(url: &str, options: Options) -> Result<Client> {
        let base = Client::check_url(url)?;
        let name = format!("the schema registry at {}", base.as_str().trim_end_matches('/'));
        Ok(Client { transport: Transport::http(options), base, name })
    }

    /// # Errors
    /// As [`Client::new`].
    pub fn check_url(url: &str) -> Result<Url> {
        let base = Url::parse(url).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        let base =
            base.ok_or_else(|| Error::Invalid("a schema registry's URL looks like http://HOST:8081".to_owned()))?;
        if !base.username().is_empty() || base.password().is_some() || base.query().is_some() {
            return Err(Error::Invalid("a schema registry's URL must not hold a login or a query".to_owned()));
        }
        Ok(base)
    }

    /// Calls a registry in this process with the permissions of `caller`.
    pub fn local(registry: &Registry, caller: Caller) -> Client {
        Client {
            base: Url::parse("http://localhost").expect("a valid URL"),
            name: "the schema registry".to_owned(),
            transport: Transport::Local { router: registry.router(), caller },
        }
    }

    /// Any route. The segments of `path` are escaped here.
    ///
    /// # Errors
    /// The registry refuses the request or does not answer.
    pub async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &[&str],
        query: &[(&str, &str)],
        body: Option<&Value>,
    ) -> Result<T> {
        // A URL drops such segments, and the request would reach another route.
        if path.iter().any(|segment| matches!(*segment, "" | "." | "..") || segment.contains(['\t', '\n', '\r'])) {
            return Err(Error::Invalid(
                "a subject cannot be empty, \".\" or \"..\", or hold a tab or line break".to_owned(),
            ));
        }
        let mut url = self.base.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().extend(path);
        }
        if !query.is_empty() {
            url.query_pairs_mut().extend_pairs(query);
        }
        let unreachable = |cause: HttpError| Error::Unreachable {
            message: format!("{} gave no usable answer: {cause}", self.name),
            has_unknown_issuer: cause.has_unknown_issuer,
        };
        let reply = self.transport.send(method, url, body.map(Value::to_string)).await.map_err(unreachable)?;
        let status = reply.status;
        if status.is_success() {
            return serde_json::from_slice(&reply.body)
                .map_err(|error| unreachable(HttpError::new(ErrorKind::Invalid, format!("unexpected JSON: {error}"))));
        }
        let (code, message) = match serde_json::from_slice::<Refusal>(&reply.body) {
            // It is not shortened, because it can list many incompatible fields.
            Ok(refusal) => (refusal.error_code, reply.credentials.hide(&refusal.message)),
            Err(_) => (
                status.as_u16().into(),
                format!("{} answered with the status {status}{}", self.name, reply.reason_suffix()),
            ),
        };
        Err(Error::Refused { status: status.as_u16(), code, message })
    }

    /// `with_deleted` includes soft-deleted subjects.
    pub async fn subjects(&self, with_deleted: bool) -> Result<Vec<String>> {
        self.call(Method::GET, &["subjects"], deleted(with_deleted), None).await
    }

    pub async fn versions(&self, subject: &str, with_deleted: bool) -> Result<Vec<i32>> {
        self.call(Method::GET, &["subjects", subject, "versions"], deleted(with_deleted), None).await
    }

    pub async fn version(&self, subject: &str, version: Version, with_deleted: bool) -> Result<SubjectVersion> {
        let path = ["subjects", subject, "versions", &version.to_string()];
        self.call(Method::GET, &path, deleted(with_deleted), None).await
    }

    pub async fn schema(&self, id: i32) -> Result<Definition> {
        self.call(Method::GET, &["schemas", "ids", &id.to_string()], &[], None).await
    }

    /// Returns the schema's id.
    pub async fn register(&self, subject: &str, definition: &Definition, normalize: bool) -> Result<i32> {
        let (path, query) = (["subjects", subject, "versions"], normalized(normalize));
        Ok(self.call::<Registered>(Method::POST, &path, query, Some(&json!(definition))).await?.id)
    }

    /// Finds the subject's version with this schema.
    pub async fn look_up(&self, subject: &str, definition: &Definition, normalize: bool) -> Result<SubjectVersion> {
        self.call(Method::POST, &["subjects", subject], normalized(normalize), Some(&json!(definition))).await
    }

    /// The reasons why the subject would refuse the schema, or why it is incompatible with `version`. Empty if there are none.
    pub async fn check(&self, subject: &str, version: Option<Version>, definition: &Definition) -> Result<Vec<String>> {
        let version = version.map(|version| version.to_string());
        let path: Vec<&str> =
            ["compatibility", "subjects", subject, "versions"].into_iter().chain(version.as_deref()).collect();
        let verdict: Verdict = self.call(Method::POST, &path, &[("verbose", "true")], Some(&json!(definition))).await?;
        Ok(match verdict.messages.filter(|messages| !messages.is_empty()) {
            _ if verdict.is_compatible => Vec::new(),
            Some(messages) => messages,
            None => vec!["the schema is incompatible; the registry gives no reason".to_owned()],
        })
    }

    /// The level that holds for the subject, or for the whole registry.
    pub async fn compatibility(&self, subject: Option<&str>) -> Result<String> {
        let path: Vec<&str> = ["config"].into_iter().chain(subject).collect();
        Ok(self.call::<Config>(Method::GET, &path, &[("defaultToGlobal", "true")], None).await?.level)
    }

    /// The id of the Kafka cluster that stores the registry.
    pub async fn cluster_id(&self) -> Result<Option<String>> {
        let metadata: Value = self.call(Method::GET, &["v1", "metadata", "id"], &[], None).await?;
        Ok(metadata["scope"]["clusters"]["kafka-cluster"].as_str().map(str::to_owned))
    }
}

fn deleted(with_deleted: bool) -> &'static [(&'static str, &'static str)] {
    if with_deleted { &[("deleted", "true")] } else { &[] }
}

fn normalized(normalize: bool) -> &'static [(&'static str, &'static str)] {
    if normalize { &[("normalize", "true")] } else { &[] }
}

#[derive(Deserialize)]
struct Refusal {
    error_code: u32,
    message: String,
}

#[derive(Deserialize)]
struct Registered {
    id: i32,
}

#[derive(Deserialize)]
struct Verdict {
    is_compatible: bool,
    messages: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct Config {
    #[serde(rename = "compatibilityLevel")]
    level: String,
}
