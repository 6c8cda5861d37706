//! The loop of `thalweg topic consume`: polls, prints, and follows changes of its topics.

use std::time::{Duration, Instant};

use thalweg_admin::failure::Failure;
use thalweg_admin::gaps::Gaps;
use thalweg_client::consumer::topic_partition;
use thalweg_client::{Client, ClientError, Consumer, ConsumerStats, OffsetSpec, Record, RecordSet, StartAt, TopicInfo};
use thalweg_model::{ErrorCode, Offset, TopicPartition};

use super::absence::Absence;
use super::bounds::Bounds;
use super::record_output::RecordOutput;
use super::view::View;
use crate::shared::output::note;
use crate::shared::stop::Stop;

/// The topics that are read, and how far.
pub(super) struct Scope<'a> {
    pub(super) client: &'a Client,
    /// As last seen, to notice changes.
    pub(super) topics: Vec<TopicInfo>,
    /// Whether this command assigns added partitions to its consumer.
    pub(super) assigns_added: bool,
    /// Whether a group assigns the partitions.
    pub(super) is_member: bool,
    pub(super) bounds: Bounds,
    pub(super) absence: Absence,
}

/// A consumption under way.
pub(super) struct Reading<'a> {
    scope: Scope<'a>,
    view: View,
    output: RecordOutput,
    /// The offsets of the records that `output` has buffered.
    buffered: Vec<Offset>,
    count_max: u64,
    pub(super) printed_count: u64,
}

/// What ends before the end of a set.
enum Halt {
    Partition,
    Command(Result<(), Failure>),
}

impl<'a> Reading<'a> {
    pub(super) fn new(scope: Scope<'a>, view: View, output: RecordOutput, count_max: u64) -> Reading<'a> {
        Reading { scope, view, output, buffered: Vec::new(), count_max, printed_count: 0 }
    }

    /// Until the end, the count, a signal or an error. The consumer's positions pass only records that are written.
    pub(super) async fn run(&mut self, consumer: &mut Consumer) -> Result<(), Failure> {
        let mut stats = consumer.stats();
        self.read(consumer, &mut stats).await?;
        self.scope.report_jumps(&mut stats, consumer.stats())
    }

    async fn read(&mut self, consumer: &mut Consumer, stats: &mut ConsumerStats) -> Result<(), Failure> {
        let mut stop = Stop::listen()?;
        let (mut timeout, mut checked_at) = (Duration::ZERO, Instant::now());
        self.scope.follow_leaders(consumer)?;
        loop {
            let polling = async {
                if checked_at.elapsed() >= CHECK_INTERVAL {
                    self.scope.follow_changes(consumer).await?;
                    self.scope.follow_leaders(consumer)?;
                    self.scope.report_jumps(stats, consumer.stats())?;
                    checked_at = Instant::now();
                }
                consumer.poll(timeout).await.map_err(explain)
            };
            let polled = tokio::select! {
                biased;
                () = stop.asked() => return Ok(()),
                polled = polling => polled?,
            };
            timeout = POLL_TIMEOUT;

            if let Some(set) = polled {
                let tp = set.tp.clone();
                if let Some((next, halt)) = self.print(&tp, set, &mut stop).await {
                    // The rest of the set is not printed and must not be committed.
                    let _ = consumer.seek(&tp, StartAt::Offset(next));
                    if let Halt::Command(result) = halt {
                        return result;
                    }
                    let _ = consumer.pause(&tp);
                }
            }
            if stop.was_asked() || self.scope.is_at_end(consumer) {
                return Ok(());
            }
        }
    }

    /// Prints a set and waits until it is written. `Some` has the offset of the first record that was not handled.
    async fn print(&mut self, tp: &TopicPartition, mut set: RecordSet, stop: &mut Stop) -> Option<(Offset, Halt)> {
        let (bounds, mut next) = (&self.scope.bounds, set.first_offset());
        // A member can fetch from a partition that has returned before its end is known.
        if bounds.has_end() && bounds.pending.contains_key(tp) {
            return Some((next, Halt::Partition));
        }

        let end = bounds.ends.get(tp).copied();
        let halted = loop {
            let record = match set.next() {
                None => break None,
                Some(Ok(record)) => record,
                Some(Err(error)) => break Some((next, Halt::Command(Err(error.into())))),
            };
            if end.is_some_and(|end| record.offset >= end) {
                break Some((record.offset, Halt::Partition));
            }
            let buffered = tokio::select! {
                biased;
                buffered = self.buffer(tp, &record) => buffered,
                () = stop.asked() => break Some((record.offset, Halt::Command(Ok(())))),
            };
            if buffered.is_err() {
                break Some((record.offset, Halt::Command(buffered)));
            }
            next = record.offset.plus(1);

            if self.output.is_full()
                && let Some(unwritten) = self.flush(stop).await
            {
                return Some(unwritten);
            }
            if stop.was_asked() || self.printed_count + self.buffered.len() as u64 >= self.count_max {
                break Some((next, Halt::Command(Ok(()))));
            }
        };
        self.flush(stop).await.or(halted)
    }

    /// If the future is dropped, nothing is buffered.
    async fn buffer(&mut self, tp: &TopicPartition, record: &Record) -> Result<(), Failure> {
        let contents = self.view.decode(tp, record).await?;
        if self.view.print(self.output.text(), tp, record, &contents)? {
            self.output.end_record();
            self.buffered.push(record.offset);
        }
        Ok(())
    }

    /// `Some` has the offset of the first record that was not written.
    async fn flush(&mut self, stop: &mut Stop) -> Option<(Offset, Halt)> {
        let (written_count, result) = self.output.flush(stop).await;
        self.printed_count += written_count as u64;
        let unwritten = self.buffered.get(written_count).copied();
        self.buffered.clear();
        Some((unwritten?, Halt::Command(result.map_err(Failure::from))))
    }
}

impl Scope<'_> {
    /// Compares the topics with the client's snapshot.
    async fn follow_changes(&mut self, consumer: &mut Consumer) -> Result<(), Failure> {
        let metadata = self.client.metadata();
        let mut is_resized = false;
        for known in &mut self.topics {
            let Some(topic) = metadata.topic(&known.name).filter(|topic| topic.error.is_none()) else {
                // The end of a deleted topic is never reached. One answer may come from a broker that lags.
                if self.bounds.has_end()
                    && let Err(error @ ClientError::UnknownTopic { .. }) = self.client.topic(&known.name, false).await
                {
                    return Err(error.into());
                }
                continue;
            };
            if topic.id != known.id && !topic.id.is_zero() && !known.id.is_zero() {
                let change = format!("topic {} was deleted and created again", topic.name);
                if self.bounds.has_end() {
                    return Err(Failure::failed(format!("{change}; repeat the command to read the new one")));
                }
                note(&format!("warning: {change}"));
            }
            is_resized |= topic.partition_count() != known.partition_count();
            known.clone_from(topic);
        }

        if is_resized && self.assigns_added {
            // Partitions that are assigned already keep their positions.
            let mut starts = Vec::new();
            for topic in &self.topics {
                for partition in &topic.partitions {
                    starts.push((topic_partition(&topic.name, partition.index)?, StartAt::Spec(OffsetSpec::Earliest)));
                }
            }
            starts.retain(|(tp, _)| !self.bounds.pending.contains_key(tp));
            consumer.assign(starts)?;
        }
        Ok(())
    }

