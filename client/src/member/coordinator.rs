//! The way to a group's coordinator.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use thalweg_model::{ErrorCode, NodeId};
use thalweg_wire::codec::Request;

use super::MemberConfig;
use crate::client::{Client, Lane, OwnerId};
use crate::error::{ClientError, Result};
use crate::net::Connection;

/// Shared by one member's requests. Holds no membership state.
#[derive(Debug)]
pub(crate) struct Coordinator {
    pub(crate) client: Client,
    pub(crate) group_id: String,
    pub(crate) instance_id: Option<String>,
    pub(super) max_poll_interval: Duration,
    owner: OwnerId,
    node: Mutex<Option<NodeId>>,
}

impl Coordinator {
    pub(super) fn new(client: &Client, config: &MemberConfig) -> Coordinator {
        Coordinator {
            client: client.clone(),
            group_id: config.group_id.clone(),
            instance_id: config.instance_id.clone(),
            max_poll_interval: config.max_poll_interval,
            owner: client.new_owner(),
            node: Mutex::default(),
        }
    }

    pub(crate) async fn call<R: Request>(&self, request: &R, version_max: i16) -> Result<R::Response> {
        let connection = self.connection(Lane::Group).await?;
        connection.call_at_most(request, version_max, Duration::ZERO).await.inspect_err(|error| self.note(error))
    }

    /// For JoinGroup and SyncGroup, which wait for the other members.
    pub(super) async fn call_and_wait<R: Request>(&self, request: &R) -> Result<R::Response> {
        let connection = self.connection(Lane::Join).await?;
        connection.call(request, self.max_poll_interval).await.inspect_err(|error| self.note(error))
    }

    pub(super) async fn connection(&self, lane: fn(OwnerId) -> Lane) -> Result<Connection> {
        let known = *self.node();
        let node = match known {
            Some(node) => node,
            None => self.client.find_group_coordinator(&self.group_id).await?,
        };
        *self.node() = Some(node);
        self.client.connection(node, lane(self.owner)).await.inspect_err(|error| self.note(error))
    }

    /// Checks the code of a response about the membership.
    pub(super) fn check(&self, code: i16, message: Option<String>) -> Result<()> {
        if let Some(instance) = self.instance_id.as_ref().filter(|_| code == ErrorCode::FencedInstanceId.code()) {
            return Err(ClientError::FencedInstance { group: self.group_id.clone(), instance: instance.clone() });
        }
        ClientError::check(code, || format!("group {}", self.group_id), message).inspect_err(|error| self.note(error))
    }

    /// Looks for the coordinator again after an error that may mean that it has moved.
    pub(crate) fn note(&self, error: &ClientError) {
        if error.is_retriable() {
            *self.node() = None;
        }
    }

    fn node(&self) -> MutexGuard<'_, Option<NodeId>> {
        self.node.lock()
    }
}

impl Drop for Coordinator {
    fn drop(&mut self) {
        self.client.release(self.owner);
    }
}
