//! Measures the bytes that wait for their upload. That reads indexes, so it is repeated only after enough has changed.

use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{MonoTime, Offset};

use super::term::{Failure, Term};
use crate::machine::tier::upload::LocalExtent;

/// One measurement from the uploaded end.
#[derive(Clone, Copy, Debug)]
pub(super) struct Backlog {
    pub from: Offset,
    pub stable_bytes: u64,
    pub committed_bytes: u64,
    log: LocalExtent,
    at: MonoTime,
}

impl Backlog {
    pub(super) async fn measure(term: Arc<Term>, from: Offset, log: LocalExtent) -> Result<Backlog, Failure> {
        let stable_bytes = term.measure(from, log.last_stable_offset).await?;
        let unstable_bytes = term.measure(from.max(log.last_stable_offset), log.high_watermark).await?;
        let (committed_bytes, at) = (stable_bytes + unstable_bytes, term.manager.clock.mono());
        Ok(Backlog { from, stable_bytes, committed_bytes, log, at })
    }

    pub(super) fn is_outdated(&self, log: LocalExtent, object_bytes: u64, now: MonoTime) -> bool {
        let has_moved =
            (log.last_stable_offset, log.high_watermark) != (self.log.last_stable_offset, self.log.high_watermark);
        let is_changed_much = log.size_bytes.abs_diff(self.log.size_bytes) >= object_bytes / 8;
        let may_fill_object = self.stable_bytes < object_bytes
            && self.committed_bytes + log.size_bytes.saturating_sub(self.log.size_bytes) >= object_bytes;
        has_moved && (is_changed_much || may_fill_object || now.since(self.at) >= AGE_MAX)
    }
}

const AGE_MAX: Duration = Duration::from_secs(5);
