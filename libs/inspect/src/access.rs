//! The Inspect documents that explain an authorization decision. Fields are only ever added.

use core::net::IpAddr;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// An operation to decide on. The numbers are those of [`thalweg_model::acl`].
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub struct AccessRequest {
    pub principal: String,
    /// `None`: the address that this request comes from.
    pub host: Option<IpAddr>,
    pub operation: i8,
    pub resource_type: i8,
    pub name: String,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct AccessReport {
    pub allowed: bool,
    /// The client address that the decision holds for.
    pub host: String,
    /// The ACL or setting that decides.
    pub reason: String,
}

/// How a broker sees the connection that asks.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct CallerReport {
    pub principal: String,
    /// As ACLs name them: `Group:shop`.
    pub groups: Vec<String>,
    pub host: Option<IpAddr>,
    /// The authorizer is on, and the principal is no super user.
    pub is_restricted: bool,
    /// `allow.everyone.if.no.acl.found`.
    pub is_open_without_acl: bool,
}

/// A further field of an [`AccessRequest`].
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Membership {
    /// The groups of the principal's access token, without `Group:`.
    pub groups: Vec<String>,
}

/// Asks what the caller may do with some resources of one type.
#[derive(Debug, Deserialize, Serialize)]
pub struct RightsRequest {
    pub resource_type: i8,
    /// At most [`RightsRequest::NAMES_MAX`].
    pub names: Vec<String>,
}

impl RightsRequest {
    pub const NAMES_MAX: usize = 1_000;
}

/// Whether the caller may take each action, such as `read` or `trim`, on one resource.
pub type Rights = BTreeMap<String, bool>;
