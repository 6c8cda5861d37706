//! The fetch session with one source broker (KIP-227), in which a partition without news costs no bytes.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_model::{ErrorCode, LeaderEpoch, Offset, TopicId, TopicName};
use thalweg_wire::messages::fetch::{FetchPartition, FetchTopic, ForgottenTopic, PartitionData};
use thalweg_wire::messages::{FetchRequest, FetchResponse};

use super::{Answer, PARTITION_BYTES, RESPONSE_BYTES, Read};

/// Ends with its connection. A source that grants no session gets full requests.
#[derive(Debug, Default)]
pub(crate) struct SourceSession {
    id: i32,
    /// Of the next request; 0 makes it a full one.
    epoch: i32,
    version: i16,
    partitions: BTreeMap<Name, Known>,
}

type Name = (TopicName, TopicId, i32);

#[derive(Clone, Copy, Debug)]
struct Known {
    asked: (LeaderEpoch, Offset),
    /// The log start and high watermark that the source named last in this session.
    ends: Option<(Offset, Offset)>,
}

/// What a response says of one partition; the error is Kafka's code.
pub(crate) type Reply = Result<Option<Answer>, i16>;

impl SourceSession {
    /// As a consumer with `read_uncommitted`.
    pub(crate) fn request(&mut self, version: i16, reads: &[Read], wait: Duration) -> FetchRequest {
        let mut before = std::mem::take(&mut self.partitions);
        if version != self.version || !(1..EPOCH_MAX).contains(&self.epoch) {
            (self.version, self.epoch) = (version, 0);
            before.clear();
        }
        let mut named = Vec::new();
        for read in reads {
            let (name, asked) = (name_of(read), (read.source_epoch, read.offset));
            let known = before.remove(&name);
            let ends = known.and_then(|known| known.ends);
            if known.is_none_or(|known| known.asked != asked) || ends.is_none_or(|(_, end)| end != read.offset) {
                named.push(read);
            }
            self.partitions.insert(name, Known { asked, ends });
        }
        let partition = |read: &&Read| FetchPartition {
            partition: read.ticket.key.1.0,
            current_leader_epoch: read.source_epoch.0,
            fetch_offset: read.offset.0,
            partition_max_bytes: PARTITION_BYTES,
            ..Default::default()
        };
        // The order matters, so a topic may appear more than once.
        let topics = named.chunk_by(|one, next| one.topic == next.topic).map(|run| FetchTopic {
            topic: run[0].topic.to_string(),
            topic_id: run[0].source_id,
            partitions: run.iter().map(partition).collect(),
        });
        let forgotten = |(topic, topic_id, index): Name| ForgottenTopic {
            topic: topic.to_string(),
            topic_id,
            partitions: vec![index],
        };
        FetchRequest {
            max_wait_ms: i32::try_from(wait.as_millis()).unwrap_or(0),
            min_bytes: 1,
            max_bytes: RESPONSE_BYTES,
            session_id: self.id,
            session_epoch: self.epoch,
            topics: topics.collect(),
            wants_late_records: true,
            forgotten_topics_data: before.into_keys().map(forgotten).collect(),
            ..Default::default()
        }
    }

    /// In the order of `reads`, which are those of the last request.
    ///
    /// # Errors
    /// The source has refused the whole request with this code.
    pub(crate) fn replies(&mut self, reads: &[Read], response: &FetchResponse) -> Result<Vec<Reply>, i16> {
        if response.error_code != 0 {
            let is_session_lost = std::mem::take(&mut self.epoch) > 0
                && SESSION_ERRORS.iter().any(|error| error.code() == response.error_code);
            return if is_session_lost { Ok(vec![Ok(None); reads.len()]) } else { Err(response.error_code) };
        }
        // A quota may have kept records and whole partitions back.
        let is_throttled = response.throttle_time_ms > 0;
        let omits_unchanged = self.epoch > 0 && response.session_id == self.id && !is_throttled;
        let mut is_intact = response.session_id != 0 && (self.epoch == 0 || response.session_id == self.id);
        let mut listed: BTreeMap<_, &PartitionData> = BTreeMap::new();
        for topic in &response.responses {
            for data in &topic.partitions {
                listed.entry(name_in(self.version, &topic.topic, topic.topic_id, data.partition_index)).or_insert(data);
            }
        }
        let mut replies = Vec::with_capacity(reads.len());
        for read in reads {
            let data = listed.remove(&name_in(self.version, read.topic.as_str(), read.source_id, read.ticket.key.1.0));
            let known = self.partitions.get_mut(&name_of(read)).expect("the request has added it");
            if let Some(data) = data {
                let is_valid = data.error_code == 0 && data.high_watermark >= 0;
                known.ends = is_valid.then_some((Offset(data.log_start_offset), Offset(data.high_watermark)));
            } else if known.ends.is_none() && !is_throttled {
                is_intact = false;
            }
            let records = data.and_then(|data| data.records.clone()).unwrap_or_default();
            let has_current_ends = if data.is_some() { !is_throttled || !records.is_empty() } else { omits_unchanged };
            replies.push(match data.map_or(0, |data| data.error_code) {
                0 => Ok(known.ends.filter(|_| has_current_ends).map(|(start, end)| Answer::Records {
                    start,
                    end,
                    records,
                    late: data.map(PartitionData::late_ranges).unwrap_or_default(),
                })),
                code => Err(code),
            });
        }
        (self.id, self.epoch) = (response.session_id, if is_intact { self.epoch + 1 } else { 0 });
        Ok(replies)
    }
}

