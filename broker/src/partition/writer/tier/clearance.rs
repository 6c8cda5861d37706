//! Keeps a follower from dropping uploaded records for its leader's start before the bucket has shown them (REPLICATION S5).

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{MonoTime, Offset};
use thalweg_proto::v1::BucketHead;
use tracing::warn;

use crate::machine::replication::follower::FollowerAction;
use crate::partition::replication::fetch_link::Next;
use crate::partition::writer::PartitionWriter;

#[derive(Debug, Default)]
pub(super) struct Clearance {
    /// The follower waits to drop its records below this offset.
    wanted: Option<Offset>,
    answer: Option<Answer>,
}

#[derive(Debug)]
struct Answer {
    offsets: Range<Offset>,
    at: MonoTime,
    /// Where to keep them, unless the bucket has shown them all.
    stray: Option<PathBuf>,
}

enum Verdict {
    Drop,
    Wait,
    Keep(PathBuf),
}

impl PartitionWriter {
    /// What the follower does instead of an `action` that might delete the last copy of a record.
    pub(in crate::partition::writer) fn guard_last_copy(&mut self, action: FollowerAction) -> Option<Next> {
        self.tiering.as_ref()?;
        let (start, verdict) = match action {
            FollowerAction::StartAt(at) => (at, self.verdict(Offset::MAX)),
            FollowerAction::Append { log_start_offset, .. } => match self.verdict_on_start(log_start_offset) {
                // The partition depends on its later records.
                Verdict::Keep(_) if self.agrees_with_bucket() => return Some(Next::Later),
                verdict => (log_start_offset, verdict),
            },
            FollowerAction::Ignore | FollowerAction::TruncateTo(_) | FollowerAction::Wait(_) => return None,
        };
        match verdict {
            Verdict::Drop => None,
            Verdict::Wait => Some(Next::Later),
            Verdict::Keep(stray) => {
                warn!(tp = %self.partition.tp(), stray = %stray.display(), "the bucket has not shown that it holds this log's records; they are kept as stray data");
                self.tiering.as_mut()?.clearance = Clearance::default();
                Some(self.cut(|writer| writer.log.restart_at(start, &[], Some(&stray))))
            }
        }
    }

    pub(in crate::partition::writer) fn may_start_as(&mut self, leader_start: Offset) -> bool {
        matches!(self.verdict_on_start(leader_start), Verdict::Drop)
    }

    fn verdict_on_start(&mut self, leader_start: Offset) -> Verdict {
        let drops_nothing = leader_start <= self.log.log_start_offset()
            || self.tier_view().is_none_or(|tier| tier.keeps_below(self.log_facts(), leader_start));
        if drops_nothing { Verdict::Drop } else { self.verdict(leader_start) }
    }

    fn verdict(&mut self, end: Offset) -> Verdict {
        if self.tier_view().is_some_and(|tier| tier.awaits_verification()) {
            return Verdict::Wait;
        }
        let (Some((_, offsets)), Some(tiering)) = (self.entrusted(end), &mut self.tiering) else {
            return Verdict::Drop;
        };
        let now = self.env.clock.mono();
        let applies = |answer: &&Answer| {
            now.since(answer.at) < FRESH && answer.offsets.start <= offsets.start && offsets.end <= answer.offsets.end
        };
        if let Some(answer) = tiering.clearance.answer.as_ref().filter(applies) {
            return answer.stray.clone().map_or(Verdict::Drop, Verdict::Keep);
        }
        tiering.clearance.wanted = Some(end);
        self.partition.integrity().want_restart(self.partition.tp());
        Verdict::Wait
    }

    /// The head and the offsets that [`PartitionWriter::cleared`] is awaited for.
    pub(crate) fn wanted_clearance(&mut self) -> Option<(Arc<BucketHead>, Range<Offset>)> {
        let end = self.tiering.as_mut()?.clearance.wanted.take()?;
        self.entrusted(end)
    }

    /// `stray`: where to keep `offsets`, unless the bucket has just shown them all.
    pub(crate) fn cleared(&mut self, offsets: Range<Offset>, stray: Option<PathBuf>) {
        let Some(tiering) = &mut self.tiering else { return };
        tiering.clearance =
            Clearance { wanted: None, answer: Some(Answer { offsets, at: self.env.clock.mono(), stray }) };
        self.ask_again();
    }

    /// The head, and the uploaded offsets that this follower has on disk and its leader has not.
    pub(crate) fn kept_below_leader(&self) -> Option<(Arc<BucketHead>, Range<Offset>)> {
        self.entrusted(self.tiering.as_ref()?.kept_below)
    }

    fn entrusted(&self, end: Offset) -> Option<(Arc<BucketHead>, Range<Offset>)> {
        self.head().cloned().zip(self.tier_view()?.entrusted(self.log_facts(), end))
    }
}

/// Long enough for the next fetch.
const FRESH: Duration = Duration::from_secs(10);
