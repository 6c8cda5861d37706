//! Connections, output, prompts and options that several nouns use.

pub(crate) mod accepted_outage;
pub(crate) mod configs;
pub(crate) mod confirm;
pub(crate) mod connection;
pub(crate) mod dev_control;
pub(crate) mod help;
pub(crate) mod new_password;
pub(crate) mod outage;
pub(crate) mod output;
pub(crate) mod own_node;
pub(crate) mod patterns;
pub(crate) mod preview;
pub(crate) mod producer_options;
pub(crate) mod record_format;
pub(crate) mod registry;
pub(crate) mod registry_endpoint;
pub(crate) mod security_dir;
pub(crate) mod stop;
pub(crate) mod stopped_node;
pub(crate) mod suggest;
mod typed;
pub(crate) mod watch_log_dirs;
pub(crate) mod watch_plan;
