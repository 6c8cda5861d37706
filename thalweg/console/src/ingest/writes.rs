//! Lets a node's stop wait for the requests that are being stored. Their senders would otherwise repeat stored records.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

use crate::error::{ApiError, Result};

/// The value says whether the node is stopping, and each request that is being stored has a receiver.
#[derive(Clone, Default)]
pub struct Writes(watch::Sender<bool>);

impl Writes {
    /// Refuses further requests, and waits a limited time for the others. The broker must still serve.
    pub async fn finish(&self) {
        self.0.send_replace(true);
        let _ = timeout(FINISH_WAIT, self.0.closed()).await;
    }

    /// A stop waits until the result is dropped.
    ///
    /// # Errors
    /// The node is stopping.
    pub(super) fn enter(&self) -> Result<watch::Receiver<bool>> {
        let entry = self.0.subscribe();
        if *entry.borrow() {
            return Err(ApiError::unavailable("this node is stopping, so no record was stored; try again"));
        }
        Ok(entry)
    }
}

const FINISH_WAIT: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_stop_waits_for_the_requests_before_it_and_refuses_later_ones() {
        let writes = Writes::default();
        let entry = writes.enter().ok();
        let mut finish = Box::pin(writes.finish());
        assert!((&mut finish).now_or_never().is_none() && writes.enter().is_err());
        drop(entry);
        assert!(finish.now_or_never().is_some() && writes.enter().is_err());
    }
}
