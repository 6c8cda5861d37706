//! The leader's part of a planned change of leader (REPLICATION H2 to H5).
//!
//! A busy leader always has records that its followers still lack. If one of them were elected at that moment, the
//! records that were acknowledged with `acks=1` would be lost, and producers would repeat the unanswered ones. So the
//! leader first *holds* new batches, neither stored nor answered, until the followers have its whole log. Only then
//! does it ask for the election.
//!
//! ```text
//! Idle --a change is planned--> Draining --the followers have the whole log--> Electing
//! Draining --the hold has ended, and writes were admitted for twice as long--> Draining, with a longer hold
//! Draining --a stopping broker has waited 15 s--> Electing
//! Draining --no change is planned--> Idle
//! Electing --the partition epoch rises--> Idle
//! ```
//! A hold ends at a deadline and needs no event, so a leader that gets no further input cannot keep producers waiting.

use std::time::Duration;

use thalweg_model::{MonoTime, mutant};

/// The progress of a handover within one leader epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Handover {
    #[default]
    Idle,
    /// Waits for the followers. `attempt` counts from 0.
    Draining { cause: Cause, holds_until: MonoTime, attempt: u32 },
    /// The election is proposed, and its outcome is unknown.
    Electing { holds_until: MonoTime },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A preferred election or a reassignment, which can wait.
    Move,
    Stop,
}

/// How a leader treats new batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    Open,
    /// They stay queued, neither stored nor answered.
    Held,
    /// `acks=1` counts as `acks=all`.
    CommittedOnly,
    /// They are refused, because the broker stops and no replica can take over.
    Closed,
}

impl Handover {
    pub(super) fn admission(self, now: MonoTime) -> Admission {
        let is_held = |until| now < until || mutant!("handover-bound");
        match self {
            // The forced election follows with the next input. A batch that was stored in between would be lost.
            Handover::Draining { cause: Cause::Stop, holds_until, .. } if is_held(holds_until.plus(ELECTION_HOLD)) => {
                Admission::Held
            }
            Handover::Draining { holds_until, .. } if is_held(holds_until) && !mutant!("handover-holds-drain") => {
                Admission::Held
            }
            Handover::Electing { holds_until } if is_held(holds_until) && !mutant!("handover-holds-election") => {
                Admission::Held
            }
            // The hold has ended, but the coordinator may still accept the proposal, so `acks=1` must wait for the
            // commit. Otherwise: 1. the proposal is delayed; 2. the leader acknowledges a record that only it
            // has; 3. the proposal arrives, and the successor leads without that record.
            Handover::Electing { .. } if !mutant!("handover-acks-all") => Admission::CommittedOnly,
            Handover::Idle | Handover::Draining { .. } | Handover::Electing { .. } => Admission::Open,
        }
    }

    /// Begins, repeats or abandons the drain. `cause` is `None` if no change is planned.
    pub(super) fn update(&mut self, now: MonoTime, cause: Option<Cause>) {
        let drain = |cause, attempt| Handover::Draining { cause, holds_until: now.plus(hold(cause, attempt)), attempt };
        *self = match (*self, cause) {
            (Handover::Electing { .. }, _) => return,
            (_, None) => Handover::Idle,
            (Handover::Draining { cause: Cause::Move, holds_until, attempt }, Some(Cause::Move))
                if now >= holds_until.plus(REST_FACTOR * hold(Cause::Move, attempt)) && !mutant!("handover-retry") =>
            {
                drain(Cause::Move, attempt.saturating_add(1))
            }
            (Handover::Draining { cause: current, .. }, Some(cause)) if current == cause => return,
            (Handover::Idle | Handover::Draining { .. }, Some(cause)) => drain(cause, 0),
        };
    }

    /// Whether to ask for the election. A move also ends during a rest, if the followers catch up by themselves.
    pub(super) fn is_ready(self, now: MonoTime, is_drained: bool) -> bool {
        let Handover::Draining { cause, holds_until, .. } = self else { return false };
        let cannot_wait = cause == Cause::Stop || mutant!("handover-move-waits");
        is_drained || (cannot_wait && now >= holds_until) || mutant!("handover-drains")
    }

    pub(super) fn proposed(&mut self, now: MonoTime) {
        *self = Handover::Electing { holds_until: now.plus(ELECTION_HOLD) };
    }

    /// The proposal names the earlier partition epoch, so the coordinators can no longer accept it.
    pub(super) fn partition_epoch_changed(&mut self) {
        if matches!(self, Handover::Electing { .. }) && !mutant!("handover-ends-with-epoch") {
            *self = Handover::Idle;
        }
    }

    /// Whether the leader admits writes after an attempt with the longest hold.
    pub(super) fn is_in_longest_rest(self, now: MonoTime) -> bool {
        let Handover::Draining { cause: Cause::Move, holds_until, attempt } = self else { return false };
        let rest = holds_until..holds_until.plus(REST_FACTOR * hold(Cause::Move, attempt));
        attempt >= HOLD_DOUBLINGS_MAX && rest.contains(&now)
    }

    /// Whether an attempt with the longest hold has failed.
    pub(crate) fn is_overdue(self) -> bool {
        matches!(self, Handover::Draining { attempt, .. } if attempt > HOLD_DOUBLINGS_MAX)
    }
}

fn hold(cause: Cause, attempt: u32) -> Duration {
    match cause {
        Cause::Move => FIRST_HOLD * (1 << attempt.min(HOLD_DOUBLINGS_MAX)),
        Cause::Stop => STOP_HOLD,
    }
}

pub const STOP_HOLD: Duration = Duration::from_secs(15);
/// Outlasts a failover of the coordinators. With a move's longest hold it stays below 10 s, the produce timeout of franz-go and sarama.
pub const ELECTION_HOLD: Duration = Duration::from_secs(4);
const FIRST_HOLD: Duration = Duration::from_millis(250);
const HOLD_DOUBLINGS_MAX: u32 = 4;
/// After a failed attempt, the leader admits for this multiple of the hold.
const REST_FACTOR: u32 = 2;
