//! A share session with one broker, without I/O: its epoch, its partitions and the acknowledgements to send.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use thalweg_model::{Offset, TopicId};
use thalweg_wire::messages::share_acknowledge::{AcknowledgePartition, AcknowledgeTopic};
use thalweg_wire::messages::share_fetch::{AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic};
use thalweg_wire::messages::{ShareAcknowledgeRequest, ShareFetchRequest};

use super::Acknowledge;
use crate::member::{PartitionIds, by_topic};

/// At most one request is in flight. After a failed request the session starts again with epoch 0.
#[derive(Debug, Default)]
pub(super) struct Session {
    /// Counts the restarts. Records of an earlier session cannot be acknowledged.
    pub(super) number: u64,
    pub(super) in_flight: Option<InFlight>,
    /// Of the next request.
    epoch: i32,
    partitions: PartitionIds,
    pending: BTreeMap<(TopicId, i32), Ranges>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct InFlight {
    pub(super) has_acknowledgements: bool,
}

/// By first offset: the last offset and the type of the acknowledgement.
type Ranges = BTreeMap<Offset, (Offset, i8)>;

impl Session {
    pub(super) fn is_open(&self) -> bool {
        self.epoch > 0
    }

    pub(super) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    pub(super) fn has_unconfirmed(&self) -> bool {
        self.has_pending() || self.in_flight.is_some_and(|request| request.has_acknowledgements)
    }

    pub(super) fn acknowledge(&mut self, partition: (TopicId, i32), offsets: RangeInclusive<Offset>, code: i8) {
        self.pending.entry(partition).or_default().insert(*offsets.start(), (*offsets.end(), code));
    }

    /// A fetch cannot renew locks while it acquires records, and it reads every partition that it names.
    pub(super) fn can_fetch(&self, wanted: &PartitionIds) -> bool {
        !wanted.is_empty() && !self.has_renewal() && self.pending.keys().all(|partition| wanted.contains(partition))
    }

    pub(super) fn fetch_request(&mut self, wanted: PartitionIds) -> ShareFetchRequest {
        let share_session_epoch = self.begin_request();
        let mut named = std::mem::take(&mut self.pending);
        for added in wanted.difference(&self.partitions) {
            named.entry(*added).or_default();
        }
        let named = named.into_iter().map(|((topic_id, partition_index), ranges)| {
            (topic_id, FetchPartition { partition_index, acknowledgement_batches: batches(ranges) })
        });
        let forgotten = by_topic(self.partitions.difference(&wanted).copied());
        let request = ShareFetchRequest {
            share_session_epoch,
            topics: by_topic(named).map(|(topic_id, partitions)| FetchTopic { topic_id, partitions }).collect(),
            forgotten_topics_data: forgotten
                .map(|(topic_id, partitions)| ForgottenTopic { topic_id, partitions })
                .collect(),
            ..ShareFetchRequest::default()
        };
        self.partitions = wanted;
        request
    }

    pub(super) fn acknowledge_request(&mut self) -> ShareAcknowledgeRequest {
        let (share_session_epoch, is_renew_ack) = (self.begin_request(), self.has_renewal());
        let named = std::mem::take(&mut self.pending).into_iter().map(|((topic_id, partition_index), ranges)| {
            (topic_id, AcknowledgePartition { partition_index, acknowledgement_batches: batches(ranges) })
        });
        let topics = by_topic(named).map(|(topic_id, partitions)| AcknowledgeTopic { topic_id, partitions }).collect();
        ShareAcknowledgeRequest { share_session_epoch, is_renew_ack, topics, ..ShareAcknowledgeRequest::default() }
    }

    pub(super) fn restart(&mut self) {
        *self = Session { number: self.number + 1, ..Session::default() };
    }

    fn has_renewal(&self) -> bool {
        self.pending.values().flat_map(Ranges::values).any(|(_, code)| *code == Acknowledge::Renew as i8)
    }

    fn begin_request(&mut self) -> i32 {
        self.in_flight = Some(InFlight { has_acknowledgements: self.has_pending() });
        let next = self.epoch.checked_add(1).unwrap_or(1);
        std::mem::replace(&mut self.epoch, next)
    }
}

fn batches(ranges: Ranges) -> Vec<AcknowledgementBatch> {
    let mut batches: Vec<AcknowledgementBatch> = Vec::new();
    for (first, (last, code)) in ranges {
        match batches.last_mut() {
            Some(batch) if batch.last_offset == first.plus(-1).0 && batch.acknowledge_types == [code] => {
                batch.last_offset = last.0;
            }
            _ => batches.push(AcknowledgementBatch {
                first_offset: first.0,
                last_offset: last.0,
                acknowledge_types: vec![code],
            }),
        }
    }
    batches
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: (TopicId, i32) = (TopicId([1; 16]), 0);
    const SECOND: (TopicId, i32) = (TopicId([1; 16]), 1);

    #[test]
    fn adjacent_acknowledgements_of_one_type_are_merged() {
        let mut session = Session::default();
        for (offset, code) in [(1, 4), (0, 1), (1, 1), (2, 3), (4, 3)] {
            session.acknowledge(FIRST, Offset(offset)..=Offset(offset), code);
        }
        let request = session.acknowledge_request();
        let batches = request.topics[0].partitions[0].acknowledgement_batches.iter();
        let sent: Vec<_> =
            batches.map(|batch| (batch.first_offset, batch.last_offset, batch.acknowledge_types[0])).collect();
        assert_eq!(sent, [(0, 1, 1), (2, 2, 3), (4, 4, 3)]);
        assert!(!request.is_renew_ack && session.has_unconfirmed());
    }

    #[test]
    fn a_fetch_names_only_changes_until_the_session_restarts() {
        let shape = |fetch: ShareFetchRequest| {
            (fetch.share_session_epoch, fetch.topics.len(), fetch.forgotten_topics_data.len())
        };
        let mut session = Session::default();
        assert_eq!(shape(session.fetch_request([FIRST, SECOND].into())), (0, 1, 0));
        assert_eq!(shape(session.fetch_request([FIRST].into())), (1, 0, 1));
        session.acknowledge(SECOND, Offset(0)..=Offset(0), 1);
        assert!(!session.can_fetch(&[FIRST].into()));
        session.restart();
        assert_eq!(shape(session.fetch_request([FIRST].into())), (0, 1, 0));
    }
}
