//! The refusals that Apache Kafka or an earlier release tells apart only by their message. No other module reads these texts.

use thalweg_client::ClientError;
use thalweg_inspect::Question;
use thalweg_model::ErrorCode;

/// A refusal that has no error code of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// A compacted topic got a record without a key.
    MissingKey,
    /// The broker is of a release without links.
    NoLinks,
}

impl Refusal {
    pub fn of(error: &ClientError) -> Option<Refusal> {
        let ClientError::Broker { code, detail: Some(detail), .. } = error else { return None };
        match code {
            // Thalweg's words, and Apache Kafka's.
            ErrorCode::InvalidRecord if detail.contains("without a key") || detail.contains("without key") => {
                Some(Refusal::MissingKey)
            }
            // Earlier releases name the question that they do not know.
            ErrorCode::InvalidRequest if detail.contains(&format!("kind {}", Question::LinkOrder.code())) => {
                Some(Refusal::NoLinks)
            }
            _ => None,
        }
    }
}
