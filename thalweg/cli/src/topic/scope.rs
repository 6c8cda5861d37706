//! The partitions that `thalweg topic consume` reads, as topics and leaders change.

use std::collections::BTreeSet;

use thalweg_admin::failure::Failure;
use thalweg_admin::gaps::Gaps;
use thalweg_client::consumer::topic_partition;
use thalweg_client::{Client, ClientError, Consumer, ConsumerStats, OffsetSpec, StartAt, TopicInfo};
use thalweg_model::{Offset, TopicPartition};

use super::absence::Absence;
use super::bounds::Bounds;
use super::new_topics::NewTopics;
use crate::shared::output::note;

/// The topics that are read, and how far.
pub(super) struct Scope<'a> {
    pub(super) client: &'a Client,
    /// As last seen, to notice changes.
    pub(super) topics: Vec<TopicInfo>,
    /// `None` unless topics that are created later are read too.
    pub(super) new_topics: Option<NewTopics>,
    /// The partitions to read of each topic; empty for all.
    pub(super) indexes: &'a [i32],
    /// Whether a group assigns the partitions.
    pub(super) is_member: bool,
    pub(super) bounds: Bounds,
    pub(super) absence: Absence,
    /// Paused until a merge has taken more of their records.
    pub(super) held: BTreeSet<TopicPartition>,
    /// From the last complete check for the end. One of them usually settles the next check.
    pub(super) last_unread: Vec<TopicPartition>,
}

