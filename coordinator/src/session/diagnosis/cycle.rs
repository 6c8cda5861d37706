//! A group's cycle: for how long it usually leaves records uncommitted.

use thalweg_model::MonoTime;

use crate::session::progress::ms_between;

/// The longest wait of the last dozen rounds of commits, or a longer one that has occurred twice within a day.
#[derive(Default)]
pub(in crate::session) struct Cycle {
    /// `None` until a whole cycle has been seen.
    recent_ms: Option<i64>,
    /// `recent_ms` is a first cycle, and most of it had no records.
    is_estimate: bool,
    /// Since `recent_ms` was set.
    round_count: u32,
    /// Since the last commit of a member.
    outside_round_count: u32,
    round_at: Option<MonoTime>,
    /// Each with the time at which it ended.
    longest: [(i64, MonoTime); 2],
}

/// A commit that moves one partition's offset forward.
pub(in crate::session) struct Advance {
    pub is_by_member: bool,
    /// Members commit early when they give up partitions.
    pub is_rebalancing: bool,
    /// The age of the oldest record that it covers.
    pub waited_ms: i64,
    /// Since the offset last changed, if this coordinator has seen that.
    pub unmoved_ms: Option<i64>,
    /// Since the empty group got a member, if this coordinator has seen that.
    pub joined_ms: Option<i64>,
    /// Since the members or their partitions last changed.
    pub settled_ms: i64,
}

impl Cycle {
    pub(crate) fn take(&mut self, now: MonoTime, advance: &Advance) {
        if self.round_at.is_none_or(|at| ms_between(at, now) >= ROUND_MS) {
            self.round_at = Some(now);
            self.round_count = self.round_count.saturating_add(1);
            self.outside_round_count = self.outside_round_count.saturating_add(1);
        }
        if advance.is_by_member {
            self.outside_round_count = 0;
        } else if !self.has_outside_consumer() {
            return;
        }

        let Some(ms) = self.measure(now, advance) else { return };
        if self.recent_ms.is_none_or(|recent_ms| ms >= recent_ms) || self.round_count > ROUNDS_KEPT {
            self.is_estimate = ms / 2 > advance.waited_ms.max(PAUSE_MS);
            (self.recent_ms, self.round_count) = (Some(ms), 0);
        } else if self.is_estimate && !advance.is_rebalancing {
            // The cycle is no longer than the time between two rounds.
            let between_ms = advance.unmoved_ms.filter(|ms| *ms >= ROUND_MS).unwrap_or(i64::MAX);
            self.recent_ms = self.recent_ms.map(|estimate_ms| estimate_ms.min(between_ms));
        }

        // The partitions of one pause count once.
        let same_pause = self.longest.iter().position(|(ms, at)| *ms > 0 && ms_between(*at, now) < PAUSE_MS);
        let shorter = usize::from(kept_ms(now, self.longest[1]) < kept_ms(now, self.longest[0]));
        let replaced = &mut self.longest[same_pause.unwrap_or(shorter)];
        if ms >= PAUSE_MS.max(kept_ms(now, *replaced)) {
            *replaced = (ms, now);
        }
    }

    /// How long a record may wait before it is overdue; `None` while the cycle is unknown.
    pub(crate) fn patience_ms(&self, now: MonoTime) -> Option<i64> {
        let repeated_ms = kept_ms(now, self.longest[0]).min(kept_ms(now, self.longest[1]));
        let cycle_ms = self.recent_ms?.max(repeated_ms);
        Some(cycle_ms.saturating_add(cycle_ms / 2).max(PATIENCE_MS_MIN))
    }

    /// A consumer that assigns its own partitions commits exactly as a seek does, but keeps doing so.
    pub(crate) fn has_outside_consumer(&self) -> bool {
        self.outside_round_count > SEEKS_MAX
    }

    pub(crate) fn is_expired(&self, now: MonoTime) -> bool {
        let idle_ms = self.round_at.map_or(i64::MAX, |at| ms_between(at, now));
        // Only the cycle tells a dead consumer without membership from a seek.
        let kept_ms = if self.has_outside_consumer() { OUTSIDE_KEPT_MS } else { KEPT_MS };
        idle_ms >= kept_ms.max(self.patience_ms(now).unwrap_or(0).saturating_mul(2))
    }

    /// `None` if this coordinator may have seen only the cycle's end.
    fn measure(&self, now: MonoTime, advance: &Advance) -> Option<i64> {
        let Advance { waited_ms, unmoved_ms, joined_ms, settled_ms, .. } = *advance;
        let Some(patience_ms) = self.patience_ms(now) else {
            if advance.is_rebalancing {
                return None;
            }
            // The first record may have arrived just before a sink's timer, so the whole time counts.
            let whole_ms = unmoved_ms.into_iter().chain(joined_ms).min();
            let whole_ms = whole_ms.map(|ms| ms.min(waited_ms.max(UNKNOWN_CYCLE_MS)));
            // Commits that are this rare have been forgotten by the next.
            return whole_ms.or(Some(waited_ms).filter(|ms| *ms >= UNKNOWN_CYCLE_MS / 2));
        };
        let ms = waited_ms.min(unmoved_ms.unwrap_or(i64::MAX));
        // An outage that ended with a restart is no part of the group's cycle.
        Some(if ms > patience_ms { ms.min(settled_ms) } else { ms })
    }
}

/// The wait, or 0 once it is old.
fn kept_ms(now: MonoTime, (ms, at): (i64, MonoTime)) -> i64 {
    if ms_between(at, now) < KEPT_MS.max(ms.saturating_mul(3)) { ms } else { 0 }
}

/// Six times the default `auto.commit.interval.ms`.
pub(super) const PATIENCE_MS_MIN: i64 = 30_000;
/// The allowed wait while the members' cycle is unknown.
pub(super) const UNKNOWN_CYCLE_MS: i64 = 600_000;
/// Commits within this time are one round.
const ROUND_MS: i64 = 4_000;
const ROUNDS_KEPT: u32 = 12;
/// Up to this many rounds of commits in a row without a member count as seeks, and give no cycle.
const SEEKS_MAX: u32 = 2;
/// A shorter wait is not kept beyond the recent rounds.
const PAUSE_MS: i64 = 10_000;
/// How long a wait is remembered, unless three times that wait is longer.
const KEPT_MS: i64 = 24 * 3_600_000;
/// Until the group is dormant.
const OUTSIDE_KEPT_MS: i64 = crate::registry::dormancy::IDLE_MS;
