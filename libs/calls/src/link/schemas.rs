//! Reads the schema registry of a source that is a Thalweg cluster.

use thalweg_client::{Client, ClientError, Result};
use thalweg_inspect::Question;
use thalweg_model::ErrorCode;

/// Both texts are JSON. `None` from Kafka and from earlier releases, which do not know the question.
///
/// # Errors
/// The source does not respond, or cannot reach its coordinators.
pub async fn ask(client: &Client, question: String) -> Result<Option<String>> {
    let response = match client.call_any(&Question::LinkedSchemas.about(question)).await {
        Err(ClientError::UnsupportedApi { .. }) => return Ok(None),
        Ok(response) if response.error_code == ErrorCode::InvalidRequest.code() => return Ok(None),
        response => response?,
    };
    ClientError::check(response.error_code, || "the source's schemas".to_owned(), response.error_message)?;
    Ok(Some(response.document))
}
