//! Tells beforehand which records their topic would refuse. A refusal aborts a transaction, and most workers also read aborted records.

use std::cell::RefCell;
use std::collections::BTreeMap;

use axum::http::Method;
use serde_json::Value;
use thalweg_admin::failure::Failure;
use thalweg_broker::machine::api::schema_ids::{Freshness, Produced, SchemaId, Verdict};
use thalweg_client::admin::{ConfigEntry, ConfigResource, ConfigSource};
use thalweg_client::{Client, ClientError, ErrorCode, ProducerRecord};
use thalweg_model::Timestamp;
use thalweg_model::topic_config::{CodecConfig, SchemaValidation};
use thalweg_schema::naming::Guid;
use thalweg_schema_registry::client::{Client as Registry, Error as RegistryError};
use thalweg_wire::compression::Compression;
use thalweg_wire::records::{RecordBatchBuilder, UnpackedBatch, first_record_above};

use crate::shared::connection::Connection;
use crate::shared::output::note;
use crate::shared::registry::RegistryOptions;

pub(super) struct Rules<'a> {
    client: &'a Client,
    connection: &'a Connection,
    registry_options: &'a RegistryOptions,
    /// Opened for the first schema id.
    registry: Option<Result<Registry, String>>,
    /// Without those whose configuration the user may not read.
    topics: BTreeMap<String, TopicRules>,
    /// By subject and id. An id that cannot be checked counts as registered, so the broker decides.
    is_registered: BTreeMap<(String, String), bool>,
}

#[derive(Clone, Copy)]
struct TopicRules {
    batch_bytes_max: usize,
    record_bytes_max: u32,
    is_uncompressed: bool,
    needs_key: bool,
    validation: SchemaValidation,
}

impl<'a> Rules<'a> {
    pub(super) fn new(
        client: &'a Client,
        connection: &'a Connection,
        registry_options: &'a RegistryOptions,
    ) -> Rules<'a> {
        let (registry, topics, is_registered) = Default::default();
        Rules { client, connection, registry_options, registry, topics, is_registered }
    }

    pub(super) async fn look_up_topics(&mut self, topics: Vec<String>) -> Result<(), Failure> {
        let resources = Vec::from_iter(topics.iter().cloned().map(ConfigResource::Topic));
        let described = self.client.admin().describe_resources(&resources, false).await?;
        for (topic, settings) in topics.into_iter().zip(described) {
            match settings {
                Err(ClientError::Broker { code: ErrorCode::TopicAuthorizationFailed, .. }) => {
                    note(&format!(
                        "the records for {topic} cannot be checked beforehand without DescribeConfigs on it"
                    ));
                }
                settings => {
                    let entries = Vec::from_iter(settings?.into_iter().map(|(entry, _)| entry));
                    self.topics.insert(topic, TopicRules::of(&entries));
                }
            }
        }
        Ok(())
    }

    /// Why the record's topic would refuse it, as far as [`Rules::look_up_topics`] could tell.
    pub(super) async fn refusal(&mut self, record: &ProducerRecord) -> Result<Option<String>, Failure> {
        let Some(rules) = self.topics.get(&record.topic).copied() else { return Ok(None) };
        if rules.needs_key && record.key.is_none() {
            return Ok(Some("the record has no key, and the topic is compacted".to_owned()));
        }
        let batch = batch_of(record, Compression::None)?;
        if let Some(reason) = rules.size_refusal(record, &batch)? {
            return Ok(Some(reason));
        }
        if rules.validation.is_on() {
            self.schema_refusal(&record.topic, rules.validation, &batch).await
        } else {
            Ok(None)
        }
    }

    /// Runs the brokers' own check, and repeats it after each id that had to be looked up.
    async fn schema_refusal(
        &mut self,
        topic: &str,
        validation: SchemaValidation,
        batch: &[u8],
    ) -> Result<Option<String>, Failure> {
        loop {
            let (verdict, unknown) = {
                let unknown = RefCell::new(None);
                let lookup = |subject: &str, id: SchemaId| {
                    let known = self.is_registered.get(&(subject.to_owned(), id.to_string()));
                    unknown.replace(known.is_none().then(|| (subject.to_owned(), id)));
                    known == Some(&true)
                };
                let records = &UnpackedBatch::open(batch).map_err(unencodable)?;
                (Produced { topic, validation, records }.decide(Freshness::Current, &lookup), unknown.take())
            };
            match (verdict, unknown) {
                (_, Some((subject, id))) => {
                    let is_registered = self.look_up(&subject, id).await.unwrap_or_else(|error| {
                        note(&format!("{id} of {subject} cannot be checked beforehand: {error}"));
                        true
                    });
                    self.is_registered.insert((subject, id.to_string()), is_registered);
                }
                (Verdict::Refuse { message, .. }, None) => {
                    return Ok(Some(message.trim_start_matches("record 0 of the batch: ").to_owned()));
                }
                (Verdict::Accept | Verdict::CatchUp | Verdict::Postpone, None) => return Ok(None),
            }
        }
    }

    async fn look_up(&mut self, subject: &str, id: SchemaId) -> Result<bool, String> {
        let registry = match self.registry.take() {
            Some(registry) => registry,
            None => self.open_registry().await,
        };
        let registry = self.registry.insert(registry).as_ref().map_err(String::clone)?;
        match has_id(registry, subject, id).await {
            Err(error) if error.is_not_found() => Ok(false),
            found => found.map_err(|error| error.to_string()),
        }
    }

    async fn open_registry(&self) -> Result<Registry, String> {
        let opened = self.registry_options.open(self.connection).await;
        let registry = opened.map_err(|failure| failure.message().to_owned())?;
        if registry.cluster_id().await.map_err(|error| error.to_string())? != self.client.metadata().cluster_id {
            return Err("the brokers use their own registry, and the given one is another".to_owned());
        }
        Ok(registry)
    }
}

