//! The diagnosis of a paused group. Its records may wait until retention is about to delete them.

use thalweg_model::group::Condition;
use thalweg_proto::v1::GroupDiagnosis;

use super::facts::{Facts, PartitionFacts};
use crate::session::logs::Log;

impl Facts<'_> {
    /// The paused partition that retention overtakes first, among those that have used three quarters of a limit.
    pub(super) fn paused_too_long(&self, is_held: impl Fn(&str) -> bool) -> Option<GroupDiagnosis> {
        let paused = self.partitions.iter().filter(|one| one.is_paused);
        let threatened = paused.filter_map(|one| Some((self.time_left_ms(one, one.log?, is_held(one.topic))?, one)));
        let threatened = Vec::from_iter(threatened);
        let (left_ms, one) = *threatened.iter().min_by_key(|(left_ms, _)| *left_ms)?;
        Some(GroupDiagnosis {
            count: one.lag()?,
            other_count: threatened.len() as u32 - 1,
            overtaken_in_ms: Some(left_ms).filter(|ms| *ms < i64::MAX),
            ..one.found(Condition::Paused)
        })
    }

    /// `None` while no limit is near, and `i64::MAX` if only that of the size is, and nothing is written.
    fn time_left_ms(&self, one: &PartitionFacts<'_>, log: &Log, is_held: bool) -> Option<i64> {
        let (offset, lag) = (one.offset?, one.lag().filter(|lag| *lag > 0)?);
        // This coordinator does not know the age of the records that it found. They count from the start of the pause.
        let was_found = offset < log.end_before(self.now, i64::MAX);
        let age_ms = log.waiting_ms(self.now, offset).max(self.paused_ms.filter(|_| was_found).unwrap_or(0));
        let left = |used: i64, limit: i64| (used >= limit - limit / 4).then(|| limit.saturating_sub(used).max(0));

        let by_age = log.bounds.retention_ms.filter(|_| !is_held).and_then(|limit| left(age_ms, limit));
        let left_count = log.bounds.retained_count_max.filter(|limit| *limit > 0).and_then(|limit| left(lag, limit));
        let written = one.written(self.now);
        let by_size = left_count.map(|count| count.saturating_mul(60_000).checked_div(written).unwrap_or(i64::MAX));
        by_age.into_iter().chain(by_size).min()
    }
}
