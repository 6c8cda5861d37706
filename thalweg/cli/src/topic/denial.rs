//! Explains a denied produce or consume. Kafka's responses to these carry only an error code.

use thalweg_admin::failure::Failure;
use thalweg_client::ClientError;
use thalweg_model::ErrorCode::{self, ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed};
use thalweg_model::acl::Operation;

use crate::shared::connection::Connection;

/// Runs `verb`, and adds the principal and the missing permission to a denial.
pub(super) async fn explained(
    connection: Connection,
    operation: Operation,
    verb: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    let Err(failure) = verb.await else { return Ok(()) };
    let denied = RESOURCES.into_iter().find(|(code, _)| failure.error_code() == Some(*code));
    let Some((_, resource)) = denied else { return Err(failure) };
    let principal = connection.principal()?;
    Err(Failure::failed(format!(
        "{}; {principal} needs {operation} on the {resource}; ask an administrator for an ACL",
        failure.message()
    )))
}

/// Keeps the code of a denial in a `failure` that reports `error` in other words.
pub(super) fn with_code_of(error: &ClientError, failure: Failure) -> Failure {
    match RESOURCES.into_iter().find(|(code, _)| error.ends_in(*code)) {
        Some((code, _)) => failure.with_error_code(code),
        None => failure,
    }
}

/// An idempotent producer that may write no topic is denied on the cluster.
const RESOURCES: [(ErrorCode, &str); 3] =
    [(TopicAuthorizationFailed, "topic"), (ClusterAuthorizationFailed, "topic"), (GroupAuthorizationFailed, "group")];
