//! Explains a denied produce or consume. Kafka's responses to these carry only an error code.

use thalweg_admin::failure::Failure;
use thalweg_model::ErrorCode::{ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed};
use thalweg_model::acl::Operation;

use crate::shared::connection::Connection;

/// Runs `verb`, and adds the principal and the missing permission to a denial.
pub async fn explained(
    connection: Connection,
    operation: Operation,
    verb: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    let Err(failure) = verb.await else { return Ok(()) };
    // An idempotent producer that may write no topic is denied on the cluster.
    let resources = [
        (TopicAuthorizationFailed, "topic"),
        (ClusterAuthorizationFailed, "topic"),
        (GroupAuthorizationFailed, "group"),
    ];
    let denied = resources.into_iter().find(|(code, _)| failure.message().contains(code.name()));
    let Some((_, resource)) = denied else { return Err(failure) };
    let principal = connection.principal()?;
    Err(Failure::failed(format!(
        "{}; {principal} needs {operation} on the {resource}; ask an administrator for an ACL",
        failure.message()
    )))
}
