//! Omits the batches that compaction emptied from a consumer's read.
//!
//! The cleaner keeps their headers for followers and for recovery. kafkajs and kafka-go never advance past a response that has no
//! record, and kafka-go cannot parse two empty batches in a row.

use thalweg_model::Offset;
use thalweg_wire::batch::BATCH_HEADER_BYTES;

use crate::error::ReadError;
use crate::segment::batch_walk::{BatchWalk, Step};
use crate::view::LogSlice;

/// Calls `read` from `from` on until it gives batches that have records, and returns those.
///
/// If only empty batches remain, returns the last one, so that the consumer's position still reaches the end.
///
/// # Errors
/// Those of `read` and of the disk; [`ReadError::Corrupt`] if a damaged header comes before the first record.
pub fn skip_empty_batches(
    mut from: Offset,
    read: impl Fn(Offset) -> Result<Vec<LogSlice>, ReadError>,
) -> Result<Vec<LogSlice>, ReadError> {
    let mut runs: Vec<LogSlice> = Vec::new();
    let mut last_empty = None;
    while runs.is_empty() {
        let slices = read(from)?;
        let Some(end) = slices.last().map(|last| last.next_offset).filter(|end| *end > from) else {
            return Ok(last_empty.into_iter().collect());
        };
        for slice in &slices {
            let mut walk = BatchWalk::new(&*slice.file, slice.position, slice.position + slice.len as u64);
            let mut is_in_run = false;
            loop {
                let batch = match walk.next()? {
                    Step::Batch(batch) => batch,
                    Step::End => break,
                    Step::Invalid if runs.is_empty() => return Err(ReadError::Corrupt { offset: from }),
                    Step::Invalid => return Ok(runs),
                };
                let (len, next_offset) = (batch.header.size_bytes(), batch.header.last_offset().plus(1));
                let alone = || LogSlice {
                    file: slice.file.clone(),
                    position: batch.position,
                    len,
                    first_offset: batch.header.base_offset,
                    next_offset,
                    to_segment_end: false,
                };
                // By size, so that a damaged record count hides no records.
                let is_empty = len == BATCH_HEADER_BYTES;
                if is_empty {
                    last_empty = Some(alone());
                } else if let Some(run) = runs.last_mut().filter(|_| is_in_run) {
                    run.len += len;
                    run.next_offset = next_offset;
                } else if runs.len() < RUNS_MAX {
                    runs.push(alone());
                } else {
                    return Ok(runs);
                }
                is_in_run = !is_empty;
            }
        }
        from = end;
    }
    Ok(runs)
}

/// Each run of adjacent batches costs one sendfile call.
const RUNS_MAX: usize = 256;
