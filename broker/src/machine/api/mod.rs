//! Decisions of the request handlers.

pub(crate) mod addresses;
pub(crate) mod authorizer;
pub(crate) mod client_record;
pub(crate) mod clients;
pub(crate) mod dead_letter_margins;
pub(crate) mod delayed_fetch;
pub(crate) mod error_codes;
pub mod fetch_session;
pub(crate) mod group_config;
pub(crate) mod history;
pub(crate) mod offsets_topic;
pub(crate) mod quota;
pub(crate) mod refusals;
pub mod schema_ids;
pub(crate) mod stale_answers;
pub(crate) mod throttled;
