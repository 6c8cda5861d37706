//! Empties the folders of deleted topics on request, without the delay. The regular passes still follow, for uploads that arrive late.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use thalweg_bucket::layout::topic_folder;
use thalweg_bucket::{BucketError, backups};
use thalweg_model::TopicId;

use super::Maintenance;
use super::deleted_topics::{PARALLEL_TOPICS, empty_topic};
use crate::cluster::context::ClusterContext;
use crate::cluster::tier::bucket::Ownership;

/// Returns the names that need another call, each with the reason.
pub(crate) async fn empty_now(
    cluster: &ClusterContext,
    names: &BTreeSet<String>,
) -> Result<BTreeMap<String, &'static str>, BucketError> {
    let (image, began) = (cluster.next_image().clone(), cluster.clock.mono());
    let named =
        image.bucket_topics.iter().filter(|(id, topic)| names.contains(&topic.name) && !image.names.contains_key(id));
    let topics = Vec::from_iter(named.map(|(id, topic)| (*id, topic.name.clone(), topic.index)));
    let Some(own) = Ownership::of(&image).filter(|_| !topics.is_empty()) else { return Ok(BTreeMap::new()) };
    cluster.confirm(&own).await?;

    // A restore from an earlier backup would bring the topic back without its objects (REPLICATION S8).
    let listed = backups::list(&cluster.bucket_at(&own.url)?).await?;
    let backed_up = listed.iter().filter(|id| id.owner == own.number).map(|id| id.index).max().unwrap_or(0);
    cluster.bucket_status().may_lack_backup |= topics.iter().any(|(.., index)| *index > backed_up);

    let task = Maintenance { cluster, own: &own };
    let passes = stream::iter(topics).map(|(id, name, index)| async move {
        let why = if index > backed_up {
            Some("they go once a metadata backup has recorded the deletion")
        } else if cluster.clock.mono().since(began) >= CALL_TIME_MAX || had_objects(task, id).await? {
            Some("they are being deleted")
        } else {
            None
        };
        Ok::<_, BucketError>(why.map(|why| (name, why)))
    });
    let unfinished: Vec<_> = passes.buffer_unordered(PARALLEL_TOPICS).try_collect().await?;
    Ok(unfinished.into_iter().flatten().collect())
}

async fn had_objects(task: Maintenance<'_>, id: TopicId) -> Result<bool, BucketError> {
    // First, so that the listing finds a file that is published meanwhile.
    task.cluster.bucket_at(&task.own.url)?.remove_staging(&topic_folder(id)).await?;
    Ok(empty_topic(task, id).await? > 0)
}

/// No further topic is begun after this time.
const CALL_TIME_MAX: Duration = Duration::from_secs(10);
