//! The state that the readers of `__consumer_offsets` share with its writer.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout};

#[derive(Debug, Default)]
pub(crate) struct OffsetsReaders {
    /// The requests that read the topic now.
    count: watch::Sender<usize>,
    /// The log has every change that was acknowledged before this time. `None` while the writer does not follow the coordinator.
    written_until: watch::Sender<Option<Instant>>,
}

/// Keeps the writer running.
pub(crate) struct Reading<'a>(&'a OffsetsReaders);

/// The writer's view of the readers.
pub(crate) struct Demand(watch::Receiver<usize>);

impl OffsetsReaders {
    pub(crate) fn enter(&self) -> Reading<'_> {
        self.count.send_modify(|count| *count += 1);
        Reading(self)
    }

    pub(crate) fn demand(&self) -> Demand {
        let mut count = self.count.subscribe();
        // A reader may have come before the writer's task began.
        if *count.borrow() > 0 {
            count.mark_changed();
        }
        Demand(count)
    }

    pub(crate) fn set_written_until(&self, time: Option<Instant>) {
        self.written_until.send_replace(time);
    }
}

impl Reading<'_> {
    /// Whether, within `wait`, the writer follows the coordinator and has written the changes from before `time`, if that is given.
    pub(crate) async fn is_written(&self, time: Option<Instant>, wait: Duration) -> bool {
        let mut written = self.0.written_until.subscribe();
        timeout(wait, written.wait_for(|until| *until > time)).await.is_ok()
    }
}

impl Drop for Reading<'_> {
    fn drop(&mut self) {
        self.0.count.send_modify(|count| *count -= 1);
    }
}

// The sender outlives its `Demand`, so the waits do not fail.
impl Demand {
    /// Returns when a reader has come or gone since the last wait.
    pub(crate) async fn changed(&mut self) {
        let _ = self.0.changed().await;
    }

    /// Returns when there has been no reader for `time`.
    pub(crate) async fn absent_for(&mut self, time: Duration) {
        loop {
            let _ = self.0.wait_for(|count| *count == 0).await;
            if timeout(time, self.changed()).await.is_err() {
                return;
            }
        }
    }
}
