//! Creates, alters and deletes topics.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;
use thalweg_client::admin::{Admin, ConfigChange, ConfigEntry, ConfigResource};
use thalweg_client::{Client, ClientError, NewTopic, TopicInfo};
use thalweg_common::text::{last_argument, shell_word};
use thalweg_model::{ErrorCode, TopicConfigError, TopicId, topic_config};

use super::deleted::ways_back;
use super::losses::growth;
use crate::Notes;
use crate::configs::{self, key_and_value, unit_warning, untiered_warnings_of};
use crate::failure::Failure;
use crate::gaps::Gaps;
use crate::group::consumers;

#[derive(Debug, Serialize)]
pub struct Created {
    pub topic: String,
    pub partitions: Option<i32>,
    pub replicas: Option<i16>,
    pub id: String,
}

/// A result for each topic, in their order.
pub async fn create(admin: &Admin, topics: &[NewTopic]) -> Vec<Result<Created, Failure>> {
    let results = admin.create_topics(topics).await;
    let outcomes = topics.iter().zip(results).map(|(NewTopic { name, .. }, result)| match result {
        Ok(created) => Ok(Created {
            topic: name.clone(),
            partitions: created.partition_count,
            replicas: created.replication_factor,
            id: created.id.to_string(),
        }),
        Err(ClientError::Broker { code: ErrorCode::TopicAlreadyExists, .. }) => {
            let message = format!(
                "topic {name} exists already; see `thalweg topic describe {}`, or use --if-not-exists",
                last_argument(name)
            );
            Err(Failure::failed(message).with_error_code(ErrorCode::TopicAlreadyExists))
        }
        Err(error) => Err(error.into()),
    });
    outcomes.collect()
}

/// Warnings about the settings of a topic that was just created.
pub async fn creation_notes(admin: &Admin, topic: &NewTopic) -> Notes {
    let keys = Vec::from_iter(topic.configs.keys().map(String::as_str));
    untiered_warnings_of(admin, std::slice::from_ref(&topic.name), &keys).await.into_iter().collect()
}

/// A warning for each topic that exists and is not as `wanted`. Leaves out what the user may not see.
pub async fn difference_warnings(admin: &Admin, wanted: &[NewTopic]) -> Notes {
    let names = Vec::from_iter(wanted.iter().map(|topic| topic.name.clone()));
    let topics = admin.client().fetch_topics(names.clone(), false).await.unwrap_or_default();
    let has_settings = wanted.iter().any(|topic| !topic.configs.is_empty());
    let described = if has_settings { configs::of_topics(admin, &names).await.unwrap_or_default() } else { Vec::new() };
    let warnings = wanted.iter().enumerate().filter_map(|(at, wanted)| {
        let entries = described.get(at).and_then(|entries| entries.as_deref().ok()).unwrap_or_default();
        difference_warning(wanted, topics.get(&wanted.name)?.as_ref().ok()?, entries)
    });
    warnings.collect()
}

fn difference_warning(wanted: &NewTopic, topic: &TopicInfo, entries: &[ConfigEntry]) -> Option<String> {
    let mut differences = Vec::new();
    let mut compare = |key: &str, found: String, asked: String| {
        if found != asked {
            differences.push(format!("{key}={found} instead of {asked}"));
        }
    };
    if let Some(count) = wanted.partition_count {
        compare("partitions", topic.partition_count().to_string(), count.to_string());
    }
    if let Some((factor, first)) = wanted.replication_factor.zip(topic.partitions.first()) {
        compare("replicas", first.replicas.len().to_string(), factor.to_string());
    }
    for entry in entries {
        if let Some((found, asked)) = entry.value.clone().zip(wanted.configs.get(&entry.name)) {
            compare(&entry.name, found, asked.trim().to_owned());
        }
    }
    (!differences.is_empty()).then(|| format!("warning: topic {} keeps {}", wanted.name, differences.join(", ")))
}

/// `names` are distinct.
///
/// # Errors
/// Each topic that does not exist, and then nothing is changed. Else each that the cluster refuses.
pub async fn alter(
    admin: &Admin,
    names: &[String],
    changes: &[ConfigChange],
    is_dry_run: bool,
    notes: &mut Notes,
) -> Result<(), Failure> {
    super::existing(admin.client(), names).await?;
    check_deleted_keys(admin, names, changes).await?;
    let before = if is_dry_run { Vec::new() } else { configs::of_topics(admin, names).await.unwrap_or_default() };
    let resources = Vec::from_iter(names.iter().map(|name| (ConfigResource::Topic(name.clone()), changes.to_vec())));
    let results = admin.alter_configs_of(&resources, is_dry_run).await;

    let (mut altered, mut ways_back) = (Vec::new(), Notes::new());
    for (at, name) in names.iter().enumerate().filter(|(at, _)| results[*at].is_ok()) {
        notes.push(if is_dry_run {
            format!("could alter topic {name}: --dry-run")
        } else {
            format!("altered topic {name}")
        });
        altered.push(name.clone());
        if let Some(Ok(entries)) = before.get(at) {
            ways_back.extend(crate::revert::of_described(&resources[at].0, entries, changes));
        }
    }
    if !altered.is_empty() {
        notes.extend(changes.iter().map(key_and_value).filter_map(unit_warning));
        let keys: Vec<&str> = changes.iter().map(|change| key_and_value(change).0).collect();
        notes.extend(untiered_warnings_of(admin, &altered, &keys).await);
        notes.extend(ways_back);
    }
    Failure::all(results).map(drop)
}

