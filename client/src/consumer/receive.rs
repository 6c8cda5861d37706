//! Handing records to the application: by set, one by one, or as a stream.
//!
//! Every method alternates between [`Consumer::step`], which changes state and never waits, and [`Consumer::wait`].
//! That makes them cancel safe. Each call also uses Tokio's task budget, so that a backlog does not starve other tasks.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::Stream;
use thalweg_model::{MonoTime, TopicPartition};
use thalweg_wire::records::Record;
use tokio::task::coop::consume_budget;

use super::group::Group;
use super::partition::Partition;
use super::progress::Progress;
use super::{Consumer, Rebalance, RecordSet, invalid_use};
use crate::error::{ClientError, Result};

/// A record and its partition. It can be sent to another task.
///
/// Its key and value share memory with their whole fetch response, so copy what you keep for long.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ConsumerRecord {
    pub record: Record,
    pub(super) marks: Arc<Progress>,
}

/// What [`Consumer::next_event`] returns.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum ConsumerEvent {
    Record(ConsumerRecord),
    /// The next call that takes records gives these partitions up. Finish their work and commit it before that call.
    /// The group waits for up to `max_poll_interval`.
    Revoking(BTreeSet<TopicPartition>),
    /// The assignment has changed.
    Rebalanced(Rebalance),
}

impl ConsumerRecord {
    #[inline]
    pub fn tp(&self) -> &TopicPartition {
        &self.marks.tp
    }

    /// Marks this record **and all earlier ones of its partition** as processed, for
    /// [`ConsumerOptions::commit_marked_only`](super::ConsumerOptions::commit_marked_only).
    ///
    /// The mark is ignored if the partition was given up, moved by a seek or reset since the record was received.
    #[inline]
    pub fn mark_done(&self) {
        self.marks.raise(self.record.offset.plus(1));
    }
}

impl Consumer {
    /// The next records, of one partition; `None` if none come within `timeout`. The set is empty if the position only
    /// moved over transaction markers, aborted records or compacted batches. After an assignment or a seek, a poll
    /// waits up to a second for the positions, even if `timeout` is shorter.
    ///
    /// The whole set that an earlier poll gave counts as processed. A group member must poll, or take a record from its
    /// set, at least once in `max_poll_interval`. A rebalance waits that long at most for the next poll, so a handler
    /// that needs longer for one set should use [`Consumer::recv`].
    ///
    /// # Cancel safety
    /// Dropping the future loses nothing.
    ///
    /// # Errors
    /// What the application must decide: no valid position, data that fails its checks, not authorized, fenced.
    pub async fn poll(&mut self, timeout: Duration) -> Result<Option<RecordSet>> {
        if self.commits_marked_only {
            return Err(invalid_use("the records of a poll cannot be marked", "use recv with commit_marked_only"));
        }
        consume_budget().await;
        self.events = None;
        let deadline = self.now().plus(timeout);
        self.pause_if_fenced(timeout).await;
        loop {
            self.step()?;
            let now = self.now();
            if !self.is_rebalancing()
                && let Some(set) = self.positions.next_set()
            {
                // What comes next travels while the application works.
                self.fetcher.send(&mut self.positions, now);
                return Ok(Some(set));
            }

            let start_deadline = *self.start_deadline.get_or_insert(now.plus(START_WAIT));
            let is_starting = now < start_deadline && self.positions.partitions().values().any(Partition::is_starting);
            let deadline = if is_starting { deadline.max(start_deadline) } else { deadline };
            if now >= deadline {
                return Ok(None);
            }
            self.wait(Some(deadline)).await;
        }
    }

    /// Waits for the next record, and moves the position behind it.
    ///
    /// Records of earlier calls count as processed, unless the consumer commits only marked records. A group member
    /// must call this at least once in `max_poll_interval`.
    ///
    /// # Cancel safety
    /// Dropping the future loses nothing.
    ///
    /// # Errors
    /// As [`Consumer::poll`]. The consumer stays usable, and does not pass a corrupt batch without a seek.
    pub async fn recv(&mut self) -> Result<ConsumerRecord> {
        consume_budget().await;
        self.events = None;
        loop {
            if let Some(record) = self.buffered_record() {
                return Ok(record);
            }
            // Boxed, because this future is made and moved for each record.
            Box::pin(self.refill()).await?;
        }
    }

