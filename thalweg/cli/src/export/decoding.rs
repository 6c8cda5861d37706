//! The options of `--decode`, and the choice of each topic's columns.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::http::Method;
use bytes::Bytes;
use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_client::{Client, Record};
use thalweg_model::{TopicName, TopicPartition};
use thalweg_schema::columns::{Layout, Version};
use thalweg_schema::{Frame, Schema};
use thalweg_schema_registry::client::{self as registry, Resolver};

use super::Format;
use super::range::Task;
use super::reader::Reader;
use crate::shared::connection::Connection;
use crate::shared::output::note;
use crate::shared::registry::RegistryOptions;

#[derive(Debug, Args)]
pub struct DecodeOptions {
    /// Decode keys and values with their schemas: typed columns in Parquet, objects in JSON
    #[arg(long)]
    pub decode: bool,
    /// The subject whose versions give the columns of the values [default: TOPIC-value, or that of the first record]
    #[arg(long, value_name = "NAME", requires = "decode")]
    subject: Option<String>,
    /// The same for the keys [default: TOPIC-key, or that of the first record]
    #[arg(long, value_name = "NAME", requires = "decode")]
    key_subject: Option<String>,
    /// The Protobuf message that gives the columns of the values [default: that of the first record]
    #[arg(long, value_name = "NAME", requires = "decode")]
    message: Option<String>,
    #[command(flatten)]
    registry: RegistryOptions,
}

/// What all partitions of a decoded export share.
pub struct Decoding {
    pub resolver: Resolver,
    /// Empty for JSON.
    pub layouts: BTreeMap<TopicName, Layouts>,
}

/// The Parquet columns of one topic.
pub struct Layouts {
    /// Keys without a subject stay bytes.
    pub key: Option<Arc<Layout>>,
    pub value: Arc<Layout>,
}

/// The keys or the values of a topic.
struct Part<'a> {
    resolver: &'a Resolver,
    topic: &'a TopicName,
    /// `key` or `value`.
    name: &'static str,
    subject: Option<&'a str>,
    message: Option<&'a str>,
}

/// What the first record that decodes was written with.
struct Example {
    id: i32,
    message: Option<String>,
}

impl DecodeOptions {
    /// Refuses options that would have no effect.
    pub fn check(&self, format: Format) -> Result<(), Failure> {
        if self.registry.is_given() && !self.decode {
            return Err(Failure::usage("the options of a schema registry need --decode"));
        }
        if format == Format::Json && (self.subject.is_some() || self.key_subject.is_some() || self.message.is_some()) {
            return Err(Failure::usage(
                "--subject, --key-subject and --message choose Parquet columns; --format json needs none of them",
            ));
        }
        Ok(())
    }

    /// The ranges of `tasks` have their ends already, so the subjects hold the versions of all their records.
    pub async fn open(
        &self,
        connection: &Connection,
        client: &Client,
        format: Format,
        tasks: &BTreeMap<TopicPartition, Task>,
    ) -> Result<Option<Decoding>, Failure> {
        if !self.decode {
            return Ok(None);
        }
        let resolver = Resolver::new(self.registry.open(connection).await?);
        let mut topics: BTreeMap<&TopicName, Vec<(&TopicPartition, &Task)>> = BTreeMap::new();
        for (tp, task) in tasks.iter().filter(|(_, task)| format == Format::Parquet && task.at.0 < task.begun.to) {
            topics.entry(&tp.topic).or_default().push((tp, task));
        }
        let mut layouts = BTreeMap::new();
        for (topic, tasks) in topics {
            let (keys, values): (Vec<_>, Vec<_>) =
                first_records(client, &tasks).await?.into_iter().map(|record| (record.key, record.value)).unzip();
            let part = |name, subject, message| Part { resolver: &resolver, topic, name, subject, message };
            let key = part("key", self.key_subject.as_deref(), None).layout(&keys).await?;
            let value = part("value", self.subject.as_deref(), self.message.as_deref()).layout(&values).await?;
            let value = value.unwrap_or_else(|| {
                note(&format!("{topic} has no subject, so its values get no typed column; --subject names one"));
                Layout::new("value", &[])
            });
            layouts.insert(topic.clone(), Layouts { key: key.map(Arc::new), value: Arc::new(value) });
        }
        Ok(Some(Decoding { resolver, layouts }))
    }
}

