//! Why a leader would refuse a record. Produce has no dry run, so this reads the topic's state, as far as the user may.

use std::slice::from_ref;

use bytes::Bytes;
use thalweg_admin::failure::Failure;
use thalweg_admin::gaps::Gaps;
use thalweg_admin::topic::describe::TopicDetails;
use thalweg_admin::{Notes, limit};
use thalweg_client::{Client, ClientError, ProducerRecord, TopicInfo};
use thalweg_model::topic_config::is_schema_key;
use thalweg_model::topic_config::protection::{POLICY, is_true};

use crate::error::Result;

/// Which parts of the record get the id of a schema.
#[derive(Clone, Copy)]
pub(super) struct Encoded {
    pub key: bool,
    pub value: bool,
}

/// Returns the record's topic.
pub(super) async fn check(client: &Client, record: &ProducerRecord, encoded: Encoded) -> Result<TopicInfo> {
    let name = record.topic.clone();
    let details =
        TopicDetails::fetch(client, from_ref(&name), &mut Gaps::default(), &mut Notes::new()).await?.remove(0);
    let partition_count = details.topic.partition_count();
    if let Some(partition) = record.partition.filter(|index| details.topic.partition(*index).is_none()) {
        return Err(ClientError::UnknownPartition { topic: name, partition, partition_count }.into());
    }

    let limits = limit::visible(&client.admin(), &mut Notes::new()).await.unwrap_or_default();
    let covers = |prefixes: &[String]| prefixes.iter().any(|prefix| name.starts_with(prefix));
    let setting = |key: &str| details.configs.iter().find(|entry| entry.name == key)?.value.as_deref();
    let is_validated = |part: &str| {
        let keys = details.configs.iter().filter(|entry| is_schema_key(&entry.name) && entry.name.contains(part));
        keys.filter_map(|entry| entry.value.as_deref()).any(is_true)
    };
    let size_bytes = [&record.key, &record.value].into_iter().flatten().map(Bytes::len).sum::<usize>();
    let bytes_max = setting("max.message.bytes").and_then(|value| value.parse::<usize>().ok());
    let cause = if let Some(link) = &details.link {
        format!("refuses writes while link {} copies it", link.link)
    } else if let Some(full) = limits.iter().find(|usage| usage.is_full && covers(&usage.limit.prefixes)) {
        format!("refuses records while its limit {} is full", full.limit.name)
    } else if record.key.is_none() && setting(POLICY).is_some_and(|policy| policy.contains("compact")) {
        "is compacted, so a record needs a key".to_owned()
    } else if let Some(bytes_max) = bytes_max.filter(|bytes_max| size_bytes > *bytes_max) {
        format!("has max.message.bytes={bytes_max}, and the record has {size_bytes} bytes")
    } else if record.key.is_some() && !encoded.key && is_validated("key.") {
        "takes only keys with a schema; name the key's subject".to_owned()
    } else if record.value.is_some() && !encoded.value && is_validated("value.") {
        "takes only values with a schema; name the value's subject".to_owned()
    } else {
        return Ok(details.topic);
    };
    Err(Failure::failed(format!("topic {name} {cause}")).into())
}
