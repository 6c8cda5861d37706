//! Validates the acknowledgements that a request has for one partition.

use std::ops::Range;

use thalweg_model::{ErrorCode, Offset};
use thalweg_wire::messages::share_fetch::AcknowledgementBatch;

use super::Refusal;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acknowledgement {
    /// The offset has no record.
    Gap = 0,
    Accept = 1,
    Release = 2,
    Reject = 3,
    Renew = 4,
}

/// Invariant: ascending and disjoint.
#[derive(Clone, Debug)]
pub struct Acknowledgements(pub(super) Vec<(Range<Offset>, Acknowledgement)>);

impl Acknowledgements {
    /// `is_renewal`: the request says that it renews locks (KIP-1222).
    ///
    /// # Errors
    /// The client's fault (42).
    pub fn parse(batches: &[AcknowledgementBatch], is_renewal: bool) -> Result<Acknowledgements, Refusal> {
        let invalid = |message| Err((ErrorCode::InvalidRequest, message));
        let mut spans: Vec<(Range<Offset>, Acknowledgement)> = Vec::new();
        for AcknowledgementBatch { first_offset, last_offset, acknowledge_types } in batches {
            let floor = spans.last().map_or(0, |(span, _)| span.end.0);
            if *first_offset < floor || first_offset > last_offset || *last_offset == i64::MAX {
                return invalid("acknowledged offsets must ascend and must not overlap");
            }
            let count = last_offset - first_offset + 1;
            let step = match acknowledge_types.len() as i64 {
                1 => count,
                given if given == count => 1,
                _ => return invalid("a batch needs one acknowledge type, or one for each offset"),
            };
            let mut start = Offset(*first_offset);
            for run in acknowledge_types.chunk_by(|a, b| a == b) {
                let ack = match run[0] {
                    0 => Acknowledgement::Gap,
                    1 => Acknowledgement::Accept,
                    2 => Acknowledgement::Release,
                    3 => Acknowledgement::Reject,
                    4 if is_renewal => Acknowledgement::Renew,
                    _ => return invalid("an acknowledge type is 0 to 3, or 4 in a request with IsRenewAck"),
                };
                if spans.len() == SPAN_COUNT_MAX {
                    return invalid("the request acknowledges more records than a member can hold");
                }
                let end = start.plus(step * run.len() as i64);
                spans.push((start..end, ack));
                start = end;
            }
        }
        Ok(Acknowledgements(spans))
    }

    pub(crate) fn count_from(&self, start: Offset, kind: Acknowledgement) -> u64 {
        let spans = self.0.iter().filter(|(_, ack)| *ack == kind);
        spans.map(|(span, _)| super::length(&(span.start.max(start)..span.end)).unsigned_abs()).sum()
    }
}

const SPAN_COUNT_MAX: usize = 200_000;