impl Scope<'_> {
    /// Compares the topics with the client's snapshot.
    pub(super) async fn follow_changes(&mut self, consumer: &mut Consumer) -> Result<(), Failure> {
        let metadata = self.client.metadata();
        let mut is_resized = false;
        for known in &mut self.topics {
            let Some(topic) = metadata.topic(&known.name).filter(|topic| topic.error.is_none()) else {
                // The end of a deleted topic is never reached. One answer may come from a broker that lags.
                if self.bounds.has_end()
                    && let Err(error @ ClientError::UnknownTopic { .. }) = self.client.topic(&known.name, false).await
                {
                    self.bounds.skip_deleted(&known.name, error.into())?;
                }
                continue;
            };
            if topic.id != known.id && !topic.id.is_zero() && !known.id.is_zero() {
                let change = format!("topic {} was deleted and created again", topic.name);
                if self.bounds.has_end() {
                    let failure = Failure::failed(format!("{change}; repeat the command to read the new one"));
                    self.bounds.skip_deleted(&known.name, failure)?;
                    continue;
                }
                note(&format!("warning: {change}"));
            }
            is_resized |= topic.partition_count() != known.partition_count();
            known.clone_from(topic);
        }

        if self.bounds.has_end() && !self.bounds.deleted.is_empty() {
            let is_deleted = |topic: &str| self.bounds.deleted.contains(topic);
            self.topics.retain(|topic| !is_deleted(&topic.name));
            for tp in consumer.assignment().iter().filter(|tp| is_deleted(tp.topic.as_str())) {
                let _ = consumer.pause(tp);
            }
        }

        let known_count = self.topics.len();
        for topic in self.new_topics.iter_mut().flat_map(NewTopics::take) {
            note(&format!("also reading the new topic {}", topic.name));
            self.topics.push(topic);
        }
        let has_new = self.topics.len() > known_count;
        if self.is_member && has_new {
            consumer.subscribe(self.topics.iter().map(|topic| &topic.name))?;
        }

        if (is_resized || has_new) && !self.is_member && !self.bounds.has_end() {
            // Partitions that are assigned already keep their positions.
            let mut starts = Vec::new();
            for topic in &self.topics {
                for partition in &topic.partitions {
                    starts.push((topic_partition(&topic.name, partition.index)?, StartAt::Spec(OffsetSpec::Earliest)));
                }
            }
            starts.retain(|(tp, _)| self.indexes.is_empty() || self.indexes.contains(&tp.partition.0));
            starts.retain(|(tp, _)| !self.bounds.pending.contains_key(tp));
            consumer.assign(starts)?;
        }
        Ok(())
    }

    /// Takes up the partitions whose leaders have answered, and names those that cannot be read.
    ///
    /// # Errors
    /// Only such partitions keep the command from its end, and their time is over.
    pub(super) fn follow_leaders(&mut self, consumer: &mut Consumer) -> Result<(), Failure> {
        let found = self.bounds.update()?;
        if self.is_member {
            // It fails for the partitions of other members.
            found.iter().for_each(|tp| drop(consumer.resume(tp)));
        } else if !found.is_empty() {
            // Partitions that are assigned already keep their positions.
            let kept = consumer.assignment().into_iter().map(|tp| (tp, StartAt::Spec(OffsetSpec::Earliest)));
            consumer.assign(kept.chain(found.iter().map(|tp| (tp.clone(), self.bounds.starts[tp]))))?;
        }

        let (unread, mut gaps) = (Vec::from_iter(self.unread(consumer)), Gaps::default());
        gaps.partitions
            .extend(unread.iter().filter_map(|tp| Some((tp.clone(), self.bounds.pending.get(tp)?.clone()?))));
        self.absence.update(gaps, &unread, &self.client.metadata());
        // A merge, or a group's offsets for the other partitions, may wait for the absent ones.
        let is_blocked = |tp| {
            self.absence.contains(tp) || self.held.contains(tp) || (self.is_member && consumer.position(tp).is_none())
        };
        if self.bounds.has_end() && unread.iter().all(is_blocked) {
            self.absence.check(self.client.config().request_timeout)?;
        }
        Ok(())
    }

    /// Says where the consumer has moved a position by itself since `seen`.
    pub(super) fn report_jumps(&self, seen: &mut ConsumerStats, now: ConsumerStats) -> Result<(), Failure> {
        if now.reset_count > seen.reset_count {
            note("warning: a position was no longer in its log and was reset; unread records may have been deleted");
        }
        if now.truncation_count > seen.truncation_count {
            let change = "a log has lost records that were already read";
            // The former end may never be reached.
            if self.bounds.has_end() {
                return Err(Failure::failed(format!("{change}; repeat the command to read to its new end")));
            }
            note(&format!("warning: {change}; continuing where the loss begins"));
        }
        *seen = now;
        Ok(())
    }

    /// Whether each partition that is read has come to where it ended when we began.
    pub(super) fn is_at_end(&mut self, consumer: &Consumer) -> bool {
        if !self.bounds.has_end() {
            return false;
        }
        while let Some(tp) = self.last_unread.last() {
            if consumer.position(tp).is_some() && !self.has_polled_all(consumer, tp) {
                return false;
            }
            self.last_unread.pop();
        }
        self.last_unread = self.unread(consumer).collect();
        // A group member may have nothing for a while: others are still reading.
        self.last_unread.is_empty() && (!consumer.assignment().is_empty() || self.topics.is_empty())
    }

    /// This command's partitions that have not come to their end.
    fn unread(&self, consumer: &Consumer) -> impl Iterator<Item = TopicPartition> {
        let unassigned = self.bounds.pending.keys().filter(|_| !self.is_member).cloned();
        consumer.assignment().into_iter().chain(unassigned).filter(|tp| !self.has_polled_all(consumer, tp))
    }

    pub(super) fn has_polled_all(&self, consumer: &Consumer, tp: &TopicPartition) -> bool {
        let end = self.bounds.ends.get(tp).copied().unwrap_or(Offset::ZERO);
        let is_at_end = !self.bounds.pending.contains_key(tp) && consumer.position(tp) >= Some(end);
        self.bounds.has_end() && (is_at_end || self.bounds.deleted.contains(tp.topic.as_str()))
    }

    /// The number of offsets before the ends, in the partitions whose positions are known.
    pub(super) fn unread_count(&self, consumer: &Consumer) -> u64 {
        let unread = |(tp, end): (_, &Offset)| u64::try_from(end.0.saturating_sub(consumer.position(tp)?.0)).ok();
        self.bounds.ends.iter().filter_map(unread).fold(0, u64::saturating_add)
    }
}
