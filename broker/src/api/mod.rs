//! Kafka's APIs: one file each, named as Kafka names it.
//!
//! A handler is `async fn handle(&Services, &RequestContext, XRequest) -> XResponse`; a line in the table of `dispatch`
//! serves it. Produce and Fetch differ: Produce responds in two phases, and Fetch sends from files.
//!
//! Each part uses only those after it: the handlers (`inspect`, `admin`, `shares`, `data`, `transactions`, `groups`), `access`,
//! the helpers that handlers share, `services`, `state`, `request`. `tests/tidy` enforces the order.

mod access;
mod acl_records;
mod addresses;
pub(crate) mod admin;
mod admin_calls;
pub(crate) mod api_versions;
mod authorized_operations;
pub(crate) mod caller;
mod config_resource;
pub(crate) mod data;
pub(crate) mod dispatch;
#[cfg(test)]
mod documented;
mod group_gateway;
pub(crate) mod groups;
mod ignored_settings;
pub mod ingest;
pub(crate) mod inspect;
pub(crate) mod offsets_topic;
pub(crate) mod quotas;
mod re2;
pub(crate) mod request;
mod sasl;
pub(crate) mod services;
pub(crate) mod shares;
pub(crate) mod state;
pub(crate) mod switched_off;
pub(crate) mod tally;
#[cfg(test)]
pub(crate) mod testing;
mod topic_ids;
mod transactions;

pub(crate) use access::http::HttpRoute;
pub use access::schemas::{SchemaAccess, SchemaOperation};
pub(crate) use request::ConnectionInfo;
pub(crate) use state::denial_limit::DenialLimit;