impl TopicRules {
    fn of(entries: &[ConfigEntry]) -> TopicRules {
        let value = |key: &str| entries.iter().find(|entry| entry.name == key).and_then(|entry| entry.value.as_deref());
        let set = entries.iter().filter(|entry| entry.source != ConfigSource::Default);
        let set = BTreeMap::from_iter(set.filter_map(|entry| Some((entry.name.clone(), entry.value.clone()?))));
        TopicRules {
            batch_bytes_max: value("max.message.bytes").and_then(|bytes| bytes.parse().ok()).unwrap_or(usize::MAX),
            record_bytes_max: CodecConfig::from_overrides(&set).unwrap_or_default().record_bytes_max,
            is_uncompressed: value("compression.type") == Some("uncompressed"),
            needs_key: value("cleanup.policy").is_some_and(|policy| policy.contains("compact")),
            validation: SchemaValidation::from_overrides(&set).unwrap_or_default(),
        }
    }

    /// `batch` holds `record` without compression.
    fn size_refusal(&self, record: &ProducerRecord, batch: &[u8]) -> Result<Option<String>, Failure> {
        if batch.len() > self.record_bytes_max as usize
            && let Some((_, size)) = first_record_above(batch, self.record_bytes_max).map_err(unencodable)?
        {
            let max = self.record_bytes_max;
            return Ok(Some(format!("the record has {size} bytes, and max.decompressed.message.bytes is {max}")));
        }
        // Compression does not double a batch.
        let max = self.batch_bytes_max;
        let sent = if batch.len() > max / 2 { batch_of(record, super::COMPRESSION)?.len() } else { 0 };
        let size = if self.is_uncompressed { sent.max(batch.len()) } else { sent };
        Ok((size > max).then(|| format!("the record needs {size} bytes, and max.message.bytes is {max}")))
    }
}

fn batch_of(record: &ProducerRecord, compression: Compression) -> Result<bytes::Bytes, Failure> {
    let headers = Vec::from_iter(record.headers.iter().map(|header| (header.key.as_str(), header.value.as_deref())));
    let mut builder = RecordBatchBuilder::new(compression);
    builder.append(Timestamp(0), record.key.as_deref(), record.value.as_deref(), &headers);
    builder.build().map_err(unencodable)
}

async fn has_id(registry: &Registry, subject: &str, id: SchemaId) -> Result<bool, RegistryError> {
    // This fails for a subject that the user may not see, whereas the list below would only leave it out.
    registry.versions(subject, true).await?;
    let ids = match id {
        SchemaId::Number(id) => vec![id.to_string()],
        SchemaId::Guid(guid) => {
            let path = ["schemas", "guids", &Guid(guid).to_string(), "ids"];
            let found: Vec<Value> = registry.call(Method::GET, &path, &[], None).await?;
            found.iter().map(|one| one["id"].to_string()).collect()
        }
    };
    for id in ids {
        let path = ["schemas", "ids", &id, "versions"];
        let uses: Vec<Value> = registry.call(Method::GET, &path, &[("deleted", "true")], None).await?;
        if uses.iter().any(|one| one["subject"] == subject) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn unencodable(error: impl std::fmt::Display) -> Failure {
    Failure::failed(format!("a record cannot be encoded: {error}"))
}
