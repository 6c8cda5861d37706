//! Opens and deletes logs on blocking threads, and takes the results while the reconciler waits for the feed.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{ErrorCode, PartitionIndex, TopicId, TopicName, TopicPartition};
use thalweg_storage::PartitionLog;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep_until};

use super::Reconciler;
use super::opening::open_one;
use crate::machine::replication::log_queue::{LogQueue, RUNNING_MAX};
use crate::partition::disk::log_dirs::Leaving;
use crate::partition::writer::PartitionWriter;

#[derive(Default)]
pub(super) struct FileWork {
    pub queue: LogQueue,
    jobs: JoinSet<Ended>,
    /// The logs of `gone` that are still open.
    closing: Vec<PartitionLog>,
    /// The same for those that are to be kept.
    pub leaving: Vec<Leaving>,
    /// The former topic of each log that is to be kept and has not been renamed yet.
    pub being_kept: BTreeMap<(TopicId, PartitionIndex), TopicName>,
    /// The openings that wait for one of those, because its topic was restored under another name.
    awaiting_kept: Vec<TopicPartition>,
    /// To be deleted, each with its log directory.
    gone: Vec<(PathBuf, TopicPartition)>,
    /// The applied index before the first of `gone` was removed, and the same for the batch that is being deleted.
    gone_after: Option<u64>,
    deleting_after: Option<u64>,
    /// The same for the deletions that a shortage has refused.
    refused_after: Option<u64>,
    /// At most one job closes and deletes logs.
    is_deleting: bool,
    /// A batch was deleted since the last tick. Each batch rewrites the checkpoints, so the next small one waits for the tick.
    is_pausing: bool,
    is_retry_due: bool,
    /// Openings that a shortage refused and that have not been repeated since the last tick.
    deferred: Vec<(TopicName, PartitionIndex)>,
    next_tick: Option<Instant>,
}

enum Ended {
    Opening(TopicPartition, TopicId, Option<Box<PartitionWriter>>),
    Deletion(Vec<TopicPartition>),
}

impl FileWork {
    /// An index before which no removed replica waits for its deletion. `None` if none waits.
    pub(super) fn cleared_index(&self) -> Option<u64> {
        self.refused_after.or(self.deleting_after).or(self.gone_after)
    }
}

impl Reconciler {
    /// Waits for `until`. Meanwhile it puts opened logs into service, repeats what a shortage refused, and repairs replicas.
    ///
    /// To be cancelled only at shutdown.
    pub(crate) async fn run_until<T>(&mut self, until: impl Future<Output = T>) -> T {
        let (mut until, manager) = (pin!(until), Arc::clone(&self.manager));
        loop {
            let tick = *self.files.next_tick.get_or_insert_with(|| Instant::now() + TICK);
            // Not biased: neither a busy feed nor a long queue may starve the other.
            tokio::select! {
                output = &mut until => return output,
                Some(ended) = self.files.jobs.join_next() => {
                    self.take_results(ended.ok()).await;
                    self.publish();
                }
                Some(Ok((log, may_delete))) = self.moved.jobs.join_next() => self.end_retirement(&log, may_delete).await,
                () = manager.partitions.integrity.repair_wanted.notified() => self.repair().await,
                () = sleep_until(tick) => self.tick().await,
            }
        }
    }

    /// Finishes the deletions and the running openings, so that none outlasts a clean shutdown.
    pub(crate) async fn close(mut self) {
        self.moved.close().await;
        loop {
            self.files.is_pausing = false;
            self.start_deletion();
            match self.files.jobs.join_next().await {
                Some(Ok(Ended::Deletion(_))) => self.files.is_deleting = false,
                Some(Ok(Ended::Opening(_, _, writer))) => drop(spawn_blocking(move || drop(writer)).await),
                Some(Err(_)) => {}
                None => return,
            }
        }
    }

    /// Returns when no log waits to be opened.
    pub(super) async fn await_openings(&mut self) {
        self.start_file_work();
        while !self.files.queue.is_empty() {
            let Some(ended) = self.files.jobs.join_next().await else { return };
            self.take_results(ended.ok()).await;
        }
    }

    pub(super) fn delete(&mut self, dir: PathBuf, tp: TopicPartition, log: Option<PartitionLog>) {
        self.files.queue.begin_deletion(tp.clone());
        self.files.closing.extend(log);
        self.files.gone.push((dir, tp));
        self.files.gone_after.get_or_insert(self.manager.applied_index());
    }

    pub(super) fn start_file_work(&mut self) {
        while let Some((tp, created_in)) = self.files.queue.start() {
            let Some(wanted) = self.wanted(&tp.topic, tp.partition, created_in) else {
                self.files.queue.end(&tp);
                continue;
            };
            if self.files.being_kept.contains_key(&(wanted.topic_id, tp.partition)) {
                self.files.queue.begin_deletion(tp.clone());
                self.files.queue.repeat(tp.clone());
                self.files.awaiting_kept.push(tp);
                continue;
            }
            let (found, topic_id) = (self.found.remove(&tp).unwrap_or_default(), wanted.topic_id);
            let (dirs, manager) = (Arc::clone(&self.dirs), Arc::clone(&self.manager));
            let job = spawn_blocking(move || open_one(&manager, &dirs, wanted, found).map(Box::new));
            self.files.jobs.spawn(async move { Ended::Opening(tp, topic_id, job.await.ok().flatten()) });
        }
        self.start_deletion();
    }

