//! Lets a request wait until this broker has applied all metadata that was committed before the request arrived.
//!
//! A change is acknowledged once the broker that received it has applied it, and the next request may reach another broker. That
//! broker asks the leading coordinator for the index of the feed, and applies the feed up to there. One such round runs at a time
//! and serves all requests that arrived before it began.

use std::time::Duration;

use thalweg_model::{ErrorCode, Refusal};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::debug;

use super::context::ClusterContext;
use super::coordinator_client::CoordinatorError;
use super::rpc::{confirm_leader, in_time};

#[derive(Default)]
pub(crate) struct CatchUp(watch::Sender<Rounds>);

/// Rounds are numbered from 1.
#[derive(Clone, Copy, Default)]
struct Rounds {
    begun: u64,
    finished: u64,
    /// The last round that a request waits for. Invariant: at most `begun + 1`.
    wanted: u64,
    /// Since when a round has been wanted and none has finished.
    pending_since: Option<Instant>,
}

impl CatchUp {
    /// For requests that can be served from older metadata. Waits only until a round is [`PREFERRED_WAIT`] overdue, so an outage of
    /// the coordinators delays the first requests and not each of them.
    pub(crate) async fn prefer(&self) {
        let (round, pending_since) = self.want();
        let _ = timeout_at(pending_since + PREFERRED_WAIT, self.finished(round)).await;
    }

    /// For requests that delete data, or that compute a change from this broker's metadata.
    ///
    /// # Errors
    /// No coordinator answers, or this broker is far behind the feed (7). The request must have no effect.
    pub(crate) async fn require(&self) -> Result<(), Refusal> {
        let (round, _) = self.want();
        timeout(REQUIRED_WAIT, self.finished(round)).await.map_err(|_| {
            let message = "the broker cannot confirm that its metadata is current, so it changed nothing; \
                           see `thalweg cluster health` and try again";
            Refusal::new(ErrorCode::RequestTimedOut, message)
        })
    }

    /// The round in progress does not count: it may have read its index before the caller's change was committed.
    fn want(&self) -> (u64, Instant) {
        let mut wanted = (0, Instant::now());
        self.0.send_if_modified(|rounds| {
            wanted = (rounds.begun + 1, *rounds.pending_since.get_or_insert(wanted.1));
            std::mem::replace(&mut rounds.wanted, wanted.0) != wanted.0
        });
        wanted
    }

    async fn finished(&self, round: u64) {
        // The sender lives as long as `self`.
        let _ = self.0.subscribe().wait_for(|rounds| rounds.finished >= round).await;
    }

    /// Runs `round` whenever one is wanted. Never returns.
    async fn serve<F: Future<Output = ()>>(&self, round: impl Fn() -> F) {
        loop {
            let _ = self.0.subscribe().wait_for(|rounds| rounds.wanted > rounds.begun).await;
            self.0.send_modify(|rounds| rounds.begun += 1);
            round().await;
            self.0.send_modify(|rounds| {
                rounds.finished = rounds.begun;
                rounds.pending_since = (rounds.wanted > rounds.finished).then(Instant::now);
            });
        }
    }
}

/// Serves the broker's [`CatchUp`]. Never returns.
pub(crate) async fn run(cluster: &ClusterContext) {
    let round = || async move {
        loop {
            match feed_index(cluster).await {
                Ok(index) => return cluster.reached(index).await,
                Err(error) => debug!(%error, "cannot read the index of the feed"),
            }
            sleep(thalweg_model::jittered(RETRY_PAUSE, rand::random())).await;
        }
    };
    cluster.catch_up.serve(round).await;
}

async fn feed_index(cluster: &ClusterContext) -> Result<u64, CoordinatorError> {
    let call = cluster.coordinators.call(CALL_TIMEOUT, |channel| in_time(CALL_TIMEOUT, confirm_leader(channel)));
    Ok(call.await?.index)
}

const PREFERRED_WAIT: Duration = Duration::from_secs(1);
const REQUIRED_WAIT: Duration = Duration::from_secs(10);
const CALL_TIMEOUT: Duration = Duration::from_secs(4);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::sync::Notify;

    use super::*;

    fn is_done(future: &mut (impl Future + Unpin)) -> bool {
        future.now_or_never().is_some()
    }

    #[tokio::test]
    async fn requests_that_arrive_during_a_round_share_the_next_one() {
        let (catch_up, round_ends) = (CatchUp::default(), Notify::new());
        let mut server = Box::pin(catch_up.serve(|| round_ends.notified()));
        let mut requests = [(); 3].map(|()| Box::pin(catch_up.require()));
        for request in &mut requests {
            assert!(!is_done(request) && !is_done(&mut server));
        }
        round_ends.notify_one();
        is_done(&mut server);
        assert_eq!(requests.each_mut().map(is_done), [true, false, false]);
        round_ends.notify_one();
        is_done(&mut server);
        assert!(requests[1..].iter_mut().all(is_done));
        let rounds = *catch_up.0.borrow();
        assert_eq!((rounds.begun, rounds.pending_since), (2, None));
    }

    #[tokio::test]
    async fn an_outage_delays_only_the_first_reads_and_holds_every_deletion() {
        let catch_up = CatchUp::default();
        let (_, outage_began) = catch_up.want();
        catch_up.prefer().await;
        assert!(outage_began.elapsed() >= PREFERRED_WAIT);
        assert!(timeout(PREFERRED_WAIT / 2, catch_up.prefer()).await.is_ok());
        assert!(catch_up.require().now_or_never().is_none());
    }
}
