//! Parses and compares schemas on blocking threads, within limits for threads and memory.

use std::sync::Arc;

use thalweg_schema::limits::SCHEMA_BYTES_MAX;
use thalweg_schema::{Format, Incompatibility, Schema, SchemaSource};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::cache::Cache;
use super::error::{self, Error, Result};
use super::replica::Replica;
use super::state::{Comparison, Content, Digest, Direction, Key, Sources};
use crate::client::Definition;
use crate::threads::{self, SMALL_THREADS};

pub(super) struct Parser {
    small: Pool,
    large: Pool,
    stored: Cache<Key, Weighed>,
}

/// A schema with its weight.
type Weighed = (Arc<Schema>, usize);

struct Pool {
    /// Requests wait here and not in the queue of the threads, which would keep the work of a dropped request.
    threads: Arc<Semaphore>,
    /// For the weights of the drafts of requests in progress.
    memory: Arc<Semaphore>,
}

/// The parsed schema of a request.
pub(super) struct Draft {
    pub content: Arc<Content>,
    /// Before normalization.
    pub plain_digest: Digest,
    /// Before and after normalization, of the same Protobuf file with every map written as `map<>`.
    map_form_digests: [Digest; 2],
    schema: Arc<Schema>,
    has_scales: bool,
    weight: usize,
    _memory: OwnedSemaphorePermit,
}

impl Draft {
    /// Before and after normalization, and then those of the `map<>` form.
    pub(super) fn digests(&self) -> [Digest; 4] {
        [self.plain_digest, self.content.digest, self.map_form_digests[0], self.map_form_digests[1]]
    }

    fn parsed(&self) -> Weighed {
        (Arc::clone(&self.schema), self.weight)
    }
}

impl Parser {
    pub(super) fn new() -> Parser {
        let pool = |threads| Pool {
            threads: Arc::new(Semaphore::new(threads)),
            memory: Arc::new(Semaphore::new(DRAFTS_WEIGHT_MAX)),
        };
        Parser { small: pool(SMALL_THREADS), large: pool(1), stored: Cache::new(CACHED_WEIGHT_MAX) }
    }

    fn pool(&self, weight: usize) -> &Pool {
        if threads::is_large(weight) { &self.large } else { &self.small }
    }

