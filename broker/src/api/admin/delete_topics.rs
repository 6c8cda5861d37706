//! DeleteTopics (key 20, versions 0-6): by name, or by id from version 6 on.
//!
//! A topic named with both name and id, or twice, is error 42; an unknown one 3 (100 by id). The response is sent when
//! this broker no longer shows the topics. `delete.topic.enable=false` gives 73, and `deletion.protection` 44.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use thalweg_model::{ErrorCode, TopicId};
use thalweg_proto::v1;
use thalweg_proto::v1::admin_client::AdminClient;
use thalweg_wire::messages::delete_topics::{DeletableTopicResult, DeleteTopicState};
use thalweg_wire::messages::{DeleteTopicsRequest, DeleteTopicsResponse};

use crate::api::admin_calls::{self, ANSWER_BYTES_MAX};
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::cluster::rpc::kafka_code;
use crate::config::keys;
use crate::machine::api::offsets_topic::{self, NAME, READ_ONLY};

pub(crate) async fn handle(
    services: &Services,
    cx: &RequestContext,
    request: DeleteTopicsRequest,
) -> DeleteTopicsResponse {
    let asked: Vec<DeleteTopicState> = if cx.version() >= ID_VERSION_MIN {
        request.topics
    } else {
        let by_name = |name| DeleteTopicState { name: Some(name), topic_id: TopicId::ZERO };
        request.topic_names.into_iter().map(by_name).collect()
    };
    if !services.config.properties.read(keys::DELETE_TOPIC_ENABLE) {
        let message = format!("broker {} has delete.topic.enable=false", services.node_id());
        let refuse = |topic: DeleteTopicState| {
            failed(topic.name, topic.topic_id, ErrorCode::TopicDeletionDisabled, message.clone())
        };
        return DeleteTopicsResponse { responses: asked.into_iter().map(refuse).collect(), ..Default::default() };
    }

    let image = services.next_image();
    // A topic has one identity whether the request gives its name or its id.
    let identity = |topic: &DeleteTopicState| {
        let by_name = topic.name.as_deref().filter(|_| topic.topic_id.is_zero()).and_then(|name| image.topic(name));
        by_name.map_or_else(|| (topic.name.clone(), topic.topic_id), |found| (None, found.id))
    };
    let mut mentions: HashMap<(Option<String>, TopicId), usize> = HashMap::new();
    for topic in &asked {
        *mentions.entry(identity(topic)).or_default() += 1;
    }
    let is_valid = |topic: &&DeleteTopicState| {
        let names_one = topic.name.is_some() == topic.topic_id.is_zero();
        names_one && mentions.get(&identity(topic)) == Some(&1)
    };
    let (valid, invalid): (Vec<&DeleteTopicState>, Vec<&DeleteTopicState>) = asked.iter().partition(is_valid);
    let managed = image.topic(NAME).filter(|_| offsets_topic::is_managed(&image, NAME)).map(|topic| (None, topic.id));
    let (kept, valid): (Vec<_>, Vec<_>) = valid.into_iter().partition(|topic| Some(identity(topic)) == managed);
    let mut responses = delete(services, cx, &valid, admin_calls::patience(request.timeout_ms)).await;
    for topic in kept {
        responses.push(failed(Some(NAME.to_owned()), topic.topic_id, ErrorCode::PolicyViolation, READ_ONLY.to_owned()));
    }
    // One result per topic, with the name and the id if the request gave both.
    let mut refused = BTreeMap::new();
    for topic in invalid {
        let result = refused.entry(identity(topic)).or_insert_with(|| {
            let message = "a topic must be named once, by its name or by its id".to_owned();
            failed(None, TopicId::ZERO, ErrorCode::InvalidRequest, message)
        });
        if topic.name.is_some() {
            result.name.clone_from(&topic.name);
        }
        if !topic.topic_id.is_zero() {
            result.topic_id = topic.topic_id;
        }
    }
    responses.extend(refused.into_values());
    DeleteTopicsResponse { responses, ..Default::default() }
}

async fn delete(
    services: &Services,
    cx: &RequestContext,
    topics: &[&DeleteTopicState],
    patience: Duration,
) -> Vec<DeletableTopicResult> {
    if topics.is_empty() {
        return Vec::new();
    }
    let reference = |topic: &&DeleteTopicState| v1::TopicRef {
        name: topic.name.clone().unwrap_or_default(),
        topic_id: if topic.topic_id.is_zero() { Vec::new() } else { topic.topic_id.0.to_vec() }.into(),
    };
    let request =
        v1::DeleteTopicsRequest { topics: topics.iter().map(reference).collect(), deleter: Some(cx.deleter()) };
    let call = services.coordinators.call_change(patience, |channel| {
        let request = request.clone();
        let mut client = AdminClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
        async move { crate::cluster::rpc::in_time(patience, client.delete_topics(request)).await }
    });
    match call.await {
        Ok(response) => {
            services.applied(response.index).await;
            response.topics.into_iter().map(result).collect()
        }
        Err(error) => {
            let each = topics
                .iter()
                .map(|topic| failed(topic.name.clone(), topic.topic_id, error.admin_code(), error.to_string()));
            each.collect()
        }
    }
}

fn result(topic: v1::DeletedTopic) -> DeletableTopicResult {
    let code = kafka_code(topic.error.as_ref());
    let message = topic.error.map(|error| error.message).filter(|message| code.is_error() && !message.is_empty());
    DeletableTopicResult {
        name: (!topic.name.is_empty()).then_some(topic.name),
        topic_id: <[u8; 16]>::try_from(&topic.topic_id[..]).map_or(TopicId::ZERO, TopicId),
        error_code: code.code(),
        error_message: message,
    }
}

fn failed(name: Option<String>, topic_id: TopicId, code: ErrorCode, message: String) -> DeletableTopicResult {
    DeletableTopicResult { name, topic_id, error_code: code.code(), error_message: Some(message) }
}

const ID_VERSION_MIN: i16 = 6;
