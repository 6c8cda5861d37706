//! Waits for the answer to a heartbeat beyond openraft's deadline, which is fixed below the election timeout.
//!
//! A late answer extends no lease: openraft dates it to the moment at which it asked for the heartbeat, and every copy is sent after that.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::timeout;

use super::blocking::uninterrupted;

/// The first outcome of `send`, which is repeated at each `interval` so that the follower keeps hearing from its leader.
///
/// `send` needs a deadline of its own, and `interval` must end before openraft's. `None` if the runtime shuts down.
pub(super) async fn first_outcome<F>(interval: Duration, send: impl Fn() -> F + Send + 'static) -> Option<F::Output>
where
    F: Future<Output: Send + 'static> + Send + 'static,
{
    let mut copies = FuturesUnordered::new();
    copies.push(send());
    if let Ok(outcome) = timeout(interval, copies.next()).await {
        return outcome;
    }

    // Only a late heartbeat occupies a thread, and openraft sends one at a time to each follower.
    let repeating = async move {
        loop {
            copies.push(send());
            if let Ok(outcome) = timeout(interval, copies.next()).await {
                return outcome;
            }
        }
    };
    uninterrupted(repeating).await.flatten()
}
