//! Shares the recent failovers with consumers' fetches. The decisions are in [`crate::machine::cluster::failovers`].

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use tokio::sync::watch;

use super::context::ClusterContext;
use crate::machine::cluster::failovers::{Failover, Prompts};
use crate::machine::image::Image;

#[derive(Default)]
pub(super) struct Failovers {
    recent: watch::Sender<Vec<Arc<Failover>>>,
    next_turn: AtomicU32,
}

impl ClusterContext {
    /// Compares the image in effect with the one before it.
    pub(super) fn note_failover(&self, before: &Image) {
        let now = self.clock.mono();
        // A broker that refuses connections has closed those of its clients too.
        let is_silent = |id, epoch| Some(id) != self.registered_id() && !self.suspects.lock().holds(now, id, epoch);
        let Some(failover) = Failover::between(now, before, &self.image(), is_silent) else { return };

        self.failovers.next_turn.store(0, Ordering::Relaxed);
        self.failovers.recent.send_modify(|recent| {
            recent.retain(|earlier| earlier.is_recent(now));
            recent.push(Arc::new(failover));
        });
    }

    /// Returns whether a turn of this consumer has come since the last call.
    pub(crate) fn advance_prompts(&self, prompts: &mut Prompts) -> bool {
        let next_turn = || self.failovers.next_turn.fetch_add(1, Ordering::Relaxed);
        prompts.advance(self.clock.mono(), &self.failovers.recent.borrow(), next_turn)
    }

    /// Waits for the next turn of this consumer. Cancelling it loses no turn.
    pub(crate) async fn until_turn(&self, prompts: &mut Prompts) {
        let mut recent = self.failovers.recent.subscribe();
        while !self.advance_prompts(prompts) {
            match prompts.next_turn_at() {
                Some(at) => tokio::time::sleep(at.since(self.clock.mono())).await,
                // The sender lives as long as `self`.
                None => drop(recent.changed().await),
            }
        }
    }
}
