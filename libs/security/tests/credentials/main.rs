//! Certificates, tokens and names as they arrive from outside.

mod certificates;
mod corpus;
mod issuers;
#[path = "../../../../tests/fuzz/src/security_targets.rs"]
pub mod security_targets;
mod servers;
mod stores;