/// A broker skips the deletion of an unknown key, so a typing error would look like success.
async fn check_deleted_keys(admin: &Admin, names: &[String], changes: &[ConfigChange]) -> Result<(), Failure> {
    for change in changes {
        if let ConfigChange::Delete(key) = change
            && topic_config::key(key).is_none()
            && !topic_config::is_unlisted(key)
            && !Failure::all(configs::of_topics(admin, names).await?)?.iter().flatten().any(|one| one.name == *key)
        {
            let error = TopicConfigError::UnknownKey { key: key.clone(), nearest: topic_config::nearest_key(key) };
            return Err(Failure::failed(error.to_string()).with_error_code(ErrorCode::InvalidConfig));
        }
    }
    Ok(())
}

/// `count` computes the new number of partitions from the current one.
pub async fn add_partitions(admin: &Admin, name: &str, count: impl FnOnce(i32) -> i32) -> Result<Notes, Failure> {
    let (before, count) = partition_counts(admin, name, count).await?;
    admin.add_partitions(name, count).await?;
    let mut notes =
        vec![format!("topic {name} grew from {before} to {count} partitions; keys may now map to other partitions")];
    notes.extend(growth::compacted_warnings(admin, &[name.to_owned()]).await);
    Ok(notes)
}

/// What [`add_partitions`] would change, and for which groups.
pub async fn preview_added_partitions(
    client: &Client,
    name: &str,
    count: impl FnOnce(i32) -> i32,
) -> Result<Notes, Failure> {
    let (before, count) = partition_counts(&client.admin(), name, count).await?;
    client.admin().request_partitions(name, count, true).await?;
    let policies = growth::policies(&client.admin(), &[name.to_owned()]).await;
    let mut notes = vec![growth::loss(name, before, count, policies.get(name).map(String::as_str)).description];
    let (mut gaps, mut caveats) = (Gaps::default(), Notes::new());
    let search = tokio::time::timeout(SEARCH_TIME_MAX, consumers::of_topic(client, name, &mut gaps, &mut caveats));
    let late = |_| Err(Failure::failed(format!("no answer within {} s", SEARCH_TIME_MAX.as_secs())));
    notes.push(match search.await.unwrap_or_else(late) {
        Ok(found) if found.is_empty() => "No group was found that reads it.".to_owned(),
        Ok(found) => {
            let names = Vec::from_iter(found.iter().take(NAMED_GROUPS_MAX).map(|one| shell_word(&one.group.group_id)));
            let more = match found.len() - names.len() {
                0 => String::new(),
                count => format!(" and {count} more"),
            };
            format!("These groups read it: {}{more}.", names.join(", "))
        }
        Err(failure) => format!("The groups that read it are unknown: {}", failure.message()),
    });
    notes.extend(caveats);
    Ok(notes)
}

/// Before and after.
async fn partition_counts(admin: &Admin, name: &str, count: impl FnOnce(i32) -> i32) -> Result<(i32, i32), Failure> {
    let before = admin.topic(name).await?.partition_count();
    let count = count(before);
    if count <= before {
        return Err(Failure::failed(format!(
            "topic {name} has {before} partition(s) already; the count can only grow"
        )));
    }
    Ok((before, count))
}

/// `names` are distinct. Of those that a preview has `shown`, only the topic with that id is deleted.
///
/// # Errors
/// Each topic that the cluster refuses. The others are deleted.
pub async fn delete(
    admin: &Admin,
    names: &[String],
    shown: &[TopicInfo],
    may_be_missing: bool,
    notes: &mut Notes,
) -> Result<(), Failure> {
    let ids = BTreeMap::from_iter(shown.iter().map(|topic| (&topic.name, topic.id)));
    let topics = names.iter().map(|name| (name.as_str(), ids.get(name).copied().unwrap_or(TopicId::ZERO)));
    let unshown = Vec::from_iter(names.iter().filter(|name| !ids.contains_key(name)).cloned());
    let found = if unshown.is_empty() { None } else { admin.client().fetch_topics(unshown, false).await.ok() };
    let results = admin.delete_topics_by_id(&Vec::from_iter(topics)).await;

    let id_of = |name: &String| ids.get(name).copied().or_else(|| Some(found.as_ref()?.get(name)?.as_ref().ok()?.id));
    let gone = names.iter().zip(&results).filter(|(_, result)| result.is_ok()).filter_map(|(name, _)| id_of(name));
    let gone = BTreeSet::from_iter(gone.map(|id| id.to_string()));
    let outcomes = names.iter().zip(results).map(|(name, result)| {
        notes.push(match result {
            Err(ClientError::UnknownTopic { .. }) if may_be_missing => format!("topic {name} does not exist"),
            result => result.map(|()| format!("deleted topic {name}"))?,
        });
        Ok::<_, ClientError>(())
    });
    let outcome = Failure::all(outcomes).map(drop);
    notes.extend(ways_back(admin, &gone).await);
    outcome
}

const SEARCH_TIME_MAX: Duration = Duration::from_secs(5);
const NAMED_GROUPS_MAX: usize = 20;
