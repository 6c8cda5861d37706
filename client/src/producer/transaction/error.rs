//! Errors of a transactional producer, by what the application must do next.

use crate::error::ClientError;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    /// The transaction cannot commit. Abort it; the producer can then begin another.
    #[error("{0}; abort the transaction")]
    Abortable(ClientError),
    /// A commit or abort did not finish in time and may have taken effect. Only the same call is allowed next.
    #[error("{0}; the outcome is unknown, repeat the call")]
    OutcomeUnknown(ClientError),
    /// The producer cannot continue: a newer one has its transactional id, or its transaction timed out or was aborted
    /// by an operator. Drop it.
    #[error(
        "{cause}; the transaction {}, and this producer cannot continue",
        if *may_have_committed { "may have been committed" } else { "was not committed" }
    )]
    Fatal {
        cause: ClientError,
        /// An earlier commit request got no definite response. Offsets sent in the transaction show the outcome.
        may_have_committed: bool,
    },
    /// The call is not allowed in this state. Nothing has changed.
    #[error("{0}")]
    InvalidState(&'static str),
}
