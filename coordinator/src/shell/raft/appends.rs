//! Filters the AppendEntries requests that a leader sends to a follower.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::Stream;
use openraft::raft::AppendEntriesRequest;

use super::types::TypeConfig;

/// A replication's requests, without those that only carry a new commit index. That index is sent with the next
/// entries, or with the next heartbeat, which has its own connection. Otherwise each entry would cost two calls, and
/// the next entry would wait for the second.
///
/// The last request is always sent, because the leader may need its response.
pub(crate) struct Appends<S> {
    requests: S,
    held: Option<AppendEntriesRequest<TypeConfig>>,
    has_ended: bool,
}

impl<S> Appends<S> {
    pub(crate) fn new(requests: S) -> Appends<S> {
        Appends { requests, held: None, has_ended: false }
    }
}

impl<S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin> Stream for Appends<S> {
    type Item = AppendEntriesRequest<TypeConfig>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        while !self.has_ended {
            match Pin::new(&mut self.requests).poll_next(context) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Some(request)) if request.entries.is_empty() => self.held = Some(request),
                Poll::Ready(Some(request)) => {
                    self.held = None;
                    return Poll::Ready(Some(request));
                }
                Poll::Ready(None) => self.has_ended = true,
            }
        }
        Poll::Ready(self.held.take())
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt, StreamExt, stream};
    use openraft::EntryPayload;
    use thalweg_proto::v1;

    use super::*;
    use crate::shell::raft::codec::{log_id_from, vote_from};
    use crate::shell::raft::types::Entry;

    /// As a leader sends it when `committed` is the last committed index.
    fn request(committed: u64, entries: &[u64]) -> AppendEntriesRequest<TypeConfig> {
        let id = |index: u64| log_id_from(&v1::LogId { term: 1, node_id: 1, index });
        let entry = |index: &u64| Entry { log_id: id(*index), payload: EntryPayload::Blank };
        AppendEntriesRequest {
            vote: vote_from(&v1::Vote { term: 1, node_id: 1, committed: true }),
            prev_log_id: None,
            entries: entries.iter().map(entry).collect(),
            leader_commit: Some(id(committed)),
        }
    }

    fn summary_of(sent: &AppendEntriesRequest<TypeConfig>) -> (u64, usize) {
        (sent.leader_commit.as_ref().map_or(0, |id| id.index), sent.entries.len())
    }

    #[test]
    fn the_commit_index_is_sent_with_the_next_entries() {
        let requests = [request(0, &[1]), request(1, &[]), request(1, &[2, 3]), request(2, &[]), request(3, &[])];
        let endless = stream::iter(requests.clone()).chain(stream::pending());
        let mut appends = Appends::new(endless);
        let sent: Vec<_> = std::iter::from_fn(|| appends.next().now_or_never().flatten()).collect();
        assert_eq!(sent.iter().map(summary_of).collect::<Vec<_>>(), [(0, 1), (1, 2)]);
        let ended: Vec<_> = Appends::new(stream::iter(requests)).collect().now_or_never().unwrap();
        assert_eq!(
            ended.iter().map(summary_of).collect::<Vec<_>>(),
            [(0, 1), (1, 2), (3, 0)],
            "the last waits for an answer"
        );
    }
}
