//! Validates the batches in a leader's response before they reach a log.

use thalweg_model::Offset;
use thalweg_wire::batch::{BatchHeader, verify_crc};

use crate::machine::replication::follower::FetchPosition;

/// Validates a leader's records. Returns the length of the whole batches at the front, which follow `position` (F3).
pub(super) fn checked(records: &[u8], position: &FetchPosition, may_have_gaps: bool) -> Result<usize, String> {
    let mut taken = 0;
    let mut next = position.fetch_offset;
    let mut epoch = position.last_fetched_epoch;
    while taken < records.len() {
        let rest = &records[taken..];
        let header = match BatchHeader::read(rest) {
            Ok(header) => header,
            // The last batch may be incomplete. That is an error only if it is also the first.
            Err(thalweg_wire::batch::BatchError::Truncated { .. }) if taken > 0 => break,
            Err(error) => return Err(error.to_string()),
        };
        verify_crc(&rest[..header.size_bytes()]).map_err(|error| error.to_string())?;

        // The first batch may begin earlier: the leader's log start can lie inside it, or it covers lost offsets and is empty.
        let may_overlap = taken == 0 && (position.log_start_offset == next || header.record_count == 0);
        let overlaps = may_overlap
            && header.base_offset >= Offset::ZERO
            && (header.base_offset..header.next_offset()).contains(&next);
        let follows = header.base_offset == next || overlaps || (may_have_gaps && header.base_offset > next);
        if !follows || header.last_offset_delta < 0 {
            return Err(format!("a batch begins at {} where {next} was next", header.base_offset));
        }

        if header.leader_epoch > position.leader_epoch {
            return Err(format!(
                "a batch of epoch {} from a leader of epoch {}",
                header.leader_epoch, position.leader_epoch
            ));
        }
        if header.leader_epoch < epoch && header.base_offset >= next {
            return Err(format!("a batch of epoch {} after one of epoch {epoch}", header.leader_epoch));
        }

        (next, epoch) = (header.next_offset(), header.leader_epoch);
        taken += header.size_bytes();
    }
    Ok(taken)
}