impl Part<'_> {
    /// `None` without a subject.
    async fn layout(&self, samples: &[Option<Bytes>]) -> Result<Option<Layout>, Failure> {
        let example = self.example(samples).await?;
        let Some((subject, numbers)) = self.subject(example.as_ref()).await? else { return Ok(None) };
        let mut message = self.message.map(str::to_owned);
        let (mut versions, mut field_count, mut has_message) = (Vec::new(), 0, false);
        for number in numbers.into_iter().rev() {
            let Some((id, schema)) = self.version(&subject, number).await? else { continue };
            let names = schema.message_names();
            if message.is_none() {
                let of_example = example.as_ref().and_then(|example| example.message.as_ref());
                message = of_example.filter(|name| names.contains(name)).or(names.first()).cloned();
            }
            // The order of a file's messages can differ between versions.
            let index = message.as_deref().and_then(|message| position(&names, message));
            has_message |= index.is_some();
            let Some(index) = index.or(names.is_empty().then_some(0)) else { continue };
            let Some(kind) = schema.value_type(index) else { continue };
            field_count += kind.field_count();
            if field_count > FIELDS_MAX {
                note(&format!("{subject} has too many fields, so versions up to {number} get no typed columns"));
                break;
            }
            versions.push(Version::new(id, index, kind));
        }
        if let Some(message) = self.message.filter(|_| !has_message) {
            return Err(Failure::not_found(format!("no version of {subject} has the Protobuf message {message}")));
        }
        let of_message = message.map(|message| format!(", message {message}")).unwrap_or_default();
        note(&format!(
            "{}: the {} columns hold {} version(s) of {subject}{of_message}",
            self.topic,
            self.name,
            versions.len()
        ));
        versions.reverse();
        Ok(Some(Layout::new(self.name, &versions)))
    }

    async fn example(&self, samples: &[Option<Bytes>]) -> Result<Option<Example>, Failure> {
        for Frame { id, payload, .. } in samples.iter().flatten().filter_map(|bytes| Frame::parse(bytes)) {
            let schema = match self.resolver.by_id(id).await {
                Err(error) if error.concerns_one_schema() => continue,
                schema => schema?,
            };
            if let Ok(index) = schema.to_json(payload).and_then(|_| schema.message_of(payload)) {
                return Ok(Some(Example { id, message: schema.message_names().into_iter().nth(index) }));
            }
        }
        Ok(None)
    }

    /// With the numbers of its versions, from the oldest.
    async fn subject(&self, example: Option<&Example>) -> Result<Option<(String, Vec<i32>)>, Failure> {
        let usual = format!("{}-{}", self.topic, self.name);
        if let Some(found) = self.with_versions(self.subject.unwrap_or(&usual)).await? {
            return Ok(Some(found));
        }
        if let Some(subject) = self.subject {
            return Err(Failure::not_found(format!("subject {subject} does not exist; see `thalweg schema list`")));
        }
        let Some(example) = example else { return Ok(None) };
        let path = ["schemas", "ids", &example.id.to_string(), "subjects"];
        let subjects: Vec<String> =
            match self.resolver.client().call(Method::GET, &path, &[("deleted", "true")], None).await {
                Err(error) if error.is_not_found() => return Ok(None),
                subjects => subjects?,
            };
        let prefix = format!("{}-", self.topic);
        match subjects.iter().min_by_key(|subject| (!subject.starts_with(&prefix), *subject)) {
            Some(subject) => self.with_versions(subject).await,
            None => Ok(None),
        }
    }

    async fn with_versions(&self, subject: &str) -> Result<Option<(String, Vec<i32>)>, Failure> {
        let mut numbers = match self.resolver.client().versions(subject, true).await {
            Err(error) if error.is_not_found() => return Ok(None),
            numbers => numbers?,
        };
        numbers.sort_unstable();
        Ok(Some((subject.to_owned(), numbers)))
    }

    /// `None` if the version is gone or unusable. Its records then say why.
    async fn version(&self, subject: &str, number: i32) -> Result<Option<(i32, Arc<Schema>)>, Failure> {
        let fetched = async {
            let found = self.resolver.client().version(subject, registry::Version::Number(number), true).await?;
            Ok::<_, registry::Error>((found.id, self.resolver.parse(&found.definition).await?))
        };
        match fetched.await {
            Err(error) if error.concerns_one_schema() => Ok(None),
            fetched => Ok(Some(fetched?)),
        }
    }
}

/// `wanted` may lack the package.
fn position(names: &[String], wanted: &str) -> Option<usize> {
    let suffix = format!(".{wanted}");
    names.iter().position(|name| name == wanted).or_else(|| names.iter().position(|name| name.ends_with(&suffix)))
}

/// A few records with a value, from the start of the ranges.
async fn first_records(client: &Client, tasks: &[(&TopicPartition, &Task)]) -> Result<Vec<Record>, Failure> {
    for (tp, task) in tasks {
        let mut reader = Reader::new(client, tp, task)?;
        while let Some((set, _)) = reader.read().await.map_err(|error| error.at(&tp.to_string()))? {
            // The export itself reports a damaged record.
            let records = set.into_iter().map_while(Result::ok).filter(|record| record.value.is_some());
            let records: Vec<Record> = records.take(SAMPLES_MAX).collect();
            if !records.is_empty() {
                return Ok(records);
            }
        }
    }
    Ok(Vec::new())
}

const SAMPLES_MAX: usize = 100;
/// Of all versions of a subject together.
const FIELDS_MAX: usize = 500_000;
