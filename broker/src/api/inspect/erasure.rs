//! Removes what a deletion or a compaction has left of records, and reports what it cannot remove.

mod files;
mod objects;

use std::collections::BTreeSet;

use thalweg_inspect::erasure::{EraseOrder, EraseStep, Erased, Remainder};
use thalweg_model::Refusal;

use super::{INVALID, undeletion};
use crate::api::services::Services;
use crate::machine::image::Image;
use crate::machine::tier::bucket_maintenance::rank;

pub(super) async fn handle(services: &Services, subject: &str) -> Result<Erased, Refusal> {
    let EraseOrder { step, topics } = serde_json::from_str(subject).map_err(|_| INVALID)?;
    let topics = BTreeSet::from_iter(topics);
    services.catch_up.require().await?;

    // Before the purge, which may end the cluster's memory of a name.
    let image = services.next_image().clone();
    let deleted = image.deleted_topics.values().map(|(name, _)| name.as_str());
    let deleted = deleted.chain(image.restorable.values().map(|topic| topic.name.as_str()));
    let known = BTreeSet::from_iter(deleted.filter(|name| topics.contains(*name)));
    let mut erased = Erased {
        brokers: image.brokers.keys().map(|id| id.0).collect(),
        known: known.into_iter().map(str::to_owned).collect(),
        left: Vec::new(),
    };

    match step {
        EraseStep::DeletedFiles => {
            let restorable = image.restorable.values().map(|topic| &topic.name);
            let names = BTreeSet::from_iter(restorable.filter(|name| topics.contains(*name)).cloned());
            if !names.is_empty() {
                undeletion::purge(services, Vec::from_iter(names)).await?;
            }
            erased.left = renamed(&image, &topics);
            files::erase(services, topics, files::Target::Deleted, &mut erased).await;
        }
        EraseStep::CompactedFiles => {
            erased.left = predecessors(&image, &topics);
            files::erase(services, topics, files::Target::Compacted, &mut erased).await;
        }
        EraseStep::DeletedObjects => erased.left = objects::of_deleted(services, &topics).await,
        EraseStep::CompactedObjects { id } => {
            erased.left = objects::of_compacted(services, &topics, id).await;
            // Their grace has ended, so only the bucket's delay keeps their objects.
            if rank(&image, services.node_id()) == Some(0) {
                erased.left.extend(objects::of_deleted(services, &topics).await);
            }
        }
    }
    Ok(erased)
}

/// The deleted topics of these names that were restored under another.
fn renamed(image: &Image, topics: &BTreeSet<String>) -> Vec<Remainder> {
    let named = image.deleted_topics.iter().filter(|(_, (name, _))| topics.contains(name.as_str()));
    let remainders = named.filter_map(|(id, (name, _))| {
        let now = image.names.get(id).filter(|now| *now != name)?;
        Some(left(Some(name.as_str()), format!("a topic named {name} was restored as {now}, which has its records")))
    });
    remainders.collect()
}

/// The deleted topics of these names that can be restored. Compaction does not reach their records.
fn predecessors(image: &Image, topics: &BTreeSet<String>) -> Vec<Remainder> {
    let names = image.restorable.values().map(|topic| &topic.name);
    let describe = |name: &String| {
        let remedy = format!("`thalweg topic delete --purge --only-deleted -- {name}`");
        left(Some(name), format!("a deleted topic named {name} may have the same values; erase it with {remedy}"))
    };
    BTreeSet::from_iter(names.filter(|name| topics.contains(*name))).into_iter().map(describe).collect()
}

fn left(topic: Option<&str>, description: String) -> Remainder {
    Remainder { topic: topic.map(str::to_owned), description, is_pending: false }
}

fn pending(topic: Option<&str>, description: String) -> Remainder {
    Remainder { is_pending: true, ..left(topic, description) }
}