fn name_of(read: &Read) -> Name {
    (read.topic.clone(), read.source_id, read.ticket.key.1.0)
}

/// A partition as a Fetch response of this version names it.
fn name_in(version: i16, topic: &str, id: TopicId, index: i32) -> (&str, TopicId, i32) {
    if version < TOPIC_ID_VERSION { (topic, TopicId::ZERO, index) } else { ("", id, index) }
}

pub(crate) const TOPIC_ID_VERSION: i16 = 13;
/// The source then names every end again: every four minutes while the link is idle.
const EPOCH_MAX: i32 = 500;
const SESSION_ERRORS: [ErrorCode; 3] =
    [ErrorCode::FetchSessionIdNotFound, ErrorCode::InvalidFetchSessionEpoch, ErrorCode::FetchSessionTopicIdError];

#[cfg(test)]
mod tests {
    use thalweg_model::PartitionIndex;
    use thalweg_wire::messages::fetch::FetchableTopicResponse;

    use super::*;
    use crate::machine::link::copy::Ticket;

    /// Partition `n` is read at `offsets[n]`.
    fn reads(offsets: &[i64]) -> Vec<Read> {
        let read = |(offset, index): (&i64, i32)| Read {
            ticket: Ticket { key: (TopicId::ZERO, PartitionIndex(index)), epoch: LeaderEpoch(0), generation: 1 },
            topic: TopicName::new("t").unwrap(),
            source_id: TopicId::ZERO,
            source_epoch: LeaderEpoch(0),
            offset: Offset(*offset),
        };
        offsets.iter().zip(0..).map(read).collect()
    }

    fn response(ends: &[i64]) -> FetchResponse {
        let data = |(end, partition_index): (&i64, i32)| PartitionData {
            partition_index,
            high_watermark: *end,
            ..Default::default()
        };
        let partitions = ends.iter().zip(0..).map(data).collect();
        let topic = FetchableTopicResponse { topic: "t".to_owned(), partitions, ..Default::default() };
        FetchResponse { session_id: 7, responses: vec![topic], ..Default::default() }
    }

    /// Returns how many partitions the request names, and the ends that the copy learns.
    fn round(session: &mut SourceSession, offsets: &[i64], response: &FetchResponse) -> (usize, Vec<i64>) {
        let request = session.request(12, &reads(offsets), Duration::ZERO);
        let end = |reply: Reply| if let Ok(Some(Answer::Records { end, .. })) = reply { Some(end.0) } else { None };
        let ends = session.replies(&reads(offsets), response).unwrap().into_iter().filter_map(end).collect();
        (request.topics.iter().map(|topic| topic.partitions.len()).sum(), ends)
    }

    #[test]
    fn a_request_names_only_the_partitions_that_are_behind_have_moved_or_have_left() {
        let mut session = SourceSession::default();
        assert_eq!(round(&mut session, &[3, 5], &response(&[3, 5])), (2, vec![3, 5]));
        assert_eq!(round(&mut session, &[3, 5], &response(&[4])), (0, vec![4, 5]));
        for (offset, named_count) in [(3, 1), (4, 1), (4, 0)] {
            assert_eq!(round(&mut session, &[offset, 5], &response(&[])), (named_count, vec![4, 5]));
        }
        let request = session.request(12, &reads(&[4]), Duration::ZERO);
        assert_eq!((request.session_id, request.session_epoch), (7, 5));
        assert_eq!(request.forgotten_topics_data[0].partitions, [1]);
    }

    #[test]
    fn an_omitted_partition_is_unchanged_only_in_a_live_session_without_throttling() {
        for (silent, named_count) in [
            (FetchResponse { throttle_time_ms: 1, ..response(&[]) }, 0),
            (FetchResponse { session_id: 0, ..response(&[]) }, 1),
            (FetchResponse { error_code: SESSION_ERRORS[0].code(), ..response(&[]) }, 1),
        ] {
            let mut session = SourceSession::default();
            round(&mut session, &[3], &response(&[3]));
            assert_eq!(round(&mut session, &[3], &silent), (0, vec![]));
            assert_eq!(round(&mut session, &[3], &response(&[4])), (named_count, vec![4]));
        }
    }
}
