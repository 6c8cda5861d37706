//! A consumer's fetches in the background, and the records that they buffer.

use std::collections::BTreeSet;
use std::time::Duration;

use thalweg_model::{NodeId, Offset, TopicPartition};
use tracing::{debug, warn};

use super::fetcher::{self, FetchResult};
use super::positions::{Start, ToFetch};
use super::route::RouteEvent;
use super::{Consumer, RETRY_PAUSE, RecordSet};
use crate::error::{ClientError, Result};
use crate::offsets::OffsetSpec;

#[derive(Debug)]
pub(super) struct FetchDone {
    node: NodeId,
    results: Vec<(ToFetch, FetchResult)>,
}

impl Consumer {
    /// Sends a fetch to every broker that has none under way and serves something to read.
    pub(super) fn start_fetches(&mut self) {
        let metadata = self.client.metadata();
        let buffer_max = usize::try_from(self.config.partition_bytes_max).unwrap_or(0);
        let fetchable =
            self.positions.fetchable(self.now(), buffer_max, |tp| metadata.leader(tp.topic.as_str(), tp.partition.0));
        for (node, wanted) in fetchable.by_broker {
            if !self.fetching.insert(node) {
                continue;
            }
            for want in &wanted {
                self.positions.set_in_flight(&want.tp, want.life, true);
            }
            let (client, owner) = (self.client.clone(), self.owner);
            let (mut config, sender) = (self.config.clone(), self.fetched_sender.clone());
            if fetchable.hurried.contains(&node) {
                config.fetch_wait = Duration::ZERO;
            }
            self.fetches.spawn(async move {
                let results = fetcher::fetch(&client, &config, owner, node, wanted).await;
                let is_stale = results
                    .iter()
                    .any(|(_, result)| matches!(result, FetchResult::Retry(_) | FetchResult::FollowerFailed(..)));
                if is_stale && let Err(error) = client.refresh_metadata().await {
                    debug!(%error, "no fresh metadata");
                }
                // Nobody listens any more only when the consumer is gone.
                let _ = sender.send(FetchDone { node, results });
            });
        }
        while self.fetches.try_join_next().is_some() {}
        if fetchable.leader_unknown {
            self.find_leaders();
        }
    }

    /// Learns the topics of assigned partitions whose leader is not known, in the background.
    fn find_leaders(&mut self) {
        let metadata = self.client.metadata();
        let retry_at = self.now().plus(RETRY_PAUSE);
        let is_unknown = |tp: &TopicPartition| metadata.leader(tp.topic.as_str(), tp.partition.0).is_none();
        let unknown: BTreeSet<TopicPartition> = self.positions.assigned().into_iter().filter(is_unknown).collect();
        for tp in &unknown {
            self.positions.on_start_failed(tp, retry_at);
        }
        let client = self.client.clone();
        self.fetches.spawn(async move {
            let topics: BTreeSet<&str> = unknown.iter().map(|tp| tp.topic.as_str()).collect();
            for topic in topics {
                if let Err(error) = client.fetch_topic(topic, false).await {
                    warn!(%topic, %error, "no leader known");
                }
            }
        });
    }

    pub(super) fn take_up(&mut self, done: FetchDone) -> Result<()> {
        self.fetching.remove(&done.node);
        let now = self.now();
        let retry_at = now.plus(RETRY_PAUSE);
        let mut first_error = None;
        for (want, result) in done.results {
            match result {
                FetchResult::Data(fetched) => {
                    let next = (fetched.next > fetched.from).then_some(fetched.next);
                    let event = if next.is_some() { RouteEvent::Records } else { RouteEvent::Empty };
                    self.positions.reroute(&want, event, now);
                    let bytes = fetched.data.len();
                    let waited = self.positions.on_fetched(&want.tp, want.life, next, bytes, fetched.high_watermark);
                    if waited && next.is_some() {
                        self.ready.push_back(fetched);
                    }
                }
                // A follower that is out of sync sends us back, and its leader may not know that yet.
                FetchResult::Redirected(node) if want.is_from_follower || node == done.node => {
                    self.positions.reroute(&want, RouteEvent::FollowerRefused, now);
                    self.positions.on_fetch_failed(&want.tp, want.life, retry_at);
                }
                FetchResult::Redirected(node) => {
                    self.positions.reroute(&want, RouteEvent::Redirected(node, want.leader_epoch), now);
                    self.positions.set_in_flight(&want.tp, want.life, false);
                }
                FetchResult::FollowerFailed(event, error) => {
                    debug!(tp = %want.tp, %error, "the follower failed, reading from the leader");
                    self.positions.reroute(&want, event, now);
                    self.positions.on_fetch_failed(&want.tp, want.life, retry_at);
                }
                FetchResult::OutOfRange => {
                    if let Err(error) = self.reset(&want) {
                        self.positions.on_fetch_failed(&want.tp, want.life, retry_at);
                        first_error.get_or_insert(error);
                    }
                }
                FetchResult::Retry(error) => {
                    debug!(tp = %want.tp, %error, "fetch failed, trying again");
                    self.positions.on_fetch_failed(&want.tp, want.life, retry_at);
                }
                FetchResult::Failed(error) => {
                    self.positions.on_fetch_failed(&want.tp, want.life, retry_at);
                    if self.positions.contains(&want.tp) {
                        first_error.get_or_insert(error);
                    }
                }
            }
        }
        first_error.map_or(Ok(()), Err)
    }

    /// The position is not in the log any more: goes where the policy says.
    fn reset(&mut self, want: &ToFetch) -> Result<()> {
        // What is buffered comes before the offset that failed; it is given out first, then the fetch fails again.
        if !self.positions.contains(&want.tp) || self.ready.iter().any(|f| f.tp == want.tp && f.life == want.life) {
            self.positions.on_fetch_failed(&want.tp, want.life, self.now().plus(RETRY_PAUSE));
            return Ok(());
        }
        match self.config.offset_reset.spec() {
            Some(spec) => {
                let policy = if spec == OffsetSpec::Earliest { "earliest" } else { "latest" };
                warn!(tp = %want.tp, offset = %want.offset, policy, "offset is not in the log, resetting");
                self.positions.seek(&want.tp, Start::Reset(spec));
                Ok(())
            }
            None => Err(ClientError::OffsetOutOfRange {
                topic: want.tp.topic.as_str().to_owned(),
                partition: want.tp.partition.0,
                offset: want.offset,
                start: Offset::NONE,
                end: self.positions.high_watermark(&want.tp).unwrap_or(Offset::NONE),
            }),
        }
    }

    pub(super) fn next_ready(&mut self) -> Option<RecordSet> {
        let mut at = 0;
        while let Some(fetched) = self.ready.get(at) {
            if self.positions.is_paused(&fetched.tp) {
                at += 1;
                continue;
            }
            let fetched = self.ready.remove(at)?;
            if self.positions.on_taken(&fetched.tp, fetched.life, fetched.next, fetched.data.len()) {
                return Some(RecordSet::new(fetched));
            }
        }
        None
    }
}