    /// The work keeps its thread's permit even if the request is dropped.
    async fn run<T: Send + 'static>(
        &self,
        weight: usize,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let thread = Arc::clone(&self.pool(weight).threads).acquire_owned().await.map_err(|_| Error::busy())?;
        let task = threads::spawn(weight, move || {
            let _thread = thread;
            work()
        });
        task.await.unwrap_or_else(|_| Err(Error::invalid_schema("the registry failed on it. Please report this.")))
    }

    pub(super) async fn draft(&self, definition: Definition, sources: Sources, normalize: bool) -> Result<Arc<Draft>> {
        let weight = weight(definition.format, &definition.text, &sources);
        let share = weight.min(DRAFTS_WEIGHT_MAX / 2) as u32;
        let memory =
            Arc::clone(&self.pool(weight).memory).acquire_many_owned(share).await.map_err(|_| Error::busy())?;
        self.run(weight, move || {
            let Definition { format, text, references } = definition;
            let mut schema = parse(format, &text, &sources)?;
            let digests_of = |schema: &Schema| {
                let digest_of = |identity: Vec<u8>| Content::digest_of(format, &references, &identity);
                let of_map_form = digest_of(schema.identity());
                (schema.numbered_identity().map_or(of_map_form, digest_of), of_map_form)
            };
            let (plain_digest, of_map_form) = digests_of(&schema);
            let (mut digest, mut map_form_digests) = (plain_digest, [of_map_form; 2]);
            if normalize {
                schema = parse(format, &schema.normalized_text(), &sources)?;
                (digest, map_form_digests[1]) = digests_of(&schema);
            }
            let text = schema.text();
            if text.len() > SCHEMA_BYTES_MAX {
                let cause = format!("its stored form has {} bytes; the limit is {SCHEMA_BYTES_MAX}", text.len());
                return Err(Error::invalid_schema(cause));
            }
            let content = Arc::new(Content::new(format, text, references, digest));
            let (has_scales, schema) = (schema.has_scales(), Arc::new(schema));
            Ok(Arc::new(Draft { content, plain_digest, map_form_digests, schema, has_scales, weight, _memory: memory }))
        })
        .await
    }

    async fn stored(&self, replica: &Replica, key: Key) -> Result<Weighed> {
        if let Some(cached) = self.stored.get(&key) {
            return Ok(cached);
        }
        let (content, sources) = replica.read(|catalog| {
            let content = catalog.schema(key.0).ok().filter(|content| content.digest == key.1);
            let content = content.ok_or_else(|| Error::no_schema(key.0))?;
            Ok::<_, Error>((Arc::clone(content), catalog.sources(&content.references)?))
        })?;
        let weight = weight(content.format, &content.text, &sources);
        let parsed = self.run(weight, move || parse(content.format, &content.text, &sources)).await;
        let schema = Arc::new(parsed.map_err(|error| Error {
            message: format!("The stored schema {} cannot be used. {}", key.0, error.message),
            ..error
        })?);
        self.stored.insert(key, (Arc::clone(&schema), weight), weight);
        Ok((schema, weight))
    }

    /// The file descriptor of a stored Protobuf schema, in base64.
    pub(super) async fn serialized(&self, replica: &Replica, key: Key) -> Result<Option<String>> {
        let (schema, weight) = self.stored(replica, key).await?;
        self.run(weight, move || Ok(schema.serialized())).await
    }

    /// The reasons against the first version that has any. Other requests get a thread between two comparisons.
    pub(super) async fn compare(&self, replica: &Replica, draft: &Draft, all: &[Comparison]) -> Result<Vec<String>> {
        let mut messages = Vec::new();
        for comparisons in all.chunk_by(|one, other| one.version == other.version) {
            for &comparison @ Comparison { version, key, direction, is_only_of_scales } in comparisons {
                let found = if is_only_of_scales {
                    match self.changed_scales(replica, draft, comparison, all).await {
                        // The level does not need this version, so one that cannot be parsed refuses nothing.
                        Err(error) if error.code == error::INVALID_SCHEMA => continue,
                        found => found?,
                    }
                } else {
                    self.check(draft.parsed(), self.stored(replica, key).await?, direction).await?
                };
                let roles = match direction {
                    Direction::Backward => {
                        format!("The new schema (reader) cannot read records of version {version} (writer)")
                    }
                    Direction::Forward => {
                        format!("Version {version} (reader) cannot read records of the new schema (writer)")
                    }
                };
                messages.extend(found.iter().map(|reason| format!("{roles}: {reason}")));
            }
            if !messages.is_empty() {
                break;
            }
        }
        Ok(messages)
    }

    /// The scales that differ from those of the version `old`, unless a version in between has changed them already.
    async fn changed_scales(
        &self,
        replica: &Replica,
        draft: &Draft,
        old: Comparison,
        all: &[Comparison],
    ) -> Result<Vec<Incompatibility>> {
        if !draft.has_scales {
            return Ok(Vec::new());
        }
        let stored = self.stored(replica, old.key).await?;
        let mut found = self.check(draft.parsed(), stored.clone(), old.direction).await?;
        found.retain(Incompatibility::is_changed_scale);
        for later in all.iter().filter(|later| later.version > old.version && later.direction == old.direction) {
            if found.is_empty() {
                break;
            }
            let admitted = self.check(self.stored(replica, later.key).await?, stored.clone(), old.direction).await?;
            found.retain(|change| !admitted.iter().any(|one| one.is_changed_scale() && one.path == change.path));
        }
        Ok(found)
    }

    async fn check(&self, new: Weighed, old: Weighed, direction: Direction) -> Result<Vec<Incompatibility>> {
        let ((reader, reader_weight), (writer, writer_weight)) = match direction {
            Direction::Backward => (new, old),
            Direction::Forward => (old, new),
        };
        self.run(reader_weight.max(writer_weight), move || Ok(reader.incompatibilities(&writer))).await
    }
}

fn parse(format: Format, text: &str, sources: &Sources) -> Result<Schema> {
    let sources: Vec<SchemaSource<'_>> =
        sources.iter().map(|(name, content)| SchemaSource::new(name, &content.text)).collect();
    Schema::parse(format, text, &sources).map_err(Error::invalid_schema)
}

fn weight(format: Format, text: &str, sources: &Sources) -> usize {
    let bytes = text.len() + sources.iter().map(|(_, content)| content.text.len()).sum::<usize>();
    threads::weight(format, bytes)
}

const DRAFTS_WEIGHT_MAX: usize = 8 << 20;
const CACHED_WEIGHT_MAX: usize = 8 << 20;

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_panic_is_an_error_and_frees_its_thread() {
        let parser = Parser::new();
        let error = parser.run::<()>(0, || panic!("a fault in a parser")).await.unwrap_err();
        assert_eq!((error.code, parser.small.threads.available_permits()), (42201, SMALL_THREADS));
    }

    #[tokio::test]
    async fn large_schemas_wait_for_one_thread_and_small_ones_pass_them() {
        let parser = Parser::new();
        let draft = |padding| {
            let text = format!("message A {{}}{}", " ".repeat(padding));
            Box::pin(parser.draft(Definition::new(Format::Protobuf, text, Vec::new()), Vec::new(), false))
        };
        let _busy = parser.large.threads.try_acquire().unwrap();
        let mut large: Vec<_> = (0..20).map(|_| draft(60_000)).collect();
        assert!(large.iter_mut().all(|waiting| waiting.now_or_never().is_none()));
        assert_eq!(parser.small.memory.available_permits(), DRAFTS_WEIGHT_MAX);
        draft(0).await.unwrap();
    }
}
