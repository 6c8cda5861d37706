//! Connections, output, prompts and options that several nouns use.

pub mod accepted_outage;
pub mod configs;
pub mod confirm;
pub mod connection;
pub mod dev_control;
pub mod help;
pub mod new_password;
pub mod outage;
pub mod output;
pub mod own_node;
pub mod patterns;
pub mod preview;
pub mod producer_options;
pub mod record_format;
pub mod registry;
pub mod registry_endpoint;
pub mod security_dir;
pub mod stop;
pub mod stopped_node;
pub mod suggest;
mod typed;
pub mod watch_plan;
