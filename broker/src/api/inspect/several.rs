//! Answers one question about many subjects, so that a command's requests do not grow with its groups or partitions.

use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;
use serde_json::{Value, json};
use thalweg_inspect::Question;
use thalweg_inspect::several::{Reply, SUBJECT_COUNT_MAX, Several};
use thalweg_model::Refusal;
use thalweg_wire::messages::InspectResponse;
use tokio::time::Instant;

use super::{INVALID, answer, response};
use crate::api::access::guard;
use crate::api::request::RequestContext;
use crate::api::services::Services;

/// Stops early, so that a response is about as small and as prompt as one for a single subject.
pub(super) async fn handle(services: &Services, cx: &RequestContext, subject: &str) -> Result<Value, Refusal> {
    let Several { kind, subjects } = serde_json::from_str(subject).map_err(|_| INVALID)?;
    let question = Question::from_code(kind).ok_or(INVALID)?;
    let step_count = subjects_at_once(question).ok_or(INVALID)?;
    if subjects.len() > SUBJECT_COUNT_MAX {
        return Err(INVALID.into());
    }

    let (began, mut replies, mut bytes) = (Instant::now(), Vec::new(), 0);
    for some in subjects.chunks(step_count) {
        let calls = Vec::from_iter(some.iter().map(|subject| guarded(services, cx, question, subject)));
        let mut is_refused = false;
        for InspectResponse { error_code, error_message, document, .. } in join_all(calls).await {
            is_refused |= error_code != 0;
            bytes += document.len();
            replies.push(Reply { error_code, error_message, document });
        }
        // A later change of a limit may rely on an earlier one.
        if (is_refused && question == Question::ChangeLimit) || bytes >= BYTES_MAX || began.elapsed() >= TIME_MAX {
            break;
        }
        tokio::task::coop::consume_budget().await;
    }
    Ok(json!(replies))
}

/// `None` for a question that takes one subject only.
fn subjects_at_once(question: Question) -> Option<usize> {
    match question {
        // They wait for a coordinator.
        Question::Group
        | Question::Diagnoses
        | Question::Pause
        | Question::LastReset
        | Question::Queues
        | Question::RetryFailed => Some(8),
        // Concurrent commits share a Raft entry.
        Question::Seek => Some(64),
        Question::Tiers | Question::Topic => Some(1),
        // They read a disk, or their order matters.
        Question::LinkOrder | Question::Replicas | Question::Compaction | Question::ChangeLimit => Some(1),
        _ => None,
    }
}

async fn guarded(services: &Services, cx: &RequestContext, question: Question, subject: &str) -> InspectResponse {
    let mut request = question.about(subject);
    let admitted = match guard::begin(services, cx, &mut request) {
        Continue(admitted) => admitted,
        Break(denial) => return denial,
    };
    let mut response = response(answer(services, cx, question, request.subject).boxed().await);
    guard::finish(services, cx, admitted, &mut response);
    response
}

/// No further subject is begun after either.
const TIME_MAX: Duration = Duration::from_secs(1);
const BYTES_MAX: usize = 4 << 20;
