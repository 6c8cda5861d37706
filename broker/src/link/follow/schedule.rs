//! When to repeat a read that not every round makes.

use std::time::Duration;

use tokio::time::Instant;

use super::source::Denials;
use crate::machine::link::follow::{Pace, RETRY_PAUSE};

#[derive(Default)]
pub(super) struct Schedule {
    due_at: Option<Instant>,
    pace: Pace,
}

impl Schedule {
    pub(super) fn is_due(&self) -> bool {
        self.due_at.is_none_or(|at| at <= Instant::now())
    }

    pub(super) fn done(&mut self, began: Instant, pause_min: Duration, denials: &Denials) {
        let pause = if denials.has_any { RETRY_PAUSE } else { self.pace.pause_after(began.elapsed()) };
        self.due_at = Some(began + pause.max(pause_min));
    }
}