    /// As [`Consumer::recv`], and appends up to `count_max` records to `records` without waiting for more than the
    /// first. Returns their number, which is 0 only if `count_max` is.
    ///
    /// # Cancel safety
    /// Dropping the future loses nothing, and leaves `records` unchanged.
    ///
    /// # Errors
    /// As [`Consumer::recv`]. Nothing was appended.
    pub async fn recv_many(&mut self, records: &mut Vec<ConsumerRecord>, count_max: usize) -> Result<usize> {
        let count_before = records.len();
        if count_max > 0 {
            records.push(self.recv().await?);
            // No step in between: it could commit records that the application has not seen.
            records.extend(std::iter::from_fn(|| self.positions.next_record()).take(count_max - 1));
        }
        Ok(records.len() - count_before)
    }

    /// The results of [`Consumer::recv`], without end. An adapter that reads ahead, such as `buffered`, needs
    /// [`ConsumerOptions::commit_marked_only`](super::ConsumerOptions::commit_marked_only).
    ///
    /// # Cancel safety
    /// Dropping the stream, or a future of its next item, loses nothing.
    pub fn stream(&mut self) -> impl Stream<Item = Result<ConsumerRecord>> + Send + Unpin + '_ {
        Box::pin(futures_util::stream::unfold(self, |consumer| async { Some((consumer.recv().await, consumer)) }))
    }

    /// As [`Consumer::recv`], and also reports rebalances. The other ways to take records skip these events.
    ///
    /// # Cancel safety
    /// Dropping the future loses nothing.
    ///
    /// # Errors
    /// As [`Consumer::recv`].
    pub async fn next_event(&mut self) -> Result<ConsumerEvent> {
        consume_budget().await;
        loop {
            if let Some(event) = self.events.get_or_insert_default().pop_front() {
                return Ok(event);
            }
            if let Some(record) = self.buffered_record() {
                return Ok(ConsumerEvent::Record(record));
            }
            Box::pin(self.refill()).await?;
        }
    }

    /// The path of most records: no lock, clock or allocation. `None` if a step is due first.
    #[inline]
    fn buffered_record(&mut self) -> Option<ConsumerRecord> {
        let needs_step = !self.positions.is_planned
            || self.positions.polled.is_some()
            || self.group.as_ref().is_some_and(|group| group.is_changing() || group.member.needs_attention());
        if needs_step { None } else { self.positions.next_record() }
    }

    /// Makes one step, and waits if it brought nothing for the application.
    async fn refill(&mut self) -> Result<()> {
        self.pause_if_fenced(Duration::MAX).await;
        self.step()?;
        let has_event = self.events.as_ref().is_some_and(|events| !events.is_empty());
        if !has_event && (self.is_rebalancing() || !self.positions.has_buffered()) {
            self.wait(None).await;
        }
        Ok(())
    }

    /// The error stays, so a program that logs it and tries again would spin.
    async fn pause_if_fenced(&self, pause_max: Duration) {
        let pause = self.fenced_at.map(|at| at.plus(super::RETRY_PAUSE).since(self.now()).min(pause_max));
        if let Some(pause) = pause.filter(|pause| !pause.is_zero()) {
            tokio::time::sleep(pause).await;
        }
    }

    /// Acts on all that has happened since the last step.
    fn step(&mut self) -> Result<()> {
        let now = self.now();
        self.positions.polled = None;
        self.fetcher.receive(&mut self.positions);
        let followed = self.follow_group();
        self.fenced_at = matches!(followed, Err(ClientError::FencedInstance { .. })).then_some(now);
        followed?;
        self.auto_commit(now);
        self.fetcher.send(&mut self.positions, now);
        self.positions.context.error.take().map_or(Ok(()), Err)
    }

    /// Waits until another step may have work.
    async fn wait(&mut self, deadline: Option<MonoTime>) {
        let (now, group) = (self.now(), self.group.as_ref());
        let commit_at = group.and_then(|group| group.auto_commit_at).map(|at| at.max(now.plus(super::RETRY_PAUSE)));
        let times = [deadline, self.fetcher.retry_at, commit_at].into_iter().flatten();
        let pause = times.min().map_or(Duration::MAX, |at| at.since(now));
        tokio::select! {
            biased;
            () = self.fetcher.wait(&mut self.positions) => {}
            () = woken(group) => {}
            () = tokio::time::sleep(pause) => {}
        }
    }

    fn is_rebalancing(&self) -> bool {
        self.group.as_ref().is_some_and(Group::is_changing)
    }

    fn now(&self) -> MonoTime {
        self.client.clock().mono()
    }
}

async fn woken(group: Option<&Group>) {
    match group {
        Some(group) => group.member.woken().await,
        None => std::future::pending().await,
    }
}

/// Programs ask for positions after a short first poll.
const START_WAIT: Duration = Duration::from_secs(1);
