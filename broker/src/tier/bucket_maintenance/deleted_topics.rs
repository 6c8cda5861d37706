//! Removes the objects of deleted topics, and reports those of topics that the cluster does not know.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use thalweg_bucket::BucketError;
use thalweg_bucket::layout::{TOPICS, topic_folder};
use thalweg_model::collect::CollectTree;
use thalweg_model::{Backoff, MonoTime, TopicId};
use thalweg_proto::v1::EmptiedTopics;
use tracing::{debug, info, warn};

use super::Maintenance;
use crate::cluster::tier::bucket::Duty;
use crate::config::keys;
use crate::machine::tier::bucket_maintenance::{BACKOFF, DeletedTopics};

pub(super) struct Deletions<'a> {
    task: Maintenance<'a>,
    topics: DeletedTopics,
    backoff: Backoff,
    next_survey: MonoTime,
}

impl<'a> Deletions<'a> {
    pub(super) fn new(task: Maintenance<'a>) -> Deletions<'a> {
        Deletions { task, topics: DeletedTopics::default(), backoff: BACKOFF, next_survey: MonoTime::ZERO }
    }

    /// Empties the topics that are due, given a backup up to the index `backed_up`. Returns the pause until the next step.
    pub(super) async fn step(&mut self, backed_up: u64) -> Duration {
        let cluster = self.task.cluster;
        let (now, delay) = (cluster.clock.mono(), self.task.duration(keys::REMOTE_DELETE_DELAY_MS));
        let pause = delay.clamp(PAUSE_MIN, PAUSE_MAX);
        let Some(rank) = self.task.rank() else { return pause };
        if rank == 0 && backed_up > 0 && now >= self.next_survey {
            self.next_survey = now.plus(SURVEY_INTERVAL);
            self.warn_of_unknown_topics().await;
        }
        let due = self.topics.due(&cluster.next_image(), backed_up, now, rank, delay);
        let outcome = if due.is_empty() { Ok(()) } else { self.empty(due).await };
        let has_failed = outcome.is_err();
        cluster.report_duty(Duty::Deletion, outcome);
        if has_failed {
            return self.backoff.next(rand::random());
        }
        self.backoff.reset();
        pause
    }

    /// A topic that fails does not hold up the others.
    async fn empty(&mut self, due: Vec<TopicId>) -> Result<(), BucketError> {
        let (task, mut outcome) = (self.task, Ok(()));
        for batch in due.chunks(BATCH_TOPICS) {
            // Ends the pass in an outage, and keeps a wrong or missing folder from looking empty.
            task.cluster.confirm(task.own).await?;
            let passes = stream::iter(batch.to_vec()).map(|id| async move { (id, empty_topic(task, id).await) });
            let passes: Vec<_> = passes.buffer_unordered(PARALLEL_TOPICS).collect().await;
            let mut topic_ids = Vec::new();
            for (id, pass) in passes {
                match pass {
                    Ok(count) if self.topics.emptied(id, count > 0, task.cluster.clock.mono()) => {
                        topic_ids.push(id.0.to_vec().into());
                    }
                    Ok(0) => {}
                    Ok(count) => info!(folder = topic_folder(id), count, "removed the objects of a deleted topic"),
                    Err(error) => outcome = Err(error),
                }
            }
            if !topic_ids.is_empty() {
                let emptied = EmptiedTopics { topic_ids };
                task.propose(emptied, |mut client, emptied| async move { client.forget_topics(emptied).await }).await?;
            }
        }
        outcome
    }

    /// A recovery from an old backup can lose a topic. Its objects may be the only copy, so they are never deleted.
    async fn warn_of_unknown_topics(&self) {
        match unknown_topics(self.task).await {
            Ok(folders) if folders.is_empty() => {}
            Ok(folders) => warn!(
                count = folders.len(),
                first = Vec::from_iter(folders.iter().take(5).map(String::as_str)).join(","),
                "the bucket has folders of topics that this cluster does not know; delete them if they are not needed"
            ),
            Err(error) => debug!(%error, "cannot list the topics in the bucket"),
        }
    }
}

/// Returns the number of objects that it found. It lists one partition at a time, which bounds the memory.
pub(super) async fn empty_topic(
    Maintenance { cluster, own }: Maintenance<'_>,
    id: TopicId,
) -> Result<usize, BucketError> {
    let (bucket, topic, mut count) = (cluster.bucket_at(&own.url)?, topic_folder(id), 0);
    let mut folders: Vec<String> = bucket.folders(&topic).await?.iter().map(|name| format!("{topic}/{name}")).collect();
    folders.push(topic);
    for folder in folders {
        let listed = bucket.list(&folder, None).await?;
        count += listed.len();
        for batch in listed.chunks(BATCH_OBJECTS) {
            // After the listing (REPLICATION S9): a later owner may have recovered the topic, and may write to this folder.
            cluster.confirm(own).await?;
            bucket.delete(batch.iter().map(|object| object.key.clone()).collect()).await?;
        }
    }
    Ok(count)
}

pub(super) async fn unknown_topics(
    Maintenance { cluster, own }: Maintenance<'_>,
) -> Result<BTreeSet<String>, BucketError> {
    let before = cluster.next_image().clone();
    let names = cluster.bucket_at(&own.url)?.folders(TOPICS).await?;
    let mut folders: BTreeSet<String> = names.iter().map(|name| format!("{TOPICS}/{name}")).collect_tree();
    // Topics come and go during the listing.
    for image in [before, cluster.next_image().clone()] {
        for id in image.names.keys().chain(image.bucket_topics.keys()).chain(image.restorable.keys()) {
            folders.remove(&topic_folder(*id));
        }
    }
    Ok(folders)
}

const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);
const SURVEY_INTERVAL: Duration = Duration::from_secs(24 * 3600);
const BATCH_TOPICS: usize = 100;
pub(super) const PARALLEL_TOPICS: usize = 4;
const BATCH_OBJECTS: usize = 10_000;
