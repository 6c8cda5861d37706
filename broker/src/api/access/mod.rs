//! Authorization of requests.
//!
//! [`table`] says which permissions an action needs. Each request type implements [`guard::Guarded`], which removes the denied
//! parts before the handler runs. Produce, Fetch, Metadata and DescribeTopicPartitions use [`Access`] in their handlers.

mod admin;
pub(crate) mod audit;
mod configs;
mod consumers;
mod data;
mod groups;
pub(crate) mod guard;
pub(crate) mod http;
mod inspect;
mod proxy;
mod quotas;
pub(crate) mod schemas;
mod shares;
mod streams;
pub(crate) mod table;
mod transactions;

use std::sync::Arc;

use arc_swap::Guard;
use thalweg_model::acl::{CLUSTER_NAME, Operation, ResourceType, WILDCARD};
use thalweg_model::{ErrorCode, NodeId};
use thalweg_node_tls::Mode;

use self::table::{Action, Row};
use super::caller::Caller;
use super::request::RequestContext;
use super::services::Services;
use crate::machine::api::authorizer::{Decision, Query};
use crate::machine::image::Image;

/// The caller's permissions for one action, as of one image.
pub(super) struct Access<'a> {
    services: &'a Services,
    cx: &'a RequestContext,
    caller: Arc<Caller>,
    /// The newest one, so that a revocation does not wait for logs to open.
    pub image: Guard<Arc<Image>>,
    row: Option<&'static Row>,
}

impl<'a> Access<'a> {
    /// `None` if nothing is checked: the authorizer is off and the listener is PLAINTEXT.
    pub(super) fn of(services: &'a Services, cx: &'a RequestContext) -> Option<Access<'a>> {
        let caller = cx.caller();
        (services.authorizer.is_enabled || caller.is_secured).then(|| Access {
            services,
            cx,
            caller,
            image: services.next_image(),
            row: Row::of(Action::Api(cx.header.api)),
        })
    }

    /// The same caller's permissions for another action.
    pub(super) fn to(&self, action: Action) -> Access<'a> {
        let (caller, image) = (Arc::clone(&self.caller), Guard::from_inner(Arc::clone(&self.image)));
        Access { services: self.services, cx: self.cx, caller, image, row: Row::of(action) }
    }

    /// For filtering listings: a denial is not audited.
    pub(super) fn allows(&self, resource_type: ResourceType, name: &str) -> bool {
        self.decide(resource_type, name).is_allowed()
    }

    /// The error for a resource that the request names, if access is denied. The denial is audited.
    pub(super) fn denial(&self, resource_type: ResourceType, name: &str) -> Option<ErrorCode> {
        let decision = self.decide(resource_type, name);
        if decision.is_allowed() {
            return None;
        }
        audit::denied(self, resource_type, name, decision);
        Some(resource_type.denial())
    }

    /// The error for a fetch in the name of `follower`. A certificate must be that broker's own.
    pub(super) fn replica_denial(services: &Services, cx: &RequestContext, follower: NodeId) -> Option<ErrorCode> {
        if services.node_tls().is_none() {
            return Access::of(services, cx)?.follower_denial();
        }
        let access = Access { services, cx, caller: cx.caller(), image: services.next_image(), row: None };
        if access.caller.broker.is_some_and(|id| id != follower) {
            return Some(access.deny_follower(&format!("no certificate of broker {follower}")));
        }
        access.follower_denial()
    }

    fn deny_follower(&self, reason: &str) -> ErrorCode {
        audit::denied(&self.to(Action::FollowerFetch), ResourceType::Cluster, CLUSTER_NAME, reason);
        ErrorCode::ClusterAuthorizationFailed
    }

    /// The error unless the caller counts as a broker. Where node identity is required, only a certificate counts and no ACL
    /// does. Elsewhere, the PLAINTEXT listener that brokers replicate over accepts every caller, unless the node admits no others.
    pub(super) fn follower_denial(&self) -> Option<ErrorCode> {
        if self.caller.broker.is_some() {
            return None;
        }
        if self.services.node_tls().is_some_and(|tls| tls.mode() == Mode::Required) {
            return Some(self.deny_follower("no broker certificate"));
        }
        let config = &self.services.config;
        let internal = config.listeners.first().filter(|_| !config.properties.is_private);
        if !self.caller.is_secured && internal.is_some_and(|listener| listener.name == self.cx.connection.listener.name)
        {
            return None;
        }
        self.to(Action::FollowerFetch).cluster_denial()
    }

    /// Clears the denied operations in a bit field of KIP-430, unless it says "not requested".
    pub(super) fn restrict(&self, field: &mut i32, resource_type: ResourceType, name: &str) {
        if *field == i32::MIN {
            return;
        }
        let allows = |operation| self.ask(operation, resource_type, name).is_allowed();
        let is_hidden = resource_type == ResourceType::Cluster && !allows(Operation::Describe);
        for operation in Operation::VALUES {
            let bit = 1_i32 << operation.code();
            if *field & bit != 0 && (is_hidden || !allows(*operation)) {
                *field &= !bit;
            }
        }
    }

    fn cluster_denial(&self) -> Option<ErrorCode> {
        self.denial(ResourceType::Cluster, CLUSTER_NAME)
    }

    pub(super) fn allows_any(&self, resource_type: ResourceType) -> bool {
        self.allows(resource_type, WILDCARD)
            || self.operation(resource_type).is_some_and(|operation| {
                self.services.authorizer.allows_any(&self.image, self.query(operation, resource_type, WILDCARD))
            })
    }

    /// An error message for the client. It does not say whether the resource exists or which ACL decided.
    fn message(&self, resource_type: ResourceType) -> Option<String> {
        let principal = &self.caller.principal;
        if !self.services.authorizer.is_enabled {
            return Some(format!("on a secured listener without an authorizer, {principal} must be in super.users"));
        }
        Some(format!("{principal:.64} needs {} on this {resource_type}", self.operation(resource_type)?))
    }

    fn operation(&self, resource_type: ResourceType) -> Option<Operation> {
        self.row?.needs.iter().find(|(needed, _)| *needed == resource_type).map(|(_, operation)| *operation)
    }

    fn decide(&self, resource_type: ResourceType, name: &str) -> Decision<'_> {
        let (Some(row), Some(operation)) = (self.row, self.operation(resource_type)) else { return Decision::NoMatch };
        let on_cluster = row.or_cluster.map(|operation| self.ask(operation, ResourceType::Cluster, CLUSTER_NAME));
        let on_cluster = on_cluster.filter(|decision| decision.is_allowed());
        let decision = on_cluster.unwrap_or_else(|| self.ask(operation, resource_type, name));
        if row.is_explicit && self.caller.is_secured { decision.explicit() } else { decision }
    }

    fn ask(&self, operation: Operation, resource_type: ResourceType, name: &str) -> Decision<'_> {
        self.services.authorizer.decide(&self.image, self.query(operation, resource_type, name))
    }

    fn query<'q>(&'q self, operation: Operation, resource_type: ResourceType, name: &'q str) -> Query<'q> {
        let Caller { principal, groups, .. } = &*self.caller;
        Query { principal, groups, host: self.cx.connection.peer.ip(), operation, resource_type, name }
    }
}
