//! CreateTopics (key 19, versions 0-7).
//!
//! - -1 for partitions or replication factor takes the cluster's default (4+, KIP-464).
//! - Each topic succeeds or fails separately. A topic named twice is error 42 for each mention, a bad name 17, and an
//!   existing topic 36.
//! - The response is sent when this broker serves the topics. From version 5 on it shows their configuration, also for
//!   a topic that is only validated.

use std::collections::{BTreeMap, HashMap};

use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, Refusal, TopicId};
use thalweg_proto::v1;
use thalweg_proto::v1::admin_client::AdminClient;
use thalweg_wire::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreatableTopicConfigs, CreatableTopicResult,
};
use thalweg_wire::messages::{CreateTopicsRequest, CreateTopicsResponse};

use super::describe_configs::topic_entries;
use crate::api::admin_calls::{self, ANSWER_BYTES_MAX};
use crate::api::ignored_settings::warn_of_stored;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::cluster::rpc::kafka_code;
use crate::machine::api::offsets_topic::{self, READ_ONLY};
use crate::machine::image::{ConfigScope, Image};

pub(crate) async fn handle(
    services: &Services,
    _: &RequestContext,
    request: CreateTopicsRequest,
) -> CreateTopicsResponse {
    respond(services, request).await
}

impl Services {
    /// Creates a topic that the node's own settings name, which needs neither a listener nor an ACL. `None` is the default.
    ///
    /// # Errors
    /// As a CreateTopics request.
    pub async fn create_configured_topic(
        &self,
        name: &str,
        partition_count: Option<i32>,
        replication_factor: Option<i16>,
        configs: &BTreeMap<String, String>,
    ) -> Result<(), Refusal> {
        let config =
            |(name, value): (&String, &String)| CreatableTopicConfig { name: name.clone(), value: Some(value.clone()) };
        let topic = CreatableTopic {
            name: name.to_owned(),
            num_partitions: partition_count.unwrap_or(-1),
            replication_factor: replication_factor.unwrap_or(-1),
            configs: configs.iter().map(config).collect(),
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, validate_only: false };

        let failed = respond(self, request).await.topics.into_iter().find(|result| result.error_code != 0);
        failed.map_or(Ok(()), |failed| {
            let code = ErrorCode::from_code(failed.error_code).unwrap_or(ErrorCode::UnknownServerError);
            Err(Refusal::new(code, failed.error_message.unwrap_or_default()))
        })
    }
}

async fn respond(services: &Services, request: CreateTopicsRequest) -> CreateTopicsResponse {
    let mut mentions: HashMap<&str, usize> = HashMap::new();
    for topic in &request.topics {
        *mentions.entry(&topic.name).or_default() += 1;
    }
    let (once, twice): (Vec<&CreatableTopic>, Vec<&CreatableTopic>) =
        request.topics.iter().partition(|topic| mentions.get(topic.name.as_str()) == Some(&1));
    // The coordinator takes an absent value for "the default"; in this request it is an error.
    let has_null = |topic: &&CreatableTopic| topic.configs.iter().any(|config| config.value.is_none());
    let (null_valued, once): (Vec<&CreatableTopic>, Vec<&CreatableTopic>) = once.into_iter().partition(has_null);
    let is_reserved = |topic: &&CreatableTopic| topic.name == offsets_topic::NAME;
    let (reserved, once): (Vec<&CreatableTopic>, Vec<&CreatableTopic>) = once.into_iter().partition(is_reserved);
    let mut created = create(services, &once, request.validate_only, request.timeout_ms).await;
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in once {
        let outcome = created.remove(&topic.name).unwrap_or_else(|| {
            let message = "the coordinator did not answer for this topic".to_owned();
            failed(&topic.name, ErrorCode::UnknownServerError, message)
        });
        topics.push(outcome);
    }
    topics.extend(
        null_valued
            .into_iter()
            .map(|topic| failed(&topic.name, ErrorCode::InvalidConfig, "a configuration has no value".to_owned())),
    );
    // Kafka's code, because the topic exists for every client that asks for it.
    let exists = |topic: &CreatableTopic| failed(&topic.name, ErrorCode::TopicAlreadyExists, READ_ONLY.to_owned());
    topics.extend(reserved.into_iter().map(exists));
    let mut named: Vec<&str> = twice.iter().map(|topic| topic.name.as_str()).collect();
    named.sort_unstable();
    named.dedup();
    topics.extend(
        named.into_iter().map(|name| {
            failed(name, ErrorCode::InvalidRequest, "the request names this topic more than once".to_owned())
        }),
    );
    CreateTopicsResponse { topics, ..Default::default() }
}

