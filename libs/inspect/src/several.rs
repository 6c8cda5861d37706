//! One question about many subjects, in one request.

use serde::{Deserialize, Serialize};

/// The subject of `Question::Several`. Each subject is authorized and audited as a request of its own.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct Several {
    /// The code of the question.
    pub kind: i8,
    /// At most [`SUBJECT_COUNT_MAX`].
    pub subjects: Vec<String>,
}

/// The response that one subject would have got by itself.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct Reply {
    pub error_code: i16,
    pub error_message: Option<String>,
    pub document: String,
}

pub const SUBJECT_COUNT_MAX: usize = 1_000;
