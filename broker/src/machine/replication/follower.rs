//! A partition's follower within one leader epoch: it builds fetches and decides how to apply the responses (REPLICATION 3.6).
//!
//! ```text
//! ready --next_fetch--> asked --answered--> appending, truncating or waiting --(the log has changed)--> ready
//!   ^                     |
//!   +-----abandoned-------+
//! ```
//! One fetch is outstanding at a time. A response to any other fetch is ignored, even if it seems to fit: a delayed
//! "diverging" would truncate records that were copied since (F1).

use thalweg_model::{ErrorCode, LeaderEpoch, NodeId, Offset, mutant};

use super::replica::LogEnds;

/// A follower's leader, epoch and outstanding fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Follower {
    leader: NodeId,
    epoch: LeaderEpoch,
    asked: Option<(FetchId, FetchPosition)>,
}

/// Identifies one fetch of one replica. Never reused while its broker runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FetchId(pub u64);

/// The position that a follower reports to its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchPosition {
    pub leader_epoch: LeaderEpoch,
    /// The follower's log end offset.
    pub fetch_offset: Offset,
    /// The epoch of the last record; [`LeaderEpoch::NONE`] if there is none.
    pub last_fetched_epoch: LeaderEpoch,
    /// K: the leader may count this follower's records below it (REPLICATION 3.1, F4). Never above `fetch_offset`.
    pub counted: Offset,
    pub log_start_offset: Offset,
    /// The follower's high watermark. A leader with a higher one responds soon.
    pub high_watermark: Offset,
}

/// The largest epoch in the leader's log that is not above the requested one, and its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEnd {
    pub epoch: LeaderEpoch,
    /// Exclusive.
    pub end_offset: Offset,
}

/// The leader's response to one fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchAnswer {
    /// Records from the fetch offset on, perhaps none.
    Records {
        high_watermark: Offset,
        log_start_offset: Offset,
    },
    Diverging {
        end: EpochEnd,
        log_start_offset: Offset,
    },
    Error {
        error: ErrorCode,
        log_start_offset: Offset,
    },
}

impl FetchAnswer {
    /// The leader's log start offset.
    pub fn log_start_offset(self) -> Offset {
        match self {
            FetchAnswer::Records { log_start_offset, .. }
            | FetchAnswer::Diverging { log_start_offset, .. }
            | FetchAnswer::Error { log_start_offset, .. } => log_start_offset,
        }
    }
}

/// The change that the driver must make to the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowerAction {
    /// The response is to a fetch that is no longer outstanding.
    Ignore,
    /// Append the records as they are, then [`super::replica::Replica::copied`].
    Append { high_watermark: Offset, log_start_offset: Offset },
    /// Remove the records from this offset on, then [`super::replica::Replica::truncated`] (F2).
    TruncateTo(Offset),
    /// Empty the log and restart it at this offset, then [`super::replica::Replica::truncated`] (F5).
    StartAt(Offset),
    /// The leader cannot serve this fetch. Repeat it after a new registration or a backoff.
    Wait(ErrorCode),
}

impl Follower {
    pub fn new(leader: NodeId, epoch: LeaderEpoch) -> Follower {
        Follower { leader, epoch, asked: None }
    }

    pub fn leader(&self) -> NodeId {
        self.leader
    }

    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// The outstanding fetch.
    pub fn asked(&self) -> Option<(FetchId, FetchPosition)> {
        self.asked
    }

    pub(super) fn ask(&mut self, id: FetchId, position: FetchPosition) {
        self.asked = Some((id, position));
    }

    /// Updates the progress that the outstanding fetch reports. Its offset stays, so its response remains valid.
    pub(super) fn report(&mut self, counted: Offset, high_watermark: Offset) {
        if let Some((_, position)) = &mut self.asked {
            position.counted = counted.min(position.fetch_offset);
            position.high_watermark = high_watermark;
        }
    }

    /// Forgets the outstanding fetch, so that its response is ignored.
    pub fn abandon(&mut self) {
        self.asked = None;
    }

    /// Decides how a response changes the log.
    ///
    /// A log that lies wholly below the leader's start is discarded unless it is known to be committed. The leader has
    /// nothing to compare it with, and the follower's own start rises durably only with a checkpoint. Otherwise: 1. the
    /// follower keeps a deposed leader's records below the leader's start; 2. the high watermark passes them; 3. a crash
    /// brings its old start back; 4. it serves them.
    ///
    /// `end_of_epoch` returns the largest epoch of this log that is not above its argument, and its exclusive end.
    pub(super) fn answered(
        &mut self,
        id: FetchId,
        answer: FetchAnswer,
        log: LogEnds,
        high_watermark: Offset,
        end_of_epoch: impl FnOnce(LeaderEpoch) -> Option<(LeaderEpoch, Offset)>,
    ) -> FollowerAction {
        let is_asked = |asked: &(FetchId, FetchPosition)| asked.0 == id || mutant!("fetch-matches");
        let Some((_, position)) = self.asked.filter(is_asked) else { return FollowerAction::Ignore };
        self.asked = None;
        if position.fetch_offset != log.log_end_offset {
            return FollowerAction::Ignore;
        }

        let is_unproven = |end: Offset, leader_start: Offset| {
            end <= leader_start && high_watermark < leader_start && !mutant!("unproven-below-start")
        };
        match answer {
            FetchAnswer::Records { log_start_offset, .. } if is_unproven(log.log_end_offset, log_start_offset) => {
                FollowerAction::StartAt(log_start_offset)
            }
            FetchAnswer::Records { high_watermark, log_start_offset } => {
                FollowerAction::Append { high_watermark, log_start_offset }
            }
            FetchAnswer::Diverging { end: EpochEnd { epoch, end_offset }, log_start_offset } => {
                // That epoch may end earlier in this log than in the leader's.
                let own = end_of_epoch(epoch).map_or(end_offset, |(_, end)| end);
                let to = end_offset.min(own);

                // The records below this log's start were committed and deleted. An emptied log keeps its position above
                // them, or a later leader could assign their offsets again. It restarts at the leader's start only if
                // the leader lacks some of them too, so that it skips none of the leader's records.
                if is_unproven(to, log_start_offset) {
                    FollowerAction::StartAt(log_start_offset)
                } else if to > log.log_start_offset || (to == log.log_start_offset && !mutant!("place-of-deleted")) {
                    FollowerAction::TruncateTo(to)
                } else {
                    FollowerAction::StartAt(log_start_offset.max(Offset::ZERO))
                }
            }
            FetchAnswer::Error { error: ErrorCode::OffsetOutOfRange, log_start_offset }
                if log_start_offset > position.fetch_offset =>
            {
                FollowerAction::StartAt(log_start_offset)
            }
            FetchAnswer::Error { error, .. } => FollowerAction::Wait(error),
        }
    }
}
