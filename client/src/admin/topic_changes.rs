//! Creates, grows and deletes topics.

use std::collections::BTreeMap;
use std::time::Instant;

use thalweg_model::{ErrorCode, NodeId, TopicId};
use thalweg_wire::messages::create_partitions::CreatePartitionsTopic;
use thalweg_wire::messages::create_topics::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig};
use thalweg_wire::messages::delete_topics::DeleteTopicState;
use thalweg_wire::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest,
    DeleteTopicsResponse,
};

use super::Admin;
use super::batches::{Answer, Change, Size};
use crate::error::{ClientError, Result};

/// A topic to create. What is not given is the broker's default.
#[derive(Clone, Debug)]
pub struct NewTopic {
    pub name: String,
    pub partition_count: Option<i32>,
    pub replication_factor: Option<i16>,
    pub configs: BTreeMap<String, String>,
    /// Only check.
    pub validate_only: bool,
}

/// What was created. Counts and id are unknown (`None`, zero) from brokers before Kafka 2.4 and 2.8.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicCreated {
    pub id: TopicId,
    pub partition_count: Option<i32>,
    pub replication_factor: Option<i16>,
}

impl NewTopic {
    pub fn new(name: impl Into<String>) -> NewTopic {
        NewTopic {
            name: name.into(),
            partition_count: None,
            replication_factor: None,
            configs: BTreeMap::new(),
            validate_only: false,
        }
    }

    #[must_use]
    pub fn partitions(mut self, count: i32) -> NewTopic {
        self.partition_count = Some(count);
        self
    }

    #[must_use]
    pub fn replication_factor(mut self, factor: i16) -> NewTopic {
        self.replication_factor = Some(factor);
        self
    }

    #[must_use]
    pub fn config(mut self, key: impl Into<String>, value: impl Into<String>) -> NewTopic {
        self.configs.insert(key.into(), value.into());
        self
    }
}

impl Admin {
    /// # Errors
    /// It exists already, or the broker does not like its name, counts or configuration.
    pub async fn create_topic(&self, topic: &NewTopic) -> Result<TopicCreated> {
        self.create_topic_on(topic, &[]).await
    }

    /// As [`Admin::create_topic`]. `replicas` lists the brokers of each partition, in place of the two counts.
    pub async fn create_topic_on(&self, topic: &NewTopic, replicas: &[Vec<NodeId>]) -> Result<TopicCreated> {
        self.create_each(&[creatable(topic, replicas)], topic.validate_only).await.remove(0)
    }

    /// As [`Admin::create_topic`] for each, in few requests. If one has `validate_only`, all are only checked.
    pub async fn create_topics(&self, topics: &[NewTopic]) -> Vec<Result<TopicCreated>> {
        let validate_only = topics.iter().any(|topic| topic.validate_only);
        let topics = Vec::from_iter(topics.iter().map(|topic| creatable(topic, &[])));
        self.create_each(&topics, validate_only).await
    }

    /// Repeats the creations that fail for a passing reason, within the request timeout.
    async fn create_each(&self, topics: &[CreatableTopic], validate_only: bool) -> Vec<Result<TopicCreated>> {
        let (deadline, mut backoff) = (Instant::now() + self.timeout(), self.client.backoff());
        let mut results = self.change_each(topics, validate_only).await;
        loop {
            let left = (0..topics.len()).filter(|at| results[*at].as_ref().is_err_and(ClientError::is_retriable));
            let left = Vec::from_iter(left);
            if left.is_empty() || Instant::now() >= deadline {
                return results;
            }
            tokio::time::sleep(backoff.next(rand::random())).await;
            // The next try reports a cluster that does not answer.
            let _ = self.client.refresh_metadata().await;
            let again = Vec::from_iter(left.iter().map(|at| topics[*at].clone()));
            let repeated = self.change_each(&again, validate_only).await;
            left.into_iter().zip(repeated).for_each(|(at, result)| results[at] = result);
        }
    }

    /// # Errors
    /// It does not exist, or may not be deleted.
    pub async fn delete_topic(&self, name: &str) -> Result<()> {
        self.delete_topics(&[name]).await.remove(0)
    }

    /// As [`Admin::delete_topic`] for each, in few requests.
    pub async fn delete_topics(&self, names: &[&str]) -> Vec<Result<()>> {
        self.delete_topics_by_id(&Vec::from_iter(names.iter().map(|name| (*name, TopicId::ZERO)))).await
    }

    /// As [`Admin::delete_topics`], but a newer topic of the same name stays, and gives [`ClientError::UnknownTopic`].
    ///
    /// [`TopicId::ZERO`], which brokers before Kafka 2.8 report, deletes by name.
    pub async fn delete_topics_by_id(&self, topics: &[(&str, TopicId)]) -> Vec<Result<()>> {
        let deletions = Vec::from_iter(topics.iter().map(|&(name, id)| Deletion { name: name.to_owned(), id }));
        let results = self.change_each(&deletions, false).await;
        let results = Vec::from_iter(topics.iter().zip(results).map(|((name, _), result)| of_topic(name, result)));
        let gone = topics
            .iter()
            .zip(&results)
            .filter(|(_, result)| matches!(result, Ok(()) | Err(ClientError::UnknownTopic { .. })));
        self.client.forget_topics(gone.map(|((name, _), _)| *name));
        results
    }

    /// Raises the number of partitions to `count`. Keys may map to other partitions from then on.
    ///
    /// # Errors
    /// The topic does not exist or has as many already.
    pub async fn add_partitions(&self, topic: &str, count: i32) -> Result<()> {
        self.request_partitions(topic, count, false).await?;
        // This client's producers then use the new partitions at once. The change is made even if this fails.
        let _ = self.client.topic_with_partition(topic, count - 1).await;
        Ok(())
    }

