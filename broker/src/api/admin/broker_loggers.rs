//! The configuration resource of type 8: the log levels of one broker (KIP-412). Changes last until the process ends.

use thalweg_model::{ErrorCode, NodeId, Refusal};
use thalweg_proto::v1;
use thalweg_proto::v1::config_change::Op;

use crate::config::log_levels::{self, ProcessLog};

/// Each logger with its level.
pub(super) fn describe(name: &str, own: NodeId) -> Result<Vec<(String, &'static str)>, Refusal> {
    Ok(log_of(name, own)?.levels())
}

/// Makes all changes or none.
pub(super) fn alter(resource: &v1::ConfigResource, own: NodeId, validate_only: bool) -> Result<(), Refusal> {
    let log = log_of(&resource.name, own)?;
    let invalid = |message: &str| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    if resource.replace_all {
        return invalid("log levels are changed with IncrementalAlterConfigs");
    }
    let mut changes = Vec::new();
    for change in &resource.changes {
        match change.op() {
            Op::Append | Op::Subtract => return invalid("a log level is not a list; use SET or DELETE"),
            Op::Delete if change.key == log_levels::ROOT => return invalid("the level of root cannot be deleted"),
            Op::Set | Op::Delete => changes.push((change.key.as_str(), change.value.as_deref())),
        }
    }
    log.change(&changes, validate_only).map_err(|message| Refusal::new(ErrorCode::InvalidConfig, message))
}

fn log_of(name: &str, own: NodeId) -> Result<&'static ProcessLog, Refusal> {
    if name.parse() != Ok(own.0) {
        return Err(Refusal::new(
            ErrorCode::InvalidRequest,
            format!("these are the loggers of broker {own}, not of '{name:.64}'"),
        ));
    }
    let message = "the program that hosts this broker has not made its log levels changeable";
    log_levels::installed().ok_or_else(|| Refusal::new(ErrorCode::InvalidRequest, message))
}
