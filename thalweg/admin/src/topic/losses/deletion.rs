//! What goes with a topic, and what still needs it.

use std::collections::BTreeMap;

use thalweg_calls::link::catalog;
use thalweg_client::admin::{Admin, ConfigResource};
use thalweg_client::{Client, TopicInfo};
use thalweg_common::text::shell_word;
use thalweg_model::acl::{CLUSTER_NAME, ResourceType};

use super::{Kept, LossView, counts_before, outlook, records, some_of};
use crate::acl::with_right;
use crate::broker::config::described_broker;
use crate::clients;
use crate::failure::Failure;
use crate::position::Position;
use crate::topic::{self, protection};

/// One for each topic. `planned` has the groups whose dead-letter topic changes together with this deletion.
///
/// # Errors
/// A topic is protected.
pub async fn of_deletions(
    client: &Client,
    topics: &[TopicInfo],
    planned: &BTreeMap<String, String>,
) -> Result<Vec<LossView>, Failure> {
    let mut losses = described(client, topics, planned).await?;
    let warnings = outlook::warnings(client, topics).await;
    for (loss, topic) in losses.iter_mut().zip(topics) {
        loss.description.extend(warnings.get(&topic.name).map(|warning| format!(" {warning}")));
    }
    Ok(losses)
}

/// As [`of_deletions`], for deletions that are final.
pub async fn of_purges(client: &Client, topics: &[TopicInfo]) -> Result<Vec<LossView>, Failure> {
    let mut losses = described(client, topics, &BTreeMap::new()).await?;
    losses.iter_mut().for_each(|loss| loss.description += " It cannot be restored.");
    Ok(losses)
}

async fn described(
    client: &Client,
    topics: &[TopicInfo],
    planned: &BTreeMap<String, String>,
) -> Result<Vec<LossView>, Failure> {
    let names = Vec::from_iter(topics.iter().map(|topic| topic.name.as_str()));
    protection::check_deletion(&client.admin(), &names).await?;
    let counts = counts_before(client, &Vec::from_iter(topics), Position::Latest, &Kept::new()).await;
    // A topic can be deleted while groups cannot be listed, as on Kafka before 4.1.
    let mut targets = dead_letter_topics(client).await.unwrap_or_default();
    targets.extend(planned.clone());
    let live = clients::live_on(client, &names).await;
    let mut queues = BTreeMap::<&str, Vec<String>>::new();
    targets.iter().for_each(|(group, topic)| queues.entry(topic).or_default().push(shell_word(group)));

    let losses = topics.iter().map(|topic| {
        let (name, count, record_count) =
            (&topic.name, topic.partition_count(), counts.get(&topic.name).map(super::total));
        let mut description = format!(
            "This deletes topic {name}: {} in {count} partition(s), its settings, and all groups' offsets in it.",
            records(record_count)
        );
        if let Some(groups) = queues.get(name.as_str()) {
            description += &format!(" It is still the {DEAD_LETTER_KEY} of {}.", some_of(groups));
        }
        description.extend(live.get(name).map(|clients| format!(" {clients}")));
        LossView { topics: vec![name.clone()], deletes_records: true, record_count, description, ..LossView::default() }
    });
    Ok(losses.collect())
}

/// By group, as far as the user may see them.
async fn dead_letter_topics(client: &Client) -> Result<BTreeMap<String, String>, Failure> {
    let admin = client.admin();
    if with_right(&admin, "describe_configs", ResourceType::Cluster, [CLUSTER_NAME.to_owned()]).await?.is_empty() {
        return Ok(BTreeMap::new());
    }
    let ids = catalog::configured_groups(client, described_broker(client, None)?).await?;
    let ids = with_right(&admin, "describe_configs", ResourceType::Group, ids).await?;
    let resources = Vec::from_iter(ids.iter().cloned().map(ConfigResource::Group));
    let described = admin.describe_resources(&resources, false).await?;
    let targets = ids.into_iter().zip(described).filter_map(|(id, settings)| {
        Some((id, settings.ok()?.into_iter().find(|(entry, _)| entry.name == DEAD_LETTER_KEY)?.0.value?))
    });
    Ok(targets.collect())
}

/// An answer holds only for the topics that the question described.
pub async fn check_not_replaced(admin: &Admin, topics: &[TopicInfo]) -> Result<(), Failure> {
    let names = Vec::from_iter(topics.iter().map(|topic| topic.name.clone()));
    let now = topic::existing(admin.client(), &names).await?;
    match topics.iter().zip(now).find(|(before, now)| before.id != now.id) {
        Some((TopicInfo { name, .. }, _)) => {
            Err(Failure::failed(format!("topic {name} was deleted and created again meanwhile; nothing was changed")))
        }
        None => Ok(()),
    }
}

pub(crate) const DEAD_LETTER_KEY: &str = "errors.deadletterqueue.topic.name";
