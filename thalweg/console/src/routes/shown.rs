//! The parameters that hold a change to the topics and offsets of its dry run.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use thalweg_admin::failure::Failure;
use thalweg_admin::position::Position;
use thalweg_admin::topic::existing;
use thalweg_client::consumer::topic_partition;
use thalweg_client::{Client, Offset, TopicInfo, TopicPartition};
use thalweg_common::time;

use crate::error::{ApiError, Result};

/// An item of the parameter `offsets`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ShownOffset {
    topic: String,
    topic_id: Option<String>,
    partition: i32,
    offset: i64,
}

/// The topic, or none without an `id`.
///
/// # Errors
/// The topic of that name has another id.
pub(super) async fn topic(client: &Client, name: &str, id: Option<String>) -> Result<Vec<TopicInfo>> {
    topics(client, BTreeMap::from_iter(id.map(|id| (name.to_owned(), id)))).await
}

/// `text` is JSON inside a string, so that JavaScript does not round the offsets.
///
/// # Errors
/// A topic has another id.
pub(super) async fn offsets(client: &Client, text: Option<String>) -> Result<Option<BTreeMap<TopicPartition, Offset>>> {
    let Some(text) = text else { return Ok(None) };
    let items = serde_json::from_str::<Vec<ShownOffset>>(&text).ok().filter(|items| !items.is_empty());
    let items = items.ok_or_else(|| {
        ApiError::invalid("offsets takes a JSON array of objects with topic, topic_id, partition and offset")
    })?;
    topics(client, items.iter().filter_map(|one| Some((one.topic.clone(), one.topic_id.clone()?))).collect()).await?;
    let offsets = items.iter().map(|one| Ok((topic_partition(&one.topic, one.partition)?, Offset(one.offset))));
    offsets.collect::<Result<_>>().map(Some)
}

async fn topics(client: &Client, ids: BTreeMap<String, String>) -> Result<Vec<TopicInfo>> {
    if ids.is_empty() {
        return Ok(Vec::new());
    }
    let found = existing(client, &Vec::from_iter(ids.keys().cloned())).await?;
    match found.iter().find(|topic| ids.get(&topic.name) != Some(&topic.id.to_string())) {
        Some(TopicInfo { name, .. }) => {
            let message = format!("topic {name} was deleted and created again meanwhile; nothing was changed");
            Err(Failure::failed(message).into())
        }
        None => Ok(found),
    }
}

/// Replaces an age with the time that it stands for now, also in the `text` for the equivalent command.
pub(super) fn fixed(position: Position, text: String) -> (Position, String) {
    match position.time(time::now()) {
        Some(time) if matches!(position, Position::Ago(_)) => (Position::Time(time), time::format_ms(time)),
        Some(_) | None => (position, text),
    }
}

/// Adds to each row the `topic_id` that its offsets were read with, and the `time_ms` of a position in time.
pub(super) fn rows(client: &Client, position: Position, views: impl Iterator<Item = impl Serialize>) -> Value {
    let (metadata, time) = (client.metadata(), position.time(time::now()));
    let row = |view| {
        let mut row = json!(view);
        let topic = row["topic"].as_str().and_then(|name| metadata.topic(name));
        row["topic_id"] = json!(topic.map(|topic| topic.id.to_string()));
        row["time_ms"] = json!(time.map(|time| time.0));
        row
    };
    views.map(row).collect()
}