    /// Takes up the partitions whose leaders have answered, and names those that cannot be read.
    ///
    /// # Errors
    /// Only such partitions keep the command from its end, and their time is over.
    fn follow_leaders(&mut self, consumer: &mut Consumer) -> Result<(), Failure> {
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
        // A group's offsets for the other partitions may wait for the absent ones.
        let is_blocked = |tp| self.absence.contains(tp) || (self.is_member && consumer.position(tp).is_none());
        if self.bounds.has_end() && unread.iter().all(is_blocked) {
            self.absence.check(self.client.config().request_timeout)?;
        }
        Ok(())
    }

    /// Says where the consumer has moved a position by itself since `seen`.
    fn report_jumps(&self, seen: &mut ConsumerStats, now: ConsumerStats) -> Result<(), Failure> {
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
    fn is_at_end(&self, consumer: &Consumer) -> bool {
        // A group member may have nothing for a while: others are still reading.
        self.bounds.has_end() && self.unread(consumer).next().is_none() && !consumer.assignment().is_empty()
    }

    /// This command's partitions that have not come to their end.
    fn unread(&self, consumer: &Consumer) -> impl Iterator<Item = TopicPartition> {
        let unassigned = self.bounds.pending.keys().filter(|_| !self.is_member).cloned();
        consumer.assignment().into_iter().chain(unassigned).filter(|tp| {
            let end = self.bounds.ends.get(tp).copied().unwrap_or(Offset::ZERO);
            !self.bounds.has_end() || self.bounds.pending.contains_key(tp) || consumer.position(tp) < Some(end)
        })
    }
}

fn explain(error: ClientError) -> Failure {
    match error {
        // The group is of another kind. The usual text for this code says that it does not exist.
        ClientError::Broker { code: ErrorCode::GroupIdNotFound, subject, detail } => {
            let reason = detail.unwrap_or_else(|| "it is another kind of group".to_owned());
            Failure::failed(format!("cannot join {subject}: {reason}; a share group needs --share"))
        }
        error => error.into(),
    }
}

const POLL_TIMEOUT: Duration = Duration::from_millis(500);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
