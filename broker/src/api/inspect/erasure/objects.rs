//! Erases from the bucket.

use std::collections::BTreeSet;

use thalweg_inspect::erasure::Remainder;

use super::{left, pending};
use crate::api::services::Services;
use crate::machine::tier::upload::is_backup;
use crate::partition::partitions::Partition;
use crate::partition::tier::state::Activity;
use crate::tier::bucket_maintenance::purge;

pub(super) async fn of_deleted(services: &Services, topics: &BTreeSet<String>) -> Vec<Remainder> {
    match purge::empty_now(services, topics).await {
        Ok(unfinished) => {
            let describe = |(topic, why): (String, &str)| {
                pending(Some(&topic), format!("the bucket has objects of {topic}: {why}"))
            };
            unfinished.into_iter().map(describe).collect()
        }
        Err(error) => vec![left(None, format!("the bucket may still have objects: {error}"))],
    }
}

/// Covers the partitions that this broker leads, and reports those without a leader.
pub(super) async fn of_compacted(services: &Services, topics: &BTreeSet<String>, id: u64) -> Vec<Remainder> {
    let (image, mut remainders) = (services.image(), Vec::new());
    for topic in topics.iter().filter_map(|name| image.topic(name)) {
        let name = topic.name.as_str();
        for (index, registered) in topic.partitions.iter() {
            let Some(head) = image.head(topic.id, *index) else { continue };
            let outcome = match (registered.leader, services.partitions.partition(name, *index)) {
                (Some(leader), _) if leader != services.node_id() => continue,
                (None, _) | (_, None) => Err(Delay::Passing("the partition has no leader")),
                (Some(_), Some(partition)) if !is_backup(head, &partition.config()) => {
                    Err(Delay::Lasting("they are not compacted there".to_owned()))
                }
                (Some(_), Some(_)) if image.bucket.is_read_only => Err(Delay::Lasting("it is read-only".to_owned())),
                (Some(_), Some(partition)) => replace_backup(services, &partition, id).await,
            };
            let describe = |why: &str| format!("the bucket has old values of {name}-{index}: {why}");
            remainders.extend(outcome.err().map(|delay| match delay {
                Delay::Passing(why) => pending(Some(name), describe(why)),
                Delay::Lasting(why) => left(Some(name), describe(&why)),
            }));
        }
    }
    remainders
}

enum Delay {
    Passing(&'static str),
    Lasting(String),
}

async fn replace_backup(services: &Services, partition: &Partition, id: u64) -> Result<(), Delay> {
    let tier = partition.tier.load().ok_or(Delay::Passing("its leader is not ready"))?;
    if !tier.config.is_enabled || tier.config.is_copy_disabled {
        return Err(Delay::Lasting("the topic's uploads are paused; resume them".to_owned()));
    }
    let (is_done, problem) = {
        let mut status = tier.status();
        let problem = [Activity::Upload, Activity::Deletion].iter().find_map(|one| status.problems.get(one)).cloned();
        (status.purges.request(id), problem)
    };
    if !is_done {
        return Err(problem.map_or(Delay::Passing("its backup is being replaced"), Delay::Lasting));
    }

    let removed = async { services.bucket()?.remove_staging(&partition.bucket_folder().path()).await };
    removed.await.map_err(|error| Delay::Lasting(error.to_string()))
}