    /// The request of [`Admin::add_partitions`], which the cluster can also only validate.
    pub async fn request_partitions(&self, topic: &str, count: i32, validate_only: bool) -> Result<()> {
        self.grow_topics(&[(topic, count)], validate_only).await.remove(0)
    }

    /// As [`Admin::request_partitions`] for each topic and count, in few requests.
    pub async fn grow_topics(&self, counts: &[(&str, i32)], validate_only: bool) -> Vec<Result<()>> {
        let topics = Vec::from_iter(counts.iter().map(|&(name, count)| CreatePartitionsTopic {
            name: name.to_owned(),
            count,
            assignments: None,
        }));
        let results = self.change_each(&topics, validate_only).await;
        topics.iter().zip(results).map(|(topic, result)| of_topic(&topic.name, result)).collect()
    }
}

fn creatable(topic: &NewTopic, replicas: &[Vec<NodeId>]) -> CreatableTopic {
    let assignments = (0..).zip(replicas).map(|(partition_index, nodes)| CreatableReplicaAssignment {
        partition_index,
        broker_ids: nodes.iter().map(|node| node.0).collect(),
    });
    let configs = topic
        .configs
        .iter()
        .map(|(name, value)| CreatableTopicConfig { name: name.clone(), value: Some(value.clone()) });
    CreatableTopic {
        name: topic.name.clone(),
        num_partitions: topic.partition_count.unwrap_or(-1),
        replication_factor: topic.replication_factor.unwrap_or(-1),
        assignments: assignments.collect(),
        configs: configs.collect(),
    }
}

impl Change for CreatableTopic {
    type Request = CreateTopicsRequest;
    type Done = TopicCreated;

    fn size(&self) -> Size {
        let settings = self.configs.iter().map(|one| one.name.len() + one.value.as_ref().map_or(0, String::len));
        let record_count = 1 + self.configs.len() + usize::try_from(self.num_partitions).unwrap_or(1);
        Size { record_count, bytes: self.name.len() + settings.sum::<usize>() }
    }

    fn subject(&self) -> String {
        subject(&self.name)
    }

    fn request(topics: &[Self], timeout_ms: i32, validate_only: bool) -> CreateTopicsRequest {
        CreateTopicsRequest { topics: topics.to_vec(), timeout_ms, validate_only }
    }

    fn answers(response: &CreateTopicsResponse) -> Vec<Answer<TopicCreated>> {
        let answers = response.topics.iter().map(|one| Answer {
            subject: subject(&one.name),
            error_code: one.error_code,
            error_message: one.error_message.clone(),
            done: TopicCreated {
                id: one.topic_id,
                partition_count: (one.num_partitions >= 0).then_some(one.num_partitions),
                replication_factor: (one.replication_factor >= 0).then_some(one.replication_factor),
            },
        });
        answers.collect()
    }
}

impl Change for CreatePartitionsTopic {
    type Request = CreatePartitionsRequest;
    type Done = ();

    fn size(&self) -> Size {
        Size { record_count: usize::try_from(self.count).unwrap_or(0).max(1), bytes: self.name.len() }
    }

    fn subject(&self) -> String {
        subject(&self.name)
    }

    fn request(topics: &[Self], timeout_ms: i32, validate_only: bool) -> CreatePartitionsRequest {
        CreatePartitionsRequest { topics: topics.to_vec(), timeout_ms, validate_only }
    }

    fn answers(response: &CreatePartitionsResponse) -> Vec<Answer<()>> {
        let answers = response.results.iter().map(|one| Answer {
            subject: subject(&one.name),
            error_code: one.error_code,
            error_message: one.error_message.clone(),
            done: (),
        });
        answers.collect()
    }
}

struct Deletion {
    name: String,
    /// Unless it is zero, the request has it in place of the name.
    id: TopicId,
}

impl Change for Deletion {
    type Request = DeleteTopicsRequest;
    type Done = ();

    fn size(&self) -> Size {
        Size { record_count: 1, bytes: self.name.len() }
    }

    fn subject(&self) -> String {
        if self.id.is_zero() { subject(&self.name) } else { id_subject(self.id) }
    }

    fn request(topics: &[Self], timeout_ms: i32, _: bool) -> DeleteTopicsRequest {
        let topic_names = Vec::from_iter(topics.iter().map(|topic| topic.name.clone()));
        let topics = topics
            .iter()
            .map(|topic| DeleteTopicState { name: topic.id.is_zero().then(|| topic.name.clone()), topic_id: topic.id });
        DeleteTopicsRequest { topics: topics.collect(), topic_names, timeout_ms }
    }

    fn answers(response: &DeleteTopicsResponse) -> Vec<Answer<()>> {
        let answers = response.responses.iter().flat_map(|one| {
            let subjects = [subject(one.name.as_deref().unwrap_or_default()), id_subject(one.topic_id)];
            subjects.map(|subject| Answer {
                subject,
                error_code: one.error_code,
                error_message: one.error_message.clone(),
                done: (),
            })
        });
        answers.collect()
    }
}

fn subject(name: &str) -> String {
    format!("topic {name}")
}

fn id_subject(id: TopicId) -> String {
    format!("the topic with id {id}")
}

fn of_topic(name: &str, result: Result<()>) -> Result<()> {
    result.map_err(|error| match error {
        _ if matches!(error.code(), Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId)) => {
            ClientError::UnknownTopic { topic: name.to_owned() }
        }
        ClientError::Broker { code, detail, .. } => ClientError::Broker { code, subject: subject(name), detail },
        _ => error,
    })
}