    /// Closes logs at once, which frees their descriptors, and deletes them if a batch is due.
    fn start_deletion(&mut self) {
        if self.files.is_deleting {
            return;
        }
        let release = if self.files.is_retry_due { self.release_kept() } else { None };
        let (leaving, files) = (take(&mut self.files.leaving), &mut self.files);

        let is_large = files.gone.len() * LARGE_BATCH_DIVISOR >= self.dirs.partition_count();
        let is_due = files.queue.take_deletion_awaited() || is_large || !files.is_pausing;
        let (logs, mut batch) = (take(&mut files.closing), if is_due { take(&mut files.gone) } else { Vec::new() });
        let names: Vec<TopicPartition> = batch.iter().map(|(_, tp)| tp.clone()).collect();
        if take(&mut files.is_retry_due) {
            batch.extend(self.dirs.undeleted());
        }
        if logs.is_empty() && leaving.is_empty() && batch.is_empty() && release.is_none() {
            return;
        }

        files.is_deleting = true;
        files.deleting_after = files.gone_after.take_if(|_| is_due);
        files.is_pausing |= !batch.is_empty();
        let dirs = Arc::clone(&self.dirs);
        let job = spawn_blocking(move || {
            drop(logs);
            dirs.close_to_keep(leaving);
            dirs.delete_all(batch);
            release.into_iter().for_each(|release| release());
        });
        files.jobs.spawn(async move {
            // Cancelled only at shutdown.
            let _ = job.await;
            Ended::Deletion(names)
        });
    }

    /// Takes the results of all jobs that have ended, and starts the next ones.
    async fn take_results(&mut self, first: Option<Ended>) {
        let others: Vec<Ended> = std::iter::from_fn(|| self.files.jobs.try_join_next()).flatten().collect();
        let mut opened = Vec::new();
        for ended in first.into_iter().chain(others) {
            match ended {
                Ended::Opening(tp, topic_id, writer)
                    if self.is_assigned(topic_id, tp.partition)
                        && self.image.names.get(&topic_id) == Some(&tp.topic) =>
                {
                    self.files.queue.end(&tp);
                    if let Some(writer) = writer {
                        opened.push(Arc::clone(writer.partition()));
                        self.manager.workers().give(*writer);
                    }
                }
                // The topic was deleted, or the replica was moved away, in the meantime. The name may be wanted again.
                Ended::Opening(tp, topic_id, writer) => {
                    self.manager.partitions.forget_unopened(topic_id, tp.partition);
                    if let Some(writer) = writer {
                        let (dir, high_watermark) = (writer.partition().dir(), writer.partition().high_watermark());
                        self.dirs.discount(&dir);
                        self.retire(dir, writer.into_log(ErrorCode::NotLeaderOrFollower), high_watermark, None);
                    }
                    self.files.queue.repeat(tp);
                }
                Ended::Deletion(names) => {
                    let oldest = self.files.refused_after.or(self.files.deleting_after.take());
                    self.files.refused_after = oldest.filter(|_| !self.dirs.undeleted().is_empty());
                    self.files.is_deleting = false;
                    let ended = BTreeSet::from_iter(names.iter().map(|tp| (&tp.topic, tp.partition)));
                    self.files.being_kept.retain(|(_, index), topic| !ended.contains(&(&*topic, *index)));
                    let names = names.into_iter().chain(take(&mut self.files.awaiting_kept));
                    names.for_each(|tp| self.files.queue.end_deletion(tp));
                }
            }
        }

        if !opened.is_empty() {
            self.manager.partitions.add(opened.clone());
            self.repeat_deferred();
        }
        self.start_file_work();

        if self.has_begun {
            // A topic's configuration may have changed since its log began to open.
            let mut configurations = BTreeMap::new();
            for partition in &opened {
                configurations.entry(partition.topic.clone()).or_insert_with(|| self.configuration(&partition.topic));
            }
            self.register(opened, &configurations).await;
        }
    }

    pub(super) fn is_assigned(&self, topic_id: TopicId, index: PartitionIndex) -> bool {
        let registered = self.image.topic_by_id(topic_id).and_then(|topic| topic.partitions.get(&index));
        registered.is_some_and(|registered| registered.replicas.contains(&self.manager.node_id()))
    }

    async fn tick(&mut self) {
        (self.files.next_tick, self.files.is_pausing, self.files.is_retry_due) = (None, false, true);
        self.files.deferred = self.manager.resources.deferred(|topic, index| self.missing(topic, index).is_some());
        self.repeat_deferred();
        self.repair().await;
    }

    /// A few at a time, and more only after one has succeeded.
    fn repeat_deferred(&mut self) {
        let count = self.files.deferred.len().min(RUNNING_MAX);
        for (topic, index) in self.files.deferred.drain(..count) {
            self.files.queue.request(TopicPartition::new(topic, index), None);
        }
    }
}

const TICK: Duration = Duration::from_secs(1);
/// A batch of at least this fraction of the remaining replicas is worth a rewrite of the checkpoints at any time.
const LARGE_BATCH_DIVISOR: usize = 8;
