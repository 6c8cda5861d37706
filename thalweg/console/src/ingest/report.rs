//! The response: which records were stored, and whether the sender should try again.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use thalweg_admin::failure::{Failure, is_denial};
use thalweg_client::{ClientError, ErrorCode};
use thalweg_model::Offset;

use super::body::{Refusal, VALUE_BYTES_MAX};

/// Neighbours with the same result form a run. `index` is the position of its first record in the body, from 0.
#[derive(Serialize)]
pub(crate) struct Report {
    partition: i32,
    stored_count: usize,
    failed_count: usize,
    stored: Vec<Stored>,
    /// The first `FAILED_RUNS_MAX`.
    failed: Vec<Failed>,
    /// Of the keys and values that were stored.
    #[serde(skip)]
    stored_bytes: u64,
    /// The first of the faults with the highest rank. It decides the status.
    #[serde(skip)]
    worst: Option<Fault>,
    /// The brokers' last error, if the request has stalled.
    #[serde(skip)]
    stall_cause: Option<ClientError>,
}

#[derive(Serialize)]
struct Stored {
    index: usize,
    count: usize,
    /// `None` if the broker recognized a retry and no longer knew its offset.
    offset: Option<i64>,
}

#[derive(Serialize)]
struct Failed {
    index: usize,
    count: usize,
    may_be_stored: bool,
    error: String,
    #[serde(skip)]
    fault: Fault,
}

#[derive(Clone, PartialEq)]
pub(crate) enum Fault {
    Body(Refusal),
    Cluster(ClientError),
    /// The request ended before a broker had acknowledged the record.
    Unacknowledged {
        may_be_stored: bool,
    },
}

/// The fields of every other response, and `error` as in every other error.
#[derive(Serialize)]
struct Envelope<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    data: &'a Report,
    command: Option<&'a str>,
    notes: [&'a str; 0],
}

impl Report {
    pub(crate) fn new(partition: i32, stall_cause: Option<ClientError>) -> Report {
        let (stored, failed) = (Vec::new(), Vec::new());
        Report {
            partition,
            stored_count: 0,
            failed_count: 0,
            stored,
            failed,
            stored_bytes: 0,
            worst: None,
            stall_cause,
        }
    }

    /// Takes the result of the body's next record.
    pub(crate) fn add(&mut self, result: Result<Offset, Fault>) {
        let index = self.stored_count + self.failed_count;
        match result {
            Ok(offset) => self.add_stored(index, Some(offset.0).filter(|offset| *offset >= 0)),
            Err(fault) => self.add_failed(index, fault),
        }
    }

    pub(crate) fn add_bytes(&mut self, bytes: usize) {
        self.stored_bytes += bytes as u64;
    }

    /// `None` if no record was stored.
    pub(crate) fn stored_bytes(&self) -> Option<u64> {
        (self.stored_count > 0).then_some(self.stored_bytes)
    }

    pub(crate) fn status(&self) -> StatusCode {
        self.worst.as_ref().map_or(StatusCode::OK, Fault::status)
    }

    /// `None` if all records were stored.
    pub(crate) fn error(&self) -> Option<String> {
        let (stored, total) = (self.stored_count, self.stored_count + self.failed_count);
        let cause = self.worst.as_ref()?.message(self.stall_cause.as_ref());
        Some(format!("{stored} of {total} records were stored: {cause}"))
    }

    fn add_stored(&mut self, index: usize, offset: Option<i64>) {
        self.stored_count += 1;
        let next_offset = |run: &Stored| run.offset.map(|first| first.saturating_add(run.count as i64));
        match self.stored.last_mut() {
            Some(run) if run.index + run.count == index && next_offset(run) == offset => run.count += 1,
            _ => self.stored.push(Stored { index, count: 1, offset }),
        }
    }

    fn add_failed(&mut self, index: usize, fault: Fault) {
        self.failed_count += 1;
        if self.worst.as_ref().is_none_or(|worst| fault.rank() > worst.rank()) {
            self.worst = Some(fault.clone());
        }

        if let Some(run) = self.failed.last_mut().filter(|run| run.index + run.count == index && run.fault == fault) {
            run.count += 1;
        } else if self.failed.len() < FAILED_RUNS_MAX {
            let (may_be_stored, error) = (fault.may_be_stored(), fault.message(self.stall_cause.as_ref()));
            self.failed.push(Failed { index, count: 1, may_be_stored, error, fault });
        }
    }
}

impl IntoResponse for Report {
    fn into_response(self) -> Response {
        let error = self.error();
        (self.status(), Json(Envelope { error, data: &self, command: None, notes: [] })).into_response()
    }
}

