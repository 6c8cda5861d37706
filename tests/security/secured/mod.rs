//! Clusters that `thalweg security init` and `thalweg dev --secure` set up.

pub(crate) mod fixture;
mod http;
mod rolling;
mod schema_commands;
mod schemas;
mod setup;
mod verbs;