async fn create(
    services: &Services,
    topics: &[&CreatableTopic],
    validate_only: bool,
    timeout_ms: i32,
) -> HashMap<String, CreatableTopicResult> {
    if topics.is_empty() {
        return HashMap::new();
    }
    let request = v1::CreateTopicsRequest {
        topics: topics.iter().map(|topic| new_topic(topic)).collect(),
        validate_only,
        timeout_ms,
    };
    let patience = admin_calls::patience(timeout_ms);
    let call = services.coordinators.call_change(patience, |channel| {
        let request = request.clone();
        let mut client = AdminClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
        async move { crate::cluster::rpc::in_time(patience, client.create_topics(request)).await }
    });
    let response = match call.await {
        Ok(response) => response,
        Err(error) => {
            let code = error.admin_code();
            let each = topics.iter().map(|topic| (topic.name.clone(), failed(&topic.name, code, error.to_string())));
            return each.collect();
        }
    };
    if !validate_only {
        services.applied(response.index).await;
    }
    let image = services.image();
    let asked: HashMap<&str, &CreatableTopic> = topics.iter().map(|topic| (topic.name.as_str(), *topic)).collect();
    let results = response.topics.into_iter().map(|topic| {
        // A topic that was only validated is not in the image.
        let own = match asked.get(topic.name.as_str()).filter(|_| validate_only) {
            Some(asked) => asked.configs.iter().filter_map(|c| Some((c.name.clone(), c.value.clone()?))).collect(),
            None => image.overrides(&ConfigScope::Topic(topic.name.clone())).clone(),
        };
        if !validate_only && !kafka_code(topic.error.as_ref()).is_error() {
            own.iter().for_each(|(key, value)| warn_of_stored(&image, &topic.name, key, value));
        }
        (topic.name.clone(), result(services, &image, topic, &own))
    });
    results.collect()
}

fn new_topic(topic: &CreatableTopic) -> v1::NewTopic {
    let assignments = topic.assignments.iter().map(|assignment| v1::ReplicaAssignment {
        partition: assignment.partition_index,
        replicas: assignment.broker_ids.clone(),
    });
    // As in Kafka, the last value of a repeated key counts. Kafka also ignores spaces around a value, and the coordinators do
    // not for every key.
    let values: BTreeMap<&String, Option<&str>> =
        topic.configs.iter().map(|config| (&config.name, config.value.as_deref().map(str::trim))).collect_tree();
    let configs =
        values.into_iter().map(|(key, value)| v1::ConfigEntry { key: key.clone(), value: value.map(str::to_owned) });
    v1::NewTopic {
        name: topic.name.clone(),
        partitions: topic.num_partitions,
        replication_factor: i32::from(topic.replication_factor),
        assignments: assignments.collect(),
        configs: configs.collect(),
        default_factor: false,
    }
}

fn result(
    services: &Services,
    image: &Image,
    topic: v1::CreatedTopic,
    own: &BTreeMap<String, String>,
) -> CreatableTopicResult {
    let code = kafka_code(topic.error.as_ref());
    if code.is_error() {
        let message = topic.error.map(|error| error.message).filter(|message| !message.is_empty());
        return failed(&topic.name, code, message.unwrap_or_else(|| code.message().to_owned()));
    }
    let topic_id = <[u8; 16]>::try_from(&topic.topic_id[..]).map_or(TopicId::ZERO, TopicId);
    CreatableTopicResult {
        topic_id,
        error_message: None,
        num_partitions: topic.partitions,
        replication_factor: i16::try_from(topic.replication_factor).unwrap_or(-1),
        configs: Some(configs(services, image, own, usize::try_from(topic.replication_factor).unwrap_or(1))),
        name: topic.name,
        ..Default::default()
    }
}

/// Every topic key with its value and where it comes from (KIP-525). `own`: what the topic sets itself.
fn configs(
    services: &Services,
    image: &Image,
    own: &BTreeMap<String, String>,
    factor: usize,
) -> Vec<CreatableTopicConfigs> {
    let entries = topic_entries(services, image, own, factor).into_iter().map(|entry| CreatableTopicConfigs {
        name: entry.name,
        value: entry.value,
        read_only: entry.read_only,
        config_source: entry.config_source,
        is_sensitive: entry.is_sensitive,
    });
    entries.collect()
}

fn failed(name: &str, code: ErrorCode, message: String) -> CreatableTopicResult {
    CreatableTopicResult {
        name: name.to_owned(),
        error_code: code.code(),
        error_message: Some(message),
        configs: Some(Vec::new()),
        ..Default::default()
    }
}
