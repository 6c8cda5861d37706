//! Tells beforehand how long the deletion of topics could be undone.

use std::collections::BTreeSet;

use thalweg_inspect::undeletion::DeletionOutlook;
use thalweg_model::Refusal;
use thalweg_proto::LEVEL_OF_UNDELETION;
use thalweg_proto::undeletion::{GRACE_KEY, grace_ms};

use super::INVALID;
use super::health::on_disks;
use super::undeletion::shows;
use crate::api::access::Access;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::machine::image::ConfigScope;
use crate::partition::kept_space;
use crate::partition::manager::HasReplicaManager;

/// Leaves out the topics that do not exist, or that the caller may not describe.
pub(super) async fn report(
    services: &Services,
    cx: &RequestContext,
    subject: &str,
) -> Result<DeletionOutlook, Refusal> {
    let mut names: BTreeSet<String> = serde_json::from_str(subject).map_err(|_| INVALID)?;
    services.catch_up.prefer().await;
    let image = services.next_image().clone();
    if image.level() < LEVEL_OF_UNDELETION {
        return Ok(DeletionOutlook::default());
    }
    let access = Access::of(services, cx);
    names.retain(move |name| shows(access.as_ref(), name));
    names.retain(|name| image.topic(name).is_some());

    let grace_ms = grace_ms(image.overrides(&ConfigScope::BrokerDefault).get(GRACE_KEY));
    let retention_ms = names.iter().filter_map(|name| {
        let config = services.topic_config(&image, name);
        let expires = config.cleanup_policy.delete && image.retention_groups(name).is_empty();
        (expires && (0..grace_ms).contains(&config.retention_ms)).then(|| (name.clone(), config.retention_ms))
    });
    let mut outlook = DeletionOutlook { grace_ms, retention_ms: retention_ms.collect(), ..DeletionOutlook::default() };

    let mut replicas = services.partitions.all();
    replicas.retain(|replica| names.contains(replica.topic.as_str()));
    let (manager, deleter) = (services.replica_manager(), cx.deleter());
    let dropped = on_disks(services, move |dirs| kept_space::dropped_at_once(&manager, dirs, &replicas, &deleter));
    for tp in dropped.await.unwrap_or_default() {
        outlook.dropped.entry(tp.topic.to_string()).or_default().insert(tp.partition.0);
    }
    Ok(outlook)
}
