//! Waits for the handovers of a preferred election, so that a successful response means that the new leader is elected.

use std::time::Duration;

use thalweg_proto::v1::ElectedPartition;
use tokio::time::{Instant, sleep};

use super::Services;
use crate::registry::leaders::{HANDOVER_WAIT, final_result, is_pending};
use crate::registry::ok;

impl Services {
    /// Gives each accepted election its final result. Returns a feed index that includes the new leaders.
    pub(super) async fn await_handovers(&self, results: &mut [ElectedPartition]) -> u64 {
        let deadline = Instant::now() + HANDOVER_WAIT;
        for result in results.iter_mut().filter(|result| result.error == Some(ok())) {
            while Instant::now() < deadline && is_pending(self.shared.machine().state(), result) {
                sleep(POLL_INTERVAL).await;
            }
            result.error = Some(final_result(self.shared.machine().state(), result));
            tokio::task::coop::consume_budget().await;
        }
        self.shared.machine().feed_index()
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(10);
