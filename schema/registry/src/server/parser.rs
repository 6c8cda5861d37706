//! Parses and compares schemas on blocking threads, within limits for threads and memory.

use std::sync::Arc;

use thalweg_schema::limits::SCHEMA_BYTES_MAX;
use thalweg_schema::{Format, Schema, Source};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::cache::Cache;
use super::error::{Error, Result};
use super::replica::Replica;
use super::state::{Comparison, Content, Digest, Direction, Key, Sources};
use crate::client::Definition;

pub(super) struct Parser {
    threads: Arc<Semaphore>,
    /// For the drafts of requests in progress, in bytes of source.
    memory: Arc<Semaphore>,
    stored: Cache<Key, Arc<Schema>>,
}

/// The parsed schema of a request.
pub(super) struct Draft {
    pub content: Arc<Content>,
    /// Before normalization.
    pub plain_digest: Digest,
    schema: Schema,
    _memory: OwnedSemaphorePermit,
}

impl Parser {
    pub fn new() -> Parser {
        Parser {
            threads: Arc::new(Semaphore::new(THREADS_MAX)),
            memory: Arc::new(Semaphore::new(DRAFT_BYTES_MAX)),
            stored: Cache::new(CACHED_BYTES_MAX),
        }
    }

    /// The work keeps its thread's permit even if the request is dropped.
    async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
        let thread = Arc::clone(&self.threads).acquire_owned().await.map_err(|_| Error::busy())?;
        let task = tokio::task::spawn_blocking(move || {
            let _thread = thread;
            work()
        });
        task.await.unwrap_or_else(|_| Err(Error::invalid_schema("the registry failed on it. Please report this.")))
    }

    pub async fn draft(&self, definition: Definition, sources: Sources, normalize: bool) -> Result<Arc<Draft>> {
        let bytes = weight(&definition.text, &sources).min(DRAFT_BYTES_MAX / 2) as u32;
        let memory = Arc::clone(&self.memory).acquire_many_owned(bytes).await.map_err(|_| Error::busy())?;
        self.run(move || {
            let Definition { format, text, references } = definition;
            let mut schema = parse(format, &text, &sources)?;
            let plain_digest = Content::digest_of(format, &references, &schema.identity());
            let mut digest = plain_digest;
            if normalize {
                schema = parse(format, &schema.normalized_text(), &sources)?;
                digest = Content::digest_of(format, &references, &schema.identity());
            }
            let text = schema.text();
            if text.len() > SCHEMA_BYTES_MAX {
                let cause = format!("its stored form has {} bytes; the limit is {SCHEMA_BYTES_MAX}", text.len());
                return Err(Error::invalid_schema(cause));
            }
            let content = Arc::new(Content { format, text: text.into(), references: references.into(), digest });
            Ok(Arc::new(Draft { content, plain_digest, schema, _memory: memory }))
        })
        .await
    }

    async fn stored(&self, replica: &Replica, key: Key) -> Result<Arc<Schema>> {
        if let Some(schema) = self.stored.get(&key) {
            return Ok(schema);
        }
        let (content, sources) = replica.read(|catalog| {
            let content = catalog.schema(key.0).ok().filter(|content| content.digest == key.1);
            let content = content.ok_or_else(|| Error::no_schema(key.0))?;
            Ok::<_, Error>((Arc::clone(content), catalog.sources(&content.references)?))
        })?;
        let weight = weight(&content.text, &sources);
        let parsed = self.run(move || parse(content.format, &content.text, &sources)).await;
        let schema = Arc::new(parsed.map_err(|error| Error {
            message: format!("The stored schema {} cannot be used. {}", key.0, error.message),
            ..error
        })?);
        self.stored.insert(key, Arc::clone(&schema), weight);
        Ok(schema)
    }

    /// The file descriptor of a stored Protobuf schema, in base64.
    pub async fn serialized(&self, replica: &Replica, key: Key) -> Result<Option<String>> {
        let schema = self.stored(replica, key).await?;
        self.run(move || Ok(schema.serialized())).await
    }

    /// The reasons against the first version that has any. Other requests get a thread between two comparisons.
    pub async fn compare(&self, replica: &Replica, draft: &Arc<Draft>, all: &[Comparison]) -> Result<Vec<String>> {
        let mut messages = Vec::new();
        for comparisons in all.chunk_by(|one, other| one.version == other.version) {
            for &Comparison { version, key, direction } in comparisons {
                let (draft, stored) = (Arc::clone(draft), self.stored(replica, key).await?);
                let compare = move || {
                    let (found, roles) = match direction {
                        Direction::Backward => (
                            draft.schema.incompatibilities(&stored),
                            format!("The new schema (reader) cannot read records of version {version} (writer)"),
                        ),
                        Direction::Forward => (
                            stored.incompatibilities(&draft.schema),
                            format!("Version {version} (reader) cannot read records of the new schema (writer)"),
                        ),
                    };
                    Ok(found.iter().map(|reason| format!("{roles}: {reason}")).collect::<Vec<_>>())
                };
                messages.extend(self.run(compare).await?);
            }
            if !messages.is_empty() {
                break;
            }
        }
        Ok(messages)
    }
}

fn parse(format: Format, text: &str, sources: &Sources) -> Result<Schema> {
    let sources: Vec<Source<'_>> = sources.iter().map(|(name, content)| Source::new(name, &content.text)).collect();
    Schema::parse(format, text, &sources).map_err(Error::invalid_schema)
}

fn weight(text: &str, sources: &Sources) -> usize {
    WEIGHT_MIN + text.len() + sources.iter().map(|(_, content)| content.text.len()).sum::<usize>()
}

const THREADS_MAX: usize = 4;
/// A parsed schema takes about ten times the bytes of its source.
const DRAFT_BYTES_MAX: usize = 16 << 20;
const CACHED_BYTES_MAX: usize = 4 << 20;
const WEIGHT_MIN: usize = 8 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_is_an_error_and_frees_its_thread() {
        let parser = Parser::new();
        let error = parser.run::<()>(|| panic!("a fault in a parser")).await.unwrap_err();
        assert_eq!((error.code, parser.threads.available_permits()), (42201, THREADS_MAX));
    }
}
