//! Requests for which the client has no method.
//!
//! [`Client::call_any`], [`Client::call_broker`] and a [`Connection`] send any request of the Kafka protocol, and
//! [`Admin::inspect`] asks any question of Thalweg's Inspect API. The requests are types of `thalweg-wire`, and the
//! questions of `thalweg-inspect`. Both crates follow their protocols, and so change between releases.

use std::time::Duration;

use serde::de::DeserializeOwned;
use thalweg_inspect::TypedQuestion;
use thalweg_model::{ErrorCode, NodeId};
use thalweg_wire::codec::Request;
use thalweg_wire::messages::InspectResponse;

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