impl Fault {
    /// Only a fault of the record itself or of the login is final. After any other, the sender should keep its records.
    fn status(&self) -> StatusCode {
        let code = match self {
            Fault::Body(_) => return StatusCode::UNPROCESSABLE_ENTITY,
            Fault::Cluster(error) => error.code(),
            Fault::Unacknowledged { .. } => None,
        };
        match code {
            Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge | ErrorCode::InvalidRecord) => {
                StatusCode::UNPROCESSABLE_ENTITY
            }
            Some(ErrorCode::InvalidTopicException) => StatusCode::BAD_REQUEST,
            Some(ErrorCode::SaslAuthenticationFailed) => StatusCode::UNAUTHORIZED,
            Some(code) if is_denial(code) => StatusCode::FORBIDDEN,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        }
    }

    /// The status 422 promises that every record without a fault of its own was stored, so it ranks last.
    fn rank(&self) -> u8 {
        match self.status() {
            StatusCode::UNPROCESSABLE_ENTITY => 0,
            StatusCode::SERVICE_UNAVAILABLE => 2,
            _ => 1,
        }
    }

    fn may_be_stored(&self) -> bool {
        match self {
            Fault::Body(_) => false,
            Fault::Cluster(error) => error.is_outcome_unknown(),
            Fault::Unacknowledged { may_be_stored } => *may_be_stored,
        }
    }

    fn message(&self, stall_cause: Option<&ClientError>) -> String {
        match self {
            Fault::Body(Refusal::NotJson { line }) => format!("line {line} is not one JSON value in UTF-8"),
            Fault::Body(Refusal::TooLarge) => format!("a record is larger than {VALUE_BYTES_MAX} bytes"),
            // Without any right to write, the broker already refuses the producer's id and names the cluster.
            Fault::Cluster(error) if error.code().is_some_and(is_denial) => {
                format!("{error}; the user needs Write on the topic")
            }
            Fault::Cluster(error) => Failure::from(error.clone()).message().to_owned(),
            Fault::Unacknowledged { .. } => {
                let cause = stall_cause.map(|error| format!(": {error}")).unwrap_or_default();
                format!("not acknowledged in time{cause}; try again, and check the cluster's health")
            }
        }
    }
}

impl From<ClientError> for Fault {
    fn from(error: ClientError) -> Fault {
        match error {
            ClientError::Closed => Fault::Unacknowledged { may_be_stored: false },
            ClientError::UnknownOutcome { .. } => Fault::Unacknowledged { may_be_stored: true },
            error => Fault::Cluster(error),
        }
    }
}

const FAILED_RUNS_MAX: usize = 100;

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn report(results: impl IntoIterator<Item = Result<Offset, Fault>>) -> Report {
        let mut report = Report::new(0, None);
        results.into_iter().for_each(|result| report.add(result));
        report
    }

    fn refused(code: ErrorCode) -> Result<Offset, Fault> {
        Err(ClientError::Broker { code, subject: "logs-0".to_owned(), detail: None }.into())
    }

    fn bad_line(line: usize) -> Result<Offset, Fault> {
        Err(Fault::Body(Refusal::NotJson { line }))
    }

    #[test]
    fn a_run_ends_at_a_gap_in_the_body_or_in_the_offsets() {
        let lost =
            ClientError::UnknownOutcome { topic: "logs".to_owned(), partition: 0, cause: ClientError::Closed.into() };
        let stored = |offset| Ok(Offset(offset));
        let failures = [lost.clone(), lost, ClientError::Closed].map(|error| Err(error.into()));
        let results = [stored(5), stored(6), bad_line(3), stored(7), stored(20), Ok(Offset::NONE)];
        let report = report(results.into_iter().chain(failures));

        let run = |index, count, offset: Option<i64>| json!({ "index": index, "count": count, "offset": offset });
        let expected = [run(0, 2, Some(5)), run(3, 1, Some(7)), run(4, 1, Some(20)), run(5, 1, None)];
        assert_eq!(json!(report.stored), json!(expected));
        let failed: Vec<_> = report.failed.iter().map(|run| (run.index, run.count, run.may_be_stored)).collect();
        assert_eq!(failed, [(2, 1, false), (6, 2, true), (8, 1, false)]);
        assert_eq!((report.stored_count, report.failed_count), (5, 4));
    }

    #[test]
    fn a_fault_that_may_pass_decides_the_status_even_if_it_is_not_listed() {
        for (last, status) in [
            (Ok(Offset(0)), 422),
            (refused(ErrorCode::MessageTooLarge), 422),
            (refused(ErrorCode::TopicAuthorizationFailed), 403),
            (refused(ErrorCode::UnknownServerError), 503),
            (Err(ClientError::Closed.into()), 503),
        ] {
            let report = report((1..=200).map(bad_line).chain([last, bad_line(202)]));
            assert_eq!((report.status().as_u16(), report.failed.len()), (status, FAILED_RUNS_MAX));
        }
        assert_eq!(report([Ok(Offset(0))]).status(), StatusCode::OK);
    }
}
