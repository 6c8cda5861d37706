//! Requests for which the client has no method.
//!
//! [`Client::call_any`], [`Client::call_broker`] and a [`Connection`] send any request of the Kafka protocol, and
//! [`Admin::inspect`] asks any question of Thalweg's Inspect API. The requests are types of `thalweg-wire`, and the
//! questions of `thalweg-inspect`. Both crates follow their protocols, and so change between releases.

use std::time::Duration;

use serde::de::DeserializeOwned;
use thalweg_inspect::several::{Reply, SUBJECT_COUNT_MAX, Several};
use thalweg_inspect::{Question, TypedQuestion};
use thalweg_model::limits::STRING_BYTES_MAX;
use thalweg_model::{ErrorCode, NodeId};
use thalweg_wire::codec::Request;
use thalweg_wire::messages::{InspectRequest, InspectResponse};

use crate::client::Lane;
pub use crate::net::{Connection, ConnectionConfig};
use crate::{Admin, Client, ClientError, Result};

/// [Requests for which the client has no method](crate::raw). Each call makes one attempt.
impl Client {
    /// Calls a live broker. The error codes in the response are the caller's to [check](ClientError::check).
    pub async fn call_broker<R: Request>(&self, node: NodeId, request: &R) -> Result<R::Response> {
        self.call_node(node, Lane::Control, request, Duration::ZERO).await
    }

    /// The connection to a live broker that the client's short requests share. A request that waits there delays them.
    pub async fn shared_connection(&self, node: NodeId) -> Result<Connection> {
        self.connection(node, Lane::Control).await
    }
}

/// [Questions for which the client has no method](crate::raw).
impl Admin {
    /// Asks one broker. `what` names the subject in an error.
    pub async fn inspect<Q: TypedQuestion>(&self, node: NodeId, subject: &str, what: String) -> Result<Q::Answer> {
        let request = Q::about(subject);
        let response = self.client().call_broker(node, &request).await?;
        document(node, response, &what)
    }

    /// As [`Admin::inspect`], of any broker.
    pub async fn inspect_any<Q: TypedQuestion>(&self, subject: &str, what: &str) -> Result<Q::Answer> {
        let request = Q::about(subject);
        document(NodeId::NONE, self.client().call_any(&request).await?, what)
    }

    /// As [`Admin::inspect_any`], about a group, and with retries.
    pub async fn inspect_group<Q: TypedQuestion>(&self, group_id: &str) -> Result<Q::Answer> {
        let what = format!("group {group_id}");
        self.client().retrying(|| self.inspect_any::<Q>(group_id, &what)).await
    }

    /// As [`Admin::inspect_group`] for each id, in few requests. The results end early if none has come for `patience`.
    pub async fn inspect_groups<Q: TypedQuestion>(&self, ids: &[String], patience: Duration) -> Vec<Result<Q::Answer>> {
        let mut results = Vec::new();
        while results.len() < ids.len() {
            let left = &ids[results.len()..];
            let read = |(response, id): (InspectResponse, &String)| {
                document::<Q::Answer>(NodeId::NONE, response, &format!("group {id}"))
            };
            let ask = || async {
                let responses = self.inspect_first(None, Q::QUESTION, left).await?;
                let mut some = Vec::new();
                for result in responses.into_iter().zip(left).map(read) {
                    match result {
                        Err(error) if error.is_retriable() && some.is_empty() => return Err(error),
                        Err(error) if error.is_retriable() => break,
                        result => some.push(result),
                    }
                }
                Ok(some)
            };
            match tokio::time::timeout(patience, self.client().retrying(ask)).await {
                Ok(Ok(some)) => results.extend(some),
                Ok(Err(error)) => results.resize_with(ids.len(), || Err(error.clone())),
                Err(_) => break,
            }
        }
        results
    }

    /// Asks one broker about each subject, in few requests. Once a request fails, the remaining subjects have its error.
    pub async fn inspect_each<T: DeserializeOwned>(
        &self,
        node: NodeId,
        question: Question,
        subjects: &[String],
        what: &str,
    ) -> Vec<Result<T>> {
        let mut results = Vec::new();
        while results.len() < subjects.len() {
            match self.inspect_first(Some(node), question, &subjects[results.len()..]).await {
                Ok(some) => results.extend(some.into_iter().map(|response| document(node, response, what))),
                Err(error) => results.resize_with(subjects.len(), || Err(error.clone())),
            }
        }
        results
    }

    /// The responses of `node`, or of any broker, to the first subjects: at least one, unless there is none.
    pub async fn inspect_first(
        &self,
        node: Option<NodeId>,
        question: Question,
        subjects: &[String],
    ) -> Result<Vec<InspectResponse>> {
        let Some(first) = subjects.first() else { return Ok(Vec::new()) };
        let mut bytes = 0;
        let fitting = subjects.iter().take(SUBJECT_COUNT_MAX).take_while(|subject| {
            bytes += serde_json::json!(subject).to_string().len() + 1;
            bytes <= SUBJECTS_BYTES_MAX
        });
        let several = Several { kind: question.code(), subjects: fitting.cloned().collect() };
        if several.subjects.len() > 1 {
            let response = self.send(node, Question::Several.about(serde_json::json!(several).to_string())).await?;
            // Brokers before 0.8.0 take one subject at a time.
            if response.error_code != ErrorCode::InvalidRequest.code() {
                let replies: Vec<Reply> = document(node.unwrap_or(NodeId::NONE), response, "a broker")?;
                let response = |Reply { error_code, error_message, document }| InspectResponse {
                    error_code,
                    error_message,
                    document,
                    ..InspectResponse::default()
                };
                if (1..=several.subjects.len()).contains(&replies.len()) {
                    return Ok(replies.into_iter().map(response).collect());
                }
            }
        }
        Ok(vec![self.send(node, question.about(first)).await?])
    }

    async fn send(&self, node: Option<NodeId>, request: InspectRequest) -> Result<InspectResponse> {
        match node {
            Some(node) => self.client().call_broker(node, &request).await,
            None => self.client().call_any(&request).await,
        }
    }

    /// As [`Admin::inspect`], but `None` from a broker that does not know the question. It may take `extra` time to answer.
    pub async fn optional_report<Q: TypedQuestion>(
        &self,
        node: NodeId,
        subject: &str,
        extra: Duration,
    ) -> Result<Option<Q::Answer>> {
        let request = Q::about(subject);
        let response = match self.client().call_node(node, Lane::Control, &request, extra).await {
            Err(ClientError::UnsupportedApi { .. }) => return Ok(None),
            Ok(response) if response.error_code == ErrorCode::InvalidRequest.code() => return Ok(None),
            response => response?,
        };
        document(node, response, &format!("broker {node}")).map(Some)
    }
}

/// The document in a response from `node`, or the response's error. `what` names the subject in that error.
pub fn document<T: DeserializeOwned>(node: NodeId, response: InspectResponse, what: &str) -> Result<T> {
    ClientError::check(response.error_code, || what.to_owned(), response.error_message)?;
    serde_json::from_str(&response.document).map_err(|error| ClientError::Malformed {
        what: "Inspect",
        address: format!("broker {node}"),
        detail: error.to_string(),
    })
}

/// As JSON. The rest of a string's limit is for the document around them.
const SUBJECTS_BYTES_MAX: usize = STRING_BYTES_MAX - 64;
