//! A fetch session with one broker, without I/O. Requests and responses name only what changed (KIP-227).

use std::collections::BTreeMap;

use thalweg_model::{Offset, TopicPartition};
use thalweg_wire::messages::FetchRequest;
use thalweg_wire::messages::fetch::{FetchPartition, FetchTopic, ForgottenTopic};

use super::fetch::{FetchResult, ToFetch};
use crate::member::by_topic;

#[derive(Debug, Default)]
pub(super) struct Session {
    /// 0 for none.
    id: i32,
    /// Of the next request. With 0, it names every partition and replaces the session.
    epoch: i32,
    /// As the broker knows them.
    partitions: BTreeMap<TopicPartition, ToFetch>,
}

impl Session {
    /// Fills in the session's fields and the topics.
    pub(super) fn request(&mut self, wanted: &[ToFetch], partition_max_bytes: i32) -> FetchRequest {
        let new = wanted.iter().map(|want| (want.tp.clone(), want.clone())).collect();
        let mut old = std::mem::replace(&mut self.partitions, new);
        // A session neither follows a name to another topic id, nor repeats a high watermark.
        let is_new = |want: &ToFetch, known: &ToFetch| want.topic_id != known.topic_id || want.is_first;
        if self.epoch == 0 || wanted.iter().any(|want| old.get(&want.tp).is_some_and(|known| is_new(want, known))) {
            self.epoch = 0;
            old.clear();
        }

        let changed = wanted.iter().filter(|want| old.remove(&want.tp).as_ref() != Some(*want)).map(|want| {
            let partition = FetchPartition {
                partition: want.tp.partition.0,
                current_leader_epoch: want.leader_epoch.0,
                fetch_offset: want.offset.0,
                partition_max_bytes,
                ..FetchPartition::default()
            };
            ((&want.tp.topic, want.topic_id), partition)
        });
        let topics = by_topic(changed)
            .map(|((name, topic_id), partitions)| FetchTopic { topic: name.to_string(), topic_id, partitions })
            .collect();
        let forgotten_topics_data =
            by_topic(old.iter().map(|(tp, known)| ((&tp.topic, known.topic_id), tp.partition.0)))
                .map(|((name, topic_id), partitions)| ForgottenTopic { topic: name.to_string(), topic_id, partitions })
                .collect();
        let (session_id, session_epoch) = (self.id, self.epoch);
        FetchRequest { session_id, session_epoch, topics, forgotten_topics_data, ..FetchRequest::default() }
    }

    /// `id` is 0 if the broker keeps no session, and `None` if the request failed.
    pub(super) fn on_response(&mut self, id: Option<i32>, results: &[(ToFetch, FetchResult)]) {
        self.id = id.unwrap_or(self.id);
        self.epoch = if id.is_some_and(|id| id != 0) { self.epoch.checked_add(1).unwrap_or(1) } else { 0 };

        // A partition that was refused or redirected is named again, so that the broker looks at it anew.
        for (want, result) in results {
            if !matches!(result, FetchResult::Data(_) | FetchResult::Unchanged)
                && let Some(known) = self.partitions.get_mut(&want.tp)
            {
                known.offset = Offset::NONE;
            }
        }
    }

    /// Frees the broker's slot.
    pub(super) fn closing_request(&self) -> Option<FetchRequest> {
        (self.id != 0).then(|| FetchRequest { session_id: self.id, session_epoch: -1, ..FetchRequest::default() })
    }
}
