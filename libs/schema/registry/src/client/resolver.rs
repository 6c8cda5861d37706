//! Fetches and parses the schemas that records name, and keeps them.

mod names;

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use thalweg_schema::limits::{REFERENCES_MAX, SOURCE_BYTES_MAX};
use thalweg_schema::{Frame, Schema, SchemaSource};
use tokio::time::Instant;

use super::{Client, Definition, Error, Reference, Result, Version};
use crate::threads;

/// Keeps the schemas of one caller. It must not be shared between users with different permissions.
pub struct Resolver {
    client: Client,
    cache: Mutex<Cache>,
    ids: names::Ids,
}

#[derive(Default)]
struct Cache {
    schemas: HashMap<i32, Arc<Schema>>,
    source_bytes: usize,
    /// With their expiry, so that a topic of unknown ids does not cause a request for each record.
    failures: HashMap<i32, (Error, Instant)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Decoded {
    /// The bytes do not start with a schema id.
    Unframed,
    Json {
        id: i32,
        json: String,
    },
    /// The id is unknown or not permitted, or the bytes do not fit its schema.
    Raw {
        id: i32,
        reason: String,
    },
}

impl Resolver {
    pub fn new(client: Client) -> Resolver {
        Resolver { client, cache: Mutex::default(), ids: Mutex::default() }
    }

    pub fn client(&self) -> &Client {
        &self.client
    }

    /// # Errors
    /// The registry is unavailable or refuses the login, so no other record can be decoded either.
    pub async fn decode(&self, bytes: &[u8]) -> Result<Decoded> {
        let Some(Frame { id, payload, .. }) = Frame::parse(bytes) else { return Ok(Decoded::Unframed) };
        Ok(match self.by_id(id).await {
            Ok(schema) => Decoded::of(id, &schema, payload),
            Err(error) if error.concerns_one_schema() => Decoded::Raw { id, reason: error.to_string() },
            Err(error) => return Err(error),
        })
    }

    /// # Errors
    /// See [`Error::concerns_one_schema`].
    pub async fn by_id(&self, id: i32) -> Result<Arc<Schema>> {
        if let Some(known) = self.cache().get(id) {
            return known;
        }
        if id < 0 {
            return Err(Error::Invalid(format!("{id} is not a schema id")));
        }
        let fetched = match self.client.schema(id).await {
            Ok(definition) => self.parse_counting(&definition).await.map_err(|error| match error {
                error if error.concerns_one_schema() => Error::Invalid(format!("schema {id} cannot be used: {error}")),
                error => error,
            }),
            Err(error) if error.is_not_found() => {
                Err(Error::Invalid(format!("the registry has no schema with id {id}")))
            }
            Err(error) => Err(error),
        };
        self.cache().insert(id, fetched)
    }

    /// Fetches the references, and parses the schema.
    ///
    /// # Errors
    /// A reference cannot be fetched, or the schema is invalid.
    pub async fn parse(&self, definition: &Definition) -> Result<Arc<Schema>> {
        Ok(self.parse_counting(definition).await?.0)
    }

    async fn parse_counting(&self, definition: &Definition) -> Result<(Arc<Schema>, usize)> {
        let sources = self.sources(&definition.references).await?;
        let bytes = definition.text.len() + sources.iter().map(|(_, text)| text.len()).sum::<usize>();
        let (format, text) = (definition.format, definition.text.clone());
        let parsed = threads::spawn(threads::weight(format, bytes), move || {
            let sources: Vec<SchemaSource<'_>> =
                sources.iter().map(|(name, text)| SchemaSource::new(name, text)).collect();
            Schema::parse(format, &text, &sources).map_err(|error| error.to_string())
        });
        let schema = parsed.await.unwrap_or_else(|error| Err(error.to_string())).map_err(Error::Invalid)?;
        Ok((Arc::new(schema), bytes))
    }

    /// Names and texts, each before those that use it.
    async fn sources(&self, references: &[Reference]) -> Result<Vec<(String, String)>> {
        enum Step {
            Fetch(Reference),
            Add(String, String),
        }
        let mut steps: Vec<Step> = references.iter().rev().cloned().map(Step::Fetch).collect();
        let (mut sources, mut seen, mut bytes) = (Vec::new(), BTreeSet::new(), 0);
        while let Some(step) = steps.pop() {
            match step {
                Step::Add(name, text) => sources.push((name, text)),
                Step::Fetch(reference) if seen.insert(reference.clone()) => {
                    let version = Version::Number(reference.version);
                    let found = self.client.version(&reference.subject, version, true).await?.definition;
                    bytes += found.text.len() + found.references.len();
                    if seen.len() > REFERENCES_MAX || bytes > SOURCE_BYTES_MAX {
                        let limits = format!("{REFERENCES_MAX} schemas or {} MiB", SOURCE_BYTES_MAX >> 20);
                        return Err(Error::Invalid(format!("its references exceed {limits}")));
                    }
                    steps.push(Step::Add(reference.name, found.text));
                    steps.extend(found.references.into_iter().rev().map(Step::Fetch));
                }
                Step::Fetch(_) => {}
            }
        }
        Ok(sources)
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Cache {
    fn get(&self, id: i32) -> Option<Result<Arc<Schema>>> {
        if let Some(schema) = self.schemas.get(&id) {
            return Some(Ok(Arc::clone(schema)));
        }
        self.failures.get(&id).filter(|(_, expiry)| Instant::now() < *expiry).map(|(error, _)| Err(error.clone()))
    }

    fn insert(&mut self, id: i32, fetched: Result<(Arc<Schema>, usize)>) -> Result<Arc<Schema>> {
        if self.source_bytes > CACHED_SOURCE_BYTES_MAX || self.schemas.len() + self.failures.len() >= CACHED_IDS_MAX {
            *self = Cache::default();
        }
        match &fetched {
            Ok((schema, bytes)) => {
                self.source_bytes += bytes;
                self.schemas.insert(id, Arc::clone(schema));
            }
            Err(error) if error.concerns_one_schema() => {
                self.failures.insert(id, (error.clone(), Instant::now() + FAILURE_LIFETIME));
            }
            Err(_) => {}
        }
        fetched.map(|(schema, _)| schema)
    }
}

const CACHED_SOURCE_BYTES_MAX: usize = 16 << 20;
const CACHED_IDS_MAX: usize = 10_000;
const FAILURE_LIFETIME: Duration = Duration::from_secs(10);
